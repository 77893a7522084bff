//! Operations that meet the locks of another transaction.

use harness::exact::Check;
use percolator::Error;

use super::fixture::{CLIENT, Fixture, expect_success, get, run_case, scan};
use crate::monitor::Requirement;
use crate::process::{Operation, Outcome};
use crate::world::{MILLISECOND, SECOND};

const SPLITS: &str = "c m";
const DATA: &str = "a=1 b=2 m=3 n=4 x=5";
/// The writes of the other transaction. Its primary key is `n`.
const WRITES: &str = "n=6 a=7 b d=8";
const SECONDARIES: &str = "a b d";

/// Returns the operations that meet the other transaction's locks.
fn conflicting_operations() -> [Operation; 7] {
    [get("a"), get("b"), get("d"), get("n"), scan("", "", 10), scan("b", "", 1), Operation::Commit]
}

/// Begins the transaction that will call `operation`.
fn begin(fixture: &mut Fixture, operation: &Operation) -> Check {
    fixture.begin(CLIENT, if matches!(operation, Operation::Commit) { "a=9 d n=9 x=9" } else { "" })
}

/// The state in which a crashed client has left its transaction.
#[derive(Clone, Copy, PartialEq)]
enum AbandonedTxn {
    Committed,
    RolledBack,
    Expired,
    ExpiredWithoutPrimary,
}

pub fn abandoned_locks_are_resolved() -> Check {
    use AbandonedTxn::*;
    for state in [Committed, RolledBack, Expired, ExpiredWithoutPrimary] {
        for operation in conflicting_operations() {
            run_case(SPLITS, DATA, |fixture| {
                // The locks of a finished transaction must be resolved without waiting for their TTL.
                let valid_ms = if matches!(state, Committed | RolledBack) { 3_600_000 } else { 1_000 };
                let txn = fixture.begin_scripted(WRITES);
                fixture.prewrite(
                    &txn,
                    if state == ExpiredWithoutPrimary { SECONDARIES } else { WRITES },
                    valid_ms,
                )?;
                let commit_ts = fixture.timestamp();
                match state {
                    Committed => fixture.commit(&txn, "n", commit_ts)?,
                    RolledBack => fixture.roll_back(&txn, "n")?,
                    Expired | ExpiredWithoutPrimary => {}
                }
                // A second transaction has crashed too, with the opposite outcome in most cases.
                let second = fixture.begin_scripted("x=0 e=0");
                fixture.prewrite(&second, "x e", 1_000)?;
                fixture.wait(2 * SECOND)?;
                begin(fixture, &operation)?;
                fixture.run_expecting_success(CLIENT, operation.clone()).map(drop)
            })?;
        }
    }
    check_same_primary_key()
}

/// Checks that the client tells apart two transactions that have the same primary key and opposite outcomes.
fn check_same_primary_key() -> Check {
    for outcomes in [[true, false], [false, true]] {
        run_case(SPLITS, DATA, |fixture| {
            for (key, is_committed) in ["a", "b"].into_iter().zip(outcomes) {
                let writes = format!("n=6 {key}=7");
                let txn = fixture.begin_scripted(&writes);
                fixture.prewrite(&txn, &writes, 1_000)?;
                if is_committed {
                    let commit_ts = fixture.timestamp();
                    fixture.commit(&txn, "n", commit_ts)?;
                } else {
                    fixture.roll_back(&txn, "n")?;
                }
                fixture.begin(CLIENT, "")?;
                fixture.run_expecting_success(CLIENT, get(key))?;
            }
            Ok(())
        })?;
    }
    Ok(())
}

/// The course of a transaction that is alive when the client meets its locks.
#[derive(Clone, Copy, PartialEq)]
enum LiveTxn {
    /// It has its commit timestamp already, so its writes belong to the client's snapshot.
    CommitsIntoSnapshot,
    CommitsLater,
    /// It has not locked its primary key yet.
    LocksPrimaryLater,
    /// Its secondary locks have expired, but its primary lock has not.
    OnlyPrimaryIsValid,
    /// Its client has crashed, and its locks expire while the client waits.
    Expires,
    ExpiresWithoutPrimary,
}

pub fn live_locks_are_left_alone() -> Check {
    use LiveTxn::*;
    for state in [
        CommitsIntoSnapshot,
        CommitsLater,
        LocksPrimaryLater,
        OnlyPrimaryIsValid,
        Expires,
        ExpiresWithoutPrimary,
    ] {
        for operation in conflicting_operations() {
            run_case(SPLITS, DATA, |fixture| {
                fixture.enforce(Requirement::WaitsForTtl);
                let txn = fixture.begin_scripted(WRITES);
                fixture.wait(20 * SECOND)?;
                fixture.prewrite(&txn, SECONDARIES, if state == OnlyPrimaryIsValid { 0 } else { 4_000 })?;
                if !matches!(state, LocksPrimaryLater | ExpiresWithoutPrimary) {
                    fixture.prewrite(&txn, "n", 4_000)?;
                }
                let early_ts = fixture.timestamp();
                begin(fixture, &operation)?;
                fixture.start(CLIENT, operation.clone())?;
                fixture.wait(3_900 * MILLISECOND)?;
                // If the client's commit has locked the primary key first, these requests fail.
                if !matches!(state, Expires | ExpiresWithoutPrimary) {
                    fixture.prewrite(&txn, "n", 100)?;
                    let commit_ts = if state == CommitsIntoSnapshot { early_ts } else { fixture.timestamp() };
                    fixture.commit(&txn, "n", commit_ts)?;
                }
                match fixture.await_outcome(CLIENT)? {
                    // A commit need not wait for a live transaction.
                    Some((_, Outcome::Failed(Error::Conflict))) | None => Ok(()),
                    Some((_, outcome)) => expect_success(&operation, &outcome),
                }
            })?;
        }
    }
    Ok(())
}
