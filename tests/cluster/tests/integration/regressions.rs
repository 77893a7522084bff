//! Regression tests: seeds that exposed bugs in the store or the checkers, each with a description of the
//! bug.

use cluster_tests::suite::SUITES;
use harness::proof;

const REGRESSION_SEEDS: &[(&str, u64, &str)] = &[
    (
        "soak::regions",
        168,
        "a learner started while its region was hibernating, and never learned who the leader was",
    ),
    (
        "soak::regions",
        471,
        "one of two voters was removed, and the other did not learn that the removal was committed",
    ),
    (
        "soak::regions",
        1710,
        "one of two voters was removed, and the other did not learn of the commit; the removed voter had \
         been elected with its own removal in its log",
    ),
    (
        "soak::placement",
        1911,
        "one of two voters was removed, and the other did not learn of the commit; the removed voter's \
         tombstone had lost the commit index in a power loss",
    ),
    ("soak::regions", 4929, "a peer was removed while hibernating and partitioned, and never woke up"),
    ("soak::regions", 6250, "a destroyed peer deleted the snapshot that a restart would have had to install"),
    (
        "soak::regions",
        7523,
        "a destroyed peer cleared its range again on every late message, after other regions had taken it over",
    ),
    (
        "soak::regions",
        9057,
        "a store that had lost a half-installed region never accepted another snapshot of it",
    ),
    (
        "soak::transactions",
        1736,
        "false positive: a store with long ticks was still waiting to resend a snapshot",
    ),
    (
        "soak::transactions",
        3979,
        "a peer accepted a snapshot just before it learned that a split had initialized it",
    ),
    (
        "soak::transactions",
        4921,
        "many regions were rejected by a store that sends one snapshot at a time, and kept retrying in lockstep",
    ),
    ("soak::transactions", 43845, "false positive: a snapshot with very many chunks was still in flight"),
    (
        "soak::transactions",
        7295,
        "a commit was retried after its record had been garbage collected, and the response reported a rollback",
    ),
    (
        "soak::transactions",
        204316,
        "a peer that lagged by less than the retained log had its entries compacted, and was sent snapshots forever",
    ),
    (
        "soak::transactions",
        420584,
        "a region exceeded the total size limit of snapshot files, and was never repaired",
    ),
    ("soak::regions", 11777, "a log was retained for a snapshot that no peer was waiting for"),
    (
        "soak::lost_store",
        160,
        "a region kept hibernating when its leader's store was lost, and never regained its third replica",
    ),
    ("soak::lost_store", 783, "false positive: the run ended while a region was being moved"),
];

#[test]
fn seeds_that_once_exposed_a_bug_pass() {
    for (test, seed, description) in REGRESSION_SEEDS {
        println!("{test} {seed}: {description}");
        proof::of_a_seed(&SUITES, test, *seed);
    }
}
