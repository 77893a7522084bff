//! Adds features that the course does not cover, such as clock drift, to the plan of a simulated run. They
//! use a separate RNG, so they do not change what a seed produces in graded tests.

use harness::rng::Rng;
use verdict::{Demand, Fault, Knobs, Operation, Plan, StoreFault, Timed};

use crate::sim::read_modes::uses_leases;
use crate::sim::world::limits::LIMITS;

/// The maximum number of bytes that a store may hold in messages, mailboxes, its log and snapshot files. The
/// flood scenario has its own limit.
const HELD_BYTES_MAX: u64 = 2 << 20;

/// Randomly adds conditions to the simulated run `plan` that go beyond what the course teaches. They are
/// duplicates of old messages, several poller threads, low values for the store's configured limits, clock
/// drift, leader transfers and slow stores.
pub fn draw_extra_features(plan: &mut Plan, rng: &mut Rng) {
    plan.knobs.store.extra.held_bytes_max = HELD_BYTES_MAX;
    if rng.one_in(2) {
        plan.knobs.store.extra.strays = true;
        plan.knobs.store.extra.stray_ppm = rng.pick(&[2_000, 20_000, 100_000]);
    }
    if rng.one_in(2) {
        draw_pollers(&mut plan.knobs, rng);
    }
    for limit in LIMITS {
        if rng.one_in(4) {
            plan.knobs.store.extra.limits.insert(limit.name.to_owned(), rng.pick(limit.candidate_values));
        }
    }
    if uses_leases(plan.knobs.store.read_mode) {
        draw_clock_skew(&mut plan.knobs, rng);
    }
    if rng.one_in(2) {
        draw_transfers(plan, rng);
    }
    if rng.one_in(3) {
        let count = rng.range(1, 2);
        plan.faults.extend((0..count).map(|_| draw_slow_span(&plan.knobs, rng)));
    }
}

/// Randomly chooses the number of pollers (the threads that run a store's state machines), and how often and
/// for how long a poller pauses in the middle of processing a batch.
pub fn draw_pollers(knobs: &mut Knobs, rng: &mut Rng) {
    let extra_knobs = &mut knobs.store.extra;
    extra_knobs.pollers = rng.range(1, 3);
    extra_knobs.split_ppm = rng.pick(&[20_000, 200_000, 1_000_000]);
    extra_knobs.split_us = rng.pick(&[100, 1_000, 5_000, 20_000]);
}

/// Gives each store a random tick rate and a random clock speed, to simulate clock drift.
///
/// Elections are timed by ticks, and leases by the clock. A lease is unsafe if another store's election
/// timeout expires too early. So no store's ticks run more than 10% faster than any store's clock. Slow ticks
/// are always safe.
pub fn draw_clock_skew(knobs: &mut Knobs, rng: &mut Rng) {
    let nodes = knobs.nodes;
    knobs.aligned_ticks = rng.one_in(8);
    knobs.tick_percent = (0..nodes).map(|_| rng.pick(&[91, 91, 91, 95, 100, 100, 110, 130])).collect();
    knobs.store.extra.clock_percent = (0..nodes).map(|_| rng.pick(&[91, 95, 100, 100, 100])).collect();
}

/// Adds leader transfers at random times, sometimes two at once.
fn draw_transfers(plan: &mut Plan, rng: &mut Rng) {
    let gap_ms = rng.pick(&[50, 200, 600]);
    let mut at_us = rng.range(200_000, 500_000);
    while at_us < plan.knobs.chaos_ms * 1_000 {
        add_transfer(plan, rng, at_us);
        if rng.one_in(3) {
            add_transfer(plan, rng, at_us + 1);
        }
        at_us += 1_000 + rng.below(2_000 * gap_ms);
    }
}

/// Schedules a leader transfer in `plan`, at the simulated time `at_us` in microseconds. The target store is
/// chosen at random.
pub fn add_transfer(plan: &mut Plan, rng: &mut Rng, at_us: u64) {
    let to = rng.range(1, plan.knobs.nodes);
    plan.operations.push(Timed { at_us, what: Operation::Transfer { to } });
}

/// Returns a random fault that slows down one store's disk, or its applying of log entries, for 0.2 to 1.5
/// seconds.
fn draw_slow_span(knobs: &Knobs, rng: &mut Rng) -> Timed<Fault> {
    let node = rng.range(1, knobs.nodes);
    let for_ms = rng.range(200, 1_500);
    let fault = if rng.one_in(2) {
        StoreFault::SlowDisk { node, write_ms: rng.pick(&[5, 20, 80, 200]), for_ms }
    } else {
        StoreFault::SlowApply { node, wait_ms: rng.pick(&[20, 100, 500]), for_ms }
    };
    Timed { at_us: rng.range(300, knobs.chaos_ms) * 1_000, what: Fault::Store(fault) }
}

/// Schedules the fault `fault` for `at_ms` milliseconds into the run.
pub fn add_fault_at(at_ms: u64, fault: Fault) -> Timed<Fault> {
    Timed { at_us: at_ms * 1_000, what: fault }
}

/// Adds the liveness requirement `demand` to `plan`, to be checked `at_ms` milliseconds into the run.
pub fn add_liveness_demand(plan: &mut Plan, at_ms: u64, demand: Demand) {
    plan.knobs.store.extra.demands.push(Timed { at_us: at_ms * 1_000, what: demand });
}
