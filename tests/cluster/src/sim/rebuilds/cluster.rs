//! The cluster of the simulation of rebuilds: stores, a lossy network, the real scheduler core, and a client
//! that checks its reads.

use std::collections::BTreeMap;
use std::sync::mpsc;

use bytes::Bytes;
use harness::rng::{self, Rng};
use kv::engine::Cf;
use kv::modify::Modify;
use kv::raftstore::command::{AdminCommand, ChangePeer, Command, CommandBody, Cut, ReadOp, Split};
use kv::raftstore::context::Commands as _;
use kv::raftstore::forced::Replicas;
use kv::raftstore::msg::{Callback, RaftCommand};
use kv::raftstore::peer_message::PeerMessage;
use kv::raftstore::system::ManualStore;
use kv::snap::SnapKey;
use proto::eraftpb::Snapshot;
use proto::metapb::{Peer, Region, Store};
use proto::pdpb::StoreStats;
use proto::raft_cmdpb::{RaftCmdResponse, RaftRequestHeader};
use proto::raft_serverpb::RaftMessage;
use raft::SnapshotStatus;
use scheduler::Cluster;
use scheduler::cluster::ClusterConfig;
use scheduler::operator::Instruction;
use scheduler::options::Options;
use scheduler::regions::RegionInfo;

use super::node::Node;

/// The keys that the client uses, and at which regions split.
pub const KEYS: [&str; 3] = ["a", "b", "c"];
/// The virtual time of one step, in milliseconds. Each step has one tick and one report of each store.
pub const STEP_MS: u64 = 1_000;
/// The number of steps after which a wait counts as a hang.
const STEPS_MAX: usize = 300;
const CONFIG: ClusterConfig = ClusterConfig { cluster_id: 42, replicas: 3 };

/// The scheduler's persisted key-value pairs.
type SchedulerDisk = BTreeMap<Vec<u8>, Vec<u8>>;

/// The state of one run.
pub struct SimCluster {
    pub rng: Rng,
    pub scheduler: Cluster,
    disk: SchedulerDisk,
    /// The time at which the scheduler last started.
    started_ms: u64,
    now_ms: u64,
    nodes: BTreeMap<u64, Node>,
    /// The number of writes so far. Each write stores its own number.
    writes: u64,
    /// The number of the last acknowledged write of each key.
    acknowledged: BTreeMap<&'static str, u64>,
}

/// Returns the header of a command to the peer `peer` of `region`.
pub fn header(region: &Region, peer: Peer) -> RaftRequestHeader {
    let (region_id, region_epoch) = (region.id, region.region_epoch);
    RaftRequestHeader { region_id, region_epoch, peer: Some(peer), ..RaftRequestHeader::default() }
}

fn options() -> Options {
    Options { balances_regions: false, balances_leaders: false, warm_up_ms: 0, ..Options::default() }
}

fn store(id: u64) -> Store {
    Store { id, address: format!("n{id}"), ..Store::default() }
}

impl SimCluster {
    /// Creates a cluster of the stores 1 to 3.
    pub fn new(seed: u64) -> SimCluster {
        let mut scheduler = Cluster::new(CONFIG);
        scheduler.set_options(options());
        (0..10).for_each(|_| _ = scheduler.alloc_id());
        (1..=3).for_each(|id| scheduler.put_store(store(id), 0, 1).unwrap());
        let region = scheduler.region_at(b"").unwrap().region.clone();
        SimCluster {
            rng: Rng::new(seed, rng::name("rebuilds")),
            scheduler,
            disk: SchedulerDisk::new(),
            started_ms: 0,
            now_ms: 0,
            nodes: (1..=3).map(|id| (id, Node::new(store(id), &region))).collect(),
            writes: 0,
            acknowledged: BTreeMap::new(),
        }
    }

    // ---- the administrator ----

    pub fn add_store(&mut self, id: u64) {
        self.scheduler.put_store(store(id), self.now_ms - self.started_ms, 1).unwrap();
        self.nodes.insert(id, Node::new(store(id), &Region::default()));
    }

    fn node(&mut self, id: u64) -> &mut Node {
        self.nodes.get_mut(&id).unwrap()
    }

    pub fn switch_off(&mut self, id: u64) {
        self.restart_store(id);
        self.node(id).reports_from_ms = None;
    }

    /// Lets the store reach the scheduler after `delay_ms`. A store that is down then tries to start.
    pub fn switch_on(&mut self, id: u64, delay_ms: u64) {
        self.node(id).reports_from_ms = Some(self.now_ms + delay_ms);
    }

    pub fn restart_store(&mut self, id: u64) {
        self.node(id).process = None;
    }

    /// Persists the scheduler's changes, and returns a copy of its disk.
    pub fn scheduler_disk(&mut self) -> SchedulerDisk {
        for change in self.scheduler.take_changes() {
            match change.value {
                Some(value) => self.disk.insert(change.key, value),
                None => self.disk.remove(&change.key),
            };
        }
        self.disk.clone()
    }

    pub fn restart_scheduler(&mut self) {
        let disk = self.scheduler_disk();
        self.start_scheduler(disk);
    }

    /// Starts the scheduler with `--rebuild`, on an `old_copy` of its disk or on an empty one.
    pub fn rebuild_scheduler(&mut self, old_copy: Option<SchedulerDisk>) {
        self.start_scheduler(old_copy.unwrap_or_default());
        self.scheduler.start_rebuild();
    }

    fn start_scheduler(&mut self, disk: SchedulerDisk) {
        self.scheduler = Cluster::load(disk.clone()).unwrap().unwrap_or_else(|| Cluster::rebuilt(CONFIG));
        self.scheduler.set_options(options());
        (self.disk, self.started_ms) = (disk, self.now_ms);
    }

    /// Returns the handle for a forced recovery of the store, if it runs.
    pub fn replicas(&self, id: u64) -> Option<Replicas> {
        let node = &self.nodes[&id];
        Some(Replicas::new(node.engines.clone(), node.process.as_ref()?.0.local_reader()))
    }

    /// Raises the scheduler's revision and the regions' epochs by random amounts.
    pub fn change_regions_and_options(&mut self) {
        for moves in 0..self.rng.pick(&[0, 2, 20]) {
            self.scheduler.override_option("moves-max", Some(moves + 1)).unwrap();
            self.scheduler_disk();
        }
        for _ in 0..self.rng.below(3) {
            let key = self.rng.pick(&KEYS);
            self.split(key);
        }
        self.step();
    }

    /// Tries to split a region at `key`.
    pub fn split(&mut self, key: &'static str) {
        let Some((region, leader)) = self.route(key).filter(|(region, _)| region.start_key != key) else {
            return;
        };
        if self.scheduler.check_ready(self.now_ms - self.started_ms).is_ok()
            && let Some(ids) = self.scheduler.ask_split(&region, 1).ok().and_then(|mut ids| ids.pop())
        {
            let cut = Cut { key: key.into(), region_id: ids.new_region_id, peer_ids: ids.new_peer_ids };
            let split = Split { cuts: vec![cut], right_derive: self.rng.one_in(2) };
            self.send(&region, leader, CommandBody::Admin(AdminCommand::Split(split)));
        }
    }

    /// Returns whether every key is in a region with three voters that have its data.
    pub fn is_replicated(&self) -> bool {
        let has_voters = |info: &RegionInfo| info.region.peers.iter().all(|peer| !peer.is_learner());
        KEYS.iter().all(|key| {
            self.scheduler.region_at(key.as_bytes()).is_ok_and(|info| info.is_well(3) && has_voters(info))
        })
    }

    // ---- time and the network ----

    /// Ticks every running store, and lets the stores report and send their heartbeats in a random order.
    pub fn step(&mut self) {
        self.now_ms += STEP_MS;
        self.nodes.values().flat_map(|node| &node.process).for_each(|(store, _)| store.router().tick());
        self.deliver_messages();
        let mut ids: Vec<u64> = self.nodes.keys().copied().collect();
        while !ids.is_empty() {
            let id = ids.swap_remove(self.rng.below(ids.len() as u64) as usize);
            self.contact_scheduler(id);
        }
    }

    pub fn wait_until(&mut self, description: &str, is_done: impl Fn(&SimCluster) -> bool) {
        for _ in 0..STEPS_MAX {
            if is_done(self) {
                return;
            }
            self.step();
        }
        panic!("timed out waiting until {description}");
    }

    fn contact_scheduler(&mut self, store_id: u64) {
        let (age_ms, seed) = (self.now_ms - self.started_ms, self.rng.below(u64::MAX));
        let node = self.nodes.get_mut(&store_id).unwrap();
        if node.reports_from_ms.is_none_or(|from_ms| from_ms > self.now_ms)
            || !node.report(&mut self.scheduler, age_ms, seed)
        {
            return;
        }
        let stats = StoreStats { store_id, capacity: 1 << 30, available: 1 << 30, ..StoreStats::default() };
        self.scheduler.store_heartbeat(stats, age_ms).unwrap();
        for peer in node.leaders() {
            let region = Region::clone(&peer.region);
            let (leader, term, pending) = (Some(peer.peer), peer.raft.term, peer.pending);
            let info = RegionInfo { region: region.clone(), leader, term, pending, ..RegionInfo::default() };
            if self.scheduler.region_heartbeat(info).is_ok()
                && let Some(Instruction::ChangePeer(change_type, member)) =
                    self.scheduler.instruct(region.id, age_ms)
            {
                let change = AdminCommand::ChangePeer(ChangePeer { change_type, peer: member });
                self.send(&region, peer.peer, CommandBody::Admin(change));
            }
        }
    }

    /// Runs the stores and delivers their messages until none is left.
    fn deliver_messages(&mut self) {
        loop {
            let messages: Vec<RaftMessage> = self.nodes.values_mut().flat_map(Node::work).collect();
            if messages.is_empty() {
                return;
            }
            messages.into_iter().for_each(|message| self.deliver(message));
        }
    }

    fn deliver(&mut self, message: RaftMessage) {
        let (from, to) = (message.from_peer.unwrap_or_default(), message.to_peer.unwrap_or_default());
        let Some((sender, _)) = &self.nodes[&from.store_id].process else { return };
        let node = &self.nodes[&to.store_id];
        let is_dropped = node.guard.tombstone_stores().contains(&from.store_id) || self.rng.one_in(50);
        let mut receiver = node.process.as_ref().map(|(store, _)| store).filter(|_| !is_dropped);
        if let Some(snapshot) = message.message.as_ref().and_then(|message| message.snapshot.as_ref()) {
            receiver = receiver.filter(|receiver| copy_snapshot(sender, receiver, snapshot).is_some());
            let status = if receiver.is_some() { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
            sender.router().report_snapshot(message.region_id, to.id, status);
        }
        if let Some(receiver) = receiver {
            receiver.router().send_raft_message(PeerMessage::parse(message, to.store_id).unwrap());
        }
    }

    // ---- the client ----

    fn route(&self, key: &str) -> Option<(Region, Peer)> {
        let info = self.scheduler.region_at(key.as_bytes()).ok()?;
        Some((info.region.clone(), info.leader?))
    }

    /// Sends a command, and returns the response if the command succeeds without any further tick.
    fn send(&mut self, region: &Region, leader: Peer, body: CommandBody) -> Option<RaftCmdResponse> {
        let (store, _) = self.nodes[&leader.store_id].process.as_ref()?;
        let (sender, receiver) = mpsc::channel();
        let callback = Callback::new(move |result| _ = sender.send(result.map(|result| result.response)));
        let command = Command::new(header(region, leader), body).unwrap();
        store.router().send_command(RaftCommand { command, guard_term: 0, callback });
        self.deliver_messages();
        let response = receiver.try_recv().ok()?.ok()?;
        response.header.as_ref().is_none_or(|header| header.error.is_none()).then_some(response)
    }

    /// Tries to write `key`, and returns whether the write was acknowledged.
    pub fn write(&mut self, key: &'static str) -> bool {
        let Some((region, leader)) = self.route(key) else { return false };
        self.writes += 1;
        let value = Bytes::from(self.writes.to_string());
        let put = Modify::Put { cf: Cf::Default, key: key.into(), value };
        let is_acknowledged = self.send(&region, leader, CommandBody::Write(vec![put])).is_some();
        self.acknowledged.extend(is_acknowledged.then_some((key, self.writes)));
        is_acknowledged
    }

    /// Tries to read `key`, and returns whether the read was served.
    ///
    /// # Errors
    /// The value is older than the last acknowledged write.
    pub fn read(&mut self, key: &'static str) -> Result<bool, String> {
        let get = CommandBody::Read(vec![ReadOp::Get { cf: Cf::Default, key: key.into() }]);
        let Some((region, leader)) = self.route(key) else { return Ok(false) };
        let Some(response) = self.send(&region, leader, get) else { return Ok(false) };
        let value = response.responses[0].get.clone().unwrap_or_default().value;
        let stored: u64 = String::from_utf8_lossy(&value).parse().unwrap_or_default();
        match self.acknowledged.get(key) {
            Some(last) if stored < *last => Err(format!(
                "store {} returns write {stored} of {key:?}, but write {last} was acknowledged",
                leader.store_id
            )),
            _ => Ok(true),
        }
    }

    /// Repeats `request` until it returns `true` or an error.
    pub fn retry(&mut self, request: impl Fn(&mut SimCluster) -> Result<bool, String>) -> Result<(), String> {
        for _ in 0..STEPS_MAX {
            if request(self)? {
                return Ok(());
            }
            self.step();
        }
        panic!("the cluster does not serve");
    }

    pub fn write_all_keys(&mut self) -> Result<(), String> {
        KEYS.into_iter().try_for_each(|key| self.retry(|cluster| Ok(cluster.write(key))))
    }

    /// Accepts the loss of the writes so far, which a forced recovery may discard.
    pub fn forget_acknowledged_writes(&mut self) {
        self.acknowledged.clear();
    }
}

/// Copies the file of `snapshot`. Returns `None` if that fails.
fn copy_snapshot(from: &ManualStore, to: &ManualStore, snapshot: &Snapshot) -> Option<()> {
    let mut sender = from.snap_manager().open_for_sending(&SnapKey::of(snapshot).ok()?).ok()?;
    // The receiver rejects a file that it already has.
    let Ok(mut receiver) = to.snap_manager().begin_receiving(snapshot) else { return Some(()) };
    while let Some(chunk) = sender.next_chunk(1 << 14).ok()? {
        receiver.append(&chunk).ok()?;
    }
    receiver.finish().ok().map(drop)
}
