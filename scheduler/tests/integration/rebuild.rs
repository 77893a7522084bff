//! Tests rebuilds of the scheduler in the presence of stores that were declared lost, in every order of their
//! reports.

use std::collections::BTreeMap;

use proto::metapb::{Peer, Region, RegionEpoch, Store, StoreState};
use proto::recoverypb::{ReportRequest, ReportResponse};
use scheduler::Cluster;
use scheduler::cluster::ClusterConfig;
use scheduler::health::ClusterState;
use scheduler::regions::RegionInfo;

const CONFIG: ClusterConfig = ClusterConfig { cluster_id: 7, replicas: 3 };
/// The time between two reports in milliseconds, which is longer than every timeout of the scheduler.
const STEP_MS: u64 = 60_000;
/// The value of the option `moves-max` in the history that the forced recovery continues.
const RECOVERED_MOVES: u64 = 77;

type Disk = BTreeMap<Vec<u8>, Vec<u8>>;

/// A scheduler with its disk, and the reports that the stores would send it.
struct World {
    cluster: Cluster,
    disk: Disk,
    now_ms: u64,
    stores: BTreeMap<u64, ReportRequest>,
}

/// The directories that a cluster has left behind after forced recoveries.
struct History {
    stores: BTreeMap<u64, ReportRequest>,
    lost: Vec<u64>,
    /// The scheduler's state at the end of the abandoned history.
    abandoned: Disk,
}

/// Returns the heartbeat of a region that starts at `start` and has no end. Its first store leads it.
fn region(id: u64, start: &'static str, epoch: u64, stores: &[u64]) -> RegionInfo {
    let peers: Vec<Peer> = stores.iter().map(|store| Peer::voter(id + store, *store)).collect();
    let (leader, region_epoch) = (Some(peers[0]), Some(RegionEpoch { conf_ver: epoch, version: epoch }));
    let region = Region { id, start_key: start.into(), region_epoch, peers, ..Region::default() };
    RegionInfo { region, leader, term: epoch, ..RegionInfo::default() }
}

/// Returns the heartbeat of a region that was split off in the abandoned history, and so has a higher epoch.
fn abandoned_region() -> RegionInfo {
    region(200, "m", 9, &[2, 3, 1])
}

impl World {
    fn with(cluster: Cluster, stores: BTreeMap<u64, ReportRequest>) -> World {
        World { cluster, disk: Disk::new(), now_ms: 0, stores }
    }

    fn save(&mut self) -> Disk {
        for change in self.cluster.take_changes() {
            match change.value {
                Some(value) => self.disk.insert(change.key, value),
                None => self.disk.remove(&change.key),
            };
        }
        self.disk.clone()
    }

    fn start_from(&mut self, disk: Disk) {
        (self.cluster, self.disk, self.now_ms) = (Cluster::load(disk.clone()).unwrap().unwrap(), disk, 0);
    }

    fn restart(&mut self) {
        let disk = self.save();
        self.start_from(disk);
    }

    fn add_store(&mut self, id: u64) {
        let store = Store { id, address: format!("n{id}"), ..Store::default() };
        self.cluster.put_store(store.clone(), 0, 1).unwrap();
        self.stores.insert(id, ReportRequest { cluster_id: 7, store: Some(store), ..Default::default() });
    }

    /// Sends a report as a store does: with its copy only on request. Returns `None` if the scheduler waits.
    fn report(&mut self, id: u64) -> Option<ReportResponse> {
        let report = self.stores.get_mut(&id).unwrap();
        let short = ReportRequest { decisions: None, ..report.clone() };
        if !self.cluster.on_report(&short, self.now_ms).unwrap() {
            assert!(self.cluster.on_report(report, self.now_ms).unwrap());
        }
        self.now_ms += STEP_MS;
        self.cluster.check_ready(self.now_ms).ok()?;
        let response = self.cluster.report_response(report, self.now_ms);
        if let Some(newer) = response.decisions.clone().filter(|copy| copy.revision > report.revision) {
            (report.revision, report.decisions) = (newer.revision, Some(newer));
        }
        Some(response)
    }

    fn report_twice(&mut self, ids: &[u64]) {
        ids.iter().chain(ids).for_each(|id| _ = self.report(*id));
    }

    fn tombstones(&self) -> Vec<u64> {
        let stores = self.cluster.stores(true);
        stores.filter(|store| store.state() == StoreState::Tombstone).map(|store| store.id).collect()
    }

    fn moves_max(&self) -> u64 {
        self.cluster.settings().iter().find(|setting| setting.name == "moves-max").unwrap().value
    }
}

impl History {
    /// Store 1 misses `missed` decisions and a split. Then the stores 2 and 3 are lost with the scheduler's
    /// newest state, and the stores 4 and 5 replace them. With `loses_again`, store 1 is lost later too.
    fn new(missed: u64, loses_again: bool) -> History {
        let mut world = World::with(Cluster::new(CONFIG), BTreeMap::new());
        (1..=3).for_each(|id| world.add_store(id));
        world.report_twice(&[1, 2, 3]);
        let before = world.save();
        for moves in 1..=missed {
            world.cluster.override_option("moves-max", Some(moves)).unwrap();
            world.save();
        }
        world.cluster.region_heartbeat(abandoned_region()).unwrap();
        world.report_twice(&[2, 3]);
        let abandoned = world.save();

        world.start_from(before);
        world.report(1).unwrap();
        world.cluster.declare_lost(&[2, 3]).unwrap();
        (4..=5).for_each(|id| world.add_store(id));
        world.report_twice(&[1, 4, 5]);
        let mut lost = vec![2, 3];
        if loses_again {
            world.cluster.declare_lost(&[1]).unwrap();
            world.report(5).unwrap();
            lost.insert(0, 1);
        }
        // Only store 4 has the newest decision.
        world.cluster.override_option("moves-max", Some(RECOVERED_MOVES)).unwrap();
        world.report(4).unwrap();
        History { stores: world.stores, lost, abandoned }
    }

    /// Starts a scheduler with `--rebuild`, on an empty directory or on the abandoned state.
    fn rebuild(&self, is_empty: bool, is_starting: bool) -> World {
        let mut world = World::with(Cluster::rebuilt(CONFIG), self.stores.clone());
        world.stores.values_mut().for_each(|report| report.is_starting = is_starting);
        if !is_empty {
            world.start_from(self.abandoned.clone());
            world.cluster.start_rebuild();
        }
        world
    }

    /// Checks that the scheduler serves the recovered history, and that every store follows it.
    fn check_recovered(&self, world: &mut World, case: &str) {
        world.report_twice(&[1, 2, 3, 4, 5]);
        assert_eq!((world.tombstones(), world.moves_max()), (self.lost.clone(), RECOVERED_MOVES), "{case}");
        for id in 1..=5 {
            assert_eq!(world.report(id).unwrap().is_tombstone, self.lost.contains(&id), "{case}");
            assert_eq!(world.stores[&id].decisions.as_ref().unwrap().tombstone_stores, self.lost, "{case}");
        }
        assert!(world.cluster.region_heartbeat(abandoned_region()).is_err(), "{case}");
        assert_eq!(world.cluster.region_heartbeat(region(100, "", 2, &[4, 5])), Ok(()), "{case}");
        assert_eq!(world.cluster.region_at(b"z").unwrap().region.id, 100, "{case}");
    }
}

/// Returns all orders of `ids`.
fn permutations(ids: &[u64]) -> Vec<Vec<u64>> {
    let starting_with = |first: &u64| {
        let rest: Vec<u64> = ids.iter().copied().filter(|id| id != first).collect();
        permutations(&rest).into_iter().map(|order| [vec![*first], order].concat()).collect::<Vec<_>>()
    };
    if ids.is_empty() { vec![Vec::new()] } else { ids.iter().flat_map(starting_with).collect() }
}

#[test]
fn lost_store_stays_a_tombstone_in_every_order_of_reports_and_restarts() {
    for (missed, loses_again) in [(0, false), (20, false), (20, true)] {
        let history = History::new(missed, loses_again);
        for (number, order) in permutations(&[1, 2, 3, 4, 5]).into_iter().enumerate() {
            for (is_empty, restart_at) in
                [true, false].into_iter().flat_map(|is_empty| (0..5).map(move |at| (is_empty, at)))
            {
                let case = format!("{missed} {loses_again}: {order:?}, {is_empty}, restart at {restart_at}");
                let mut world = history.rebuild(is_empty, (number + restart_at) % 2 == 0);
                for (position, id) in order.iter().enumerate() {
                    if position == restart_at {
                        let known = world.tombstones();
                        world.restart();
                        assert_eq!(world.tombstones(), known, "{case}");
                    }
                    let serves = world.report(*id).is_some();
                    assert!(!serves || world.tombstones() == history.lost, "{case}: serves too early");
                    _ = world.cluster.region_heartbeat(abandoned_region());
                    assert!(world.cluster.region_at(b"z").is_err(), "{case}: routes to a lost store");
                }
                history.check_recovered(&mut world, &case);
            }
        }
    }
}

/// A scheduler that starts on an old copy without `--rebuild` may serve before any store can correct it.
#[test]
fn a_late_tombstone_wins_over_higher_revisions_and_epochs() {
    for loses_again in [false, true] {
        let history = History::new(20, loses_again);
        for order in permutations(&[1, 2, 3, 4, 5]) {
            let mut world = World::with(Cluster::new(CONFIG), history.stores.clone());
            world.start_from(history.abandoned.clone());
            world.report_twice(&order);
            assert_eq!(world.tombstones(), history.lost, "{order:?}");
            assert!(world.cluster.region_at(b"z").is_err(), "{order:?}");
        }
    }
}

#[test]
fn confirm_missing_covers_only_its_stores_and_does_not_survive_a_restart() {
    let history = History::new(20, false);
    let mut world = history.rebuild(true, true);
    world.report_twice(&[2, 3, 4]);
    assert!(world.cluster.confirm_missing(&[1, 9]).is_err());
    world.cluster.confirm_missing(&[5]).unwrap();
    let health = world.cluster.health(world.now_ms, STEP_MS);
    assert_eq!(health.state, ClusterState::Unavailable);
    assert_eq!(health.rebuild.map(|status| (status.reported, status.awaited)), Some((vec![4], vec![1])));

    world.restart();
    assert_eq!(world.report(4), None);
    assert_eq!(world.cluster.rebuild_status().unwrap().awaited, [1, 5]);
    world.cluster.confirm_missing(&[1, 5]).unwrap();
    assert!(world.report(4).is_some());
    world.restart();
    assert_eq!(world.cluster.rebuild_status(), None);
    history.check_recovered(&mut world, "the missing stores return");
}

#[test]
fn a_rebuild_waits_for_unlisted_stores_if_all_listed_ones_are_just_starting() {
    let mut world = World::with(Cluster::new(CONFIG), BTreeMap::new());
    (1..=3).for_each(|id| world.add_store(id));
    world.report_twice(&[1, 2, 3]);
    for (is_starting, serves_at_ms) in [(false, 0), (true, 10_000)] {
        let mut cluster = Cluster::rebuilt(CONFIG);
        for report in world.stores.values() {
            assert!(cluster.on_report(&ReportRequest { is_starting, ..report.clone() }, 0).unwrap());
        }
        assert!(serves_at_ms == 0 || cluster.check_ready(serves_at_ms - 1).is_err());
        assert_eq!(cluster.check_ready(serves_at_ms), Ok(()));
    }
}
