//! Part 2aa, leader election: the simulations and the search.

use harness::suite::{Test, searched, simulated};

use crate::core::CoreApi;
use crate::search::SearchTest;
use crate::sim::{Profile, SimTest};

const PART: &str = "2aa";
const SIMULATION: &str = "2a-election.md#simulation";
const SEARCH: &str = "2a-election.md#search";

/// Default number of seeds per simulation.
const SEEDS: u64 = 60;

/// The simulations and the search of part 2aa, in the order in which they run.
#[rustfmt::skip]
pub static SIMULATED: &[Test] = &[
    simulated(PART, "elections_of_three", 10, SIMULATION, "three peers elect leaders despite message loss, delays, partitions and crashes", &SimTest { name: "2aa::elections_of_three", face: CoreApi::Bare, profile: Profile::ELECTION.of(&[3]) }, SEEDS),
    simulated(PART, "elections_of_five", 10, SIMULATION, "five peers elect leaders despite message loss, delays, partitions and crashes", &SimTest { name: "2aa::elections_of_five", face: CoreApi::Bare, profile: Profile::ELECTION.of(&[5]) }, SEEDS),
    searched(PART, "election_walks", 11, SEARCH, "random walks and exhaustive search find no event order that elects two leaders in a term", &SearchTest::election("2aa::election_walks")),
];
