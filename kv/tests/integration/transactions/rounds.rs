//! Counts the round trips for which a transaction over many regions waits.

use bytes::Bytes;
use kv::client::{Committed, Error, Link, Result, Transaction};
use proto::kvrpcpb::{Mutation, PrewriteRequest, ScanLockRequest};

use super::link::{LocalLink, run};

/// Returns two keys in each of the first `regions` regions.
fn keys(regions: u8) -> Vec<Bytes> {
    (b'a'..b'a' + regions).flat_map(|first| [vec![first, 1].into(), vec![first, 2].into()]).collect()
}

fn write(link: &mut LocalLink, keys: &[Bytes]) -> Result<Committed> {
    let mut txn = run(Transaction::begin(link))?;
    keys.iter().for_each(|key| txn.put(key.clone(), "value"));
    run(txn.commit())
}

fn count_values(link: &mut LocalLink, keys: &[Bytes]) -> usize {
    run(run(Transaction::begin(link)).unwrap().get_all(keys)).unwrap().iter().flatten().count()
}

fn count_locks(link: &LocalLink) -> usize {
    link.serve(ScanLockRequest { max_version: u64::MAX, ..Default::default() }).locks.len()
}

fn take_waits(link: &mut LocalLink) -> String {
    std::mem::take(&mut link.waits).join(", ")
}

#[test]
fn ten_regions_take_as_many_round_trips_as_two() {
    for regions in [2, 10] {
        let (mut link, keys) = (LocalLink::new(), keys(regions));
        let committed = write(&mut link, &keys).unwrap();
        assert_eq!(take_waits(&mut link), format!("timestamp, {regions} Prewrite, timestamp, 1 Commit"));
        run(committed.commit_secondaries(&mut link));
        assert_eq!((take_waits(&mut link), count_locks(&link)), (format!("{} Commit", regions - 1), 0));
        assert_eq!(count_values(&mut link, &keys), keys.len());
        assert_eq!(take_waits(&mut link), format!("timestamp, {regions} BatchGet"));
    }
}

#[test]
fn the_locks_of_several_transactions_and_regions_are_resolved_at_once() {
    let (mut link, keys) = (LocalLink::new(), keys(10));
    keys.chunks(10).for_each(|half| drop(write(&mut link, half).unwrap()));
    link.waits.clear();
    assert_eq!(count_values(&mut link, &keys), keys.len());
    let expected = "timestamp, 10 BatchGet, timestamp, 2 CheckTxnStatus, 8 ResolveLock, 8 BatchGet";
    assert_eq!(take_waits(&mut link), expected);
}

#[test]
fn only_the_failed_requests_are_repeated() {
    let (mut link, keys) = (LocalLink::new(), keys(5));
    (link.concurrency, link.failing) = (4, b"bd".into());
    let committed = write(&mut link, &keys).unwrap();
    assert_eq!(take_waits(&mut link), "timestamp, 4 Prewrite, backoff, 3 Prewrite, timestamp, 1 Commit");
    link.failing = b"c".into();
    run(committed.commit_secondaries(&mut link));
    assert_eq!((take_waits(&mut link), count_locks(&link)), ("4 Commit, backoff, 1 Commit".to_owned(), 0));
    assert_eq!(count_values(&mut link, &keys), keys.len());
}

#[test]
fn a_transaction_has_no_effect_if_any_one_prewrite_keeps_failing() {
    for region in b'a'..=b'e' {
        let (mut link, keys) = (LocalLink::new(), keys(5));
        link.failing = vec![region; 4];
        assert!(matches!(write(&mut link, &keys), Err(Error::Timeout(_))));
        assert_eq!(link.waits.last().unwrap(), "4 BatchRollback");
        assert_eq!((count_locks(&link), count_values(&mut link, &keys)), (0, 0));
    }
}

/// Two transactions that prewrite in parallel may each get one key. If both waited, that would be a deadlock.
#[test]
fn a_prewrite_does_not_wait_for_a_younger_transaction() {
    let (mut link, keys) = (LocalLink::new(), keys(2));
    let mut other_client = link.clone();
    let mut txn = run(Transaction::begin(&mut link)).unwrap();
    keys.iter().for_each(|key| txn.put(key.clone(), "value"));
    let (start_version, key) = (run(other_client.timestamp()).unwrap(), keys[3].clone());
    let mutations = vec![Mutation { key: key.clone(), ..Default::default() }];
    other_client.serve(PrewriteRequest {
        mutations,
        primary_lock: key,
        start_version,
        lock_ttl: 9,
        ..Default::default()
    });
    assert!(matches!(run(txn.commit()), Err(Error::Conflict(_))));
    assert_eq!(
        (take_waits(&mut link), count_locks(&link)),
        ("timestamp, 2 Prewrite, 1 BatchRollback".to_owned(), 1)
    );
}

/// The link gives up at the fourth backoff of a retry loop.
#[test]
fn a_transaction_that_makes_progress_outlasts_any_number_of_failures() {
    let (mut link, keys, failures) = (LocalLink::new(), keys(20), Vec::from_iter(b'b'..b'u'));
    (link.concurrency, link.failing) = (2, failures.clone());
    let committed = write(&mut link, &keys).unwrap();
    link.failing.clone_from(&failures);
    run(committed.commit_secondaries(&mut link));
    assert_eq!(count_locks(&link), 0);
    link.failing = failures;
    assert_eq!(count_values(&mut link, &keys), keys.len());
}

#[test]
fn a_failed_commit_of_the_primary_key_leaves_no_locks() {
    let (mut link, keys) = (LocalLink::new(), keys(5));
    link.failing_method = "/tikvpb.Tikv/KvCommit";
    assert!(matches!(write(&mut link, &keys), Err(Error::Timeout(_))));
    assert_eq!(count_locks(&link), 0);
}
