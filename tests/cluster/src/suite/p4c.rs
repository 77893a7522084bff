//! Part 4c, scans and lock resolution: the unit tests.

use harness::suite::{Test, exact, long};

use crate::unit::p4::combinations::{read_errors, results};
use crate::unit::p4::{ends, scan, status};

const PART: &str = "4c";
const SCAN: &str = "4c-recovery.md#scan";
const STATUS: &str = "4c-recovery.md#status";
const ROLLBACK: &str = "4c-recovery.md#rollback";
const RESOLVE: &str = "4c-recovery.md#resolve";
const ERRORS: &str = "4a-mvcc.md#locks";

/// The unit tests of part 4c, in the order in which they run.
#[rustfmt::skip]
pub static EXACT: &[Test] = &[
    exact(PART, "scan_brings_the_snapshot", 2, SCAN, "a scan returns the range's snapshot at its timestamp, in both directions", scan::scan_brings_the_snapshot),
    long(PART, "scan_leaves_out_what_has_no_value", 2, SCAN, "a scan skips keys that have no value at its timestamp", scan::scan_leaves_out_what_has_no_value),
    exact(PART, "scan_tells_of_locks", 2, SCAN, "a scan reports a blocking lock and continues with the next key", scan::scan_tells_of_locks),
    exact(PART, "scan_reads_what_it_needs", 2, SCAN, "a scan reads only as far as needed, and returns storage errors", scan::scan_reads_what_it_needs),
    exact(PART, "ended_transactions_are_told", 2, STATUS, "a status check reports the outcome of a finished transaction", status::ended_transactions_are_told),
    exact(PART, "living_transactions_are_left_alone", 2, STATUS, "a status check does not roll back a transaction that may be alive", status::living_transactions_are_left_alone),
    exact(PART, "dead_transactions_are_rolled_back", 2, STATUS, "a status check rolls back a transaction whose primary lock is expired or missing", status::dead_transactions_are_rolled_back),
    exact(PART, "rollback_leaves_a_record", 2, ROLLBACK, "a rollback removes the lock and the value, and leaves a rollback record", ends::rollback_leaves_a_record),
    exact(PART, "committed_transactions_stay", 2, ROLLBACK, "a committed transaction cannot be rolled back", ends::committed_transactions_stay),
    exact(PART, "late_prewrites_are_refused", 1, ROLLBACK, "a prewrite that arrives after the rollback is rejected", ends::late_prewrites_are_refused),
    exact(PART, "locks_go_as_the_primary_has_decided", 2, RESOLVE, "lock resolution commits or rolls back each lock according to the outcome on the primary key", ends::locks_go_as_the_primary_has_decided),
    long(PART, "scan_in_every_state", 2, SCAN, "a scan is correct for every combination of a lock and up to two write records, and for several keys", results::scan_in_every_state),
    long(PART, "status_in_every_state", 1, STATUS, "a status check is correct for every combination of a lock and up to two write records", results::status_in_every_state),
    long(PART, "rollback_in_every_state", 1, ROLLBACK, "a rollback is correct for every combination of a lock and up to two write records, and for several keys", results::rollback_in_every_state),
    long(PART, "resolve_in_every_state", 1, RESOLVE, "lock resolution is correct for every combination of a lock and up to two write records, and for several keys", results::resolve_in_every_state),
    long(PART, "recovery_returns_read_errors", 2, ERRORS, "a scan, status check, rollback or lock resolution returns the error, whichever of its reads fails", read_errors::recovery_returns_read_errors),
];
