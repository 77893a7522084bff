//! One simulated store: the real raftstore, storage layer and request handlers on a manual driver, with simulated disks.

use std::collections::BTreeMap;
use std::sync::Arc;

use harness::plan::TICK_US;
use kv::batch::Address;
use kv::clock::ManualClock;
use kv::config::{RaftStoreConfig, ReadMode};
use kv::engine::Engines;
use kv::raftstore::bootstrap::{bootstrap_store, clear_prepare_bootstrap, prepare_bootstrap};
use kv::raftstore::context::{Commands, NoPlacement, Placement};
use kv::raftstore::msg::RaftCommand;
use kv::raftstore::system::{Job, ManualStore, OpenRound, RaftRouter, StoreBuilder};
use kv::raftstore::{INIT_EPOCH_CONF_VER, INIT_EPOCH_VERSION, Result};
use kv::service::KvService;
use kv::snap::{SnapReceiver, SnapSender};
use kv::storage::raft::RaftStorage;
use proto::metapb::{Peer, Region, RegionEpoch};
use verdict::Knobs;

use super::event::{Duty, Event};
use super::limits;
use super::machine::Machine;
use super::seam::Seam;
use crate::config::course_config;
use crate::disk::{Disk, Gate, OpenGate, SimEngine};
use crate::files::{Directory, SimFiles};

/// The region that all stores hold.
pub const REGION: u64 = 7;
const CLUSTER: u64 = 42;

/// A store through all its lives.
pub struct Store {
    /// Its id.
    pub id: u64,
    /// None while it is down.
    pub machine: Option<Machine>,
    /// What is left of its databases; none while it runs.
    pub disks: Option<Disks>,
    /// Its snapshot files.
    pub directory: Directory,
    /// How often it was started.
    pub life: u64,
    /// How many pauses hold it at the moment.
    pub paused: u32,
    /// What came up while it was paused.
    pub backlog: Vec<Event>,
    /// How many clogs hold its messages back at the moment.
    pub clogs: u32,
    /// Slots of the messages that are held back.
    pub clogged: Vec<usize>,
    /// What it is about to do.
    pub due: [bool; Duty::ALL.len()],
    /// For how long it will be down when its fuse has burnt down, or its disk has failed.
    pub down_ms: u64,
    /// Length of its ticks.
    pub tick_us: u64,
    /// Its clock runs as if its ticks were always so long.
    pub clock_us: u64,
    /// Work done since something last came in from outside or was applied.
    pub busy_rounds: u32,
    /// What it had applied then.
    pub applied: u64,
    /// Draws made for its duties.
    pub draws: u64,
    /// What a round writes takes so long to be written.
    pub slow_write_us: u64,
    /// A round of applying waits so long.
    pub slow_apply_us: u64,
    /// When snapshots were sent to it.
    pub snapshots: Vec<u64>,
    /// When it last stopped by itself.
    pub stopped_at: Option<u64>,
    /// It never starts again.
    pub is_lost: bool,
}

/// The two disks of a store.
#[derive(Default)]
pub struct Disks {
    /// Of raftdb.
    pub raft: Disk,
    /// Of kvdb.
    pub kv: Disk,
}

/// A process that runs a store.
pub struct Running {
    /// The store itself.
    pub store: ManualStore,
    /// Its mailboxes.
    pub router: RaftRouter,
    /// Its request handlers.
    pub service: KvService,
    /// Its clock.
    pub clock: Arc<ManualClock>,
    /// Snapshots that it sends, by the number of their transfer.
    pub sending: BTreeMap<usize, SnapSender>,
    /// Those that it receives.
    pub receiving: BTreeMap<usize, SnapReceiver>,
}

/// The first region of a cluster with so many stores. A peer's id is never that of its store.
pub fn first_region(stores: u64) -> Region {
    Region {
        id: REGION,
        region_epoch: Some(RegionEpoch { conf_ver: INIT_EPOCH_CONF_VER, version: INIT_EPOCH_VERSION }),
        peers: (1..=stores).map(|store_id| Peer::voter(peer_of(store_id), store_id)).collect(),
        ..Region::default()
    }
}

/// Id of the peer that a store has.
pub fn peer_of(store: u64) -> u64 {
    store + 100
}

impl Disks {
    /// The disks of a store that has joined the cluster, and has never run. It has the first region if it is a member.
    pub fn new(store: u64, region: &Region) -> Disks {
        let disks = if region.peers.iter().any(|peer| peer.store_id == store) {
            Disks::default().bootstrap(store, region, Arc::new(OpenGate))
        } else {
            Disks::default().join(store)
        };
        disks.expect("the disks are empty and sound")
    }

    /// Has a store join the cluster, without any region.
    fn join(self, store: u64) -> Result<Disks> {
        let [raft, kv] = [self.raft, self.kv].map(|disk| Arc::new(SimEngine::open(disk, Arc::new(OpenGate))));
        bootstrap_store(&Engines { raft: raft.clone(), kv: kv.clone() }, CLUSTER, store)?;
        Ok(Disks { raft: raft.disk(), kv: kv.disk() })
    }

    /// Has a store join the cluster, or do so again.
    ///
    /// # Errors
    /// The store's.
    pub fn bootstrap(self, store: u64, region: &Region, gate: Arc<dyn Gate>) -> Result<Disks> {
        let [raft, kv] = [self.raft, self.kv].map(|disk| Arc::new(SimEngine::open(disk, gate.clone())));
        let engines = Engines { raft: raft.clone(), kv: kv.clone() };
        bootstrap_store(&engines, CLUSTER, store)?;
        prepare_bootstrap(&engines, region)?;
        clear_prepare_bootstrap(&engines)?;
        Ok(Disks { raft: raft.disk(), kv: kv.disk() })
    }
}

impl Store {
    /// A store that has never run.
    pub fn new(id: u64, disks: Disks, tick_us: u64) -> Store {
        Store {
            id,
            machine: None,
            disks: Some(disks),
            directory: Directory::default(),
            life: 0,
            paused: 0,
            backlog: Vec::new(),
            clogs: 0,
            clogged: Vec::new(),
            due: [false; Duty::ALL.len()],
            down_ms: 0,
            tick_us,
            clock_us: tick_us,
            busy_rounds: 0,
            applied: 0,
            draws: 0,
            slow_write_us: 0,
            slow_apply_us: 0,
            snapshots: Vec::new(),
            stopped_at: None,
            is_lost: false,
        }
    }

    /// Whether its process runs, paused or not.
    pub fn is_up(&self) -> bool {
        self.machine.is_some()
    }
}

/// How a store is run, in all of its lives.
#[derive(Clone, Copy, Debug)]
pub struct Mode {
    /// Reads under a lease are served beside the peers.
    pub reads_beside: bool,
    /// There is a scheduler to ask.
    pub has_scheduler: bool,
}

/// Commands pass the seam on their way from the storage layer to the raftstore.
struct WatchedCommands {
    seam: Seam,
    commands: Box<dyn Commands>,
}

impl Commands for WatchedCommands {
    fn send_command(&self, command: RaftCommand) {
        self.commands.send_command(self.seam.watch(command));
    }

    fn writable_region(&self, region_id: u64, epoch: Option<RegionEpoch>) -> Result<Option<Arc<Region>>> {
        self.commands.writable_region(region_id, epoch)
    }
}

impl Running {
    /// Starts a store from its disks.
    ///
    /// # Errors
    /// The store's, with which it refuses to start.
    pub fn start(
        store: u64,
        engines: Engines,
        directory: &Directory,
        seam: &Seam,
        (config, mode): (RaftStoreConfig, Mode),
        clock: Arc<ManualClock>,
    ) -> Result<Box<Running>> {
        let placement: Arc<dyn Placement> =
            if mode.has_scheduler { Arc::new(seam.clone()) } else { Arc::new(NoPlacement) };
        let store = StoreBuilder {
            config,
            store: proto::metapb::Store { id: store, ..proto::metapb::Store::default() },
            engines,
            snap_files: Arc::new(SimFiles::open(directory.clone(), Arc::new(seam.clone()))),
            transport: Arc::new(seam.clone()),
            placement,
            clock: clock.clone(),
            observer: Arc::new(seam.clone()),
        };
        let store = store.start_manual()?;
        let router = store.router();
        let commands: Box<dyn Commands> =
            if mode.reads_beside { Box::new(store.local_reader()) } else { Box::new(router.clone()) };
        let commands = WatchedCommands { seam: seam.clone(), commands };
        let service = KvService::new(Arc::new(RaftStorage::new(Arc::new(commands))));
        Ok(Box::new(Running {
            store,
            router,
            service,
            clock,
            sending: BTreeMap::new(),
            receiving: BTreeMap::new(),
        }))
    }

    /// Does some of a duty, if there is anything to do; of a round, the first half. With many state machines ready, `choose` may leave some out.
    pub fn begin(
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

/// The configuration of a store in one life.
pub fn config(knobs: &Knobs, seed: u64) -> RaftStoreConfig {
    let store = &knobs.store;
    let compacts = store.log_gc_ticks > 0;
    let pollers = store.beyond.pollers.max(1) as usize;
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
            0 => ReadMode::Log,
            1 => ReadMode::Index,
            _ => ReadMode::Lease,
        },
        messages_per_round: store.messages_per_round.max(1) as usize,
        batch_size_max: store.batch_size_max.max(1) as usize,
        store_pool_size: pollers,
        apply_pool_size: pollers,
        seed,
        ..course_config()
    };
    for (name, value) in &store.beyond.limits {
        limits::set(&mut config, name, *value);
    }
    config
}
