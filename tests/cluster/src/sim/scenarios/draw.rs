//! Generates the plan of a run (its settings, faults and requests) from a seed. It first makes the random
//! choices that all tests share, and then adds the features that the particular test enables.

use harness::rng::{self, Rng};
use verdict::Plan;

use super::profile::{ONE_WAY, Regions, StoreTest, Story};
use super::{extra, harsh, leases, load, many, modes, script, swarm, transactions};

/// Generates the settings, faults and requests of the run of `test` with `seed`.
pub fn draw_plan(test: &StoreTest, seed: u64) -> Plan {
    let mut plan = swarm::draw_base(test, seed);
    script::tell(&test.profile, seed, &mut plan);
    if test.profile.extensions {
        draw_extra_features(test, seed, &mut plan);
    } else {
        modes::draw_optional_features(test, seed, &mut plan);
    }
    if test.profile.regions != Regions::One && test.profile.story != Story::RegionSweep {
        many::draw(test, seed, &mut plan);
    }
    if test.profile.transactions {
        transactions::draw_transactions(test, seed, &mut plan);
    }
    if test.profile.harsh {
        harsh::draw_stress_settings(test, seed, &mut plan);
    }
    if test.profile.restores {
        harsh::draw_restores(test, seed, &mut plan);
    }
    if test.profile.server_defaults {
        leases::with_hibernation(
            &mut plan,
            &mut Rng::new(seed, rng::name(test.name) ^ rng::name("defaults")),
        );
    }
    if test.name == ONE_WAY.name {
        load::script_one_way_faults(&mut plan, &mut Rng::new(seed, rng::name("one way")));
    }
    plan
}

/// Extends a run's `plan` with settings, faults and requests for features that the course does not cover,
/// such as leases or full disks. Some tests get a fixed scenario, and the others a random mix.
fn draw_extra_features(test: &StoreTest, seed: u64, plan: &mut Plan) {
    let mut rng = Rng::new(seed, rng::name(test.name) ^ rng::name("beyond"));
    match test.profile.story {
        Story::Leases => leases::script_lease_scenario(plan, &mut rng),
        Story::SlowStore => load::script_slow_store(plan, &mut rng),
        Story::FullDisk => load::script_full_disk(plan, &mut rng),
        Story::Flood => load::script_write_flood(plan, &mut rng),
        Story::AwayUnderWrites => load::script_store_down_under_writes(plan),
        _ => extra::draw_extra_features(plan, &mut rng),
    }
    plan.faults.sort_by_key(|fault| fault.at_us);
    plan.operations.sort_by_key(|operation| operation.at_us);
}

#[cfg(test)]
mod tests {
    use harness::proof;

    use super::super::profile::{PROFILES, REGIONS};

    #[test]
    fn generated_plans_are_valid() {
        for test in PROFILES.iter().chain([&REGIONS]) {
            for seed in 0..100 {
                let plan = proof::of_a_plan(test, seed);
                assert!(test.profile.snapshots || plan.knobs.store.log_gc_ticks == 0);
            }
        }
    }
}
