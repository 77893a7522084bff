//! The seams of the stores: whatever a store does to its surroundings passes through here.
//!
//! Each call first asks whether it goes through: the crash fuse of its store may burn down at it, and a disk may fail. What goes
//! through is shown to the checks at once, inside the call, and left for the world as an [`Effect`]. After the fuse has burnt,
//! the store is a *zombie* for the rest of the event: it notices nothing, and nothing that it does has any effect.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use harness::rng::{Noise, Stream};
use kv::engine::{Op, WriteBatch};
use kv::raftstore::context::{Observer, PeerStatus, Placement, StoreEvent, Transport};
use kv::raftstore::msg::{Callback, CmdResult, Dropped, RaftCommand};
use proto::metapb::{Peer, Region};
use proto::raft_cmdpb::RaftCmdRequest;
use proto::raft_serverpb::RaftMessage;
use verdict::FailPoint;

use super::deed::Deed;
use super::reply::Reply;
use super::word::{Process, Word};
use crate::check::Checker;
use crate::check::observe::{self, CommandId, Db, FileEvent, SnapshotFile};
use crate::disk::{Gate, Passage};
use crate::files::FileGate;
use crate::witness::note;

/// Longest time that a slow sync takes.
const SLOW_MOST_US: u64 = 30_000;

/// What a store has done to its surroundings.
#[derive(Debug)]
pub enum Effect {
    /// It sent a message.
    Send(Box<RaftMessage>),
    /// It answered a request of a client.
    Answer {
        /// Which.
        attempt: usize,
        /// What it said.
        reply: Reply,
    },
    /// It answered a request of a transaction.
    Served {
        /// Where the request is kept.
        slot: usize,
        /// The answer, encoded, or why there is none.
        answer: Result<Bytes, Reply>,
    },
    /// It told of something.
    Told(StoreEvent),
    /// It synced a database.
    Synced(Db),
    /// It asked the scheduler.
    Ask(Box<Word>),
}

/// What all seams of a run share.
pub struct Shared {
    /// The checks.
    pub checker: Checker,
    /// The stores, by position.
    pub stores: Vec<StoreSeam>,
    /// What the store at work has done, with the time that it has lost by then to a slow disk.
    pub effects: Vec<(u64, Effect)>,
    /// Calls since the event began.
    pub calls: u64,
    /// Commands that were handed to stores so far.
    pub commands: u64,
    /// Batches that stores have written so far.
    pub writes: u64,
    /// Syncs of their databases so far.
    pub syncs: u64,
    noise: Noise,
    slow_disk_ppm: u32,
}

/// What the seams know of one store.
#[derive(Default)]
pub struct StoreSeam {
    /// Life whose calls count; others are those of a store that is gone.
    pub life: u64,
    /// The store runs.
    pub up: bool,
    /// Its fuse has burnt down: it is a zombie.
    pub zombie: bool,
    /// So many more calls go through.
    pub fuse: Option<u64>,
    /// So many more calls to its disks go through, and then it dies.
    pub disk_fuse: Option<u64>,
    /// It dies at this place, after so many more passes.
    pub point_fuse: Option<(FailPoint, u64)>,
    /// So many more calls to its disks go through, and then one fails.
    pub failing: Option<u64>,
    /// It lost so much time to a slow disk in the event at hand.
    pub stall_us: u64,
    /// States of its peers after the last round, by region.
    pub peers: BTreeMap<u64, PeerStatus>,
    /// It said that it cannot go on.
    pub fatal: Option<String>,
    /// Its disk has failed.
    pub failed: bool,
    /// Bytes that still have room on its disk; none: as many as it likes.
    pub room: Option<u64>,
    /// Calls to its disks in this life.
    pub disk_calls: u64,
    syncs: u64,
}

/// The seams of one store, in one life.
#[derive(Clone)]
pub struct Seam {
    shared: Arc<Mutex<Shared>>,
    store: usize,
    life: u64,
}

impl Shared {
    /// Seams of a run with so many stores, watched by `checker`.
    pub fn new(stores: u64, noise: Noise, slow_disk_ppm: u32, checker: Checker) -> Arc<Mutex<Shared>> {
        Arc::new(Mutex::new(Shared {
            checker,
            stores: (0..stores).map(|_| StoreSeam::default()).collect(),
            effects: Vec::new(),
            calls: 0,
            commands: 0,
            writes: 0,
            syncs: 0,
            noise,
            slow_disk_ppm,
        }))
    }

    /// From now on, no disk is slow.
    pub fn heal(&mut self) {
        self.slow_disk_ppm = 0;
        for store in &mut self.stores {
            (store.fuse, store.disk_fuse, store.point_fuse, store.failing) = (None, None, None, None);
            store.room = None;
        }
    }

    /// A store starts a new life.
    pub fn begin_life(&mut self, store: usize, life: u64) {
        let StoreSeam { syncs, room, .. } = self.stores[store];
        self.stores[store] = StoreSeam { life, up: true, syncs, room, ..StoreSeam::default() };
    }

    /// A store is about to do something; says whether it may die in the middle of it.
    pub fn begin_event(&mut self, store: usize) -> bool {
        self.calls = 0;
        let seam = &mut self.stores[store];
        seam.stall_us = 0;
        seam.fuse.is_some() || seam.disk_fuse.is_some() || seam.point_fuse.is_some() || seam.zombie
    }

    /// Whether what a store says in this life still counts.
    fn hears(&self, store: usize, life: u64) -> bool {
        let seam = &self.stores[store];
        seam.life == life && seam.up && !seam.zombie
    }

    fn pass(&mut self, store: usize, life: u64) -> bool {
        if !self.hears(store, life) {
            return false;
        }
        let seam = &mut self.stores[store];
        match &mut seam.fuse {
            Some(0) => {
                seam.zombie = true;
                return false;
            }
            Some(calls) => *calls -= 1,
            None => {}
        }
        self.calls += 1;
        true
    }

    fn pass_disk(&mut self, store: usize, life: u64) -> Passage {
        if !self.pass(store, life) {
            return Passage::Shut;
        }
        let seam = &mut self.stores[store];
        match &mut seam.disk_fuse {
            Some(0) => {
                seam.zombie = true;
                return Passage::Shut;
            }
            Some(calls) => *calls -= 1,
            None => {}
        }
        seam.disk_calls += 1;
        match &mut seam.failing {
            Some(0) => Passage::Fails,
            Some(calls) => {
                *calls -= 1;
                Passage::Open
            }
            None => Passage::Open,
        }
    }

    /// Whether so many bytes still have room on the disk of a store; if so, they are on it from now on.
    fn take_room(&mut self, store: usize, life: u64, bytes: impl FnOnce() -> u64) -> bool {
        if !self.hears(store, life) {
            return true;
        }
        let Some(room) = self.stores[store].room else { return true };
        let left = room.checked_sub(bytes());
        self.stores[store].room = left.or(Some(room));
        left.is_some()
    }

    /// A store comes by a named place, and may die there.
    fn come_by(&mut self, store: usize, life: u64, name: &str) {
        if !self.hears(store, life) {
            return;
        }
        let seam = &mut self.stores[store];
        match &mut seam.point_fuse {
            Some((point, 0)) if point.name() == name => seam.zombie = true,
            Some((point, passes)) if point.name() == name => *passes -= 1,
            _ => {}
        }
    }

    fn sync(&mut self, store: usize, unsynced: usize) {
        let seam = &mut self.stores[store];
        seam.syncs += 1;
        let (id, counter) = (store as u64 + 1, seam.syncs);
        if unsynced > 0 && self.noise.chance(Stream::Disk, id, counter * 2, self.slow_disk_ppm) {
            seam.stall_us += 1 + self.noise.below(Stream::Disk, id, counter * 2 + 1, SLOW_MOST_US);
        }
    }

    fn leave(&mut self, store: usize, effect: Effect) {
        let stall = self.stores[store].stall_us;
        self.effects.push((stall, effect));
    }
}

impl Seam {
    /// Seams of the store at a position, in the given life.
    pub fn new(shared: Arc<Mutex<Shared>>, store: usize, life: u64) -> Seam {
        Seam { shared, store, life }
    }

    /// What all seams share.
    pub fn lock(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().expect("no code under test runs under this lock")
    }

    /// The store answers a client's request.
    pub fn answer(&self, attempt: usize, reply: Reply) {
        note(|| Deed::Answer(attempt, reply.clone()));
        let mut shared = self.lock();
        if shared.pass(self.store, self.life) {
            shared.leave(self.store, Effect::Answer { attempt, reply });
        }
    }

    /// The store answers a request of a transaction.
    pub fn serve(&self, slot: usize, answer: Result<Bytes, Reply>) {
        note(|| Deed::Serve(slot, answer.clone()));
        let mut shared = self.lock();
        if shared.pass(self.store, self.life) {
            shared.leave(self.store, Effect::Served { slot, answer });
        }
    }

    fn id(&self) -> u64 {
        self.store as u64 + 1
    }
}

/// What a batch takes up on a disk.
fn batch_bytes(batch: &WriteBatch) -> u64 {
    let bytes = |op: &Op| match op {
        Op::Put { key, value, .. } => key.len() + value.len(),
        Op::Delete { key, .. } => key.len(),
    };
    batch.ops().iter().map(bytes).sum::<usize>() as u64
}

/// The seam between a store and one of its disks.
pub struct DiskSeam {
    /// The store's seams.
    pub seam: Seam,
    /// Which disk.
    pub db: Db,
}

impl Gate for DiskSeam {
    fn has_room(&self, batch: &WriteBatch) -> bool {
        // Every write begins with this question.
        note(|| Deed::Write(self.db, batch.clone()));
        let Seam { store, life, .. } = self.seam;
        self.seam.lock().take_room(store, life, || batch_bytes(batch))
    }

    fn before_write(&self) -> Passage {
        let Seam { store, life, .. } = self.seam;
        self.seam.lock().pass_disk(store, life)
    }

    fn on_write(&self, batch: &WriteBatch) {
        let mut shared = self.seam.lock();
        shared.writes += 1;
        shared.checker.on_write(self.seam.id(), self.db, batch);
    }

    fn before_sync(&self, unsynced: usize) -> Passage {
        note(|| Deed::Sync(self.db));
        let Seam { store, life, .. } = self.seam;
        let mut shared = self.seam.lock();
        let passage = shared.pass_disk(store, life);
        if passage == Passage::Open {
            shared.sync(store, unsynced);
        }
        passage
    }

    fn on_sync(&self) {
        let mut shared = self.seam.lock();
        shared.syncs += 1;
        shared.checker.on_sync(self.seam.id(), self.db);
        shared.leave(self.seam.store, Effect::Synced(self.db));
    }

    fn on_failure(&self) {
        let mut shared = self.seam.lock();
        shared.stores[self.seam.store].failed = true;
        shared.checker.on_engine_failure(self.seam.id(), self.db);
    }
}

impl Transport for Seam {
    fn send(&self, message: RaftMessage) {
        note(|| Deed::Send(message.clone()));
        let mut shared = self.lock();
        if shared.pass(self.store, self.life) {
            shared.checker.on_send(self.id(), &message);
            shared.leave(self.store, Effect::Send(Box::new(message)));
        }
    }
}

impl Observer for Seam {
    fn on_event(&self, event: StoreEvent) {
        note(|| Deed::Tell(event.clone()));
        let mut shared = self.lock();
        if !shared.hears(self.store, self.life) {
            return;
        }
        let seam = &mut shared.stores[self.store];
        match &event {
            StoreEvent::Fatal { reason } => seam.fatal = Some(reason.clone()),
            StoreEvent::PeerDestroyed { region_id, .. } => _ = seam.peers.remove(region_id),
            StoreEvent::Deserted { region_id } => shared.checker.on_deserted(self.id(), *region_id),
            _ => {}
        }
        shared.leave(self.store, Effect::Told(event));
    }

    fn on_peer(&self, status: PeerStatus) {
        note(|| Deed::Show(status.clone()));
        let mut shared = self.lock();
        if !shared.hears(self.store, self.life) {
            return;
        }
        shared.checker.on_peer(self.id(), &status);
        shared.stores[self.store].peers.insert(status.region.id, status);
    }

    fn on_fail_point(&self, name: &'static str) {
        note(|| Deed::ComeBy(name));
        self.lock().come_by(self.store, self.life, name);
    }
}

impl Placement for Seam {
    fn ask_split(&self, region: Arc<Region>, leader: Peer, keys: Vec<Bytes>) {
        note(|| Deed::AskSplit(region.clone(), leader, keys.clone()));
        let region = Region::clone(&region);
        self.ask(Word::AskSplit { from: self.process(), region, leader, keys });
    }

    fn validate_peer(&self, region: Arc<Region>, peer: Peer) {
        note(|| Deed::Validate(region.clone(), peer));
        self.ask(Word::IsMember { from: self.process(), region_id: region.id, peer });
    }
}

impl Seam {
    fn process(&self) -> Process {
        Process { store: self.store, life: self.life }
    }

    fn ask(&self, word: Word) {
        let mut shared = self.lock();
        if shared.pass(self.store, self.life) {
            shared.leave(self.store, Effect::Ask(Box::new(word)));
        }
    }

    /// A command on its way into the store: stamped, so that it is known again in the log, and its answer watched.
    pub fn watch(&self, command: RaftCommand) -> RaftCommand {
        self.on_fail_point(FailPoint::RaftkvAsyncWrite.name());
        let Some(id) = self.on_command(command.command.to_request()) else { return command };
        let RaftCommand { mut command, guard_term, callback } = command;
        command.header.uuid = observe::stamp(id);
        let seam = self.clone();
        let callback = Callback::new(move |result| {
            seam.on_result(id, result.as_ref().map_err(|dropped| *dropped));
            if let Ok(result) = result {
                callback.invoke(result);
            }
        });
        RaftCommand { command, guard_term, callback }
    }

    /// The store takes a command. Returns what it is to be stamped with, unless the store is dead.
    pub fn on_command(&self, mut request: RaftCmdRequest) -> Option<CommandId> {
        note(|| Deed::Command(request.clone()));
        let mut shared = self.lock();
        if !shared.hears(self.store, self.life) {
            return None;
        }
        shared.commands += 1;
        let id = shared.commands;
        request.header.get_or_insert_default().uuid = observe::stamp(id);
        shared.checker.on_command(self.id(), id, &request);
        Some(id)
    }

    /// The store answers a command, or drops it.
    pub fn on_result(&self, id: CommandId, result: Result<&CmdResult, Dropped>) {
        note(|| Deed::Result(id, result.ok().cloned()));
        let mut shared = self.lock();
        shared.come_by(self.store, self.life, FailPoint::RaftkvAsyncWriteFinish.name());
        if shared.pass(self.store, self.life) {
            shared.checker.on_answer(self.id(), id, result);
        }
    }
}

impl FileGate for Seam {
    fn free_bytes(&self) -> u64 {
        self.lock().stores[self.store].room.unwrap_or(u64::MAX)
    }

    fn has_room(&self, bytes: u64) -> bool {
        note(|| Deed::Grow(bytes));
        self.lock().take_room(self.store, self.life, || bytes)
    }

    fn before_change(&self) -> Passage {
        note(|| Deed::Change);
        // A file that cannot be written costs a snapshot, not the store.
        match self.lock().pass_disk(self.store, self.life) {
            Passage::Shut => Passage::Shut,
            Passage::Open | Passage::Fails => Passage::Open,
        }
    }

    fn on_file(&self, file: SnapshotFile, event: FileEvent) {
        note(|| Deed::File(file, event));
        let mut shared = self.lock();
        if shared.hears(self.store, self.life) {
            shared.checker.on_snapshot_file(self.id(), file, event);
        }
    }
}
