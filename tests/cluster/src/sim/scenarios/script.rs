//! Simulation scenarios with a fixed script of faults and requests, instead of randomly generated ones.
//! Message delays and timeouts still vary from seed to seed.

use verdict::{Defect, Demand, FailPoint, Fault, Operation, Plan, StoreFault, Timed};

use super::extra::{self, add_fault_at};
use super::many;
use super::profile::{Profile, Story};
use crate::sim::workloads::steady::steady;

/// Overwrites the random faults and requests in `plan` with a fixed script, if the test's settings
/// (`profile`) name one of the scripted scenarios of this module. In scenarios that try many crash points,
/// `seed` selects the point.
pub fn tell(profile: &Profile, seed: u64, plan: &mut Plan) {
    match profile.story {
        Story::Random(_) => {}
        Story::OnePartition => script_partitions(plan),
        Story::DeposedLeader => script_deposed_leader(plan),
        Story::OneSnapshot => script_snapshot(plan),
        Story::PowerSweep => script_power_loss_sweep(profile.snapshots, seed, plan),
        Story::NamedPlaces => script_fail_point_crashes(seed, plan),
        Story::RegionSweep => many::sweep(seed, plan),
        // These scenarios are added later, with their own RNG.
        Story::Leases | Story::SlowStore | Story::AwayUnderWrites | Story::FullDisk | Story::Flood => {}
    }
}

/// The longest time that may pass without a successful write while a majority is healthy, in milliseconds. It
/// allows for several elections, and for clients to find the new leader.
const WRITE_OUTAGE_MS_MAX: u64 = 900;

/// Fills `plan`, the script of a simulated run, with two network partitions, one after the other. The first
/// isolates the leader. The second separates two of the five stores from the rest. Clients send requests
/// throughout.
fn script_partitions(plan: &mut Plan) {
    plan.knobs.chaos_ms = 3_200;
    // The first fault always leaves the leader in the minority, whichever store leads.
    let (first, second) = (600, 2_000);
    plan.faults = vec![
        add_fault_at(first, Fault::IsolateLeader { for_ms: 1_200 }),
        add_fault_at(second, Fault::Partition { side: 0b00011, for_ms: 1_100 }),
    ];
    plan.knobs.store.extra.impatient_ms = 250;
    for (since_ms, until_ms) in [(first, first + 1_200), (second, second + 1_100)] {
        extra::add_liveness_demand(
            plan,
            until_ms,
            Demand::Served { since_ms, gap_ms: WRITE_OUTAGE_MS_MAX, reads: false },
        );
    }
    plan.operations = steady(plan, 3_100, 25);
}

/// Isolates the leader twice, while half of the requests go to a random store.
fn script_deposed_leader(plan: &mut Plan) {
    plan.knobs.chaos_ms = 3_000;
    plan.faults = vec![
        add_fault_at(600, Fault::IsolateLeader { for_ms: 700 }),
        add_fault_at(1_700, Fault::IsolateLeader { for_ms: 900 }),
    ];
    plan.operations = steady(plan, 2_900, 12);
    for (nth, timed) in plan.operations.iter_mut().enumerate() {
        if let Operation::Client(request) = &mut timed.what {
            request.defect = if nth % 2 == 0 { Defect::AnyStore } else { Defect::None };
        }
    }
}

/// Partitions a store while the log grows far beyond its limits, so that it needs a snapshot.
fn script_snapshot(plan: &mut Plan) {
    plan.knobs.chaos_ms = 3_500;
    plan.knobs.compact_entries = 5;
    plan.knobs.store.log_gc_ticks = 5;
    plan.knobs.store.log_gc_count_limit = 10;
    plan.faults = vec![
        add_fault_at(500, Fault::Partition { side: 0b001, for_ms: 1_000 }),
        add_fault_at(2_000, Fault::Store(StoreFault::AllDown { power: false, down_ms: 50 })),
        // The followers commit the leader's last proposals without its knowledge. It then catches up from a
        // snapshot that covers them.
        add_fault_at(2_300, Fault::Store(StoreFault::DeafLeader { for_ms: 800 })),
        add_fault_at(2_330, Fault::IsolateLeader { for_ms: 770 }),
    ];
    // Half of the clients wait for the isolated leader in vain. The others pause until there is a new leader,
    // and then make its log grow.
    plan.knobs.store.clients = 6;
    plan.operations = steady(plan, 3_400, 20);
    plan.operations.retain(|timed| !is_in_idle_period(timed));
    for timed in &mut plan.operations {
        if let Operation::Client(request) = &mut timed.what
            && request.client > 3
            && timed.at_us > 2_700_000
        {
            request.defect = Defect::AnyStore;
        }
    }
}

fn is_in_idle_period(timed: &Timed<Operation>) -> bool {
    let Operation::Client(request) = timed.what else { return false };
    request.client > 3 && (2_200_000..2_700_000).contains(&timed.at_us)
}

/// The number of crash points that `script_power_loss_sweep` tries on each store. Each is a power loss after
/// a different number of disk operations.
const CRASH_POINTS: u64 = 750;
/// The number of simulated runs for each combination of store and fail point. A fail point is a named place
/// in the code at which a test can cut the power. The first run cuts it the first time that the store gets
/// there, the second run the second time, and so on.
const RUNS_PER_FAIL_POINT: u64 = 60;
/// The number of runs needed to test a power loss at every crash point of all three stores. A crash point is
/// a number of disk operations after which power fails, and each store has `CRASH_POINTS` of them. Each run
/// tests one.
pub const SWEEP: u64 = 3 * CRASH_POINTS;
/// The number of runs needed to test a power loss at every fail point of all three stores. A fail point is a
/// named place in the code. Each one gets `RUNS_PER_FAIL_POINT` runs per store: one cuts the power on the
/// store's first visit to that place, one on its second visit, and so on.
pub const NAMED: u64 = 3 * FailPoint::ALL.len() as u64 * RUNS_PER_FAIL_POINT;

/// Fills `plan` with a short fixed scenario in which one of three stores loses power. `seed` selects that
/// store, and the number of disk operations after which its power fails. If `snapshots` is set, logs are
/// compacted so early that a lagging store needs a snapshot.
fn script_power_loss_sweep(snapshots: bool, seed: u64, plan: &mut Plan) {
    let store = 1 + seed % 3;
    // Spread consecutive seeds across the script, so that a few seeds sample all of it.
    let calls = seed / 3 % CRASH_POINTS * 193 % CRASH_POINTS;
    plan.knobs.chaos_ms = 1_400;
    if snapshots {
        plan.knobs.compact_entries = 3;
        plan.knobs.store.log_gc_ticks = 4;
        plan.knobs.store.log_gc_count_limit = 6;
    }
    plan.knobs.store.clients = 3;
    plan.knobs.store.keys = 6;
    // All seeds of a sweep share the script and its random delays, so only the crash point varies.
    plan.noise = 1 + seed / SWEEP;
    plan.faults = vec![
        add_fault_at(0, Fault::Store(StoreFault::PowerLossAtWrite { node: store, calls, down_ms: 60 })),
        add_fault_at(350, Fault::Partition { side: 0b001, for_ms: 300 }),
        add_fault_at(900, Fault::Partition { side: 0b010, for_ms: 300 }),
    ];
    plan.operations = steady(plan, 1_300, 25);
}

/// Fills `plan` with a short fixed scenario in which one of three stores loses power. The power fails when
/// the store reaches a fail point, which is a named place in its code, for the n-th time. `seed` selects the
/// store, the fail point and n.
fn script_fail_point_crashes(seed: u64, plan: &mut Plan) {
    script_power_loss_sweep(true, 0, plan);
    let point = FailPoint::ALL[(seed / 3) as usize % FailPoint::ALL.len()];
    let skipped_hits = seed / (3 * FailPoint::ALL.len() as u64) % RUNS_PER_FAIL_POINT;
    power_loss_at(plan, 1 + seed % 3, point, skipped_hits);
    plan.noise = 1 + seed / NAMED;
}

fn power_loss_at(plan: &mut Plan, node: u64, point: FailPoint, skipped_hits: u64) {
    plan.faults[0] = add_fault_at(
        0,
        Fault::Store(StoreFault::PowerLossAt { node, point, passes: skipped_hits, down_ms: 60 }),
    );
}

#[cfg(test)]
mod tests {
    use verdict::Layers;

    use super::super::draw::draw_plan;
    use super::super::profile::{Profile, StoreTest, Story};
    use super::*;
    use crate::sim::World;

    const SCRIPTED: StoreTest = StoreTest {
        name: "2c-store::power_loss",
        profile: Profile::CALM.stores(&[3]).clients(&[3]).story(Story::PowerSweep).snapshots(),
    };

    #[test]
    fn store_recovers_from_a_power_loss_at_every_fail_point() {
        for point in FailPoint::ALL {
            let mut losses = 0;
            for (node, skipped_hits) in
                (1..=3).flat_map(|node| [0, 1, 2, 9, 40].map(|skipped_hits| (node, skipped_hits)))
            {
                let mut plan = draw_plan(&SCRIPTED, 0);
                power_loss_at(&mut plan, node, point, skipped_hits);
                let mut world = World::new(&plan, Layers::ALL);
                let result = world.run();
                assert!(result.is_ok(), "{} at n{node} after {skipped_hits}: {result:?}", point.name());
                losses += usize::from(world.stores[node as usize - 1].incarnation > 1);
            }
            println!("{}: {losses} of 15 came to it", point.name());
            assert!(losses > 1, "{} is not on the way", point.name());
        }
    }

    #[test]
    fn power_loss_sweep_covers_every_disk_operation_and_a_snapshot() {
        let mut plan = draw_plan(&SCRIPTED, 0);
        plan.faults.remove(0);
        let mut world = World::new(&plan, Layers::ALL);
        world.run().expect("the reference passes");
        println!("calls to the disks: {:?}; snapshots: {}", world.disk_op_counts, world.transfers.len());
        assert!(
            world.disk_op_counts.iter().all(|calls| (200..=CRASH_POINTS).contains(calls)),
            "{:?}",
            world.disk_op_counts
        );
        assert!(!world.transfers.is_empty(), "no snapshot was sent");
    }
}
