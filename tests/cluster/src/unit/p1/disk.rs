//! Tests of the storage on the real engine, and randomized tests against a model.

use std::sync::Arc;

use bytes::Bytes;
use harness::rng::Rng;
use kv::engine::{Cf, Error as EngineError, FjallEngine};
use kv::service::KvService;
use kv::storage::{Modify, Reader, StandaloneStorage, Storage};
use proto::kvrpcpb::{Context, KvPair, RawDeleteRequest, RawGetRequest, RawPutRequest, RawScanRequest};

use super::bench::{Bench, Table, describe_table, once, put, show};
use super::describe::{Describe, join_truncated};
use super::reader::{self, Witnessed};
use crate::unit::{Check, Promise, ensure, story};
use crate::witness::{Tested, call};

/// > Dropping the storage and its readers drops the engine, so that its directory can be opened again.
///
/// > An acknowledged write survives a power failure.
const REOPENED: Promise = Promise::new(
    "1-standalone.md#reader, 1-standalone.md#invariants-to-keep-in-mind",
    "dropping the storage closes its engine: the directory can be reopened, and holds all acknowledged \
     writes",
    "a leaked handle would keep the directory locked, so the store could not restart",
);

fn open(path: &std::path::Path) -> Check<FjallEngine> {
    match FjallEngine::open(path, &Cf::ALL) {
        Ok(engine) => Ok(engine),
        Err(error @ EngineError::Locked(_)) => Err(REOPENED.broken(error.to_string())),
        Err(error) => panic!("the test's own directory cannot be opened: {error}"),
    }
}

fn open_reader(storage: &Tested<StandaloneStorage>) -> Check<Box<dyn Reader>> {
    let reader = once(|callback| reader::open(storage.inner(), callback))?;
    reader.map(Witnessed::boxed).map_err(|error| REOPENED.broken(format!("opening a reader failed: {error}")))
}

/// Tests that all data in a real fjall directory survives three cycles of writing, closing and reopening.
pub fn survives_a_restart() -> Check {
    let directory = tempfile::tempdir().expect("a temporary directory can be created");
    let path = directory.path().join("kv");
    for round in 0..3_usize {
        story::note(format!("the storage is opened (cycle {round} of writing and reopening)"));
        let storage =
            call(|| open(&path).map(|engine| Tested::new(StandaloneStorage::new(Arc::new(engine)))))?;
        let reader = open_reader(&storage)?;
        let pair_count =
            reader.scan_cf(Cf::Default, b"", b"").map(|pairs| pairs.filter_map(Result::ok).count());
        ensure!(
            REOPENED,
            pair_count.as_ref().is_ok_and(|pair_count| *pair_count == round * 2),
            "after {round} cycles that each wrote two keys and reopened the storage, a scan returns {}",
            pair_count.map(|count| format!("{count} keys")).describe()
        );
        let changes = [0, 1].map(|n| put(Cf::Default, &format!("{round}-{n}"), "1"));
        let written = once(|callback| {
            storage.inner().async_write(&Context::default(), 0, changes.to_vec(), Box::new(callback));
        })?;
        ensure!(REOPENED, written.is_ok(), "a write on a healthy disk returns {}", written.describe());
        story::note("the reader and the storage are dropped".to_owned());
        drop(reader);
        drop(storage);
    }
    Ok(())
}

/// > A get returns the value that was last put, or `not_found` if the key was deleted or never written.
///
/// > A put or a delete changes its own key and no other.
///
/// > A scan returns the first `limit` key-value pairs in a range of one column family, and reads no more than
/// > those.
///
/// > The range runs from `start_key` (inclusive) to `end_key` (exclusive), and an empty key means that there
/// > is no bound.
///
/// > A reverse scan runs from high keys to low keys, so its bounds swap roles. `start_key` is the upper bound
/// > (exclusive), and `end_key` is the lower bound (inclusive).
const MATCHES_MODEL: Promise = Promise::new(
    "1-standalone.md#all-together, 1-standalone.md#scan",
    "any sequence of requests returns the same results as an ordered map",
    "an ordered map defines what get, put, delete and scan must return",
);

/// Tests that 3000 random requests on a few keys return the same results as an ordered map. The seed is
/// fixed.
pub fn answers_as_a_map_does() -> Check {
    const REQUESTS: u64 = 3_000;
    let mut rng = Rng::new(0x7469_6e79, 1);
    let mut map = Table::new();
    let bench = Bench::new();
    let service = KvService::new(bench.storage.clone());
    for _ in 0..REQUESTS {
        let cf = rng.pick(&Cf::DATA);
        let key = draw_key(&mut rng);
        match rng.below(10) {
            0..3 => check_put(&service, &mut map, cf, &key, rng.below(1000))?,
            3..5 => check_delete(&service, &mut map, cf, &key)?,
            5..7 => check_get(&service, &map, cf, &key)?,
            _ => {
                let range = (key, if rng.one_in(3) { Vec::new() } else { draw_key(&mut rng) });
                let limit = u32::try_from(rng.range(1, 12)).expect("a small number");
                check_scan(&service, &map, cf, &range, limit, (rng.one_in(2), rng.one_in(4)))?;
            }
        }
    }
    let table = bench.table();
    ensure!(
        MATCHES_MODEL,
        table == map,
        "at the end the data should be {}, but is {}",
        describe_table(&map),
        describe_table(&table)
    );
    bench.check_closed("all requests")
}

/// Draws a short key from a small alphabet, so that requests often collide.
fn draw_key(rng: &mut Rng) -> Vec<u8> {
    let length = rng.range(1, 3);
    (0..length).map(|_| rng.pick(b"\x00ab\xff")).collect()
}

fn check_put(service: &KvService, map: &mut Table, cf: Cf, key: &[u8], value: u64) -> Check {
    let value = value.to_string();
    story::note(format!("put {}/{}={value}", cf.name(), show(key)));
    let request = RawPutRequest {
        key: Bytes::copy_from_slice(key),
        value: Bytes::from(value.clone()),
        cf: cf.name().to_owned(),
        ..RawPutRequest::default()
    };
    let response = once(|callback| service.raw_put(request, callback))?;
    ensure!(
        MATCHES_MODEL,
        response.as_ref().is_ok_and(|a| a.error.is_empty()),
        "a put returns {}",
        response.describe()
    );
    map.insert((cf, key.to_vec()), value.into_bytes());
    Ok(())
}

fn check_delete(service: &KvService, map: &mut Table, cf: Cf, key: &[u8]) -> Check {
    story::note(format!("delete {}/{}", cf.name(), show(key)));
    let (key_of, cf_of) = (Bytes::copy_from_slice(key), cf.name().to_owned());
    let request = RawDeleteRequest { key: key_of, cf: cf_of, ..RawDeleteRequest::default() };
    let response = once(|callback| service.raw_delete(request, callback))?;
    ensure!(
        MATCHES_MODEL,
        response.as_ref().is_ok_and(|a| a.error.is_empty()),
        "a delete returns {}",
        response.describe()
    );
    map.remove(&(cf, key.to_vec()));
    Ok(())
}

fn check_get(service: &KvService, map: &Table, cf: Cf, key: &[u8]) -> Check {
    story::note(format!("get {}/{}", cf.name(), show(key)));
    let (key_of, cf_of) = (Bytes::copy_from_slice(key), cf.name().to_owned());
    let request = RawGetRequest { key: key_of, cf: cf_of, ..RawGetRequest::default() };
    let response = once(|callback| service.raw_get(request, callback))?;
    let expected = map.get(&(cf, key.to_vec()));
    let is_correct = response.as_ref().is_ok_and(|response| {
        response.not_found == expected.is_none() && response.value == expected.cloned().unwrap_or_default()
    });
    ensure!(
        MATCHES_MODEL,
        is_correct,
        "{}/{} should be {}, but the response is {}",
        cf.name(),
        show(key),
        expected.map(|value| show(value)).describe(),
        response.describe()
    );
    Ok(())
}

fn check_scan(
    service: &KvService,
    map: &Table,
    cf: Cf,
    range: &(Vec<u8>, Vec<u8>),
    limit: u32,
    (reverse, key_only): (bool, bool),
) -> Check {
    let (start, end) = range;
    story::note(format!(
        "scan {} from {} to {}, limit {limit}, reverse {reverse}, key_only {key_only}",
        cf.name(),
        show(start),
        show(end)
    ));
    let request = RawScanRequest {
        start_key: Bytes::copy_from_slice(start),
        end_key: Bytes::copy_from_slice(end),
        limit,
        reverse,
        key_only,
        cf: cf.name().to_owned(),
        ..RawScanRequest::default()
    };
    let response = once(|callback| service.raw_scan(request, callback))?;
    let (lower, upper) = if reverse { (end, start) } else { (start, end) };
    let in_range = |key: &Vec<u8>| key >= lower && (upper.is_empty() || key < upper);
    let mut expected: Vec<(Vec<u8>, Vec<u8>)> = map
        .iter()
        .filter(|((row_cf, key), _)| *row_cf == cf && in_range(key))
        .map(|((_, key), value)| (key.clone(), if key_only { Vec::new() } else { value.clone() }))
        .collect();
    if reverse {
        expected.reverse();
    }
    expected.truncate(usize::try_from(limit).expect("a small number"));
    // `scan_without_values` checks that `key_only` omits the values.
    let pair = |pair: &KvPair| (pair.key.to_vec(), if key_only { Vec::new() } else { pair.value.to_vec() });
    let is_correct =
        response.as_ref().is_ok_and(|response| response.kvs.iter().map(pair).eq(expected.iter().cloned()));
    ensure!(
        MATCHES_MODEL,
        is_correct,
        "the scan should return [{}], but the response is {}",
        join_truncated(expected.iter().map(|(key, value)| format!("{}={}", show(key), show(value))), ", "),
        response.describe()
    );
    Ok(())
}

/// > An acknowledged write survives a power failure. An unacknowledged write may survive or be lost, but only
/// > as a whole.
const SURVIVES_POWER_LOSS: Promise = Promise::new(
    "1-standalone.md#invariants-to-keep-in-mind",
    "after any power loss, the storage holds exactly the acknowledged writes, and possibly one \
     unacknowledged write",
    "an acknowledged write would be lost",
);

/// Tests that all acknowledged writes survive a power loss, and that a write whose sync failed survives
/// completely or not at all. After each of a series of random writes, the test checks every state that a
/// power loss could leave.
pub fn survives_power_cuts() -> Check {
    let mut rng = Rng::new(0x7469_6e79, 2);
    let mut bench = Bench::new();
    let mut acknowledged = Table::new();
    for _ in 0..30 {
        let count = rng.range(1, 4);
        let mut after = acknowledged.clone();
        let changes: Vec<Modify> = (0..count)
            .map(|_| {
                let (cf, key) = (rng.pick(&Cf::DATA), draw_key(&mut rng));
                let value = Bytes::from(rng.below(100).to_string());
                after.insert((cf, key.clone()), value.to_vec());
                Modify::Put { cf, key: Bytes::from(key), value }
            })
            .collect();
        let is_in_flight = rng.one_in(3);
        if is_in_flight {
            bench.fail(super::bench::Fault::Sync);
            bench.write(changes)?.err();
        } else {
            bench.write_ok(changes)?;
        }
        story::note("the power fails".to_owned());
        for recovered in bench.after_power_cuts() {
            let legal = recovered == after || (is_in_flight && recovered == acknowledged);
            ensure!(
                SURVIVES_POWER_LOSS,
                legal,
                "the acknowledged data is {}, but a power loss leaves {}",
                describe_table(if is_in_flight { &acknowledged } else { &after }),
                describe_table(&recovered)
            );
        }
        let mut disk = bench.disk();
        let keep = rng.below(disk.unsynced() as u64 + 1);
        disk.lose_power(usize::try_from(keep).expect("a small number"));
        bench = Bench::on(disk);
        acknowledged = bench.table();
    }
    Ok(())
}
