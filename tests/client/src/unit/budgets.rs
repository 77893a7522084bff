//! The limits on round trips, requests and waiting times.

use harness::ensure;
use harness::exact::{Check, Promise};

use super::fixture::{CLIENT, Fault, Fixture, expect_success, fault_pairs, get, run_case, scan};
use crate::describe;
use crate::process::Operation;
use crate::world::{MILLISECOND, SECOND};

/// > These budgets apply if no call fails, and if the same `Client` has read from the regions before:
///
/// > | `begin` | 1 | 0 | | `get` | 1 | 1 | | `scan` whose range spans r regions of up to 32 keys | r | r | |
/// > `commit` without writes | 0 | 0 | | `commit` of any number of keys in r regions | 5 | 2r + 2 |
const ROUND_TRIPS: Promise = Promise::new(
    "5-client.md#budgets",
    "an operation stays within its budget of round trips and requests",
    "the latency of a transaction is its number of round trips, and must not grow with its number of keys",
);

/// > After a split or a leader change, only the first read of a key may exceed its budget.
const UPDATES_CACHE: Promise = Promise::new(
    "5-client.md#budgets",
    "after a split or a leader change, only the first read of a key exceeds its budget",
    "every later read would go to the wrong store first",
);

/// > | `get`, or `scan` in one region, that meets any number of locks of one committed or expired transaction
/// > | 6 | any |
///
/// > A read also removes the locks that it has resolved, so that the next read of those keys takes one round
/// > trip again.
const RESOLVES_AT_ONCE: Promise = Promise::new(
    "5-client.md#budgets",
    "a read resolves any number of locks of one transaction within 6 round trips, and the next read takes \
     one",
    "a large crashed transaction would slow down every reader of its keys",
);
/// > While it waits for a lock or for the end of an outage, an operation on one key makes at most 30 calls
/// > plus 100 for each second.
const BACKS_OFF: Promise = Promise::new(
    "5-client.md#budgets",
    "a waiting operation on one key makes at most 30 calls plus 100 for each second",
    "clients that retry without a pause overload a store just when it is recovering",
);
/// > It returns within 3 seconds after its obstacle is gone.
const RESUMES: Promise = Promise::new(
    "5-client.md#budgets",
    "a waiting operation returns within 3 seconds after the outage or the other transaction has ended",
    "a long backoff extends every outage for the application",
);

const SPLITS: &str = "b c d e f g h";
const REGIONS: u64 = 8;

/// Returns writes of `value` to three keys in each region.
fn writes_in_each_region(value: &str) -> String {
    let keys = ('a'..='h').flat_map(|region| (1..=3).map(move |nth| format!("{region}{nth}={value}")));
    Vec::from_iter(keys).join(" ")
}

/// Fills the client's region cache, by reading one key of each region.
fn warm_region_cache(fixture: &mut Fixture) -> Check {
    fixture.begin(CLIENT, "")?;
    ('a'..='h')
        .try_for_each(|region| fixture.run_expecting_success(CLIENT, get(&format!("{region}1"))).map(drop))
}

fn expect_budget(
    promise: &Promise,
    fixture: &mut Fixture,
    operation: Operation,
    round_trips: u64,
    requests: u64,
) -> Check {
    let (name, used) = (describe::operation(&operation), fixture.run_expecting_success(CLIENT, operation)?);
    ensure!(
        promise,
        used.round_trips <= round_trips,
        "{name} took {} round trips, but its budget is {round_trips}",
        used.round_trips
    );
    ensure!(
        promise,
        used.requests <= requests,
        "{name} sent {} requests to stores, but its budget is {requests}",
        used.requests
    );
    Ok(())
}

pub fn reads_take_one_round_trip() -> Check {
    run_case(SPLITS, &writes_in_each_region("0"), |fixture| {
        warm_region_cache(fixture)?;
        expect_budget(&ROUND_TRIPS, fixture, Operation::Begin, 1, 0)?;
        expect_budget(&ROUND_TRIPS, fixture, get("c2"), 1, 1)?;
        expect_budget(&ROUND_TRIPS, fixture, get("h9"), 1, 1)?;
        expect_budget(&ROUND_TRIPS, fixture, scan("b2", "d", 100), 2, 2)?;
        expect_budget(&ROUND_TRIPS, fixture, scan("", "", 100), REGIONS, REGIONS)?;
        expect_budget(&ROUND_TRIPS, fixture, Operation::Commit, 0, 0)
    })
    .map(drop)
}

pub fn commits_run_in_parallel() -> Check {
    for (writes, regions) in
        [("c1=1".to_owned(), 1), ("c1=1 c2 c3=1 c4=1".to_owned(), 1), (writes_in_each_region("1"), REGIONS)]
    {
        run_case(SPLITS, "a1=0", |fixture| {
            warm_region_cache(fixture)?;
            fixture.begin(CLIENT, &writes)?;
            expect_budget(&ROUND_TRIPS, fixture, Operation::Commit, 5, 2 * regions + 2)
        })?;
    }
    Ok(())
}

pub fn the_cache_learns_of_changes() -> Check {
    for faults in fault_pairs([Fault::Split, Fault::TransferLeaders, Fault::Election]) {
        run_case(SPLITS, &writes_in_each_region("0"), |fixture| {
            warm_region_cache(fixture)?;
            for fault in faults {
                fixture.schedule_faults(&[(0, fault)]);
                for key in ["c2", "c1", "c3"] {
                    fixture.run_expecting_success(CLIENT, get(key))?;
                    fixture.wait(SECOND)?;
                }
                fixture.begin(CLIENT, "")?;
                for key in ["c2", "c1", "c3"] {
                    expect_budget(&UPDATES_CACHE, fixture, get(key), 1, 1)?;
                }
            }
            Ok(())
        })?;
    }
    Ok(())
}

pub fn locks_are_resolved_together() -> Check {
    let locked = Vec::from_iter((10..30).map(|nth| format!("c{nth}=1"))).join(" ");
    for (operation, is_committed) in [get("c15"), scan("c", "d", 100)]
        .into_iter()
        .flat_map(|operation| [(operation.clone(), false), (operation, true)])
    {
        run_case(SPLITS, "a1=0 c15=0", |fixture| {
            warm_region_cache(fixture)?;
            let txn = fixture.begin_scripted(&format!("a1=1 {locked}"));
            fixture.prewrite(&txn, &format!("a1 {locked}"), 1_000)?;
            if is_committed {
                let commit_ts = fixture.timestamp();
                fixture.commit(&txn, "a1", commit_ts)?;
            }
            fixture.wait(2 * SECOND)?;
            fixture.begin(CLIENT, "")?;
            expect_budget(&RESOLVES_AT_ONCE, fixture, operation.clone(), 6, u64::MAX)?;
            // The locks are gone, so a second read does not pay for them again.
            fixture.begin(CLIENT, "")?;
            expect_budget(&RESOLVES_AT_ONCE, fixture, operation.clone(), 1, 1)
        })?;
    }
    Ok(())
}

/// Waits for the client's `operation`, whose obstacle is removed at the time `cleared_at`, and checks how it
/// has waited.
fn expect_backoff(fixture: &mut Fixture, operation: &Operation, cleared_at: u64) -> Check {
    let Some((returned_at, outcome)) = fixture.await_outcome(CLIENT)? else { return Ok(()) };
    expect_success(operation, &outcome)?;
    let (client, name) = (&fixture.world.clients[CLIENT], describe::operation(operation));
    let (calls, took_ms) = (client.usage.calls, (returned_at - client.origin.called_at) / MILLISECOND);
    ensure!(BACKS_OFF, calls <= 30 + took_ms / 10, "{name} made {calls} calls in {took_ms} ms");
    let late_ms = returned_at.saturating_sub(cleared_at) / MILLISECOND;
    ensure!(RESUMES, late_ms <= 3_000, "{name} returned {late_ms} ms after its obstacle was gone");
    Ok(())
}

pub fn waiting_backs_off() -> Check {
    for operation in [Operation::Begin, get("a"), scan("a", "b", 1), Operation::Commit] {
        for outage in [4_200 * MILLISECOND, 5_200 * MILLISECOND, 6_600 * MILLISECOND, 8_300 * MILLISECOND] {
            run_case("", "a=1", |fixture| {
                // The time that the client has waited in the first outage must not count in the second.
                for is_first in [true, false] {
                    fixture.begin(CLIENT, if matches!(operation, Operation::Commit) { "a=2" } else { "" })?;
                    fixture.schedule_faults(&[(0, Fault::Outage(outage))]);
                    fixture.start(CLIENT, operation.clone())?;
                    let cleared_at = fixture.world.now + outage;
                    fixture.wait(outage)?;
                    if is_first && fixture.world.clients[CLIENT].operation.is_none() {
                        // The client has given up early, which `outages_are_reported_truthfully` reports.
                        break;
                    }
                    expect_backoff(fixture, &operation, cleared_at)?;
                }
                Ok(())
            })?;
        }
    }
    for operation in [get("a"), scan("a", "b", 1)] {
        run_case("", "a=1", |fixture| {
            let txn = fixture.begin_scripted("a=2");
            fixture.prewrite(&txn, "a", 5_000)?;
            fixture.begin(CLIENT, "")?;
            fixture.start(CLIENT, operation.clone())?;
            fixture.wait(SECOND)?;
            fixture.roll_back(&txn, "a")?;
            expect_backoff(fixture, &operation, fixture.world.now)
        })?;
    }
    Ok(())
}
