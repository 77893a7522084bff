//! Draws the transactions of a plan.

use harness::rng::{self, Dice};
use verdict::{Operation, Plan, RegionAct, RegionChange, SplitPlace, Timed, TxnAct};

use super::profile::StoreTest;
use crate::sim::workloads::money::{KEYS, NOTHING, TXN_KEYS};

/// Adds transactions to a plan, and splits among their keys.
pub fn draw(test: &StoreTest, seed: u64, plan: &mut Plan) {
    let mut dice = Dice::new(seed, rng::name(test.name) ^ rng::name("transactions"));
    let dice = &mut dice;
    let tellers = dice.range(2, 5);
    plan.knobs.store.beyond.tellers = tellers;
    let (gap_ms, ttl_ms) = (dice.pick(&[2, 20, 60]), dice.pick(&[20, 100, 400]));
    for client in 1..=tellers {
        let mut at_us = dice.range(20_000, 300_000);
        while at_us < plan.knobs.chaos_ms * 1_000 {
            plan.operations.push(Timed { at_us, what: Operation::Txn(draw_act(client, ttl_ms, dice)) });
            at_us += 1_000 + dice.below(2_000 * gap_ms);
        }
    }
    for _ in 0..dice.below(4) {
        let change = RegionChange::Split { place: SplitPlace::Key, more: 0, right_derive: dice.one_in(2) };
        let what = Operation::Region(RegionAct { key: TXN_KEYS + dice.below(KEYS), change });
        plan.operations.push(Timed { at_us: dice.range(100_000, plan.knobs.chaos_ms * 1_000), what });
    }
    if test.profile.extensions && dice.one_in(3) {
        // Convert all transactions, because a list reveals its writers only if every write appends.
        for timed in &mut plan.operations {
            if let Operation::Txn(act) = &mut timed.what {
                (act.appends, act.removes) = (true, 0);
            }
        }
    }
    if test.profile.extensions && dice.one_in(2) {
        // Add a client that only runs garbage collection.
        plan.knobs.store.beyond.tellers += 1;
        let (ttl_ms, gap_ms) = (dice.pick(&[1, 10, 60]), dice.range(15, 120));
        for at_us in (100_000..plan.knobs.chaos_ms * 1_000).step_by(gap_ms as usize * 1_000) {
            let act = TxnAct { client: tellers + 1, ttl_ms, collects: true, ..NOTHING };
            plan.operations.push(Timed { at_us, what: Operation::Txn(act) });
        }
    }
    // Skip this in `soak::transactions`, whose regression seeds must keep their plans.
    if test.profile.harsh || !test.profile.extensions {
        draw_habits(plan, dice);
    }
    plan.operations.sort_by_key(|operation| operation.at_us);
}

/// Makes some values long and some client clocks drift, and in some runs turns all transactions into bank
/// transfers.
fn draw_habits(plan: &mut Plan, dice: &mut Dice) {
    let is_bank = dice.one_in(3);
    for timed in &mut plan.operations {
        if let Operation::Txn(act) = &mut timed.what {
            act.pays = is_bank && !act.appends && !act.collects;
            act.is_long = dice.one_in(4);
            act.skew_percent = dice.pick(&[0, 0, 10, -10, -90]);
        }
    }
}

fn draw_act(client: u64, ttl_ms: u64, dice: &mut Dice) -> TxnAct {
    let some =
        |dice: &mut Dice, most: u64| (0..dice.below(most + 1)).fold(0, |set, _| set | 1 << dice.below(KEYS));
    TxnAct {
        client,
        reads: some(dice, 3),
        scans: dice.one_in(5),
        writes: some(dice, 4),
        removes: if dice.one_in(3) { some(dice, 2) } else { 0 },
        ttl_ms,
        dies_after: if dice.one_in(6) { dice.range(1, 12) } else { 0 },
        ..NOTHING
    }
}
