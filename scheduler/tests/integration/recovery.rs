//! Tests the scheduler's core after its state was lost or restored from a copy, and its limits on timestamps.

use std::collections::BTreeMap;

use proto::metapb::{Store, StoreState};
use proto::recoverypb::{ReportRequest, ReportResponse};
use scheduler::Cluster;
use scheduler::cluster::ClusterConfig;
use scheduler::tso::LOGICAL_MAX;

const CONFIG: ClusterConfig = ClusterConfig { cluster_id: 7, replicas: 3 };
const HOUR: u64 = 3_600_000;

/// A test cluster: a scheduler with its disk, and five stores. Each store holds a backup of the scheduler's
/// state, from which the scheduler recovers if its disk is lost or restored from an old copy.
struct World {
    cluster: Cluster,
    disk: BTreeMap<Vec<u8>, Vec<u8>>,
    stores: BTreeMap<u64, ReportRequest>,
}

impl World {
    fn new() -> World {
        let mut world =
            World { cluster: Cluster::new(CONFIG), disk: BTreeMap::new(), stores: BTreeMap::new() };
        for _ in 0..5 {
            let id = world.cluster.alloc_id();
            let store = Store { id, address: format!("n{id}"), ..Store::default() };
            world.cluster.put_store(store.clone(), 0, 1).unwrap();
            world
                .stores
                .insert(id, ReportRequest { cluster_id: 7, store: Some(store), ..Default::default() });
        }
        world.report_all(0, 0);
        world
    }

    fn save(&mut self) -> BTreeMap<Vec<u8>, Vec<u8>> {
        for change in self.cluster.take_changes() {
            match change.value {
                Some(value) => self.disk.insert(change.key, value),
                None => self.disk.remove(&change.key),
            };
        }
        self.disk.clone()
    }

    fn restore(&mut self, copy: BTreeMap<Vec<u8>, Vec<u8>>) {
        self.cluster = Cluster::load(copy.clone()).unwrap().unwrap();
        self.disk = copy;
    }

    fn report(&mut self, id: u64, system_ms: u64, now_ms: u64) -> Option<ReportResponse> {
        let report = self.stores.get_mut(&id).unwrap();
        assert!(self.cluster.on_report(report, now_ms).unwrap());
        self.cluster.check_ready(now_ms).ok()?;
        let time_ms = self.cluster.time_ms(system_ms, now_ms);
        let response = self.cluster.report_response(report, time_ms);
        report.limits = response.limits;
        if let Some(decisions) = response.decisions.clone() {
            (report.revision, report.decisions) = (decisions.revision, Some(decisions));
        }
        Some(response)
    }

    fn report_all(&mut self, system_ms: u64, now_ms: u64) {
        let ids: Vec<u64> = self.stores.keys().copied().collect();
        ids.iter().chain(&ids).for_each(|id| _ = self.report(*id, system_ms, now_ms));
    }

    fn timestamp(&mut self, system_ms: u64, now_ms: u64) -> u64 {
        let time_ms = self.cluster.time_ms(system_ms, now_ms);
        let timestamp = self.cluster.timestamp(1, time_ms).unwrap();
        timestamp.physical as u64 * LOGICAL_MAX + timestamp.logical as u64
    }
}

#[test]
fn ids_and_timestamps_never_regress_after_a_restore_or_rebuild() {
    for rebuilds in [false, true] {
        let mut world = World::new();
        let copy = world.save();
        (0..5000).for_each(|_| _ = world.cluster.alloc_id());
        let safe_point = world.timestamp(5 * HOUR, 0);
        world.cluster.advance_gc_safe_point(safe_point, 5 * HOUR).unwrap();
        world.cluster.override_option("replicas", Some(4)).unwrap();
        world.cluster.declare_lost(&[2]).unwrap();
        world.report_all(5 * HOUR, 0);
        // These ids and this timestamp are allocated after the stores' last reports.
        let id = (0..900).map(|_| world.cluster.alloc_id()).max().unwrap();
        let timestamp = world.timestamp(5 * HOUR + 2500, 2500);

        world.restore(copy);
        if rebuilds {
            world.cluster = Cluster::rebuilt(CONFIG);
        }
        assert!(world.cluster.check_ready(HOUR).is_err(), "no store has reported");
        world.report_all(HOUR, 0);
        assert!(world.cluster.alloc_id() > id);
        assert!(world.timestamp(HOUR, 0) > timestamp);
        assert_eq!(world.cluster.gc_safe_point(), safe_point);
        assert_eq!(world.cluster.config().replicas, 4);
        assert_eq!(world.cluster.store(2).unwrap().0.state(), StoreState::Tombstone);
        assert!(world.report(2, HOUR, 0).unwrap().is_tombstone);
    }
}

#[test]
fn the_scheduler_waits_for_all_stores_then_for_a_majority_then_for_one() {
    for (reporting, waits_until_ms) in [(5, 0), (3, 1000), (2, 10_000), (1, 10_000)] {
        let mut world = World::new();
        let state = world.save();
        world.restore(state);
        let ids: Vec<u64> = world.stores.keys().copied().take(reporting).collect();
        ids.into_iter().for_each(|id| _ = world.report(id, 0, 0));
        assert!(waits_until_ms == 0 || world.cluster.check_ready(waits_until_ms - 1).is_err());
        assert_eq!(world.cluster.check_ready(waits_until_ms), Ok(()), "{reporting} stores");
    }
}

#[test]
fn other_stores_remember_a_generation_that_the_restored_scheduler_has_forgotten() {
    let mut world = World::new();
    let (copy, old_store) = (world.save(), world.stores[&1].clone());
    world.stores.entry(1).and_modify(|report| (report.generation, report.is_starting) = (9, true));
    world.report_all(0, 0);
    world.restore(copy);
    world.stores.insert(1, old_store);
    world.report_all(0, 0);
    assert_eq!(world.report(1, 0, 0).unwrap().outdated_by, Some(9));
}

#[test]
fn the_decisions_of_a_lost_store_are_not_adopted() {
    let mut world = World::new();
    let (copy, survivor) = (world.save(), world.stores[&1].clone());
    (1..=9).for_each(|moves| {
        world.cluster.override_option("moves-max", Some(moves)).map(|()| _ = world.save()).unwrap()
    });
    world.report_all(0, 0);
    world.restore(copy);
    world.stores.insert(1, survivor);
    world.report(1, 0, 10_000).unwrap();
    world.cluster.declare_lost(&[2]).unwrap();
    assert!(world.report(2, 0, 10_000).unwrap().is_tombstone);
    assert!(world.cluster.settings().iter().all(|setting| setting.value != 9));
}

#[test]
fn a_store_is_not_made_a_tombstone_by_an_outdated_region_table() {
    let mut world = World::new();
    let spare = *world.stores.keys().last().unwrap();
    world.cluster.decommission(spare).unwrap();
    world.cluster.balance(0);
    assert_eq!(world.cluster.store(spare).unwrap().0.state(), StoreState::Offline);
    let mut info = world.cluster.region_at(b"").unwrap().clone();
    info.leader = Some(info.region.peers[0]);
    world.cluster.region_heartbeat(info).unwrap();
    world.cluster.balance(0);
    assert_eq!(world.cluster.store(spare).unwrap().0.state(), StoreState::Tombstone);
}

#[test]
fn a_hold_stops_the_safe_point_until_it_expires_and_survives_a_restart() {
    let mut world = World::new();
    let (held, later) = (world.timestamp(1000, 0), world.timestamp(2000, 0));
    world.cluster.hold_gc_safe_point("backup", held, 5000, 2000).unwrap();
    let state = world.save();
    world.restore(state);
    assert_eq!(world.cluster.advance_gc_safe_point(later, 6999), Ok(held));
    assert_eq!(world.cluster.advance_gc_safe_point(later, 7000), Ok(later));
    assert!(world.cluster.hold_gc_safe_point("backup", held, 5000, 7000).is_err());
    assert!(world.cluster.hold_gc_safe_point("backup", later, u64::MAX, 7000).is_err());
}

#[test]
fn flood_of_large_timestamp_batches_advances_time_by_at_most_a_minute() {
    let mut cluster = Cluster::new(CONFIG);
    let served = (0..100_000).take_while(|_| cluster.client_timestamp(200_000, HOUR).is_ok()).count();
    assert!((60_000..60_010).contains(&served), "{served}");
    assert!(cluster.client_timestamp(1, HOUR).is_ok());
}

#[test]
fn a_planned_stop_skips_no_time() {
    let mut world = World::new();
    for start_ms in [HOUR, HOUR + 1500, HOUR + 3000] {
        world.report_all(start_ms, 0);
        assert_eq!(world.timestamp(start_ms, 0) / LOGICAL_MAX, start_ms);
        world.report_all(start_ms + 1000, 1000);
        world.cluster.prepare_stop();
        let state = world.save();
        world.restore(state);
    }
}

proptest::proptest! {
    /// Each start finds the system clock far in the past. A restart uses the newest state or any earlier copy.
    #[test]
    fn timestamps_increase_across_stops_crashes_and_old_copies(
        runs in proptest::collection::vec((0..2000u64, 0..2000u64, proptest::arbitrary::any::<[bool; 3]>(), 0..4usize), 1..8),
    ) {
        let (mut world, mut copies, mut last) = (World::new(), Vec::new(), 0);
        world.report_all(HOUR, 0);
        for (number, (report_ms, allocate_ms, [changes_option, stops, uses_copy], age)) in runs.into_iter().enumerate() {
            world.report_all(0, 0);
            world.report_all(0, report_ms);
            if changes_option {
                world.cluster.override_option("moves-max", Some(number as u64 + 1)).unwrap();
            }
            copies.push(world.save());
            // The stores do not learn of this timestamp.
            for now_ms in [report_ms, report_ms + allocate_ms] {
                let timestamp = world.timestamp(0, now_ms);
                proptest::prop_assert!(std::mem::replace(&mut last, timestamp) < timestamp);
            }
            if stops {
                world.cluster.prepare_stop();
            }
            copies.push(world.save());
            let age = if uses_copy { age.min(copies.len() - 1) } else { 0 };
            world.restore(copies[copies.len() - 1 - age].clone());
        }
    }
}
