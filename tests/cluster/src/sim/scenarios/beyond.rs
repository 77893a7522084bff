//! Adds features outside the course to a plan. They use a separate RNG, so they do not shift the draws of
//! graded runs.

use harness::rng::Dice;
use verdict::{Demand, Fault, Knobs, Operation, Plan, StoreFault, Timed};

use crate::sim::world::limits::LIMITS;

/// The bytes that a store may hold besides its data in a run without a flood.
const HELD_BYTES_MAX: u64 = 2 << 20;

/// Adds a random choice of these features to a plan.
pub fn random(plan: &mut Plan, dice: &mut Dice) {
    plan.knobs.store.beyond.held_bytes_max = HELD_BYTES_MAX;
    if dice.one_in(2) {
        plan.knobs.store.beyond.strays = true;
        plan.knobs.store.beyond.stray_ppm = dice.pick(&[2_000, 20_000, 100_000]);
    }
    if dice.one_in(2) {
        draw_pollers(&mut plan.knobs, dice);
    }
    for limit in LIMITS {
        if dice.one_in(4) {
            plan.knobs.store.beyond.limits.insert(limit.name.to_owned(), dice.pick(limit.values));
        }
    }
    if plan.knobs.store.read_mode > 1 {
        draw_skew(&mut plan.knobs, dice);
    }
    if dice.one_in(2) {
        draw_transfers(plan, dice);
    }
    if dice.one_in(3) {
        let count = dice.range(1, 2);
        plan.faults.extend((0..count).map(|_| draw_slow_span(&plan.knobs, dice)));
    }
}

/// Draws the number of pollers, and how often and how long rounds are suspended between their halves.
pub fn draw_pollers(knobs: &mut Knobs, dice: &mut Dice) {
    let beyond = &mut knobs.store.beyond;
    beyond.pollers = dice.range(1, 3);
    beyond.split_ppm = dice.pick(&[20_000, 200_000, 1_000_000]);
    beyond.split_us = dice.pick(&[100, 1_000, 5_000, 20_000]);
}

/// Draws clock and tick rates that differ between stores, within the bound that leases assume: no store's
/// ticks are more than a tenth faster than another store's clock. Ticks may be arbitrarily slow.
pub fn draw_skew(knobs: &mut Knobs, dice: &mut Dice) {
    let nodes = knobs.nodes;
    knobs.aligned_ticks = dice.one_in(8);
    knobs.tick_percent = (0..nodes).map(|_| dice.pick(&[91, 91, 91, 95, 100, 100, 110, 130])).collect();
    knobs.store.beyond.clock_percent = (0..nodes).map(|_| dice.pick(&[91, 95, 100, 100, 100])).collect();
}

/// Adds leader transfers at random times, sometimes two at once.
fn draw_transfers(plan: &mut Plan, dice: &mut Dice) {
    let gap_ms = dice.pick(&[50, 200, 600]);
    let mut at_us = dice.range(200_000, 500_000);
    while at_us < plan.knobs.chaos_ms * 1_000 {
        transfer(plan, dice, at_us);
        if dice.one_in(3) {
            transfer(plan, dice, at_us + 1);
        }
        at_us += 1_000 + dice.below(2_000 * gap_ms);
    }
}

/// Adds a leader transfer to a random store at `at_us`.
pub fn transfer(plan: &mut Plan, dice: &mut Dice, at_us: u64) {
    let to = dice.range(1, plan.knobs.nodes);
    plan.operations.push(Timed { at_us, what: Operation::Transfer { to } });
}

/// Draws a fault that slows one store's disk or apply poller for a long time.
fn draw_slow_span(knobs: &Knobs, dice: &mut Dice) -> Timed<Fault> {
    let node = dice.range(1, knobs.nodes);
    let for_ms = dice.range(200, 1_500);
    let fault = if dice.one_in(2) {
        StoreFault::SlowDisk { node, write_ms: dice.pick(&[5, 20, 80, 200]), for_ms }
    } else {
        StoreFault::SlowApply { node, wait_ms: dice.pick(&[20, 100, 500]), for_ms }
    };
    Timed { at_us: dice.range(300, knobs.chaos_ms) * 1_000, what: Fault::Store(fault) }
}

/// Adds a liveness requirement that is checked at `at_ms`.
pub fn demand(plan: &mut Plan, at_ms: u64, what: Demand) {
    plan.knobs.store.beyond.demands.push(Timed { at_us: at_ms * 1_000, what });
}
