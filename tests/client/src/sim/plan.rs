//! Generates the plan of a run from a seed: its transactions, splits, leader changes and faults.

use harness::plan::{NOTHING, PLAN_VERSION, calm_knobs};
use harness::rng::{self, Rng};
use verdict::{Fault, Operation, Plan, RegionAct, RegionChange, SplitPlace, StoreFault, Timed, TxnAct};

use crate::cluster::STORES;

/// The number of keys that the transactions use.
pub const KEYS: u64 = 8;
/// The maximum number of clients that run the transactions of a plan.
pub const CLIENTS: u64 = 4;

/// The faults of a simulation. Each profile includes those before it.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub enum Profile {
    /// Transactions conflict with each other.
    Contention,
    /// Regions split, and their leaders change.
    Regions,
    /// Clients crash or are suspended.
    Crashes,
    /// Stores fail, and the network loses and delays messages.
    Chaos,
}

/// Returns the plan of the simulation `test` for `seed`.
pub fn draw_plan(test: &str, profile: Profile, seed: u64) -> Plan {
    let rng = &mut Rng::new(seed, rng::name(test));
    let mut knobs = calm_knobs(STORES);
    // Long gaps let locks expire, and short ones make transactions overlap.
    let gap_us = rng.pick(&[5_000, 40_000, 400_000, 1_500_000]);
    knobs.chaos_ms = 10 * gap_us / 1_000;
    knobs.delay_max_us = rng.pick(&[1_000, 5_000, 30_000]);
    if profile == Profile::Chaos {
        (knobs.loss_ppm, knobs.slow_ppm) = (rng.pick(&[0, 10_000, 100_000]), rng.pick(&[0, 10_000, 100_000]));
    }
    let (end_us, clients) = (knobs.chaos_ms * 1_000, rng.range(2, CLIENTS));
    let (mut operations, mut faults) = (Vec::new(), Vec::new());
    for _ in 0..10 * clients {
        let action = Operation::Txn(draw_transaction(profile, rng.range(1, clients), rng));
        operations.push(Timed { at_us: rng.below(end_us), what: action });
    }
    for _ in 0..rng.range(1, 4) {
        operations.push(Timed { at_us: 0, what: draw_region_change(true, rng) });
    }
    for _ in (0..rng.range(2, 12)).filter(|_| profile >= Profile::Regions) {
        operations.push(Timed { at_us: rng.below(end_us), what: draw_region_change(rng.one_in(2), rng) });
    }
    for _ in (0..rng.below(4)).filter(|_| profile >= Profile::Crashes) {
        let action = Fault::Pause { node: rng.range(1, clients), for_ms: rng.range(500, 8_000) };
        faults.push(Timed { at_us: rng.below(end_us), what: action });
    }
    for _ in (0..rng.below(5)).filter(|_| profile == Profile::Chaos) {
        faults.push(Timed { at_us: rng.below(end_us), what: draw_store_fault(rng) });
    }
    operations.sort_by_key(|operation| operation.at_us);
    faults.sort_by_key(|fault| fault.at_us);
    let noise = rng.below(u64::MAX);
    Plan {
        version: PLAN_VERSION,
        test: test.to_owned(),
        noise,
        knobs,
        faults,
        operations,
        schedule: Vec::new(),
    }
}

fn draw_transaction(profile: Profile, client: u64, rng: &mut Rng) -> TxnAct {
    let mut random_key_set =
        |max_keys: u64| (0..rng.below(max_keys + 1)).fold(0, |set, _| set | 1 << rng.below(KEYS));
    let (reads, writes, removes) = (random_key_set(3), random_key_set(5), random_key_set(3));
    TxnAct {
        client,
        reads,
        scans: rng.one_in(3),
        writes,
        removes: removes & writes,
        dies_after: if profile >= Profile::Crashes && rng.one_in(4) { rng.range(2, 14) } else { 0 },
        ..NOTHING
    }
}

fn draw_region_change(is_split: bool, rng: &mut Rng) -> Operation {
    let place = rng.pick(&[SplitPlace::Key, SplitPlace::Behind]);
    let split = RegionChange::Split { place, more: 0, right_derive: rng.one_in(2) };
    let change = if is_split { split } else { RegionChange::Transfer { store: 0 } };
    Operation::Region(RegionAct { key: rng.below(KEYS), change })
}

fn draw_store_fault(rng: &mut Rng) -> Fault {
    // The longest faults outlast the retries of an operation.
    let (node, ms) = (rng.range(1, STORES), rng.pick(&[100, 1_000, 4_000, 15_000]));
    match rng.below(3) {
        0 => Fault::Crash { node, down_ms: ms },
        1 => Fault::Partition { side: 1 << (node - 1), for_ms: ms },
        _ => Fault::Store(StoreFault::AllDown { power: rng.one_in(2), down_ms: ms }),
    }
}
