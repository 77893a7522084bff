//! What has become of a transaction, as its primary key tells.

use kv::txn::commands;
use kv::txn::mvcc::Kind;
use kv::txn::time::at_ms;
use proto::kvrpcpb::{Action, CheckTxnStatusRequest, CheckTxnStatusResponse, TxnNotFound};

use super::books::{
    Books, Row, TTL_MS, done, endless_lock, lock, long, long_value, refused, rollback, write,
};
use crate::unit::{Check, Promise, ensure, story};

/// When the transaction began that is asked for, in milliseconds.
const BEGAN_MS: u64 = 1_000;

/// Asks for it so many milliseconds later.
fn ask(promise: &Promise, rows: &[Row], later_ms: u64) -> Check<(CheckTxnStatusResponse, Books)> {
    let (lock_ts, current_ts) = (at_ms(BEGAN_MS) + 5, at_ms(BEGAN_MS.saturating_add(later_ms)));
    ask_at(promise, rows, lock_ts, current_ts)
}

fn ask_at(
    promise: &Promise,
    rows: &[Row],
    lock_ts: u64,
    current_ts: u64,
) -> Check<(CheckTxnStatusResponse, Books)> {
    let what = format!("somebody asks for the transaction of {lock_ts}, at {current_ts}");
    story::note(what.clone());
    let request = request(lock_ts, current_ts);
    let (answer, after) = Books::of(rows).run(lock_ts, |txn| commands::check_txn_status(txn, &request));
    Ok((done(promise, &what, answer)?, after))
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

const ENDED: Promise = Promise::new(
    "4c-recovery.md#status",
    "a transaction that has ended is told as it ended: by its commit timestamp, or by nothing at all if it was rolled back",
    "its other keys would be committed at another timestamp, or rolled back though it is committed",
);

/// Committed and rolled back, with other transactions since.
pub fn ended_transactions_are_told() -> Check {
    let start_ts = at_ms(BEGAN_MS) + 5;
    let since = [
        write("a", start_ts + 30, start_ts + 20, Kind::Put, "later"),
        lock("a", start_ts + 40, Kind::Put, "even later"),
    ];
    for (ended, commit_ts) in [
        (write("a", start_ts + 9, start_ts, Kind::Put, "x"), start_ts + 9),
        (write("a", start_ts + 9, start_ts, Kind::Lock, ""), start_ts + 9),
        (rollback("a", start_ts), 0),
    ] {
        for rows in [vec![ended.clone()], since.iter().cloned().chain([ended]).collect()] {
            let (answer, after) = ask(&ENDED, &rows, 10 * TTL_MS)?;
            let expected =
                CheckTxnStatusResponse { commit_version: commit_ts, ..CheckTxnStatusResponse::default() };
            ensure!(ENDED, answer == expected, "the answer should be {expected:?}, and is {answer:?}");
            after.check(&ENDED, "it has ended already", &rows)?;
        }
    }
    Ok(())
}

const ALIVE: Promise = Promise::new(
    "4c-recovery.md#status",
    "a transaction is under way as long as its lock is younger than its time to live, by the milliseconds of the two timestamps; the answer \
     tells of the lock, and nothing changes",
    "whoever is a little slow would lose his transaction to everybody who is in a hurry",
);

/// Right after its beginning, and in its last millisecond.
pub fn living_transactions_are_left_alone() -> Check {
    let start_ts = at_ms(BEGAN_MS) + 5;
    let rows = [lock("a", start_ts, Kind::Put, "x")];
    for later_ms in [0, 1, TTL_MS - 1] {
        let (answer, after) = ask(&ALIVE, &rows, later_ms)?;
        let told =
            answer.lock_info.as_ref().is_some_and(|lock| lock.lock_version == start_ts && lock.key == "a");
        let right = answer.lock_ttl == TTL_MS && answer.commit_version == 0 && told;
        ensure!(
            ALIVE,
            right && answer.action() == Action::NoAction,
            "after {later_ms} of {TTL_MS} ms, the answer is {answer:?}"
        );
        after.check(&ALIVE, &format!("its lock is {later_ms} ms old, and lives for {TTL_MS}"), &rows)?;
    }
    // Whoever asks has an old timestamp, or the lock is to live for ever.
    let endless = [endless_lock("a", start_ts)];
    for (rows, current_ts, ttl_ms) in
        [(&rows, at_ms(BEGAN_MS - 500), TTL_MS), (&endless, at_ms(1 << 40), u64::MAX)]
    {
        let (answer, after) = ask_at(&ALIVE, rows, start_ts, current_ts)?;
        ensure!(ALIVE, answer.lock_ttl == ttl_ms, "it lives for {ttl_ms} ms, and the answer is {answer:?}");
        after.check(&ALIVE, "it lives", rows)?;
    }
    nobody_ends_what_may_begin()
}

/// Its client is at another region still, and whoever asks does not want it to end.
fn nobody_ends_what_may_begin() -> Check {
    let start_ts = at_ms(BEGAN_MS) + 5;
    let what = "there is no trace of it, and rollback_if_not_exist is not set";
    let old = write("a", 7, 5, Kind::Put, "old");
    for rows in [vec![old.clone()], vec![old, lock("a", start_ts + 50, Kind::Put, "theirs")]] {
        story::note(what.to_owned());
        let request =
            CheckTxnStatusRequest { rollback_if_not_exist: false, ..request(start_ts, at_ms(BEGAN_MS) + 9) };
        let (answer, after) = Books::of(&rows).run(start_ts, |txn| commands::check_txn_status(txn, &request));
        let told = refused(&ALIVE, what, answer)?;
        let is_named = |told: &TxnNotFound| told.start_ts == start_ts && told.primary_key == "a";
        ensure!(
            ALIVE,
            told.txn_not_found.as_ref().is_some_and(is_named),
            "{what}; the answer tells {told:?}"
        );
        after.check(&ALIVE, what, &rows)?;
    }
    Ok(())
}

const DEAD: Promise = Promise::new(
    "4c-recovery.md#status",
    "a transaction whose lock is as old as its time to live, or that has left no trace at its primary key, is rolled back there: the lock \
     goes with its value, and a rollback record stays",
    "nobody could ever write the keys of a client that has died; or a late commit would come through after all",
);

/// Expired, never heard of, and asked for by somebody who does not want to wait.
pub fn dead_transactions_are_rolled_back() -> Check {
    let start_ts = at_ms(BEGAN_MS) + 5;
    let others = write("a", 7, 5, Kind::Put, "old");
    let locked =
        [others.clone(), lock("a", start_ts, Kind::Put, &long('x')), long_value("a", start_ts, &long('x'))];
    let after_all = [others.clone(), rollback("a", start_ts)];
    let check = |(answer, after): (CheckTxnStatusResponse, Books), action: Action| {
        let expected = CheckTxnStatusResponse { action: action.into(), ..CheckTxnStatusResponse::default() };
        ensure!(DEAD, answer == expected, "the answer should be {expected:?}, and is {answer:?}");
        after.check(&DEAD, "the transaction is dead", &after_all)
    };
    for later_ms in [TTL_MS, 10 * TTL_MS] {
        check(ask(&DEAD, &locked, later_ms)?, Action::TtlExpireRollback)?;
    }
    check(ask_at(&DEAD, &locked, start_ts, u64::MAX)?, Action::TtlExpireRollback)?;
    check(ask(&DEAD, std::slice::from_ref(&others), 0)?, Action::LockNotExistRollback)?;
    // Only the milliseconds count, also of the last timestamp that has them.
    let last_ts = at_ms(BEGAN_MS + 1) - 1;
    let (answer, _) =
        ask_at(&DEAD, &[lock("a", last_ts, Kind::Put, "x")], last_ts, at_ms(BEGAN_MS + TTL_MS))?;
    ensure!(
        DEAD,
        answer.action() == Action::TtlExpireRollback,
        "its time is just over; the answer is {answer:?}"
    );
    // Another one's lock is no trace of it.
    let theirs = lock("a", start_ts + 50, Kind::Put, "theirs");
    let (answer, after) = ask(&DEAD, &[others.clone(), theirs.clone()], 0)?;
    let action = answer.action();
    ensure!(
        DEAD,
        action == Action::LockNotExistRollback,
        "another one has locked a; the answer is {answer:?}"
    );
    after.check(&DEAD, "another transaction has locked a", &[others, theirs, rollback("a", start_ts)])
}
