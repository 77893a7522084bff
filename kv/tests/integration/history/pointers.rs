//! Tests that a read which follows pointers to skip lock and rollback records ([`kv::txn::last_change`])
//! never misses a put or a delete.

use bytes::Bytes;
use kv::service::ServiceLimits;
use proto::kvrpcpb::*;

use crate::history::store::{Store, keys};

fn exists(store: &Store, key: &Bytes, version: u64) -> bool {
    let response = store.send(GetRequest { key: key.clone(), version, ..Default::default() });
    assert_eq!(response.error, None);
    !response.not_found
}

#[test]
fn every_snapshot_keeps_its_value() {
    let (mut store, keys) = (Store::new(ServiceLimits::default()), keys("k", 1));
    let mut snapshots = Vec::new();
    for change in [Op::Lock, Op::Put, Op::Del, Op::Put] {
        store.transact(change, &keys);
        for number in 0..300 {
            store.transact(if number % 3 == 0 { Op::Lock } else { Op::Rollback }, &keys);
            snapshots.push((store.timestamp(), change == Op::Put));
        }
    }
    for (ts, expected) in snapshots {
        assert_eq!(exists(&store, &keys[0], ts), expected, "at timestamp {ts}");
    }
}

#[test]
fn a_commit_below_rollback_records_is_found() {
    let (mut store, keys) = (Store::new(ServiceLimits::default()), keys("k", 1));
    let (start_version, commit_version) = (store.prewrite(Op::Put, &keys), store.timestamp());
    // The commit request is delayed, and meanwhile other transactions fail on the lock.
    for _ in 0..300 {
        let start_version = store.timestamp();
        assert_eq!(
            store.send(BatchRollbackRequest { start_version, keys: keys.clone(), context: None }).error,
            None
        );
    }
    let commit = CommitRequest { start_version, commit_version, keys: keys.clone(), ..Default::default() };
    assert_eq!(store.send(commit).error, None);
    assert!(exists(&store, &keys[0], store.now));
}

/// Checks the bytes with which a record stores its pointer to the key's last put or delete. All later
/// releases must be able to read this format.
#[test]
fn a_pointer_is_stored_as_a_short_value() {
    for (op, expected) in [
        (Op::Lock, b"L\x83\x01v\x09c\0\0\0\0\0\0\0\x02"),
        (Op::Rollback, b"R\x83\x01v\x09c\0\0\0\0\0\0\0\x02"),
    ] {
        let (mut store, keys) = (Store::new(ServiceLimits::default()), keys("k", 1));
        store.transact(Op::Put, &keys);
        (0..64).for_each(|_| store.transact(Op::Lock, &keys));
        store.transact(op, &keys);
        let newest =
            store.send(RawScanRequest { cf: "write".to_owned(), limit: 1, ..Default::default() }).kvs;
        assert_eq!(newest[0].value, expected[..]);
    }
}
