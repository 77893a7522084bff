//! Tests invalid transactional requests: each gets an error that says what to do, and changes nothing. The
//! graded tests of part 4 (`tests/cluster/src/unit/p4`) cover valid requests.

use proto::kvrpcpb::*;

use super::*;
use crate::engine::WriteBatch;
use crate::service::check::TXN_KEY_BYTES_MAX;

pub(super) fn service() -> (KvService, MemEngine) {
    let engine = MemEngine::new();
    (KvService::new(Arc::new(StandaloneStorage::new(Arc::new(engine.clone())))), engine)
}

/// Calls the request handler `method` of `service` with `request`, and returns the response. Panics unless
/// the handler has responded by the time it returns, so the service must use synchronous test storage.
pub(super) fn call_handler<Q, A: Send + 'static>(
    service: &KvService,
    method: fn(&KvService, Q, Callback<A>),
    request: Q,
) -> Result<A> {
    let (callback, slot) = callback_slot();
    method(service, request, callback);
    slot.lock().unwrap().take().expect("an answer")
}

pub(super) fn all_records(engine: &MemEngine) -> Vec<(Cf, Bytes, Bytes)> {
    let unbounded = std::ops::Bound::Unbounded;
    let records_of = |cf| {
        engine
            .range(cf, unbounded, unbounded)
            .unwrap()
            .map(move |pair| pair.map(|(key, value)| (cf, key, value)))
    };
    Cf::ALL.into_iter().flat_map(records_of).collect::<std::result::Result<_, _>>().unwrap()
}

pub(super) fn put(key: impl Into<Bytes>) -> Mutation {
    Mutation { op: Op::Put.into(), key: key.into(), value: "v".into() }
}

pub(super) fn prewrite(mutations: Vec<Mutation>) -> PrewriteRequest {
    PrewriteRequest {
        mutations,
        primary_lock: "k".into(),
        start_version: 10,
        lock_ttl: 1,
        ..Default::default()
    }
}

pub(super) fn commit(keys: Vec<Bytes>, start_version: u64, commit_version: u64) -> CommitRequest {
    CommitRequest { start_version, keys, commit_version, ..Default::default() }
}

#[test]
fn invalid_prewrite_and_commit_are_rejected_and_change_nothing() {
    let (service, engine) = service();
    call_handler(&service, KvService::kv_prewrite, prewrite(vec![put("k")])).unwrap();
    let before = all_records(&engine);
    let long_key = vec![b'x'; TXN_KEY_BYTES_MAX + 1];
    let valid_request = || prewrite(vec![put("k")]);
    for (request, expected_text) in [
        (PrewriteRequest { start_version: 0, ..valid_request() }, "not a valid start timestamp"),
        (PrewriteRequest { start_version: u64::MAX, ..valid_request() }, "not a valid start timestamp"),
        (PrewriteRequest { use_async_commit: true, ..valid_request() }, "use two-phase commit"),
        (PrewriteRequest { for_update_ts: 11, ..valid_request() }, "pessimistic_actions"),
        (PrewriteRequest { primary_lock: Bytes::new(), ..valid_request() }, "key"),
        (prewrite(vec![put("")]), "key"),
        (prewrite(vec![put(long_key.clone())]), "key"),
        (prewrite(vec![put("a"), put("b"), put("a")]), "occurs twice"),
        (prewrite(vec![Mutation { op: 77, ..put("a") }]), "operation 77"),
    ] {
        let response = call_handler(&service, KvService::kv_prewrite, request).unwrap();
        assert!(
            response.errors.len() == 1 && response.errors[0].abort.contains(expected_text),
            "{response:?}"
        );
    }
    let key = Bytes::from("k");
    for (request, expected_text) in [
        (commit(vec![key.clone()], 10, 10), "later timestamp"),
        (commit(vec![key.clone()], 10, 9), "later timestamp"),
        (commit(vec![key.clone()], 10, u64::MAX), "later timestamp"),
        (commit(vec![key.clone()], 0, 20), "not a valid start timestamp"),
        (commit(vec![long_key.into()], 10, 20), "key"),
    ] {
        let error = call_handler(&service, KvService::kv_commit, request).unwrap().error.unwrap_or_default();
        assert!(error.abort.contains(expected_text), "{error:?}");
    }
    let error = call_handler(&service, KvService::kv_commit, commit(vec![key], 7, 20))
        .unwrap()
        .error
        .unwrap_or_default();
    assert!(!error.retryable.is_empty(), "nobody has begun at 7: {error:?}");
    assert_eq!(all_records(&engine), before, "something has changed");
}

#[test]
fn async_commit_and_1pc_are_declined_for_a_client_that_can_fall_back() {
    let (service, _) = service();
    let request = PrewriteRequest {
        use_async_commit: true,
        try_one_pc: true,
        max_commit_ts: 99,
        ..prewrite(vec![put("k")])
    };
    assert_eq!(call_handler(&service, KvService::kv_prewrite, request).unwrap(), PrewriteResponse::default());
    let get = GetRequest { key: "k".into(), version: 30, ..Default::default() };
    assert!(call_handler(&service, KvService::kv_get, get).unwrap().error.unwrap().locked.is_some());
}

#[test]
fn commit_without_its_lock_returns_retryable_txn_lock_not_found() {
    let (service, _) = service();
    let rollback =
        BatchRollbackRequest { start_version: 10, keys: vec!["rolled back".into()], context: None };
    call_handler(&service, KvService::kv_batch_rollback, rollback).unwrap();
    for key in ["rolled back", "never locked"] {
        let error = call_handler(&service, KvService::kv_commit, commit(vec![key.into()], 10, 20))
            .unwrap()
            .error
            .unwrap();
        assert!(error.retryable.contains("TxnLockNotFound") && error.abort.is_empty(), "{error:?}");
    }
}

#[test]
fn scans_accept_zero_and_unbounded_limits() {
    let (service, _) = service();
    let keys: Vec<Bytes> = (0..10_241u32).map(|n| n.to_be_bytes().to_vec().into()).collect();
    call_handler(&service, KvService::kv_prewrite, prewrite(keys.iter().cloned().map(put).collect()))
        .unwrap();
    let locks = ScanLockRequest { max_version: 10, ..Default::default() };
    assert_eq!(call_handler(&service, KvService::kv_scan_lock, locks).unwrap().locks.len(), keys.len());
    call_handler(&service, KvService::kv_commit, commit(keys.clone(), 10, 20)).unwrap();
    for (limit, count) in [(0, 0), (u32::MAX, keys.len())] {
        let scan = ScanRequest { limit, version: 30, ..Default::default() };
        assert_eq!(call_handler(&service, KvService::kv_scan, scan).unwrap().pairs.len(), count);
    }
}

#[test]
fn a_range_deletion_removes_the_records_of_its_keys_up_to_the_safe_point() {
    let (deleted, kept) = (service(), service());
    for ((service, _), keys) in [(&deleted, &["a", "b", "b\0", "bz", "c"][..]), (&kept, &["a", "c"])] {
        let long_puts =
            || keys.iter().map(|key| Mutation { value: vec![7; 300].into(), ..put(*key) }).collect();
        call_handler(service, KvService::kv_prewrite, prewrite(long_puts())).unwrap();
        call_handler(
            service,
            KvService::kv_commit,
            commit(keys.iter().map(|key| Bytes::from(*key)).collect(), 10, 20),
        )
        .unwrap();
        service.set_safe_point(20);
    }
    let before = all_records(&deleted.1);
    for (notify_only, expected) in [(true, before), (false, all_records(&kept.1))] {
        let request =
            DeleteRangeRequest { start_key: "b".into(), end_key: "c".into(), notify_only, context: None };
        assert_eq!(
            call_handler(&deleted.0, KvService::kv_delete_range, request),
            Ok(DeleteRangeResponse::default())
        );
        assert_eq!(all_records(&deleted.1), expected);
    }
}

#[test]
fn a_range_deletion_aborts_a_transaction_whose_uncommitted_primary_key_it_deletes() {
    let (service, _) = service();
    call_handler(&service, KvService::kv_prewrite, prewrite(vec![put("k")])).unwrap();
    call_handler(&service, KvService::kv_delete_range, DeleteRangeRequest::default()).unwrap();
    let response = call_handler(&service, KvService::kv_commit, commit(vec!["k".into()], 10, 20)).unwrap();
    assert!(response.error.unwrap().retryable.contains("was rolled back"));
}

#[test]
fn prewrite_larger_than_a_raft_entry_is_rejected() {
    let (service, engine) = service();
    let long_put = Mutation { value: vec![7; 9 << 20].into(), ..put("k") };
    let response = call_handler(&service, KvService::kv_prewrite, prewrite(vec![long_put])).unwrap();
    assert!(response.region_error.unwrap().raft_entry_too_large.is_some());
    let many_puts = (0..800_000u32).map(|n| put(n.to_be_bytes().to_vec())).collect();
    let response = call_handler(&service, KvService::kv_prewrite, prewrite(many_puts)).unwrap();
    assert!(response.region_error.unwrap().raft_entry_too_large.is_some());
    assert_eq!(all_records(&engine), []);
}

#[test]
fn safe_point_rejects_old_reads_and_prewrites_but_allows_commits() {
    let (service, _) = service();
    call_handler(&service, KvService::kv_prewrite, prewrite(vec![put("k")])).unwrap();
    service.set_safe_point(10);
    service.set_safe_point(5);
    let get = |version| GetRequest { key: "k".into(), version, ..Default::default() };
    assert!(call_handler(&service, KvService::kv_get, get(10)).unwrap().error.unwrap().locked.is_some());
    let error = call_handler(&service, KvService::kv_get, get(9)).unwrap().error.unwrap_or_default().abort;
    assert!(error.contains("too old"), "{error}");
    let error = call_handler(&service, KvService::kv_prewrite, prewrite(vec![put("other")]))
        .unwrap()
        .errors
        .remove(0)
        .abort;
    assert!(error.contains("too old"), "{error}");
    assert_eq!(
        call_handler(&service, KvService::kv_commit, commit(vec!["k".into()], 10, 20)).unwrap().error,
        None
    );
    // The transaction's record may have been garbage collected, so it is unknown whether it committed.
    let error = call_handler(&service, KvService::kv_commit, commit(vec!["gone".into()], 9, 20));
    assert!(matches!(error, Err(Error::Undetermined(_))), "{error:?}");
    assert_eq!(call_handler(&service, KvService::kv_get, get(21)).unwrap().value, "v");
}

#[test]
fn resolve_lock_removes_all_locks_of_finished_transactions_in_batches() {
    let (service, engine) = service();
    let count = 600u32;
    for start_version in [10, 11, 12] {
        let puts = (0..count).map(|n| put([&start_version.to_string(), &n.to_string()[..]].concat()));
        let request = PrewriteRequest { start_version, ..prewrite(puts.collect()) };
        assert_eq!(call_handler(&service, KvService::kv_prewrite, request).unwrap().errors, []);
    }
    let info = |txn, status| TxnInfo { txn, status };
    let request = ResolveLockRequest { txn_infos: vec![info(10, 20), info(11, 0)], ..Default::default() };
    assert_eq!(call_handler(&service, KvService::kv_resolve_lock, request).unwrap().error, None);
    let remaining = all_records(&engine);
    let locks = remaining.iter().filter(|(cf, ..)| *cf == Cf::Lock).count();
    assert_eq!(locks, count as usize, "those of the third are left");
    let get = |key: &str| GetRequest { key: key.to_owned().into(), version: 30, ..Default::default() };
    assert_eq!(call_handler(&service, KvService::kv_get, get("10599")).unwrap().value, "v");
    assert!(call_handler(&service, KvService::kv_get, get("11599")).unwrap().not_found);
}

#[test]
fn transactional_scan_of_raw_data_is_an_error() {
    let (service, engine) = service();
    let mut batch = WriteBatch::new();
    batch.put(Cf::Write, "raw", "x");
    crate::engine::Engine::write(&engine, batch).unwrap();
    let scan = ScanRequest { limit: 10, version: 5, ..Default::default() };
    let error = format!("{:?}", call_handler(&service, KvService::kv_scan, scan));
    assert!(error.contains("cannot share"), "{error}");
}

#[test]
fn repeated_primary_key_counts_towards_size_limits_each_time() {
    let (service, engine) = service();
    let primary_lock = Bytes::from(vec![b'p'; 50_000]);
    let many_puts = (0..1000u32).map(|n| put(n.to_be_bytes().to_vec())).collect();
    let request = PrewriteRequest { primary_lock: primary_lock.clone(), ..prewrite(many_puts) };
    let response = call_handler(&service, KvService::kv_prewrite, request).unwrap();
    assert!(response.region_error.unwrap().raft_entry_too_large.is_some(), "each lock names the primary key");
    assert_eq!(all_records(&engine), []);

    let request = PrewriteRequest { primary_lock, ..prewrite(vec![put("k")]) };
    assert_eq!(call_handler(&service, KvService::kv_prewrite, request).unwrap().errors, []);
    let request = BatchGetRequest { keys: vec!["k".into(); 2000], version: 20, ..Default::default() };
    let response = call_handler(&service, KvService::kv_batch_get, request);
    assert!(matches!(response, Err(Error::TooLarge(_))), "each pair tells of the lock");
}

#[test]
fn long_keys_are_resolved_and_collected_in_entries_of_a_bounded_size() {
    let (service, engine) = service();
    let key = |n: u32| Bytes::from([&vec![b'k'; 20_000][..], &n.to_be_bytes()].concat());
    for n in 0..600 {
        call_handler(&service, KvService::kv_prewrite, prewrite(vec![put(key(n))])).unwrap();
    }
    let max_write_bytes = Arc::new(std::sync::atomic::AtomicU64::new(0));
    let bounded = service.with_storage(Arc::new(MaxWriteStorage {
        engine: engine.clone(),
        max_write_bytes: max_write_bytes.clone(),
    }));
    let request = ResolveLockRequest { start_version: 10, commit_version: 20, ..Default::default() };
    assert_eq!(call_handler(&bounded, KvService::kv_resolve_lock, request).unwrap().error, None);
    assert!(all_records(&engine).iter().all(|(cf, ..)| *cf != Cf::Lock), "all of them");
    let max_write_bytes = max_write_bytes.load(std::sync::atomic::Ordering::SeqCst);
    assert!((1 << 20..5 << 20).contains(&max_write_bytes), "{max_write_bytes} bytes in one entry");
}

/// A storage that records the size of its largest write.
struct MaxWriteStorage {
    engine: MemEngine,
    max_write_bytes: Arc<std::sync::atomic::AtomicU64>,
}

impl Storage for MaxWriteStorage {
    fn writable_range(&self, context: &Context) -> Result<crate::storage::KeyRange> {
        StandaloneStorage::new(Arc::new(self.engine.clone())).writable_range(context)
    }

    fn async_snapshot(&self, context: &Context, callback: Callback<Box<dyn Reader>>) {
        StandaloneStorage::new(Arc::new(self.engine.clone())).async_snapshot(context, callback);
    }

    fn async_write(&self, context: &Context, term: u64, modifies: Vec<Modify>, callback: Callback<()>) {
        let bytes = modifies.iter().map(Modify::bytes).sum();
        self.max_write_bytes.fetch_max(bytes, std::sync::atomic::Ordering::SeqCst);
        StandaloneStorage::new(Arc::new(self.engine.clone())).async_write(context, term, modifies, callback);
    }
}

#[test]
fn resolve_lock_with_both_keys_and_txn_infos_is_rejected() {
    let (service, _) = service();
    let txn_infos = vec![TxnInfo { txn: 5, status: 6 }];
    let request = ResolveLockRequest {
        keys: vec!["k".into()],
        txn_infos,
        start_version: 10,
        commit_version: u64::MAX,
        ..Default::default()
    };
    let error =
        call_handler(&service, KvService::kv_resolve_lock, request).unwrap().error.unwrap_or_default();
    assert!(error.abort.contains("txn_infos"), "{error:?}");
}

#[test]
fn cleanup_rolls_back_expired_or_missing_locks_only() {
    let (service, _) = service();
    let keys = ["committed", "young", "old", "at once"];
    call_handler(&service, KvService::kv_prewrite, prewrite(keys.map(put).into())).unwrap();
    call_handler(&service, KvService::kv_commit, commit(vec!["committed".into()], 10, 20)).unwrap();
    // Each case has the key, the request's current timestamp, the expected commit timestamp, and whether the
    // lock is expected to be alive.
    for (key, current_ts, commit_version, is_alive) in [
        ("committed", 0, 20, false),
        ("young", 30, 0, true),
        ("old", 1 << 30, 0, false),
        ("at once", 0, 0, false),
        ("never locked", 30, 0, false),
    ] {
        let request = CleanupRequest { key: key.into(), start_version: 10, current_ts, context: None };
        for _ in 0..2 {
            let response = call_handler(&service, KvService::kv_cleanup, request.clone()).unwrap();
            let is_locked = response.error.map(|error| error.locked.is_some());
            assert_eq!(
                (response.commit_version, is_locked),
                (commit_version, is_alive.then_some(true)),
                "{key}"
            );
        }
        if commit_version == 0 {
            let late_prewrite =
                call_handler(&service, KvService::kv_prewrite, prewrite(vec![put(key)])).unwrap();
            assert_eq!(late_prewrite.errors.is_empty(), is_alive, "{key}: {late_prewrite:?}");
        }
    }
}
