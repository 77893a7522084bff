//! Part 4c, scans and lock resolution: the simulations.

use harness::suite::{Test, simulated};

use crate::sim::scenarios::profile::{Kinds, Profile, Regions, StoreTest, Story};

const PART: &str = "4c";
const SIMULATION: &str = "4c-recovery.md#simulation";

const TRANSACTIONS: Profile =
    Profile::CALM.stores(&[3, 4]).clients(&[1]).regions(Regions::Splits).transactions();

/// The simulations of part 4c, in the order in which they run.
#[rustfmt::skip]
pub static SIMULATED: &[Test] = &[
    simulated(PART, "transfers", 4, SIMULATION, "concurrent transactions satisfy snapshot isolation while regions split", &StoreTest::new("4c::transfers", TRANSACTIONS), 60),
    simulated(PART, "chaos", 8, SIMULATION, "snapshot isolation survives crashes of stores and clients, partitions and lost messages", &StoreTest::new("4c::chaos", TRANSACTIONS.story(Story::Random(Kinds::ALL)).unreliable().snapshots()), 200),
];
