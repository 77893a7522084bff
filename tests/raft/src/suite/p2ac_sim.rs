//! Part 2ac, `RawNode`: the simulations and the search.

use harness::suite::{Test, searched, simulated};

use crate::core::CoreApi;
use crate::search::SearchTest;
use crate::sim::{Profile, SimTest};

const PART: &str = "2ac";
const SIMULATION: &str = "2a-rawnode.md#simulation";
const SEARCH: &str = "2a-rawnode.md#search";

/// Default number of seeds per simulation.
const SEEDS: u64 = 60;

/// The simulations and the search of part 2ac, in the order in which they run.
#[rustfmt::skip]
pub static SIMULATED: &[Test] = &[
    simulated(PART, "ready_of_three", 4, SIMULATION, "three peers driven through RawNode replicate despite message loss, partitions and crashes", &SimTest { name: "2ac::ready_of_three", face: CoreApi::Raw, profile: Profile::REPLICATION.of(&[3]) }, SEEDS),
    simulated(PART, "ready_of_five", 4, SIMULATION, "five peers driven through RawNode replicate despite message loss, partitions and crashes", &SimTest { name: "2ac::ready_of_five", face: CoreApi::Raw, profile: Profile::REPLICATION.of(&[5]) }, SEEDS),
    searched(PART, "ready_walks", 4, SEARCH, "random walks and exhaustive search find no event order that violates the Ready contract", &SearchTest::ready("2ac::ready_walks")),
];
