//! A fixture that runs one region's apply FSM in isolation: tests feed it entries, and check its responses
//! and reports.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use kv::batch::PollHandler;
use kv::clock::ManualClock;
use kv::config::RaftStoreConfig;
use kv::engine::{self, Cf, Engine, Engines, Iter, MemEngine, Op, Read, Snapshot, WriteBatch};
use kv::raftstore::cache_budget::CacheBudget;
use kv::raftstore::context::{Fatal, Mailboxes, NoPlacement, Schedulers, SendError, StoreContext, Transport};
use kv::raftstore::fsm::apply::ApplyFsm;
use kv::raftstore::fsm::handler::ApplyPoller;
use kv::raftstore::meta::keys::apply_state_key;
use kv::raftstore::meta::states::load_apply_state;
use kv::raftstore::msg::{
    ApplyMsg, ApplyRes, Callback, CmdResult, Dropped, PeerMsg, Proposal, Registration, StoreMsg,
};
use kv::raftstore::task::SnapshotTask;
use kv::snap::{MemFiles, SnapManager};
use kv::worker::{Queue, Scheduler, Stopped};
use prost::Message as _;
use proto::eraftpb::Entry;
use proto::metapb::{Peer, Region};
use proto::raft_cmdpb::{
    CmdType, DeleteRangeRequest, DeleteRequest, GetRequest, PutRequest, RaftCmdRequest, RaftRequestHeader,
    Request, SnapRequest,
};
use proto::raft_serverpb::{RaftApplyState, RaftMessage, RaftTruncatedState};

use super::{REGION, Recorder, Slot, first_region, slot};

/// An in-memory engine that asserts that each write batch includes the region's apply state. The test can
/// make its writes fail.
pub struct WatchedEngine {
    engine: MemEngine,
    pub fails: AtomicBool,
    pub batches: AtomicUsize,
    /// The number of batches that can still be written before writes fail.
    pub batches_left: AtomicUsize,
    /// Whether this test engine accepts a write batch that has only deletes and no apply state. Normally it
    /// asserts that every batch includes the apply state. Deleting a large key range needs this exception.
    pub allows_delete_only_batches: AtomicBool,
    pub deleted_bytes_max: AtomicUsize,
}

impl Read for WatchedEngine {
    fn get(&self, cf: Cf, key: &[u8]) -> engine::Result<Option<Bytes>> {
        self.engine.get(cf, key)
    }

    fn range(&self, cf: Cf, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> engine::Result<Iter<'_>> {
        self.engine.range(cf, lower, upper)
    }
}

impl Engine for WatchedEngine {
    fn write(&self, batch: WriteBatch) -> engine::Result<()> {
        if self.fails.load(Ordering::SeqCst) {
            return Err(engine::Error::Poisoned);
        }
        let decrement = |left: usize| left.checked_sub(1);
        if self.batches_left.try_update(Ordering::SeqCst, Ordering::SeqCst, decrement).is_err() {
            return Err(engine::Error::Poisoned);
        }
        self.batches.fetch_add(1, Ordering::SeqCst);
        let has_only_deletes = batch.ops().iter().all(|op| matches!(op, Op::Delete { .. }));
        if self.allows_delete_only_batches.load(Ordering::SeqCst) && has_only_deletes {
            self.deleted_bytes_max.fetch_max(batch.bytes(), Ordering::SeqCst);
            return self.engine.write(batch);
        }
        let is_state =
            |op: &Op| matches!(op, Op::Put { cf: Cf::Raft, key, .. } if *key == apply_state_key(REGION));
        assert!(batch.ops().iter().any(is_state), "data without its apply state: {batch:?}");
        self.engine.write(batch)
    }

    fn sync(&self) -> engine::Result<()> {
        self.engine.sync()
    }

    fn snapshot(&self) -> Snapshot {
        self.engine.snapshot()
    }
}

#[derive(Default)]
struct Reports(Mutex<Vec<ApplyRes>>);

impl Mailboxes for Reports {
    fn send_peer(&self, region_id: u64, message: PeerMsg) -> Result<(), SendError<PeerMsg>> {
        self.force_send_peer(region_id, message)
    }

    fn force_send_peer(&self, _: u64, message: PeerMsg) -> Result<(), SendError<PeerMsg>> {
        let PeerMsg::ApplyRes(report) = message else { panic!("{message:?}") };
        self.0.lock().unwrap().push(*report);
        Ok(())
    }

    fn force_send_apply(&self, _: u64, message: ApplyMsg) -> Result<(), SendError<ApplyMsg>> {
        Err(SendError::Disconnected(message))
    }

    fn send_store(&self, message: StoreMsg) -> Result<(), SendError<StoreMsg>> {
        Err(SendError::Disconnected(message))
    }

    fn create_peer(&self, _: &StoreContext, region: Region, _: Peer) -> kv::raftstore::Result<()> {
        panic!("an apply side creates no peer: {region:?}")
    }
}

/// A transport that drops every message.
pub struct NoopTransport;

impl Transport for NoopTransport {
    fn send(&self, _: RaftMessage) {}
}

pub struct Tasks<T>(pub Mutex<Vec<T>>);

impl<T: Send> Queue<T> for Tasks<T> {
    fn push(&self, task: T) -> Result<(), Stopped<T>> {
        self.0.lock().unwrap().push(task);
        Ok(())
    }
}

/// Builds a store context from the given parts, without starting a store.
pub fn context(
    engines: Engines,
    mailboxes: Arc<dyn Mailboxes>,
    observer: Arc<Recorder>,
    snapshot_tasks: Arc<Tasks<SnapshotTask>>,
) -> StoreContext {
    let config = RaftStoreConfig::default();
    let snap_manager =
        SnapManager::open(Arc::new(MemFiles::default()), config.snap_limits(), &BTreeSet::new()).unwrap();
    StoreContext {
        config,
        store_id: 1,
        engines,
        transport: Arc::new(NoopTransport),
        mailboxes,
        placement: Arc::new(NoPlacement),
        clock: Arc::new(ManualClock::default()),
        stats: Arc::default(),
        fatal: Arc::new(Fatal::new(observer.clone())),
        observer,
        store_meta: Arc::default(),
        snap_manager,
        disk: Arc::default(),
        entry_cache: CacheBudget::new(u64::MAX),
        schedulers: Schedulers {
            snapshot: Scheduler::new(snapshot_tasks),
            region: Scheduler::new(Arc::new(Tasks(Mutex::default()))),
            raftlog_gc: Scheduler::new(Arc::new(Tasks(Mutex::default()))),
        },
    }
}

pub struct ApplyFixture {
    pub engine: Arc<WatchedEngine>,
    pub observer: Arc<Recorder>,
    pub snapshot_tasks: Arc<Tasks<SnapshotTask>>,
    reports: Arc<Reports>,
    poller: ApplyPoller,
    fsm: Box<ApplyFsm>,
    /// The index that this fixture gives to the next Raft log entry that it creates.
    pub next: u64,
    pub term: u64,
}

pub type ResponseSlot = Slot<Result<CmdResult, Dropped>>;

impl ApplyFixture {
    /// Creates a test fixture with an apply FSM and an in-memory engine, for a newly bootstrapped region. The
    /// log entries that the fixture creates start at index 6, in term 6.
    pub fn new() -> ApplyFixture {
        let engine = WatchedEngine {
            engine: MemEngine::new(),
            fails: AtomicBool::new(false),
            batches: AtomicUsize::new(0),
            batches_left: AtomicUsize::new(usize::MAX),
            allows_delete_only_batches: AtomicBool::new(false),
            deleted_bytes_max: AtomicUsize::new(0),
        };
        ApplyFixture::on(Arc::new(engine), 5, RaftStoreConfig::default())
    }

    /// Creates a test fixture with an apply FSM that writes to an existing `engine`. The FSM starts with
    /// `applied` as its applied index.
    pub fn on(engine: Arc<WatchedEngine>, applied: u64, config: RaftStoreConfig) -> ApplyFixture {
        let (observer, reports) = (Arc::new(Recorder::default()), Arc::new(Reports::default()));
        let snapshot_tasks = Arc::new(Tasks(Mutex::default()));
        let engines = Engines { raft: Arc::new(MemEngine::new()), kv: engine.clone() };
        let ctx = context(engines, reports.clone(), observer.clone(), snapshot_tasks.clone());
        let ctx = StoreContext { config, ..ctx };
        let fsm = Box::new(ApplyFsm::new(registration(applied, first_region(1))));
        let poller = ApplyPoller::new(Arc::new(ctx));
        ApplyFixture { engine, observer, snapshot_tasks, reports, poller, fsm, next: applied + 1, term: 6 }
    }

    /// Polls the apply FSM once with `messages`, and asserts that it handles all of them.
    pub fn round(&mut self, messages: Vec<ApplyMsg>) {
        let left = self.round_with(messages);
        assert!(left.is_empty(), "{} messages are left", left.len());
    }

    /// Polls the apply FSM once with `messages`, and returns those that it has left unhandled.
    pub fn round_with(&mut self, mut messages: Vec<ApplyMsg>) -> Vec<ApplyMsg> {
        self.poller.begin(1);
        self.poller.handle_normal(&mut self.fsm, &mut messages);
        self.poller.end(std::slice::from_mut(&mut self.fsm));
        messages
    }

    /// Prepares `request` as if it had been proposed at the next log index. Returns the cell that will
    /// receive its response, its proposal and its log entry.
    pub fn proposed(&mut self, request: &RaftCmdRequest) -> (ResponseSlot, Proposal, Entry) {
        let (slot, callback) = slot();
        let (index, term) = (self.next, self.term);
        self.next += 1;
        let entry = Entry { index, term, data: request.encode_to_vec().into(), ..Entry::default() };
        (slot, Proposal { index, term, callback: Callback::new(callback) }, entry)
    }

    /// Applies `requests` as committed entries in one poll of the apply FSM, and returns their responses.
    pub fn apply(&mut self, requests: &[RaftCmdRequest]) -> Vec<ResponseSlot> {
        let mut slots = Vec::new();
        let (mut proposals, mut entries) = (Vec::new(), Vec::new());
        for request in requests {
            let (slot, proposal, entry) = self.proposed(request);
            slots.push(slot);
            proposals.push(proposal);
            entries.push(entry);
        }
        self.round(vec![ApplyMsg::Proposals(proposals), ApplyMsg::Apply { term: self.term, entries }]);
        slots
    }

    pub fn reports(&self) -> Vec<ApplyRes> {
        std::mem::take(&mut self.reports.0.lock().unwrap())
    }

    pub fn apply_state(&self) -> RaftApplyState {
        load_apply_state(&*self.engine, REGION).unwrap().unwrap_or_default()
    }

    pub fn value(&self, key: &str) -> Option<Bytes> {
        self.engine.get(Cf::Default, key.as_bytes()).unwrap()
    }
}

/// Returns the initial state of an apply FSM that has applied the log of `region` up to `index`.
pub fn registration(index: u64, region: Region) -> Registration {
    let truncated_state = Some(RaftTruncatedState { index, term: 5 });
    let apply_state = RaftApplyState { applied_index: index, truncated_state };
    Registration { peer_id: 10, region: Arc::new(region), apply_state, applied_term: 5, term: 6 }
}

pub fn command(requests: Vec<Request>) -> RaftCmdRequest {
    let region = first_region(1);
    let header = RaftRequestHeader {
        region_id: REGION,
        peer: region.peers.first().copied(),
        region_epoch: region.region_epoch,
        ..RaftRequestHeader::default()
    };
    RaftCmdRequest { header: Some(header), requests, ..RaftCmdRequest::default() }
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub fn put(key: &str, value: &str) -> Request {
    put_in("default", key, value)
}

pub fn put_in(cf: &str, key: &str, value: &str) -> Request {
    let put = PutRequest { cf: cf.to_owned(), key: bytes(key), value: bytes(value) };
    Request { cmd_type: CmdType::Put as i32, put: Some(put), ..Request::default() }
}

pub fn delete(key: &str) -> Request {
    let delete = DeleteRequest { cf: "default".to_owned(), key: bytes(key) };
    Request { cmd_type: CmdType::Delete as i32, delete: Some(delete), ..Request::default() }
}

pub fn delete_range(start: &str, end: &str) -> Request {
    let range = DeleteRangeRequest { cf: "default".to_owned(), start_key: bytes(start), end_key: bytes(end) };
    Request { cmd_type: CmdType::DeleteRange as i32, delete_range: Some(range), ..Request::default() }
}

pub fn get(key: &str) -> Request {
    let get = GetRequest { cf: "default".to_owned(), key: bytes(key) };
    Request { cmd_type: CmdType::Get as i32, get: Some(get), ..Request::default() }
}

pub fn snap() -> Request {
    Request { cmd_type: CmdType::Snap as i32, snap: Some(SnapRequest::default()), ..Request::default() }
}
