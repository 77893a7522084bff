//! A whole store, put together: two batch systems, their workers, and what they share. With threads in production, without any
//! in simulation; everything else is the same.
//!
//! # Start
//! 1. The databases must belong to this store ([`super::bootstrap`]).
//! 2. Snapshot files: those that are being installed stay, all others go.
//! 3. Peers and apply sides, for every region that kvdb knows. An interrupted installation of a snapshot is taken up again;
//!    what a destroyed peer has left in raftdb goes, and so does data that no region holds.
//! 4. Apply sides are registered before peers, since peers send to them; each peer's first message is `Start`.
//! 5. Pollers begin.

use std::sync::Arc;

use proto::metapb;
use proto::raft_serverpb::{PeerState, RegionLocalState};

use super::bootstrap::check_store_ident;
use super::cache_budget::CacheBudget;
use super::context::{
    Fatal, Mailboxes, Observer, Placement, Schedulers, StoreContext, StoreStats, Transport,
};
use super::disk::Disk;
use super::error::{Error, Result};
use super::fsm::apply::{ApplyControl, ApplyFsm};
use super::fsm::handler::{ApplyPoller, RaftPoller};
use super::fsm::peer::PeerFsm;
use super::fsm::store::StoreFsm;
use super::local_reader::LocalReader;
use super::meta::store_meta::StoreMeta;
use super::meta::{keys, states};
use super::peer::Peer;
use super::peer_storage::{RoundWrites, applying_snapshots, clear_ended};
pub use super::router::RaftRouter;
use super::router::mailbox_capacity;
use super::runner::{RaftLogGcRunner, RegionRunner, SnapshotRunner};
use super::task::RegionTask;
use crate::batch::{self, Address, BatchConfig, BatchSystem, ManualPoller, Threads};
use crate::clock::Clock;
use crate::config::RaftStoreConfig;
use crate::engine::{AFTER_DAMAGE, Cf, Engines};
use crate::snap::{SnapFiles, SnapManager};
use crate::worker::manual::ManualWorker;
use crate::worker::threads::Worker;

/// What a store is made of.
pub struct StoreBuilder {
    /// Options.
    pub config: RaftStoreConfig,
    /// Its id and address.
    pub store: metapb::Store,
    /// Its databases, which must have been given their identity.
    pub engines: Engines,
    /// Its snapshot files.
    pub snap_files: Arc<dyn SnapFiles>,
    /// Its network.
    pub transport: Arc<dyn Transport>,
    /// The scheduler.
    pub placement: Arc<dyn Placement>,
    /// Its clock.
    pub clock: Arc<dyn Clock>,
    /// Who wants to know.
    pub observer: Arc<dyn Observer>,
}

/// A store that runs on threads. Dropping it stops it, and returns when all threads have ended.
pub struct ThreadStore {
    router: RaftRouter,
    shared: Shared,
    // Dropped in this order: no FSM runs any more when the workers end.
    _raft: Threads<PeerFsm, StoreFsm>,
    _apply: Threads<ApplyFsm, ApplyControl>,
    _workers: [Worker; 3],
}

/// A store that does one step when told to, on the caller's thread. Dropping it is a crash: nothing more is written.
pub struct ManualStore {
    router: RaftRouter,
    shared: Shared,
    raft: ManualPoller<PeerFsm, StoreFsm, RaftPoller>,
    apply: ManualPoller<ApplyFsm, ApplyControl, ApplyPoller>,
    snapshot: ManualWorker<SnapshotRunner>,
    region: ManualWorker<RegionRunner>,
    raftlog_gc: ManualWorker<RaftLogGcRunner>,
}

/// A step of a [`ManualStore`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Job {
    /// A round of the raft poller over these FSMs; any of those that [`ManualStore::jobs`] names.
    Raft(Vec<Address>),
    /// A round of the apply poller over these FSMs; any of those that [`ManualStore::jobs`] names.
    Apply(Vec<Address>),
    /// The oldest task of the snapshot worker.
    Snapshot,
    /// The oldest task of the region worker.
    Region,
    /// The tasks that wait for the raftlog-gc worker, as many as it takes together.
    RaftLogGc,
}

/// A round of a [`ManualStore`] that has begun, by its poller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenRound {
    /// Of a raft poller.
    Raft(usize),
    /// Of an apply poller.
    Apply(usize),
}

/// What both kinds of stores show to others.
struct Shared {
    reader: LocalReader,
    snap_manager: SnapManager,
    fatal: Arc<Fatal>,
    stats: Arc<StoreStats>,
}

/// Everything that is the same with and without threads, before the workers start.
struct Parts {
    router: RaftRouter,
    raft: BatchSystem<PeerFsm, StoreFsm>,
    apply: BatchSystem<ApplyFsm, ApplyControl>,
    shared: Shared,
}

impl StoreBuilder {
    /// Starts the store on threads of its own.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the data is not of this store or does not make sense; the engine's; [`Error::Engine`] if the operating
    /// system gives no threads.
    pub fn start_threads(self) -> Result<ThreadStore> {
        let parts = self.prepare()?;
        let started = |error: std::io::Error| Error::Engine(error.into());
        let (snapshot, snapshot_scheduler) =
            Worker::start("snapshot-worker", self.snapshot_runner(&parts)).map_err(started)?;
        let (region, region_scheduler) =
            Worker::start("region-worker", self.region_runner(&parts)).map_err(started)?;
        let (raftlog_gc, raftlog_gc_scheduler) =
            Worker::start("raftlog-gc", self.raftlog_gc_runner(&parts)).map_err(started)?;
        let schedulers = Schedulers {
            snapshot: snapshot_scheduler,
            region: region_scheduler,
            raftlog_gc: raftlog_gc_scheduler,
        };
        let ctx = self.context(&parts, schedulers);
        self.register_peers(&ctx, &parts.router)?;
        let apply = parts
            .apply
            .spawn("apply", self.config.apply_pool_size, || ApplyPoller::new(ctx.clone()))
            .map_err(started)?;
        let raft = parts
            .raft
            .spawn("raftstore", self.config.store_pool_size, || RaftPoller::new(ctx.clone()))
            .map_err(started)?;
        Ok(ThreadStore {
            router: parts.router,
            shared: parts.shared,
            _raft: raft,
            _apply: apply,
            _workers: [snapshot, region, raftlog_gc],
        })
    }

    /// Starts the store without threads.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the data is not of this store or does not make sense; the engine's.
    pub fn start_manual(self) -> Result<ManualStore> {
        let parts = self.prepare()?;
        let snapshot = ManualWorker::new(self.snapshot_runner(&parts));
        let region = ManualWorker::new(self.region_runner(&parts));
        let raftlog_gc = ManualWorker::new(self.raftlog_gc_runner(&parts));
        let schedulers = Schedulers {
            snapshot: snapshot.scheduler(),
            region: region.scheduler(),
            raftlog_gc: raftlog_gc.scheduler(),
        };
        let ctx = self.context(&parts, schedulers);
        self.register_peers(&ctx, &parts.router)?;
        Ok(ManualStore {
            router: parts.router,
            shared: parts.shared,
            raft: parts.raft.manual(self.config.store_pool_size, || RaftPoller::new(ctx.clone())),
            apply: parts.apply.manual(self.config.apply_pool_size, || ApplyPoller::new(ctx.clone())),
            snapshot,
            region,
            raftlog_gc,
        })
    }

    /// Checks whose data it is, and creates what depends on nothing.
    fn prepare(&self) -> Result<Parts> {
        match check_store_ident(&self.engines)? {
            Some(ident) if ident.store_id == self.store.id => {}
            Some(ident) => {
                let what = format!("the data is of store {}, not of {}", ident.store_id, self.store.id);
                return Err(Error::Corrupt(what));
            }
            None => return Err(Error::Corrupt("the store has not been bootstrapped".to_owned())),
        }
        let applying = applying_snapshots(&*self.engines.kv)?;
        let snap_manager = SnapManager::open(self.snap_files.clone(), self.config.snap_limits(), &applying)
            .map_err(|error| Error::Corrupt(format!("snapshot files: {error}")))?;
        let config = BatchConfig {
            batch_size_max: self.config.batch_size_max,
            messages_per_round: self.config.messages_per_round,
            bytes_per_round: self.config.raft_round_bytes_max,
            control_capacity: mailbox_capacity(&self.config),
        };
        let (peers, raft) = batch::create(Box::new(StoreFsm::default()), &config);
        let (applies, apply) = batch::create(Box::new(ApplyControl), &config);
        let fatal = Arc::new(Fatal::new(self.observer.clone()));
        let router = RaftRouter { peers, applies };
        let mut store_meta = StoreMeta::default();
        store_meta.checks.set_rate(self.config.consistency_check_bytes_per_second);
        let reader = LocalReader {
            store_id: self.store.id,
            store_meta: Arc::new(store_meta.into()),
            kv: Arc::downgrade(&self.engines.kv),
            clock: self.clock.clone(),
            fatal: fatal.clone(),
            router: router.clone(),
        };
        let shared = Shared { reader, snap_manager, fatal, stats: Arc::default() };
        Ok(Parts { router, raft, apply, shared })
    }

    fn snapshot_runner(&self, parts: &Parts) -> SnapshotRunner {
        SnapshotRunner::new(
            parts.shared.snap_manager.clone(),
            Arc::new(parts.router.clone()),
            self.observer.clone(),
            parts.shared.fatal.clone(),
        )
        .charging(parts.shared.reader.store_meta.clone(), self.clock.clone())
    }

    fn region_runner(&self, parts: &Parts) -> RegionRunner {
        RegionRunner::new(
            self.engines.clone(),
            parts.shared.snap_manager.clone(),
            Arc::new(parts.router.clone()),
            self.observer.clone(),
            parts.shared.fatal.clone(),
        )
    }

    fn raftlog_gc_runner(&self, parts: &Parts) -> RaftLogGcRunner {
        RaftLogGcRunner::new(self.engines.clone(), self.observer.clone(), parts.shared.fatal.clone())
    }

    fn context(&self, parts: &Parts, schedulers: Schedulers) -> Arc<StoreContext> {
        Arc::new(StoreContext {
            config: self.config.clone(),
            store_id: self.store.id,
            engines: self.engines.clone(),
            transport: self.transport.clone(),
            mailboxes: Arc::new(parts.router.clone()),
            placement: self.placement.clone(),
            clock: self.clock.clone(),
            observer: self.observer.clone(),
            stats: parts.shared.stats.clone(),
            fatal: parts.shared.fatal.clone(),
            store_meta: parts.shared.reader.store_meta.clone(),
            snap_manager: parts.shared.snap_manager.clone(),
            disk: Arc::new(Disk::new(self.snap_files.clone(), self.config.disk_reserve_bytes)),
            entry_cache: CacheBudget::new(self.config.entry_cache_bytes_max),
            schedulers,
        })
    }

    /// Creates the peers of all regions that are here, and makes them reachable.
    fn register_peers(&self, ctx: &StoreContext, router: &RaftRouter) -> Result<()> {
        for state in states::load_region_states(&*self.engines.kv)? {
            if state.state() == PeerState::Tombstone {
                forget_log(&self.engines, &state)?;
            } else if let Some(region) = state.region {
                register_peer(ctx, router, region)?;
            }
        }
        clear_stale_data(ctx);
        router.start_store(self.store.clone());
        Ok(())
    }
}

fn register_peer(ctx: &StoreContext, router: &RaftRouter, region: metapb::Region) -> Result<()> {
    let own = Peer::find_own(&region, ctx.store_id)?;
    {
        let mut meta = ctx.lock_meta();
        if let Some(other) = meta.overlapping(&region) {
            let what = format!("regions {} and {} hold the same keys; {AFTER_DAMAGE}", other.id, region.id);
            return Err(Error::Corrupt(what));
        }
        meta.set_region(region.clone());
    }
    router.create_peer(ctx, region, own)
}

/// Deletes the log of a peer that was destroyed.
///
/// # Crash
/// Destroying a peer writes kvdb first, so its log may be left. Deleting it again does no harm, and the tombstone stays.
///
/// A Raft state without a log is what an ended peer leaves, or that of a later one, which waits for its first snapshot: either has
/// perhaps voted, and that must not be forgotten.
fn forget_log(engines: &Engines, tombstone: &RegionLocalState) -> Result<()> {
    let Some(region) = &tombstone.region else { return Ok(()) };
    if states::load_raft_state(&*engines.raft, region.id)?.is_none_or(|state| state.last_index == 0) {
        return Ok(());
    }
    let mut writes = RoundWrites::default();
    // Its apply state is gone already if the tombstone was whole before the power went.
    let applied = states::last_applied(engines, region.id)?.or(tombstone.applied);
    clear_ended(engines, region.id, &mut writes)?;
    let tombstone = RegionLocalState { applied, ..tombstone.clone() };
    writes.kv.put_msg(Cf::Raft, keys::region_state_key(region.id), &tombstone);
    engines.kv.write(writes.kv)?;
    engines.kv.sync()?;
    engines.raft.write(writes.raft)?;
    Ok(engines.raft.sync()?)
}

/// Has the data deleted that no region holds: what a region has given up, when the store stopped before it was cleared away.
fn clear_stale_data(ctx: &StoreContext) {
    let meta = ctx.lock_meta();
    let gaps = meta.gaps();
    drop(meta);
    for (start_key, end_key) in gaps {
        let task = RegionTask::Destroy { region_id: 0, start_key, end_key };
        if ctx.schedulers.region.schedule(task).is_err() {
            log::debug!("stale data stays: the store stops");
        }
    }
}

/// What any store offers.
macro_rules! offer {
    ($store:ty) => {
        impl $store {
            /// Its addresses.
            pub fn router(&self) -> RaftRouter {
                self.router.clone()
            }

            /// Its addresses, for commands, with reads served at once while a lease allows it (`ReadMode::Lease`).
            pub fn local_reader(&self) -> LocalReader {
                self.shared.reader.clone()
            }

            /// Its snapshot files, for the transport.
            pub fn snap_manager(&self) -> &SnapManager {
                &self.shared.snap_manager
            }

            /// How busy it is.
            pub fn stats(&self) -> &Arc<StoreStats> {
                &self.shared.stats
            }

            /// Whether it has stopped because of a failure of its disk.
            pub fn is_stopped(&self) -> bool {
                self.shared.fatal.is_stopped()
            }
        }
    };
}

offer!(ThreadStore);
offer!(ManualStore);

impl ManualStore {
    /// The steps that could be taken now, each with all the FSMs that could take part; empty if there is nothing to do.
    pub fn jobs(&mut self) -> Vec<Job> {
        let mut jobs = Vec::new();
        let (raft, apply) = (self.raft_ready(), self.apply_ready());
        if !raft.is_empty() {
            jobs.push(Job::Raft(raft));
        }
        if !apply.is_empty() {
            jobs.push(Job::Apply(apply));
        }
        let [_, _, snapshot, region, raftlog_gc] = self.has_jobs();
        jobs.extend(snapshot.then_some(Job::Snapshot));
        jobs.extend(region.then_some(Job::Region));
        jobs.extend(raftlog_gc.then_some(Job::RaftLogGc));
        jobs
    }

    /// Whether there is a job of each kind, and somebody free to do it, in the order of [`Job`]: what [`ManualStore::jobs`]
    /// would name, at less cost.
    pub fn has_jobs(&mut self) -> [bool; 5] {
        [
            self.raft.has_free() && !self.raft.is_idle(),
            self.apply.has_free() && !self.apply.is_idle(),
            self.snapshot.pending() > 0,
            self.region.pending() > 0,
            self.raftlog_gc.pending() > 0,
        ]
    }

    /// The FSMs that a round of a raft poller could take now; none if no poller is free.
    pub fn raft_ready(&mut self) -> Vec<Address> {
        if self.raft.has_free() { self.raft.ready() } else { Vec::new() }
    }

    /// The FSMs that a round of an apply poller could take now; none if no poller is free.
    pub fn apply_ready(&mut self) -> Vec<Address> {
        if self.apply.has_free() { self.apply.ready() } else { Vec::new() }
    }

    /// Takes the first half of a raft or apply round: what its FSMs want written is collected, and nothing is written yet.
    /// Other steps may be taken before [`ManualStore::finish`] ends it. `None`, and the step is taken as a whole, if it is no
    /// round.
    pub fn begin(&mut self, job: &Job) -> Option<OpenRound> {
        match job {
            Job::Raft(choice) => Some(OpenRound::Raft(self.raft.begin(choice))),
            Job::Apply(choice) => Some(OpenRound::Apply(self.apply.begin(choice))),
            Job::Snapshot | Job::Region | Job::RaftLogGc => {
                self.run(job);
                None
            }
        }
    }

    /// Ends a round: its writes go to disk, and its FSMs act on that.
    pub fn finish(&mut self, round: OpenRound) {
        match round {
            OpenRound::Raft(poller) => self.raft.finish(poller),
            OpenRound::Apply(poller) => self.apply.finish(poller),
        }
    }

    /// Takes a step: one of [`ManualStore::jobs`], or one with only some of its FSMs.
    pub fn run(&mut self, job: &Job) {
        match job {
            Job::Raft(choice) => self.raft.poll(choice),
            Job::Apply(choice) => self.apply.poll(choice),
            Job::Snapshot => {
                self.snapshot.run_batch();
            }
            Job::Region => {
                self.region.run_batch();
            }
            Job::RaftLogGc => {
                self.raftlog_gc.run_batch();
            }
        }
    }
}
