//! Tests the scheduler's assessment of the cluster's health. Failures must be reported as problems, and
//! normal operation must not be.

use proto::disk_usage::DiskUsage;
use proto::metapb::{Peer, Region, RegionEpoch, Store};
use proto::pdpb::StoreStats;
use proto::recoverypb::{Replica, ReportRequest};
use scheduler::Cluster;
use scheduler::cluster::ClusterConfig;
use scheduler::health::{ClusterState, Health, RegionState, Staleness, StoreCondition};
use scheduler::regions::RegionInfo;

/// The time without a heartbeat, in milliseconds, after which the health check counts a store or region as
/// failed.
const TIMEOUT_MS: u64 = 10_000;

/// A cluster whose stores and leaders send a heartbeat every second.
struct Fixture {
    cluster: Cluster,
    now_ms: u64,
    /// The heartbeat that the fixture sends to the scheduler for each running store.
    stores: Vec<StoreStats>,
    /// The heartbeat that the fixture sends to the scheduler for each region. It is sent only while the store
    /// of the region's leader is running.
    regions: Vec<RegionInfo>,
}

fn region(id: u64, start: &str, end: &str, version: u64, leader: u64) -> RegionInfo {
    let peer = |store_id| Peer::voter(id + store_id, store_id);
    let region = Region {
        id,
        start_key: start.to_owned().into(),
        end_key: end.to_owned().into(),
        region_epoch: Some(RegionEpoch { conf_ver: 1, version }),
        peers: (1..=3).map(peer).collect(),
    };
    RegionInfo { region, leader: Some(peer(leader)), term: 6, ..RegionInfo::default() }
}

fn stats(store_id: u64) -> StoreStats {
    StoreStats { store_id, capacity: 1000, available: 500, ..StoreStats::default() }
}

impl Fixture {
    /// Creates a healthy cluster of four stores. Store 1 leads region 100, and store 2 leads region 200. Both
    /// have replicas on the stores 1 to 3.
    fn new() -> Fixture {
        let mut cluster = Cluster::new(ClusterConfig { cluster_id: 7, replicas: 3 });
        for id in 1..=4 {
            cluster.put_store(Store { id, address: format!("s:{id}"), ..Store::default() }, 0, 0).unwrap();
        }
        let regions = vec![region(100, "", "m", 2, 1), region(200, "m", "", 2, 2)];
        let mut fixture = Fixture { cluster, now_ms: 0, stores: (1..=4).map(stats).collect(), regions };
        assert_eq!(fixture.after(30).state, ClusterState::Healthy);
        fixture
    }

    /// Simulates `seconds` seconds, in which the running stores and their region leaders send heartbeats.
    /// Returns the scheduler's report on the cluster's health afterwards.
    fn after(&mut self, seconds: u64) -> Health {
        for _ in 0..seconds {
            self.now_ms += 1000;
            for stats in &self.stores {
                self.cluster.store_heartbeat(*stats, self.now_ms).unwrap();
                for info in self.regions.iter().filter(|info| info.leader.unwrap().store_id == stats.store_id)
                {
                    self.cluster.region_heartbeat(info.clone()).unwrap();
                    self.cluster.record_region_heartbeat(info.region.id, 5000, self.now_ms);
                }
            }
        }
        self.cluster.health(self.now_ms, TIMEOUT_MS)
    }

    fn kill(&mut self, store_id: u64) {
        self.stores.retain(|stats| stats.store_id != store_id);
    }

    /// Simulates a restart: replaces the scheduler with a new one, loaded from the state that the old one has
    /// persisted.
    fn restart_scheduler(&mut self) {
        let changes = self.cluster.take_changes().into_iter().map(|change| (change.key, change.value));
        let pairs = std::collections::BTreeMap::from_iter(changes).into_iter();
        self.cluster = Cluster::load(pairs.filter_map(|(key, value)| Some((key, value?)))).unwrap().unwrap();
        self.now_ms = 0;
    }
}

fn unhealthy(health: &Health) -> Vec<(u64, RegionState)> {
    health.unhealthy.iter().map(|region| (region.id, region.state)).collect()
}

#[test]
fn dead_stores_degrade_the_cluster_and_then_make_it_unavailable() {
    let mut fixture = Fixture::new();
    fixture.kill(3);
    assert_eq!(fixture.after(9).state, ClusterState::Healthy);
    let health = fixture.after(1);
    assert_eq!((health.state, health.stores[2].condition), (ClusterState::Degraded, StoreCondition::Down));
    assert_eq!((health.under_replicated_regions(), health.down_peers(), health.regions_led()), (2, 2, 2));
    // The leader of region 100 hibernates, so it does not notice that it has lost its quorum.
    fixture.kill(2);
    let health = fixture.after(10);
    assert_eq!(unhealthy(&health), [(100, RegionState::NoQuorum), (200, RegionState::NoQuorum)]);
    assert_eq!((health.state, health.unavailable_regions()), (ClusterState::Unavailable, 2));
    assert_eq!(health.regions_led(), 0);
    fixture.stores = (1..=4).map(stats).collect();
    assert_eq!(fixture.after(1).state, ClusterState::Healthy);
}

#[test]
fn a_region_whose_leader_died_is_listed_first_until_it_has_another() {
    let mut fixture = Fixture::new();
    fixture.kill(2);
    assert_eq!(
        unhealthy(&fixture.after(10)),
        [(200, RegionState::NoLeader), (100, RegionState::UnderReplicated)]
    );
    fixture.regions[1] = region(200, "m", "", 2, 3);
    assert_eq!(fixture.after(1).state, ClusterState::Degraded);
}

#[test]
fn a_leader_that_stops_reporting_is_noticed_although_its_store_runs() {
    let mut fixture = Fixture::new();
    fixture.regions.remove(0);
    assert_eq!(fixture.after(14).state, ClusterState::Healthy);
    let health = fixture.after(1);
    assert_eq!((unhealthy(&health), health.regions_led()), (vec![(100, RegionState::NoLeader)], 1));
}

#[test]
fn one_store_that_returns_does_not_revive_the_others() {
    let mut fixture = Fixture::new();
    fixture.stores.clear();
    fixture.after(60);
    fixture.stores.push(stats(1));
    let health = fixture.after(1);
    assert_eq!((health.state, health.stores[1].condition), (ClusterState::Unavailable, StoreCondition::Down));
}

#[test]
fn restarted_scheduler_reports_unknown_health_until_stores_report() {
    let mut fixture = Fixture::new();
    fixture.restart_scheduler();
    let health = fixture.after(0);
    assert_eq!((health.state, health.stores[0].condition), (ClusterState::Unknown, StoreCondition::Unknown));
    fixture.kill(4);
    assert_eq!(fixture.after(9).state, ClusterState::Unknown);
    assert_eq!(fixture.after(1).state, ClusterState::Degraded);
}

#[test]
fn full_and_stopping_stores_do_not_count_as_replicas() {
    let mut fixture = Fixture::new();
    fixture.stores[3].available = 10;
    let health = fixture.after(1);
    assert_eq!(
        (health.state, health.stores[3].condition),
        (ClusterState::Degraded, StoreCondition::LowSpace)
    );
    fixture.stores[2].is_stopping = true;
    assert_eq!(fixture.after(1).under_replicated_regions(), 2);
    fixture.stores[1].set_disk_usage(DiskUsage::AlmostFull);
    assert_eq!(
        unhealthy(&fixture.after(1)),
        [(100, RegionState::OutOfSpace), (200, RegionState::OutOfSpace)]
    );
}

#[test]
fn followers_that_lag_or_do_not_respond_are_reported() {
    let mut fixture = Fixture::new();
    fixture.regions[0].pending = vec![103];
    fixture.regions[1].down = vec![203];
    let health = fixture.after(10);
    assert_eq!((health.down_peers(), health.lagging_peers()), (1, 0));
    assert_eq!(fixture.after(1).lagging_peers(), 1);
}

#[test]
fn moves_decommissioning_and_splits_are_healthy() {
    let mut fixture = Fixture::new();
    fixture.cluster.decommission(3).unwrap();
    fixture.regions[0].region.peers.push(Peer::learner(104, 4));
    fixture.regions[0].pending = vec![104];
    assert_eq!(fixture.after(60).state, ClusterState::Healthy);
    // The left half reports first. The right half's new leader has not heard from its followers yet.
    fixture.regions[1] = region(200, "m", "t", 3, 2);
    assert_eq!(fixture.after(5).state, ClusterState::Healthy);
    fixture.regions.push(RegionInfo { pending: vec![301, 303], ..region(300, "t", "", 3, 2) });
    assert_eq!(fixture.after(5).state, ClusterState::Healthy);
}

#[test]
fn a_half_of_a_split_that_never_reports_is_unavailable() {
    let mut fixture = Fixture::new();
    fixture.regions[1] = region(200, "t", "", 3, 2);
    let health = fixture.after(11);
    assert_eq!((health.state, health.gaps), (ClusterState::Unavailable, vec![("m".into(), "t".into())]));
}

#[test]
fn holds_on_the_safe_point_are_listed_oldest_first_until_they_expire() {
    let (mut cluster, at_ms) = (Fixture::new().cluster, |ms: u64| ms << 18);
    cluster.update_gc_safe_point(at_ms(1000));
    cluster.hold_gc_safe_point("a", at_ms(3000), 9000, 5000).unwrap();
    cluster.hold_gc_safe_point("b", at_ms(2000), 2000, 5000).unwrap();
    let gc = cluster.gc_status(6000);
    let holds =
        Vec::from_iter(gc.holds.iter().map(|hold| (hold.name.as_str(), hold.age_ms, hold.expires_in_ms)));
    assert_eq!((gc.age_ms, holds), (5000, vec![("b", 4000, 1000), ("a", 3000, 8000)]));
    assert_eq!(cluster.gc_status(7000).holds.len(), 1);
}

#[test]
fn stores_of_another_cluster_make_the_cluster_unhealthy() {
    let store = Some(Store { id: 1, ..Store::default() });
    let foreign = ReportRequest { cluster_id: 8, store, ..ReportRequest::default() };
    let mut empty = Cluster::new(ClusterConfig { cluster_id: 7, replicas: 3 });
    assert!(empty.on_report(&foreign, 0).is_err());
    let health = empty.health(100 * TIMEOUT_MS, TIMEOUT_MS);
    assert_eq!((health.state, health.foreign_stores), (ClusterState::Unavailable, [(8, vec![1])].into()));

    let mut fixture = Fixture::new();
    assert!(fixture.cluster.on_report(&foreign, fixture.now_ms).is_err());
    assert_eq!(fixture.after(1).state, ClusterState::Degraded);
    assert_eq!(fixture.after(10).state, ClusterState::Healthy);
}

#[test]
fn a_survivor_is_stale_if_a_quorum_of_lost_stores_ran_without_it() {
    use Staleness::{Complete, Current, Stale, Unknown};
    let survivor = |info: &RegionInfo| {
        let (region, peer) = (Some(info.region.clone()), Some(info.region.peers[0]));
        Replica { region, peer, last_term: 6, ..Replica::default() }
    };
    // The stores stop in this order, 30 s apart, and then store 1 runs again.
    for (stops, expected) in
        [(&[2, 3][..], Current), (&[3, 1, 2], Current), (&[1, 2, 3], Stale { missed_ms: Some(32_000) })]
    {
        let mut fixture = Fixture::new();
        for id in stops {
            fixture.stores.retain(|stats| stats.store_id != *id);
            fixture.after(30);
        }
        fixture.stores = vec![stats(1)];
        fixture.after(30);
        let staleness = |replica: &Replica, lost: &[u64]| fixture.cluster.staleness(replica, lost);
        let (leader, follower) = (survivor(&fixture.regions[0]), survivor(&fixture.regions[1]));
        assert_eq!(staleness(&follower, &[2, 3]), expected, "{stops:?}");
        assert_eq!(staleness(&leader, &[2, 3]), Complete);
        assert_eq!(staleness(&follower, &[2]), Complete);
        assert!(matches!(staleness(&Replica { last_term: 5, ..follower }, &[2, 3]), Stale { .. }));
        assert!(matches!(staleness(&survivor(&region(100, "", "", 1, 1)), &[2, 3]), Stale { .. }));
        let rebuilt = Cluster::rebuilt(fixture.cluster.config());
        assert_eq!(rebuilt.staleness(&leader, &[2, 3]), Unknown);
    }
}

#[test]
fn leaderless_ranges_cover_dead_deposed_and_unreported_leaders() {
    let leaderless = |fixture: &Fixture| fixture.cluster.leaderless_ranges(fixture.now_ms, TIMEOUT_MS);
    let mut fixture = Fixture::new();
    assert_eq!(leaderless(&fixture), []);
    fixture.kill(1);
    fixture.after(10);
    assert_eq!(leaderless(&fixture), [("".into(), "m".into())], "the leader's store is down");

    let mut fixture = Fixture::new();
    fixture.regions.pop();
    fixture.after(15);
    assert_eq!(leaderless(&fixture), [("m".into(), "".into())], "the leader has stepped down");

    let mut fixture = Fixture::new();
    fixture.regions[0] = region(100, "", "c", 3, 1);
    fixture.after(1);
    assert_eq!(leaderless(&fixture), [("c".into(), "m".into())], "the region has never reported");
    fixture.restart_scheduler();
    assert_eq!(leaderless(&fixture), [], "no leader has had the time to report");
}

#[test]
fn scheduler_stall_does_not_mark_live_stores_as_down() {
    let down = |health: Health| {
        Vec::from_iter(
            health.stores.iter().filter(|store| !store.condition.is_running()).map(|store| store.id),
        )
    };
    let mut fixture = Fixture::new();
    fixture.kill(4);
    fixture.after(10);
    for _ in 0..50 {
        fixture.cluster.record_stall(fixture.now_ms..fixture.now_ms + 1000);
        fixture.now_ms += 1000;
        assert_eq!((down(fixture.after(0)), unhealthy(&fixture.after(0))), (vec![4], vec![]));
    }
    fixture.kill(3);
    assert_eq!(down(fixture.after(9)), [4]);
    assert_eq!(down(fixture.after(1)), [3, 4]);
}
