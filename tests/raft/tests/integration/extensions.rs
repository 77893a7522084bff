//! Ungraded tests of the core's features beyond the course (pre-vote, check-quorum, read index and learners).
//! They use the same faults and checks as the graded simulations.

use std::ops::Range;

use harness::judge::{self, Verdict};
use harness::suite::{Body, Test};
use raft_tests::suite::SUITES;
use verdict::Layers;

#[test]
fn raft_extensions_pass_the_fault_simulation() {
    assert_default_seeds_pass("soak::extensions");
}

/// Checks that lease reads are never stale under faults.
///
/// To confirm that this test can fail, plant a bug that makes followers forget the leader's lease when they
/// see a higher term. Add `self.promise = Promise::none()` to `Raft::on_higher_term`, where the peer becomes
/// a follower. Seeds 17, 108, 115 and 189 then give stale reads.
#[test]
fn lease_reads_pass_the_fault_simulation() {
    assert_default_seeds_pass("soak::leases");
}

/// Regression test for a false positive of rule R23, which checks the effect of a membership change. A
/// snapshot arrived while earlier entries were still being applied. A membership change among them then has
/// no effect, because the snapshot already includes it.
#[test]
fn applying_a_conf_change_covered_by_a_snapshot_is_no_violation() {
    assert_seeds_pass("soak::leases", 21_712..21_713);
}

fn assert_default_seeds_pass(name: &str) {
    let Body::Simulation(_, seeds) = find(name).body else { panic!("not a simulation") };
    assert_seeds_pass(name, 0..seeds);
}

fn find(name: &str) -> &'static Test {
    SUITES.find(name).expect("registered")
}

fn assert_seeds_pass(name: &str, seeds: Range<u64>) {
    let Body::Simulation(simulation, _) = find(name).body else { panic!("not a simulation") };
    for seed in seeds {
        let outcome = judge::run(simulation, &simulation.draw_plan(seed), Layers::ALL, seed % 16 == 0, false);
        assert!(matches!(outcome.verdict, Verdict::Passed), "seed {seed}: {:#?}", outcome.verdict);
    }
}
