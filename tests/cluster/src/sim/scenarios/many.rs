//! Adds splits, membership changes and leader transfers to a simulated run. They use a separate RNG, so the
//! run's other random choices stay the same.

use harness::rng::{self, Rng};
use verdict::{Fault, Operation, Plan, RegionAct, RegionChange, RegionKnobs, SplitPlace, StoreFault, Timed};

use super::profile::{Regions, StoreTest};
use crate::sim::read_modes;
use crate::sim::workloads::steady::steady;

/// Adds a scheduler and random region changes to `plan`.
pub fn draw(test: &StoreTest, seed: u64, plan: &mut Plan) {
    let mut rng = Rng::new(seed, rng::name(test.name) ^ rng::name("regions"));
    let rng = &mut rng;
    let knobs = &mut plan.knobs.store;
    knobs.extra.regions = RegionKnobs {
        replicas: rng.pick(&[3, 3, 3, 2, 1]),
        scheduler_us: rng.pick(&[500, 5_000, 50_000]),
        scheduler_loss_ppm: rng.pick(&[0, 50_000, 300_000]),
        heartbeat_ms: rng.pick(&[20, 50, 200]),
        places: test.profile.regions == Regions::Placed,
    };
    let mut limit = |name: &str, value: u64| _ = knobs.extra.limits.insert(name.to_owned(), value);
    limit("leader_missing_ticks", rng.range(50, 200));
    if rng.one_in(2) {
        let max = rng.pick(&[100, 300, 1_000]);
        limit("region_bytes_max", max);
        limit("region_split_bytes", max / 2);
        limit("split_check_ticks", rng.range(2, 20));
    }
    if test.profile.extensions && rng.one_in(3) {
        limit("consistency_check_ticks", rng.range(20, 80));
    }
    if test.profile.extensions && rng.one_in(4) {
        limit("hibernate_ticks", rng.pick(&[5, 20]));
    }
    draw_region_operations(test.profile.regions, plan, rng);
    plan.operations.sort_by_key(|operation| operation.at_us);
}

/// The number of crash points per store in the scenario that tries a power loss at each disk operation
/// ([`sweep`]). Crash point `n` is a power loss after `n` disk operations.
const CRASH_POINTS: u64 = 1_200;
/// The number of stores in the scenario that tries a power loss at each disk operation ([`sweep`]).
const STORES: u64 = 4;
/// The number of runs needed to test a power loss at every crash point of every store. A crash point is a
/// number of disk operations after which power fails. Each run has its own seed and tests one crash point of
/// one store.
pub const SWEEP: u64 = STORES * CRASH_POINTS;

/// Fills `plan` with a short fixed scenario in which regions split, and peers are added, removed and
/// replaced. One store loses power during the scenario. `seed` selects that store, and the number of disk
/// operations after which its power fails.
pub fn sweep(seed: u64, plan: &mut Plan) {
    // All seeds of a sweep share the script and its random delays, so only the crash point varies.
    plan.noise = 1 + seed / SWEEP;
    let knobs = &mut plan.knobs;
    knobs.chaos_ms = 2_200;
    knobs.compact_entries = 4;
    knobs.store.log_gc_ticks = 5;
    knobs.store.log_gc_count_limit = 8;
    (knobs.store.clients, knobs.store.keys, knobs.store.read_mode) = (3, 6, read_modes::INDEX);
    knobs.store.extra.regions = RegionKnobs {
        replicas: 3,
        scheduler_us: 500,
        scheduler_loss_ppm: 0,
        heartbeat_ms: 20,
        places: false,
    };
    knobs.store.extra.limits.insert("leader_missing_ticks".to_owned(), 50);
    // Spread consecutive seeds across the script, so that a few seeds sample all of it.
    let calls = seed / STORES % CRASH_POINTS * 193 % CRASH_POINTS;
    let cut = StoreFault::PowerLossAtWrite { node: 1 + seed % STORES, calls, down_ms: 60 };
    plan.faults = vec![Timed { at_us: 0, what: Fault::Store(cut) }];
    plan.operations = steady(plan, 2_100, 25);
    let split = |place, right_derive| RegionChange::Split { place, more: 0, right_derive };
    let member = |store, learner| RegionChange::Member { store, learner };
    let changes = [
        (250, 3, split(SplitPlace::Key, false)),
        (400, 0, member(4, false)),
        (550, 5, member(4, true)),
        (700, 0, member(2, false)),
        (850, 5, member(4, false)),
        (1_000, 1, split(SplitPlace::Behind, true)),
        (1_200, 0, member(2, false)),
        (1_400, 5, member(3, false)),
        (1_600, 5, member(3, true)),
        (1_800, 4, split(SplitPlace::Key, true)),
    ];
    for (at_ms, key, change) in changes {
        let what = Operation::Region(RegionAct { key, change });
        plan.operations.push(Timed { at_us: at_ms * 1_000, what });
    }
    plan.operations.sort_by_key(|operation| operation.at_us);
}

fn draw_region_operations(regions: Regions, plan: &mut Plan, rng: &mut Rng) {
    plan.operations.retain(|operation| !matches!(operation.what, Operation::Transfer { .. }));
    let gap_ms = rng.pick(&[30, 100, 300]);
    let mut at_us = rng.range(200_000, 500_000);
    while at_us < plan.knobs.chaos_ms * 1_000 {
        let action =
            RegionAct { key: rng.below(plan.knobs.store.keys), change: draw_change(regions, plan, rng) };
        plan.operations.push(Timed { at_us, what: Operation::Region(action) });
        // Sometimes issue two changes at once, so that they race.
        at_us += if rng.one_in(5) { 1 } else { 1_000 + rng.below(2_000 * gap_ms) };
    }
}

fn draw_change(regions: Regions, plan: &Plan, rng: &mut Rng) -> RegionChange {
    let store = rng.range(1, plan.knobs.nodes);
    // Of ten kinds, three are splits, five are membership changes, and two are leader transfers.
    let kinds = match regions {
        Regions::Splits => 0..3,
        Regions::Members => 3..10,
        // The scheduler changes members.
        Regions::Placed if rng.one_in(2) => 0..3,
        Regions::One | Regions::All | Regions::Placed => 0..10,
    };
    match rng.range(kinds.start, kinds.end - 1) {
        0..3 => RegionChange::Split {
            place: rng.pick(&[
                SplitPlace::Key,
                SplitPlace::Key,
                SplitPlace::Key,
                SplitPlace::Behind,
                SplitPlace::Start,
                SplitPlace::End,
            ]),
            more: if rng.one_in(4) { rng.range(1, 3) } else { 0 },
            right_derive: rng.one_in(2),
        },
        3..8 => RegionChange::Member { store, learner: rng.one_in(3) },
        _ => RegionChange::Transfer { store },
    }
}

#[cfg(test)]
mod tests {
    use harness::suite::Body;
    use verdict::Layers;

    use super::*;
    use crate::sim::World;
    use crate::suite::soak;

    #[test]
    fn region_power_loss_sweeps_cover_every_disk_operation() {
        for name in ["region_sweep", "replacement_sweep"] {
            let test = soak::TESTS.iter().find(|test| test.name == name).unwrap();
            let Body::Simulation(sweep, _) = test.body else { panic!("{name}") };
            let mut plan = sweep.draw_plan(0);
            plan.faults
                .retain(|fault| !matches!(fault.what, Fault::Store(StoreFault::PowerLossAtWrite { .. })));
            let mut world = World::new(&plan, Layers::ALL);
            world.run().expect("the reference passes");
            let calls = &world.disk_op_counts;
            assert!(calls.iter().all(|calls| (20..=CRASH_POINTS).contains(calls)), "{name}: {calls:?}");
        }
    }
}
