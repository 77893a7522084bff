//! Part 2ab, log replication: the simulations and the search.

use harness::suite::{Test, searched, simulated};

use crate::core::CoreApi;
use crate::search::SearchTest;
use crate::sim::{Profile, SimTest};

const PART: &str = "2ab";
const SIMULATION: &str = "2a-replication.md#simulation";
const SEARCH: &str = "2a-replication.md#search";

/// Default number of seeds per simulation.
const SEEDS: u64 = 60;

/// The simulations and the search of part 2ab, in the order in which they run.
#[rustfmt::skip]
pub static SIMULATED: &[Test] = &[
    simulated(PART, "replication_of_three", 10, SIMULATION, "three peers replicate a log despite message loss, delays, partitions and crashes", &SimTest { name: "2ab::replication_of_three", face: CoreApi::Bare, profile: Profile::REPLICATION.of(&[3]) }, SEEDS),
    simulated(PART, "replication_of_five", 9, SIMULATION, "five peers replicate a log despite message loss, delays, partitions and crashes", &SimTest { name: "2ab::replication_of_five", face: CoreApi::Bare, profile: Profile::REPLICATION.of(&[5]) }, SEEDS),
    searched(PART, "replication_walks", 9, SEARCH, "random walks and exhaustive search find no event order that loses a committed entry", &SearchTest::replication("2ab::replication_walks")),
];
