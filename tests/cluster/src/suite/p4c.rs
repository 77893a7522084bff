//! Part 4c, ranges, and transactions that others bring to their end: 40 points.

use harness::suite::{Test, exact, simulated};

use crate::sim::scenarios::profile::{Kinds, Profile, Regions, StoreTest, Story};
use crate::unit::p4::{ends, scan, status};

const PART: &str = "4c";
const SCAN: &str = "4c-recovery.md#scan";
const STATUS: &str = "4c-recovery.md#status";
const ROLLBACK: &str = "4c-recovery.md#rollback";
const RESOLVE: &str = "4c-recovery.md#resolve";
const SIMULATION: &str = "4c-recovery.md#simulation";

const TRANSACTIONS: Profile =
    Profile::CALM.stores(&[3, 4]).clients(&[1]).regions(Regions::Splits).transactions();

/// The tests, in order.
#[rustfmt::skip]
pub static TESTS: &[Test] = &[
    exact(PART, "scan_brings_the_snapshot", 3, SCAN, "a scan brings a range as it was", scan::scan_brings_the_snapshot),
    exact(PART, "scan_leaves_out_what_has_no_value", 2, SCAN, "keys without a value do not come", scan::scan_leaves_out_what_has_no_value),
    exact(PART, "scan_tells_of_locks", 3, SCAN, "a key that is locked comes with its lock", scan::scan_tells_of_locks),
    exact(PART, "scan_reads_what_it_needs", 2, SCAN, "a scan reads as far as it is asked to", scan::scan_reads_what_it_needs),
    exact(PART, "ended_transactions_are_told", 2, STATUS, "a transaction that has ended is told as it ended", status::ended_transactions_are_told),
    exact(PART, "living_transactions_are_left_alone", 2, STATUS, "whoever lives is left alone", status::living_transactions_are_left_alone),
    exact(PART, "dead_transactions_are_rolled_back", 3, STATUS, "whoever is dead is rolled back", status::dead_transactions_are_rolled_back),
    exact(PART, "rollback_leaves_a_record", 3, ROLLBACK, "a rollback leaves a record, and nothing else", ends::rollback_leaves_a_record),
    exact(PART, "committed_transactions_stay", 2, ROLLBACK, "what is committed stays", ends::committed_transactions_stay),
    exact(PART, "late_prewrites_are_refused", 2, ROLLBACK, "a prewrite that comes after the rollback is refused", ends::late_prewrites_are_refused),
    exact(PART, "locks_go_as_the_primary_has_decided", 4, RESOLVE, "locks go as the primary key has decided", ends::locks_go_as_the_primary_has_decided),

    simulated(PART, "transfers", 4, SIMULATION, "transactions of several clients are isolated, over regions that split", &StoreTest::new("4c::transfers", TRANSACTIONS), 60),
    simulated(PART, "chaos", 8, SIMULATION, "so they are while stores and clients die, and the network loses messages and falls apart", &StoreTest::new("4c::chaos", TRANSACTIONS.story(Story::Random(Kinds::ALL)).unreliable().snapshots()), 200),
];
