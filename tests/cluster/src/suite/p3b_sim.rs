//! Lists the graded tests that check region splits and membership changes (course part 3b) on simulated
//! clusters. They are worth 60 of that part's 140 points.

use harness::suite::{Test, simulated};

use crate::sim::scenarios::profile::{Kinds, Profile, Regions, StoreTest, Story};

const PART: &str = "3b";
const HANDOUT: &str = "3b-regions.md#simulation";

/// The default number of seeds per simulation.
const SEEDS: u64 = 60;
const MANY_SEEDS: u64 = 200;
const CHAOS_SEEDS: u64 = 600;

const FIVE_CLIENTS: Profile = Profile::CALM.stores(&[4, 5]).clients(&[5]).snapshots();
const MEMBERS: Profile = FIVE_CLIENTS.regions(Regions::Members);
const SPLITS: Profile = FIVE_CLIENTS.regions(Regions::Splits);
const ALL_FAULTS: Story = Story::Random(Kinds::RESTARTS_AND_PARTITIONS);

/// The simulations of part 3b, in the order in which they run.
#[rustfmt::skip]
pub static SIMULATED: &[Test] = &[
    simulated(PART, "members", 8, HANDOUT, "clients are served correctly during membership changes and leader transfers", &StoreTest::new("3b::members", MEMBERS), SEEDS),
    simulated(PART, "members_recover", 10, HANDOUT, "membership changes survive restarts, partitions and lost messages", &StoreTest::new("3b::members_recover", MEMBERS.story(ALL_FAULTS).unreliable()), MANY_SEEDS),
    simulated(PART, "splits", 8, HANDOUT, "clients find the right region while regions split", &StoreTest::new("3b::splits", SPLITS), SEEDS),
    simulated(PART, "splits_recover", 10, HANDOUT, "splits survive restarts, partitions and lost messages", &StoreTest::new("3b::splits_recover", SPLITS.story(ALL_FAULTS).unreliable()), MANY_SEEDS),
    simulated(PART, "power_loss", 8, HANDOUT, "a store recovers from a power loss during a split, a membership change or any other write", &StoreTest::new("3b::power_loss", Profile::CALM.stores(&[4]).clients(&[3]).snapshots().regions(Regions::All).story(Story::RegionSweep)), MANY_SEEDS),
    simulated(PART, "chaos", 16, HANDOUT, "under all faults combined, every key stays in one region and the history is linearizable", &StoreTest::new("3b::chaos", Profile { stores: &[3, 4, 5, 5], ..Profile::SNAPSHOT_CHAOS }.regions(Regions::All)), CHAOS_SEEDS),
];
