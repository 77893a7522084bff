//! Tests of `CheckTxnStatus`, which determines a transaction's outcome from its primary key.

use kv::txn::commands;
use kv::txn::mvcc::Kind;
use kv::txn::time::at_ms;
use proto::kvrpcpb::{Action, CheckTxnStatusRequest, CheckTxnStatusResponse, TxnNotFound};

use super::describe::show_ts;
use super::mvcc_rows::{
    MvccRows, Row, TTL_MS, done, endless_lock, lock, long, long_value, refused, rollback, write,
};
use crate::unit::p1::describe::Describe;
use crate::unit::{Check, Promise, ensure};

/// The start time of the checked transaction, in milliseconds.
const BEGAN_MS: u64 = 1_000;

/// Runs a `CheckTxnStatus` request on a database that holds `rows`. The request's current time is `later_ms`
/// milliseconds after the start of the transaction. Returns the response and the database afterwards.
///
/// `promise` is the course requirement that the test's failure report cites if the request fails.
fn check_txn_status_of(
    promise: &Promise,
    rows: &[Row],
    later_ms: u64,
) -> Check<(CheckTxnStatusResponse, MvccRows)> {
    let (lock_ts, current_ts) = (at_ms(BEGAN_MS) + 5, at_ms(BEGAN_MS.saturating_add(later_ms)));
    check_txn_status_at(promise, rows, lock_ts, current_ts)
}

fn check_txn_status_at(
    promise: &Promise,
    rows: &[Row],
    lock_ts: u64,
    current_ts: u64,
) -> Check<(CheckTxnStatusResponse, MvccRows)> {
    let scenario = format!(
        "a client checks the status of transaction {} at timestamp {}",
        show_ts(lock_ts),
        show_ts(current_ts)
    );
    let request = request(lock_ts, current_ts);
    let (response, after) =
        MvccRows::of(rows).run(&scenario, lock_ts, |txn| commands::check_txn_status(txn, &request));
    Ok((done(promise, &scenario, response)?, after))
}

fn request(lock_ts: u64, current_ts: u64) -> CheckTxnStatusRequest {
    CheckTxnStatusRequest {
        primary_key: "a".into(),
        lock_ts,
        caller_start_ts: current_ts,
        current_ts,
        rollback_if_not_exist: true,
        ..CheckTxnStatusRequest::default()
    }
}

/// > If it has committed, the response contains its commit timestamp (`commit_version`). If it was rolled
/// > back earlier, the response is empty
///
/// > Locks and records of other transactions on the same key say nothing about it, and are left alone.
///
/// > The response sets only the fields that apply
const REPORTS_OUTCOME: Promise = Promise::new(
    "4c-recovery.md#status, kv::txn::commands::check_txn_status::check_txn_status",
    "the status of a committed transaction is its commit timestamp; that of a rolled-back one has neither \
     a commit timestamp nor a lock",
    "the transaction's secondary keys would be committed at another timestamp, or be rolled back although \
     it has committed",
);

/// Tests that a status check reports whether a finished transaction was committed or rolled back, with and
/// without later transactions on the key.
pub fn ended_transactions_are_told() -> Check {
    let start_ts = at_ms(BEGAN_MS) + 5;
    let since = [
        write("a", start_ts + 30, start_ts + 20, Kind::Put, "later"),
        lock("a", start_ts + 40, Kind::Put, "even later"),
    ];
    for (record, commit_ts) in [
        (write("a", start_ts + 9, start_ts, Kind::Put, "x"), start_ts + 9),
        (write("a", start_ts + 9, start_ts, Kind::Lock, ""), start_ts + 9),
        (rollback("a", start_ts), 0),
    ] {
        for rows in [vec![record.clone()], since.iter().cloned().chain([record]).collect()] {
            // A delayed request can carry a `current_ts` from before the commit.
            for current_ts in [at_ms(BEGAN_MS + 10 * TTL_MS), start_ts + 1] {
                let (response, after) = check_txn_status_at(&REPORTS_OUTCOME, &rows, start_ts, current_ts)?;
                let expected =
                    CheckTxnStatusResponse { commit_version: commit_ts, ..CheckTxnStatusResponse::default() };
                ensure!(
                    REPORTS_OUTCOME,
                    response == expected,
                    "the response should be {}, but is {}",
                    expected.describe(),
                    response.describe()
                );
                after.check(&REPORTS_OUTCOME, "the transaction has already ended", &rows)?;
            }
        }
    }
    Ok(())
}

/// > While the lock's age is less than its TTL, the transaction counts as alive: nothing is written, and the
/// > response describes the lock (`lock_ttl` and `lock_info`).
///
/// > The age of a lock is the time from its start timestamp to the request's `current_ts`, using only the
/// > physical parts
///
/// > Beware of overflow: `current_ts` may be older than the lock, and a TTL may be as large as `u64::MAX`.
const ALIVE_WITHIN_TTL: Promise = Promise::new(
    "4c-recovery.md#status",
    "a transaction is alive while its lock is younger than its TTL, measured by the physical parts of the \
     timestamps; the response describes the lock, and nothing changes",
    "a slightly slow transaction would be aborted by any impatient reader, or a client could not tell that \
     it is alive",
);

/// > If it is set, the transaction is rolled back at the primary key, and the action is
/// > `LockNotExistRollback`. Otherwise nothing is written, and the command fails with `Error::not_found`.
///
/// > Locks and records of other transactions on the same key say nothing about it, and are left alone.
const MISSING_TXN: Promise = Promise::new(
    "4c-recovery.md#status",
    "if the primary key has no trace of the transaction, `rollback_if_not_exist` decides between a \
     rollback and `Error::not_found`",
    "a transaction whose prewrite is in flight would be aborted, or could commit after its other keys \
     were rolled back",
);

/// Tests that a status check does not roll back a transaction that may be alive, from right after its start
/// to the last millisecond of its TTL.
pub fn living_transactions_are_left_alone() -> Check {
    let start_ts = at_ms(BEGAN_MS) + 5;
    let rows = [lock("a", start_ts, Kind::Put, "x")];
    for later_ms in [0, 1, TTL_MS - 1] {
        let (response, after) = check_txn_status_of(&ALIVE_WITHIN_TTL, &rows, later_ms)?;
        let has_lock_info =
            response.lock_info.as_ref().is_some_and(|lock| lock.lock_version == start_ts && lock.key == "a");
        let is_correct = response.lock_ttl == TTL_MS && response.commit_version == 0 && has_lock_info;
        ensure!(
            ALIVE_WITHIN_TTL,
            is_correct && response.action() == Action::NoAction,
            "the lock is {later_ms} ms old and its TTL is {TTL_MS} ms, but the response is {}",
            response.describe()
        );
        after.check(
            &ALIVE_WITHIN_TTL,
            &format!("the lock is {later_ms} ms old, and its TTL is {TTL_MS} ms"),
            &rows,
        )?;
    }
    // The caller's timestamp is older than the lock, or the TTL never expires.
    let endless = [endless_lock("a", start_ts)];
    for (rows, current_ts, ttl_ms) in
        [(&rows, at_ms(BEGAN_MS - 500), TTL_MS), (&endless, at_ms(1 << 40), u64::MAX)]
    {
        let (response, after) = check_txn_status_at(&ALIVE_WITHIN_TTL, rows, start_ts, current_ts)?;
        ensure!(
            ALIVE_WITHIN_TTL,
            response.lock_ttl == ttl_ms,
            "the lock is alive with a TTL of {ttl_ms} ms, but the response is {}",
            response.describe()
        );
        after.check(&ALIVE_WITHIN_TTL, "the transaction is alive", rows)?;
    }
    missing_txn_is_not_rolled_back()
}

/// Tests that a status check does not roll back a transaction whose primary key has no lock or write record
/// yet, if `rollback_if_not_exist` is not set. The check must fail with `TxnNotFound` instead.
fn missing_txn_is_not_rolled_back() -> Check {
    let start_ts = at_ms(BEGAN_MS) + 5;
    let scenario = "the transaction has no lock or record, and rollback_if_not_exist is not set";
    let old = write("a", 7, 5, Kind::Put, "old");
    for rows in [vec![old.clone()], vec![old, lock("a", start_ts + 50, Kind::Put, "theirs")]] {
        let request =
            CheckTxnStatusRequest { rollback_if_not_exist: false, ..request(start_ts, at_ms(BEGAN_MS) + 9) };
        let (response, after) =
            MvccRows::of(&rows).run(scenario, start_ts, |txn| commands::check_txn_status(txn, &request));
        let error = refused(&MISSING_TXN, scenario, response)?;
        let names_txn = |error: &TxnNotFound| error.start_ts == start_ts && error.primary_key == "a";
        ensure!(
            MISSING_TXN,
            error.txn_not_found.as_ref().is_some_and(names_txn),
            "{scenario}; the error is {}",
            error.describe()
        );
        after.check(&MISSING_TXN, scenario, &rows)?;
    }
    Ok(())
}

/// > Once the age exceeds the TTL, the transaction is rolled back at the primary key, and the response
/// > says so with the action `TtlExpireRollback`.
///
/// > The age of a lock is the time from its start timestamp to the request's `current_ts`, using only the
/// > physical parts
///
/// > Rolling back a key removes the transaction's lock and its long value, if it has them. It leaves a
/// > rollback record
const ROLLS_BACK_EXPIRED: Promise = Promise::new(
    "4c-recovery.md#status, 4c-recovery.md#rollback",
    "a transaction whose primary lock has outlived its TTL is rolled back there: the lock and its value are \
     removed, and a rollback record is written",
    "the keys of a crashed client would stay locked forever, a late commit would still succeed, or the \
     response would not say what was done",
);

/// The test also covers a caller that forces the lock to expire by passing the maximum timestamp.
pub fn dead_transactions_are_rolled_back() -> Check {
    let start_ts = at_ms(BEGAN_MS) + 5;
    let others = write("a", 7, 5, Kind::Put, "old");
    let locked =
        [others.clone(), lock("a", start_ts, Kind::Put, &long('x')), long_value("a", start_ts, &long('x'))];
    let rolled_back = [others.clone(), rollback("a", start_ts)];
    let check = |(response, after): (CheckTxnStatusResponse, MvccRows), action: Action| {
        let promise = if action == Action::TtlExpireRollback { ROLLS_BACK_EXPIRED } else { MISSING_TXN };
        let expected = CheckTxnStatusResponse { action: action.into(), ..CheckTxnStatusResponse::default() };
        ensure!(
            promise,
            response == expected,
            "the response should be {}, but is {}",
            expected.describe(),
            response.describe()
        );
        after.check(&promise, "the transaction must be rolled back", &rolled_back)
    };
    for later_ms in [TTL_MS + 2, 10 * TTL_MS] {
        check(check_txn_status_of(&ROLLS_BACK_EXPIRED, &locked, later_ms)?, Action::TtlExpireRollback)?;
    }
    check(check_txn_status_at(&ROLLS_BACK_EXPIRED, &locked, start_ts, u64::MAX)?, Action::TtlExpireRollback)?;
    check(
        check_txn_status_of(&MISSING_TXN, std::slice::from_ref(&others), 0)?,
        Action::LockNotExistRollback,
    )?;
    // Another transaction's lock does not count as this transaction's.
    let other_lock = lock("a", start_ts + 50, Kind::Put, "theirs");
    let (response, after) = check_txn_status_of(&MISSING_TXN, &[others.clone(), other_lock.clone()], 0)?;
    let action = response.action();
    ensure!(
        MISSING_TXN,
        action == Action::LockNotExistRollback,
        "another transaction has locked the primary key a; the response is {}",
        response.describe()
    );
    after.check(
        &MISSING_TXN,
        "another transaction has locked the primary key a",
        &[others, other_lock, rollback("a", start_ts)],
    )
}
