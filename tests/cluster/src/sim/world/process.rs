//! The process of a simulated store: the real raftstore, storage layer and request handlers on simulated
//! disks. It has no threads; the simulation runs it step by step.

use std::collections::BTreeMap;
use std::sync::Arc;

use harness::plan::TICK_US;
use kv::batch::Address;
use kv::clock::ManualClock;
use kv::config::{RaftStoreConfig, ReadMode};
use kv::engine::Engines;
use kv::raftstore::Result;
use kv::raftstore::bootstrap::{bootstrap_region, bootstrap_store};
use kv::raftstore::context::{Commands, NoPlacement, Placement};
use kv::raftstore::local_reader::LocalReader;
use kv::raftstore::msg::{RaftCommand, RegionSnapshot};
use kv::raftstore::system::{Job, ManualStore, OpenRound, RaftRouter, StoreBuilder};
use kv::service::KvService;
use kv::snap::{SnapReceiver, SnapSender};
use kv::storage::raft::RaftStorage;
use proto::metapb::{Region, RegionEpoch};
use verdict::Knobs;

use super::event::Duty;
use super::limits;
use super::oracle::SimOracle;
use super::seam::IoHooks;
use crate::config::course_config;
use crate::disk::{Disk, Gate, OpenGate, SimEngine};
use crate::files::{Directory, SimFiles};
use crate::sim::read_modes;

const CLUSTER: u64 = 42;

/// The two disks of a store.
#[derive(Default)]
pub struct Disks {
    /// The disk of raftdb.
    pub raft: Disk,
    /// The disk of kvdb.
    pub kv: Disk,
}

/// A process that runs a store.
pub struct StoreProcess {
    /// The store itself.
    pub store: ManualStore,
    /// The router to the store's mailboxes.
    pub router: RaftRouter,
    /// The store's request handlers.
    pub service: KvService,
    /// The timestamp oracle through which the store asks the scheduler for the timestamps of one-phase
    /// commits.
    pub oracle: Arc<SimOracle>,
    /// The store's clock.
    pub clock: Arc<ManualClock>,
    /// The snapshots that the store is sending, by transfer number.
    pub outgoing_snapshots: BTreeMap<usize, SnapSender>,
    /// The snapshots that the store is receiving, by transfer number.
    pub incoming_snapshots: BTreeMap<usize, SnapReceiver>,
}

impl Disks {
    /// Returns the disks of a bootstrapped store that has never run. They hold `region` if the store is a
    /// member of it.
    pub fn new(store: u64, region: &Region) -> Disks {
        let disks = if region.peers.iter().any(|peer| peer.store_id == store) {
            Disks::default().bootstrap(store, region, Arc::new(OpenGate))
        } else {
            Disks::default().bootstrap_empty(store)
        };
        disks.expect("the disks are empty and working")
    }

    /// Bootstraps a store without any region.
    fn bootstrap_empty(self, store: u64) -> Result<Disks> {
        let [raft, kv] = [self.raft, self.kv].map(|disk| Arc::new(SimEngine::open(disk, Arc::new(OpenGate))));
        bootstrap_store(&Engines { raft: raft.clone(), kv: kv.clone() }, CLUSTER, store)?;
        Ok(Disks { raft: raft.disk(), kv: kv.disk() })
    }

    /// Bootstraps these disks as store `store` with the initial `region`, or repeats an interrupted
    /// bootstrap. Disk operations pass through `gate`, which can inject faults.
    ///
    /// # Errors
    /// The error of a failed bootstrap step.
    pub fn bootstrap(self, store: u64, region: &Region, gate: Arc<dyn Gate>) -> Result<Disks> {
        let [raft, kv] = [self.raft, self.kv].map(|disk| Arc::new(SimEngine::open(disk, gate.clone())));
        let engines = Engines { raft: raft.clone(), kv: kv.clone() };
        bootstrap_store(&engines, CLUSTER, store)?;
        bootstrap_region(&engines, region)?;
        Ok(Disks { raft: raft.disk(), kv: kv.disk() })
    }
}

/// Settings of a store that stay the same across restarts.
#[derive(Clone, Copy, Debug)]
pub struct Mode {
    /// Whether lease reads are served on the caller's thread by the store's local reader, without a message
    /// to the peer.
    pub has_local_reads: bool,
    /// Whether the cluster has a scheduler.
    pub has_scheduler: bool,
}

/// A wrapper that shows the checker each command that the storage layer sends to the raftstore.
struct WatchedCommands {
    io_hooks: IoHooks,
    commands: Box<dyn Commands>,
    local_reader: LocalReader,
}

impl Commands for WatchedCommands {
    fn send_command(&self, command: RaftCommand) {
        self.commands.send_command(self.io_hooks.observe_command(command));
    }

    fn writable_region(&self, region_id: u64, epoch: Option<RegionEpoch>) -> Result<Option<Arc<Region>>> {
        self.commands.writable_region(region_id, epoch)
    }

    /// Such a snapshot may be stale, so only the clients' history shows whether it was used correctly.
    fn unconfirmed_snapshot(&self, region_id: u64, epoch: RegionEpoch) -> Option<RegionSnapshot> {
        self.local_reader.unconfirmed_snapshot(region_id, epoch)
    }
}

impl StoreProcess {
    /// Starts a store from its disks.
    ///
    /// # Errors
    /// The error with which the store fails to start.
    pub fn start(
        store: u64,
        engines: Engines,
        directory: &Directory,
        io_hooks: &IoHooks,
        (config, mode): (RaftStoreConfig, Mode),
        clock: Arc<ManualClock>,
    ) -> Result<Box<StoreProcess>> {
        let placement: Arc<dyn Placement> =
            if mode.has_scheduler { Arc::new(io_hooks.clone()) } else { Arc::new(NoPlacement) };
        let store = StoreBuilder {
            config,
            store: proto::metapb::Store { id: store, ..proto::metapb::Store::default() },
            engines,
            snap_files: Arc::new(SimFiles::open(directory.clone(), Arc::new(io_hooks.clone()))),
            transport: Arc::new(io_hooks.clone()),
            placement,
            clock: clock.clone(),
            observer: Arc::new(io_hooks.clone()),
        };
        let store = store.start_manual()?;
        let router = store.router();
        let commands: Box<dyn Commands> =
            if mode.has_local_reads { Box::new(store.local_reader()) } else { Box::new(router.clone()) };
        let commands =
            WatchedCommands { io_hooks: io_hooks.clone(), commands, local_reader: store.local_reader() };
        let oracle = Arc::new(SimOracle::new(io_hooks.clone()));
        let service =
            KvService::new(Arc::new(RaftStorage::new(Arc::new(commands)))).with_oracle(oracle.clone());
        Ok(Box::new(StoreProcess {
            store,
            router,
            service,
            oracle,
            clock,
            outgoing_snapshots: BTreeMap::new(),
            incoming_snapshots: BTreeMap::new(),
        }))
    }

    /// Lets one of the store's threads do its pending work. `duty` selects a poller or a background worker.
    ///
    /// A background worker runs one whole task, and the result is `None`.
    ///
    /// A poller handles its messages, but stops before it writes to disk. The caller must finish the returned
    /// iteration later. `choose` receives the state machines that have messages, and returns those that the
    /// poller should handle.
    pub fn run_thread(
        &mut self,
        duty: Duty,
        choose: impl FnOnce(Vec<Address>) -> Vec<Address>,
    ) -> Option<OpenRound> {
        let (ready, job): (_, fn(_) -> _) = match duty {
            Duty::Raft => (self.store.raft_ready(), Job::Raft),
            Duty::Apply => (self.store.apply_ready(), Job::Apply),
            Duty::Snapshot => return self.store.begin(&Job::Snapshot),
            Duty::Region => return self.store.begin(&Job::Region),
            Duty::RaftLogGc => return self.store.begin(&Job::RaftLogGc),
        };
        if ready.is_empty() { None } else { self.store.begin(&job(choose(ready))) }
    }
}

/// Returns the store configuration for the run's settings `knobs`. `seed` randomizes the election timeouts
/// until the store next restarts.
pub fn config(knobs: &Knobs, seed: u64) -> RaftStoreConfig {
    let store = &knobs.store;
    let compacts = store.log_gc_ticks > 0;
    let pollers = store.extra.pollers.max(1) as usize;
    let mut config = RaftStoreConfig {
        raft_base_tick_ms: TICK_US / 1_000,
        raft_election_timeout_ticks: knobs.election_ticks,
        raft_heartbeat_ticks: knobs.heartbeat_ticks,
        raft_message_bytes_max: knobs.max_message_bytes,
        raft_inflight_messages_max: knobs.max_inflight_messages as usize,
        raft_log_gc_ticks: if compacts { store.log_gc_ticks } else { u32::MAX },
        raft_log_gc_threshold: if compacts { knobs.compact_entries } else { u64::MAX },
        raft_log_gc_count_limit: if compacts { store.log_gc_count_limit } else { u64::MAX },
        entry_cache_bytes_max: store.entry_cache_bytes,
        read_mode: match store.read_mode {
            read_modes::LOG => ReadMode::Log,
            read_modes::INDEX => ReadMode::Index,
            _ => ReadMode::Lease,
        },
        messages_per_round: store.messages_per_round.max(1) as usize,
        batch_size_max: store.batch_size_max.max(1) as usize,
        store_pool_size: pollers,
        apply_pool_size: pollers,
        seed,
        ..course_config()
    };
    for (name, value) in &store.extra.limits {
        limits::set_limit(&mut config, name, *value);
    }
    config
}
