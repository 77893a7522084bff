//! Tests the scheduler's view of a cluster: store registration, the first region, heartbeats and restarts.

use std::collections::BTreeMap;

use proto::metapb::{Peer, Region, RegionEpoch, Store, StoreState};
use proto::pdpb::StoreStats;
use scheduler::cluster::ClusterConfig;
use scheduler::options::Options;
use scheduler::regions::RegionInfo;
use scheduler::{Cluster, Error};

/// The time without a heartbeat after which a store counts as dead, in milliseconds.
const DEAD_AFTER: u64 = 1000;

/// A scheduler's core with an in-memory disk. The changes that a call makes are written to the disk before
/// the call returns.
struct Running {
    cluster: Cluster,
    disk: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Running {
    fn new(replicas: usize) -> Running {
        let cluster = Cluster::new(ClusterConfig { cluster_id: 7, replicas });
        let mut running = Running { cluster, disk: BTreeMap::new() };
        running.write();
        running
    }

    fn write(&mut self) {
        for change in self.cluster.take_changes() {
            match change.value {
                Some(value) => drop(self.disk.insert(change.key, value)),
                None => drop(self.disk.remove(&change.key)),
            }
        }
    }

    fn put_store(&mut self, address: &str) -> u64 {
        let id = self.cluster.alloc_id();
        self.cluster.put_store(store(id, address), 0, DEAD_AFTER).expect("the store is new");
        self.write();
        id
    }

    fn heartbeat(&mut self, region: &Region, leader: usize, term: u64) -> Result<(), Error> {
        let told = self.cluster.region_heartbeat(told(region, region.peers[leader], term));
        self.write();
        told
    }

    fn restart(&mut self) {
        self.cluster =
            Cluster::load(self.disk.clone()).expect("the state is intact").expect("the disk is not empty");
    }
}

fn store(id: u64, address: &str) -> Store {
    Store { id, address: address.to_owned(), ..Store::default() }
}

fn told(region: &Region, leader: Peer, term: u64) -> RegionInfo {
    RegionInfo { region: region.clone(), leader: Some(leader), term, ..RegionInfo::default() }
}

fn three_stores() -> (Running, Region) {
    let mut running = Running::new(3);
    for address in ["a:1", "b:1", "c:1"] {
        running.put_store(address);
    }
    let region = running.cluster.region_at(b"").expect("the first region holds all keys").region.clone();
    (running, region)
}

#[test]
fn the_first_region_waits_for_all_stores() {
    let mut running = Running::new(3);
    for (registered, address) in ["a:1", "b:1"].into_iter().enumerate() {
        assert_eq!(
            running.cluster.region_at(b"").unwrap_err(),
            Error::NotBootstrapped { registered, needed: 3 }
        );
        running.put_store(address);
        assert!(!running.cluster.is_bootstrapped());
    }
    running.put_store("c:1");
    assert!(running.cluster.is_bootstrapped());
}

#[test]
fn the_first_region_covers_everything_with_a_peer_on_each_store() {
    let (running, region) = three_stores();
    assert_eq!((region.start_key.len(), region.end_key.len()), (0, 0));
    assert_eq!(region.region_epoch, Some(RegionEpoch { conf_ver: 1, version: 1 }));
    let homes: Vec<u64> = region.peers.iter().map(|peer| peer.store_id).collect();
    let stores: Vec<u64> = running.cluster.stores(false).map(|store| store.id).collect();
    assert_eq!(homes, stores);
    let mut ids: Vec<u64> =
        region.peers.iter().map(|peer| peer.id).chain(stores).chain([region.id]).collect();
    ids.sort_unstable();
    ids.dedup();
    assert_eq!(ids.len(), 7, "all ids differ");
}

#[test]
fn later_stores_and_repeated_registration_leave_the_first_region_alone() {
    let (mut running, region) = three_stores();
    let first = region.peers[0].store_id;
    running.cluster.put_store(store(first, "a:1"), 0, DEAD_AFTER).unwrap();
    assert_eq!(running.cluster.take_changes(), [], "nothing new, nothing written");
    running.put_store("d:1");
    assert_eq!(running.cluster.region_at(b"").expect("the first region holds all keys").region, region);
}

#[test]
fn a_store_that_is_silent_may_move_but_not_to_the_address_of_another() {
    let (mut running, region) = three_stores();
    let (first, second) = (region.peers[0].store_id, region.peers[1].store_id);
    let taken = running.cluster.put_store(store(first, "b:1"), DEAD_AFTER, DEAD_AFTER).unwrap_err();
    assert_eq!(taken, Error::AddressTaken { address: "b:1".to_owned(), owner: second });
    let early = running.cluster.put_store(store(first, "a:2"), DEAD_AFTER - 1, DEAD_AFTER).unwrap_err();
    assert!(matches!(early, Error::MayBeAlive { silent_ms, .. } if silent_ms == DEAD_AFTER - 1));
    assert_eq!(running.cluster.take_changes(), [], "nothing is written before it is decided");
    running.cluster.put_store(store(first, "a:2"), DEAD_AFTER, DEAD_AFTER).unwrap();
    running.write();
    running.restart();
    assert_eq!(running.cluster.store(first).unwrap().0.address, "a:2");
}

#[test]
fn a_new_store_takes_the_address_of_a_dead_store_and_replaces_it() {
    let (mut running, region) = three_stores();
    let (old, new) = (region.peers[0].store_id, running.cluster.alloc_id());
    let early = running.cluster.put_store(store(new, "a:1"), DEAD_AFTER - 1, DEAD_AFTER);
    assert!(matches!(early, Err(Error::MayBeAlive { store_id, .. }) if store_id == old), "{early:?}");
    running.cluster.put_store(store(new, "a:1"), DEAD_AFTER, DEAD_AFTER).unwrap();
    running.write();
    running.restart();
    assert_eq!(running.cluster.store(old).unwrap().0.state(), StoreState::Offline);
    running.cluster.put_store(store(new, "a:1"), 1, DEAD_AFTER).expect("the new store may restart");
    running.cluster.put_store(store(old, "a:1"), 2, DEAD_AFTER).expect("the old directory may return");
    running.cluster.cancel_decommission(old).unwrap();
}

#[test]
fn a_new_store_cannot_take_the_address_of_a_running_store() {
    let (mut running, region) = three_stores();
    let (old, new) = (region.peers[0].store_id, running.cluster.alloc_id());
    running.cluster.put_store(store(new, "a:1"), 1, DEAD_AFTER).unwrap_err();
    for now in [2, 3] {
        running.cluster.store_heartbeat(StoreStats { store_id: old, ..StoreStats::default() }, now).unwrap();
    }
    let taken = running.cluster.put_store(store(new, "a:1"), 4, DEAD_AFTER);
    assert_eq!(taken, Err(Error::AddressTaken { address: "a:1".to_owned(), owner: old }));
    assert_eq!(running.cluster.store(old).unwrap().0.state(), StoreState::Up);
}

#[test]
fn a_store_that_is_replaced_before_the_bootstrap_gets_no_peer() {
    let mut running = Running::new(2);
    let (old, new) = (running.put_store("a:1"), running.cluster.alloc_id());
    running.cluster.put_store(store(new, "a:1"), DEAD_AFTER, DEAD_AFTER).unwrap();
    assert!(!running.cluster.is_bootstrapped());
    running.put_store("b:1");
    assert!(!running.cluster.region_at(b"").unwrap().has_peer_on(old));
}

#[test]
fn one_of_three_stores_can_be_decommissioned_only_if_it_is_gone() {
    let (mut running, region) = three_stores();
    let (dead, live) = (region.peers[0].store_id, region.peers[1].store_id);
    for now in [2000, 4000, 6000] {
        assert!(matches!(running.cluster.decommission(dead), Err(Error::StoreNeeded { .. })));
        running.cluster.store_heartbeat(StoreStats { store_id: live, ..StoreStats::default() }, now).unwrap();
    }
    assert!(matches!(running.cluster.decommission(live), Err(Error::StoreNeeded { .. })));
    running.cluster.decommission(dead).unwrap();
}

#[test]
fn an_unknown_size_keeps_the_known_size_until_the_region_splits() {
    let (mut running, mut region) = three_stores();
    let measured = RegionInfo { bytes: 50 << 20, ..told(&region, region.peers[0], 6) };
    running.cluster.region_heartbeat(measured).unwrap();
    running.heartbeat(&region, 1, 7).unwrap();
    assert_eq!(running.cluster.region(region.id).unwrap().bytes, 50 << 20);
    (region.end_key, region.region_epoch) = ("m".into(), Some(RegionEpoch { conf_ver: 1, version: 2 }));
    running.heartbeat(&region, 1, 7).unwrap();
    assert_eq!(running.cluster.region(region.id).unwrap().bytes, 0);
}

#[test]
fn a_copy_is_refused_while_the_original_lives_and_the_original_stays() {
    let (mut running, region) = three_stores();
    let first = region.peers[0].store_id;
    let stats = StoreStats { store_id: first, ..StoreStats::default() };
    let ask = |running: &mut Running, now| running.cluster.put_store(store(first, "x:1"), now, DEAD_AFTER);
    assert!(matches!(ask(&mut running, 1), Err(Error::MayBeAlive { .. })));
    for now in [2, 3] {
        running.cluster.store_heartbeat(stats, now).unwrap();
    }
    let refused = ask(&mut running, 4).unwrap_err();
    assert!(matches!(refused, Error::StoreAlive { .. }));
    for word in ["store 1 runs at a:1", "x:1", "copy", "stop the one at a:1 first"] {
        assert!(refused.to_string().contains(word), "{word:?} is not in: {refused}");
    }
    assert_eq!(running.cluster.store(first).unwrap().0.address, "a:1");
    // The original store may register again at its old address at any time.
    running.cluster.put_store(store(first, "a:1"), 5, DEAD_AFTER).unwrap();
}

#[test]
fn what_would_grow_without_end_is_refused() {
    let (mut running, region) = three_stores();
    let long = store(9, &"a".repeat(300));
    let long_page = Store { status_address: "a".repeat(300), ..store(9, "a:9") };
    for refused in [long, long_page] {
        let refused = running.cluster.put_store(refused, 0, DEAD_AFTER);
        assert!(matches!(refused, Err(Error::Invalid(_))), "{refused:?}");
    }
    let many = vec![region.peers[0]; 101];
    let large = Region { peers: many, ..region.clone() };
    let long = Region { start_key: vec![b'k'; (64 << 10) + 1].into(), ..region.clone() };
    for refused in [large, long] {
        assert!(matches!(running.heartbeat(&refused, 0, 6), Err(Error::Invalid(_))));
    }
    let mut peers = region.peers.clone();
    peers.push(Peer::voter(99, 99));
    let elsewhere = Region { peers, ..region };
    assert_eq!(running.heartbeat(&elsewhere, 3, 6), Err(Error::StoreNotFound(99)));
    for id in 100..5000 {
        if let Err(refused) = running.cluster.put_store(store(id, &format!("s:{id}")), 0, DEAD_AFTER) {
            assert!(matches!(refused, Error::Invalid(_)) && running.cluster.stores(true).count() == 4000);
            return;
        }
    }
    panic!("there is no bound on stores");
}

#[test]
fn stores_without_id_or_address_are_refused() {
    let mut running = Running::new(1);
    for refused in [store(0, "a:1"), store(1, "")] {
        assert!(matches!(running.cluster.put_store(refused, 0, DEAD_AFTER), Err(Error::Invalid(_))));
    }
}

#[test]
fn tombstones_do_not_come_back() {
    let mut running = Running::new(2);
    let mut gone = store(9, "a:1");
    gone.set_state(StoreState::Tombstone);
    running.cluster.put_store(gone, 0, DEAD_AFTER).unwrap();
    assert_eq!(running.cluster.put_store(store(9, "a:1"), 0, DEAD_AFTER), Err(Error::StoreTombstone(9)));
    let stats = StoreStats { store_id: 9, ..StoreStats::default() };
    assert_eq!(running.cluster.store_heartbeat(stats, 0), Err(Error::StoreTombstone(9)));
    assert_eq!(running.cluster.stores(false).count(), 0);
    assert_eq!(running.cluster.stores(true).count(), 1);
    running.put_store("a:1");
}

#[test]
fn heartbeats_tell_leaders_and_stale_ones_are_refused() {
    let (mut running, region) = three_stores();
    assert_eq!(running.cluster.region_at(b"k").unwrap().leader, None);
    running.heartbeat(&region, 1, 6).unwrap();
    assert_eq!(running.cluster.region_at(b"k").unwrap().leader, Some(region.peers[1]));
    assert!(matches!(running.heartbeat(&region, 0, 5), Err(Error::Stale { .. })));
    let newer = Region { region_epoch: Some(RegionEpoch { conf_ver: 2, version: 1 }), ..region.clone() };
    running.heartbeat(&newer, 2, 7).unwrap();
    assert!(matches!(running.heartbeat(&region, 1, 8), Err(Error::Stale { .. })));
    assert_eq!(running.cluster.region_at(b"k").unwrap().leader, Some(region.peers[2]));
}

#[test]
fn impossible_heartbeats_are_refused() {
    let (mut running, region) = three_stores();
    let stranger = Peer::voter(99, 99);
    let empty = Region { start_key: "b".into(), end_key: "a".into(), ..region.clone() };
    let timeless = Region { region_epoch: None, ..region.clone() };
    let refused = [(Region::default(), stranger), (region.clone(), stranger), (empty, region.peers[0])];
    for (region, leader) in refused.into_iter().chain([(timeless, region.peers[0])]) {
        let told = running.cluster.region_heartbeat(told(&region, leader, 6));
        assert!(matches!(told, Err(Error::Invalid(_))));
    }
    // If an impossibly high epoch or term were accepted once, every later heartbeat would look stale.
    let with = |version, conf_ver| Region {
        region_epoch: Some(RegionEpoch { version, conf_ver }),
        ..region.clone()
    };
    for (region, term) in [(with(u64::MAX, 1), 6), (with(1, u64::MAX), 6), (region.clone(), u64::MAX)] {
        let told = running.cluster.region_heartbeat(told(&region, region.peers[0], term));
        assert!(matches!(told, Err(Error::Invalid(_))));
    }
    running.heartbeat(&region, 0, 6).unwrap();
}

#[test]
fn both_halves_of_a_split_survive_a_restart() {
    let (mut running, region) = three_stores();
    let epoch = Some(RegionEpoch { conf_ver: 1, version: 2 });
    let right = Region { start_key: "m".into(), region_epoch: epoch, ..region.clone() };
    let left = Region { id: 77, end_key: "m".into(), region_epoch: epoch, ..region };
    running.heartbeat(&left, 0, 6).unwrap();
    running.heartbeat(&right, 0, 6).unwrap();
    running.restart();
    let found: Vec<Region> = running
        .cluster
        .scan_regions(b"", b"", 10)
        .unwrap()
        .into_iter()
        .map(|info| info.region.clone())
        .collect();
    assert_eq!(found, [left, right]);
}

#[test]
fn a_restart_forgets_leaders_but_neither_ids_nor_time_nor_the_first_region() {
    let (mut running, region) = three_stores();
    running.heartbeat(&region, 0, 6).unwrap();
    let highest = running.cluster.alloc_id();
    let before = running.cluster.timestamp(5, 1_000_000).unwrap();
    assert_eq!(running.cluster.update_gc_safe_point(50), 50);
    running.write();
    running.restart();
    assert_eq!(running.cluster.config(), ClusterConfig { cluster_id: 7, replicas: 3 });
    assert!(running.cluster.alloc_id() > highest);
    // The machine's clock was set back while the scheduler was down.
    let after = running.cluster.timestamp(1, 500_000).unwrap();
    assert!((after.physical, after.logical) > (before.physical, before.logical));
    assert_eq!(running.cluster.update_gc_safe_point(40), 50);
    let info = running.cluster.region_at(b"").unwrap();
    assert_eq!((info.region.clone(), info.leader), (region, None));
}

#[test]
fn a_disk_of_something_else_is_refused() {
    assert!(Cluster::load([]).unwrap().is_none());
    let foreign = [(b"cluster".to_vec(), b"short".to_vec())];
    assert!(matches!(Cluster::load(foreign), Err(Error::Corrupt(_))));
    let nameless = [(b"ids".to_vec(), 5u64.to_be_bytes().to_vec())];
    assert!(matches!(Cluster::load(nameless), Err(Error::Corrupt(_))));
    let (mut running, _) = three_stores();
    running.disk.insert(b"store/\0\0\0\0\0\0\0\x01".to_vec(), vec![0xff; 3]);
    assert!(matches!(Cluster::load(running.disk), Err(Error::Corrupt(_))));
}

#[test]
fn a_region_that_was_swallowed_is_gone_after_a_restart() {
    let (mut running, region) = three_stores();
    let epoch = |version| Some(RegionEpoch { conf_ver: 1, version });
    let left = Region { id: 77, end_key: "m".into(), region_epoch: epoch(2), ..region.clone() };
    let right = Region { start_key: "m".into(), region_epoch: epoch(2), ..region.clone() };
    let whole = Region { region_epoch: epoch(3), ..region };
    for region in [&left, &right, &whole] {
        running.heartbeat(region, 0, 6).unwrap();
    }
    running.restart();
    let found = running.cluster.scan_regions(b"", b"", 10).unwrap();
    assert_eq!(found.iter().map(|info| &info.region).collect::<Vec<_>>(), [&whole]);
    assert!(running.cluster.region(77).is_err());
}

#[test]
fn what_operators_tune_outlives_the_scheduler_and_wins_over_its_flags() {
    let (mut running, _) = three_stores();
    let value = |running: &Running, name: &str| {
        let settings = running.cluster.settings();
        let found = settings.iter().find(|setting| setting.name == name).unwrap();
        (found.value, found.is_set)
    };
    running.cluster.set_options(Options { moves_max: 2, repairs_max: 3, ..Options::default() });
    assert_eq!(value(&running, "moves-max"), (2, false));
    running.cluster.override_option("moves-max", Some(7)).unwrap();
    running.cluster.override_option("balance-leader", Some(0)).unwrap();
    running.write();
    running.restart();
    running.cluster.set_options(Options { moves_max: 3, repairs_max: 4, ..Options::default() });
    assert_eq!(value(&running, "moves-max"), (7, true));
    assert_eq!(value(&running, "balance-leader"), (0, true));
    assert_eq!(value(&running, "repairs-max"), (4, false));
    running.cluster.override_option("moves-max", None).unwrap();
    running.write();
    assert_eq!(value(&running, "moves-max"), (3, false));
    running.restart();
    assert_eq!(value(&running, "moves-max"), (4, false), "the default of those who set nothing");
    for (name, wrong) in [("moves-max", Some(0)), ("balance-region", Some(2)), ("no-such", Some(1))] {
        assert!(matches!(running.cluster.override_option(name, wrong), Err(Error::Invalid(_))), "{name}");
    }
    assert_eq!(running.cluster.take_changes(), []);
}

#[test]
fn the_number_of_replicas_can_change_and_needs_as_many_stores() {
    let (mut running, _) = three_stores();
    for wrong in [0, 4, 8] {
        assert!(matches!(running.cluster.set_replicas(wrong), Err(Error::Invalid(_))), "{wrong}");
    }
    running.put_store("d:1");
    running.put_store("e:1");
    running.cluster.override_option("replicas", Some(5)).unwrap();
    running.write();
    running.restart();
    assert_eq!(running.cluster.config(), ClusterConfig { cluster_id: 7, replicas: 5 });
}

#[test]
fn ranges_are_looked_up_together_and_a_gap_is_told_where_it_matters() {
    let (mut running, region) = three_stores();
    let epoch = Some(RegionEpoch { conf_ver: 1, version: 2 });
    let left = Region { id: 77, end_key: "m".into(), region_epoch: epoch, ..region.clone() };
    let right = Region { start_key: "m".into(), region_epoch: epoch, ..region };
    running.heartbeat(&left, 0, 6).unwrap();
    let scan = |running: &Running, ranges: &[(&str, &str)], limit, must_be_whole| {
        let ranges: Vec<(&[u8], &[u8])> =
            ranges.iter().map(|(start, end)| (start.as_bytes(), end.as_bytes())).collect();
        let found = running.cluster.scan_ranges(&ranges, limit, must_be_whole)?;
        Ok::<Vec<u64>, Error>(found.into_iter().map(|info| info.region.id).collect())
    };
    assert_eq!(scan(&running, &[("a", "c"), ("k", "z")], 9, false), Ok(vec![77]));
    assert_eq!(scan(&running, &[("a", "c"), ("k", "z")], 9, true), Err(Error::Gap("m".to_owned())));
    assert_eq!(scan(&running, &[("a", "c"), ("k", "m")], 9, true), Ok(vec![77]));
    running.heartbeat(&right, 0, 6).unwrap();
    assert_eq!(scan(&running, &[("a", "c"), ("k", "z"), ("x", "")], 9, true), Ok(vec![77, right.id]));
    assert_eq!(scan(&running, &[("a", "c"), ("k", "z"), ("x", "")], 1, true), Ok(vec![77]));
}

#[test]
fn a_write_that_was_cut_short_leaves_the_newest_regions() {
    let (mut running, region) = three_stores();
    let epoch = |version| Some(RegionEpoch { conf_ver: 1, version });
    let left = Region { id: 77, end_key: "m".into(), region_epoch: epoch(2), ..region.clone() };
    let right = Region { start_key: "m".into(), region_epoch: epoch(2), ..region.clone() };
    running.heartbeat(&left, 0, 6).unwrap();
    running.heartbeat(&right, 0, 6).unwrap();
    let before = running.disk.clone();
    running.heartbeat(&Region { region_epoch: epoch(3), ..region.clone() }, 0, 6).unwrap();
    // The new region was written, but the region that it replaces was not deleted.
    running
        .disk
        .extend(before.into_iter().filter(|(key, _)| !running.disk.contains_key(key)).collect::<Vec<_>>());
    running.restart();
    assert!(running.cluster.region(77).is_err());
    running.write();
    running.restart();
    assert_eq!(running.cluster.take_changes(), [], "what was left over is gone");
}
