//! Adds harsher conditions to a simulated run: byte limits that a few requests reach, scheduler restarts, and
//! a permanently lost store. They use a separate RNG and separate tests, so that the seeds of regression
//! tests still produce the same runs.

use harness::rng::{self, Rng};
use verdict::{
    Fault, Operation, Plan, RegionAct, RegionChange, RestoreFault, RestoredPart, StoreFault, Timed,
};

use super::profile::{Regions, StoreTest, Story};
use crate::sim::world::limits::BYTE_LIMITS;

/// The size limit, in bytes, that these runs set for one Raft log entry and for all entries in one Raft
/// message. Every request that the simulated clients send fits within it.
const CHUNK_BYTES: u64 = 4_000;

/// Makes the simulated run `plan` harder, as far as the settings of `test` allow. Sets low size limits, for
/// example for log entries and Raft messages. Also schedules scheduler restarts and the permanent loss of one
/// store.
pub fn draw_stress_settings(test: &StoreTest, seed: u64, plan: &mut Plan) {
    if test.profile.story == Story::RegionSweep {
        // Use the same time for all seeds, early enough for the scheduler to declare the store down within
        // the script.
        return replace_store(plan, 3, 300_000);
    }
    let mut rng = Rng::new(seed, rng::name(test.name) ^ rng::name("harsh"));
    let chaos_us = plan.knobs.chaos_ms * 1_000;
    // MVCC garbage collection proposes entries that exceed these limits.
    if !test.profile.transactions {
        plan.knobs.store.value_bytes = rng.pick(&[100, 1_500, 3_000]);
        plan.knobs.store.chunk_bytes = plan.knobs.store.chunk_bytes.max(CHUNK_BYTES);
        plan.knobs.store.extra.held_bytes_max = 0;
        draw_byte_limits(plan, &mut rng);
    }
    if test.profile.regions != Regions::One {
        let what = Fault::Store(StoreFault::SchedulerRestart);
        plan.faults.extend((0..rng.below(4)).map(|_| Timed { at_us: rng.below(chaos_us), what }));
    }
    if test.profile.regions == Regions::Placed {
        replace_store(plan, rng.range(1, 3), rng.below(chaos_us));
    }
    plan.faults.sort_by_key(|fault| fault.at_us);
}

fn draw_byte_limits(plan: &mut Plan, rng: &mut Rng) {
    plan.knobs.max_message_bytes = plan.knobs.max_message_bytes.min(CHUNK_BYTES);
    let limits = &mut plan.knobs.store.extra.limits;
    limits.insert("raft_entry_bytes_max".to_owned(), CHUNK_BYTES);
    for limit in BYTE_LIMITS {
        if rng.one_in(2) {
            limits.insert(limit.name.to_owned(), rng.pick(limit.candidate_values));
        }
    }
}

/// Adds a fault to `plan` that permanently destroys store `node` at `at_us`. `node` must be one of the first
/// three stores. The store with the highest id then starts empty, and the scheduler recreates the lost
/// replicas.
fn replace_store(plan: &mut Plan, node: u64, at_us: u64) {
    prepare_replacement(plan, at_us);
    plan.faults.push(Timed { at_us, what: Fault::Store(StoreFault::Lost { node }) });
}

/// Adjusts `plan` so that the scheduler has a spare store with which to replace a lost one. The spare is the
/// store with the highest id. It is kept down from the start of the run until `at_us`.
fn prepare_replacement(plan: &mut Plan, at_us: u64) {
    let regions = &mut plan.knobs.store.extra.regions;
    (regions.replicas, regions.places) = (3, true);
    plan.knobs.store.extra.limits.insert("leader_missing_ticks".to_owned(), 50);
    // Random membership changes could leave a region whose majority depends on the lost store.
    plan.operations.retain(|timed| {
        !matches!(timed.what, Operation::Region(RegionAct { change: RegionChange::Member { .. }, .. }))
    });
    let late_start = Fault::Crash { node: plan.knobs.nodes, down_ms: at_us / 1_000 };
    plan.faults.insert(0, Timed { at_us: 0, what: late_start });
}

/// Adds faults to `plan` that lose data directories or restore them from old copies. At most one store loses
/// data, so a majority keeps its disks.
pub fn draw_restores(test: &StoreTest, seed: u64, plan: &mut Plan) {
    let mut rng = Rng::new(seed, rng::name(test.name) ^ rng::name("restores"));
    let chaos_us = plan.knobs.chaos_ms * 1_000;
    let mut times: Vec<u64> = (0..4).map(|_| rng.range(1, chaos_us - 1)).collect();
    times.sort_unstable();
    let node = rng.range(1, 3);
    let part = rng.pick(&[RestoredPart::Raftdb, RestoredPart::Kvdb, RestoredPart::Both, RestoredPart::Both]);
    let database = rng.pick(&[RestoredPart::Raftdb, RestoredPart::Kvdb]);
    let store_faults = match rng.below(3) {
        0 => vec![RestoreFault::LoseStore { node, part: database }],
        _ => vec![RestoreFault::CopyStore { node }, RestoreFault::RestoreStore { node, part }],
    };
    let scheduler_faults = match rng.below(3) {
        0 => vec![RestoreFault::RebuildScheduler],
        _ => vec![RestoreFault::CopyScheduler, RestoreFault::RestoreScheduler],
    };
    // The scheduler's faults come first. If it forgot a store's start before another store had a copy of
    // that, nobody could tell that the store's older directory is outdated.
    let (faults, times) = match rng.below(3) {
        0 => (store_faults, vec![times[0], times[2]]),
        1 => (scheduler_faults, vec![times[0], times[2]]),
        _ => ([scheduler_faults, store_faults].concat(), times),
    };
    prepare_replacement(plan, rng.below(chaos_us));
    // Graded runs never probe before a membership change, and real stores always do.
    if rng.one_in(2) {
        plan.knobs.store.extra.limits.insert("change_peer_probe_ticks".to_owned(), 20);
    }
    let timed = |(fault, at_us)| Timed { at_us, what: Fault::Store(StoreFault::Restore(fault)) };
    plan.faults.extend(faults.into_iter().zip(times).map(timed));
    plan.faults.sort_by_key(|fault| fault.at_us);
}
