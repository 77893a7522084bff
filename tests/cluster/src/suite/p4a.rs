//! Part 4a, multi-version storage: 40 points.

use harness::suite::{Test, exact, long};

use crate::unit::p4::combinations::{read_errors, results};
use crate::unit::p4::{history, records};

const PART: &str = "4a";
const LOCKS: &str = "4a-mvcc.md#locks";
const VALUES: &str = "4a-mvcc.md#values";
const WRITES: &str = "4a-mvcc.md#writes";
const READING: &str = "4a-mvcc.md#reading";
const RECORDS: &str = "4a-mvcc.md#records";

/// The tests of part 4a, in the order in which they run.
#[rustfmt::skip]
pub static TESTS: &[Test] = &[
    exact(PART, "locks_are_found_again", 3, LOCKS, "a lock is found under its own key and under no other", records::locks_are_found_again),
    exact(PART, "a_key_has_one_lock", 2, LOCKS, "a new lock replaces the old one, and a deleted lock is not found", records::a_key_has_one_lock),
    exact(PART, "errors_are_passed_on", 2, LOCKS, "storage errors and malformed data are returned as errors", records::errors_are_passed_on),
    exact(PART, "values_stand_at_the_start", 3, VALUES, "a value is stored under its transaction's start timestamp", records::values_stand_at_the_start),
    exact(PART, "writes_stand_at_their_timestamp", 2, WRITES, "a write record is stored under the given timestamp", records::writes_stand_at_their_timestamp),
    exact(PART, "value_by_the_table", 6, READING, "a read returns the version that was current at its timestamp", history::value_by_the_table),
    exact(PART, "neighbours_do_not_count", 4, READING, "the records of adjacent keys do not affect a read", history::neighbours_do_not_count),
    exact(PART, "reads_what_it_needs", 3, READING, "a lookup reads only the records that it needs, however many versions exist", history::reads_what_it_needs),
    exact(PART, "most_recent_write_is_the_newest", 3, RECORDS, "most_recent_write returns the newest record, whatever its kind", history::most_recent_write_is_the_newest),
    exact(PART, "current_write_by_the_table", 4, RECORDS, "current_write finds a transaction's record among those of other transactions", history::current_write_by_the_table),
    long(PART, "any_history_is_read_as_it_was", 3, READING, "reads are correct at every timestamp of random histories", history::any_history_is_read_as_it_was),
    long(PART, "lookups_in_every_state", 3, RECORDS, "the lookups are correct for every combination of a lock and up to two write records", results::lookups_in_every_state),
    long(PART, "lookups_return_read_errors", 2, LOCKS, "a lookup returns the error, whichever of its reads fails", read_errors::lookups_return_read_errors),
];
