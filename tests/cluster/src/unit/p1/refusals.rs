//! Tests that the raw handlers reject invalid requests.

use bytes::Bytes;
use kv::engine::{Cf, KEY_BYTES_MAX};
use kv::service::raw;
use kv::storage::{Error, Result};
use proto::kvrpcpb::{RawDeleteRequest, RawGetRequest, RawPutRequest, RawScanRequest};

use super::bench::show;
use super::describe::Describe;
use super::table_reader::TableReader;
use crate::unit::{Check, Promise, ensure, story};
use crate::witness::call;

fn sample_reader() -> TableReader {
    TableReader::holding(&[(Cf::Default, "a", "1"), (Cf::Default, "b", "2"), (Cf::Raft, "secret", "state")])
}

/// Checks that a handler rejected its request as invalid.
fn check_rejected<T: Describe>(promise: &Promise, request: &str, result: Result<T>) -> Check {
    story::note(format!("{request} returns {}", result.describe()));
    ensure!(promise, matches!(result, Err(Error::Invalid(_))), "{request} returns {}", result.describe());
    Ok(())
}

/// > The column family is `default`, `lock` or `write`.
///
/// > For an invalid request, your handler only has to return `Error::Invalid`, as these functions do.
const REJECTS_CF: Promise = Promise::new(
    "1-standalone.md#refusals",
    "a request for a column family other than default, lock and write is rejected as invalid",
    "a client could read and overwrite the store's internal data, or its data would end up in another \
     column family",
);

pub fn wrong_families_are_refused() -> Check {
    let reader = sample_reader();
    let key = || Bytes::from_static(b"secret");
    for name in ["raft", "Default", "defaults", "LOCK", "0"] {
        let cf = || name.to_owned();
        let get = RawGetRequest { key: key(), cf: cf(), ..RawGetRequest::default() };
        check_rejected(&REJECTS_CF, &format!("raw_get in {name:?}"), call(|| raw::raw_get(&reader, &get)))?;
        let put = RawPutRequest { key: key(), cf: cf(), ..RawPutRequest::default() };
        check_rejected(&REJECTS_CF, &format!("raw_put in {name:?}"), call(|| raw::raw_put(&put)))?;
        let delete = RawDeleteRequest { key: key(), cf: cf(), ..RawDeleteRequest::default() };
        check_rejected(&REJECTS_CF, &format!("raw_delete in {name:?}"), call(|| raw::raw_delete(&delete)))?;
        let scan = RawScanRequest { limit: 1, cf: cf(), ..RawScanRequest::default() };
        check_rejected(
            &REJECTS_CF,
            &format!("raw_scan in {name:?}"),
            call(|| raw::raw_scan(&reader, &scan)),
        )?;
    }
    Ok(())
}

/// > A key has 1 to 65,535 bytes. The bounds of a scan may also be empty.
///
/// > For an invalid request, your handler only has to return `Error::Invalid`, as these functions do.
const REJECTS_KEY: Promise = Promise::new(
    "1-standalone.md#refusals",
    "a key that is empty or longer than 65535 bytes is rejected as invalid; a scan may leave its bounds empty",
    "the engine would fail on a key that it cannot store, and stop the whole store",
);

pub fn wrong_keys_are_refused() -> Check {
    let reader = sample_reader();
    let too_long = Bytes::from(vec![b'k'; KEY_BYTES_MAX + 1]);
    for key in [Bytes::new(), too_long.clone()] {
        let label = |handler: &str| format!("{handler} of {}", show(&key));
        let get = RawGetRequest { key: key.clone(), ..RawGetRequest::default() };
        check_rejected(&REJECTS_KEY, &label("raw_get"), call(|| raw::raw_get(&reader, &get)))?;
        let put = RawPutRequest { key: key.clone(), ..RawPutRequest::default() };
        check_rejected(&REJECTS_KEY, &label("raw_put"), call(|| raw::raw_put(&put)))?;
        let delete = RawDeleteRequest { key: key.clone(), ..RawDeleteRequest::default() };
        check_rejected(&REJECTS_KEY, &label("raw_delete"), call(|| raw::raw_delete(&delete)))?;
    }
    let longest = too_long.slice(1..);
    for reverse in [false, true] {
        let default_scan = || RawScanRequest { limit: 1, reverse, ..RawScanRequest::default() };
        let from = RawScanRequest { start_key: too_long.clone(), ..default_scan() };
        let options = if reverse { "backwards" } else { "forwards" };
        let result = call(|| raw::raw_scan(&reader, &from));
        check_rejected(&REJECTS_KEY, &format!("raw_scan {options} from an over-long key"), result)?;
        let to = RawScanRequest { end_key: too_long.clone(), ..default_scan() };
        check_rejected(
            &REJECTS_KEY,
            &format!("raw_scan {options} up to an over-long key"),
            call(|| raw::raw_scan(&reader, &to)),
        )?;
        let longest_bounds =
            RawScanRequest { start_key: longest.clone(), end_key: longest.clone(), ..default_scan() };
        let result = call(|| raw::raw_scan(&reader, &longest_bounds));
        ensure!(
            REJECTS_KEY,
            result.is_ok(),
            "raw_scan {options} between the longest keys returns {}",
            result.describe()
        );
    }
    let open = call(|| raw::raw_scan(&reader, &RawScanRequest { limit: 10, ..RawScanRequest::default() }));
    let has_both = open.as_ref().is_ok_and(|result| result.kvs.len() == 2);
    ensure!(REJECTS_KEY, has_both, "an unbounded scan over two keys returns {}", open.describe());
    Ok(())
}

/// > The limit of a scan is between 1 and 10,240.
///
/// > Each handler validates the fields that it uses before it reads or returns anything.
///
/// > For an invalid request, your handler only has to return `Error::Invalid`, as these functions do.
const REJECTS_LIMIT: Promise = Promise::new(
    "1-standalone.md#refusals",
    "a scan with a limit of 0 or above 10240 is rejected as invalid before it reads anything",
    "a limit of 0 is a mistake that would look like the end of the data, and a huge limit would exhaust \
     memory",
);

/// Tests that a scan limit of 0 or above 10240 is rejected, and that the maximum itself is accepted.
pub fn wrong_limits_are_refused() -> Check {
    let reader = sample_reader();
    for (reverse, key_only) in [(false, false), (true, false), (false, true), (true, true)] {
        let options = format!("reverse {reverse}, key_only {key_only}");
        let scan = |limit| {
            call(|| {
                raw::raw_scan(
                    &reader,
                    &RawScanRequest { limit, reverse, key_only, ..RawScanRequest::default() },
                )
            })
        };
        let before = reader.taken();
        for limit in [0, 10_241, u32::MAX] {
            check_rejected(&REJECTS_LIMIT, &format!("raw_scan with limit {limit} ({options})"), scan(limit))?;
        }
        let read = reader.taken() - before;
        ensure!(
            REJECTS_LIMIT,
            read == 0,
            "three scans were rejected ({options}), but still read {read} pairs"
        );
        let at_limit = scan(10_240);
        let has_both = at_limit.as_ref().is_ok_and(|result| result.kvs.len() == 2);
        ensure!(
            REJECTS_LIMIT,
            has_both,
            "raw_scan with limit 10240 of two keys ({options}) returns {}",
            at_limit.describe()
        );
    }
    Ok(())
}

/// > A put has no TTL (time to live), because raw keys do not expire in this store.
///
/// > For an invalid request, your handler only has to return `Error::Invalid`, as these functions do.
const REJECTS_TTL: Promise = Promise::new(
    "1-standalone.md#refusals",
    "a put with a TTL is rejected as invalid, because this store never expires values",
    "the client would rely on the value expiring",
);

pub fn time_to_live_is_refused() -> Check {
    let put = |ttl| RawPutRequest { key: Bytes::from_static(b"k"), ttl, ..RawPutRequest::default() };
    for ttl in [1, 3_600, u64::MAX] {
        check_rejected(&REJECTS_TTL, &format!("raw_put with ttl {ttl}"), call(|| raw::raw_put(&put(ttl))))?;
    }
    let without_ttl = call(|| raw::raw_put(&put(0)));
    ensure!(
        REJECTS_TTL,
        without_ttl.is_ok(),
        "raw_put with ttl 0, which means none, returns {}",
        without_ttl.describe()
    );
    Ok(())
}
