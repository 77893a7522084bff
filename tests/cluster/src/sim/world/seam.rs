//! Intercepts all I/O of a simulated store, such as disk writes and sent messages, so that the simulation can
//! inject faults. The code calls each interception point a *seam*.
//!
//! Each operation goes through these steps:
//!
//! 1. The simulation decides whether the store crashes or its disk fails at this operation. A countdown of
//!    operations, the *fuse*, triggers the crash.
//! 2. If the operation succeeds, the invariant checker sees it at once.
//! 3. The operation is queued as an [`Effect`], for the simulation to process.
//!
//! The simulation cannot interrupt a store in the middle of a call. A crashed store therefore runs on until
//! the call returns, but all its I/O is dropped. The code calls such a store a *zombie*.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use harness::rng::{Noise, Stream};
use kv::engine::{Op, WriteBatch};
use kv::raftstore::context::{Observer, PeerStatus, Placement, StoreEvent, Transport};
use kv::raftstore::msg::{Callback, CmdResult, Dropped, RaftCommand};
use proto::eraftpb::ConfState;
use proto::metapb::{Peer, Region};
use proto::raft_cmdpb::RaftCmdRequest;
use proto::raft_serverpb::RaftMessage;
use verdict::FailPoint;

use super::reply::Reply;
use super::scheduler_msg::{Process, SchedulerMsg};
use super::side_effect::SideEffect;
use crate::check::Checker;
use crate::check::observe::{self, CommandId, Db, FileEvent, SnapshotFile};
use crate::disk::{Gate, Passage};
use crate::files::FileGate;
use crate::witness::note;

/// The maximum duration of a slow sync, in microseconds.
const SLOW_SYNC_US_MAX: u64 = 30_000;

/// A side effect of a store that the simulation still has to process.
#[derive(Debug)]
pub enum Effect {
    /// The store sent a Raft message.
    Send(Box<RaftMessage>),
    /// The store responded to a client's non-transactional request, such as a get or a put.
    Answer {
        /// The id of the attempt, which is one try of a client's request.
        attempt: usize,
        /// The response.
        reply: Reply,
    },
    /// The store responded to a transaction client.
    Served {
        /// The index of the request in the table of transaction requests in flight.
        slot: usize,
        /// The encoded response, or the failure.
        answer: Result<Bytes, Reply>,
        /// The command whose result caused the response: the request's write, or else its read.
        command: Option<CommandId>,
    },
    /// The store notified the simulation of a change in its state, for example that a peer was started or
    /// destroyed.
    Event(StoreEvent),
    /// The store synced a database.
    Synced(Db),
    /// The store sent a request to the scheduler.
    Ask(Box<SchedulerMsg>),
}

/// The state shared by the I/O hooks of all stores in a run.
pub struct Shared {
    /// The invariant checker.
    pub checker: Checker,
    /// The fault injection state of each store, by store index.
    pub stores: Vec<StoreFaults>,
    /// The output, such as sent messages, that a store has produced while handling the current simulation
    /// event. The number with each item is how long to delay it, in microseconds. The delay simulates the
    /// slow fsyncs that came before that item.
    pub effects: Vec<(u64, Effect)>,
    /// The number of side effects, such as writes and sent messages, since the current simulation event
    /// began.
    pub side_effect_count: u64,
    /// The number of commands submitted to stores so far.
    pub command_count: u64,
    /// The number of batches that stores have written so far.
    pub writes: u64,
    /// The number of database syncs so far.
    pub sync_count: u64,
    /// Whether peers are asked for the membership of their Raft cores. That is only needed in runs in which
    /// regions can change.
    pub checks_membership: bool,
    /// The command that has just received its result, until a response to a transaction client follows.
    last_result: Option<CommandId>,
    noise: Noise,
    slow_disk_ppm: u32,
}

/// The fault injection state of one store.
#[derive(Default)]
pub struct StoreFaults {
    /// The store's current incarnation (start count). I/O from before its last restart is ignored.
    pub incarnation: u64,
    /// Whether the store is running.
    pub is_up: bool,
    /// Whether an injected crash has hit the store while its code is still executing. The code runs on until
    /// it returns to the simulation, but its disk writes and messages are dropped.
    pub has_crashed_mid_call: bool,
    /// A countdown to an injected crash: the number of side effects, such as disk writes and sent messages,
    /// that the store may still perform. `None` if no such crash is pending.
    pub crash_countdown: Option<u64>,
    /// The number of further disk operations after which the store crashes.
    pub disk_crash_countdown: Option<u64>,
    /// The fail point (a named place in the store's code) at which the store will crash, and the number of
    /// times that it passes that place unharmed first.
    pub crash_fail_point: Option<(FailPoint, u64)>,
    /// The number of further disk operations after which the disk fails.
    pub disk_failure_countdown: Option<u64>,
    /// The simulated time that the store has spent in slow fsyncs, in microseconds. It is reset whenever the
    /// store starts to handle a new event, such as a message or a tick.
    pub stall_us: u64,
    /// The latest status of each of the store's peers, by region id.
    pub peer_statuses: BTreeMap<u64, PeerStatus>,
    /// The voters and learners of each peer's Raft core, by region id. Empty unless
    /// [`Shared::checks_membership`] is set.
    pub memberships: BTreeMap<u64, ConfState>,
    /// The region whose peer has just reported a new status, until its membership has been checked.
    unchecked_region: Option<u64>,
    /// The reason for the store's fatal error, if it has reported one.
    pub fatal_error: Option<String>,
    /// Whether the store's disk has failed.
    pub has_disk_failed: bool,
    /// The free disk space in bytes; `None` means unlimited.
    pub free_disk_bytes: Option<u64>,
    /// The number of disk operations since the store last started.
    pub disk_op_count: u64,
    sync_count: u64,
}

/// The hooks that intercept the disk and network operations of one store, from one start until it stops or
/// crashes.
#[derive(Clone)]
pub struct IoHooks {
    shared: Arc<Mutex<Shared>>,
    store: usize,
    incarnation: u64,
}

impl Shared {
    /// Creates the state through which the simulation observes the I/O of all `stores` stores and injects
    /// faults. `checker` verifies invariants on that I/O. `noise` is the source of randomness.
    /// `slow_disk_ppm` is the probability of a slow fsync, in parts per million.
    pub fn new(stores: u64, noise: Noise, slow_disk_ppm: u32, checker: Checker) -> Arc<Mutex<Shared>> {
        Arc::new(Mutex::new(Shared {
            checker,
            stores: (0..stores).map(|_| StoreFaults::default()).collect(),
            effects: Vec::new(),
            side_effect_count: 0,
            command_count: 0,
            writes: 0,
            sync_count: 0,
            checks_membership: false,
            last_result: None,
            noise,
            slow_disk_ppm,
        }))
    }

    /// Ends all disk faults, and cancels all pending crashes.
    pub fn heal(&mut self) {
        self.slow_disk_ppm = 0;
        for store in &mut self.stores {
            (
                store.crash_countdown,
                store.disk_crash_countdown,
                store.crash_fail_point,
                store.disk_failure_countdown,
            ) = (None, None, None, None);
            store.free_disk_bytes = None;
        }
    }

    /// Resets the fault injection state of `store` when it starts. `incarnation` is its new incarnation (start
    /// count).
    pub fn begin_incarnation(&mut self, store: usize, incarnation: u64) {
        let StoreFaults { sync_count: syncs, free_disk_bytes: free_bytes, .. } = self.stores[store];
        self.stores[store] = StoreFaults {
            incarnation,
            is_up: true,
            sync_count: syncs,
            free_disk_bytes: free_bytes,
            ..StoreFaults::default()
        };
    }

    /// Prepares for `store` to handle a new simulation event. Resets the count of I/O operations and the time
    /// spent in slow fsyncs. Returns whether an injected crash may hit the store during the event.
    pub fn begin_event(&mut self, store: usize) -> bool {
        self.side_effect_count = 0;
        self.last_result = None;
        let faults = &mut self.stores[store];
        faults.stall_us = 0;
        faults.crash_countdown.is_some()
            || faults.disk_crash_countdown.is_some()
            || faults.crash_fail_point.is_some()
            || faults.has_crashed_mid_call
    }

    /// Returns whether the I/O of this `incarnation` of `store` still takes effect: the store is
    /// running, and has not crashed or restarted since.
    fn is_live_incarnation(&self, store: usize, incarnation: u64) -> bool {
        let faults = &self.stores[store];
        faults.incarnation == incarnation && faults.is_up && !faults.has_crashed_mid_call
    }

    fn admit_side_effect(&mut self, store: usize, incarnation: u64) -> bool {
        if !self.is_live_incarnation(store, incarnation) {
            return false;
        }
        let faults = &mut self.stores[store];
        match &mut faults.crash_countdown {
            Some(0) => {
                faults.has_crashed_mid_call = true;
                return false;
            }
            Some(calls) => *calls -= 1,
            None => {}
        }
        self.side_effect_count += 1;
        true
    }

    fn admit_disk_op(&mut self, store: usize, incarnation: u64) -> Passage {
        if !self.admit_side_effect(store, incarnation) {
            return Passage::Shut;
        }
        let faults = &mut self.stores[store];
        match &mut faults.disk_crash_countdown {
            Some(0) => {
                faults.has_crashed_mid_call = true;
                return Passage::Shut;
            }
            Some(calls) => *calls -= 1,
            None => {}
        }
        faults.disk_op_count += 1;
        match &mut faults.disk_failure_countdown {
            Some(0) => Passage::Fails,
            Some(calls) => {
                *calls -= 1;
                Passage::Open
            }
            None => Passage::Open,
        }
    }

    /// Subtracts `bytes()` from the free disk space of `store`, or returns `false` if too little is free.
    ///
    /// `incarnation` is how often the store had been started when the calling code began to run. If the store
    /// has crashed since then, this function does nothing and returns `true`.
    fn reserve_disk_space(&mut self, store: usize, incarnation: u64, bytes: impl FnOnce() -> u64) -> bool {
        if !self.is_live_incarnation(store, incarnation) {
            return true;
        }
        let Some(free_bytes) = self.stores[store].free_disk_bytes else { return true };
        let remaining = free_bytes.checked_sub(bytes());
        self.stores[store].free_disk_bytes = remaining.or(Some(free_bytes));
        remaining.is_some()
    }

    /// Notes that `store` has reached the fail point `name` in its code, and crashes the store if a crash is
    /// due there.
    fn on_fail_point(&mut self, store: usize, incarnation: u64, name: &str) {
        if !self.is_live_incarnation(store, incarnation) {
            return;
        }
        let faults = &mut self.stores[store];
        match &mut faults.crash_fail_point {
            Some((point, 0)) if point.name() == name => faults.has_crashed_mid_call = true,
            Some((point, hits_left)) if point.name() == name => *hits_left -= 1,
            _ => {}
        }
    }

    fn on_sync(&mut self, store: usize, unsynced: usize) {
        let faults = &mut self.stores[store];
        faults.sync_count += 1;
        let (id, counter) = (store as u64 + 1, faults.sync_count);
        if unsynced > 0 && self.noise.chance(Stream::Disk, id, counter * 2, self.slow_disk_ppm) {
            faults.stall_us += 1 + self.noise.below(Stream::Disk, id, counter * 2 + 1, SLOW_SYNC_US_MAX);
        }
    }

    fn push_effect(&mut self, store: usize, effect: Effect) {
        let stall = self.stores[store].stall_us;
        self.effects.push((stall, effect));
    }
}

impl IoHooks {
    /// Creates the object that intercepts the disk and network operations of the store with index `store`.
    /// `incarnation` is how often that store has been started. The object ignores all operations once the
    /// store has crashed or stopped.
    pub fn new(shared: Arc<Mutex<Shared>>, store: usize, incarnation: u64) -> IoHooks {
        IoHooks { shared, store, incarnation }
    }

    /// Locks and returns the state that the simulation shares among all stores to record their I/O and inject
    /// faults.
    pub fn lock(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().expect("no code under test runs under this lock")
    }

    /// Queues the store's response to a client of the raw API, for the simulation to deliver.
    pub fn queue_raw_response(&self, attempt: usize, reply: Reply) {
        note(|| SideEffect::Answer(attempt, reply.clone()));
        let mut shared = self.lock();
        if shared.admit_side_effect(self.store, self.incarnation) {
            shared.push_effect(self.store, Effect::Answer { attempt, reply });
        }
    }

    /// Queues `answer`, the store's response to a transaction client, for the simulation to deliver. `slot`
    /// identifies the client's request among those in flight.
    pub fn serve(&self, slot: usize, answer: Result<Bytes, Reply>) {
        note(|| SideEffect::Serve(slot, answer.clone()));
        let mut shared = self.lock();
        if shared.admit_side_effect(self.store, self.incarnation) {
            let command = shared.last_result.take();
            shared.push_effect(self.store, Effect::Served { slot, answer, command });
        }
    }

    fn id(&self) -> u64 {
        self.store as u64 + 1
    }
}

/// Returns the disk space that `batch` consumes, in bytes.
fn batch_bytes(batch: &WriteBatch) -> u64 {
    let bytes = |op: &Op| match op {
        Op::Put { key, value, .. } => key.len() + value.len(),
        Op::Delete { key, .. } => key.len(),
    };
    batch.ops().iter().map(bytes).sum::<usize>() as u64
}

/// The I/O hooks for one of a store's two disks.
pub struct DiskHooks {
    /// The hooks through which the simulation intercepts the store's disk and network operations.
    pub io_hooks: IoHooks,
    /// Which of the store's two databases this disk holds: the Raft log (raftdb) or the user data (kvdb).
    pub db: Db,
}

impl Gate for DiskHooks {
    fn has_room(&self, batch: &WriteBatch) -> bool {
        // Record the write here, because every write calls this hook first.
        note(|| SideEffect::Write(self.db, batch.clone()));
        let IoHooks { store, incarnation, .. } = self.io_hooks;
        self.io_hooks.lock().reserve_disk_space(store, incarnation, || batch_bytes(batch))
    }

    fn before_write(&self) -> Passage {
        let IoHooks { store, incarnation, .. } = self.io_hooks;
        self.io_hooks.lock().admit_disk_op(store, incarnation)
    }

    fn on_write(&self, batch: &WriteBatch) {
        let mut shared = self.io_hooks.lock();
        shared.writes += 1;
        shared.checker.on_write(self.io_hooks.id(), self.db, batch);
    }

    fn before_sync(&self, unsynced: usize) -> Passage {
        note(|| SideEffect::Sync(self.db));
        let IoHooks { store, incarnation, .. } = self.io_hooks;
        let mut shared = self.io_hooks.lock();
        let admission = shared.admit_disk_op(store, incarnation);
        if admission == Passage::Open {
            shared.on_sync(store, unsynced);
        }
        admission
    }

    fn on_sync(&self) {
        let mut shared = self.io_hooks.lock();
        shared.sync_count += 1;
        shared.checker.on_sync(self.io_hooks.id(), self.db);
        shared.push_effect(self.io_hooks.store, Effect::Synced(self.db));
    }

    fn on_failure(&self) {
        let mut shared = self.io_hooks.lock();
        shared.stores[self.io_hooks.store].has_disk_failed = true;
        shared.checker.on_engine_failure(self.io_hooks.id(), self.db);
    }
}

impl Transport for IoHooks {
    fn send(&self, message: RaftMessage) {
        note(|| SideEffect::Send(message.clone()));
        let mut shared = self.lock();
        if shared.admit_side_effect(self.store, self.incarnation) {
            shared.checker.on_send(self.id(), &message);
            shared.push_effect(self.store, Effect::Send(Box::new(message)));
        }
    }
}

impl Observer for IoHooks {
    fn on_event(&self, event: StoreEvent) {
        note(|| SideEffect::Tell(event.clone()));
        let mut shared = self.lock();
        if !shared.is_live_incarnation(self.store, self.incarnation) {
            return;
        }
        let faults = &mut shared.stores[self.store];
        match &event {
            StoreEvent::Fatal { reason } => faults.fatal_error = Some(reason.clone()),
            StoreEvent::PeerDestroyed { region_id, .. } => _ = faults.peer_statuses.remove(region_id),
            StoreEvent::LeaderMissing { region_id } => {
                shared.checker.on_leader_missing(self.id(), *region_id)
            }
            _ => {}
        }
        shared.push_effect(self.store, Effect::Event(event));
    }

    fn on_peer(&self, status: PeerStatus) {
        note(|| SideEffect::Show(status.clone()));
        let mut shared = self.lock();
        if !shared.is_live_incarnation(self.store, self.incarnation) {
            return;
        }
        shared.checker.on_peer(self.id(), &status);
        shared.stores[self.store].unchecked_region = shared.checks_membership.then_some(status.region.id);
        shared.stores[self.store].peer_statuses.insert(status.region.id, status);
    }

    fn on_raft_membership(&self, region_id: u64, membership: &dyn Fn() -> ConfState) {
        // A change of the region or of Raft's membership always comes with a new status.
        if self.lock().stores[self.store].unchecked_region.take_if(|region| *region == region_id).is_none() {
            return;
        }
        let membership = membership();
        note(|| SideEffect::Membership(region_id, membership.clone()));
        let Shared { checker, stores, .. } = &mut *self.lock();
        let faults = &mut stores[self.store];
        if let Some(status) = faults.peer_statuses.get(&region_id) {
            checker.on_raft_membership(self.id(), status, &membership);
        }
        faults.memberships.insert(region_id, membership);
    }

    fn on_fail_point(&self, name: &'static str) {
        note(|| SideEffect::ComeBy(name));
        self.lock().on_fail_point(self.store, self.incarnation, name);
    }
}

impl Placement for IoHooks {
    fn ask_split(&self, region: Arc<Region>, leader: Peer, keys: Vec<Bytes>) {
        note(|| SideEffect::AskSplit(region.clone(), leader, keys.clone()));
        let region = Region::clone(&region);
        self.send_to_scheduler(SchedulerMsg::AskSplit { from: self.process(), region, leader, keys });
    }

    fn validate_peer(&self, region: Arc<Region>, peer: Peer) {
        note(|| SideEffect::Validate(region.clone(), peer));
        self.send_to_scheduler(SchedulerMsg::IsMember { from: self.process(), region_id: region.id, peer });
    }
}

impl IoHooks {
    /// Asks the simulated scheduler for the timestamp of a one-phase commit. `request` is a sequence number
    /// that the response carries too, so that the store can match the two.
    pub fn request_timestamp(&self, request: u64) {
        note(|| SideEffect::AskTimestamp(request));
        self.send_to_scheduler(SchedulerMsg::AskCommitTs { from: self.process(), request });
    }

    fn process(&self) -> Process {
        Process { store: self.store, life: self.incarnation }
    }

    fn send_to_scheduler(&self, message: SchedulerMsg) {
        let mut shared = self.lock();
        if shared.admit_side_effect(self.store, self.incarnation) {
            shared.push_effect(self.store, Effect::Ask(Box::new(message)));
        }
    }

    /// Tags a command with an id that identifies it in the log, and wraps its callback so that the checker
    /// sees the response.
    pub fn observe_command(&self, command: RaftCommand) -> RaftCommand {
        self.on_fail_point(FailPoint::RaftkvAsyncWrite.name());
        let Some(id) = self.on_command(command.command.to_request()) else { return command };
        let RaftCommand { mut command, guard_term, callback } = command;
        command.header.uuid = observe::stamp(id);
        let io_hooks = self.clone();
        let callback = Callback::new(move |result| {
            io_hooks.on_result(id, result.as_ref().map_err(|dropped| *dropped));
            if let Ok(result) = result {
                callback.invoke(result);
            }
        });
        RaftCommand { command, guard_term, callback }
    }

    /// Shows the checker a command that the store receives. Returns its id, or `None` if the store has
    /// crashed.
    pub fn on_command(&self, mut request: RaftCmdRequest) -> Option<CommandId> {
        note(|| SideEffect::Command(request.clone()));
        let mut shared = self.lock();
        if !shared.is_live_incarnation(self.store, self.incarnation) {
            return None;
        }
        shared.command_count += 1;
        let id = shared.command_count;
        request.header.get_or_insert_default().uuid = observe::stamp(id);
        shared.checker.on_command(self.id(), id, &request);
        Some(id)
    }

    /// Shows the checker the store's response to a command, or that its callback was dropped.
    pub fn on_result(&self, id: CommandId, result: Result<&CmdResult, Dropped>) {
        note(|| SideEffect::Result(id, result.ok().cloned()));
        let mut shared = self.lock();
        shared.on_fail_point(self.store, self.incarnation, FailPoint::RaftkvAsyncWriteFinish.name());
        if shared.admit_side_effect(self.store, self.incarnation) {
            shared.checker.on_answer(self.id(), id, result);
            shared.last_result = Some(id);
        }
    }
}

impl FileGate for IoHooks {
    fn free_bytes(&self) -> u64 {
        self.lock().stores[self.store].free_disk_bytes.unwrap_or(u64::MAX)
    }

    fn has_room(&self, bytes: u64) -> bool {
        note(|| SideEffect::Grow(bytes));
        self.lock().reserve_disk_space(self.store, self.incarnation, || bytes)
    }

    fn before_change(&self) -> Passage {
        note(|| SideEffect::Change);
        // Injected disk failures do not apply to files: a failed file write would only lose a snapshot, not
        // stop the store.
        match self.lock().admit_disk_op(self.store, self.incarnation) {
            Passage::Shut => Passage::Shut,
            Passage::Open | Passage::Fails => Passage::Open,
        }
    }

    fn on_file(&self, file: SnapshotFile, event: FileEvent) {
        note(|| SideEffect::File(file, event));
        let mut shared = self.lock();
        if shared.is_live_incarnation(self.store, self.incarnation) {
            shared.checker.on_snapshot_file(self.id(), file, event);
        }
    }
}
