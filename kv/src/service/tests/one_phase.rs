//! Tests one-phase commit, with an oracle and a storage that respond when the test tells them to. The
//! simulation `soak::one_phase` covers leader changes, splits and crashes.

use proto::kvrpcpb::prewrite_request::PessimisticAction;
use proto::kvrpcpb::*;

use super::txn::{all_records, call_handler, commit, prewrite, put, service};
use super::*;
use crate::codec::encode_key;
use crate::service::TimestampOracle;
use crate::txn::mvcc::{Kind, Lock};
use crate::txn::one_phase::OwnLocks;

type Done = Box<dyn FnOnce(Option<u64>) + Send>;

/// A timestamp oracle that holds back each request until the test responds to it.
#[derive(Default)]
struct ManualOracle(Mutex<VecDeque<Done>>);

impl TimestampOracle for ManualOracle {
    fn timestamp(&self, done: Done) {
        self.0.lock().unwrap().push_back(done);
    }
}

impl ManualOracle {
    fn respond(&self, ts: Option<u64>) {
        let done = self.0.lock().unwrap().pop_front().expect("a commit waits for its timestamp");
        done(ts);
    }
}

/// A timestamp oracle that always returns the given timestamp, or always fails if that is `None`.
struct FixedOracle(Option<u64>);

impl TimestampOracle for FixedOracle {
    fn timestamp(&self, done: Done) {
        done(self.0);
    }
}

fn service_at(commit_ts: Option<u64>) -> (KvService, MemEngine) {
    let (service, engine) = service();
    (service.with_oracle(Arc::new(FixedOracle(commit_ts))), engine)
}

/// Returns a prewrite that asks for one-phase commit, for a transaction with the start timestamp 10.
fn one_phase(mutations: Vec<Mutation>) -> PrewriteRequest {
    PrewriteRequest { try_one_pc: true, ..prewrite(mutations) }
}

/// Sends `request`, and returns its commit timestamp, or `None` if it fails.
fn outcome(service: &KvService, request: PrewriteRequest) -> Option<u64> {
    let response = call_handler(service, KvService::kv_prewrite_or_commit, request).unwrap();
    response.errors.is_empty().then_some(response.one_pc_commit_ts)
}

fn lock(service: &KvService, key: &'static str, for_update_ts: u64) {
    let request = PessimisticLockRequest {
        mutations: vec![KeyToLock { key: key.into(), ..Default::default() }],
        primary_lock: "k".into(),
        start_version: 10,
        for_update_ts,
        ..Default::default()
    };
    assert_eq!(call_handler(service, KvService::kv_pessimistic_lock, request).unwrap().errors, []);
}

fn pessimistic(request: PrewriteRequest, for_update_ts: u64) -> PrewriteRequest {
    let pessimistic_actions = vec![PessimisticAction::DoPessimisticCheck.into(); request.mutations.len()];
    PrewriteRequest { for_update_ts, pessimistic_actions, ..request }
}

#[test]
fn one_phase_commit_stores_the_same_records_as_two_phase_commit() {
    let mutation_with = |op: Op, key| Mutation { op: op.into(), ..put(key) };
    let mutations = vec![
        mutation_with(Op::CheckNotExists, "absent"),
        put("k"),
        Mutation { value: vec![7; 300].into(), ..put("long") },
        mutation_with(Op::Del, "deleted"),
        mutation_with(Op::Lock, "locked"),
        mutation_with(Op::Insert, "new"),
    ];
    let (service_1pc, engine_1pc) = service_at(Some(20));
    let (service_2pc, engine_2pc) = service();
    call_handler(&service_2pc, KvService::kv_prewrite, prewrite(mutations.clone())).unwrap();
    let keys = mutations[1..].iter().map(|mutation| mutation.key.clone()).collect();
    call_handler(&service_2pc, KvService::kv_commit, commit(keys, 10, 20)).unwrap();

    assert_eq!(outcome(&service_1pc, one_phase(mutations.clone())), Some(20));
    assert_eq!(all_records(&engine_1pc), all_records(&engine_2pc));

    let later_service = service_1pc.with_oracle(Arc::new(FixedOracle(Some(30))));
    assert_eq!(outcome(&later_service, one_phase(mutations.clone())), Some(20), "a retry");
    assert_eq!(outcome(&later_service, prewrite(mutations.clone())), Some(0), "a retry after a split");
    later_service.set_safe_point(15);
    assert_eq!(outcome(&later_service, one_phase(mutations)), Some(20), "a retry of an old transaction");
    assert_eq!(all_records(&engine_1pc), all_records(&engine_2pc));
}

#[test]
fn a_pessimistic_transaction_releases_its_locks_and_can_retry() {
    let (service, engine) = service_at(Some(20));
    lock(&service, "k", 15);
    for _ in 0..2 {
        assert_eq!(outcome(&service, pessimistic(one_phase(vec![put("k")]), 15)), Some(20));
        assert_eq!(all_records(&engine).iter().map(|(cf, ..)| *cf).collect::<Vec<_>>(), [Cf::Write]);
    }
}

#[test]
fn a_conflict_or_a_rollback_prevents_the_commit() {
    let (service, engine) = service_at(Some(20));
    assert_eq!(
        outcome(&service, PrewriteRequest { start_version: 9, ..one_phase(vec![put("a")]) }),
        Some(20)
    );
    let rollback = BatchRollbackRequest { start_version: 10, keys: vec!["b".into()], context: None };
    call_handler(&service, KvService::kv_batch_rollback, rollback).unwrap();
    let before = all_records(&engine);
    for key in ["a", "b"] {
        assert_eq!(outcome(&service, one_phase(vec![put(key), put("k")])), None, "{key}");
    }
    service.set_safe_point(10);
    assert_eq!(outcome(&service, one_phase(vec![put("k")])), None, "too old");
    assert_eq!(all_records(&engine), before);
}

#[test]
fn one_phase_commit_falls_back_to_prewrite_locks() {
    let default_request = || one_phase(vec![put("k")]);
    let (prewritten, locked) = (service_at(Some(20)), service_at(Some(20)));
    call_handler(&prewritten.0, KvService::kv_prewrite, default_request()).unwrap();
    lock(&locked.0, "k", 20);
    for (case, (service, engine), request) in [
        ("not asked for", service_at(Some(20)), prewrite(vec![put("k")])),
        ("no oracle", service(), default_request()),
        ("no timestamp", service_at(None), default_request()),
        ("not after the start", service_at(Some(10)), default_request()),
        ("not after for_update_ts", locked, pessimistic(default_request(), 20)),
        ("too late", service_at(Some(20)), PrewriteRequest { max_commit_ts: 19, ..default_request() }),
        ("already prewritten", prewritten, default_request()),
    ] {
        assert_eq!(outcome(&service, request), Some(0), "{case}");
        assert_eq!(all_records(&engine).iter().map(|(cf, ..)| *cf).collect::<Vec<_>>(), [Cf::Lock], "{case}");
    }
}

/// Starts a read at the timestamp `version`. `kind` names the request, such as `"get"` or `"reverse scan"`.
/// Returns a cell that receives the number of values that the read finds.
fn read(service: &KvService, kind: &str, version: u64) -> Slot<usize> {
    let (done, slot) = callback_slot();
    let scan = |start: &'static str, end: &'static str, reverse| {
        let (start_key, end_key) = (start.into(), end.into());
        ScanRequest { start_key, end_key, reverse, version, limit: 9, ..Default::default() }
    };
    let request = match kind {
        "get" => {
            let request = GetRequest { key: "k".into(), version, ..Default::default() };
            service.kv_get(
                request,
                Box::new(|result| done(result.map(|result| usize::from(!result.not_found)))),
            );
            return slot;
        }
        "batch get" => {
            let request = BatchGetRequest { keys: vec!["a".into(), "k".into()], version, context: None };
            service.kv_batch_get(request, Box::new(|result| done(result.map(|result| result.pairs.len()))));
            return slot;
        }
        "scan" => scan("k", "", false),
        "reverse scan" => scan("l", "k", true),
        "unbounded reverse scan" => scan("", "", true),
        "scan below" => scan("", "k", false),
        "reverse scan below" => scan("k", "", true),
        _ => scan("l", "a", false),
    };
    service.kv_scan(request, Box::new(|result| done(result.map(|result| result.pairs.len()))));
    slot
}

#[test]
fn conflicting_reads_wait_until_a_one_phase_commit_is_written() {
    for (kind, version, must_wait) in [
        ("get", 30, true),
        ("batch get", 30, true),
        ("scan", 30, true),
        ("reverse scan", 30, true),
        ("unbounded reverse scan", 30, true),
        ("get", 9, false),
        ("scan below", 30, false),
        ("reverse scan below", 30, false),
        ("empty scan", 30, false),
    ] {
        let (storage, oracle) = (ManualStorage::new(7).0, Arc::new(ManualOracle::default()));
        let service = KvService::new(Arc::new(storage.clone())).with_oracle(oracle.clone());
        let (done, committed) = callback_slot();
        service.kv_prewrite_or_commit(one_phase(vec![put("k")]), done);
        storage.serve(7);

        let readers = service.with_storage(storage.storage.clone());
        let early_read = read(&readers, kind, version);
        oracle.respond(Some(20));
        let late_read = read(&readers, kind, version);
        storage.serve(7);

        assert_eq!(take_result(&committed).unwrap().one_pc_commit_ts, 20);
        assert_eq!(
            [take_result(&early_read), take_result(&late_read)],
            [Ok(must_wait.into()), Ok(must_wait.into())],
            "{kind}"
        );
        assert!(service.latches().is_empty());
        assert_eq!(service.committing.all(), []);
    }
}

#[test]
fn backup_lock_scan_waits_for_a_one_phase_commit() {
    let oracle = Arc::new(ManualOracle::default());
    let service = service().0.with_oracle(oracle.clone());
    service.kv_prewrite_or_commit(one_phase(vec![put("k")]), callback_slot().0);
    let (done, scanned) = callback_slot();
    service.raw_scan(RawScanRequest { cf: "lock".into(), limit: 1, ..Default::default() }, done);
    assert!(scanned.lock().unwrap().is_none());
    oracle.respond(Some(20));
    assert_eq!(take_result(&scanned).unwrap().kvs, []);
}

#[test]
fn one_phase_commit_counts_as_a_write_that_adds_data() {
    let lock =
        Lock { primary: "k".into(), ts: 10, ttl_ms: 1, kind: Kind::Put, short_value: Some("v".into()) };
    let prewritten = vec![Modify::Put { cf: Cf::Lock, key: encode_key(b"k").into(), value: lock.encode() }];
    for own_locks in [OwnLocks::None, OwnLocks::Pessimistic] {
        let modifies = crate::txn::one_phase::commit(prewritten.clone(), own_locks, 20).unwrap();
        assert!(!Modify::add_no_data(&modifies), "{own_locks:?}");
    }
}

#[test]
fn a_read_does_not_wait_on_a_deposed_leader() {
    let (storage, oracle) = (ManualStorage::new(7).0, Arc::new(ManualOracle::default()));
    let service = KvService::new(Arc::new(storage.clone())).with_oracle(oracle);
    service.kv_prewrite_or_commit(one_phase(vec![put("k")]), callback_slot().0);
    storage.serve(7);
    let not_leader = errorpb::Error { not_leader: Some(errorpb::NotLeader::default()), ..Default::default() };
    *storage.write_rejection.lock().unwrap() = Some(not_leader.clone().into());
    let get = GetRequest { key: "k".into(), version: 30, ..Default::default() };
    assert_eq!(call_handler(&service, KvService::kv_get, get).unwrap().region_error, Some(not_leader));
}
