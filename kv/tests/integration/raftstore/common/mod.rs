//! A test cluster in one process: real stores on in-memory engines, which the test steps manually and
//! connects through message queues.

pub mod apply;
pub mod regions;
pub mod traced;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use kv::clock::{ManualClock, Micros};
use kv::config::{RaftStoreConfig, ReadMode};
use kv::engine::{Cf, Engines, MemEngine};
use kv::raftstore::bootstrap::{bootstrap_region, bootstrap_store};
use kv::raftstore::command::Command;
use kv::raftstore::context::{Commands, NoPlacement, Observer, PeerStatus, Placement, StoreEvent, Transport};
use kv::raftstore::msg::{Callback, CmdResult, Dropped, RaftCommand};
use kv::raftstore::peer_message::PeerMessage;
use kv::raftstore::system::{Job, ManualStore, StoreBuilder};
use kv::snap::{MemFiles, SnapKey};
use kv::storage::raft::RaftStorage;
use kv::storage::{Modify, Reader, Storage};
use proto::kvrpcpb::Context;
use proto::metapb::{Peer, Region, RegionEpoch, Store};
use proto::raft_cmdpb::{RaftCmdRequest, RaftCmdResponse};
use proto::raft_serverpb::RaftMessage;
use raft::SnapshotStatus;

pub const REGION: u64 = 1;
/// The maximum number of steps after which the test cluster, or a single store, must be idle. In a step, a
/// store runs one of its pending jobs.
const ROUNDS_MAX: usize = 20_000;

/// The test network, which holds the messages that were sent but are not delivered yet.
#[derive(Default)]
pub struct Network {
    waiting: Mutex<Vec<RaftMessage>>,
    /// The log in which each sent message is recorded.
    pub log: traced::Log,
    /// An optional hook that sees each message before it is queued.
    pub watch: Mutex<Option<Watch>>,
}

/// A hook that sees each Raft message before the test network queues it ([`Network::watch`]).
pub type Watch = Box<dyn FnMut(&RaftMessage) + Send>;

impl Transport for Network {
    fn send(&self, message: RaftMessage) {
        self.log.add(message.from_peer.unwrap().store_id, "send");
        if let Some(watch) = &mut *self.watch.lock().unwrap() {
            watch(&message);
        }
        self.waiting.lock().unwrap().push(message);
    }
}

/// An observer that records a store's events and the latest status of its peers.
#[derive(Default)]
pub struct Recorder {
    pub events: Mutex<Vec<StoreEvent>>,
    /// The latest status of each peer, by region id.
    pub peers: Mutex<BTreeMap<u64, PeerStatus>>,
}

impl Observer for Recorder {
    fn on_event(&self, event: StoreEvent) {
        if let StoreEvent::PeerDestroyed { region_id, .. } = event {
            self.peers.lock().unwrap().remove(&region_id);
        }
        self.events.lock().unwrap().push(event);
    }

    fn on_peer(&self, status: PeerStatus) {
        self.peers.lock().unwrap().insert(status.region.id, status);
    }
}

/// A mock scheduler that records the peers that ask whether they are still members, and never responds.
#[derive(Default)]
pub struct RecordingScheduler(pub Mutex<Vec<Peer>>);

impl Placement for RecordingScheduler {
    fn ask_split(&self, _: Arc<Region>, _: Peer, _: Vec<Bytes>) {}

    fn validate_peer(&self, _: Arc<Region>, peer: Peer) {
        self.0.lock().unwrap().push(peer);
    }

    fn shows_sizes(&self) -> bool {
        true
    }
}

pub struct Node {
    pub engines: Engines,
    pub files: MemFiles,
    pub observer: Arc<Recorder>,
    pub store: Option<ManualStore>,
}

/// A hook that restarts a store which has stopped after a fatal error. It takes the store's id, and returns
/// the engines to restart with.
pub type RestartHook = Box<dyn FnMut(u64) -> Engines>;

/// A cell that holds a callback's result once the callback has been invoked.
pub type Slot<T> = Arc<Mutex<Option<T>>>;

pub struct Cluster {
    pub nodes: BTreeMap<u64, Node>,
    pub network: Arc<Network>,
    pub clock: Arc<ManualClock>,
    pub config: RaftStoreConfig,
    now: u64,
    /// The stores that are partitioned from all other stores.
    pub partitioned: BTreeSet<u64>,
    /// Whether a message to a partitioned store is dropped silently. If `false`, the sender is told that the
    /// store is unreachable.
    pub drops_silently: bool,
    pub snapshots_delivered: usize,
    /// The stores that do not apply committed entries, because the test does not run their apply pollers.
    pub apply_paused: BTreeSet<u64>,
    /// The stores that get their ticks from `RaftRouter::tick_bounded`, as in a server.
    pub bounded_ticks: BTreeSet<u64>,
    /// The stores that are paused completely.
    pub paused: BTreeSet<u64>,
    /// The stores whose snapshot workers do not run.
    pub makes_no_snapshots: BTreeSet<u64>,
    /// If set, a store that has stopped after a fatal error is restarted on the engines that this hook
    /// returns.
    pub restart_hook: Option<RestartHook>,
    /// The stand-in for the scheduler in this test cluster. Each store receives it at startup, and sends its
    /// scheduler requests to it.
    pub placement: Arc<dyn Placement>,
    /// The number of upcoming snapshot transfers in which a bit of the file is flipped.
    pub snapshots_to_corrupt: usize,
    /// By store id: the number of ticks by which messages to that store are delayed.
    pub delays: BTreeMap<u64, u64>,
    /// The delayed messages, each with the time at which it is due.
    delayed: Vec<(u64, RaftMessage)>,
}

/// Returns a configuration with small timeouts and limits, so that tests reach them quickly. Regions do not
/// hibernate.
pub fn config(read_mode: ReadMode) -> RaftStoreConfig {
    RaftStoreConfig {
        raft_base_tick_ms: 10,
        raft_log_gc_ticks: 5,
        raft_log_gc_threshold: 10,
        hibernate_ticks: 0,
        read_mode,
        seed: 7,
        ..RaftStoreConfig::default()
    }
}

/// Returns the cluster's first region, which has a peer on each of the initial stores.
pub fn first_region(stores: u64) -> Region {
    let epoch = RegionEpoch { conf_ver: 1, version: 1 };
    let peers = (1..=stores).map(|store_id| Peer::voter(store_id * 10, store_id)).collect();
    Region { id: REGION, region_epoch: Some(epoch), peers, ..Region::default() }
}

/// Returns a pair of empty in-memory databases.
pub fn memory() -> Engines {
    Engines { raft: Arc::new(MemEngine::new()), kv: Arc::new(MemEngine::new()) }
}

impl Cluster {
    pub fn new(stores: u64, config: RaftStoreConfig) -> Cluster {
        Cluster::on(stores, config, Arc::default(), |_| memory())
    }

    /// Creates a cluster, elects a leader, and sets the key `a` to 1. Returns the cluster and the leader's
    /// store.
    pub fn with_data(stores: u64, config: RaftStoreConfig) -> (Cluster, u64) {
        let mut cluster = Cluster::new(stores, config);
        let leader = cluster.elect();
        cluster.must_put(leader, "a", "1");
        (cluster, leader)
    }

    /// Creates and starts a cluster of `stores` stores that send their messages over `network`.
    /// `engines` takes a store's id, and returns the databases for that store.
    pub fn on(
        stores: u64,
        config: RaftStoreConfig,
        network: Arc<Network>,
        mut engines: impl FnMut(u64) -> Engines,
    ) -> Cluster {
        let mut cluster = Cluster {
            nodes: BTreeMap::new(),
            network,
            clock: Arc::default(),
            config,
            now: 0,
            partitioned: BTreeSet::new(),
            drops_silently: false,
            snapshots_delivered: 0,
            apply_paused: BTreeSet::new(),
            bounded_ticks: BTreeSet::new(),
            paused: BTreeSet::new(),
            makes_no_snapshots: BTreeSet::new(),
            placement: Arc::new(NoPlacement),
            restart_hook: None,
            snapshots_to_corrupt: 0,
            delays: BTreeMap::new(),
            delayed: Vec::new(),
        };
        for id in 1..=stores {
            let engines = engines(id);
            bootstrap_store(&engines, 1, id).unwrap();
            bootstrap_region(&engines, &first_region(stores)).unwrap();
            let node = Node { engines, files: MemFiles::default(), observer: Arc::default(), store: None };
            cluster.nodes.insert(id, node);
            cluster.start(id);
        }
        cluster
    }

    pub fn start(&mut self, id: u64) {
        let node = self.nodes.get_mut(&id).unwrap();
        node.observer.peers.lock().unwrap().clear();
        let builder = StoreBuilder {
            config: self.config.clone(),
            store: Store { id, ..Store::default() },
            engines: node.engines.clone(),
            snap_files: Arc::new(node.files.clone()),
            transport: self.network.clone(),
            placement: self.placement.clone(),
            clock: self.clock.clone(),
            observer: node.observer.clone(),
        };
        node.store = Some(builder.start_manual().unwrap());
    }

    /// Adds a store without any region.
    pub fn add_store(&mut self, id: u64) {
        self.add_store_on(id, memory());
    }

    /// Adds a store without any region, on the given engines.
    pub fn add_store_on(&mut self, id: u64, engines: Engines) {
        bootstrap_store(&engines, 1, id).unwrap();
        let node = Node { engines, files: MemFiles::default(), observer: Arc::default(), store: None };
        self.nodes.insert(id, node);
        self.start(id);
    }

    pub fn stop(&mut self, id: u64) {
        self.nodes.get_mut(&id).unwrap().store = None;
    }

    pub fn restart(&mut self, id: u64) {
        self.stop(id);
        self.start(id);
    }

    /// Runs the cluster without ticks until it is idle.
    pub fn settle(&mut self) {
        for _ in 0..ROUNDS_MAX {
            if !self.step() {
                return;
            }
        }
        panic!("the stores never come to rest");
    }

    /// Lets each store run one of its pending jobs, and delivers the messages that are due. Returns `false`
    /// if there was nothing to do.
    pub fn step(&mut self) -> bool {
        let mut busy = false;
        for (id, node) in &mut self.nodes {
            let Some(store) = &mut node.store else { continue };
            let (is_apply_paused, is_paused) = (self.apply_paused.contains(id), self.paused.contains(id));
            let skips_snapshots = self.makes_no_snapshots.contains(id);
            let may_run = |job: &Job| match job {
                Job::Apply(_) => !is_apply_paused && !is_paused,
                Job::Snapshot => !skips_snapshots && !is_paused,
                _ => !is_paused,
            };
            if let Some(job) = store.jobs().into_iter().find(may_run) {
                store.run(&job);
                busy = true;
            }
        }
        for message in std::mem::take(&mut *self.network.waiting.lock().unwrap()) {
            let ticks = self.delays.get(&message.to_peer.unwrap().store_id).copied().unwrap_or_default();
            self.delayed.push((self.now + ticks * self.config.raft_base_tick_ms * 1000, message));
        }
        let due: Vec<_> = self.delayed.extract_if(.., |(at, _)| *at <= self.now).collect();
        busy |= !due.is_empty();
        due.into_iter().for_each(|(_, message)| self.deliver(message));
        busy
    }

    fn deliver(&mut self, message: RaftMessage) {
        let (from, to) = (message.from_peer.unwrap(), message.to_peer.unwrap());
        let region_id = message.region_id;
        let is_partitioned =
            self.partitioned.contains(&from.store_id) || self.partitioned.contains(&to.store_id);
        let is_reachable = !is_partitioned && self.nodes[&to.store_id].store.is_some();
        let snapshot = message.message.as_ref().and_then(|inner| inner.snapshot.clone());
        if let Some(snapshot) = snapshot {
            let status = if is_reachable && self.transfer_snapshot_file(from.store_id, to.store_id, &snapshot)
            {
                self.snapshots_delivered += 1;
                self.send_to_router(message);
                SnapshotStatus::Finish
            } else {
                SnapshotStatus::Failure
            };
            if let Some(sender) = &self.nodes[&from.store_id].store {
                sender.router().report_snapshot(region_id, to.id, status);
            }
        } else if is_reachable {
            self.send_to_router(message);
        } else if let Some(sender) = &self.nodes[&from.store_id].store
            && !self.drops_silently
        {
            sender.router().report_unreachable(region_id, to.id);
        }
    }

    fn send_to_router(&self, message: RaftMessage) {
        let to = message.to_peer.unwrap().store_id;
        let message = PeerMessage::parse(message, to).unwrap();
        self.nodes[&to].store.as_ref().unwrap().router().send_raft_message(message);
    }

    fn transfer_snapshot_file(&mut self, from: u64, to: u64, snapshot: &proto::eraftpb::Snapshot) -> bool {
        let Some(sender) = &self.nodes[&from].store else { return false };
        let receiver = self.nodes[&to].store.as_ref().unwrap();
        let Ok(key) = SnapKey::of(snapshot) else { return false };
        let Ok(mut sending) = sender.snap_manager().open_for_sending(&key) else { return false };
        let Ok(mut receiving) = receiver.snap_manager().begin_receiving(snapshot) else { return false };
        let mut flip = u8::from(self.snapshots_to_corrupt > 0);
        self.snapshots_to_corrupt -= usize::from(flip);
        while let Some(chunk) = sending.next_chunk(64).unwrap() {
            let mut chunk = chunk.to_vec();
            chunk[0] ^= std::mem::take(&mut flip);
            receiving.append(&chunk).unwrap();
        }
        receiving.finish().is_ok()
    }

    /// Advances the logical clock of every store by one tick, and runs the cluster until it is idle.
    pub fn tick(&mut self) {
        self.tick_only();
        self.settle();
    }

    /// Calls [`Cluster::tick`] `count` times.
    pub fn ticks(&mut self, count: u64) {
        (0..count).for_each(|_| self.tick());
    }

    /// Advances the clock by `raft_base_tick_ms` and sends one tick to all stores, but does not let them
    /// handle it yet.
    pub fn tick_only(&mut self) {
        self.now += self.config.raft_base_tick_ms * 1000;
        self.clock.set(Micros(self.now));
        for (id, node) in &self.nodes {
            match &node.store {
                Some(store) if self.bounded_ticks.contains(id) => store.router().tick_bounded(2),
                Some(store) => store.router().tick(),
                None => {}
            }
        }
    }

    /// Advances the clock by `millis` milliseconds without sending ticks.
    pub fn advance_clock(&self, millis: u64) {
        self.clock.set(Micros(self.now + millis * 1000));
    }

    /// Ticks the cluster until `done` returns `true`. Panics with `description` if that takes too long.
    pub fn until(&mut self, description: &str, mut done: impl FnMut(&Cluster) -> bool) {
        for _ in 0..2000 {
            if done(self) {
                return;
            }
            self.tick();
            self.restart_stopped();
        }
        panic!("never: {description}");
    }

    /// Ticks the cluster until `slot` is filled, and takes its value. Panics with `description` if that takes
    /// too long.
    pub fn wait_for<T>(&mut self, description: &str, slot: &Slot<T>) -> T {
        self.until(description, |_| slot.lock().unwrap().is_some());
        take(slot)
    }

    fn restart_stopped(&mut self) {
        let Some(mut restart_hook) = self.restart_hook.take() else { return };
        let has_stopped = |node: &Node| node.store.as_ref().is_some_and(|store| store.is_stopped());
        let stopped: Vec<u64> =
            self.nodes.iter().filter(|(_, node)| has_stopped(node)).map(|(id, _)| *id).collect();
        for id in stopped {
            self.stop(id);
            self.nodes.get_mut(&id).unwrap().engines = restart_hook(id);
            self.start(id);
        }
        self.restart_hook = Some(restart_hook);
    }

    pub fn status(&self, id: u64) -> Option<PeerStatus> {
        self.status_of(id, REGION)
    }

    /// Returns the status of the region's peer on store `id`.
    pub fn status_of(&self, id: u64, region_id: u64) -> Option<PeerStatus> {
        let node = &self.nodes[&id];
        node.store.as_ref()?;
        node.observer.peers.lock().unwrap().get(&region_id).cloned()
    }

    /// Returns the index up to which store `id` has compacted the log of the first region.
    pub fn truncated(&self, id: u64) -> u64 {
        self.status(id).unwrap().apply_state.truncated_state.unwrap().index
    }

    /// Returns the id of the store that leads the first region, ignoring partitioned stores. If several peers
    /// consider themselves the leader, the one with the highest term counts.
    pub fn leader(&self) -> Option<u64> {
        self.leader_of(REGION)
    }

    pub fn elect(&mut self) -> u64 {
        self.elect_in(REGION)
    }

    pub fn context(&self, id: u64) -> Context {
        self.context_of(id, &first_region(self.nodes.len() as u64))
    }

    pub fn storage(&self, id: u64) -> RaftStorage {
        RaftStorage::new(Arc::new(self.nodes[&id].store.as_ref().unwrap().router()))
    }

    /// Starts a write on store `id`.
    pub fn write(&self, id: u64, modifies: Vec<Modify>) -> Slot<kv::storage::Result<()>> {
        let (slot, callback) = slot();
        self.storage(id).async_write(&self.context(id), 0, modifies, Box::new(callback));
        slot
    }

    pub fn put(&self, id: u64, key: &str, value: &str) -> Slot<kv::storage::Result<()>> {
        self.write(id, vec![put(key, value)])
    }

    /// Starts a read on store `id`.
    pub fn read(&self, id: u64) -> Slot<kv::storage::Result<Box<dyn Reader>>> {
        let (slot, callback) = slot();
        self.storage(id).async_snapshot(&self.context(id), Box::new(callback));
        slot
    }

    /// Writes a key through store `id`, and asserts that the write succeeds.
    pub fn must_put(&mut self, id: u64, key: &str, value: &str) {
        let slot = self.put(id, key, value);
        self.wait_for("the write is answered", &slot).unwrap();
    }

    /// Reads a key through store `id`, and asserts that the read succeeds.
    pub fn must_get(&mut self, id: u64, key: &str) -> Option<Bytes> {
        let slot = self.read(id);
        self.wait_for("the read is answered", &slot).unwrap().get_cf(Cf::Default, key.as_bytes()).unwrap()
    }

    /// Starts a read through the local reader of store `id`, which bypasses the peer if the leader has a
    /// lease.
    pub fn read_locally(&self, id: u64) -> Slot<kv::storage::Result<Box<dyn Reader>>> {
        let (slot, callback) = slot();
        let storage = RaftStorage::new(Arc::new(self.nodes[&id].store.as_ref().unwrap().local_reader()));
        storage.async_snapshot(&self.context(id), Box::new(callback));
        slot
    }

    /// Sends an arbitrary command to store `id`.
    pub fn command(&self, id: u64, request: RaftCmdRequest) -> Slot<Result<RaftCmdResponse, Dropped>> {
        let (slot, fill_slot) = slot();
        let callback = Callback::new(move |result: Result<CmdResult, Dropped>| {
            fill_slot(result.map(|result| result.response));
        });
        let command = RaftCommand { command: Command::parse(request).unwrap(), guard_term: 0, callback };
        self.nodes[&id].store.as_ref().unwrap().router().send_command(command);
        slot
    }

    /// Reads `key` directly from the kvdb of store `id`, bypassing Raft.
    pub fn on_disk(&self, id: u64, key: &str) -> Option<Bytes> {
        self.nodes[&id].engines.kv.get(Cf::Default, key.as_bytes()).unwrap()
    }

    /// Runs only store `id` until it is idle. The messages that it sends are not delivered.
    pub fn run_alone(&mut self, id: u64) {
        let store = self.nodes.get_mut(&id).unwrap().store.as_mut().unwrap();
        for _ in 0..ROUNDS_MAX {
            let Some(job) = store.jobs().first().cloned() else { return };
            store.run(&job);
        }
        panic!("store {id} never comes to rest");
    }

    /// Runs only the raft poller of store `id`, so that its peers handle messages and write their logs, but
    /// no entry is applied.
    pub fn run_raft(&mut self, id: u64) {
        let store = self.nodes.get_mut(&id).unwrap().store.as_mut().unwrap();
        for _ in 0..ROUNDS_MAX {
            let raft = store.jobs().into_iter().find(|job| matches!(job, Job::Raft(_)));
            let Some(job) = raft else { return };
            store.run(&job);
        }
        panic!("store {id} never comes to rest");
    }
}

pub fn put(key: &str, value: &str) -> Modify {
    let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    Modify::Put { cf: Cf::Default, key: bytes(key), value: bytes(value) }
}

pub fn delete(key: &str) -> Modify {
    Modify::Delete { cf: Cf::Default, key: Bytes::copy_from_slice(key.as_bytes()) }
}

/// Returns an empty cell for a result, and the callback that fills it.
pub fn slot<T: Send + 'static>() -> (Slot<T>, impl FnOnce(T) + Send + 'static) {
    let slot = Slot::default();
    let filled = slot.clone();
    let fill = move |value| {
        let before = filled.lock().unwrap().replace(value);
        assert!(before.is_none(), "answered twice");
    };
    (slot, fill)
}

/// Takes the value from `slot`, and panics if it is empty.
pub fn take<T>(slot: &Slot<T>) -> T {
    let value = slot.lock().unwrap().take();
    value.expect("there is no answer yet")
}
