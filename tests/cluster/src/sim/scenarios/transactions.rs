//! Generates the random transactions of a simulated run.

use harness::plan::NOTHING;
use harness::rng::{self, Rng};
use verdict::{Operation, Plan, RegionAct, RegionChange, SplitPlace, Timed, TxnAct};

use super::profile::StoreTest;
use crate::sim::workloads::transactions::{FIRST_TXN_KEY, TXN_KEY_COUNT};

/// Adds transactions to `plan`, together with region splits at the keys that they use.
pub fn draw_transactions(test: &StoreTest, seed: u64, plan: &mut Plan) {
    let mut rng = Rng::new(seed, rng::name(test.name) ^ rng::name("transactions"));
    let rng = &mut rng;
    let clients = rng.range(2, 5);
    plan.knobs.store.extra.tellers = clients;
    let (gap_ms, ttl_ms) = (rng.pick(&[2, 20, 60]), rng.pick(&[20, 100, 400]));
    for client in 1..=clients {
        let mut at_us = rng.range(20_000, 300_000);
        while at_us < plan.knobs.chaos_ms * 1_000 {
            plan.operations
                .push(Timed { at_us, what: Operation::Txn(draw_transaction(client, ttl_ms, rng)) });
            at_us += 1_000 + rng.below(2_000 * gap_ms);
        }
    }
    for _ in 0..rng.below(4) {
        let change = RegionChange::Split { place: SplitPlace::Key, more: 0, right_derive: rng.one_in(2) };
        let what = Operation::Region(RegionAct { key: FIRST_TXN_KEY + rng.below(TXN_KEY_COUNT), change });
        plan.operations.push(Timed { at_us: rng.range(100_000, plan.knobs.chaos_ms * 1_000), what });
    }
    // The checker of lists assumes that all reads see the snapshot, which a locking read does not.
    if test.profile.extensions && !test.profile.pessimistic && rng.one_in(3) {
        // Convert all transactions, because a list reveals its writers only if every write appends.
        for timed in &mut plan.operations {
            if let Operation::Txn(txn) = &mut timed.what {
                (txn.appends, txn.removes) = (true, 0);
            }
        }
    }
    if test.profile.extensions && rng.one_in(2) {
        // Add a client that only runs garbage collection.
        plan.knobs.store.extra.tellers += 1;
        let (ttl_ms, gap_ms) = (rng.pick(&[1, 10, 60]), rng.range(15, 120));
        for at_us in (100_000..plan.knobs.chaos_ms * 1_000).step_by(gap_ms as usize * 1_000) {
            let txn = TxnAct { client: clients + 1, ttl_ms, collects: true, ..NOTHING };
            plan.operations.push(Timed { at_us, what: Operation::Txn(txn) });
        }
    }
    // Skip this in `soak::transactions`, whose regression seeds must keep their plans.
    if test.profile.harsh || !test.profile.extensions {
        draw_client_behavior(plan, rng);
    }
    if test.profile.pessimistic {
        draw_pessimistic_locks(plan, rng);
    }
    if test.profile.one_phase {
        draw_one_phase(plan, rng);
    }
    plan.operations.sort_by_key(|operation| operation.at_us);
}

/// Adds random variety to the transactions of `plan`, the script of a simulated run. Some transactions write
/// long values, and some run on a client whose clock drifts.
///
/// In one run out of three, the transactions become transfers between bank accounts. Two kinds keep their
/// purpose: those that append their id to a stored list, and those that trigger garbage collection.
fn draw_client_behavior(plan: &mut Plan, rng: &mut Rng) {
    let is_bank = rng.one_in(3);
    for timed in &mut plan.operations {
        if let Operation::Txn(txn) = &mut timed.what {
            txn.pays = is_bank && !txn.appends && !txn.collects;
            txn.is_long = rng.one_in(4);
            txn.skew_percent = rng.pick(&[0, 0, 10, -10, -90]);
        }
    }
}

/// Makes about two thirds of the transactions in `plan` pessimistic. Most of these lock exactly the keys that
/// they write. The rest lock random keys, so they may write a key without locking it, or lock a key without
/// writing it.
fn draw_pessimistic_locks(plan: &mut Plan, rng: &mut Rng) {
    for timed in &mut plan.operations {
        if let Operation::Txn(txn) = &mut timed.what
            && !txn.collects
            && !rng.one_in(3)
        {
            txn.locks = if rng.one_in(3) {
                rng.below(1 << TXN_KEY_COUNT) & rng.below(1 << TXN_KEY_COUNT)
            } else {
                txn.writes
            };
        }
    }
}

/// Makes about four fifths of the transactions in `plan` try one-phase commit.
fn draw_one_phase(plan: &mut Plan, rng: &mut Rng) {
    for timed in &mut plan.operations {
        if let Operation::Txn(txn) = &mut timed.what {
            txn.one_phase = !rng.one_in(5);
        }
    }
}

fn draw_transaction(client: u64, ttl_ms: u64, rng: &mut Rng) -> TxnAct {
    let draw_key_mask = |rng: &mut Rng, keys_max: u64| {
        (0..rng.below(keys_max + 1)).fold(0, |set, _| set | 1 << rng.below(TXN_KEY_COUNT))
    };
    TxnAct {
        client,
        reads: draw_key_mask(rng, 3),
        scans: rng.one_in(5),
        writes: draw_key_mask(rng, 4),
        removes: if rng.one_in(3) { draw_key_mask(rng, 2) } else { 0 },
        ttl_ms,
        dies_after: if rng.one_in(6) { rng.range(1, 12) } else { 0 },
        ..NOTHING
    }
}
