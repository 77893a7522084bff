//! Tests that compare each field of a response with the command's log entry.

use kv::engine::Cf;
use kv::raftstore::msg::RegionSnapshot;
use proto::eraftpb::Entry;
use proto::metapb::Region;
use proto::raft_cmdpb::{CmdType, Request};

use super::errors::is_retried;
use crate::check::words::describe_region;
use crate::unit::fixture::applying::Applying;
use crate::unit::fixture::ask::{Answer, Ask};
use crate::unit::fixture::words::{
    apply_state, command, data, delete_cf, delete_range_cf, entry, get, get_cf, pairs, put, put_cf, region,
    snap, text,
};
use crate::unit::{Check, Convention, Promise, advise, ensure};

/// The peer's current Raft term in these tests. Most of the entries that the tests apply have older terms.
/// This lets the tests tell a term taken from the entry from one taken from the peer.
const CURRENT_TERM: u64 = 9;

/// The expected outcome of an entry.
enum Outcome {
    /// The command succeeds, and its gets return these values.
    Done(&'static [&'static str]),
    /// The command is expected to succeed and to return a read-only snapshot of the database. The snapshot's
    /// default column family must hold these key-value pairs.
    View(&'static [(&'static str, &'static str)]),
    /// The command is rejected because its epoch does not match.
    OtherEpoch,
    /// The command is rejected because a key is outside the region.
    Outside,
}

struct Case {
    term: u64,
    requests: Vec<Request>,
    outcome: Outcome,
}

fn case(term: u64, requests: Vec<Request>, outcome: Outcome) -> Case {
    Case { term, requests, outcome }
}

fn bounded_region() -> Region {
    Region { start_key: text("a"), end_key: text("m"), ..region(3) }
}

/// Returns the commands that the tests apply as log entries from index 6 on, each with its term and expected
/// outcome. They are a mix of writes, reads, and commands that must be rejected.
fn cases() -> Vec<Case> {
    use Outcome::{Done, Outside, View};
    vec![
        case(6, vec![put("a", "1"), put_cf("lock", "a", "l")], Done(&[])),
        case(6, vec![put("b", "1"), put("z", "1"), put("c", "1")], Outside),
        case(6, vec![get("a"), get("b"), get_cf("lock", "a")], Done(&["1", "", "l"])),
        case(7, vec![put("a", "2"), delete_cf("lock", "a"), delete_range_cf("", "c", "d")], Done(&[])),
        case(7, vec![snap()], Outcome::OtherEpoch),
        case(7, vec![snap()], View(&[("a", "2")])),
        case(7, vec![put("b", "2"), delete_range_cf("", "b", "z")], Outside),
        case(8, vec![get("b"), snap()], View(&[("a", "2")])),
        case(8, vec![put("d", "1")], Done(&[])),
        case(8, vec![get("z")], Outside),
        case(9, vec![get("d"), get("a")], Done(&["1", "2"])),
        case(9, vec![delete_cf("", "a"), put("e", "1")], Done(&[])),
        case(9, vec![get("e"), snap()], Outcome::OtherEpoch),
        case(9, vec![delete_cf("", "d"), delete_cf("", "z")], Outside),
    ]
}

fn entry_of(index: u64, case: &Case) -> Entry {
    let mut command = command(&case.requests);
    if let Outcome::OtherEpoch = case.outcome {
        command.header.get_or_insert_default().region_epoch.get_or_insert_default().version += 1;
    }
    entry(index, case.term, &command)
}

/// > The command that waits for exactly this entry gets the result, once the batch is written
///
/// > Adds all `writes` of a command to the round's batch, in order, and returns a response of the matching
/// > type for each.
///
/// > Returns a response of the matching type for each read
///
/// > They see the writes of all earlier entries, and of no later ones.
const CORRECT_RESULT: Promise = Promise::new(
    "kv::raftstore::operation::apply_committed::Apply::apply_entry, \
     kv::raftstore::operation::write::Apply::exec_write, kv::raftstore::operation::read::Apply::exec_read",
    "a valid command gets the result of its own entry: a write succeeds, and each read returns the data at \
     its log position",
    "a client would act on a state that never existed",
);

/// > A command is rejected if `Command::parse` or its execution returns an error, or if its epoch does not
/// > match in the parts that `CommandBody::epoch_parts` names. `EpochNotMatch` carries the current region.
///
/// > The errors of `check_write` for the current region
///
/// > The errors of `check_reads` for the current region
const REJECTED: Promise = Promise::new(
    "kv::raftstore::operation::apply_committed::Apply::apply_entry, \
     kv::raftstore::operation::write::Apply::exec_write, kv::raftstore::operation::read::Apply::exec_read, \
     kv::raftstore::operation::apply_committed::Apply::handle_committed_entries",
    "a command with a key outside the region, or a Snap with another version, is rejected when it is \
     applied, with an error that the client retries",
    "a client would use keys that the region no longer owns, or take a part of a range for all of it",
);

/// > They see the writes of all earlier entries, and of no later ones.
///
/// > The responses and the snapshot carry `term`, the term of the entry.
///
/// > The region's key range and epoch at the moment when the engine snapshot for this read was taken.
const SNAPSHOT_READ: Promise = Promise::new(
    "kv::raftstore::operation::read::Apply::exec_read, kv::raftstore::msg::RegionSnapshot",
    "a snapshot has the data and the region at its log position, and the term of its entry",
    "a write that depends on a read would overwrite data that it has not seen",
);

/// > Each response includes the current term, except that a successful read has the term of its entry.
pub(super) const TERM: Convention = Convention::new(
    "conventions.md#commands",
    "a response carries the peer's current term, or the term of its entry",
    "the response would differ from TiKV's, although no given code reads its term",
);

/// Tests that each client gets the response for its own log entry, with every field correct. The test applies
/// fourteen entries for which clients are waiting: all at once, three at a time, and one at a time.
pub fn answers_match_their_entries() -> Check {
    for batch_size in [14, 3, 1] {
        let mut fsm = Applying::of(bounded_region())?;
        let cases = cases();
        let replies: Vec<Ask> =
            (6..).zip(&cases).map(|(index, case)| fsm.add_pending_command(index, case.term)).collect();
        let entries: Vec<Entry> = (6..).zip(&cases).map(|(index, case)| entry_of(index, case)).collect();
        entries.chunks(batch_size).for_each(|batch| fsm.apply_entries(CURRENT_TERM, batch));
        for ((index, case), reply) in (6..).zip(&cases).zip(&replies) {
            check_response(index, case, reply)?;
        }
        let (image, last) = (fsm.data(), 5 + cases.len() as u64);
        let (found, applied) = (data(&image, Cf::Default), apply_state(&image).applied_index);
        ensure!(
            REJECTION_IS_ISOLATED,
            found == pairs(&[("d", "1"), ("e", "1")]) && data(&image, Cf::Lock).is_empty() && applied == last,
            "with {batch_size} entries applied at a time, the valid commands should leave only the keys d \
             and e; the data is {found:?}, and the applied index is {applied} (expected: {last}); the lock \
             column family, which should be empty, holds {:?}",
            data(&image, Cf::Lock)
        );
    }
    Ok(())
}

/// > Every peer applies each entry once, in log order, with the same result. Applying must not depend on the
/// > clock, on randomness, or on which peer is the leader.
const APPLIES_EVERY_ENTRY: Promise = Promise::new(
    "2b-store.md#invariants-to-keep-in-mind, 2b-store.md#apply",
    "a committed write is applied even if no callback waits for it, whichever other commands are waiting",
    "a new leader would lose the writes that its predecessor has acknowledged",
);

/// Tests the writes of another leader, while this peer has a command waiting before them, after them, or not
/// at all.
pub(super) fn entries_without_callbacks_are_applied() -> Check {
    for waiting in [None, Some((6, 6)), Some((7, 6)), Some((8, CURRENT_TERM))] {
        let mut fsm = Applying::of(bounded_region())?;
        let _ask = waiting.map(|(index, term)| fsm.add_pending_command(index, term));
        fsm.apply_entries(
            CURRENT_TERM,
            &[entry(6, 7, &command(&[put("d", "1")])), entry(7, 7, &command(&[put("e", "1")]))],
        );
        let found = data(&fsm.data(), Cf::Default);
        ensure!(
            APPLIES_EVERY_ENTRY,
            found == pairs(&[("d", "1"), ("e", "1")]),
            "the entries 6@7 and 7@7 put the keys d and e, and have no callbacks; the (index, term) of the waiting \
             command is {waiting:?}; the data is {found:?}"
        );
    }
    Ok(())
}

/// > Commands that this entry proves to be overwritten get `StaleCommand`.
///
/// > Removes and returns the proposal for this entry, and all proposals of earlier terms, which this entry
/// > proves to be overwritten.
pub(super) const OVERWRITTEN: Promise = Promise::new(
    "kv::raftstore::operation::apply_committed::Apply::apply_entry, \
     kv::raftstore::proposals::PendingProposals::resolve",
    "a command whose entry was overwritten by another leader fails with an error that the client retries, \
     such as StaleCommand",
    "the client would time out, or be told that a lost write succeeded",
);

/// Checks that an overwritten command fails, whichever kind of entry has replaced its own.
pub(super) fn any_entry_reveals_stale_commands() -> Check {
    let replacements = [
        ("an empty entry", Entry { index: 6, term: CURRENT_TERM, ..Entry::default() }),
        ("a read", entry(6, CURRENT_TERM, &command(&[get("a")]))),
        (
            "a put with another epoch",
            entry_of(6, &case(CURRENT_TERM, vec![put("a", "1")], Outcome::OtherEpoch)),
        ),
        ("a put outside the region", entry(6, CURRENT_TERM, &command(&[put("z", "1")]))),
        ("a malformed put", entry(6, CURRENT_TERM, &command(&[put("", "1")]))),
    ];
    for (name, replacement) in replacements {
        let mut fsm = Applying::of(bounded_region())?;
        let reply = fsm.add_pending_command(6, 6);
        fsm.apply_entries(CURRENT_TERM, &[replacement]);
        ensure!(
            OVERWRITTEN,
            is_retried(&reply),
            "{name} has replaced entry 6@6, whose client got {}",
            reply.describe()
        );
        let reported =
            reply.response().and_then(|response| response.header).map_or(0, |header| header.current_term);
        advise!(
            TERM,
            reported == CURRENT_TERM,
            "the peer is in term {CURRENT_TERM}, but its error carries term {reported}"
        );
    }
    Ok(())
}

/// > A rejected command changes only the applied index, and does so on every replica.
///
/// > All regions in the round share the batch, so a rejected command must not remove anything from it.
const REJECTION_IS_ISOLATED: Promise = Promise::new(
    "kv::raftstore::operation::apply_committed::Apply::apply_entry, 2b-store.md#apply, \
     kv::raftstore::operation::apply_committed::Apply::handle_committed_entries",
    "a command that is rejected when it is applied changes nothing, and does not affect the commands \
     before and after it",
    "one client's mistake would lose other clients' acknowledged writes",
);

fn check_response(index: u64, case: &Case, reply: &Ask) -> Check {
    let entry_id = format!("{index}@{}", case.term);
    let Some(Answer::Said(result, _)) = reply.answer() else {
        return Err(
            CORRECT_RESULT.broken(format!("the command of entry {entry_id} got {}", reply.describe()))
        );
    };
    let response = &result.response;
    let reported_term = response.header.as_ref().map_or(0, |header| header.current_term);
    advise!(
        TERM,
        (case.term..=CURRENT_TERM).contains(&reported_term),
        "entry {entry_id} was applied by a peer in term {CURRENT_TERM}, but its response carries term \
         {reported_term}"
    );
    if matches!(case.outcome, Outcome::OtherEpoch | Outcome::Outside) {
        ensure!(
            REJECTED,
            is_retried(reply),
            "entry {entry_id} should be rejected; the client got {}",
            reply.describe()
        );
        return Ok(());
    }
    ensure!(
        CORRECT_RESULT,
        reply.succeeded(),
        "entry {entry_id} should succeed; the client got {}",
        reply.describe()
    );
    let expected_kinds: Vec<CmdType> = case.requests.iter().map(Request::cmd_type).collect();
    // `all_requests_are_carried_out` checks the responses to writes.
    let is_write = !matches!(expected_kinds[0], CmdType::Get | CmdType::Snap);
    let kinds: Vec<CmdType> = response.responses.iter().map(|item| item.cmd_type()).collect();
    ensure!(
        CORRECT_RESULT,
        is_write || kinds == expected_kinds,
        "the request types of entry {entry_id} are {expected_kinds:?}, but the response types are {kinds:?}"
    );
    let gets = response.responses.iter().filter_map(|item| item.get.as_ref());
    let found: Vec<String> = gets.map(|get| String::from_utf8_lossy(&get.value).into_owned()).collect();
    match case.outcome {
        Outcome::Done(values) => {
            ensure!(
                CORRECT_RESULT,
                found == values,
                "the gets of entry {entry_id} find {found:?}, not {values:?}"
            );
            Ok(())
        }
        Outcome::View(expected) => check_read_snapshot(index, case.term, result.snapshot.as_ref(), expected),
        Outcome::OtherEpoch | Outcome::Outside => Ok(()),
    }
}

fn check_read_snapshot(
    index: u64,
    term: u64,
    view: Option<&RegionSnapshot>,
    expected: &[(&str, &str)],
) -> Check {
    let entry_id = format!("{index}@{term}");
    let Some(view) = view else {
        return Err(
            SNAPSHOT_READ.broken(format!("entry {entry_id} requests a snapshot, but its response has none"))
        );
    };
    let found = view.snapshot.range(Cf::Default, std::ops::Bound::Unbounded, std::ops::Bound::Unbounded);
    let found: Vec<(String, String)> = found
        .map(|pairs| pairs.filter_map(Result::ok))
        .into_iter()
        .flatten()
        .map(|(key, value)| {
            (String::from_utf8_lossy(&key).into_owned(), String::from_utf8_lossy(&value).into_owned())
        })
        .collect();
    let is_same =
        found.iter().map(|(key, value)| (key.as_str(), value.as_str())).eq(expected.iter().copied());
    ensure!(SNAPSHOT_READ, is_same, "the snapshot of entry {entry_id} holds {found:?}, not {expected:?}");
    ensure!(
        SNAPSHOT_READ,
        *view.region == bounded_region(),
        "the snapshot of entry {entry_id} has the wrong region: {}",
        describe_region(&view.region)
    );
    ensure!(
        SNAPSHOT_READ,
        view.term == term,
        "the snapshot of entry {entry_id} carries term {} instead of the entry's term, so a write that \
         depends on the snapshot would be accepted in that term",
        view.term
    );
    Ok(())
}
