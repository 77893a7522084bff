//! Interleaves range deletions with transactions in two regions, whose clients die and whose messages come late.

use std::rc::Rc;

use proptest::prelude::*;
use proptest::sample::Index;
use proto::kvrpcpb::*;

use super::txn::{all_records, call_handler, commit, service};
use super::*;
use crate::codec::encode_key;
use crate::service::ServiceLimits;
use crate::txn::mvcc::{Kind, Lock, MvccReader};

/// The keys below `m` are in the first region.
const KEYS: [&str; 5] = ["a", "b", "c", "m", "n"];
/// The deletions cover the keys below this one.
const RANGE_END: &str = "c";

#[derive(Clone, Debug)]
enum Step {
    /// Starts a transaction on these keys, of which the first is the primary key.
    Begin(Vec<&'static str>),
    /// A client sends its next request.
    Send(Index),
    /// A client sends its next request and dies. The request arrives late or never.
    Die(Index),
    /// A reader resolves the lock on a key. If the flag is set, its last request arrives late or never.
    Resolve(&'static str, bool),
    /// An earlier request arrives.
    Deliver(Index),
    /// A range deletion runs, and fails after this many calls of the storage.
    Delete(usize),
    AdvanceSafePoint,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => prop::sample::subsequence(&KEYS[..], 2..4).prop_shuffle().prop_map(Step::Begin),
        24 => any::<Index>().prop_map(Step::Send),
        2 => any::<Index>().prop_map(Step::Die),
        3 => (prop::sample::select(&KEYS[..]), any::<bool>()).prop_map(|(key, is_late)| Step::Resolve(key, is_late)),
        5 => any::<Index>().prop_map(Step::Deliver),
        4 => (1..20usize).prop_map(Step::Delete),
        1 => Just(Step::AdvanceSafePoint),
    ]
}

#[derive(Default)]
struct Txn {
    keys: Vec<&'static str>,
    start_ts: u64,
    commit_ts: u64,
    /// The number of requests that have succeeded: a prewrite for each key, and then a commit for each.
    progress: usize,
    /// Whether the client has reported a commit or an abort to its application.
    is_committed: Option<bool>,
    has_ended: bool,
}

/// A request. It returns whether it has succeeded, or `None` if the outcome is unknown.
type Message = Rc<dyn Fn() -> Option<bool>>;

struct World {
    regions: [(KvService, MemEngine); 2],
    now: u64,
    txns: Vec<Txn>,
    sent: Vec<Message>,
}

/// Returns the value that a transaction writes. Every other one is too long for a write record.
fn value_of(start_ts: u64) -> Bytes {
    start_ts.to_string().repeat(if start_ts.is_multiple_of(2) { 300 } else { 1 }).into()
}

impl World {
    fn timestamp(&mut self) -> u64 {
        self.now += 1;
        self.now
    }

    fn region(&self, key: &[u8]) -> &(KvService, MemEngine) {
        &self.regions[usize::from(key >= b"m".as_slice())]
    }

    /// Adds a request for the region of `key` to the sent ones, and returns it.
    fn message<Q: Clone + 'static, A: Default + PartialEq + Send + 'static>(
        &mut self,
        key: &str,
        method: fn(&KvService, Q, Callback<A>),
        request: Q,
    ) -> Message {
        let service = self.region(key.as_bytes()).0.clone();
        let send = move || Some(call_handler(&service, method, request.clone()).ok()? == A::default());
        self.sent.push(Rc::new(send));
        self.sent[self.sent.len() - 1].clone()
    }

    fn next_request(&mut self, number: usize) -> Message {
        let Txn { keys, start_ts, progress, .. } = &self.txns[number];
        let (key, start_version) = (keys[progress % keys.len()], *start_ts);
        if *progress < keys.len() {
            let mutations = vec![Mutation { key: key.into(), value: value_of(start_version), op: 0 }];
            let primary_lock = keys[0].into();
            let prewrite = PrewriteRequest { mutations, primary_lock, start_version, ..Default::default() };
            return self.message(key, KvService::kv_prewrite, prewrite);
        }
        if *progress == keys.len() {
            self.txns[number].commit_ts = self.timestamp();
        }
        let request = commit(vec![key.into()], start_version, self.txns[number].commit_ts);
        self.message(key, KvService::kv_commit, request)
    }

    fn run_client(&mut self, client: Index, dies: bool) {
        let running = Vec::from_iter((0..self.txns.len()).filter(|number| !self.txns[*number].has_ended));
        if running.is_empty() {
            return;
        }
        let number = *client.get(&running);
        let request = self.next_request(number);
        let (outcome, txn) = (if dies { None } else { request() }, &mut self.txns[number]);
        if txn.is_committed.is_none() && (outcome == Some(false) || txn.progress == txn.keys.len()) {
            txn.is_committed = outcome;
        }
        txn.progress += 1;
        txn.has_ended = outcome != Some(true) || txn.progress == 2 * txn.keys.len();
        let start_version = txn.start_ts;
        for key in if txn.is_committed == Some(false) { txn.keys.clone() } else { Vec::new() } {
            let rollback = BatchRollbackRequest { start_version, keys: vec![key.into()], context: None };
            self.message(key, KvService::kv_batch_rollback, rollback)();
        }
    }

    fn resolve(&mut self, key: &'static str, is_late: bool) {
        let stored = self.region(key.as_bytes()).1.get(Cf::Lock, &encode_key(key.as_bytes())).unwrap();
        let Some(Lock { primary, ts, .. }) = stored.map(|lock| Lock::decode(lock).unwrap()) else { return };
        let check = CheckTxnStatusRequest {
            primary_key: primary.clone(),
            lock_ts: ts,
            current_ts: u64::MAX,
            rollback_if_not_exist: true,
            ..Default::default()
        };
        let status = call_handler(&self.region(&primary).0, KvService::kv_check_txn_status, check).unwrap();
        let (commit_version, keys) = (status.commit_version, vec![key.into()]);
        let request = ResolveLockRequest { start_version: ts, commit_version, keys, ..Default::default() };
        let request = self.message(key, KvService::kv_resolve_lock, request);
        assert!(is_late || request() == Some(true));
    }

    /// Runs a range deletion in small batches. Other writes of its region would wait for its latch.
    fn delete(&self, calls_max: usize) {
        let (service, engine) = &self.regions[0];
        let storage = Arc::new(StandaloneStorage::new(Arc::new(engine.clone())));
        let storage = ManualStorage { storage, ..ManualStorage::new(0).0 };
        let mut service = service.with_storage(Arc::new(storage.clone()));
        service.limits = ServiceLimits { write_bytes_max: 200, ..service.limits };
        let request = DeleteRangeRequest { end_key: RANGE_END.into(), ..Default::default() };
        service.kv_delete_range(request, callback_slot().0);
        (0..calls_max).take_while(|_| storage.waiting() > 0).for_each(|_| storage.serve(0));
        if storage.waiting() > 0 {
            storage.fail(Error::Undetermined("the store was killed".to_owned()));
        }
    }

    fn run(&mut self, step: Step) {
        match step {
            Step::Begin(keys) => {
                let start_ts = self.timestamp();
                self.txns.push(Txn { keys, start_ts, ..Txn::default() });
            }
            Step::Send(client) => self.run_client(client, false),
            Step::Die(client) => self.run_client(client, true),
            Step::Resolve(key, is_late) => self.resolve(key, is_late),
            Step::Deliver(_) if self.sent.is_empty() => {}
            Step::Deliver(message) => _ = message.get(&self.sent)(),
            Step::Delete(calls_max) => self.delete(calls_max),
            Step::AdvanceSafePoint => {
                KEYS.into_iter().for_each(|key| self.resolve(key, false));
                self.regions.iter().for_each(|(service, _)| service.set_safe_point(self.now));
            }
        }
    }

    /// Returns whether the write of `txn` to `key` can be read at its commit timestamp.
    fn is_visible(&self, txn: &Txn, key: &str) -> bool {
        let reader = StandaloneStorage::new(Arc::new(self.region(key.as_bytes()).1.clone())).reader();
        let value = MvccReader::new(&reader).get_value(key.as_bytes(), txn.commit_ts).unwrap();
        value == Some(value_of(txn.start_ts))
    }
}

proptest! {
    #[test]
    fn transactions_stay_atomic_outside_a_deleted_range(steps in prop::collection::vec(step(), 0..120)) {
        let mut world = World { regions: [service(), service()], now: 0, txns: Vec::new(), sent: Vec::new() };
        steps.into_iter().for_each(|step| world.run(step));
        world.delete(usize::MAX);
        KEYS.into_iter().for_each(|key| world.resolve(key, false));
        for txn in &world.txns {
            let (inside, outside): (Vec<&str>, Vec<&str>) = txn.keys.iter().partition(|key| **key < RANGE_END);
            let visible = Vec::from_iter(outside.iter().map(|key| world.is_visible(txn, key)));
            let outcome = txn.is_committed.or(visible.first().copied());
            prop_assert!(visible.iter().all(|is| Some(*is) == outcome), "{}: {visible:?}", txn.start_ts);
            prop_assert!(!inside.iter().any(|key| world.is_visible(txn, key)));
        }
        for (cf, key, record) in all_records(&world.regions[0].1) {
            let has_value = cf == Cf::Default || crate::txn::mvcc::Write::decode(record).unwrap().kind == Kind::Put;
            prop_assert!(!has_value || key >= encode_key(RANGE_END.as_bytes()), "{cf:?} {key:?}");
        }
    }
}
