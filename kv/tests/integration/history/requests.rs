//! Tests that a request's work does not grow with the number of earlier transactions. For each kind of
//! request and each kind of earlier transaction, it compares the work after a short history with the work
//! after a history that is ten times longer.

use bytes::Bytes;
use kv::codec::encode_key;
use kv::service::ServiceLimits;
use kv::storage::Reader;
use kv::txn::commands::{GarbageMax, collect_garbage};
use kv::txn::mvcc::MvccReader;
use proto::kvrpcpb::*;

use crate::history::store::{Store, keys};

/// The number of writes in the test's short history and in its long history.
///
/// A read steps over lock and rollback records until it finds one that points to the key's last put or
/// delete. Every 65th record has such a pointer. Both histories end 40 records after a pointer, so a read
/// should cost the same in both.
const LENGTHS: [usize; 2] = [65 + 40, 16 * 65 + 40];

/// Returns the three keys that the tested requests read. They start with `m`, so that they lie between the
/// other keys that the tests write, which start with `a` or `z`.
fn target_keys() -> Vec<Bytes> {
    keys("m", 3)
}

/// A function that fills a store with earlier transactions (a history) of the given length. It returns the
/// timestamp at which the test then reads.
type History = fn(&mut Store, usize) -> u64;

fn repeat(store: &mut Store, op: Op, keys: &[Bytes], times: usize) -> u64 {
    (0..times).for_each(|_| store.transact(op, keys));
    store.timestamp()
}

fn surrounding_keys(count: usize) -> Vec<Bytes> {
    [keys("a", count), keys("z", count)].concat()
}

fn put_and_delete_keys(store: &mut Store, count: usize) -> u64 {
    store.transact(Op::Put, &surrounding_keys(count));
    repeat(store, Op::Del, &surrounding_keys(count), 1)
}

const HISTORIES: [(&str, History); 10] = [
    ("older versions", |store, length| repeat(store, Op::Put, &target_keys(), length)),
    ("newer versions", |store, length| {
        let ts = store.timestamp();
        repeat(store, Op::Put, &target_keys(), length);
        ts
    }),
    ("rollback records", |store, length| repeat(store, Op::Rollback, &target_keys(), length)),
    ("lock records", |store, length| repeat(store, Op::Lock, &target_keys(), length)),
    ("versions of other keys", |store, length| repeat(store, Op::Put, &surrounding_keys(1), length)),
    ("versions of a deleted key inside the range", |store, length| {
        repeat(store, Op::Put, &keys("m00001x", 1), length);
        repeat(store, Op::Del, &keys("m00001x", 1), 1)
    }),
    ("tombstones of locks", |store, length| repeat(store, Op::Put, &surrounding_keys(length), 1)),
    ("locks", |store, length| {
        store.prewrite(Op::Put, &surrounding_keys(length));
        store.timestamp()
    }),
    ("deleted keys", put_and_delete_keys),
    ("tombstones of collected keys", |store, length| {
        let ts = put_and_delete_keys(store, length);
        collect(store, ts);
        ts
    }),
];

/// A function that sends a request, and checks its response. Reads use the given timestamp.
type Request = fn(&mut Store, u64);

fn check_pairs(pairs: Vec<KvPair>, keys: impl Iterator<Item = Bytes>, has_values: bool) {
    let pair =
        |key: Bytes| KvPair { value: if has_values { key.clone() } else { Bytes::new() }, key, error: None };
    assert_eq!(pairs, keys.map(pair).collect::<Vec<_>>());
}

fn scan(start_key: &'static str, limit: u32, version: u64) -> ScanRequest {
    ScanRequest { start_key: start_key.into(), limit, version, ..Default::default() }
}

fn lock(store: &mut Store, start_version: u64) {
    let request = PessimisticLockRequest {
        mutations: vec![KeyToLock { key: target_keys().remove(0), ..Default::default() }],
        primary_lock: target_keys().remove(0),
        start_version,
        for_update_ts: store.timestamp(),
        return_values: true,
        ..Default::default()
    };
    assert_eq!(store.send(request).values, target_keys()[..1]);
}

const REQUESTS: [(&str, Request); 15] = [
    ("get", |store, version| {
        let key = target_keys().remove(0);
        assert_eq!(store.send(GetRequest { key: key.clone(), version, ..Default::default() }).value, key);
    }),
    ("batch get", |store, version| {
        let response = store.send(BatchGetRequest { keys: target_keys(), version, ..Default::default() });
        check_pairs(response.pairs, target_keys().into_iter(), true);
    }),
    ("scan of one key", |store, ts| {
        check_pairs(store.send(scan("m", 1, ts)).pairs, target_keys().into_iter().take(1), true);
    }),
    ("scan", |store, ts| check_pairs(store.send(scan("m", 3, ts)).pairs, target_keys().into_iter(), true)),
    ("scan up to an end key", |store, ts| {
        let request = ScanRequest { end_key: "n".into(), ..scan("m", 100, ts) };
        check_pairs(store.send(request).pairs, target_keys().into_iter(), true);
    }),
    ("reverse scan", |store, ts| {
        let request = ScanRequest { reverse: true, ..scan("n", 3, ts) };
        check_pairs(store.send(request).pairs, target_keys().into_iter().rev(), true);
    }),
    ("key-only scan", |store, ts| {
        let request = ScanRequest { key_only: true, ..scan("m", 3, ts) };
        check_pairs(store.send(request).pairs, target_keys().into_iter(), false);
    }),
    ("raw scan", |store, _| {
        let (start_key, cf) = (encode_key(b"m").into(), "write".to_owned());
        assert_eq!(store.send(RawScanRequest { start_key, cf, limit: 3, ..Default::default() }).kvs.len(), 3);
    }),
    ("scan for a lock", |store, _| {
        let max_version = store.prewrite(Op::Put, &keys("n", 1));
        let request = ScanLockRequest { start_key: "n".into(), limit: 1, max_version, ..Default::default() };
        assert_eq!(store.send(request).locks.len(), 1);
    }),
    ("prewrite and commit", |store, _| store.transact(Op::Put, &target_keys())),
    ("prewrite and rollback", |store, _| store.transact(Op::Rollback, &target_keys())),
    ("repeated commit", |store, _| {
        let start_ts = store.prewrite(Op::Put, &target_keys());
        store.commit(start_ts, &target_keys());
        store.commit(start_ts, &target_keys());
    }),
    ("pessimistic lock", lock),
    ("status check", |store, _| {
        let (lock_ts, primary_key) = (store.prewrite(Op::Put, &target_keys()), target_keys().remove(0));
        store.commit(lock_ts, &target_keys()[..1]);
        let request = CheckTxnStatusRequest { primary_key, lock_ts, ..Default::default() };
        assert_eq!(store.send(request).commit_version, store.now);
    }),
    ("lock resolution", |store, _| {
        let start_version = store.prewrite(Op::Put, &target_keys());
        assert_eq!(
            store.send(ResolveLockRequest { start_version, keys: target_keys(), ..Default::default() }).error,
            None
        );
    }),
];

/// Creates a store with the keys that the tested requests read, and then calls `history` to add a history of
/// earlier transactions of the given `length`. Returns the store, and the timestamp at which to read.
fn store_with(history: History, length: usize) -> (Store, u64) {
    let mut store = Store::new(ServiceLimits::default());
    store.transact(Op::Put, &target_keys());
    let ts = history(&mut store, length);
    (store, ts)
}

fn visits((store, ts): &(Store, u64), request: Request) -> usize {
    let mut store = store.fork();
    request(&mut store, *ts);
    store.take_visits()
}

#[test]
fn request_cost_does_not_grow_with_version_history() {
    let mut regressions = Vec::new();
    for (history_name, history) in HISTORIES {
        let stores = LENGTHS.map(|length| store_with(history, length));
        for (request_name, request) in REQUESTS {
            let [short, long] = stores.each_ref().map(|store| visits(store, request));
            if long > short {
                regressions.push(format!("{request_name} after {history_name}: {short} visits, then {long}"));
            }
        }
    }
    assert!(regressions.is_empty(), "{regressions:#?}");
}

#[test]
fn a_deleted_key_inside_the_range_costs_steps_and_no_seek() {
    let scan_first_key: Request =
        |store, ts| assert_eq!(store.send(scan("", 1, ts)).pairs[0].key, target_keys()[0]);
    // Each key has two write records, which are read twice, and four entries in the column family `lock`.
    let visits = visits(&store_with(put_and_delete_keys, 2_000), scan_first_key);
    assert!(visits < 2_000 * 9, "{visits} visits");
}

/// Collects the garbage before `safe_point` in batches of 32 deletions.
fn collect(store: &Store, safe_point: u64) {
    let (storage, max) = (store.service.storage(), GarbageMax { looks: 1_000, removals: 32, bytes: 1 << 20 });
    let mut next = Some(Bytes::new());
    while let Some(start) = next {
        let (sender, batch) = std::sync::mpsc::channel();
        let find = move |reader: kv::storage::Result<Box<dyn Reader>>| {
            sender
                .send(collect_garbage(MvccReader::new(&*reader.unwrap()), &start, safe_point, max))
                .unwrap();
        };
        storage.async_snapshot(&Context::default(), Box::new(find));
        let (modifies, position) = batch.try_recv().unwrap().unwrap();
        storage.async_write(&Context::default(), 0, modifies, Box::new(Result::unwrap));
        next = position;
    }
}

#[test]
fn garbage_collection_visits_each_version_about_once() {
    for op in [Op::Put, Op::Del, Op::Rollback] {
        let mut store = Store::new(ServiceLimits::default());
        let safe_point = repeat(&mut store, op, &target_keys()[..1], 1_000);
        store.take_visits();
        collect(&store, safe_point);
        let visits = store.take_visits();
        assert!(visits < 1_200, "{visits} visits for 1,000 records of the kind {op:?}");
        let remaining =
            store.send(RawScanRequest { cf: "write".to_owned(), limit: 9, ..Default::default() }).kvs;
        assert_eq!(remaining.len(), usize::from(op == Op::Put));
    }
}
