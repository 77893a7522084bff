//! Runs one test case. It connects real stores to the scheduler's logic, injects the case's fault, writes to
//! every region, and records each region's writes, leaders and members.

use std::collections::{BTreeMap, BTreeSet};

use kv::config::{RaftStoreConfig, ReadMode};
use kv::raftstore::command::{AdminCommand, ChangePeer};
use kv::raftstore::context::PeerStatus;
use kv::raftstore::disk::usage_with_merges;
use kv::snap::SnapFiles;
use kv::storage::Storage;
use proto::metapb::{Region, Store};
use proto::pdpb::StoreStats;
use scheduler::cluster::ClusterConfig;
use scheduler::operator::Instruction;
use scheduler::placement::Options;
use scheduler::regions::RegionInfo;

use super::cases::{Case, Condition, Decision, Onset};
use crate::raftstore::common::{Cluster, REGION, Slot, config, put, slot};

/// The number of regions. Their ids start at 1.
pub const REGIONS: u64 = 6;
/// The length of a tick in milliseconds. An election timeout has ten ticks.
const TICK_MS: u64 = 100;
/// The ticks between two heartbeats to the scheduler, from a store or from a region that has not changed.
const HEARTBEAT_TICKS: u64 = 5;
/// The number of ticks that an [`Onset::LongBefore`] test case waits between injecting a fault into a store
/// and telling the scheduler to move leaders or replicas.
const LONG_BEFORE_TICKS: u64 = 35;
/// The ticks for which a test case keeps running after it has told the scheduler to move leaders or replicas.
const RUN_TICKS: u64 = 170;
/// The number of ticks for which the test stops a store from applying log entries. This simulates a store
/// that lags behind ([`Condition::CatchingUp`]).
pub const CATCH_UP_TICKS: u64 = 60;
/// The ticks from the start of a graceful shutdown to the exit.
const SHUTDOWN_TICKS: u64 = 4;
const DISK_BYTES: u64 = 1 << 30;
const RESERVE_BYTES: u64 = 1 << 20;

/// The acknowledged writes, the leaders and the memberships of one region during a test case.
#[derive(Debug, Default)]
pub struct History {
    /// The ticks at which a write was acknowledged.
    pub writes: Vec<u64>,
    /// Each leader's store, with the tick at which it took over.
    pub leaders: Vec<(u64, u64)>,
    /// The region's membership history. Each element holds the tick at which the leader first had a new
    /// member list, and the region's metadata with that list.
    pub members: Vec<(u64, Region)>,
}

/// A test cluster with its scheduler, and the record of each region's writes, leaders and members.
pub struct World {
    case: Case,
    cluster: Cluster,
    pub scheduler: scheduler::Cluster,
    /// The current tick.
    pub now: u64,
    /// The tick at which the test injected a fault into one store, or `None` if it has not done so yet.
    pub faulty_since: Option<u64>,
    /// The recorded writes, leaders and members of each region, by region id.
    pub histories: BTreeMap<u64, History>,
    /// By region id, the cell that will receive the result of the region's write in flight, if it has one.
    writes: BTreeMap<u64, Slot<kv::storage::Result<()>>>,
    /// The regions whose leader or members have changed in this tick.
    changed: BTreeSet<u64>,
}

impl World {
    /// Runs `case`: starts a cluster, injects the fault, triggers the scheduling action, and ticks for a
    /// fixed time. Returns the cluster with its recorded history.
    pub fn run(case: Case) -> World {
        let mut world = World::new(case);
        (0..2 * HEARTBEAT_TICKS).for_each(|_| world.tick());
        if case.onset != Onset::During {
            world.inject_fault();
        }
        if case.onset == Onset::LongBefore {
            (0..LONG_BEFORE_TICKS).for_each(|_| world.tick());
        }
        world.start_scheduling();
        for _ in 0..RUN_TICKS {
            world.tick();
            if world.faulty_since.is_none() && world.scheduler.placement().operators().next().is_some() {
                world.inject_fault();
            }
        }
        world
    }

    fn new(case: Case) -> World {
        let (replicas, stores) = match case.decision {
            Decision::Transfer => (3, 3),
            Decision::Remove => (4, 5),
            Decision::Add | Decision::Drain | Decision::Balance => (3, 5),
        };
        let config = RaftStoreConfig {
            raft_base_tick_ms: TICK_MS,
            disk_reserve_bytes: RESERVE_BYTES,
            peer_down_ticks: 40,
            raft_log_gc_ticks: 20,
            ..config(ReadMode::Index)
        };
        let mut cluster = Cluster::new(replicas, config);
        (replicas + 1..=stores).for_each(|id| cluster.add_store(id));
        cluster.nodes.values().for_each(|node| node.files.set_free_bytes(Some(DISK_BYTES)));
        for id in (2..=REGIONS).rev() {
            cluster.split(REGION, &id.to_string(), id, false).unwrap();
        }
        for id in 1..=REGIONS {
            let store_id = if case.decision == Decision::Transfer { 1 } else { 1 + id % 3 };
            let to = *cluster.region(id).peers.iter().find(|peer| peer.store_id == store_id).unwrap();
            cluster.admin(id, AdminCommand::TransferLeader { to }).unwrap();
            cluster.until("the first leader is in place", |cluster| cluster.leader_of(id) == Some(store_id));
        }
        let mut scheduler =
            scheduler::Cluster::new(ClusterConfig { cluster_id: 1, replicas: replicas as usize });
        // The ids of the first regions and peers were chosen above.
        (0..1000).for_each(|_| _ = scheduler.alloc_id());
        for id in 1..=stores {
            scheduler
                .put_store(Store { id, address: format!("store{id}"), ..Store::default() }, 0, 1)
                .unwrap();
        }
        scheduler.set_options(Options {
            balances_regions: false,
            balances_leaders: case.decision != Decision::Transfer,
            disconnected_ms: 25 * TICK_MS,
            down_ms: 80 * TICK_MS,
            balance_ms: 2 * TICK_MS,
            ..Options::default()
        });
        let (histories, writes, changed) = Default::default();
        World { case, cluster, scheduler, now: 0, faulty_since: None, histories, writes, changed }
    }

    fn start_scheduling(&mut self) {
        match self.case.decision {
            Decision::Transfer => self.scheduler.override_option("balance-leader", Some(1)),
            Decision::Add => self.scheduler.override_option("replicas", Some(4)),
            Decision::Remove => self.scheduler.override_option("replicas", Some(3)),
            Decision::Drain => self.scheduler.decommission(3),
            Decision::Balance => self.scheduler.override_option("balance-region", Some(1)),
        }
        .unwrap();
    }

    fn inject_fault(&mut self) {
        let (id, cluster) = (self.case.faulty_store, &mut self.cluster);
        self.faulty_since = Some(self.now);
        match self.case.condition {
            Condition::Dead => cluster.stop(id),
            Condition::Frozen => {
                cluster.drops_silently = true;
                cluster.stop(id);
            }
            Condition::Stopping => {
                cluster.nodes[&id].store.as_ref().unwrap().stats().set_stopping();
                self.send_store_heartbeat(id);
            }
            Condition::JustRestarted | Condition::CatchingUp => {
                cluster.restart(id);
                if self.case.condition == Condition::CatchingUp {
                    cluster.apply_paused.insert(id);
                }
                self.send_store_heartbeat(id);
            }
            Condition::Slow => _ = cluster.delays.insert(id, 5),
            Condition::NearlyFull => cluster.nodes[&id].files.set_free_bytes(Some(RESERVE_BYTES * 3 / 4)),
            Condition::Full => cluster.nodes[&id].files.set_free_bytes(Some(RESERVE_BYTES / 4)),
        }
    }

    /// Updates the faulty store for the current tick. Only two kinds of fault need this:
    ///
    /// - A store that is shutting down transfers its leaderships, and exits after `SHUTDOWN_TICKS`.
    /// - A store that lags behind starts to apply its log again after `CATCH_UP_TICKS`.
    fn advance_condition(&mut self) {
        let Some(age) = self.faulty_since.map(|since| self.now - since) else { return };
        match (self.case.condition, &self.cluster.nodes[&self.case.faulty_store].store) {
            (Condition::Stopping, _) if age == SHUTDOWN_TICKS => self.cluster.stop(self.case.faulty_store),
            (Condition::Stopping, Some(store)) => store.router().transfer_leaders_for_shutdown(),
            (Condition::CatchingUp, _) if age == CATCH_UP_TICKS => self.cluster.apply_paused.clear(),
            _ => {}
        }
    }

    fn tick(&mut self) {
        self.now += 1;
        self.advance_condition();
        self.cluster.tick();
        (1..=REGIONS).for_each(|id| self.start_write(id));
        self.cluster.settle();
        (1..=REGIONS).for_each(|id| self.observe(id));
        for id in self.cluster.nodes.keys().copied().collect::<Vec<u64>>() {
            if (self.now + id).is_multiple_of(HEARTBEAT_TICKS) {
                self.send_store_heartbeat(id);
            }
        }
        self.scheduler.balance(self.now * TICK_MS);
        for id in 1..=REGIONS {
            if self.changed.remove(&id) || (self.now + id).is_multiple_of(HEARTBEAT_TICKS) {
                self.send_region_heartbeat(id);
            }
        }
        self.scheduler.take_changes();
        self.cluster.settle();
        (1..=REGIONS).for_each(|id| self.observe(id));
    }

    fn leader(&self, region_id: u64) -> Option<PeerStatus> {
        self.cluster.status_of(self.cluster.leader_of(region_id)?, region_id)
    }

    /// Sends a write to the region's leader, at every other tick, unless one is in flight.
    fn start_write(&mut self, id: u64) {
        let is_due = self.now.is_multiple_of(2) && !self.writes.contains_key(&id);
        let Some(leader) = self.leader(id).filter(|_| is_due) else { return };
        let (store_id, (slot, callback)) = (leader.peer.store_id, slot());
        let context = self.cluster.context_of(store_id, &leader.region);
        let write = vec![put(&id.to_string(), "value")];
        self.cluster.storage(store_id).async_write(&context, 0, write, Box::new(callback));
        self.writes.insert(id, slot);
    }

    /// Updates the recorded history of the region `id` after a tick. Records whether the test's pending write
    /// to the region has succeeded, and any change of the region's leader or members.
    fn observe(&mut self, id: u64) {
        let leader = self.leader(id);
        let history = self.histories.entry(id).or_default();
        if let Some(result) = self.writes.get(&id).and_then(|slot| slot.lock().unwrap().take()) {
            history.writes.extend(result.is_ok().then_some(self.now));
            self.writes.remove(&id);
        }
        let Some(leader) = leader else { return };
        if history.leaders.last().is_none_or(|(_, store_id)| *store_id != leader.peer.store_id) {
            history.leaders.push((self.now, leader.peer.store_id));
            self.changed.insert(id);
        }
        let conf_ver = |region: &Region| region.region_epoch.unwrap().conf_ver;
        if history.members.last().is_none_or(|(_, known)| conf_ver(known) < conf_ver(&leader.region)) {
            history.members.push((self.now, Region::clone(&leader.region)));
            self.changed.insert(id);
        }
    }

    fn send_store_heartbeat(&mut self, store_id: u64) {
        let node = &self.cluster.nodes[&store_id];
        let Some(store) = &node.store else { return };
        let available = node.files.free_bytes().unwrap();
        let has_restarted = store_id == self.case.faulty_store
            && self.faulty_since.is_some()
            && matches!(self.case.condition, Condition::JustRestarted | Condition::CatchingUp);
        let stats = StoreStats {
            store_id,
            capacity: DISK_BYTES,
            available,
            start_time: has_restarted.into(),
            is_stopping: store.stats().is_stopping(),
            disk_usage: usage_with_merges(available, RESERVE_BYTES, 0).into(),
            reserve_bytes: RESERVE_BYTES,
            ..StoreStats::default()
        };
        // A store that has been drained is a tombstone, and its heartbeats are rejected.
        drop(self.scheduler.store_heartbeat(stats, self.now * TICK_MS));
    }

    /// Sends the heartbeat of a region's leader, and passes the scheduler's instruction on to that leader.
    fn send_region_heartbeat(&mut self, id: u64) {
        let Some(leader) = self.leader(id) else { return };
        let info = RegionInfo {
            region: Region::clone(&leader.region),
            leader: Some(leader.peer),
            term: leader.raft.term,
            pending: leader.pending,
            down: leader.down,
            bytes: leader.approximate_bytes,
        };
        if self.scheduler.region_heartbeat(info).is_err() {
            return;
        }
        let admin = match self.scheduler.instruct(id, self.now * TICK_MS) {
            None => return,
            Some(Instruction::TransferLeader(to)) => AdminCommand::TransferLeader { to },
            Some(Instruction::ChangePeer(change_type, peer)) => {
                AdminCommand::ChangePeer(ChangePeer { change_type, peer })
            }
        };
        self.cluster.admin_at(leader.peer.store_id, &leader.region, admin);
    }
}
