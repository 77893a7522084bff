//! Part 4b, two-phase commit: 40 points.

use harness::suite::{Test, exact, long};

use crate::unit::p4::combinations::{read_errors, results};
use crate::unit::p4::{commit, get, prewrite, whole};

const PART: &str = "4b";
const GET: &str = "4b-commit.md#get";
const PREWRITE: &str = "4b-commit.md#prewrite";
const COMMIT: &str = "4b-commit.md#commit";
const TOGETHER: &str = "4b-commit.md#all-together";
const ERRORS: &str = "4a-mvcc.md#locks";

/// The tests of part 4b, in the order in which they run.
#[rustfmt::skip]
pub static TESTS: &[Test] = &[
    exact(PART, "get_sees_its_snapshot", 2, GET, "a read returns the value in the snapshot at its timestamp", get::get_sees_its_snapshot),
    exact(PART, "get_waits_for_earlier_locks", 3, GET, "a read fails on the lock of a transaction that could commit before the read's timestamp", get::get_waits_for_earlier_locks),
    exact(PART, "prewrite_locks_every_key", 3, PREWRITE, "a prewrite locks every key and stores its pending change", prewrite::prewrite_locks_every_key),
    exact(PART, "prewrite_again_changes_nothing", 3, PREWRITE, "a repeated prewrite succeeds and keeps the existing locks", prewrite::prewrite_again_changes_nothing),
    exact(PART, "prewrite_respects_foreign_locks", 2, PREWRITE, "a prewrite fails on a key that another transaction has locked", prewrite::prewrite_respects_foreign_locks),
    exact(PART, "prewrite_meets_what_was_written_since", 3, PREWRITE, "a prewrite detects write conflicts", prewrite::prewrite_meets_what_was_written_since),
    exact(PART, "prewrite_locks_all_or_none", 2, PREWRITE, "a failed prewrite locks no key", prewrite::prewrite_locks_all_or_none),
    exact(PART, "prewrite_reports_every_failed_key", 1, PREWRITE, "a failed prewrite lists its errors, and an invalid operation aborts the transaction", prewrite::prewrite_reports_every_failed_key),
    exact(PART, "insert_needs_an_absent_key", 2, PREWRITE, "an insert or an existence check fails if the key has a value", prewrite::insert_needs_an_absent_key),
    exact(PART, "commit_turns_locks_into_records", 3, COMMIT, "a commit replaces locks with write records", commit::commit_turns_locks_into_records),
    exact(PART, "commit_again_changes_nothing", 2, COMMIT, "a repeated commit succeeds and commits the remaining keys", commit::commit_again_changes_nothing),
    exact(PART, "commit_needs_a_lock", 3, COMMIT, "a commit fails if a key was rolled back or never prewritten", commit::commit_needs_a_lock),
    long(PART, "get_in_every_state", 1, GET, "a read is correct for every combination of a lock and up to two write records", results::get_in_every_state),
    long(PART, "prewrite_in_every_state", 3, PREWRITE, "a prewrite is correct for every combination of a lock and up to two write records, and for several keys", results::prewrite_in_every_state),
    long(PART, "commit_in_every_state", 2, COMMIT, "a commit is correct for every combination of a lock and up to two write records, and for several keys", results::commit_in_every_state),
    long(PART, "commands_return_read_errors", 2, ERRORS, "a get, prewrite or commit returns the error, whichever of its reads fails", read_errors::commands_return_read_errors),
    long(PART, "transactions_are_isolated", 3, TOGETHER, "interleaved transactions satisfy snapshot isolation", whole::transactions_are_isolated),
];
