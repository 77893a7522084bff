//! Tests how the scheduler distributes replicas and leaders across stores, in a simulated cluster without
//! Raft. Stores join, are decommissioned and die, and regions have uneven sizes. The simulated region leaders
//! carry out the scheduler's instructions, such as adding a peer, sometimes after a delay.
//!
//! `make placement` runs the simulation with 100 stores and 100,000 regions. The variables `STORES` and
//! `REGIONS` change these numbers.

use std::collections::{BTreeMap, BTreeSet};

use proto::disk_usage::DiskUsage;
use proto::eraftpb::ConfChangeType;
use proto::metapb::{Peer, Region, RegionEpoch, Store, StoreState};
use proto::pdpb::StoreStats;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use scheduler::Cluster;
use scheduler::cluster::ClusterConfig;
use scheduler::operator::Instruction;
use scheduler::placement::Options;
use scheduler::regions::RegionInfo;

const MIB: u64 = 1 << 20;
/// Time between two heartbeats of a store, in milliseconds.
const STORE_MS: u64 = 2000;
/// The time between two heartbeats of a region that is unchanged and has no operator, in milliseconds.
const REGION_MS: u64 = 10_000;
/// The maximum number of periodic heartbeats that all regions together send between two heartbeats of a
/// store. In a cluster with many regions, each region sends its heartbeat less often to stay within this
/// limit.
const HEARTBEATS_PER_ROUND_MAX: u64 = 100;
/// The time without a heartbeat after which a store's replicas are recreated, in milliseconds.
const DOWN_MS: u64 = 60_000;
/// The free space that each store tries to keep, in bytes.
const RESERVE_BYTES: u64 = 256 * MIB;
/// The delay, in milliseconds, between the removal of a replica and the freeing of its disk space.
const RECLAIM_MS: u64 = 60_000;

struct Simulation {
    cluster: Cluster,
    regions: BTreeMap<u64, RegionInfo>,
    dead: Vec<u64>,
    now_ms: u64,
    /// The number of peers that were added.
    added: usize,
    /// The region id and store id of each replica that has been removed since the set of stores last changed.
    /// Used to notice a region that moves back.
    left: BTreeSet<(u64, u64)>,
    /// The number of times that a region returned to a store that it had left.
    moves_back: usize,
    transfers: usize,
    /// The rate at which a new peer receives its data, in bytes per millisecond.
    copy_bytes_per_ms: u64,
    /// The simulated time, in milliseconds, at which each newly added peer will have finished copying its
    /// region's data, by peer id.
    copy_done_at_ms: BTreeMap<u64, u64>,
    /// The capacity in bytes of each store whose disk is not unlimited.
    disks: BTreeMap<u64, u64>,
    /// The removed replicas. Each is a store id, a size in bytes, and the time in milliseconds at which that
    /// disk space becomes free.
    garbage: Vec<(u64, u64, u64)>,
    rng: ChaCha8Rng,
}

impl Simulation {
    /// Creates an unbalanced cluster of `stores` stores and `regions` regions. All replicas are on the first
    /// three stores, and all leaders on the first.
    fn new(stores: u64, regions: u64, seed: u64) -> Simulation {
        Simulation::unbalanced(stores, 3, regions, seed)
    }

    /// Creates an unbalanced cluster with `stores` stores and `regions` regions. The parameter
    /// `loaded_stores` is the number of stores that hold replicas. The remaining stores are empty.
    fn unbalanced(stores: u64, loaded_stores: usize, regions: u64, seed: u64) -> Simulation {
        let mut cluster = Cluster::new(ClusterConfig { cluster_id: 7, replicas: 3 });
        cluster.set_options(Options { down_ms: DOWN_MS, ..Options::default() });
        let mut simulation = Simulation {
            cluster,
            regions: BTreeMap::new(),
            dead: Vec::new(),
            now_ms: 0,
            added: 0,
            left: BTreeSet::new(),
            moves_back: 0,
            transfers: 0,
            copy_bytes_per_ms: u64::MAX,
            copy_done_at_ms: BTreeMap::new(),
            disks: BTreeMap::new(),
            garbage: Vec::new(),
            rng: ChaCha8Rng::seed_from_u64(seed),
        };
        for _ in 0..stores {
            simulation.add_store();
        }
        let store_ids: Vec<u64> =
            simulation.cluster.stores(false).map(|store| store.id).take(loaded_stores).collect();
        for number in 0..regions {
            let first = number as usize;
            let store_ids = [first, first + 1, first + 2].map(|index| store_ids[index % loaded_stores]);
            simulation.add_region(number, regions, &store_ids);
        }
        simulation
    }

    fn add_store(&mut self) -> u64 {
        let id = self.cluster.alloc_id();
        let store = Store { id, address: format!("store{id}:1"), ..Store::default() };
        self.cluster.put_store(store, self.now_ms, 1).expect("it is new");
        self.left.clear();
        id
    }

    fn add_region(&mut self, number: u64, count: u64, store_ids: &[u64]) {
        let key = |number: u64| {
            if number == 0 || number == count { Vec::new() } else { number.to_be_bytes().to_vec() }
        };
        let peers: Vec<Peer> =
            store_ids.iter().map(|store_id| Peer::voter(self.cluster.alloc_id(), *store_id)).collect();
        let region = Region {
            id: self.cluster.alloc_id(),
            start_key: key(number).into(),
            end_key: key(number + 1).into(),
            region_epoch: Some(RegionEpoch { conf_ver: 1, version: 2 }),
            peers,
        };
        let leader = region.peers.first().copied();
        let bytes = self.rng.random_range(MIB..100 * MIB);
        self.regions
            .insert(region.id, RegionInfo { region, leader, term: 6, bytes, ..RegionInfo::default() });
    }

    fn kill_store(&mut self, store_id: u64) {
        self.dead.push(store_id);
        self.left.clear();
    }

    fn decommission_store(&mut self, store_id: u64) -> scheduler::Result<()> {
        self.left.clear();
        self.cluster.decommission(store_id)
    }

    /// Returns how many simulation rounds pass between two periodic heartbeats of a region. One round lasts
    /// from one heartbeat of a store to the next.
    fn rounds(&self) -> u64 {
        (REGION_MS / STORE_MS).max(self.regions.len() as u64 / HEARTBEATS_PER_ROUND_MAX)
    }

    /// Advances time until the replicas of a dead store have been recreated.
    fn repair(&mut self) {
        self.run(2 * (DOWN_MS + self.rounds() * STORE_MS));
    }

    /// Advances time until nothing has moved for ten minutes, and periodically prints a histogram of the
    /// loads.
    fn settle(&mut self) {
        let quiet_ms = HOUR / 6;
        println!("Stores by how much they have, from nothing to five times the mean:");
        for round in 0..10_000u64 {
            if round == 0 || round.is_power_of_two() {
                println!("{}", self.load_histogram());
            }
            let before = (self.added, self.transfers);
            self.run(quiet_ms);
            if before == (self.added, self.transfers) {
                println!("{}", self.load_histogram());
                return;
            }
        }
        panic!("it never settles");
    }

    /// Returns a one-line histogram of the stores' data sizes. Each character covers a tenth of the mean
    /// size, and is darker the more stores fall into it.
    fn load_histogram(&self) -> String {
        let loads = self.loads();
        let mean = loads.values().map(|load| load.0).sum::<u64>() / loads.len() as u64;
        let mut columns = [0; 51];
        for (bytes, _) in loads.values() {
            columns[((10 * bytes + mean / 2) / mean.max(1)).min(50) as usize] += 1;
        }
        let shade = |stores: usize| match 100 * stores / loads.len() {
            _ if stores == 0 => ' ',
            0..5 => '░',
            5..20 => '▒',
            20..50 => '▓',
            _ => '█',
        };
        let line: String = columns.into_iter().map(shade).collect();
        format!("{:7.1} h |{line}|", self.now_ms as f64 / HOUR as f64)
    }

    /// Advances time by `ms` milliseconds.
    fn run(&mut self, ms: u64) {
        let end = self.now_ms + ms;
        while self.now_ms < end {
            self.now_ms += STORE_MS;
            let alive: Vec<u64> = self
                .cluster
                .stores(false)
                .map(|store| store.id)
                .filter(|id| !self.dead.contains(id))
                .collect();
            for store_id in alive {
                self.cluster.store_heartbeat(self.stats(store_id), self.now_ms).expect("it is known");
            }
            self.cluster.balance(self.now_ms);
            // Leaders send heartbeats at staggered intervals, when the scheduler asks, and immediately after
            // a change.
            let rounds = self.rounds();
            let round = self.now_ms / STORE_MS;
            let is_due = |id: &u64| (round + id).is_multiple_of(rounds);
            let with_operators = self.cluster.placement().operators().map(|operator| operator.region_id);
            let reporting: BTreeSet<u64> =
                self.regions.keys().copied().filter(is_due).chain(with_operators).collect();
            for region_id in reporting {
                while self.send_heartbeat(region_id) {}
            }
        }
    }

    /// Returns the statistics that a store reports.
    fn stats(&self, store_id: u64) -> StoreStats {
        let Some(&capacity) = self.disks.get(&store_id) else {
            return StoreStats { store_id, ..StoreStats::default() };
        };
        let replica_sizes =
            self.regions.values().filter(|info| info.has_peer_on(store_id)).map(|info| info.bytes);
        let garbage =
            self.garbage.iter().filter(|(id, _, until_ms)| *id == store_id && *until_ms > self.now_ms);
        let available =
            capacity.saturating_sub(replica_sizes.chain(garbage.map(|(_, bytes, _)| *bytes)).sum());
        let disk_usage =
            if available < RESERVE_BYTES { DiskUsage::AlmostFull } else { DiskUsage::Normal }.into();
        StoreStats {
            store_id,
            capacity,
            available,
            disk_usage,
            reserve_bytes: RESERVE_BYTES,
            ..StoreStats::default()
        }
    }

    /// Sends a region's heartbeat to the scheduler, and executes the instruction in the response, if any. One
    /// instruction in ten is dropped, to simulate a lost response. Returns whether the region changed.
    fn send_heartbeat(&mut self, region_id: u64) -> bool {
        let dead = self.dead.clone();
        let info = self.regions.get_mut(&region_id).expect("it is one of ours");
        if info.leader.is_none_or(|leader| dead.contains(&leader.store_id)) {
            info.leader = info.region.peers.iter().find(|peer| !dead.contains(&peer.store_id)).copied();
            info.term += 1;
        }
        info.pending.retain(|peer| self.copy_done_at_ms[peer] > self.now_ms);
        let info = info.clone();
        self.cluster.region_heartbeat(info).expect("it is the newest");
        self.cluster.take_changes();
        let Some(instruction) = self.cluster.instruct(region_id, self.now_ms) else { return false };
        if self.rng.random_bool(0.1) {
            return false;
        }
        self.execute(region_id, instruction);
        true
    }

    /// Carries out an instruction from the scheduler, such as adding a peer, as the region's leader would.
    /// Asserts that the instruction is valid, and that a majority of the region's voters is alive afterwards.
    fn execute(&mut self, region_id: u64, instruction: Instruction) {
        let info = self.regions.get_mut(&region_id).expect("it is one of ours");
        let leader = info.leader.expect("it has told");
        let peers = &mut info.region.peers;
        let position_of = |peer: Peer, peers: &[Peer]| peers.iter().position(|other| other.id == peer.id);
        match instruction {
            Instruction::TransferLeader(peer) => {
                let target = peers[position_of(peer, peers).expect("the heir is a member")];
                assert!(
                    !target.is_learner() && target.id != leader.id,
                    "{target:?} cannot take over from {leader:?}"
                );
                if self.dead.contains(&target.store_id) {
                    return;
                }
                (info.leader, info.term) = (Some(target), info.term + 1);
                self.transfers += 1;
                return;
            }
            Instruction::ChangePeer(ConfChangeType::AddLearnerNode, peer) => {
                assert!(peers.iter().all(|other| other.store_id != peer.store_id), "two peers on one store");
                self.moves_back += usize::from(self.left.remove(&(region_id, peer.store_id)));
                peers.push(Peer::learner(peer.id, peer.store_id));
                info.pending.push(peer.id);
                self.copy_done_at_ms.insert(peer.id, self.now_ms + info.bytes / self.copy_bytes_per_ms);
                self.added += 1;
            }
            Instruction::ChangePeer(ConfChangeType::AddNode, peer) => {
                let learner = position_of(peer, peers).expect("it came as a learner");
                assert!(
                    peers[learner].is_learner() && !info.pending.contains(&peer.id),
                    "{peer:?} is not ready"
                );
                peers[learner] = Peer::voter(peer.id, peer.store_id);
            }
            Instruction::ChangePeer(ConfChangeType::RemoveNode, peer) => {
                assert!(peer.id != leader.id, "a leader cannot go");
                peers.remove(position_of(peer, peers).expect("it is a member"));
                self.left.insert((region_id, peer.store_id));
                if self.disks.contains_key(&peer.store_id) {
                    self.garbage.push((peer.store_id, info.bytes, self.now_ms + RECLAIM_MS));
                }
            }
        }
        info.region.region_epoch.as_mut().expect("it has one").conf_ver += 1;
        let voters = || info.region.peers.iter().filter(|peer| !peer.is_learner());
        let alive = voters().filter(|peer| !self.dead.contains(&peer.store_id)).count();
        assert!(2 * alive > voters().count(), "no majority lives: {info:?}");
        assert!(voters().count() >= 3.min(info.region.peers.len()), "too few voters: {info:?}");
    }

    /// Returns the bytes and the number of leaders of each store that is up.
    fn loads(&self) -> BTreeMap<u64, (u64, u64)> {
        let up = self.cluster.stores(false).filter(|store| store.state() == StoreState::Up);
        let up = up.filter(|store| !self.dead.contains(&store.id));
        let mut loads: BTreeMap<u64, (u64, u64)> = up.map(|store| (store.id, (0, 0))).collect();
        for info in self.regions.values() {
            for peer in &info.region.peers {
                if let Some((bytes, leaders)) = loads.get_mut(&peer.store_id) {
                    *bytes += info.bytes;
                    *leaders += u64::from(info.leader.is_some_and(|leader| leader.id == peer.id));
                }
            }
        }
        loads
    }

    /// Returns the largest deviation of a store from the mean, in percent, for bytes and for leaders.
    fn spread(&self) -> (u64, u64) {
        let loads = self.loads();
        let max_deviation = |metric: fn(&(u64, u64)) -> u64| {
            let mean = loads.values().map(metric).sum::<u64>() / loads.len() as u64;
            let max_deviation =
                loads.values().map(|load| metric(load).abs_diff(mean)).max().unwrap_or_default();
            100 * max_deviation / mean.max(1)
        };
        (max_deviation(|load| load.0), max_deviation(|load| load.1))
    }

    fn assert_fully_replicated(&self) {
        let loads = self.loads();
        for info in self.regions.values() {
            let mut store_ids = info.region.peers.iter().map(|peer| peer.store_id);
            assert!(info.region.peers.len() == 3 && store_ids.all(|id| loads.contains_key(&id)), "{info:?}");
        }
    }
}

const HOUR: u64 = 3_600_000;

#[test]
fn unbalanced_regions_are_spread_evenly_and_then_stop_moving() {
    for seed in 0..3 {
        let mut simulation = Simulation::new(10, 500, seed);
        simulation.run(2 * HOUR);
        let (bytes, leaders) = simulation.spread();
        assert!(bytes <= 5 && leaders <= 5, "seed {seed}: {bytes} % of the data, {leaders} % of the leaders");
        // Seven tenths of the data must leave the first three stores.
        let (moves, fewest) = (simulation.added, 500 * 3 * 7 / 10);
        assert!(2 * moves <= 3 * fewest, "seed {seed}: {moves} moves, and {fewest} would do");
        let transfers = simulation.transfers;
        simulation.run(HOUR);
        assert_eq!((simulation.added, simulation.transfers), (moves, transfers), "seed {seed}: it goes on");
        simulation.assert_fully_replicated();
    }
}

#[test]
fn decommissioned_store_is_drained_and_becomes_a_tombstone() {
    let mut simulation = Simulation::new(5, 100, 0);
    simulation.run(HOUR);
    let leaving = *simulation.loads().keys().next().expect("there are five");
    simulation.decommission_store(leaving).expect("four are enough");
    simulation.run(HOUR);
    let state = |simulation: &Simulation| simulation.cluster.store(leaving).expect("it is known").0.state();
    assert_eq!(state(&simulation), StoreState::Tombstone);
    simulation.assert_fully_replicated();
    assert!(simulation.cluster.cancel_decommission(leaving).is_err(), "it has left");
}

#[test]
fn dead_store_is_replaced_only_after_the_down_timeout() {
    let mut simulation = Simulation::new(5, 100, 0);
    simulation.run(HOUR);
    let (before, dead) = (simulation.added, *simulation.loads().keys().next().expect("there are five"));
    simulation.kill_store(dead);
    simulation.run(DOWN_MS / 2);
    assert_eq!(simulation.added, before, "it may come back");
    simulation.run(10 * 60_000);
    simulation.assert_fully_replicated();
    let new_store = simulation.add_store();
    simulation.run(HOUR);
    assert!(simulation.loads()[&new_store].0 > 0, "a newcomer gets its share");
    assert!(simulation.spread().0 <= 5, "{:?}", simulation.loads());
}

#[test]
fn regions_that_take_long_to_copy_are_moved_once() {
    let mut simulation = Simulation::new(4, 8, 0);
    simulation.regions.values_mut().for_each(|region| region.bytes = 4 << 30);
    // Run for longer than the timeout of a small move.
    simulation.copy_bytes_per_ms = 2_000;
    simulation.run(12 * HOUR);
    assert_eq!(simulation.moves_back, 0);
    assert!(simulation.added > 0);
    simulation.assert_fully_replicated();
}

#[test]
fn regions_stay_fully_replicated_when_stores_fail_leave_and_join_during_moves() {
    for seed in 0..20 {
        let mut simulation = Simulation::new(6, 60, seed);
        let pause = |simulation: &mut Simulation| {
            let ms = simulation.rng.random_range(1..60) * STORE_MS;
            simulation.run(ms);
        };
        pause(&mut simulation);
        let up: Vec<u64> = simulation.loads().into_keys().collect();
        let victim = simulation.rng.random_range(0..up.len());
        simulation.kill_store(up[victim]);
        pause(&mut simulation);
        simulation.add_store();
        pause(&mut simulation);
        simulation.decommission_store(up[(victim + 1) % up.len()]).expect("four others are up");
        simulation.run(HOUR);
        simulation.assert_fully_replicated();
        assert!(simulation.spread().0 <= 20, "seed {seed}: {:?}", simulation.loads());
    }
}

/// Tests that lowering the number of replicas while a store is dead removes the dead store's peers, and not
/// healthy ones. The check is in `execute`, which asserts that a majority of the voters stays alive.
#[test]
fn lowering_the_replica_count_removes_dead_peers_first() {
    for seed in 0..5 {
        let mut simulation = Simulation::new(3, 30, seed);
        simulation.run(HOUR);
        let dead = *simulation.loads().keys().nth(seed as usize % 3).expect("there are three");
        simulation.kill_store(dead);
        simulation.run(DOWN_MS / 2);
        simulation.cluster.override_option("replicas", Some(2)).expect("two are a number of replicas");
        simulation.run(DOWN_MS / 3);
        let unchanged = simulation.regions.values().filter(|info| info.region.peers.len() == 3).count();
        assert!(unchanged < 30, "nothing has gone");
    }
}

#[test]
fn full_store_moves_out_only_enough_data_and_is_not_refilled() {
    for seed in 0..5 {
        let mut simulation = Simulation::new(5, 100, seed);
        simulation.run(HOUR / 4);
        let (full, (bytes, _)) = simulation.loads().pop_first().expect("there are five");
        simulation.disks.insert(full, bytes + RESERVE_BYTES / 4);
        simulation.run(HOUR / 6);
        let available = simulation.stats(full).available;
        assert!(
            (RESERVE_BYTES..=2 * RESERVE_BYTES).contains(&available),
            "seed {seed}: {available} are free"
        );
        // The balancer may still use the space above the margin, but must not exhaust the reserve again.
        for _ in 0..HOUR / STORE_MS / 4 {
            simulation.run(STORE_MS);
            assert!(simulation.stats(full).available >= RESERVE_BYTES, "seed {seed}: the disk is full again");
        }
        simulation.assert_fully_replicated();
    }
}

#[test]
fn the_balancer_does_not_fill_a_small_disk_and_still_uses_the_other_stores() {
    for seed in 0..5 {
        let mut simulation = Simulation::new(3, 100, seed);
        let (small, large) = (simulation.add_store(), simulation.add_store());
        simulation.disks.insert(small, 3 * RESERVE_BYTES);
        for _ in 0..HOUR / STORE_MS / 2 {
            simulation.run(STORE_MS);
            assert!(simulation.stats(small).available >= RESERVE_BYTES, "seed {seed}: the disk is full");
        }
        let loads = simulation.loads();
        let most = loads.values().map(|(bytes, _)| *bytes).max().expect("there are five");
        assert!(loads[&small].0 > 0 && loads[&large].0 + 400 * MIB > most, "seed {seed}: {loads:?}");
    }
}

#[test]
fn decommission_is_rejected_if_too_few_stores_would_remain() {
    let mut simulation = Simulation::new(3, 10, 0);
    let first = *simulation.loads().keys().next().expect("there are three");
    let error = simulation.cluster.decommission(first).expect_err("its regions would have nowhere to go");
    assert!(error.to_string().contains("Start another store"), "{error}");
    assert!(simulation.cluster.decommission(999).is_err());
}

#[test]
fn manual_mode_moves_no_replicas_or_leaders() {
    let mut simulation = Simulation::new(5, 100, 0);
    simulation.cluster.set_options(Options { is_manual: true, ..Options::default() });
    simulation.run(HOUR);
    assert_eq!((simulation.added, simulation.transfers), (0, 0));
}

fn variable(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |value| value.parse().expect("a number"))
}

#[test]
fn large_cluster_balances_with_few_moves_and_recovers_from_store_changes() {
    let (stores, regions) = (variable("STORES", 20), variable("REGIONS", 3000));
    let full = stores / 5;
    let mut simulation = Simulation::unbalanced(stores, full as usize, regions, 1);
    simulation.settle();
    // Four fifths of the data must leave the first stores.
    let (moves, fewest) = (simulation.added as u64, regions * 3 * (stores - full) / stores);
    let (moves_back, hours) = (simulation.moves_back as u64, simulation.now_ms as f64 / HOUR as f64);
    let (bytes, leaders) = simulation.spread();
    println!("{stores} stores, {regions} regions: {moves} moves in {hours:.1} hours, {fewest} would do");
    println!("{moves_back} of them back; stores are {bytes} % from the mean, with their leaders {leaders} %");
    assert!(bytes <= 5 && leaders <= 5, "{bytes} % of the data, {leaders} % of the leaders");
    assert!(2 * moves <= 3 * fewest, "{moves} moves, and {fewest} would do");
    assert!(50 * moves_back <= moves, "{moves_back} of {moves} moves take a region back");
    let before = (simulation.added, simulation.transfers);
    simulation.run(HOUR);
    assert_eq!((simulation.added, simulation.transfers), before, "it goes on");
    simulation.assert_fully_replicated();

    let up: Vec<u64> = simulation.loads().into_keys().collect();
    simulation.kill_store(up[1]);
    simulation.decommission_store(up[2]).expect("others are up");
    simulation.repair();
    simulation.kill_store(up[3]);
    simulation.add_store();
    simulation.add_store();
    simulation.repair();
    simulation.settle();
    simulation.assert_fully_replicated();
    let (bytes, leaders) = simulation.spread();
    println!("after three stores have gone and two have come: {bytes} % and {leaders} %");
    assert!(bytes <= 5 && leaders <= 5, "{bytes} % of the data, {leaders} % of the leaders");
}

#[test]
fn scatter_moves_regions_to_the_least_loaded_stores() {
    let mut simulation = Simulation::new(6, 60, 0);
    let options = Options { balances_regions: false, balances_leaders: false, ..Options::default() };
    simulation.cluster.set_options(options);
    simulation.run(HOUR);
    assert_eq!(simulation.added, 0, "nothing moves by itself");
    for region_id in simulation.regions.keys().copied().collect::<Vec<u64>>() {
        simulation.cluster.scatter(region_id, simulation.now_ms).expect("all its peers are well");
        let repeated = simulation.cluster.scatter(region_id, simulation.now_ms);
        assert!(repeated.is_ok() || repeated == Err(scheduler::Error::Busy(region_id)), "{repeated:?}");
    }
    simulation.run(HOUR / 60);
    simulation.assert_fully_replicated();
    let (bytes, leaders) = simulation.spread();
    assert!(bytes <= 20 && leaders <= 20, "{:?}", simulation.loads());
    assert!(simulation.cluster.scatter(999_999, 0).is_err());
}
