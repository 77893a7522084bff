//! The limits on round trips, requests and waiting times.

use harness::ensure;
use harness::exact::{Check, Promise};

use super::fixture::{CLIENT, Fault, Fixture, check, expect_success, get, scan};
use crate::describe;
use crate::process::Operation;
use crate::world::{MILLISECOND, SECOND};

const SECTION: &str = "5-client.md#budgets";
const ROUND_TRIPS: Promise = Promise::new(
    SECTION,
    "an operation stays within its budget of round trips and requests",
    "the latency of a transaction is its number of round trips, and must not grow with its number of keys",
);
const BACKS_OFF: Promise = Promise::new(
    SECTION,
    "a waiting operation on one key makes at most 30 calls plus 100 for each second",
    "clients that retry without a pause overload a store just when it is recovering",
);
const RESUMES: Promise = Promise::new(
    SECTION,
    "a waiting operation returns within 3 seconds after the outage or the other transaction has ended",
    "a long backoff extends every outage for the application",
);

const SPLITS: &str = "b c d e f g h";
const REGIONS: u64 = 8;

/// Returns writes of `value` to three keys in each region.
fn writes(value: &str) -> String {
    let keys = ('a'..='h').flat_map(|region| (1..=3).map(move |nth| format!("{region}{nth}={value}")));
    Vec::from_iter(keys).join(" ")
}

/// Fills the client's region cache, by reading one key of each region.
fn warm_up(fixture: &mut Fixture) -> Check {
    fixture.begin(CLIENT, "")?;
    ('a'..='h').try_for_each(|region| fixture.succeed(CLIENT, get(&format!("{region}1"))).map(drop))
}

fn expect_budget(fixture: &mut Fixture, operation: Operation, round_trips: u64, requests: u64) -> Check {
    let (name, used) = (describe::operation(&operation), fixture.succeed(CLIENT, operation)?);
    ensure!(
        ROUND_TRIPS,
        used.round_trips <= round_trips,
        "{name} took {} round trips, but its budget is {round_trips}",
        used.round_trips
    );
    ensure!(
        ROUND_TRIPS,
        used.requests <= requests,
        "{name} sent {} requests to stores, but its budget is {requests}",
        used.requests
    );
    Ok(())
}

pub fn reads_take_one_round_trip() -> Check {
    check(SPLITS, &writes("0"), |fixture| {
        warm_up(fixture)?;
        expect_budget(fixture, Operation::Begin, 1, 0)?;
        expect_budget(fixture, get("c2"), 1, 1)?;
        expect_budget(fixture, get("h9"), 1, 1)?;
        expect_budget(fixture, scan("b2", "d", 100), 2, 2)?;
        expect_budget(fixture, scan("", "", 100), REGIONS, REGIONS)?;
        expect_budget(fixture, Operation::Commit, 0, 0)
    })
    .map(drop)
}

pub fn commits_run_in_parallel() -> Check {
    for (writes, regions) in
        [("c1=1".to_owned(), 1), ("c1=1 c2 c3=1 c4=1".to_owned(), 1), (writes("1"), REGIONS)]
    {
        check(SPLITS, "a1=0", |fixture| {
            warm_up(fixture)?;
            fixture.begin(CLIENT, &writes)?;
            expect_budget(fixture, Operation::Commit, 5, 2 * regions + 2)
        })?;
    }
    Ok(())
}

pub fn the_cache_learns_of_changes() -> Check {
    for fault in [Fault::Split, Fault::TransferLeaders, Fault::Election] {
        check(SPLITS, &writes("0"), |fixture| {
            warm_up(fixture)?;
            fixture.arm(&[(0, fault)]);
            for key in ["c2", "c1", "c3"] {
                fixture.succeed(CLIENT, get(key))?;
                fixture.wait(SECOND)?;
            }
            fixture.begin(CLIENT, "")?;
            ["c2", "c1", "c3"].into_iter().try_for_each(|key| expect_budget(fixture, get(key), 1, 1))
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
        check(SPLITS, "a1=0 c15=0", |fixture| {
            warm_up(fixture)?;
            let txn = fixture.script(&format!("a1=1 {locked}"));
            fixture.prewrite(&txn, &format!("a1 {locked}"), 1_000)?;
            if is_committed {
                let commit_ts = fixture.timestamp();
                fixture.commit(&txn, "a1", commit_ts)?;
            }
            fixture.wait(2 * SECOND)?;
            fixture.begin(CLIENT, "")?;
            expect_budget(fixture, operation.clone(), 6, u64::MAX)?;
            // The locks are gone, so a second read does not pay for them again.
            fixture.begin(CLIENT, "")?;
            expect_budget(fixture, operation.clone(), 1, 1)
        })?;
    }
    Ok(())
}

/// Waits for the client's `operation`, whose obstacle is removed at the time `cleared_at`, and checks how it
/// has waited.
fn expect_backoff(fixture: &mut Fixture, operation: &Operation, cleared_at: u64) -> Check {
    let Some((returned_at, outcome)) = fixture.finish(CLIENT)? else { return Ok(()) };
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
            check("", "a=1", |fixture| {
                fixture.begin(CLIENT, if matches!(operation, Operation::Commit) { "a=2" } else { "" })?;
                fixture.arm(&[(0, Fault::Outage(outage))]);
                fixture.start(CLIENT, operation.clone())?;
                expect_backoff(fixture, &operation, fixture.world.now + outage)
            })?;
        }
    }
    for operation in [get("a"), scan("a", "b", 1)] {
        check("", "a=1", |fixture| {
            let txn = fixture.script("a=2");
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
