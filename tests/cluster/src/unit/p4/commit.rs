//! Tests of commit, the second phase of two-phase commit.

use kv::txn::commands;
use kv::txn::mvcc::Kind;
use proto::kvrpcpb::{CommitRequest, CommitResponse};

use super::mvcc_rows::{MvccRows, Row, done, lock, long, long_value, refused, rollback, write};
use crate::unit::p1::describe::Describe;
use crate::unit::{Check, Promise, ensure};

fn commit(
    mvcc_rows: &MvccRows,
    keys: &[&'static str],
) -> (String, kv::txn::Result<CommitResponse>, MvccRows) {
    let action = format!("transaction 5 commits the keys {} with commit timestamp 9", keys.join(", "));
    let request = CommitRequest {
        start_version: 5,
        keys: keys.iter().map(|key| (*key).into()).collect(),
        commit_version: 9,
        ..CommitRequest::default()
    };
    let (result, after) = mvcc_rows.run(&action, 5, |txn| commands::commit(txn, &request));
    (action, result, after)
}

fn check_commit_succeeds(promise: &Promise, before: &[Row], keys: &[&'static str], after: &[Row]) -> Check {
    let (action, result, mvcc_rows) = commit(&MvccRows::of(before), keys);
    let result = done(promise, &action, result)?;
    ensure!(promise, result.error.is_none(), "{action}; the response is {}", result.describe());
    mvcc_rows.check(promise, &action, after)
}

/// > A commit request replaces this transaction's lock on each requested key with a write record at the
/// > commit timestamp. The record has the same kind as the lock, and takes over its short value. A long value
/// > stays where it is, in the column family `default`. Keys that the request does not name are not touched.
const WRITES_RECORDS: Promise = Promise::new(
    "4b-commit.md#commit",
    "a commit replaces each key's lock with a write record of the same kind and value",
    "a deletion would be committed as a value, or a value would be lost",
);

pub fn commit_turns_locks_into_records() -> Check {
    let before = [
        write("b", 4, 3, Kind::Put, "old"),
        lock("a", 5, Kind::Put, "new"),
        lock("b", 5, Kind::Delete, ""),
        lock("c", 5, Kind::Put, &long('c')),
        long_value("c", 5, &long('c')),
        lock("d", 5, Kind::Lock, ""),
        lock("e", 5, Kind::Put, "not named"),
        lock("f", 5, Kind::Put, ""),
    ];
    let after = [
        write("b", 4, 3, Kind::Put, "old"),
        write("a", 9, 5, Kind::Put, "new"),
        write("b", 9, 5, Kind::Delete, ""),
        write("c", 9, 5, Kind::Put, &long('c')),
        long_value("c", 5, &long('c')),
        write("d", 9, 5, Kind::Lock, ""),
        lock("e", 5, Kind::Put, "not named"),
        write("f", 9, 5, Kind::Put, ""),
    ];
    check_commit_succeeds(&WRITES_RECORDS, &before, &["a", "b", "c", "d", "f"], &after)
}

/// > The commit succeeds for such a key only if this transaction has already committed it. In that case the
/// > request is a retry, and it goes on to commit its other keys.
const IDEMPOTENT: Promise = Promise::new(
    "4b-commit.md#commit",
    "a key that this transaction has already committed is not an error, and the other keys are still \
     committed",
    "a client that retries after a lost response would mistake its successful commit for a failure",
);

/// Tests that a repeated commit succeeds, and commits any keys that are still locked. In the first case, all
/// three keys are already committed. In the second, only one is, and another transaction has since locked or
/// written that key.
pub fn commit_again_changes_nothing() -> Check {
    let rows = [
        write("a", 9, 5, Kind::Put, "new"),
        write("b", 9, 5, Kind::Delete, ""),
        write("c", 9, 5, Kind::Lock, ""),
    ];
    check_commit_succeeds(&IDEMPOTENT, &rows, &["a", "b", "c"], &rows)?;
    let a = write("a", 9, 5, Kind::Put, "new");
    for since in [lock("a", 12, Kind::Put, "later"), write("a", 15, 12, Kind::Put, "later")] {
        let before =
            [a.clone(), since.clone(), lock("b", 5, Kind::Put, "new"), lock("c", 5, Kind::Put, "new")];
        let after =
            [a.clone(), since, write("b", 9, 5, Kind::Put, "new"), write("c", 9, 5, Kind::Put, "new")];
        check_commit_succeeds(&IDEMPOTENT, &before, &["b", "a", "c"], &after)?;
    }
    Ok(())
}

/// > The commit succeeds for such a key only if this transaction has already committed it.
///
/// > If the request fails for one key, none of its keys is committed.
const NEEDS_LOCK: Promise = Promise::new(
    "4b-commit.md#commit",
    "committing a key that this transaction has neither locked nor committed is an error, and then no key \
     is committed",
    "a client would be told that its write is committed although it does not exist",
);

pub fn commit_needs_a_lock() -> Check {
    for other in [
        Some(rollback("b", 5)),
        None,
        Some(lock("b", 7, Kind::Put, "theirs")),
        Some(write("b", 8, 7, Kind::Put, "theirs")),
        // The other transaction's record is at this transaction's commit timestamp.
        Some(write("b", 9, 7, Kind::Put, "theirs")),
    ] {
        let rows: Vec<Row> = other.into_iter().chain([lock("a", 5, Kind::Put, "new")]).collect();
        let (action, result, mvcc_rows) = commit(&MvccRows::of(&rows), &["a", "b"]);
        refused(&NEEDS_LOCK, &action, result)?;
        mvcc_rows.check(&NEEDS_LOCK, &action, &rows)?;
    }
    Ok(())
}
