//! A minimal stand-in for the raftstore: one peer storage and its workers, which the test drives step by
//! step.

use std::sync::{Arc, Mutex};

use kv::engine::{Cf, Engine, WriteBatch};
use kv::raftstore::context::{Fatal, Mailboxes, Observer, PeerStatus, SendError, StoreContext, StoreEvent};
use kv::raftstore::meta::{keys, states};
use kv::raftstore::msg::{ApplyMsg, PeerMsg, StoreMsg};
use kv::raftstore::peer_storage::{ApplySnapResult, PeerStorage, RoundWrites, applying_snapshots};
use kv::raftstore::runner::{RaftLogGcRunner, RegionRunner, SnapshotRunner};
use kv::raftstore::task::{RaftLogGcTask, RegionTask, SnapshotTask};
use kv::raftstore::{Error, Result};
use kv::snap::{SnapKey, SnapManager, SnapPin};
use kv::worker::manual::ManualWorker;
use kv::worker::{Runnable, Scheduler};
use proto::eraftpb::Snapshot;
use proto::metapb::{Peer, Region};
use proto::raft_serverpb::RaftTruncatedState;
use raft::{Ready, Storage};

use crate::peer_storage::disk::Disk;
use crate::peer_storage::model::{REGION, in_region, limits, unknown_region, write_of};

pub const CACHE_BYTES: u64 = 1000;

/// An observer that records the store's events.
#[derive(Default)]
pub struct EventRecorder(Mutex<Vec<StoreEvent>>);

impl EventRecorder {
    pub fn events(&self) -> Vec<StoreEvent> {
        self.0.lock().unwrap().clone()
    }
}

impl Observer for EventRecorder {
    fn on_event(&self, event: StoreEvent) {
        self.0.lock().unwrap().push(event);
    }

    fn on_peer(&self, _: PeerStatus) {}
}

/// A `Mailboxes` implementation that delivers no messages.
pub struct NoopMailboxes;

impl Mailboxes for NoopMailboxes {
    fn send_peer(&self, _: u64, _: PeerMsg) -> std::result::Result<(), SendError<PeerMsg>> {
        Ok(())
    }
    fn force_send_peer(&self, _: u64, _: PeerMsg) -> std::result::Result<(), SendError<PeerMsg>> {
        Ok(())
    }
    fn force_send_apply(&self, _: u64, _: ApplyMsg) -> std::result::Result<(), SendError<ApplyMsg>> {
        Ok(())
    }
    fn send_store(&self, _: StoreMsg) -> std::result::Result<(), SendError<StoreMsg>> {
        Ok(())
    }
    fn create_peer(&self, _: &StoreContext, _: Region, _: Peer) -> Result<()> {
        Ok(())
    }
}

pub struct Node {
    pub disk: Disk,
    pub storage: PeerStorage,
    pub snaps: SnapManager,
    pub snapshot_worker: ManualWorker<SnapshotRunner>,
    pub worker: ManualWorker<RegionRunner>,
    pub gc: RaftLogGcRunner,
    pub recorder: Arc<EventRecorder>,
    pub fatal: Arc<Fatal>,
    pin: Option<SnapPin>,
}

impl Node {
    /// Starts a store on `disk`, with the region from kvdb, or with an uninitialized peer if kvdb has none.
    pub fn start(disk: Disk) -> Result<Node> {
        let known = states::load_region_state(&*disk.kv, REGION)?;
        let region = known.and_then(|state| state.region).unwrap_or_else(unknown_region);
        Node::start_as(disk, region)
    }

    /// Starts a store on `disk` with `region`, regardless of the region state in kvdb.
    pub fn start_as(disk: Disk, region: Region) -> Result<Node> {
        let applying = applying_snapshots(&*disk.kv)?;
        let files = Arc::new(disk.files.clone());
        let snaps =
            SnapManager::open(files, limits(), &applying).map_err(|e| Error::Invalid(e.to_string()))?;
        let recorder = Arc::new(EventRecorder::default());
        let fatal = Arc::new(Fatal::new(recorder.clone()));
        let runner = RegionRunner::new(
            disk.engines(),
            snaps.clone(),
            Arc::new(NoopMailboxes),
            recorder.clone(),
            fatal.clone(),
        );
        let worker = ManualWorker::new(runner);
        let snapshot_worker = snapshot_worker(&snaps, &recorder, &fatal);
        let gc = RaftLogGcRunner::new(disk.engines(), recorder.clone(), fatal.clone());
        let storage = open(&disk, region, worker.scheduler())?;
        Ok(Node { disk, storage, snaps, snapshot_worker, worker, gc, recorder, fatal, pin: None })
    }

    /// Persists `ready` as the raftstore would: writes and fsyncs kvdb if needed, writes raftdb, and then
    /// updates the state in memory.
    pub fn round(&mut self, ready: &Ready) -> Result<Option<ApplySnapResult>> {
        let mut writes = RoundWrites::default();
        let ctx = self.storage.save_ready_state(ready, &mut writes)?;
        self.write(writes)?;
        Ok(self.storage.post_ready(ctx))
    }

    pub fn write(&self, writes: RoundWrites) -> Result<()> {
        if !writes.kv.is_empty() {
            self.disk.kv.write(writes.kv)?;
            self.disk.kv.sync()?;
        }
        self.disk.raft.write(writes.raft)?;
        if writes.sync_raft {
            self.disk.raft.sync()?;
        }
        Ok(())
    }

    /// Applies the entries up to `index` as an apply FSM would, with one unsynced batch per entry.
    pub fn apply_to(&mut self, index: u64) -> Result<()> {
        for index in self.storage.applied_index() + 1..=index {
            let entry = &self.storage.entries(index, index + 1, u64::MAX)?[0];
            let mut state = *self.storage.apply_state();
            state.applied_index = index;
            let mut batch = WriteBatch::new();
            let (cf, key, value) = write_of(index);
            if in_region(&key, self.storage.region()) {
                batch.put(cf, key, value);
            }
            batch.put_msg(Cf::Raft, keys::apply_state_key(REGION), &state);
            self.disk.kv.write(batch)?;
            self.storage.set_applied(state, entry.term);
        }
        Ok(())
    }

    /// Applies a log compaction up to `index`, and then runs the raftlog-gc worker.
    pub fn compact_to(&mut self, index: u64) -> Result<()> {
        self.truncate_to(index)?;
        self.collect(index + 1);
        self.check_running()
    }

    /// Runs one task of the raftlog-gc worker, which deletes entries below `end_index`.
    pub fn collect(&mut self, end_index: u64) {
        self.gc.run(vec![RaftLogGcTask { region_id: REGION, end_index }]);
    }

    /// Applies a log compaction up to `index`, without deleting the entries.
    pub fn truncate_to(&mut self, index: u64) -> Result<()> {
        let mut state = *self.storage.apply_state();
        let term = self.storage.term(index)?;
        state.truncated_state = Some(RaftTruncatedState { index, term });
        let mut batch = WriteBatch::new();
        batch.put_msg(Cf::Raft, keys::apply_state_key(REGION), &state);
        self.disk.kv.write(batch)?;
        self.storage.set_applied(state, self.storage.applied_term());
        Ok(())
    }

    /// Receives the file of a snapshot and protects it from deletion, as the peer that gets the snapshot
    /// message would.
    pub fn receive(&mut self, snapshot: &Snapshot, file: &[u8]) -> kv::snap::Result<()> {
        let mut receiver = self.snaps.begin_receiving(snapshot)?;
        for chunk in file.chunks(100) {
            receiver.append(chunk)?;
        }
        receiver.finish()?;
        self.pin = self.snaps.pin(&SnapKey::of(snapshot)?);
        assert!(self.pin.is_some());
        Ok(())
    }

    /// Releases the guard with which the peer protects the received snapshot file from deletion.
    pub fn unpin(&mut self) {
        self.pin = None;
    }

    /// Runs all queued tasks of the region worker.
    pub fn run_region_tasks(&mut self) -> Result<()> {
        while self.worker.run_batch() {}
        self.check_running()
    }

    /// Runs all queued tasks of the snapshot worker.
    pub fn run_snapshot_tasks(&mut self) -> Result<()> {
        while self.snapshot_worker.run_batch() {}
        self.check_running()
    }

    /// Takes the snapshot worker, so that the test can run it separately. This store generates no snapshots
    /// afterwards.
    pub fn take_snapshot_worker(&mut self) -> ManualWorker<SnapshotRunner> {
        std::mem::replace(
            &mut self.snapshot_worker,
            snapshot_worker(&self.snaps, &self.recorder, &self.fatal),
        )
    }

    pub fn schedule_snapshot_task(&self, task: SnapshotTask) {
        self.snapshot_worker.scheduler().schedule(task).unwrap();
    }

    pub fn schedule(&self, task: RegionTask) {
        self.worker.scheduler().schedule(task).unwrap();
    }

    /// Returns an error if the store has stopped.
    pub fn check_running(&self) -> Result<()> {
        if self.fatal.is_stopped() { Err(Error::Invalid("stopped".to_owned())) } else { Ok(()) }
    }

    /// Restarts the store after a process crash, in which all written data survives.
    pub fn restart(self) -> Node {
        Node::start(self.disk.after_kill()).unwrap()
    }

    /// Restarts the store after a power loss, in which all unsynced data is lost.
    pub fn restart_after_power_loss(self) -> Node {
        Node::start(self.disk.after_power_loss(0, 0, usize::MAX)).unwrap()
    }
}

fn snapshot_worker(
    snaps: &SnapManager,
    recorder: &Arc<EventRecorder>,
    fatal: &Arc<Fatal>,
) -> ManualWorker<SnapshotRunner> {
    let runner = SnapshotRunner::new(snaps.clone(), Arc::new(NoopMailboxes), recorder.clone(), fatal.clone());
    ManualWorker::new(runner)
}

pub fn open(disk: &Disk, region: Region, scheduler: Scheduler<RegionTask>) -> Result<PeerStorage> {
    let tag = "store 1, region 7, peer 1".to_owned();
    PeerStorage::new(disk.engines(), region, scheduler, tag, CACHE_BYTES)
}
