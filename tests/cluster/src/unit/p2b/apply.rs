//! Tests of the apply FSM: each committed entry is applied once, and its pending command gets a response.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use kv::engine::{Cf, Op};
use kv::raftstore::msg::{Callback, Proposal};
use kv::raftstore::proposals::PendingProposals;
use proto::eraftpb::Entry;
use proto::metapb::{Region, RegionEpoch};
use proto::raft_cmdpb::Request;

use super::answers::{OVERWRITTEN, any_entry_reveals_stale_commands, entries_without_callbacks_are_applied};
use super::errors::is_retried;
use crate::unit::fixture::applying::Applying;
use crate::unit::fixture::ask::Ask;
use crate::unit::fixture::power::{Db, DiskOp, Tail};
use crate::unit::fixture::store::{Setup, Store};
use crate::unit::fixture::words::{
    INIT, apply_state, command, data, delete_range_cf, entry, ids, pairs, put, put_entry, region, text,
};
use crate::unit::{Check, Convention, Promise, advise, ensure};
use crate::witness::call;

/// > The changes of an entry and the applied index that covers it are written to kvdb in one atomic batch.
const INDEX_WITH_DATA: Promise = Promise::new(
    "2b-store.md#invariants-to-keep-in-mind, 2b-store.md#batch",
    "the data of an entry and the applied index that includes it are in one batch",
    "a power loss between two separate batches would cause entries to be applied twice, or never",
);

/// Simulates a power loss at each boundary between unsynced kvdb batches. Yields a description of the
/// surviving batches, the applied index, and the data.
fn after_power_cuts(store: &Store) -> impl Iterator<Item = (String, u64, BTreeMap<String, String>)> {
    let tail = store.disks.kv.unsynced();
    (0..=tail).map(move |keep| {
        let mut disk = store.disks.kv.disk();
        disk.lose_power(keep);
        let image = disk.image();
        let survived = format!("{keep} of {tail} batches");
        (survived, apply_state(&image).applied_index, data(&image, Cf::Default))
    })
}

/// Checks that data and applied index match after a power loss at every batch boundary. Covers repeated puts
/// of one key, a range deletion between puts, and large commands.
pub fn data_and_applied_index_survive_together() -> Check {
    deleted_range_survives()?;
    large_commands_survive()?;
    for commits in [vec![11], vec![8, 11], (6..=11).collect()] {
        let mut store = Setup::new(3).follower()?;
        store.disks.power.forget();
        let puts: Vec<Entry> = (6..=11).map(|index| put_entry(index, 6, "k", &index.to_string())).collect();
        store.deliver_append(6, (INIT, 5), &puts, INIT);
        store.run_until_idle()?;
        for commit in commits {
            store.deliver_append(6, (commit, 6), &[], commit);
            store.run_until_idle()?;
        }
        for (survived, applied, found) in after_power_cuts(&store) {
            let value = applied.to_string();
            let expected = if applied > INIT { pairs(&[("k", &value)]) } else { pairs(&[]) };
            ensure!(
                INDEX_WITH_DATA,
                found == expected,
                "entries 6 to 11 each write their own index as the value; a power loss kept {survived}, and \
                 left applied index {applied} with the data {found:?}, which do not match"
            );
        }
    }
    Ok(())
}

fn deleted_range_survives() -> Check {
    let mut store = Setup::new(3).follower()?;
    store.disks.power.forget();
    let log = [
        put_entry(6, 6, "k", "1"),
        put_entry(7, 6, "l", "1"),
        entry(8, 6, &command(&[put("j", "1"), delete_range_cf("", "k", "m")])),
        put_entry(9, 6, "n", "1"),
    ];
    let expected_sizes = [
        pairs(&[]),
        pairs(&[("k", "1")]),
        pairs(&[("k", "1"), ("l", "1")]),
        pairs(&[("j", "1")]),
        pairs(&[("j", "1"), ("n", "1")]),
    ];
    store.deliver_append(6, (INIT, 5), &log, INIT);
    store.run_until_idle()?;
    store.deliver_append(6, (9, 6), &[], 9);
    store.run_until_idle()?;
    for (survived, applied, found) in after_power_cuts(&store) {
        ensure!(
            INDEX_WITH_DATA,
            expected_sizes.get((applied - INIT) as usize) == Some(&found),
            "entries 6, 7 and 9 put k, l and n, and 8 puts j and deletes k to m; a power loss kept \
             {survived}, and left applied index {applied} with the data {found:?}, which do not match"
        );
    }
    Ok(())
}

/// Tests that data and applied index match after a power loss, for a command with many changes and for one
/// with a long value.
fn large_commands_survive() -> Check {
    const LONG_VALUE_BYTES: usize = 1 << 20;
    let mut store = Setup::new(3).follower()?;
    store.disks.power.forget();
    let puts: Vec<Request> = (0..3_000).map(|n| put(&format!("k{n:04}"), "1")).collect();
    let log = [
        put_entry(6, 6, "k0000", "old"),
        entry(7, 6, &command(&puts)),
        put_entry(8, 6, "k0000", &"v".repeat(LONG_VALUE_BYTES)),
    ];
    // The expected number of keys, and length of the first key's value, at each applied index.
    let expected_sizes = [(0, 0), (1, 3), (3_000, 1), (3_000, LONG_VALUE_BYTES)];
    store.deliver_append(6, (INIT, 5), &log, 8);
    store.run_until_idle()?;
    for (survived, applied, found) in after_power_cuts(&store) {
        let found = (found.len(), found.get("k0000").map_or(0, String::len));
        ensure!(
            INDEX_WITH_DATA,
            expected_sizes.get((applied - INIT) as usize) == Some(&found),
            "entry 6 puts one key, entry 7 puts 3000 keys, and entry 8 puts {LONG_VALUE_BYTES} bytes to the \
             first of those. A power loss kept {survived}, and the data does not match the applied index \
             {applied}: the number of keys and the length of that value are {found:?}"
        );
    }
    let applied = apply_state(&store.data()).applied_index;
    ensure!(
        INDEX_ADVANCES,
        applied == 8,
        "entries 6 to 8 are committed, but the applied index on disk is {applied}"
    );
    Ok(())
}

/// > Executes one entry, and then advances the applied index to it
///
/// > A new leader's empty entry changes no data.
const INDEX_ADVANCES: Promise = Promise::new(
    "kv::raftstore::operation::apply_committed::Apply::apply_entry, \
     kv::raftstore::operation::apply_committed::Apply::handle_committed_entries, 2b-store.md#batch",
    "the applied index on disk advances with every entry, including empty ones",
    "a restart would apply those entries again",
);

pub fn applied_index_moves_with_every_entry() -> Check {
    let mut store = Setup::new(3).follower()?;
    let empty = |index, term| Entry { index, term, ..Entry::default() };
    let log = [put_entry(6, 6, "a", "1"), empty(7, 7), put_entry(8, 7, "b", "2"), empty(9, 8)];
    store.deliver_append(8, (INIT, 5), &log, INIT);
    store.run_until_idle()?;
    for commit in 6..=9 {
        store.deliver_append(8, (commit, log[commit as usize - 6].term), &[], commit);
        store.run_until_idle()?;
        let on_disk = apply_state(&store.data()).applied_index;
        ensure!(
            INDEX_ADVANCES,
            on_disk == commit,
            "entry {commit} of the log {} is committed, but the applied index on disk is {on_disk}",
            ids(&log)
        );
        store.wake_peer()?;
        let reported = store.applied();
        ensure!(
            INDEX_ADVANCES,
            reported == commit,
            "entry {commit} of the log {} is applied, but the peer's applied index is {reported}",
            ids(&log)
        );
    }
    let found = data(&store.data(), Cf::Default);
    ensure!(INDEX_ADVANCES, found == pairs(&[("a", "1"), ("b", "2")]), "the data is {found:?}");
    entries_without_callbacks_are_applied()
}

/// > If the applied index is behind the commit index, Raft returns the entries in between, and they are
/// > applied again.
///
/// > Every peer applies each entry once, in log order, with the same result.
const REAPPLIES_LOST: Promise = Promise::new(
    "2b-store.md#restart, 2b-store.md#invariants-to-keep-in-mind",
    "a restart reapplies exactly the entries whose changes kvdb lost",
    "a read would see an old state of the data, or miss acknowledged writes",
);

/// Tests that a restarted store reapplies log entries only when it must. If no write was lost, it must not
/// write any data again. If unsynced kvdb writes were lost, it must recover them from the log.
pub fn restart_applies_what_is_missing() -> Check {
    let mut store = Setup::new(1).start_as_leader()?;
    for n in 1..=5 {
        store.submit(command(&[put("k", &n.to_string())]));
        store.run_until_idle()?;
    }
    let restarted = store.copy_after_power_loss(Tail::Kept, Tail::Kept)?;
    let writes = |disk_op: &DiskOp| match disk_op {
        DiskOp::Wrote(Db::Kv, batch) => {
            batch.ops().iter().any(|op| matches!(op, Op::Put { cf: Cf::Default, .. }))
        }
        _ => false,
    };
    let reapplied = restarted.disks.power.disk_ops().iter().filter(|disk_op| writes(disk_op)).count();
    ensure!(
        REAPPLIES_LOST,
        reapplied == 0,
        "no write was lost, but the restart rewrote data in {reapplied} batches"
    );
    for kv in [Tail::Lost, Tail::First] {
        let mut restarted = store.copy_after_power_loss(Tail::Kept, kv)?;
        restarted.win_election()?;
        restarted.run_until_idle()?;
        let found = data(&restarted.data(), Cf::Default);
        ensure!(
            REAPPLIES_LOST,
            found == pairs(&[("k", "5")]),
            "five puts were acknowledged; the data is {found:?}"
        );
    }
    Ok(())
}

/// > Every peer applies each entry once, in log order, with the same result.
const IN_ORDER: Promise = Promise::new(
    "2b-store.md#invariants-to-keep-in-mind, 2b-store.md#batch",
    "a value written by an entry stays until a later entry changes it",
    "old values would overwrite newer ones",
);

/// Tests that applying entries never restores an overwritten value, by checking the order of the values in
/// all kvdb batches.
pub fn old_values_do_not_come_back() -> Check {
    let mut store = Setup::new(3).follower()?;
    let puts: Vec<Entry> = (6..=11).map(|index| put_entry(index, 6, "k", &index.to_string())).collect();
    store.disks.power.forget();
    store.deliver_append(6, (INIT, 5), &puts, INIT);
    store.run_until_idle()?;
    for commit in 6..=11 {
        store.deliver_append(6, (commit, 6), &[], commit);
        store.run_until_idle()?;
    }
    let mut last = 0;
    for disk_op in store.disks.power.disk_ops() {
        let DiskOp::Wrote(Db::Kv, batch) = disk_op else { continue };
        for op in batch.ops() {
            let Op::Put { cf: Cf::Default, value, .. } = op else { continue };
            let value: u64 = String::from_utf8_lossy(value).parse().unwrap_or(0);
            ensure!(
                IN_ORDER,
                value > last,
                "entries wrote the values 6 to 11 in this order, but {value} was written after {last}"
            );
            last = value;
        }
    }
    Ok(())
}

/// The test deposes a leader before its three proposals are replicated, and overwrites their entries.
pub fn overwritten_commands_are_stale() -> Check {
    for new_entries in 1..=4 {
        let mut store = Setup::new(3).start_as_leader()?;
        let (term, base) = (store.term(), store.last_index());
        let replies = [1, 2, 3].map(|n| store.submit(command(&[put("mine", &n.to_string())])));
        store.run_until_idle()?;
        let new: Vec<Entry> =
            (0..new_entries).map(|n| put_entry(base + 1 + n, term + 1, "theirs", &n.to_string())).collect();
        store.deliver_append(term + 1, (base, term), &new, base + new_entries);
        store.run_until_idle()?;
        for (n, reply) in (1..=3).zip(&replies) {
            // `pending_commands_by_the_table` checks that a command fails before its own index is applied.
            ensure!(
                OVERWRITTEN,
                is_retried(reply) || (n > new_entries && reply.answer().is_none()),
                "commands 1 to 3 of term {term} were overwritten by {} of term {}, which {} applied; command \
                 {n} should fail with StaleCommand, but got {}",
                ids(&new),
                term + 1,
                if new_entries == 1 { "is" } else { "are" },
                reply.describe()
            );
        }
        let last = (new_entries - 1).to_string();
        let found = data(&store.data(), Cf::Default);
        ensure!(IN_ORDER, found == pairs(&[("theirs", &last)]), "the data is {found:?}");
    }
    any_entry_reveals_stale_commands()
}

/// > The command that waits for exactly this entry gets the result, once the batch is written
///
/// > A command succeeds only if the applied entry has both the index and the term with which the command was
/// > proposed.
const SURVIVES_LEADER_CHANGE: Promise = Promise::new(
    "kv::raftstore::operation::apply_committed::Apply::apply_entry, 2b-store.md#invariants-to-keep-in-mind",
    "a command whose entry a later leader commits gets a successful response",
    "the client would repeat a write that has already taken effect",
);

/// The test deposes a leader after one of its two entries has reached the new leader, which commits it.
pub fn command_survives_its_leader() -> Check {
    let mut store = Setup::new(3).start_as_leader()?;
    let (term, base) = (store.term(), store.last_index());
    let reply = store.submit(command(&[put("a", "1")]));
    let overwritten = store.submit(command(&[put("a", "2")]));
    store.run_until_idle()?;
    let new = [Entry { index: base + 2, term: term + 1, ..Entry::default() }];
    store.deliver_append(term + 1, (base + 1, term), &new, base + 2);
    store.run_until_idle()?;
    ensure!(
        SURVIVES_LEADER_CHANGE,
        reply.succeeded(),
        "the first command's entry was committed by the next leader; the client got {}",
        reply.describe()
    );
    ensure!(
        OVERWRITTEN,
        !overwritten.succeeded(),
        "the second command's entry was overwritten; its client got {}",
        overwritten.describe()
    );
    let found = data(&store.data(), Cf::Default);
    ensure!(SURVIVES_LEADER_CHANGE, found == pairs(&[("a", "1")]), "the data is {found:?}");
    Ok(())
}

/// > Removes and returns the proposal for this entry, and all proposals of earlier terms, which this entry
/// > proves to be overwritten.
///
/// > Proposals that may still be applied stay in the queue.
const RESOLVES_PENDING: Promise = Promise::new(
    "kv::raftstore::proposals::PendingProposals::resolve",
    "applying an entry resolves the pending command with the same index and term, marks as stale the \
     commands that can no longer be committed, and leaves the others pending",
    "a client would wait for its timeout, or receive the result of another entry",
);

/// Tests `PendingProposals::resolve` on a table of cases: given the index and term of an applied entry, it
/// must find that entry's pending command and those that have become stale.
pub fn pending_commands_by_the_table() -> Check {
    type EntryId = (u64, u64);
    type Case<'a> = (&'a [EntryId], EntryId, Option<usize>, &'a [usize]);
    let cases: [Case<'_>; 11] = [
        (&[], (6, 6), None, &[]),
        (&[(6, 6)], (6, 6), Some(0), &[]),
        (&[(6, 6), (7, 6)], (6, 6), Some(0), &[]),
        (&[(7, 6), (8, 6)], (6, 6), None, &[]),
        // An entry of an earlier leader, while this one's commands wait.
        (&[(8, 7), (9, 7)], (6, 6), None, &[]),
        (&[(8, 7), (9, 7)], (7, 6), None, &[]),
        // Another leader's entry at the same index, or at an earlier one.
        (&[(6, 6)], (6, 7), None, &[0]),
        (&[(7, 6), (8, 6), (9, 6)], (7, 7), None, &[0, 1, 2]),
        (&[(8, 6), (9, 6)], (7, 7), None, &[0, 1]),
        // The leader was deposed and then elected again.
        (&[(7, 6), (8, 6), (8, 8), (9, 8)], (7, 7), None, &[0, 1]),
        (&[(7, 6), (8, 6), (8, 8), (9, 8)], (8, 8), Some(2), &[0, 1]),
    ];
    for (waiting, (index, term), found, stale) in cases {
        let [premature, resolved, mut reported_stale, remaining] =
            call(|| resolve_proposals(waiting, index, term));
        ensure!(
            RESOLVES_PENDING,
            premature.is_empty(),
            "the commands with (index, term) {waiting:?} are pending, and entry {index}@{term} is applied; \
             resolve() itself dropped the commands at the list positions {premature:?}"
        );
        reported_stale.sort_unstable();
        let remaining = remaining.len();
        let name = format!(
            "the commands with (index, term) {waiting:?} are pending, and entry {index}@{term} is applied"
        );
        ensure!(
            RESOLVES_PENDING,
            resolved == Vec::from_iter(found),
            "{name}: the resolved command is at list position {resolved:?} instead of {found:?}"
        );
        ensure!(
            RESOLVES_PENDING,
            reported_stale == stale,
            "{name}: the stale commands are at the list positions {reported_stale:?} instead of {stale:?}"
        );
        let expected = waiting.len() - stale.len() - usize::from(found.is_some());
        ensure!(
            RESOLVES_PENDING,
            remaining == expected,
            "{name}: {remaining} commands are still pending, not {expected}"
        );
    }
    super::queue::commands_can_be_taken_out()
}

/// Queues a proposal for each `(index, term)` in `waiting`, and calls `PendingProposals::resolve` for the
/// committed entry at `index` and `term`. Returns four lists of positions in `waiting`: the proposals that
/// the call dropped, returned as matching the entry, returned as stale, and left in the queue.
fn resolve_proposals(waiting: &[(u64, u64)], index: u64, term: u64) -> [Vec<usize>; 4] {
    let calls: Arc<Mutex<Vec<usize>>> = Arc::default();
    let mut pending = PendingProposals::default();
    for (n, &(index, term)) in waiting.iter().enumerate() {
        let calls = calls.clone();
        let called = move |_| calls.lock().map(|mut calls| calls.push(n)).unwrap_or_default();
        pending.push(Proposal { index, term, callback: Callback::new(called) });
    }
    let called = || calls.lock().map(|mut calls| std::mem::take(&mut *calls)).unwrap_or_default();
    let resolved = pending.resolve(index, term);
    let premature = called();
    drop(resolved.found);
    let found = called();
    drop(resolved.stale);
    let stale = called();
    drop(pending);
    [premature, found, stale, called()]
}

/// > The command is atomic: if one of its changes is invalid, none of them is made.
///
/// > A command is rejected if `Command::parse` or its execution returns an error
///
/// > A rejected command changes only the applied index, and does so on every replica.
const ATOMIC: Promise = Promise::new(
    "2b-store.md#write, kv::raftstore::operation::apply_committed::Apply::apply_entry, \
     kv::raftstore::operation::apply_committed::Apply::handle_committed_entries",
    "if one request of a command is invalid, none is executed, and the applied index still advances",
    "clients would see half of a batch, or replicas would stop at an entry that they can never apply",
);

/// Tests that a command is executed completely or not at all, using one with an invalid request between two
/// valid ones.
pub fn refused_command_changes_nothing() -> Check {
    for bad in [put("z", "1"), put("", "1"), crate::unit::fixture::words::put_cf("colour", "c", "1")] {
        let mut setup = Setup::new(3);
        setup.region.end_key = text("m");
        let mut store = setup.follower()?;
        let half = entry(6, 6, &command(&[put("a", "1"), bad.clone(), put("b", "1")]));
        store.deliver_append(6, (INIT, 5), &[half, put_entry(7, 6, "c", "1")], 7);
        store.run_until_idle()?;
        let found = data(&store.data(), Cf::Default);
        ensure!(
            ATOMIC,
            found == pairs(&[("c", "1")]),
            "entry 6 puts a, then has the invalid request {bad:?}, then puts b; entry 7 puts c; the data \
             is {found:?}"
        );
        let applied = apply_state(&store.data()).applied_index;
        ensure!(
            ATOMIC,
            applied == 7,
            "entries 6 and 7 are committed, but the applied index on disk is {applied}"
        );
    }
    let mut fsm = Applying::of(region(3))?;
    let reply = fsm.add_pending_command(6, 6);
    fsm.apply_entries(7, &[put_entry(6, 7, "a", "1")]);
    ensure!(
        OVERWRITTEN,
        is_retried(&reply),
        "entry 6@7 has replaced 6@6, whose client got {}",
        reply.describe()
    );
    Ok(())
}

/// > The store stops (`ctx.store.fatal`) if the entry is not valid protobuf
///
/// > An entry that cannot be decoded means that the log is corrupt, and the store stops.
const UNDECODABLE_STOPS: Promise = Promise::new(
    "kv::raftstore::operation::apply_committed::Apply::apply_entry, 2b-store.md#apply, \
     kv::raftstore::operation::apply_committed::Apply::handle_committed_entries",
    "an entry that cannot be decoded as a command stops the store, and does not count as applied",
    "the other replicas would execute it, and this one would diverge permanently",
);

/// The test commits a put, the damaged entry and another put. The applied index must stay below the damaged
/// entry.
pub fn damaged_entry_stops_the_store() -> Check {
    let mut store = Setup::new(3).follower()?;
    let damaged = Entry { data: text("no command"), ..put_entry(7, 6, "a", "1") };
    store.deliver_append(6, (INIT, 5), &[put_entry(6, 6, "a", "1"), damaged, put_entry(8, 6, "a", "2")], 8);
    store.run_until_idle()?;
    let (stopped, applied) = (store.why_it_stopped(), apply_state(&store.data()).applied_index);
    ensure!(
        UNDECODABLE_STOPS,
        stopped.is_some() && applied < 7,
        "entry 7 cannot be decoded, so the store should stop without applying it; the applied index is \
         {applied}, and the store {}",
        stopped.map_or("keeps running".to_owned(), |why| format!("stops: {why}"))
    );
    super::unreadable::engine_error_is_no_rejection()
}

/// > A region can change between the proposal and the apply of a command, so the command is validated at both
/// > points.
///
/// > Every peer applies each entry once, in log order, with the same result.
const EPOCH_RECHECKED: Promise = Promise::new(
    "2b-store.md#invariants-to-keep-in-mind",
    "a write with another version never changes a key outside the region. The effect of a write with \
     another epoch matches its response, and is the same on a peer without a waiting client",
    "after a split, a region would write keys that it no longer owns, or its replicas would differ",
);

/// > A write or a get with another `version` in its epoch is rejected even if its keys are still in the
/// > region
const OTHER_VERSION: Convention = Convention::new(
    "conventions.md#commands",
    "a write with another version is rejected when it is applied, even if its keys are still in the region",
    "the client would learn of a split only with a later request",
);

/// Tests writes with a newer and an older region version, and one with another `conf_ver`, with and without
/// waiting clients. `other_epoch_is_refused` checks that the latter succeeds.
pub fn epoch_is_checked_again() -> Check {
    let puts = [("a", 9, 1), ("b", 0, 1), ("c", 1, 9), ("d", 1, 1), ("z", 0, 1)];
    let entry_of = |(index, (key, version, conf_ver))| {
        let mut request = command(&[put(key, "1")]);
        request.header.get_or_insert_default().region_epoch = Some(RegionEpoch { version, conf_ver });
        entry(index, 6, &request)
    };
    let log: Vec<Entry> = (6..).zip(puts).map(entry_of).collect();
    let scenario = "the region has version 1, and ends at m. The puts of a, b and z carry the versions 9, 0 \
                and 0, that of c has another conf_ver, and that of d the current epoch";
    let region = Region { end_key: text("m"), ..region(3) };
    let (mut leader, mut follower) = (Applying::of(region.clone())?, Applying::of(region)?);
    let replies: Vec<Ask> = log.iter().map(|entry| leader.add_pending_command(entry.index, 6)).collect();
    leader.apply_entries(6, &log);
    follower.apply_entries(6, &log);
    let [found, replica] = [&leader, &follower].map(|fsm| data(&fsm.data(), Cf::Default));
    ensure!(
        EPOCH_RECHECKED,
        found.contains_key("d") && !found.contains_key("z"),
        "{scenario}; the data is {found:?}"
    );
    ensure!(
        EPOCH_RECHECKED,
        found == replica,
        "{scenario}; the data is {found:?} with waiting clients, but {replica:?} without"
    );
    for ((key, ..), reply) in puts.iter().zip(&replies) {
        ensure!(
            EPOCH_RECHECKED,
            if found.contains_key(*key) { reply.succeeded() } else { is_retried(reply) },
            "{scenario}; the data is {found:?}, but the put of {key} got {}",
            reply.describe()
        );
    }
    advise!(
        OTHER_VERSION,
        !found.contains_key("a") && !found.contains_key("b"),
        "{scenario}; the data is {found:?}"
    );
    Ok(())
}
