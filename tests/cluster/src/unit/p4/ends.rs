//! Tests of rollback and lock resolution.

use bytes::Bytes;
use kv::txn::commands;
use kv::txn::mvcc::Kind;
use proto::kvrpcpb::{BatchRollbackRequest, BatchRollbackResponse, Op};

use super::mvcc_rows::{MvccRows, Row, done, lock, long, long_value, refused, rollback, write};
use super::prewrite::prewrite;
use crate::unit::p1::describe::Describe;
use crate::unit::{Check, Promise, ensure};

fn roll_back(
    rows: &[Row],
    keys: &[&'static str],
) -> (String, kv::txn::Result<BatchRollbackResponse>, MvccRows) {
    let action = format!("transaction 5 is rolled back on the keys {}", keys.join(", "));
    let request = BatchRollbackRequest {
        start_version: 5,
        keys: keys.iter().map(|key| (*key).into()).collect(),
        ..BatchRollbackRequest::default()
    };
    let (result, after) = MvccRows::of(rows).run(&action, 5, |txn| commands::batch_rollback(txn, &request));
    (action, result, after)
}

fn check_rollback_succeeds(
    promise: &Promise,
    rows: &[Row],
    keys: &[&'static str],
    expected: &[Row],
) -> Check {
    let (action, result, after) = roll_back(rows, keys);
    let result = done(promise, &action, result)?;
    ensure!(promise, result.error.is_none(), "{action}; the response is {}", result.describe());
    after.check(promise, &action, expected)
}

/// > Rolling back a key removes the transaction's lock and its long value, if it has them. It leaves a
/// > rollback record at the transaction's start timestamp, even if the transaction never locked the key.
/// > Locks, values and records of other transactions are not touched. Repeating a rollback changes nothing.
const LEAVES_RECORD: Promise = Promise::new(
    "4c-recovery.md#rollback",
    "a rollback leaves only a rollback record of the transaction on each key, even on keys that it never \
     locked, and does not touch other transactions' records",
    "a late prewrite would lock the key for a client that has given up, or even be committed",
);

/// > A client can send any start timestamp, including one at which another transaction committed the key.
/// > That transaction's write record must not be overwritten.
const KEEPS_OTHER_RECORD: Promise = Promise::new(
    "4c-recovery.md#rollback",
    "a rollback does not overwrite another transaction's write record at its start timestamp",
    "a committed write would disappear",
);

/// The test rolls back puts of a short and a long value, a deletion, a key without a lock, and a key that
/// another transaction has locked. It also covers a key that another transaction committed at exactly this
/// transaction's start timestamp.
pub fn rollback_leaves_a_record() -> Check {
    let others = [
        write("a", 4, 3, Kind::Put, "old"),
        lock("e", 7, Kind::Put, &long('e')),
        long_value("e", 7, &long('e')),
    ];
    let txn_rows = [
        lock("a", 5, Kind::Put, "x"),
        lock("b", 5, Kind::Put, &long('b')),
        long_value("b", 5, &long('b')),
        lock("c", 5, Kind::Delete, ""),
        lock("g", 5, Kind::Lock, ""),
        lock("f", 5, Kind::Put, "not named"),
    ];
    let keys = ["a", "b", "c", "d", "e", "g"];
    let records = keys.map(|key| rollback(key, 5));
    let before: Vec<Row> = others.iter().chain(&txn_rows).cloned().collect();
    let after: Vec<Row> = others.iter().chain(&txn_rows[5..]).chain(&records).cloned().collect();
    check_rollback_succeeds(&LEAVES_RECORD, &before, &keys, &after)?;
    check_rollback_succeeds(&LEAVES_RECORD, &after, &keys, &after)?;
    let other_records = [write("a", 5, 3, Kind::Put, "theirs"), rollback("a", 6)];
    check_rollback_succeeds(&KEEPS_OTHER_RECORD, &other_records, &["a"], &other_records)
}

/// > If the transaction has committed any of the requested keys, the request fails with `Error::abort` and
/// > changes nothing.
const KEEPS_COMMITTED: Promise = Promise::new(
    "4c-recovery.md#rollback",
    "a transaction that is committed at one of the keys cannot be rolled back: it is an error, and nothing changes",
    "half of a transaction that other clients have seen would disappear",
);

/// Tests that a request to roll back three keys fails if the transaction has already committed one of them.
/// In one case, another transaction has since left a rollback record on that key, which must not hide the
/// commit.
pub fn committed_transactions_stay() -> Check {
    let [put, locked] = [write("b", 9, 5, Kind::Put, "x"), write("b", 9, 5, Kind::Lock, "")];
    for (committed, since) in [(put.clone(), None), (put, Some(rollback("b", 12))), (locked, None)] {
        let rows: Vec<Row> = [lock("a", 5, Kind::Put, "x"), committed].into_iter().chain(since).collect();
        let (action, result, after) = roll_back(&rows, &["a", "b", "c"]);
        refused(&KEEPS_COMMITTED, &action, result)?;
        after.check(&KEEPS_COMMITTED, &action, &rows)?;
    }
    Ok(())
}

/// > A prewrite that arrives after the rollback finds the record, and fails with a write conflict.
///
/// > The key has a write record of any kind at or after this transaction's start timestamp.
///
/// > If any mutation fails, the request must write nothing, and the response lists the errors.
const REJECTS_LATE_PREWRITE: Promise = Promise::new(
    "4c-recovery.md#rollback, 4b-commit.md#prewrite",
    "a prewrite that arrives after its transaction was rolled back is rejected, but that of a later \
     transaction is not",
    "the late prewrite would leave a lock that its client, which has given up, never removes",
);

pub fn late_prewrites_are_refused() -> Check {
    let rows = [write("a", 4, 3, Kind::Put, "old")];
    let (action, result, after) = roll_back(&rows, &["a"]);
    done(&REJECTS_LATE_PREWRITE, &action, result)?;
    let (result, after_prewrite) = prewrite(&REJECTS_LATE_PREWRITE, &after, 5, &[(Op::Put, "a", "late")])?;
    ensure!(
        REJECTS_LATE_PREWRITE,
        result.errors.len() == 1,
        "the transaction was rolled back on the key a, so the prewrite should return one error; it returns \
         {}",
        result.describe()
    );
    if let Some(difference) = after_prewrite.difference(&after) {
        return Err(REJECTS_LATE_PREWRITE.broken(format!("the prewrite was rejected, but {difference}")));
    }
    let (result, _) = prewrite(&REJECTS_LATE_PREWRITE, &after, 7, &[(Op::Put, "a", "another")])?;
    ensure!(
        REJECTS_LATE_PREWRITE,
        result.errors.is_empty(),
        "a later transaction's prewrite should succeed, but returns {}",
        result.describe()
    );
    Ok(())
}

/// > `resolve_lock` applies the outcome to the transaction's locks on the requested keys: it commits them all
/// > at the transaction's commit timestamp, or rolls them all back if that timestamp is 0.
///
/// > A key on which the transaction holds no lock needs no change.
const RESOLVE: Promise = Promise::new(
    "4c-recovery.md#resolve",
    "resolving a transaction's locks follows the outcome on its primary key: all locks become write records \
     at the commit timestamp, or all become rollback records. Other transactions' locks are not \
     touched",
    "a transaction would be committed at one key and rolled back at another",
);

/// Tests that resolving a transaction's locks commits them if its primary key was committed, and rolls them
/// back otherwise. The data also contains keys that are already resolved, and a lock of another transaction.
/// These must stay unchanged.
pub fn locks_go_as_the_primary_has_decided() -> Check {
    let others = [write("b", 4, 3, Kind::Put, "old"), lock("d", 7, Kind::Put, "theirs")];
    let txn_rows = [
        lock("a", 5, Kind::Put, "x"),
        lock("b", 5, Kind::Delete, ""),
        lock("c", 5, Kind::Put, &long('c')),
        long_value("c", 5, &long('c')),
        lock("h", 5, Kind::Lock, ""),
    ];
    let committed = [
        write("a", 9, 5, Kind::Put, "x"),
        write("b", 9, 5, Kind::Delete, ""),
        write("c", 9, 5, Kind::Put, &long('c')),
        long_value("c", 5, &long('c')),
        write("h", 9, 5, Kind::Lock, ""),
    ];
    let rolled_back = ["a", "b", "c", "h"].map(|key| rollback(key, 5));
    for (commit_ts, end_rows) in [(9, &committed[..]), (0, &rolled_back[..])] {
        let action = format!(
            "the locks of transaction 5 are resolved with commit timestamp {commit_ts} (0 means rollback)"
        );
        let resolved =
            [if commit_ts == 0 { rollback("e", 5) } else { write("e", 9, 5, Kind::Put, "resolved") }];
        let rows: Vec<Row> = others.iter().chain(&resolved).chain(&txn_rows).cloned().collect();
        let keys = ["g", "a", "d", "b", "e", "c", "h"].map(Bytes::from);
        let (result, after) =
            MvccRows::of(&rows).run(&action, 5, |txn| commands::resolve_lock(txn, &keys, commit_ts));
        done(&RESOLVE, &action, result)?;
        let expected: Vec<Row> = others.iter().chain(&resolved).chain(end_rows).cloned().collect();
        // The keys that the transaction has not locked may get rollback records too.
        let with_records = [&expected[..], &[rollback("d", 5), rollback("g", 5)]].concat();
        if commit_ts != 0 || after.difference(&MvccRows::of(&with_records)).is_some() {
            after.check(&RESOLVE, &action, &expected)?;
        }
    }
    Ok(())
}
