//! Part 2c-raft, snapshots in Raft: the simulations and the search.

use harness::suite::{Test, searched, simulated};

use crate::core::CoreApi;
use crate::search::SearchTest;
use crate::sim::{Profile, SimTest};

const PART: &str = "2c-raft";
const SIMULATION: &str = "2c-snapshots.md#simulation";
const SEARCH: &str = "2c-snapshots.md#search";

/// Default number of seeds per simulation.
const SEEDS: u64 = 60;

/// The simulations and the search of part 2c-raft, in the order in which they run.
#[rustfmt::skip]
pub static SIMULATED: &[Test] = &[
    simulated(PART, "snapshots_of_three", 4, SIMULATION, "three peers compact their logs and catch up through snapshots, despite faults", &SimTest { name: "2c-raft::snapshots_of_three", face: CoreApi::Raw, profile: Profile::SNAPSHOT.of(&[3]) }, SEEDS),
    simulated(PART, "snapshots_of_five", 4, SIMULATION, "five peers compact their logs and catch up through snapshots, despite faults", &SimTest { name: "2c-raft::snapshots_of_five", face: CoreApi::Raw, profile: Profile::SNAPSHOT.of(&[5]) }, SEEDS),
    searched(PART, "snapshot_walks", 4, SEARCH, "random walks and exhaustive search find no event order in which a snapshot loses an entry", &SearchTest::snapshot("2c-raft::snapshot_walks")),
];
