//! Lists the graded tests that check log compaction and snapshots (course part 2c) on simulated clusters.
//! They are worth 45 points, and the tests in `p2c.rs` are worth another 35.
//!
//! Scenarios taken from the `GenericTest` family of the original TinyKV course, in Go, keep their names and
//! meaning. Their results are verified by this project's checkers.

use harness::suite::{Test, simulated};

use crate::sim::scenarios::profile::{Kinds, Profile, StoreTest, Story};

const PART: &str = "2c-store";
const HANDOUT: &str = "2c-store.md#simulation";

/// The default number of seeds per simulation.
const SEEDS: u64 = 20;
const MANY_SEEDS: u64 = 120;

const ONE_CLIENT: Profile = Profile::CALM.snapshots();
const FIVE_CLIENTS: Profile = ONE_CLIENT.clients(&[5]);
const RESTARTS: Story = Story::Random(Kinds::RESTARTS);
const ALL_FAULTS: Story = Story::Random(Kinds::RESTARTS_AND_PARTITIONS);

/// The simulations of part 2c-store, in the order in which they run.
#[rustfmt::skip]
pub static SIMULATED: &[Test] = &[
    simulated(PART, "one_snapshot", 6, HANDOUT, "a store that was unavailable while the log was compacted catches up from a snapshot", &StoreTest::new("2c-store::one_snapshot", ONE_CLIENT.stores(&[3]).clients(&[3]).story(Story::OneSnapshot)), MANY_SEEDS),
    simulated(PART, "snapshot_recover", 5, HANDOUT, "one client loses no write when all stores restart while logs are compacted", &StoreTest::new("2c-store::snapshot_recover", ONE_CLIENT.story(RESTARTS)), SEEDS),
    simulated(PART, "snapshot_recover_many_clients", 5, HANDOUT, "eight clients lose no write when all stores restart while logs are compacted", &StoreTest::new("2c-store::snapshot_recover_many_clients", ONE_CLIENT.clients(&[8]).story(RESTARTS)), SEEDS),
    simulated(PART, "snapshot_unreliable", 5, HANDOUT, "compaction and snapshots work on an unreliable network", &StoreTest::new("2c-store::snapshot_unreliable", FIVE_CLIENTS.unreliable()), SEEDS),
    simulated(PART, "snapshot_unreliable_recover", 5, HANDOUT, "compaction and snapshots work under restarts and an unreliable network", &StoreTest::new("2c-store::snapshot_unreliable_recover", FIVE_CLIENTS.story(RESTARTS).unreliable()), SEEDS),
    simulated(PART, "snapshot_unreliable_recover_concurrent_partition", 6, HANDOUT, "compaction and snapshots work under restarts, partitions and an unreliable network", &StoreTest::new("2c-store::snapshot_unreliable_recover_concurrent_partition", FIVE_CLIENTS.story(ALL_FAULTS).unreliable()), SEEDS),
    simulated(PART, "power_loss", 6, HANDOUT, "a store recovers from a power loss during a snapshot installation or any other write", &StoreTest::new("2c-store::power_loss", ONE_CLIENT.stores(&[3]).clients(&[3]).story(Story::PowerSweep)), MANY_SEEDS),
    simulated(PART, "chaos", 7, HANDOUT, "under all faults combined, snapshots keep the history linearizable and logs stay short", &StoreTest::new("2c-store::chaos", Profile::SNAPSHOT_CHAOS), MANY_SEEDS),
];
