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
struct PersistedCluster {
    cluster: Cluster,
    disk: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl PersistedCluster {
    fn new(replicas: usize) -> PersistedCluster {
        let cluster = Cluster::new(ClusterConfig { cluster_id: 7, replicas });
        let mut fixture = PersistedCluster { cluster, disk: BTreeMap::new() };
        fixture.write();
        fixture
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
        let result = self.cluster.region_heartbeat(heartbeat_info(region, region.peers[leader], term));
        self.write();
        result
    }

    fn restart(&mut self) {
        self.cluster =
            Cluster::load(self.disk.clone()).expect("the state is intact").expect("the disk is not empty");
    }
}

fn store(id: u64, address: &str) -> Store {
    Store { id, address: address.to_owned(), ..Store::default() }
}

fn heartbeat_info(region: &Region, leader: Peer, term: u64) -> RegionInfo {
    RegionInfo { region: region.clone(), leader: Some(leader), term, ..RegionInfo::default() }
}

fn three_stores() -> (PersistedCluster, Region) {
    let mut fixture = PersistedCluster::new(3);
    for address in ["a:1", "b:1", "c:1"] {
        fixture.put_store(address);
    }
    let region = fixture.cluster.region_at(b"").expect("the first region holds all keys").region.clone();
    (fixture, region)
}

#[test]
fn the_first_region_waits_for_all_stores() {
    let mut fixture = PersistedCluster::new(3);
    for (registered, address) in ["a:1", "b:1"].into_iter().enumerate() {
        assert_eq!(
            fixture.cluster.region_at(b"").unwrap_err(),
            Error::NotBootstrapped { registered, needed: 3 }
        );
        fixture.put_store(address);
        assert!(!fixture.cluster.is_bootstrapped());
    }
    fixture.put_store("c:1");
    assert!(fixture.cluster.is_bootstrapped());
}

#[test]
fn the_first_region_covers_everything_with_a_peer_on_each_store() {
    let (fixture, region) = three_stores();
    assert_eq!((region.start_key.len(), region.end_key.len()), (0, 0));
    assert_eq!(region.region_epoch, Some(RegionEpoch { conf_ver: 1, version: 1 }));
    let peer_stores: Vec<u64> = region.peers.iter().map(|peer| peer.store_id).collect();
    let stores: Vec<u64> = fixture.cluster.stores(false).map(|store| store.id).collect();
    assert_eq!(peer_stores, stores);
    let mut ids: Vec<u64> =
        region.peers.iter().map(|peer| peer.id).chain(stores).chain([region.id]).collect();
    ids.sort_unstable();
    ids.dedup();
    assert_eq!(ids.len(), 7, "all ids differ");
}

#[test]
fn later_stores_and_repeated_registration_leave_the_first_region_alone() {
    let (mut fixture, region) = three_stores();
    let first = region.peers[0].store_id;
    fixture.cluster.put_store(store(first, "a:1"), 0, DEAD_AFTER).unwrap();
    assert_eq!(fixture.cluster.take_changes(), [], "nothing new, nothing written");
    fixture.put_store("d:1");
    assert_eq!(fixture.cluster.region_at(b"").expect("the first region holds all keys").region, region);
}

#[test]
fn silent_store_may_change_its_address_but_not_to_one_in_use() {
    let (mut fixture, region) = three_stores();
    let (first, second) = (region.peers[0].store_id, region.peers[1].store_id);
    let taken = fixture.cluster.put_store(store(first, "b:1"), DEAD_AFTER, DEAD_AFTER).unwrap_err();
    assert_eq!(taken, Error::AddressTaken { address: "b:1".to_owned(), owner: second });
    let early = fixture.cluster.put_store(store(first, "a:2"), DEAD_AFTER - 1, DEAD_AFTER).unwrap_err();
    assert!(matches!(early, Error::MayBeAlive { silent_ms, .. } if silent_ms == DEAD_AFTER - 1));
    assert_eq!(fixture.cluster.take_changes(), [], "nothing is written before it is decided");
    fixture.cluster.put_store(store(first, "a:2"), DEAD_AFTER, DEAD_AFTER).unwrap();
    fixture.write();
    fixture.restart();
    assert_eq!(fixture.cluster.store(first).unwrap().0.address, "a:2");
}

#[test]
fn a_new_store_takes_the_address_of_a_dead_store_and_replaces_it() {
    let (mut fixture, region) = three_stores();
    let (old, new) = (region.peers[0].store_id, fixture.cluster.alloc_id());
    let early = fixture.cluster.put_store(store(new, "a:1"), DEAD_AFTER - 1, DEAD_AFTER);
    assert!(matches!(early, Err(Error::MayBeAlive { store_id, .. }) if store_id == old), "{early:?}");
    fixture.cluster.put_store(store(new, "a:1"), DEAD_AFTER, DEAD_AFTER).unwrap();
    fixture.write();
    fixture.restart();
    assert_eq!(fixture.cluster.store(old).unwrap().0.state(), StoreState::Offline);
    fixture.cluster.put_store(store(new, "a:1"), 1, DEAD_AFTER).expect("the new store may restart");
    fixture.cluster.put_store(store(old, "a:1"), 2, DEAD_AFTER).expect("the old directory may return");
    fixture.cluster.cancel_decommission(old).unwrap();
}

#[test]
fn a_new_store_cannot_take_the_address_of_a_running_store() {
    let (mut fixture, region) = three_stores();
    let (old, new) = (region.peers[0].store_id, fixture.cluster.alloc_id());
    fixture.cluster.put_store(store(new, "a:1"), 1, DEAD_AFTER).unwrap_err();
    for now in [2, 3] {
        fixture.cluster.store_heartbeat(StoreStats { store_id: old, ..StoreStats::default() }, now).unwrap();
    }
    let taken = fixture.cluster.put_store(store(new, "a:1"), 4, DEAD_AFTER);
    assert_eq!(taken, Err(Error::AddressTaken { address: "a:1".to_owned(), owner: old }));
    assert_eq!(fixture.cluster.store(old).unwrap().0.state(), StoreState::Up);
}

#[test]
fn a_store_that_is_replaced_before_the_bootstrap_gets_no_peer() {
    let mut fixture = PersistedCluster::new(2);
    let (old, new) = (fixture.put_store("a:1"), fixture.cluster.alloc_id());
    fixture.cluster.put_store(store(new, "a:1"), DEAD_AFTER, DEAD_AFTER).unwrap();
    assert!(!fixture.cluster.is_bootstrapped());
    fixture.put_store("b:1");
    assert!(!fixture.cluster.region_at(b"").unwrap().has_peer_on(old));
}

#[test]
fn one_of_three_stores_can_be_decommissioned_only_if_it_is_down() {
    let (mut fixture, region) = three_stores();
    let (dead, live) = (region.peers[0].store_id, region.peers[1].store_id);
    for now in [2000, 4000, 6000] {
        assert!(matches!(fixture.cluster.decommission(dead), Err(Error::StoreNeeded { .. })));
        fixture.cluster.store_heartbeat(StoreStats { store_id: live, ..StoreStats::default() }, now).unwrap();
    }
    assert!(matches!(fixture.cluster.decommission(live), Err(Error::StoreNeeded { .. })));
    fixture.cluster.decommission(dead).unwrap();
}

#[test]
fn an_unknown_size_keeps_the_known_size_until_the_region_splits() {
    let (mut fixture, mut region) = three_stores();
    let measured = RegionInfo { bytes: 50 << 20, ..heartbeat_info(&region, region.peers[0], 6) };
    fixture.cluster.region_heartbeat(measured).unwrap();
    fixture.heartbeat(&region, 1, 7).unwrap();
    assert_eq!(fixture.cluster.region(region.id).unwrap().bytes, 50 << 20);
    (region.end_key, region.region_epoch) = ("m".into(), Some(RegionEpoch { conf_ver: 1, version: 2 }));
    fixture.heartbeat(&region, 1, 7).unwrap();
    assert_eq!(fixture.cluster.region(region.id).unwrap().bytes, 0);
}

#[test]
fn copied_store_is_rejected_while_the_original_is_alive() {
    let (mut fixture, region) = three_stores();
    let first = region.peers[0].store_id;
    let stats = StoreStats { store_id: first, ..StoreStats::default() };
    let register_copy =
        |fixture: &mut PersistedCluster, now| fixture.cluster.put_store(store(first, "x:1"), now, DEAD_AFTER);
    assert!(matches!(register_copy(&mut fixture, 1), Err(Error::MayBeAlive { .. })));
    for now in [2, 3] {
        fixture.cluster.store_heartbeat(stats, now).unwrap();
    }
    let error = register_copy(&mut fixture, 4).unwrap_err();
    assert!(matches!(error, Error::StoreAlive { .. }));
    for fragment in ["store 1 runs at a:1", "x:1", "copy", "stop the one at a:1 first"] {
        assert!(error.to_string().contains(fragment), "{fragment:?} is not in: {error}");
    }
    assert_eq!(fixture.cluster.store(first).unwrap().0.address, "a:1");
    // The original store may register again at its old address at any time.
    fixture.cluster.put_store(store(first, "a:1"), 5, DEAD_AFTER).unwrap();
}

#[test]
fn oversized_stores_and_regions_and_too_many_stores_are_rejected() {
    let (mut fixture, region) = three_stores();
    let long = store(9, &"a".repeat(300));
    let long_status_address = Store { status_address: "a".repeat(300), ..store(9, "a:9") };
    for invalid in [long, long_status_address] {
        let rejection = fixture.cluster.put_store(invalid, 0, DEAD_AFTER);
        assert!(matches!(rejection, Err(Error::Invalid(_))), "{rejection:?}");
    }
    let many = vec![region.peers[0]; 101];
    let large = Region { peers: many, ..region.clone() };
    let long = Region { start_key: vec![b'k'; (64 << 10) + 1].into(), ..region.clone() };
    for invalid in [large, long] {
        assert!(matches!(fixture.heartbeat(&invalid, 0, 6), Err(Error::Invalid(_))));
    }
    let mut peers = region.peers.clone();
    peers.push(Peer::voter(99, 99));
    let elsewhere = Region { peers, ..region };
    assert_eq!(fixture.heartbeat(&elsewhere, 3, 6), Err(Error::StoreNotFound(99)));
    for id in 100..5000 {
        if let Err(rejection) = fixture.cluster.put_store(store(id, &format!("s:{id}")), 0, DEAD_AFTER) {
            assert!(matches!(rejection, Error::Invalid(_)) && fixture.cluster.stores(true).count() == 4000);
            return;
        }
    }
    panic!("there is no bound on stores");
}

#[test]
fn stores_without_id_or_address_are_rejected() {
    let mut fixture = PersistedCluster::new(1);
    for invalid in [store(0, "a:1"), store(1, "")] {
        assert!(matches!(fixture.cluster.put_store(invalid, 0, DEAD_AFTER), Err(Error::Invalid(_))));
    }
}

#[test]
fn tombstone_store_cannot_register_or_send_heartbeats() {
    let mut fixture = PersistedCluster::new(2);
    let mut tombstone = store(9, "a:1");
    tombstone.set_state(StoreState::Tombstone);
    fixture.cluster.put_store(tombstone, 0, DEAD_AFTER).unwrap();
    assert_eq!(fixture.cluster.put_store(store(9, "a:1"), 0, DEAD_AFTER), Err(Error::StoreTombstone(9)));
    let stats = StoreStats { store_id: 9, ..StoreStats::default() };
    assert_eq!(fixture.cluster.store_heartbeat(stats, 0), Err(Error::StoreTombstone(9)));
    assert_eq!(fixture.cluster.stores(false).count(), 0);
    assert_eq!(fixture.cluster.stores(true).count(), 1);
    fixture.put_store("a:1");
}

#[test]
fn region_heartbeats_update_the_leader_and_stale_ones_are_rejected() {
    let (mut fixture, region) = three_stores();
    assert_eq!(fixture.cluster.region_at(b"k").unwrap().leader, None);
    fixture.heartbeat(&region, 1, 6).unwrap();
    assert_eq!(fixture.cluster.region_at(b"k").unwrap().leader, Some(region.peers[1]));
    assert!(matches!(fixture.heartbeat(&region, 0, 5), Err(Error::Stale { .. })));
    let newer = Region { region_epoch: Some(RegionEpoch { conf_ver: 2, version: 1 }), ..region.clone() };
    fixture.heartbeat(&newer, 2, 7).unwrap();
    assert!(matches!(fixture.heartbeat(&region, 1, 8), Err(Error::Stale { .. })));
    assert_eq!(fixture.cluster.region_at(b"k").unwrap().leader, Some(region.peers[2]));
}

#[test]
fn malformed_region_heartbeats_are_rejected() {
    let (mut fixture, region) = three_stores();
    let non_member = Peer::voter(99, 99);
    let empty = Region { start_key: "b".into(), end_key: "a".into(), ..region.clone() };
    let without_epoch = Region { region_epoch: None, ..region.clone() };
    let invalid = [(Region::default(), non_member), (region.clone(), non_member), (empty, region.peers[0])];
    for (region, leader) in invalid.into_iter().chain([(without_epoch, region.peers[0])]) {
        let result = fixture.cluster.region_heartbeat(heartbeat_info(&region, leader, 6));
        assert!(matches!(result, Err(Error::Invalid(_))));
    }
    // If an impossibly high epoch or term were accepted once, every later heartbeat would look stale.
    let with_epoch = |version, conf_ver| Region {
        region_epoch: Some(RegionEpoch { version, conf_ver }),
        ..region.clone()
    };
    for (region, term) in
        [(with_epoch(u64::MAX, 1), 6), (with_epoch(1, u64::MAX), 6), (region.clone(), u64::MAX)]
    {
        let result = fixture.cluster.region_heartbeat(heartbeat_info(&region, region.peers[0], term));
        assert!(matches!(result, Err(Error::Invalid(_))));
    }
    fixture.heartbeat(&region, 0, 6).unwrap();
}

#[test]
fn both_halves_of_a_split_survive_a_restart() {
    let (mut fixture, region) = three_stores();
    let epoch = Some(RegionEpoch { conf_ver: 1, version: 2 });
    let right = Region { start_key: "m".into(), region_epoch: epoch, ..region.clone() };
    let left = Region { id: 77, end_key: "m".into(), region_epoch: epoch, ..region };
    fixture.heartbeat(&left, 0, 6).unwrap();
    fixture.heartbeat(&right, 0, 6).unwrap();
    fixture.restart();
    let found: Vec<Region> = fixture
        .cluster
        .scan_regions(b"", b"", 10)
        .unwrap()
        .into_iter()
        .map(|info| info.region.clone())
        .collect();
    assert_eq!(found, [left, right]);
}

#[test]
fn restart_forgets_leaders_but_keeps_ids_timestamps_and_regions() {
    let (mut fixture, region) = three_stores();
    fixture.heartbeat(&region, 0, 6).unwrap();
    let highest = fixture.cluster.alloc_id();
    let before = fixture.cluster.timestamp(5, 1_000_000).unwrap();
    assert_eq!(fixture.cluster.update_gc_safe_point(50), 50);
    fixture.write();
    fixture.restart();
    assert_eq!(fixture.cluster.config(), ClusterConfig { cluster_id: 7, replicas: 3 });
    assert!(fixture.cluster.alloc_id() > highest);
    // The machine's clock was set back while the scheduler was down.
    let after = fixture.cluster.timestamp(1, 500_000).unwrap();
    assert!((after.physical, after.logical) > (before.physical, before.logical));
    assert_eq!(fixture.cluster.update_gc_safe_point(40), 50);
    let info = fixture.cluster.region_at(b"").unwrap();
    assert_eq!((info.region.clone(), info.leader), (region, None));
}

#[test]
fn loading_foreign_or_corrupt_state_fails() {
    assert!(Cluster::load([]).unwrap().is_none());
    let foreign = [(b"cluster".to_vec(), b"short".to_vec())];
    assert!(matches!(Cluster::load(foreign), Err(Error::Corrupt(_))));
    let without_cluster_id = [(b"ids".to_vec(), 5u64.to_be_bytes().to_vec())];
    assert!(matches!(Cluster::load(without_cluster_id), Err(Error::Corrupt(_))));
    let (mut fixture, _) = three_stores();
    fixture.disk.insert(b"store/\0\0\0\0\0\0\0\x01".to_vec(), vec![0xff; 3]);
    assert!(matches!(Cluster::load(fixture.disk), Err(Error::Corrupt(_))));
}

#[test]
fn region_replaced_by_an_overlapping_one_stays_deleted_after_a_restart() {
    let (mut fixture, region) = three_stores();
    let epoch = |version| Some(RegionEpoch { conf_ver: 1, version });
    let left = Region { id: 77, end_key: "m".into(), region_epoch: epoch(2), ..region.clone() };
    let right = Region { start_key: "m".into(), region_epoch: epoch(2), ..region.clone() };
    let whole = Region { region_epoch: epoch(3), ..region };
    for region in [&left, &right, &whole] {
        fixture.heartbeat(region, 0, 6).unwrap();
    }
    fixture.restart();
    let found = fixture.cluster.scan_regions(b"", b"", 10).unwrap();
    assert_eq!(found.iter().map(|info| &info.region).collect::<Vec<_>>(), [&whole]);
    assert!(fixture.cluster.region(77).is_err());
}

#[test]
fn option_overrides_survive_a_restart_and_take_precedence_over_flags() {
    let (mut fixture, _) = three_stores();
    let value = |fixture: &PersistedCluster, name: &str| {
        let settings = fixture.cluster.settings();
        let found = settings.iter().find(|setting| setting.name == name).unwrap();
        (found.value, found.is_set)
    };
    fixture.cluster.set_options(Options { moves_max: 2, repairs_max: 3, ..Options::default() });
    assert_eq!(value(&fixture, "moves-max"), (2, false));
    fixture.cluster.override_option("moves-max", Some(7)).unwrap();
    fixture.cluster.override_option("balance-leader", Some(0)).unwrap();
    fixture.write();
    fixture.restart();
    fixture.cluster.set_options(Options { moves_max: 3, repairs_max: 4, ..Options::default() });
    assert_eq!(value(&fixture, "moves-max"), (7, true));
    assert_eq!(value(&fixture, "balance-leader"), (0, true));
    assert_eq!(value(&fixture, "repairs-max"), (4, false));
    fixture.cluster.override_option("moves-max", None).unwrap();
    fixture.write();
    assert_eq!(value(&fixture, "moves-max"), (3, false));
    fixture.restart();
    assert_eq!(value(&fixture, "moves-max"), (4, false), "the default of those who set nothing");
    for (name, invalid_value) in [("moves-max", Some(0)), ("balance-region", Some(2)), ("no-such", Some(1))] {
        assert!(
            matches!(fixture.cluster.override_option(name, invalid_value), Err(Error::Invalid(_))),
            "{name}"
        );
    }
    assert_eq!(fixture.cluster.take_changes(), []);
}

#[test]
fn the_number_of_replicas_can_change_and_needs_as_many_stores() {
    let (mut fixture, _) = three_stores();
    for invalid_value in [0, 4, 8] {
        assert!(
            matches!(fixture.cluster.set_replicas(invalid_value), Err(Error::Invalid(_))),
            "{invalid_value}"
        );
    }
    fixture.put_store("d:1");
    fixture.put_store("e:1");
    fixture.cluster.override_option("replicas", Some(5)).unwrap();
    fixture.write();
    fixture.restart();
    assert_eq!(fixture.cluster.config(), ClusterConfig { cluster_id: 7, replicas: 5 });
}

#[test]
fn scan_ranges_reports_a_gap_only_if_full_coverage_is_required() {
    let (mut fixture, region) = three_stores();
    let epoch = Some(RegionEpoch { conf_ver: 1, version: 2 });
    let left = Region { id: 77, end_key: "m".into(), region_epoch: epoch, ..region.clone() };
    let right = Region { start_key: "m".into(), region_epoch: epoch, ..region };
    fixture.heartbeat(&left, 0, 6).unwrap();
    let scan = |fixture: &PersistedCluster, ranges: &[(&str, &str)], limit, must_be_whole| {
        let ranges: Vec<(&[u8], &[u8])> =
            ranges.iter().map(|(start, end)| (start.as_bytes(), end.as_bytes())).collect();
        let found = fixture.cluster.scan_ranges(&ranges, limit, must_be_whole)?;
        Ok::<Vec<u64>, Error>(found.into_iter().map(|info| info.region.id).collect())
    };
    assert_eq!(scan(&fixture, &[("a", "c"), ("k", "z")], 9, false), Ok(vec![77]));
    assert_eq!(scan(&fixture, &[("a", "c"), ("k", "z")], 9, true), Err(Error::Gap("m".to_owned())));
    assert_eq!(scan(&fixture, &[("a", "c"), ("k", "m")], 9, true), Ok(vec![77]));
    fixture.heartbeat(&right, 0, 6).unwrap();
    assert_eq!(scan(&fixture, &[("a", "c"), ("k", "z"), ("x", "")], 9, true), Ok(vec![77, right.id]));
    assert_eq!(scan(&fixture, &[("a", "c"), ("k", "z"), ("x", "")], 1, true), Ok(vec![77]));
}

#[test]
fn partial_write_leaves_only_the_newest_regions_after_a_restart() {
    let (mut fixture, region) = three_stores();
    let epoch = |version| Some(RegionEpoch { conf_ver: 1, version });
    let left = Region { id: 77, end_key: "m".into(), region_epoch: epoch(2), ..region.clone() };
    let right = Region { start_key: "m".into(), region_epoch: epoch(2), ..region.clone() };
    fixture.heartbeat(&left, 0, 6).unwrap();
    fixture.heartbeat(&right, 0, 6).unwrap();
    let before = fixture.disk.clone();
    fixture.heartbeat(&Region { region_epoch: epoch(3), ..region.clone() }, 0, 6).unwrap();
    // The new region was written, but the region that it replaces was not deleted.
    fixture
        .disk
        .extend(before.into_iter().filter(|(key, _)| !fixture.disk.contains_key(key)).collect::<Vec<_>>());
    fixture.restart();
    assert!(fixture.cluster.region(77).is_err());
    fixture.write();
    fixture.restart();
    assert_eq!(fixture.cluster.take_changes(), [], "what was left over is gone");
}
