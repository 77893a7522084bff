//! Tests of put, delete and range deletion in each column family.

use harness::scope::Scoped;
use kv::engine::Cf;
use proto::raft_cmdpb::{CmdType, Request};

use crate::unit::fixture::applying::Applying;
use crate::unit::fixture::ask::Ask;
use crate::unit::fixture::words::{
    apply_state, command, data, delete_cf, delete_range_cf, describe, entry, error_of, pairs, put, put_cf,
    region,
};
use crate::unit::{Check, Fail, Promise, ensure};

/// > Adds all `writes` of a command to the round's batch, in order, and returns a response of the matching
/// > type for each.
const RESPONSE_TYPES: Scoped = Promise::new(
    "kv::raftstore::operation::write::Apply::exec_write",
    "a write command gets one response of the matching type for each of its requests, in order",
    "a caller could not match the responses to its requests",
)
.owned_by("2b::all_requests_are_carried_out");

/// Applies `commands` as the next entries, in one round. Returns the response to the last one.
fn apply(fsm: &mut Applying, commands: &[&[Request]]) -> Ask {
    let first = apply_state(&fsm.data()).applied_index + 1;
    let entries =
        Vec::from_iter((first..).zip(commands).map(|(index, requests)| entry(index, 6, &command(requests))));
    let reply = fsm.add_pending_command(first + entries.len() as u64 - 1, 6);
    fsm.apply_entries(6, &entries);
    reply
}

/// Applies `requests` as one command. Checks that the command succeeds, and that each response has the same
/// type as its request. `promise` is the course requirement that the failure report cites if a check fails.
fn execute_and_check(fsm: &mut Applying, promise: &Promise, requests: &[Request]) -> Check {
    check_response(&apply(fsm, &[requests]), promise, requests)
}

fn check_response(reply: &Ask, promise: &Promise, requests: &[Request]) -> Check {
    let Some(response) = reply.response() else {
        return Err(promise.broken(format!("the client got {}", reply.describe())));
    };
    ensure!(promise, error_of(&response).is_none(), "the client got {}", describe(&response));
    let expected: Vec<CmdType> = requests.iter().map(Request::cmd_type).collect();
    let actual: Vec<CmdType> = response.responses.iter().map(|item| item.cmd_type()).collect();
    ensure!(
        RESPONSE_TYPES,
        expected == actual,
        "the request types were {expected:?}, but the response types are {actual:?}"
    );
    Ok(())
}

fn check_data(
    fsm: &Applying,
    promise: &Promise,
    cf: Cf,
    expected: &[(&str, &str)],
    after: &str,
) -> Result<(), Fail> {
    let found = data(&fsm.data(), cf);
    ensure!(promise, found == pairs(expected), "{after}; {cf:?} holds {found:?}");
    Ok(())
}

/// > A write command is a list of puts, deletes and range deletions, each in one column family.
///
/// > Adds all `writes` of a command to the round's batch, in order, and returns a response of the matching
/// > type for each.
const PUT: Promise = Promise::new(
    "2b-store.md#write, kv::raftstore::operation::write::Apply::exec_write",
    "a put sets the key in the column family that it names, or in default if it names none",
    "transactions (part 4 of the course) keep a key's locks, values and commit records in three column \
     families, and these would overwrite each other",
);

pub fn put_goes_to_its_family() -> Check {
    let mut fsm = Applying::of(region(3))?;
    let puts = [("default", "d"), ("lock", "l"), ("write", "w")];
    for (cf, value) in puts {
        execute_and_check(&mut fsm, &PUT, &[put_cf(cf, "k", value)])?;
    }
    let after = "the key k was set to d in the column family default, to l in lock, and to w in write";
    for (cf, value) in [(Cf::Default, "d"), (Cf::Lock, "l"), (Cf::Write, "w")] {
        check_data(&fsm, &PUT, cf, &[("k", value)], after)?;
    }
    execute_and_check(&mut fsm, &PUT, &[put_cf("", "k", "new")])?;
    check_data(
        &fsm,
        &PUT,
        Cf::Default,
        &[("k", "new")],
        "then k was set to the value new, without naming a column family",
    )?;
    execute_and_check(&mut fsm, &PUT, &[put_cf("lock", "k", "")])?;
    check_data(&fsm, &PUT, Cf::Lock, &[("k", "")], "then k was set to an empty value in lock")
}

/// > A write command is a list of puts, deletes and range deletions, each in one column family.
///
/// > Adds all `writes` of a command to the round's batch, in order, and returns a response of the matching
/// > type for each.
const DELETE: Promise = Promise::new(
    "2b-store.md#write, kv::raftstore::operation::write::Apply::exec_write",
    "a delete removes the key from the column family that it names, and from no other",
    "a deleted key would remain, or another would disappear",
);

pub fn delete_goes_to_its_family() -> Check {
    let mut fsm = Applying::of(region(3))?;
    let all = [("default", Cf::Default), ("lock", Cf::Lock), ("write", Cf::Write)];
    for (name, _) in all {
        execute_and_check(&mut fsm, &DELETE, &[put_cf(name, "k", "v"), put_cf(name, "other", "v")])?;
    }
    for (n, (name, _)) in all.iter().enumerate() {
        execute_and_check(&mut fsm, &DELETE, &[delete_cf(name, "k")])?;
        for (m, (_, cf)) in all.iter().enumerate() {
            let expected: &[(&str, &str)] =
                if m <= n { &[("other", "v")] } else { &[("k", "v"), ("other", "v")] };
            check_data(&fsm, &DELETE, *cf, expected, &format!("k was deleted in {name}"))?;
        }
    }
    execute_and_check(&mut fsm, &DELETE, &[delete_cf("lock", "never there")])
}

/// > Adds all `writes` of a command to the round's batch, in order, and returns a response of the matching
/// > type for each.
const EXECUTES_ALL: Promise = Promise::new(
    "kv::raftstore::operation::write::Apply::exec_write",
    "all requests of a command are executed in order",
    "only a part of a client's batch would take effect",
);

pub fn all_requests_are_carried_out() -> Check {
    let mut fsm = Applying::of(region(3))?;
    execute_and_check(&mut fsm, &EXECUTES_ALL, &[put("a", "1"), put("b", "1"), put("c", "1")])?;
    check_data(
        &fsm,
        &EXECUTES_ALL,
        Cf::Default,
        &[("a", "1"), ("b", "1"), ("c", "1")],
        "one command put a, b and c",
    )?;
    let mixed =
        [put("a", "2"), delete_cf("", "b"), put("c", "2"), put("c", "3"), delete_cf("", "a"), put("d", "1")];
    execute_and_check(&mut fsm, &EXECUTES_ALL, &mixed)?;
    let after = "then put a, delete b, put c, put c to 3, delete a, put d";
    check_data(&fsm, &EXECUTES_ALL, Cf::Default, &[("c", "3"), ("d", "1")], after)?;
    execute_and_check(&mut fsm, &EXECUTES_ALL, &[delete_range_cf("", "x", "y"), put("e", "1")])
}

/// > Removes all keys of `start..end`.
///
/// > A range deletion also removes the keys that earlier commands and earlier writes of this command have
/// > put.
const DELETES_RANGE: Promise = Promise::new(
    "kv::modify::Modify, kv::raftstore::operation::write::Apply::exec_one, \
     kv::raftstore::operation::write::Apply::exec_write",
    "a range deletion removes the keys from its start (inclusive) to its end (exclusive), including keys \
     that were put just before it",
    "keys would survive their deletion, or keys outside the range would be deleted",
);

/// Tests that a range deletion removes exactly the keys in its range, including those put earlier by the same
/// command.
pub fn delete_range_deletes_the_range() -> Check {
    let mut fsm = Applying::of(region(3))?;
    execute_and_check(
        &mut fsm,
        &DELETES_RANGE,
        &[put("a", "1"), put("b", "1"), put("c", "1"), put("d", "1")],
    )?;
    execute_and_check(&mut fsm, &DELETES_RANGE, &[put_cf("lock", "b", "1")])?;
    let requests = [put("bbb", "1"), delete_range_cf("", "b", "d"), put("cc", "1")];
    check_response(&apply(&mut fsm, &[&[put("bb", "1")], &requests]), &DELETES_RANGE, &requests)?;
    let after = "a, b, bb, bbb, c and d were put, then b..d deleted, then cc put";
    check_data(&fsm, &DELETES_RANGE, Cf::Default, &[("a", "1"), ("cc", "1"), ("d", "1")], after)?;
    check_data(&fsm, &DELETES_RANGE, Cf::Lock, &[("b", "1")], "b..d was deleted in default")?;
    execute_and_check(
        &mut fsm,
        &DELETES_RANGE,
        &[put_cf("lock", "d", "1"), delete_range_cf("lock", "a", "c")],
    )?;
    check_data(&fsm, &DELETES_RANGE, Cf::Lock, &[("d", "1")], "a..c was deleted in lock")?;
    check_data(
        &fsm,
        &DELETES_RANGE,
        Cf::Default,
        &[("a", "1"), ("cc", "1"), ("d", "1")],
        "a..c was deleted in lock",
    )
}
