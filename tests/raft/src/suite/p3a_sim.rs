//! Part 3a, leader transfer and membership change: the simulations and the search.

use harness::suite::{Test, searched, simulated};

use crate::core::CoreApi;
use crate::search::SearchTest;
use crate::sim::{Profile, SimTest};

const PART: &str = "3a";
const SIMULATION: &str = "3a-membership.md#simulation";
const SEARCH: &str = "3a-membership.md#search";

/// Default number of seeds per simulation.
const SEEDS: u64 = 60;

/// The simulations and the search of part 3a, in the order in which they run.
#[rustfmt::skip]
pub static SIMULATED: &[Test] = &[
    simulated(PART, "transfers", 5, SIMULATION, "leadership is transferred on request despite message loss, partitions and crashes", &SimTest { name: "3a::transfers", face: CoreApi::Raw, profile: Profile { transfers: true, ..Profile::SNAPSHOT } }, SEEDS),
    simulated(PART, "membership", 5, SIMULATION, "peers join and leave despite message loss, partitions and crashes", &SimTest { name: "3a::membership", face: CoreApi::Raw, profile: Profile::MEMBERSHIP }, SEEDS),
    searched(PART, "membership_walks", 5, SEARCH, "random walks and exhaustive search find no order of membership changes that splits the group", &SearchTest::membership("3a::membership_walks")),
];
