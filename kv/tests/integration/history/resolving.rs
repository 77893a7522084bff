//! Tests how many writes it takes to resolve the locks of a transaction whose client has died. In a cluster,
//! each write is a Raft log entry.

use std::pin::pin;
use std::task::{self, Poll, Waker};

use bytes::Bytes;
use kv::client::{Call, Link, RpcError, Transaction, resolve_locks};
use kv::codec::encode_key;
use kv::service::ServiceLimits;
use kv::txn::time;
use proto::kvrpcpb::*;

use crate::history::store::{Store, keys};

/// The first key of the second region.
const SPLIT_KEY: &[u8] = b"z";

/// A client's connection to a single store. It makes the client believe that there are two regions, which
/// meet at `SPLIT_KEY`.
struct TwoRegions(Store);

impl Link for TwoRegions {
    async fn timestamp(&mut self) -> Result<u64, RpcError> {
        Ok(self.0.timestamp())
    }

    async fn region_end(&mut self, key: &[u8]) -> Result<Bytes, RpcError> {
        Ok(Some(encode_key(SPLIT_KEY)).filter(|end| key < &end[..]).unwrap_or_default().into())
    }

    async fn send<C: Call>(&mut self, _: &[u8], call: C) -> Result<C::Answer, RpcError> {
        let mut response = self.0.send(call);
        match C::take_region_error(&mut response) {
            Some(error) => Err(RpcError { may_have_effect: false, is_refused: true, why: error.message }),
            None => Ok(response),
        }
    }

    fn now_ms(&self) -> u64 {
        0
    }

    async fn rest(&mut self, attempts: u32) -> bool {
        attempts < 10
    }
}

/// Runs a future that never waits.
fn run<T>(future: impl Future<Output = T>) -> T {
    let Poll::Ready(output) = pin!(future).poll(&mut task::Context::from_waker(Waker::noop())) else {
        panic!("the store responds at once");
    };
    output
}

/// Creates a store in which a transaction has locked `keys`, and its locks have expired. If `is_committed`,
/// the transaction has committed its primary key. Returns a client's connection to that store.
fn with_abandoned_txn(keys: &[Bytes], is_committed: bool, limits: ServiceLimits) -> TwoRegions {
    let mut store = Store::new(limits);
    let start_ts = store.prewrite(Op::Put, keys);
    if is_committed {
        store.commit(start_ts, &keys[..1]);
    }
    store.now = time::at_ms(1_000);
    store.take_writes();
    TwoRegions(store)
}

/// Resolves all locks in the store, as must be done before garbage collection, and checks that none remains.
/// Returns the number of writes that this took.
fn writes_of_gc(mut link: TwoRegions) -> usize {
    let safe_point = link.0.timestamp();
    assert_eq!(run(resolve_locks(&mut link, safe_point)), Ok(safe_point));
    assert_eq!(link.0.send(ScanLockRequest { max_version: u64::MAX, ..Default::default() }).locks, []);
    link.0.take_writes()
}

#[test]
fn garbage_collection_writes_once_per_region() {
    let keys = [keys("a", 500), keys("z", 500)].concat();
    assert_eq!(writes_of_gc(with_abandoned_txn(&keys, true, ServiceLimits::default())), 2);
    // The status check rolls back the primary key.
    assert_eq!(writes_of_gc(with_abandoned_txn(&keys, false, ServiceLimits::default())), 1 + 2);
}

#[test]
fn pessimistic_locks_are_released_together() {
    let mut store = Store::new(ServiceLimits::default());
    let (keys, start_version) = (keys("a", 1_000), store.timestamp());
    let request = PessimisticLockRequest {
        mutations: keys.iter().map(|key| KeyToLock { key: key.clone(), ..Default::default() }).collect(),
        primary_lock: keys[0].clone(),
        start_version,
        for_update_ts: start_version,
        ..Default::default()
    };
    assert_eq!((store.send(request).errors, store.take_writes()), (vec![], 1));
    assert_eq!(writes_of_gc(TwoRegions(store)), 1 + 1);
}

#[test]
fn lock_resolution_requests_are_bounded_in_size() {
    assert_eq!(writes_of_gc(with_abandoned_txn(&keys("a", 5_000), true, ServiceLimits::default())), 2);
    // The keys of 1,000 locks take 21,000 bytes in a write.
    let limits = ServiceLimits { write_bytes_max: 6_000, ..ServiceLimits::default() };
    assert_eq!(writes_of_gc(with_abandoned_txn(&keys("a", 1_001), true, limits)), 4);
}

#[test]
fn a_blocked_request_resolves_its_locks_in_one_write() {
    let keys = keys("a", 1_000);
    for is_committed in [true, false] {
        let (found, status_check) = if is_committed { (1_000, 0) } else { (0, 1) };
        let new_link = || with_abandoned_txn(&keys, is_committed, ServiceLimits::default());

        let mut link = new_link();
        let pairs = run(run(Transaction::begin(&mut link)).unwrap().scan(b"", b"b", 2_000)).unwrap();
        assert_eq!((pairs.len(), link.0.take_writes()), (found, status_check + 1), "scan");

        let mut link = new_link();
        let values = run(run(Transaction::begin(&mut link)).unwrap().get_all(&keys)).unwrap();
        assert_eq!((values.iter().flatten().count(), link.0.take_writes()), (found, status_check + 1), "get");

        let mut link = new_link();
        let mut txn = run(Transaction::begin(&mut link)).unwrap();
        keys.iter().for_each(|key| txn.put(key.clone(), "new"));
        drop(run(txn.commit()).unwrap());
        let own_writes = 2;
        assert!(link.0.take_writes() <= status_check + 1 + own_writes, "prewrite");
    }
}
