//! Simulations that belong to no part of the course.

use harness::suite::{SOAK, Test, simulated};

use crate::sim::scenarios::many::SWEEP as REGION_SWEEP;
use crate::sim::scenarios::profile::{
    AWAY, FLOOD, FULL_DISK, LEASES, ONE_WAY, PLACED, Profile, REGIONS, RESTORES, Regions, SLOW_STORE,
    StoreTest, Story, TRANSACTIONS,
};
use crate::sim::scenarios::script::{NAMED, SWEEP};

/// Ungraded soak tests. They run features that the course does not cover, such as read index and leases,
/// under the same faults and checks as the graded tests. They also inject a power loss at each disk operation
/// in turn.
#[rustfmt::skip]
pub static TESTS: &[Test] = &[
    simulated(SOAK, "extensions", 0, HANDOUT, "the store's features that the course does not cover stay correct under faults", &StoreTest::new("soak::extensions", Profile::EXTENSIONS), 200),
    simulated(SOAK, "regions", 0, HANDOUT, "responses are correct while regions split, move and change membership", &REGIONS, 200),
    simulated(SOAK, "transactions", 0, HANDOUT, "transactions stay isolated and atomic under all faults", &TRANSACTIONS, 200),
    simulated(SOAK, "placement", 0, HANDOUT, "responses are correct while the scheduler moves regions, and the moves eventually end", &PLACED, 200),
    simulated(SOAK, "slow_store", 0, HANDOUT, "clients are served while one store is slow", &SLOW_STORE, 40),
    simulated(SOAK, "away_under_writes", 0, HANDOUT, "a store that was unavailable catches up while clients write", &AWAY, 20),
    simulated(SOAK, "full_disk", 0, HANDOUT, "a nearly full disk does not stop any store", &FULL_DISK, 40),
    simulated(SOAK, "flood", 0, HANDOUT, "a store's memory and disk usage stay bounded when clients flood it", &FLOOD, 40),
    simulated(SOAK, "tight_limits", 0, HANDOUT, "when requests constantly reach the stores' byte limits, no data is lost and no store stops", &StoreTest::new("soak::tight_limits", Profile::EXTENSIONS.harsh()), 200),
    simulated(SOAK, "lost_store", 0, HANDOUT, "a store that loses all its data is replaced by an empty one", &StoreTest::new("soak::lost_store", Profile::REGIONS.regions(Regions::Placed).stores(&[4, 5]).harsh()), 200),
    simulated(SOAK, "restores", 0, HANDOUT, "no acknowledged write is lost when a database is deleted, or a store or the scheduler is restored from a copy", &RESTORES, 200),
    simulated(SOAK, "harsh_transactions", 0, HANDOUT, "bank transfers preserve the total balance, even when the scheduler restarts", &StoreTest::new("soak::harsh_transactions", Profile::REGIONS.clients(&[1, 3]).transactions().harsh()), 200),
    simulated(SOAK, "pessimistic", 0, HANDOUT, "pessimistic and optimistic transactions stay isolated from each other under all faults", &StoreTest::new("soak::pessimistic", Profile::REGIONS.clients(&[1]).pessimistic().harsh()), 200),
    simulated(SOAK, "one_phase", 0, HANDOUT, "one-phase commits stay isolated under all faults, with lease reads and hibernation", &StoreTest::new("soak::one_phase", Profile::REGIONS.clients(&[1]).pessimistic().one_phase().server_defaults().harsh()), 200),
    simulated(SOAK, "shipped_routing", 0, HANDOUT, "raw key-value clients that use the real client's region cache and retries are served correctly through splits, leader changes and crashes", &StoreTest::new("soak::shipped_routing", Profile::REGIONS), 200),
    simulated(SOAK, "shipped_transactions", 0, HANDOUT, "transactions that use the real client's region cache and retries stay isolated while regions move and a store is lost", &StoreTest::new("soak::shipped_transactions", Profile::REGIONS.regions(Regions::Placed).stores(&[4, 5]).clients(&[1, 3]).transactions().harsh()), 200),
    simulated(SOAK, "shipped_commits", 0, HANDOUT, "optimistic, pessimistic and one-phase transactions that send to all regions at once, as the real client does, stay isolated and atomic under all faults", &StoreTest::new("soak::shipped_commits", Profile::REGIONS.clients(&[1]).pessimistic().one_phase().server_defaults().harsh()), 200),
    simulated(SOAK, "shipped_one_way", 0, HANDOUT, "a hibernating region elects a new leader when its leader's store can only send or only receive", &ONE_WAY, 200),
    simulated(SOAK, "leases", 0, HANDOUT, "lease reads are never stale under clock drift and leader changes", &LEASES, 200),
    simulated(SOAK, "hibernating_leases", 0, HANDOUT, "lease reads are never stale while regions hibernate, wake up, split and move", &StoreTest::new("soak::hibernating_leases", Profile::REGIONS.server_defaults()), 200),
    simulated(SOAK, "power_sweep", 0, HANDOUT, "a store recovers from a power loss between any two disk writes", &StoreTest::new("soak::power_sweep", SCRIPTED.story(Story::PowerSweep)), SWEEP),
    simulated(SOAK, "named_places", 0, HANDOUT, "a store recovers from a power loss at every fail point (a named place in its write path)", &StoreTest::new("soak::named_places", SCRIPTED.story(Story::NamedPlaces)), NAMED),
    simulated(SOAK, "region_sweep", 0, HANDOUT, "a store recovers from a power loss between any two disk writes during splits and membership changes", &StoreTest::new("soak::region_sweep", SCRIPTED.stores(&[4]).regions(Regions::All).story(Story::RegionSweep)), REGION_SWEEP),
    simulated(SOAK, "replacement_sweep", 0, HANDOUT, "a store recovers from a power loss between any two disk writes while a lost store is replaced", &StoreTest::new("soak::replacement_sweep", SCRIPTED.stores(&[4]).regions(Regions::Placed).story(Story::RegionSweep).harsh()), REGION_SWEEP),
];
const SCRIPTED: Profile = Profile::CALM.stores(&[3]).clients(&[3]).snapshots();
const HANDOUT: &str = "2c-store.md#simulation";
