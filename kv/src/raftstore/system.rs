//! Assembles a store from its two batch systems, its workers and their shared state. A store runs on threads
//! in production and without threads in simulations. All other code is the same in both.
//!
//! # Startup
//! 1. Check that the databases belong to this store ([`super::bootstrap`]).
//! 2. Delete all snapshot files except those that are being installed.
//! 3. Create a peer FSM and an apply FSM for every region in kvdb, and resume interrupted snapshot
//!    installations. Delete the logs that destroyed peers have left in raftdb, and all data that belongs to
//!    no region.
//! 4. Register each apply FSM before its peer, because the peer sends messages to it. Each peer's first
//!    message is `Start`.
//! 5. Start the pollers.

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
use crate::config::{RaftStoreConfig, ReadMode};
use crate::engine::{AFTER_DAMAGE, Cf, Engines};
use crate::snap::{SnapFiles, SnapManager};
use crate::worker::manual::ManualWorker;
use crate::worker::threads::Worker;

/// The configuration and dependencies from which a store is started.
pub struct StoreBuilder {
    /// The raftstore's configuration.
    pub config: RaftStoreConfig,
    /// The store's id and address.
    pub store: metapb::Store,
    /// The store's two databases, which must already be bootstrapped.
    pub engines: Engines,
    /// The directory for the store's snapshot files.
    pub snap_files: Arc<dyn SnapFiles>,
    /// The transport that sends Raft messages to other stores.
    pub transport: Arc<dyn Transport>,
    /// The interface to the scheduler.
    pub placement: Arc<dyn Placement>,
    /// The store's clock, which is real or simulated.
    pub clock: Arc<dyn Clock>,
    /// The listener for the store's events.
    pub observer: Arc<dyn Observer>,
}

/// A store that runs on threads. Dropping it stops it, and returns when all threads have ended.
pub struct ThreadStore {
    router: RaftRouter,
    shared: Shared,
    // Fields are dropped in this order, so all FSMs have stopped before the workers stop.
    _raft: Threads<PeerFsm, StoreFsm>,
    _apply: Threads<ApplyFsm, ApplyControl>,
    _workers: [Worker; 3],
}

/// A store without threads, for tests and simulations. The caller runs it one step at a time. Dropping it
/// acts like a crash: nothing more is written.
pub struct ManualStore {
    router: RaftRouter,
    shared: Shared,
    raft: ManualPoller<PeerFsm, StoreFsm, RaftPoller>,
    apply: ManualPoller<ApplyFsm, ApplyControl, ApplyPoller>,
    snapshot: ManualWorker<SnapshotRunner>,
    region: ManualWorker<RegionRunner>,
    raftlog_gc: ManualWorker<RaftLogGcRunner>,
}

/// One unit of work that the caller can run on a [`ManualStore`], a store without threads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Job {
    /// A job in which the listed peer or store FSMs handle their messages and persist their Raft state. The
    /// list may be any subset of the FSMs that [`ManualStore::jobs`] reports for this job.
    Raft(Vec<Address>),
    /// A job in which the listed apply FSMs handle their messages and write their changes. The list may be
    /// any subset of the FSMs that [`ManualStore::jobs`] reports for this job.
    Apply(Vec<Address>),
    /// One step of a manually driven store: the snapshot worker runs its oldest queued task. That task
    /// generates a snapshot or scans a region.
    Snapshot,
    /// One step of a manually driven store: the region worker runs its oldest queued task. That task installs
    /// a snapshot or deletes a key range.
    Region,
    /// A job in which the log GC worker runs its next batch of tasks. That worker deletes compacted log
    /// entries.
    RaftLogGc,
}

/// A handle to a half-finished step of a store that a test drives by hand, returned by
/// [`ManualStore::begin`]. Some FSMs have handled their messages, but their changes are not written yet.
///
/// The store simulates several polling threads. The handle holds the index of the one that runs this step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenRound {
    /// An unfinished job of peer or store FSMs. The number is the index of the raft poller that runs it.
    Raft(usize),
    /// A half-finished step in which apply FSMs have executed committed entries, but have not written the
    /// changes yet. The number is the index of the simulated apply thread that runs the step.
    Apply(usize),
}

/// The handles that both [`ThreadStore`] and [`ManualStore`] expose.
struct Shared {
    reader: LocalReader,
    snap_manager: SnapManager,
    fatal: Arc<Fatal>,
    stats: Arc<StoreStats>,
}

/// The components that every store needs, whether it runs on its own threads or a test drives it by hand.
/// They are built before the store's background workers start.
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
    /// [`Error::Corrupt`] if the data belongs to another store or is inconsistent. [`Error::Engine`] if the
    /// storage engine fails or a thread cannot be spawned.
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
    /// [`Error::Corrupt`] if the data belongs to another store or is inconsistent. Also fails if the storage
    /// engine fails.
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

    /// Checks that the databases belong to this store. Then builds the store's message router, its two batch
    /// systems and its shared state. The background workers, such as the snapshot worker, are created later.
    fn prepare(&self) -> Result<Parts> {
        match check_store_ident(&self.engines)? {
            Some(ident) if ident.store_id == self.store.id => {}
            Some(ident) => {
                let problem = format!(
                    "the data directory belongs to store {}, but was opened as store {}",
                    ident.store_id, self.store.id
                );
                return Err(Error::Corrupt(problem));
            }
            None => {
                return Err(Error::Corrupt(
                    "the store has not been bootstrapped: its databases hold no store id and cluster id"
                        .to_owned(),
                ));
            }
        }
        let applying = applying_snapshots(&*self.engines.kv)?;
        let snap_manager =
            SnapManager::open(self.snap_files.clone(), self.config.snap_limits(), &applying)
                .map_err(|error| Error::Corrupt(format!("cannot open the snapshot files: {error}")))?;
        let config = BatchConfig {
            batch_size_max: self.config.batch_size_max,
            messages_per_round: self.config.messages_per_round,
            bytes_per_round: self.config.raft_round_bytes_max,
            control_capacity: mailbox_capacity(&self.config),
        };
        let (peers, raft) = batch::create(Box::new(StoreFsm::default()), &config);
        let (apply_router, apply) = batch::create(Box::new(ApplyControl), &config);
        let fatal = Arc::new(Fatal::new(self.observer.clone()));
        let router = RaftRouter { peers, applies: apply_router };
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
        .with_check_budget(parts.shared.reader.store_meta.clone(), self.clock.clone())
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
            config: supported_by_raft(self.config.clone()),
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
            disk: Arc::new(
                Disk::new(self.snap_files.clone(), self.config.disk_reserve_bytes)
                    .with_engines(self.engines.clone()),
            ),
            entry_cache: CacheBudget::new(self.config.entry_cache_bytes_max),
            schedulers,
        })
    }

    /// Creates and registers the peers of all regions in kvdb, and cleans up after destroyed peers.
    fn register_peers(&self, ctx: &StoreContext, router: &RaftRouter) -> Result<()> {
        for state in states::load_region_states(&*self.engines.kv)? {
            if state.state() == PeerState::Tombstone {
                delete_destroyed_peer_log(&self.engines, &state)?;
            } else if let Some(region) = state.region {
                register_peer(ctx, router, region)?;
            }
        }
        clear_stale_data(ctx);
        router.start_store(self.store.clone());
        Ok(())
    }
}

/// Returns `config` without the features that need Raft's extensions, if the Raft core lacks them
/// ([`raft::Config::EXTENSIONS`]).
fn supported_by_raft(config: RaftStoreConfig) -> RaftStoreConfig {
    if raft::Config::EXTENSIONS {
        return config;
    }
    // Like read index, a probe depends on followers that repeat the context of a heartbeat.
    RaftStoreConfig { read_mode: ReadMode::Log, change_peer_probe_ticks: 0, ..config }
}

fn register_peer(ctx: &StoreContext, router: &RaftRouter, region: metapb::Region) -> Result<()> {
    let local_peer = Peer::find_local_peer(&region, ctx.store_id)?;
    {
        let mut meta = ctx.lock_meta();
        if let Some(other) = meta.overlapping(&region) {
            let problem =
                format!("the key ranges of regions {} and {} overlap; {AFTER_DAMAGE}", other.id, region.id);
            return Err(Error::Corrupt(problem));
        }
        meta.set_region(region.clone());
    }
    router.create_peer(ctx, region, local_peer)
}

/// Deletes the Raft log that a destroyed peer has left behind. `tombstone` is the record of that peer's
/// destruction, and stays on disk.
///
/// # Crash
/// Destroying a peer writes the tombstone to kvdb first, and deletes the log from raftdb second. A crash in
/// between leaves the log behind. It is safe to call this function again after another crash.
///
/// The region's term and vote are never deleted, because Raft must not forget a vote. They belong to the
/// destroyed peer, or to a newer peer that is waiting for its first snapshot.
fn delete_destroyed_peer_log(engines: &Engines, tombstone: &RegionLocalState) -> Result<()> {
    let Some(region) = &tombstone.region else { return Ok(()) };
    if states::load_raft_state(&*engines.raft, region.id)?.is_none_or(|state| state.last_index == 0) {
        return Ok(());
    }
    let mut writes = RoundWrites::default();
    // If the tombstone was complete before the crash, the apply state is already deleted.
    let applied = states::last_applied(engines, region.id)?.or(tombstone.applied);
    clear_ended(engines, region.id, &mut writes)?;
    let tombstone = RegionLocalState { applied, ..tombstone.clone() };
    writes.kv.put_msg(Cf::Raft, keys::region_state_key(region.id), &tombstone);
    engines.kv.write(writes.kv)?;
    engines.kv.sync()?;
    engines.raft.write(writes.raft)?;
    Ok(engines.raft.sync()?)
}

/// Schedules the deletion of all data that belongs to no region. Such data remains if the store stopped after
/// a region gave up a range, but before that range was deleted.
fn clear_stale_data(ctx: &StoreContext) {
    let meta = ctx.lock_meta();
    let gaps = meta.gaps();
    drop(meta);
    for (start_key, end_key) in gaps {
        let task = RegionTask::Destroy { region_id: 0, start_key, end_key };
        if ctx.schedulers.region.schedule(task).is_err() {
            log::debug!(
                "skipped the deletion of data that belongs to no region, because the store is stopping"
            );
        }
    }
}

/// Implements the accessors that `ThreadStore` and `ManualStore` have in common.
macro_rules! offer {
    ($store:ty) => {
        impl $store {
            /// Returns the router that delivers messages and commands to the store's FSMs.
            pub fn router(&self) -> RaftRouter {
                self.router.clone()
            }

            /// Returns a command sender that serves reads directly while the leader has a lease
            /// (`ReadMode::Lease`), and routes all other commands to the peers.
            pub fn local_reader(&self) -> LocalReader {
                self.shared.reader.clone()
            }

            /// Returns the manager of the store's snapshot files, which the transport needs.
            pub fn snap_manager(&self) -> &SnapManager {
                &self.shared.snap_manager
            }

            /// Returns the store's load counters.
            pub fn stats(&self) -> &Arc<StoreStats> {
                &self.shared.stats
            }

            /// Returns whether the store has stopped because of a disk failure or corrupt data.
            pub fn is_stopped(&self) -> bool {
                self.shared.fatal.is_stopped()
            }
        }
    };
}

offer!(ThreadStore);
offer!(ManualStore);

impl ManualStore {
    /// Returns the jobs that the caller can run on this store now, or none if the store is idle. `Job::Raft`
    /// and `Job::Apply` list all FSMs of their kind that have work.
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

    /// Returns, for each kind of [`Job`], whether the store has such a job to run now. The order is `Raft`,
    /// `Apply`, `Snapshot`, `Region`, `RaftLogGc`. This is cheaper than listing the jobs with
    /// [`ManualStore::jobs`].
    pub fn has_jobs(&mut self) -> [bool; 5] {
        [
            self.raft.has_free() && !self.raft.is_idle(),
            self.apply.has_free() && !self.apply.is_idle(),
            self.snapshot.pending() > 0,
            self.region.pending() > 0,
            self.raftlog_gc.pending() > 0,
        ]
    }

    /// Returns the peer and store FSMs that have work. Returns none if no further `Job::Raft` can begin,
    /// because every raft poller is busy with a job that has begun but not finished.
    pub fn raft_ready(&mut self) -> Vec<Address> {
        if self.raft.has_free() { self.raft.ready() } else { Vec::new() }
    }

    /// Returns the addresses of the apply FSMs that have work and can be run now. The list is empty while all
    /// simulated apply threads are busy with unfinished jobs.
    pub fn apply_ready(&mut self) -> Vec<Address> {
        if self.apply.has_free() { self.apply.ready() } else { Vec::new() }
    }

    /// Runs the first half of `job`: its FSMs handle their messages and fill their write batches. Pass the
    /// result to [`ManualStore::finish`], which writes those batches. Other jobs may run in between. The job
    /// of a background worker has no halves: it runs completely, and the result is `None`.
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

    /// Completes a job that [`ManualStore::begin`] started and returned as `round`. Writes the batches that
    /// its FSMs have filled, and runs the work that waited for that write.
    pub fn finish(&mut self, round: OpenRound) {
        match round {
            OpenRound::Raft(poller) => self.raft.finish(poller),
            OpenRound::Apply(poller) => self.apply.finish(poller),
        }
    }

    /// Runs `job` to completion on the calling thread. `job` is one of those that [`ManualStore::jobs`]
    /// returned. If it lists several FSMs, the caller may remove some from the list, and only the rest are
    /// run.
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
