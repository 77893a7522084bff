//! Stops each operation that writes in batches after every batch, and checks that each key reads either as
//! before or as after it. `collect_garbage.rs` does the same for garbage collection.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proto::kvrpcpb::*;

use super::txn::{all_records, call_handler, commit, service};
use super::*;
use crate::codec::{encode_key, encode_version, split_version};
use crate::engine::{Engine, WriteBatch};
use crate::service::ServiceLimits;
use crate::txn::mvcc::{Kind, Lock, MvccReader, Write};

const KEYS: [&str; 5] = ["a", "b", "c", "d", "e"];
/// The keys from `b` to `d`, which the range deletions cover.
const RANGE: (&str, &str) = ("b", "e");
const TXNS_MAX: usize = 12;

/// How far a transaction has got.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Stage {
    PessimisticLock,
    Prewritten,
    PrimaryCommitted,
    Committed,
    RolledBack,
}

/// A transaction's stage, and its keys with the lengths of their values. The first key is the primary key, and the
/// length 0 means a deletion.
type Txn = (Stage, Vec<(&'static str, usize)>);

fn history() -> impl Strategy<Value = Vec<Txn>> {
    let stage = prop_oneof![
        8 => Just(Stage::Committed),
        2 => Just(Stage::PrimaryCommitted),
        1 => prop::sample::select(&[Stage::PessimisticLock, Stage::Prewritten, Stage::RolledBack][..]),
    ];
    let keys = prop::sample::subsequence(&KEYS[..], 1..4).prop_shuffle();
    let lengths = prop::array::uniform3(prop::sample::select(&[0, 1, 300][..]));
    let writes = (keys, lengths).prop_map(|(keys, lengths)| keys.into_iter().zip(lengths).collect());
    prop::collection::vec((stage, writes), 0..TXNS_MAX)
}

/// Returns the start timestamp of transaction `number`. It commits at the next timestamp.
fn start_ts(number: usize) -> u64 {
    2 * number as u64 + 1
}

/// Returns an engine with the records of `history`. A transaction that meets a lock is left out.
fn run_history(history: &[Txn]) -> MemEngine {
    let (service, engine) = service();
    for (number, (stage, writes)) in history.iter().enumerate() {
        let keys: Vec<Bytes> = writes.iter().map(|(key, _)| Bytes::from(*key)).collect();
        let (start_version, primary_lock) = (start_ts(number), keys[0].clone());
        let mutations = writes.iter().map(|&(key, length)| {
            let op = if length == 0 { Op::Del } else { Op::Put };
            Mutation { op: op.into(), key: key.into(), value: vec![number as u8; length].into() }
        });
        let mutations = mutations.collect();
        if *stage == Stage::PessimisticLock {
            let mutations = keys.into_iter().map(|key| KeyToLock { key, assertion: 0 }).collect();
            let lock =
                PessimisticLockRequest { mutations, primary_lock, start_version, ..Default::default() };
            let lock = PessimisticLockRequest { for_update_ts: start_version, ..lock };
            call_handler(&service, KvService::kv_pessimistic_lock, lock).unwrap();
            continue;
        }
        let prewrite = PrewriteRequest { mutations, primary_lock, start_version, ..Default::default() };
        let is_blocked = !call_handler(&service, KvService::kv_prewrite, prewrite).unwrap().errors.is_empty();
        if is_blocked || *stage == Stage::RolledBack {
            let rollback = BatchRollbackRequest { start_version, keys, ..Default::default() };
            call_handler(&service, KvService::kv_batch_rollback, rollback).unwrap();
        } else if *stage != Stage::Prewritten {
            let count = if *stage == Stage::Committed { keys.len() } else { 1 };
            let commit = commit(keys[..count].to_vec(), start_version, start_version + 1);
            assert_eq!(call_handler(&service, KvService::kv_commit, commit).unwrap().error, None);
        }
    }
    engine
}

/// Returns the value that a client reads for each key at each timestamp. It takes the outcome of a lock's
/// transaction from the primary key.
fn visible_values(engine: &MemEngine) -> BTreeMap<(&'static str, u64), Option<Bytes>> {
    let reader = StandaloneStorage::new(Arc::new(engine.clone())).reader();
    let reader = MvccReader::new(&reader);
    let read = |key: &[u8], ts: u64| {
        if let Some(Lock { primary, ts: start_ts, kind, short_value, .. }) = reader.get_lock(key).unwrap()
            && let Some((commit_ts, outcome)) = reader.current_write(&primary, start_ts).unwrap()
            && outcome.kind != Kind::Rollback
            && commit_ts <= ts
        {
            let write = Write { kind, start_ts, short_value };
            return (kind == Kind::Put).then(|| reader.value_of(key, write).unwrap());
        }
        reader.get_value(key, ts).unwrap()
    };
    let reads = KEYS.into_iter().flat_map(|key| (1..=start_ts(TXNS_MAX)).map(move |ts| (key, ts)));
    reads.map(|(key, ts)| ((key, ts), read(key.as_bytes(), ts))).collect()
}

/// Returns the stored records of each key.
fn records_by_key(engine: &MemEngine) -> BTreeMap<&'static str, Vec<(Cf, Bytes, Bytes)>> {
    let records = all_records(engine);
    let records_of = |key: &str| {
        records
            .iter()
            .filter(|(_, stored, _)| stored.starts_with(&encode_key(key.as_bytes())))
            .cloned()
            .collect()
    };
    KEYS.into_iter().map(|key| (key, records_of(key))).collect()
}

/// Checks that a lock or a write record refers to each long value. A backup would take another for a raw pair.
fn assert_no_orphaned_value(engine: &MemEngine) {
    let (mut values, mut referenced) = (BTreeSet::new(), BTreeSet::new());
    for (cf, key, value) in all_records(engine) {
        let version = |encoded: &[u8], ts: u64| [encoded, &(!ts).to_be_bytes()].concat();
        match cf {
            Cf::Lock => referenced.insert(version(&key, Lock::decode(value).unwrap().ts)),
            Cf::Write => referenced
                .insert(version(split_version(&key).unwrap().0, Write::decode(value).unwrap().start_ts)),
            _ => values.insert(key.to_vec()),
        };
    }
    assert!(values.is_subset(&referenced), "{:?}", values.difference(&referenced));
}

type Method<Q, A> = fn(&KvService, Q, Callback<A>);

/// Runs a request on `engine` in batches of about `batch_bytes`, and calls `observe` after each. Fails its write
/// number `failing_write`, and then sends it again. Returns the results of `observe`, of which the first is from
/// before the request.
fn observe_batches<Q: Clone, A: Default + PartialEq + std::fmt::Debug + Send + 'static, T>(
    engine: &MemEngine,
    (batch_bytes, failing_write): (u64, usize),
    (method, request): (Method<Q, A>, Q),
    observe: impl Fn(&MemEngine) -> T,
) -> Vec<T> {
    let storage = Arc::new(StandaloneStorage::new(Arc::new(engine.clone())));
    let storage = ManualStorage { storage, ..ManualStorage::new(0).0 };
    let limits = ServiceLimits { write_bytes_max: batch_bytes, ..ServiceLimits::default() };
    let service = KvService::with_limits(Arc::new(storage.clone()), limits);
    let (mut observed, (callback, mut slot)) = (vec![observe(engine)], callback_slot());
    method(&service, request.clone(), callback);
    while storage.waiting() > 0 {
        if matches!(storage.waiting.lock().unwrap()[0], Call::Snapshot(_)) {
            storage.serve(0);
            continue;
        }
        if observed.len() == failing_write {
            storage.fail(Error::Undetermined("the store was killed".to_owned()));
            take_result(&slot).unwrap_err();
            let callback;
            (callback, slot) = callback_slot();
            method(&service, request.clone(), callback);
        } else {
            storage.serve(0);
        }
        observed.push(observe(engine));
    }
    assert_eq!(take_result(&slot), Ok(A::default()));
    observed
}

/// Checks that each entry of each of `states` is that of the first or of the last state.
fn assert_before_or_after<K: Ord + std::fmt::Debug, V: PartialEq + std::fmt::Debug>(
    states: &[BTreeMap<K, V>],
) {
    let (before, after) = (&states[0], states.last().unwrap());
    for (batch, state) in states.iter().enumerate() {
        for (key, value) in state {
            assert!(
                [&before[key], &after[key]].contains(&value),
                "after batch {batch}, {key:?} is {value:?}. It was {:?}, and ends as {:?}",
                before[key],
                after[key]
            );
        }
    }
}

fn is_in_range(key: &str) -> bool {
    (RANGE.0..RANGE.1).contains(&key)
}

/// Generates the size of a batch in bytes, and the number of the write that fails.
fn batching() -> impl Strategy<Value = (u64, usize)> {
    (60..400u64, 1..10usize)
}

proptest! {
    #[test]
    fn a_transactional_range_deletion_turns_no_key_back(history in history(), batching in batching()) {
        let engine = run_history(&history);
        let request = DeleteRangeRequest { start_key: RANGE.0.into(), end_key: RANGE.1.into(), ..Default::default() };
        let observe = |engine: &MemEngine| {
            assert_no_orphaned_value(engine);
            visible_values(engine)
        };
        let states = observe_batches(&engine, batching, (KvService::kv_delete_range, request), observe);
        assert_before_or_after(&states);
        let mut expected = states[0].clone();
        expected.iter_mut().filter(|((key, _), _)| is_in_range(key)).for_each(|(_, value)| *value = None);
        prop_assert_eq!(states.last().unwrap(), &expected);
    }

    #[test]
    fn a_raw_range_deletion_leaves_each_key_whole(lengths in prop::array::uniform5(0..200usize), batching in batching()) {
        let (engine, mut batch) = (MemEngine::new(), WriteBatch::new());
        KEYS.into_iter().zip(lengths).for_each(|(key, length)| batch.put(Cf::Default, key, vec![7; length]));
        engine.write(batch).unwrap();
        let request =
            RawDeleteRangeRequest { start_key: RANGE.0.into(), end_key: RANGE.1.into(), ..Default::default() };
        let observe = |engine: &MemEngine| {
            BTreeMap::from(KEYS.map(|key| (key, engine.get(Cf::Default, key.as_bytes()).unwrap())))
        };
        let states = observe_batches(&engine, batching, (KvService::raw_delete_range, request), observe);
        assert_before_or_after(&states);
        prop_assert!(states.last().unwrap().iter().all(|(key, value)| value.is_none() == is_in_range(key)));
    }

    #[test]
    fn resolving_the_locks_of_a_region_leaves_each_key_whole(history in history(), batching in batching()) {
        let engine = run_history(&history);
        let values = visible_values(&engine);
        let txn_infos = history.iter().enumerate().map(|(number, (stage, _))| {
            let txn = start_ts(number);
            TxnInfo { txn, status: if *stage == Stage::PrimaryCommitted { txn + 1 } else { 0 } }
        });
        let last = TxnInfo { txn: start_ts(TXNS_MAX), status: 0 };
        let request = ResolveLockRequest { txn_infos: txn_infos.chain([last]).collect(), ..Default::default() };
        let observe = |engine: &MemEngine| {
            assert_eq!(visible_values(engine), values);
            records_by_key(engine)
        };
        assert_before_or_after(&observe_batches(&engine, batching, (KvService::kv_resolve_lock, request), observe));
        prop_assert!(all_records(&engine).iter().all(|(cf, _, _)| *cf != Cf::Lock));
    }

    #[test]
    fn releasing_the_pessimistic_locks_of_a_region_leaves_each_key_whole(history in history(), batching in batching()) {
        let first = (Stage::PessimisticLock, vec![("a", 0), ("c", 0), ("e", 0)]);
        let engine = run_history(&[&[first][..], &history].concat());
        let request = PessimisticRollbackRequest { start_version: 1, for_update_ts: 1, ..Default::default() };
        let states = observe_batches(&engine, batching, (KvService::kv_pessimistic_rollback, request), records_by_key);
        assert_before_or_after(&states);
        prop_assert!(["a", "c", "e"].iter().all(|key| engine.get(Cf::Lock, &encode_key(key.as_bytes())).unwrap().is_none()));
    }
}

#[test]
fn a_range_deletion_removes_values_that_no_record_refers_to() {
    let ((service, engine), mut batch) = (service(), WriteBatch::new());
    batch.put(Cf::Default, encode_version(b"b", 1), vec![7; 300]);
    engine.write(batch).unwrap();
    call_handler(&service, KvService::kv_delete_range, DeleteRangeRequest::default()).unwrap();
    assert_eq!(all_records(&engine), []);
}
