//! Part 2b, the replicated store: simulated clusters, 109 of 200 points.
//!
//! Scenarios taken from the `GenericTest` family of the original TinyKV course, in Go, keep their names and
//! meaning. Their results are verified by this project's checkers.

use harness::suite::{Test, simulated};

use crate::sim::scenarios::profile::{Kinds, Profile, StoreTest, Story};

const PART: &str = "2b";
const HANDOUT: &str = "2b-store.md#simulation";

/// The default number of seeds per simulation.
const SEEDS: u64 = 20;
const MANY_SEEDS: u64 = 120;

const CALM: Profile = Profile::CALM;
const FIVE_CLIENTS: Profile = Profile::CALM.clients(&[5]);
const RESTARTS: Story = Story::Random(Kinds::RESTARTS);
const PARTITIONS: Story = Story::Random(Kinds::PARTITIONS);
const ALL_FAULTS: Story = Story::Random(Kinds::RESTARTS_AND_PARTITIONS);

/// The simulations of part 2b, in the order in which they run.
#[rustfmt::skip]
pub static SIMULATED: &[Test] = &[
    simulated(PART, "basic", 6, HANDOUT, "one client writes and reads through five stores", &StoreTest::new("2b::basic", CALM), SEEDS),
    simulated(PART, "concurrent", 7, HANDOUT, "five concurrent clients write and read through five stores", &StoreTest::new("2b::concurrent", FIVE_CLIENTS), SEEDS),
    simulated(PART, "unreliable", 8, HANDOUT, "responses stay correct when the network loses, duplicates and reorders messages", &StoreTest::new("2b::unreliable", FIVE_CLIENTS.unreliable()), SEEDS),
    simulated(PART, "one_partition", 8, HANDOUT, "a leader in a minority partition serves no requests, while the majority serves all", &StoreTest::new("2b::one_partition", CALM.clients(&[4]).story(Story::OnePartition)), SEEDS),
    simulated(PART, "many_partitions_one_client", 7, HANDOUT, "one client is served correctly through repeated network partitions", &StoreTest::new("2b::many_partitions_one_client", CALM.story(PARTITIONS)), SEEDS),
    simulated(PART, "many_partitions_many_clients", 8, HANDOUT, "five clients are served correctly through repeated network partitions", &StoreTest::new("2b::many_partitions_many_clients", FIVE_CLIENTS.story(PARTITIONS)), SEEDS),
    simulated(PART, "persist_one_client", 7, HANDOUT, "one client loses no write when all stores restart", &StoreTest::new("2b::persist_one_client", CALM.story(RESTARTS)), SEEDS),
    simulated(PART, "persist_concurrent", 8, HANDOUT, "five clients lose no write when all stores restart", &StoreTest::new("2b::persist_concurrent", FIVE_CLIENTS.story(RESTARTS)), SEEDS),
    simulated(PART, "persist_concurrent_unreliable", 9, HANDOUT, "no write is lost under restarts and an unreliable network", &StoreTest::new("2b::persist_concurrent_unreliable", FIVE_CLIENTS.story(RESTARTS).unreliable()), SEEDS),
    simulated(PART, "persist_partition", 8, HANDOUT, "no write is lost under restarts and partitions", &StoreTest::new("2b::persist_partition", FIVE_CLIENTS.story(ALL_FAULTS)), SEEDS),
    simulated(PART, "persist_partition_unreliable", 9, HANDOUT, "no write is lost under restarts, partitions and an unreliable network", &StoreTest::new("2b::persist_partition_unreliable", FIVE_CLIENTS.story(ALL_FAULTS).unreliable()), SEEDS),
    simulated(PART, "deposed_leader", 7, HANDOUT, "a leader that does not yet know that it was deposed serves no read", &StoreTest::new("2b::deposed_leader", FIVE_CLIENTS.story(Story::DeposedLeader)), SEEDS),
    simulated(PART, "power_loss", 6, HANDOUT, "a store recovers from a power loss during any write, and loses nothing that it acknowledged", &StoreTest::new("2b::power_loss", CALM.stores(&[3]).clients(&[3]).story(Story::PowerSweep)), MANY_SEEDS),
    simulated(PART, "chaos", 11, HANDOUT, "under all faults combined, the history is linearizable", &StoreTest::new("2b::chaos", Profile::CHAOS), MANY_SEEDS),
];
