//! Tries each kind of fault at every call of an operation, whichever calls the client's design makes.

use harness::exact::Check;

use super::fixture::{
    CLIENT, Fault, Fixture, OTHER, PAUSE, expect_success, fault_pairs, for_each_call, get, run_case, scan,
};
use crate::monitor::Requirement;
use crate::process::{Operation, Outcome};
use crate::world::{MILLISECOND, SECOND};

const SPLITS: &str = "c";
const DATA: &str = "a=1 b=2 c=3 d=4";
const WRITES: &str = "a=5 b c=6 d=7";
const ROUTING_FAULTS: [Fault; 6] = [
    Fault::Reject,
    Fault::Split,
    Fault::TransferLeaders,
    Fault::Election,
    Fault::StoreFails("a", false),
    Fault::StoreFails("a", true),
];
const LOSSES: [Fault; 3] =
    [Fault::LoseRequest, Fault::LoseResponse, Fault::DelayRequest(1_500 * MILLISECOND)];
/// One fault for each way in which a call can fail while the cluster stays available.
const TRANSIENT_FAULTS: [Fault; 7] =
    [Fault::Reject, Fault::Split, Fault::TransferLeaders, Fault::Election, LOSSES[0], LOSSES[1], LOSSES[2]];
const FOREVER: u64 = 1_000 * SECOND;

/// Returns one operation of each kind that calls the cluster.
fn sample_operations() -> [Operation; 4] {
    [Operation::Begin, get("b"), scan("", "", 10), Operation::Commit]
}

/// Prepares `operation`. With `is_locked`, it will have to resolve the locks of a committed transaction.
fn prepare(fixture: &mut Fixture, operation: &Operation, is_locked: bool) -> Check {
    if is_locked {
        let txn = fixture.begin_scripted("d=0 a=0 b=0");
        fixture.prewrite(&txn, "d a b", 1_000)?;
        let commit_ts = fixture.timestamp();
        fixture.commit(&txn, "d", commit_ts)?;
    }
    fixture.begin(CLIENT, if matches!(operation, Operation::Commit) { WRITES } else { "" })
}

/// Checks that every operation succeeds although one of `faults` hits one of its calls.
fn check_retries(faults: &[Fault]) -> Check {
    for (operation, is_locked) in
        sample_operations().into_iter().flat_map(|operation| [(operation.clone(), false), (operation, true)])
    {
        for fault in faults {
            for_each_call(|nth| {
                run_case(SPLITS, DATA, |fixture| {
                    prepare(fixture, &operation, is_locked)?;
                    fixture.schedule_faults(&[(nth, *fault)]);
                    fixture.run_expecting_success(CLIENT, operation.clone()).map(drop)
                })
            })?;
        }
    }
    Ok(())
}

pub fn region_errors_are_retried() -> Check {
    check_retries(&ROUTING_FAULTS)?;
    check_second_operation()
}

/// Checks that a client that has met a fault survives the same fault again, in an old transaction.
fn check_second_operation() -> Check {
    for operation in sample_operations() {
        for fault in [Fault::Reject, Fault::Split, Fault::TransferLeaders, Fault::Election] {
            for_each_call(|nth| {
                run_case(SPLITS, DATA, |fixture| {
                    (0..2).try_for_each(|_| {
                        prepare(fixture, &operation, false)?;
                        fixture.wait(30 * SECOND)?;
                        fixture.schedule_faults(&[(nth, fault)]);
                        fixture.run_expecting_success(CLIENT, operation.clone()).map(drop)
                    })
                })
            })?;
        }
    }
    Ok(())
}

/// Runs `case` for each call of its operation and each pair of faults. The first fault hits that call, the
/// second one its retry, and `last` the retry after that. `case` must call its second argument right before
/// the operation.
fn check_fault_pairs(
    last: Option<Fault>,
    case: impl Fn(&mut Fixture, &dyn Fn(&mut Fixture)) -> Check,
) -> Check {
    fault_pairs(TRANSIENT_FAULTS).try_for_each(|[first, second]| {
        let retry_faults = Vec::from_iter([second].into_iter().chain(last));
        for_each_call(|nth| {
            run_case(SPLITS, DATA, |fixture| {
                case(fixture, &|fixture| fixture.schedule_faults_with_retries(nth, first, &retry_faults))
            })
        })
    })
}

pub fn lost_messages_are_retried() -> Check {
    check_retries(&LOSSES)?;
    // With the locks, the operations send every type of request except a rollback.
    for operation in sample_operations() {
        check_fault_pairs(None, |fixture, inject| {
            prepare(fixture, &operation, true)?;
            inject(fixture);
            fixture.run_expecting_success(CLIENT, operation.clone()).map(drop)
        })?;
    }
    check_fault_pairs(None, |fixture, inject| {
        prepare(fixture, &Operation::Commit, false)?;
        fixture.commit_scripted("d=9")?;
        inject(fixture);
        fixture.run(CLIENT, Operation::Commit).map(drop)
    })?;
    // A request has taken effect, and one of the next calls meets a second fault.
    for second in [Fault::Split, Fault::Election, Fault::LoseResponse] {
        for_each_call(|nth| {
            (1..=3).try_fold(false, |any_hit, gap| {
                let is_complete = run_case(SPLITS, DATA, |fixture| {
                    prepare(fixture, &Operation::Commit, false)?;
                    fixture.schedule_faults(&[(nth, Fault::LoseResponse), (nth + gap, second)]);
                    fixture.run_expecting_success(CLIENT, Operation::Commit).map(drop)
                })?;
                Ok(any_hit || is_complete)
            })
        })?;
    }
    Ok(())
}

pub fn outages_are_reported_truthfully() -> Check {
    let outages = |nth: u64| {
        [
            vec![(nth, Fault::Outage(FOREVER))],
            vec![(nth, Fault::Partition(FOREVER))],
            // A request takes effect, and all retries are rejected.
            vec![(nth, Fault::LoseResponse), (nth + 1, Fault::Outage(FOREVER))],
            // A request takes effect after the operation has given up.
            vec![(nth, Fault::DelayRequest(100 * SECOND)), (nth + 1, Fault::Outage(90 * SECOND))],
        ]
    };
    for operation in sample_operations() {
        for_each_call(|nth| {
            outages(nth).into_iter().try_fold(false, |any_hit, faults| {
                let is_complete = run_case(SPLITS, DATA, |fixture| {
                    prepare(fixture, &operation, false)?;
                    fixture.enforce(Requirement::GivesUpLate);
                    fixture.schedule_faults(&faults);
                    fixture.run(CLIENT, operation.clone()).map(drop)
                })?;
                Ok(any_hit || is_complete)
            })
        })?;
    }
    // No error of a retry removes the doubt about an earlier attempt, and only a timeout creates it.
    check_fault_pairs(Some(Fault::Outage(FOREVER)), |fixture, inject| {
        fixture.enforce(Requirement::GivesUpLate);

        prepare(fixture, &Operation::Commit, false)?;
        inject(fixture);
        fixture.run(CLIENT, Operation::Commit).map(drop)
    })?;
    check_partial_outages()
}

/// Loses the responses of one store at a time, from each call of a commit on. Its requests still take effect.
fn check_partial_outages() -> Check {
    for key in ["a", "c"] {
        for_each_call(|nth| {
            run_case(SPLITS, DATA, |fixture| {
                prepare(fixture, &Operation::Commit, false)?;
                fixture.enforce(Requirement::GivesUpLate);
                fixture.schedule_faults(&[(nth, Fault::LoseResponsesFor(key))]);
                fixture.run(CLIENT, Operation::Commit).map(drop)
            })
        })?;
    }
    Ok(())
}

/// Reads all keys with the second client, in the given order. A read that gives up at a lock is repeated after
/// that lock has expired, because only `old_transactions_get_valid_locks` limits the TTL.
fn read_all(fixture: &mut Fixture, keys: [&str; 4]) -> Check {
    fixture.begin(OTHER, "")?;
    for key in keys {
        let called_ms = fixture.world.now / MILLISECOND;
        let mut outcome = fixture.run(OTHER, get(key))?;
        let expiry_ms = fixture
            .world
            .store
            .keys
            .values()
            .filter_map(|records| Some(records.lock.as_ref()?.expiry_ms()))
            .max();
        if let (Outcome::Failed(_), Some(expiry_ms)) = (&outcome, expiry_ms.filter(|ms| *ms > called_ms)) {
            fixture.wait((expiry_ms * MILLISECOND).saturating_sub(fixture.world.now) + SECOND)?;
            fixture.begin(OTHER, "")?;
            outcome = fixture.run(OTHER, get(key))?;
        }
        expect_success(&get(key), &outcome)?;
    }
    Ok(())
}

pub fn crashes_leave_all_or_nothing() -> Check {
    for keys in [["a", "b", "c", "d"], ["d", "c", "b", "a"]] {
        for delay in [MILLISECOND, 500 * MILLISECOND, 20 * SECOND] {
            for_each_call(|nth| {
                run_case(SPLITS, DATA, |fixture| {
                    fixture.begin(CLIENT, WRITES)?;
                    fixture.schedule_faults(&[(nth, Fault::DelayRequest(delay)), (nth, Fault::Crash)]);
                    fixture.start(CLIENT, Operation::Commit)?;
                    fixture.wait(100 * MILLISECOND)?;
                    read_all(fixture, keys)?;
                    fixture.wait(30 * SECOND)?;
                    read_all(fixture, keys)
                })
            })?;
        }
    }
    Ok(())
}

pub fn slow_clients_learn_of_their_rollback() -> Check {
    for keys in [["a", "b", "c", "d"], ["d", "c", "b", "a"]] {
        for delay in [MILLISECOND, PAUSE - SECOND] {
            for_each_call(|nth| {
                run_case(SPLITS, DATA, |fixture| {
                    fixture.begin(CLIENT, WRITES)?;
                    fixture.schedule_faults(&[(nth, Fault::DelayRequest(delay)), (nth, Fault::Pause)]);
                    fixture.start(CLIENT, Operation::Commit)?;
                    fixture.wait(PAUSE - 2 * SECOND)?;
                    read_all(fixture, keys)?;
                    fixture.await_outcome(CLIENT)?;
                    read_all(fixture, keys)
                })
            })?;
        }
    }
    Ok(())
}
