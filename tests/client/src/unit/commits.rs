//! Commits without faults.

use harness::ensure;
use harness::exact::{Check, Promise};
use percolator::Error;

use super::fixture::{CLIENT, Fixture, get, run_case};
use crate::describe;
use crate::monitor::Requirement;
use crate::process::{Operation, Outcome};
use crate::world::SECOND;

/// > If none of its calls fails, `commit` leaves no lock behind, whether it succeeds or finds a conflict.
const CLEANS_UP: Promise = Promise::new(
    "5-client.md#commit",
    "if none of its calls fails, `commit` leaves no lock behind, whatever its outcome",
    "each remaining lock costs the next reader several round trips, or makes it wait for the TTL",
);
/// > It returns `Conflict` if another transaction has committed one of its keys since it began.
const CONFLICTS: Promise = Promise::new(
    "5-client.md#commit",
    "`commit` returns `Conflict` if another transaction has committed one of its keys since it began",
    "the application must learn that it has to restart the transaction, and that waiting will not help",
);

fn expect_no_locks(fixture: &Fixture) -> Check {
    let locked = fixture.locked_keys();
    ensure!(
        CLEANS_UP,
        locked.is_empty(),
        "commit() has returned, but these keys are still locked: {}",
        locked.join(", ")
    );
    Ok(())
}

pub fn commits_write_all_keys() -> Check {
    for splits in ["", "c", "b c d e"] {
        for writes in ["", "a=5", "e", "c= a d=6", "a=5 a=6 b b=7 c=8 c", "a=5 b=6 c=7 d=8 e=9"] {
            run_case(splits, "a=1 c=3", |fixture| {
                fixture.enforce(Requirement::EmptyCommit);
                // Different transactions of one client do not share their writes.
                for writes in [writes, "b=0"] {
                    fixture.begin(CLIENT, writes)?;
                    fixture.run_expecting_success(CLIENT, Operation::Commit)?;
                    expect_no_locks(fixture)?;
                }
                Ok(())
            })?;
        }
    }
    Ok(())
}

pub fn conflicts_abort_the_commit() -> Check {
    for splits in ["", "c", "b c d"] {
        for winner in ["a=9", "b", "c=9", "d=9", "a=9 d=9"] {
            run_case(splits, "a=1 b=2", |fixture| {
                fixture.begin(CLIENT, "a=5 b=6 c d=8")?;
                fixture.commit_scripted(winner)?;
                let outcome = fixture.run(CLIENT, Operation::Commit)?;
                ensure!(
                    CONFLICTS,
                    outcome == Outcome::Failed(Error::Conflict),
                    "commit() returned {}",
                    describe::outcome(&outcome)
                );
                expect_no_locks(fixture)
            })?;
        }
    }
    // A key that the transaction has only read causes no conflict.
    run_case("b", "a=1 b=2", |fixture| {
        fixture.begin(CLIENT, "b=3")?;
        fixture.run_expecting_success(CLIENT, get("a"))?;
        fixture.commit_scripted("a=4")?;
        fixture.run_expecting_success(CLIENT, Operation::Commit).map(drop)
    })
    .map(drop)
}

pub fn old_transactions_get_valid_locks() -> Check {
    for age in [0, 4 * SECOND, 40 * SECOND, 3_600 * SECOND] {
        run_case("b", "a=1", |fixture| {
            fixture.enforce(Requirement::LockTtl);
            // The client is older than its transaction.
            fixture.begin(CLIENT, "")?;
            fixture.wait(100 * SECOND)?;
            fixture.begin(CLIENT, "a=2 b=3")?;
            fixture.wait(age)?;
            fixture.run_expecting_success(CLIENT, Operation::Commit).map(drop)
        })?;
    }
    Ok(())
}
