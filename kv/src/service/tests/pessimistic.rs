//! Tests the commands of pessimistic transactions, including the delayed requests and outdated primary keys
//! that the simulation `soak::pessimistic` rarely or never produces.

use proto::kvrpcpb::prewrite_request::PessimisticAction::{self, DoPessimisticCheck, SkipPessimisticCheck};
use proto::kvrpcpb::*;

use super::txn::{all_records, call_handler, commit, prewrite, put, service};
use super::*;
use crate::txn::time::at_ms;

/// Returns a request for pessimistic locks on `keys`, from a transaction with the start timestamp 10 and the
/// primary key `k`.
fn lock_request(keys: &[&'static str], for_update_ts: u64) -> PessimisticLockRequest {
    PessimisticLockRequest {
        mutations: keys.iter().map(|key| KeyToLock { key: Bytes::from(*key), assertion: 0 }).collect(),
        primary_lock: "k".into(),
        start_version: 10,
        lock_ttl: 100,
        for_update_ts,
        return_values: true,
        ..Default::default()
    }
}

fn lock(service: &KvService, request: PessimisticLockRequest) -> PessimisticLockResponse {
    call_handler(service, KvService::kv_pessimistic_lock, request).unwrap()
}

fn unlock(service: &KvService, keys: &[&'static str], for_update_ts: u64) {
    let keys = keys.iter().map(|key| Bytes::from(*key)).collect();
    let request = PessimisticRollbackRequest { start_version: 10, for_update_ts, keys, context: None };
    assert_eq!(call_handler(service, KvService::kv_pessimistic_rollback, request).unwrap().errors, []);
}

/// Prewrites `key` in a pessimistic transaction with start timestamp 10, and returns the key errors of the
/// response. The prewrite replaces the transaction's pessimistic lock on `key` with a regular lock.
///
/// `action` tells the server whether to verify first that the pessimistic lock still exists.
fn upgrade(service: &KvService, key: &'static str, action: PessimisticAction) -> Vec<KeyError> {
    // As from the Rust client, there are more actions than mutations.
    let pessimistic_actions = vec![action.into(); 2];
    let request = PrewriteRequest { for_update_ts: 30, pessimistic_actions, ..prewrite(vec![put(key)]) };
    call_handler(service, KvService::kv_prewrite, request).unwrap().errors
}

/// Writes `key` in a transaction that starts at 15 and commits at 20.
fn commit_concurrent_write(service: &KvService, key: &'static str) {
    let mutation = Mutation { value: "other".into(), ..put(key) };
    call_handler(
        service,
        KvService::kv_prewrite,
        PrewriteRequest { start_version: 15, ..prewrite(vec![mutation]) },
    )
    .unwrap();
    assert_eq!(
        call_handler(service, KvService::kv_commit, commit(vec![key.into()], 15, 20)).unwrap().error,
        None
    );
}

fn get(service: &KvService, key: &'static str) -> GetResponse {
    call_handler(service, KvService::kv_get, GetRequest { key: key.into(), version: 99, context: None })
        .unwrap()
}

/// Returns the locked keys, each with the type of its lock.
fn locks(service: &KvService) -> Vec<(Bytes, Op)> {
    let request = ScanLockRequest { max_version: u64::MAX, ..Default::default() };
    let locks = call_handler(service, KvService::kv_scan_lock, request).unwrap().locks;
    locks.iter().map(|lock| (lock.key.clone(), lock.lock_type())).collect()
}

#[test]
fn pessimistic_lock_reads_the_newest_value_and_blocks_only_writers() {
    let (service, _) = service();
    commit_concurrent_write(&service, "k");
    assert!(lock(&service, lock_request(&["new", "k"], 19)).errors[0].conflict.is_some());
    assert_eq!(locks(&service), [], "a request locks all of its keys or none");
    let response = lock(&service, lock_request(&["new", "k"], 30));
    assert_eq!((response.values, response.not_founds), (vec!["".into(), "other".into()], vec![true, false]));
    assert_eq!(get(&service, "k").value, "other");

    let other = PessimisticLockRequest { start_version: 25, ..lock_request(&["free", "k"], 35) };
    let optimistic = PrewriteRequest { start_version: 25, ..prewrite(vec![put("k")]) };
    for errors in [
        lock(&service, other).errors,
        call_handler(&service, KvService::kv_prewrite, optimistic).unwrap().errors,
    ] {
        assert_eq!(errors[0].locked.as_ref().map(LockInfo::lock_type), Some(Op::PessimisticLock));
    }
    for _retry in 0..2 {
        assert_eq!(upgrade(&service, "k", DoPessimisticCheck), []);
    }
    assert!(get(&service, "k").error.is_some());
    call_handler(&service, KvService::kv_commit, commit(vec!["k".into()], 10, 40)).unwrap();
    assert_eq!(get(&service, "k").value, "v");
    assert_eq!(locks(&service), [("new".into(), Op::PessimisticLock)]);
}

#[test]
fn a_lock_can_depend_on_whether_the_key_exists() {
    let (service, _) = service();
    commit_concurrent_write(&service, "k");
    let mut insert = lock_request(&["k"], 30);
    insert.mutations[0].set_assertion(Assertion::NotExist);
    assert!(lock(&service, insert).errors[0].already_exist.is_some());
    lock(&service, PessimisticLockRequest { lock_only_if_exists: true, ..lock_request(&["k", "new"], 30) });
    assert_eq!(locks(&service), [("k".into(), Op::PessimisticLock)]);
}

#[test]
fn a_prewrite_never_skips_a_conflict_or_a_mutation() {
    let (service, _) = service();
    assert!(upgrade(&service, "lost", DoPessimisticCheck)[0].retryable.contains("PessimisticLockNotFound"));
    assert_eq!(upgrade(&service, "not locked", SkipPessimisticCheck), []);
    commit_concurrent_write(&service, "k");
    assert!(upgrade(&service, "k", SkipPessimisticCheck)[0].conflict.is_some());
    lock(&service, lock_request(&["locked"], 30));
    let pessimistic_actions = vec![DoPessimisticCheck.into(), SkipPessimisticCheck.into()];
    let both =
        PrewriteRequest { for_update_ts: 30, pessimistic_actions, ..prewrite(vec![put("locked"), put("k")]) };
    assert_eq!(call_handler(&service, KvService::kv_prewrite, both).unwrap().errors.len(), 1);
    assert_eq!(locks(&service)[0], ("locked".into(), Op::PessimisticLock), "all mutations or none");
    lock(&service, lock_request(&["k"], 30));
    assert!(
        upgrade(&service, "k", SkipPessimisticCheck)[0].conflict.is_some(),
        "the client knows of no lock"
    );
    let errors = call_handler(&service, KvService::kv_prewrite, prewrite(vec![put("k")])).unwrap().errors;
    assert!(errors[0].abort.contains("set for_update_ts"), "{errors:?}");
}

#[test]
fn delayed_lock_and_unlock_requests_change_nothing() {
    let (service, engine) = service();
    lock(&service, lock_request(&["k", "newer"], 30));
    lock(&service, lock_request(&["newer"], 40));
    upgrade(&service, "k", DoPessimisticCheck);
    let rollback = BatchRollbackRequest { start_version: 10, keys: vec!["ended".into()], context: None };
    call_handler(&service, KvService::kv_batch_rollback, rollback).unwrap();
    let before = all_records(&engine);
    assert_eq!(lock(&service, lock_request(&["newer"], 30)).errors, []);
    for key in ["k", "ended"] {
        assert!(!lock(&service, lock_request(&[key], 50)).errors[0].retryable.is_empty(), "{key}");
    }
    unlock(&service, &["k", "newer"], 30);
    assert_eq!(all_records(&engine), before);

    lock(&service, PessimisticLockRequest { start_version: 11, ..lock_request(&["of another"], 30) });
    unlock(&service, &[], u64::MAX);
    assert_eq!(locks(&service), [("k".into(), Op::Put), ("of another".into(), Op::PessimisticLock)]);
}

#[test]
fn a_pessimistic_lock_with_an_outdated_primary_never_rolls_its_transaction_back() {
    let (service, engine) = service();
    lock(&service, lock_request(&["k", "secondary"], 30));
    let status = |key: &'static str, now_ms, resolving_pessimistic_lock| {
        let request = CheckTxnStatusRequest {
            primary_key: key.into(),
            lock_ts: 10,
            current_ts: at_ms(now_ms),
            rollback_if_not_exist: true,
            resolving_pessimistic_lock,
            verify_is_primary: true,
            ..Default::default()
        };
        call_handler(&service, KvService::kv_check_txn_status, request).unwrap()
    };
    assert_eq!(status("k", 99, true).lock_ttl, 100);
    assert_eq!(status("k", 100, true).action(), Action::TtlExpirePessimisticRollback);
    assert_eq!(status("k", 100, true).action(), Action::LockNotExistDoNothing);
    // The Rust client would take any action for a rollback, and roll back the region's other locks.
    assert!(status("secondary", 100, true).error.unwrap().primary_mismatch.is_some());
    assert_eq!(
        all_records(&engine).len(),
        2,
        "the secondary's lock is left, and the primary's rollback record"
    );
    // A prewritten lock names the real primary key, so its resolver learns the final status.
    assert_eq!(status("k", 100, false), CheckTxnStatusResponse::default());
    assert_eq!(status("secondary", 100, false).action(), Action::TtlExpireRollback);
}
