//! Tests of prewrite, the first phase of two-phase commit.

use bytes::Bytes;
use kv::txn::commands;
use kv::txn::mvcc::Kind;
use proto::kvrpcpb::{KeyError, Mutation, Op, PrewriteRequest, PrewriteResponse};

use super::mvcc_rows::{MvccRows, Row, TTL_MS, done, lock, long, long_value, rollback, write};
use crate::unit::p1::describe::Describe;
use crate::unit::{Check, Convention, Promise, advise, ensure};

/// Returns a prewrite request of the transaction `start_ts`, whose primary key is `a`.
pub fn request(start_ts: u64, mutations: &[(Op, &str, &str)]) -> PrewriteRequest {
    let mutation = |(op, key, value): &(Op, &str, &str)| Mutation {
        op: (*op).into(),
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: Bytes::copy_from_slice(value.as_bytes()),
    };
    PrewriteRequest {
        mutations: mutations.iter().map(mutation).collect(),
        primary_lock: "a".into(),
        start_version: start_ts,
        lock_ttl: TTL_MS,
        ..PrewriteRequest::default()
    }
}

/// Runs a prewrite, and returns its response and the resulting data.
pub fn prewrite(
    promise: &Promise,
    mvcc_rows: &MvccRows,
    start_ts: u64,
    mutations: &[(Op, &str, &str)],
) -> Check<(PrewriteResponse, MvccRows)> {
    let labels: Vec<String> = mutations.iter().map(|(op, key, _)| format!("{op:?} {key}")).collect();
    let action = format!("transaction {start_ts} prewrites {}", labels.join(", "));
    let request = request(start_ts, mutations);
    let (response, after) = mvcc_rows.run(&action, start_ts, |txn| commands::prewrite(txn, &request));
    Ok((done(promise, &action, response)?, after))
}

/// > When the request succeeds, each key has a lock that records the pending change, the primary key, the
/// > start timestamp, and the lock's time to live (TTL).
///
/// > A value of more than `SHORT_VALUE_BYTES_MAX` bytes must be stored in `default`.
const LOCKS_EVERY_KEY: Promise = Promise::new(
    "4b-commit.md#prewrite",
    "a prewrite locks every key and records its mutation. A value is in the lock or in `default`, and a long \
     one is always in `default`",
    "the commit would have nothing to write, or other transactions would write the same key meanwhile",
);

pub fn prewrite_locks_every_key() -> Check {
    let before = write("b", 4, 3, Kind::Put, "old");
    let longest_short = "e".repeat(255);
    let mutations = [
        (Op::Put, "a", "new"),
        (Op::Del, "b", ""),
        (Op::Put, "c", &long('c')),
        (Op::Lock, "d", ""),
        (Op::Put, "e", &longest_short),
        (Op::Put, "f", ""),
    ];
    let (response, after) =
        prewrite(&LOCKS_EVERY_KEY, &MvccRows::of(std::slice::from_ref(&before)), 5, &mutations)?;
    ensure!(
        LOCKS_EVERY_KEY,
        response.errors.is_empty(),
        "there is no conflict, but the response is {}",
        response.describe()
    );
    let rows = [
        before,
        lock("a", 5, Kind::Put, "new"),
        lock("b", 5, Kind::Delete, ""),
        lock("c", 5, Kind::Put, &long('c')),
        long_value("c", 5, &long('c')),
        lock("d", 5, Kind::Lock, ""),
        lock("e", 5, Kind::Put, &longest_short),
        lock("f", 5, Kind::Put, ""),
    ];
    after.check(&LOCKS_EVERY_KEY, "six keys were prewritten", &rows)?;

    Ok(())
}

/// > If this transaction has already locked a key, the request is a retry. That lock stays as it is, and the
/// > mutation succeeds.
const IDEMPOTENT: Promise = Promise::new(
    "4b-commit.md#prewrite",
    "a key that this transaction has already locked is left unchanged, and is not an error",
    "a client that retries after a lost response would conflict with its own locks",
);

pub fn prewrite_again_changes_nothing() -> Check {
    let rows = [lock("a", 5, Kind::Put, "new"), lock("b", 5, Kind::Delete, "")];
    let mutations = [(Op::Put, "a", "new"), (Op::Del, "b", ""), (Op::Put, "c", "new")];
    let (response, after) = prewrite(&IDEMPOTENT, &MvccRows::of(&rows), 5, &mutations)?;
    ensure!(
        IDEMPOTENT,
        response.errors.is_empty(),
        "the prewrite conflicts with its own locks: {}",
        response.describe()
    );
    let [a, b] = rows;
    after.check(&IDEMPOTENT, "two of three keys were locked already", &[a, b, lock("c", 5, Kind::Put, "new")])
}

/// All valid prewrite operations.
const OPERATIONS: [Op; 5] = [Op::Put, Op::Del, Op::Lock, Op::Insert, Op::CheckNotExists];

/// > The first two apply to every operation.
///
/// > Another transaction's lock is never overwritten, whichever of the two transactions started first.
const RESPECTS_OTHER_LOCKS: Promise = Promise::new(
    "4b-commit.md#prewrite",
    "a key that another transaction has locked is not touched, whichever of the two began first",
    "the other transaction would lose its lock, and be committed without this key",
);

/// Checks that the prewrite of one key fails and writes nothing. Returns the error.
fn check_prewrite_rejected(
    promise: &Promise,
    rows: &[Row],
    start_ts: u64,
    mutations: &[(Op, &str, &str)],
) -> Check<KeyError> {
    let (response, after) = prewrite(promise, &MvccRows::of(rows), start_ts, mutations)?;
    let count = response.errors.len();
    ensure!(promise, count > 0, "one key should fail, but the response has no error");
    ensure!(
        ALL_OR_NOTHING,
        count == 1,
        "one key should fail, but the response has {count} errors: {}",
        response.describe()
    );
    after.check(&ALL_OR_NOTHING, "the prewrite was rejected", rows)?;
    Ok(response.errors.into_iter().next().expect("there is one"))
}

pub fn prewrite_respects_foreign_locks() -> Check {
    for (other_ts, op) in [3, 9].into_iter().flat_map(|other_ts| OPERATIONS.map(|op| (other_ts, op))) {
        let rows = [lock("a", other_ts, Kind::Put, "theirs")];
        let error = check_prewrite_rejected(&RESPECTS_OTHER_LOCKS, &rows, 5, &[(op, "a", "ours")])?;
        let is_reported =
            error.locked.as_ref().is_some_and(|lock| lock.lock_version == other_ts && lock.key == "a");
        ensure!(
            RESPECTS_OTHER_LOCKS,
            is_reported,
            "{op:?}: the key a is locked by transaction {other_ts}; the error is {}",
            error.describe()
        );
    }
    Ok(())
}

/// > The first two apply to every operation.
///
/// > The key has a write record of any kind at or after this transaction's start timestamp.
const CONFLICT: Promise = Promise::new(
    "4b-commit.md#prewrite",
    "a key that was written after this transaction started is a write conflict, and so is a key on which \
     this transaction was rolled back",
    "the other write would be overwritten by a transaction that has not seen it: a lost update",
);

/// Covers write records before, at and after its start timestamp.
pub fn prewrite_meets_what_was_written_since() -> Check {
    let put = [(Op::Put, "b", "ours")];
    for (row, other_ts) in [
        (write("b", 9, 7, Kind::Put, "theirs"), (7, 9)),
        // The other transaction started earlier and committed later.
        (write("b", 9, 3, Kind::Delete, ""), (3, 9)),
        (write("b", 9, 7, Kind::Lock, ""), (7, 9)),
        (rollback("b", 5), (5, 5)),
    ] {
        let error = check_prewrite_rejected(&CONFLICT, std::slice::from_ref(&row), 5, &put)?;
        let is_reported = error.conflict.as_ref().is_some_and(|conflict| {
            conflict.start_ts == 5
                && (conflict.conflict_ts, conflict.conflict_commit_ts) == other_ts
                && (&*conflict.key, &*conflict.primary) == (&b"b"[..], &b"a"[..])
        });
        ensure!(
            CONFLICT,
            is_reported,
            "the key b was written by the transaction with (start_ts, commit_ts) {other_ts:?}. The error \
             should describe that write conflict and name the primary key a, but is {}",
            error.describe()
        );
    }
    for op in OPERATIONS {
        let since = [write("b", 9, 7, Kind::Delete, "")];
        let error = check_prewrite_rejected(&CONFLICT, &since, 5, &[(op, "b", "ours")])?;
        ensure!(
            CONFLICT,
            error.conflict.is_some(),
            "{op:?}: the key b was deleted at timestamp 9, so the error should be a write conflict, but is \
             {}",
            error.describe()
        );
    }
    let rows = [write("b", 4, 3, Kind::Put, "old"), rollback("b", 2)];
    let (response, _) = prewrite(&CONFLICT, &MvccRows::of(&rows), 5, &put)?;
    ensure!(
        CONFLICT,
        response.errors.is_empty(),
        "the key b was last written before transaction 5 started, but the response is {}",
        response.describe()
    );
    Ok(())
}

/// > If any mutation fails, the request must write nothing, and the response lists the errors.
const ALL_OR_NOTHING: Promise = Promise::new(
    "4b-commit.md#prewrite",
    "if any key fails, no key is locked, and the response has the error of a failed key",
    "the client restarts with a new timestamp, and the locks left behind would block other transactions",
);

pub fn prewrite_locks_all_or_none() -> Check {
    let rows = [lock("b", 3, Kind::Put, "theirs"), write("d", 9, 7, Kind::Put, "theirs")];
    let long = long('c');
    let mutations = [(Op::Put, "a", "1"), (Op::Put, "b", "2"), (Op::Put, "c", &long), (Op::Put, "d", "4")];
    let (response, after) = prewrite(&ALL_OR_NOTHING, &MvccRows::of(&rows), 5, &mutations)?;
    after.check(&ALL_OR_NOTHING, "two of four keys conflict", &rows)?;
    ensure!(
        ALL_OR_NOTHING,
        !response.errors.is_empty(),
        "two of four keys conflict, but the response has no error"
    );

    Ok(())
}

/// > By convention it lists one error for each key that failed
const EVERY_ERROR: Convention = Convention::new(
    "4b-commit.md#prewrite",
    "the response to a failed prewrite has one error for each key that failed",
    "the client would need a round trip for each lock that it must resolve",
);

/// > The operations `Rollback` and `PessimisticLock` are not valid in a prewrite, and fail with an `abort`
/// > error for their key.
const REJECTS_OPERATION: Promise = Promise::new(
    "4b-commit.md#prewrite",
    "the operations `Rollback` and `PessimisticLock` fail with an `abort` error for their key",
    "the key would get a lock that no commit can turn into a write record, or the client would restart the \
     transaction in vain",
);

/// Tests the errors of a prewrite in which several keys fail, and those of invalid operations.
pub fn prewrite_reports_every_failed_key() -> Check {
    let rows = [
        lock("a", 3, Kind::Put, "theirs"),
        write("b", 9, 7, Kind::Put, "theirs"),
        write("c", 4, 3, Kind::Put, "old"),
        lock("e", 3, Kind::Put, "theirs"),
    ];
    let mutations = ["a", "b", "c", "d", "e"].map(|key| (Op::Insert, key, "ours"));
    let (response, _) = prewrite(&ALL_OR_NOTHING, &MvccRows::of(&rows), 5, &mutations)?;
    ensure!(
        ALL_OR_NOTHING,
        !response.errors.is_empty(),
        "four of five keys fail, but the response has no error"
    );
    advise!(
        EVERY_ERROR,
        response.errors.len() == 4,
        "the keys a and e are locked, b has a write conflict, and c exists; the errors are {}",
        response.errors.as_slice().describe()
    );
    for op in [Op::Rollback, Op::PessimisticLock] {
        let error = check_prewrite_rejected(&REJECTS_OPERATION, &[], 5, &[(op, "b", "")])?;
        ensure!(
            REJECTS_OPERATION,
            !error.abort.is_empty(),
            "{op:?} is not a valid prewrite operation, so the error should set `abort`; it is {}",
            error.describe()
        );
    }
    Ok(())
}

/// > An `Insert` or a `CheckNotExists` fails if the key has a value at the start timestamp. `CheckNotExists`
/// > only checks, and never writes a lock.
const INSERT: Promise = Promise::new(
    "4b-commit.md#prewrite",
    "an insertion, or a check that a key does not exist, is rejected if the key has a value; the check locks nothing",
    "two clients could both insert the same unique key, such as a user name",
);

/// Covers keys that have a value, never had one, or were deleted.
pub fn insert_needs_an_absent_key() -> Check {
    let rows = [write("a", 3, 2, Kind::Put, "there"), rollback("a", 4), write("b", 4, 3, Kind::Delete, "")];
    for op in [Op::Insert, Op::CheckNotExists] {
        let error = check_prewrite_rejected(&INSERT, &rows, 5, &[(op, "a", "x")])?;
        let is_reported = error.already_exist.as_ref().is_some_and(|found| found.key == "a");
        ensure!(INSERT, is_reported, "{op:?}: the key a has a value, but the error is {}", error.describe());
    }
    let large_value = long('d');
    let mutations = [(Op::Insert, "b", "x"), (Op::CheckNotExists, "c", ""), (Op::Insert, "d", &large_value)];
    let (response, after) = prewrite(&INSERT, &MvccRows::of(&rows), 5, &mutations)?;
    ensure!(
        INSERT,
        response.errors.is_empty(),
        "the keys b, c and d have no value, but the response is {}",
        response.describe()
    );
    let locks = [
        lock("b", 5, Kind::Put, "x"),
        lock("d", 5, Kind::Put, &large_value),
        long_value("d", 5, &large_value),
    ];
    let all: Vec<Row> = rows.into_iter().chain(locks).collect();
    after.check(&INSERT, "the keys b and d are inserted, and c is only checked for not existing", &all)
}
