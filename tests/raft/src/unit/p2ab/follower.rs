//! Tests of how a follower handles appends.

use proto::eraftpb::Message;
use proto::eraftpb::MessageType::{MsgAppend, MsgAppendResponse};
use raft::{Index, LogId, NONE, Term};

use crate::unit::fixture::{HEARTBEAT, Peer, Setup};
use crate::unit::msg::{at, describe_log, ids};
use crate::unit::{Check, Convention, Promise, advise, ensure, msg, situations, story};

/// A test case: the log before, the append's previous entry, its new entries, and the log afterwards. Entries
/// are given by their terms.
type Replacement = (&'static [Term], LogId, &'static [Term], &'static [Term]);
/// A test case: the log before, the append's previous entry, the terms of its new entries, the leader's
/// commit index, and the follower's expected commit index.
type Commit = (&'static [Term], LogId, &'static [Term], Index, Index);

/// Returns peer 1 as a follower of peer 2 in term 5. `log` holds the term of each of its entries, and
/// `commit` is its commit index.
fn follower(log: &[Term], commit: Index) -> Check<Peer> {
    let mut peer = Setup::bare(1, 3).log(log).hard(5, NONE, commit).start()?;
    peer.receive(msg::heartbeat(2, 1, 5, 0))?;
    peer.take_messages();
    Ok(peer)
}

/// Delivers `append` to the follower `peer`, and returns its response. Fails unless there is exactly one
/// response, addressed to leader 2 in term 5.
fn response_to_append(peer: &mut Peer, append: Message) -> Check<Message> {
    let append_text = msg::describe(&append);
    peer.receive(append)?;
    let sent = peer.take_messages_of_type(MsgAppendResponse);
    ensure!(
        RESPONDS,
        sent.len() == 1,
        "the follower received {append_text}, and sent {}",
        msg::describe_all(&sent)
    );
    let is_expected_response = (sent[0].to, sent[0].term) == (2, 5);
    ensure!(
        RESPONDS,
        is_expected_response,
        "the follower received {append_text}, and sent {}",
        msg::describe(&sent[0])
    );
    Ok(sent[0].clone())
}

/// > A follower that has this preceding entry accepts the append. It responds with the last index that this
/// > message proves to match, which is `index + entries.len()`. If its own commit index is higher, it may
/// > respond with that instead.
const ACCEPTS_MATCHING_APPEND: Promise = Promise::new(
    "§5.3, 2a-replication.md#append",
    "a follower that has an append's previous entry stores the new entries, and acknowledges the previous \
     index plus the number of new entries",
    "the leader would not know what it may commit",
);

/// > Either way it sends exactly one `MsgAppendResponse`.
const RESPONDS: Promise = Promise::new(
    "§5.3, 2a-replication.md#append",
    "a follower sends its leader exactly one response to each append, with the current term",
    "the leader could neither commit nor find where the logs match",
);

pub fn matching_append_is_taken() -> Check {
    let cases: [Replacement; 5] = [
        (&[], at(0, 0), &[5], &[5]),
        (&[], at(0, 0), &[1, 2, 5], &[1, 2, 5]),
        (&[1, 1], at(2, 1), &[2, 5, 5], &[1, 1, 2, 5, 5]),
        (&[1, 1], at(2, 1), &[], &[1, 1]),
        (&[1, 4], at(1, 1), &[4, 4], &[1, 4, 4]),
    ];
    for (log, prev, new, expected) in cases {
        let mut peer = follower(log, 0)?;
        let response = response_to_append(&mut peer, msg::append(2, 1, 5, prev, new, 0))?;
        let (initial_log, log_text) = (describe_log(&ids(log)), describe_log(&peer.log()));
        let name = format!(
            "a follower with the log {initial_log} received {} entries after {}@{} (index@term)",
            new.len(),
            prev.index,
            prev.term
        );
        ensure!(ACCEPTS_MATCHING_APPEND, peer.log() == ids(expected), "{name}; its disk holds {log_text}");
        let is_expected_response = !response.reject && response.index == prev.index + new.len() as u64;
        ensure!(
            ACCEPTS_MATCHING_APPEND,
            is_expected_response,
            "{name}; it responded {}",
            msg::describe(&response)
        );
    }
    Ok(())
}

/// > It responds with the last index that this message proves to match, which is `index + entries.len()`.
const ACKS_LAST_MATCHED_INDEX: Promise = Promise::new(
    "§5.3, 2a-replication.md#append",
    "a response acknowledges the last index that the append proved to match, not the follower's last index, \
     because later entries may differ from the leader's",
    "the leader would count entries as stored that its followers do not hold, and lose what it committed",
);

/// The test delivers short appends to a follower whose long log differs from the leader's at the end.
pub fn success_names_what_was_covered() -> Check {
    let cases: [(LogId, &[Term], Index); 4] =
        [(at(2, 1), &[], 2), (at(1, 1), &[1], 2), (at(0, 0), &[1], 1), (at(2, 1), &[1], 3)];
    for (prev, new, expected) in cases {
        let mut peer = follower(&[1, 1, 1, 3, 3, 3], 0)?;
        let response = response_to_append(&mut peer, msg::append(2, 1, 5, prev, new, 0))?;
        let is_expected_response = !response.reject && response.index == expected;
        let name = format!("the follower's log has 6 entries, and the append ended at index {expected}");
        ensure!(
            ACKS_LAST_MATCHED_INDEX,
            is_expected_response,
            "{name}; it responded {}",
            msg::describe(&response)
        );
    }
    Ok(())
}

/// > A follower that does not have the preceding entry rejects the append.
///
/// > `index` repeats the `index` of the rejected append.
///
/// > A rejected append changes neither the follower's log nor its commit index.
const REJECTS_MISMATCH: Promise = Promise::new(
    "§5.3, 2a-replication.md#append, 2a-replication.md#conflicts",
    "a follower that lacks an append's previous entry responds with reject and that entry's index, and \
     leaves its log unchanged",
    "logs would have gaps, or differ below entries that are equal",
);

pub fn append_that_does_not_fit_is_refused() -> Check {
    let cases: [(&[Term], LogId, &[Term]); 6] = [
        (&[], at(1, 1), &[5]),
        (&[1, 1], at(3, 1), &[5]),
        (&[1, 1], at(7, 4), &[]),
        (&[1, 2, 2], at(3, 1), &[5]),
        (&[1, 2, 2], at(3, 3), &[5, 5]),
        (&[3, 3, 3], at(1, 1), &[]),
    ];
    for (log, prev, new) in cases {
        let mut peer = follower(log, 0)?;
        let response = response_to_append(&mut peer, msg::append(2, 1, 5, prev, new, 9))?;
        let (initial_log, log_text) = (describe_log(&ids(log)), describe_log(&peer.log()));
        let name = format!(
            "a follower with the log {initial_log} received {} entries after {}@{} (index@term)",
            new.len(),
            prev.index,
            prev.term
        );
        let is_expected_response = response.reject && response.index == prev.index;
        ensure!(REJECTS_MISMATCH, is_expected_response, "{name}; it responded {}", msg::describe(&response));
        ensure!(REJECTS_MISMATCH, peer.log() == ids(log), "{name}; its disk holds {log_text}");
        ensure!(
            REJECTS_MISMATCH,
            peer.commit() == 0,
            "{name}; the rejected append's commit index 9 must be ignored; state now: {}",
            peer.describe()
        );
    }
    Ok(())
}

/// > A rejection's hint is never below the last entry that the two logs share
///
/// > `log_term` is the term of the follower's entry at `reject_hint`, or 0 if it has none there.
const VALID_HINT: Convention = Convention::new(
    "§5.3, 2a-replication.md#conflicts, conventions.md#replication",
    "the hint of a rejection is not below the last entry that the logs share, and has the follower's term \
     at that index",
    "the leader would go back further than it must, and send again what the follower holds",
);

/// The test uses followers whose logs have high terms and are too short or conflict with the leader's.
pub fn refusal_hints_honestly() -> Check {
    // Each case has the follower's log, the append's previous entry, and the last index that both logs share.
    let cases: [(&[Term], LogId, Index); 4] = [
        (&[30, 30, 31, 31], at(6, 33), 4),
        (&[30, 30, 32, 32], at(5, 33), 2),
        (&[30, 30, 31, 40, 40, 40], at(5, 33), 3),
        (&[30, 40], at(1, 31), 0),
    ];
    for (log, prev, shared) in cases {
        let mut peer = Setup::bare(1, 3).log(log).hard(50, NONE, 0).start()?;
        peer.receive(msg::append(2, 1, 50, prev, &[50], 0))?;
        for response in peer.take_messages_of_type(MsgAppendResponse) {
            let hint = response.reject_hint;
            let term_at_hint = log.get(hint.wrapping_sub(1) as usize).copied().unwrap_or(0);
            advise!(
                VALID_HINT,
                !response.reject || (hint >= shared && response.log_term == term_at_hint),
                "a follower with the log {} received entries after {}@{} (index@term), and the logs match \
                 up to index {shared}; it responded {}",
                describe_log(&ids(log)),
                prev.index,
                prev.term,
                msg::describe(&response)
            );
        }
    }
    situations::only_owned(situations::check_some_appends)
}

/// > When a follower accepts an append, it deletes its first conflicting entry and all later ones, whether or
/// > not they are already on disk (§5.3).
const REPLACES_CONFLICTS: Promise = Promise::new(
    "§5.3, 2a-replication.md#conflicts",
    "if a new entry has the same index as an existing one but another term, the existing entry and all \
     later ones are deleted. The new entries take their place, on disk too",
    "logs would differ forever",
);

/// The test delivers appends that conflict with the log at various indexes.
pub fn conflicting_entries_are_replaced() -> Check {
    let cases: [Replacement; 6] = [
        (&[1, 1, 1], at(2, 1), &[2], &[1, 1, 2]),
        (&[1, 1, 1, 1], at(1, 1), &[2], &[1, 2]),
        (&[1, 1, 1, 1], at(1, 1), &[1, 4, 4], &[1, 1, 4, 4]),
        (&[3, 3, 3], at(0, 0), &[5], &[5]),
        (&[1, 2, 3, 3, 3], at(2, 2), &[4, 4], &[1, 2, 4, 4]),
        (&[1, 1, 2, 2, 2], at(0, 0), &[1, 1, 3], &[1, 1, 3]),
    ];
    for (log, prev, new, expected) in cases {
        let mut peer = follower(log, 0)?;
        let response = response_to_append(&mut peer, msg::append(2, 1, 5, prev, new, 0))?;
        let (initial_log, log_text) = (describe_log(&ids(log)), describe_log(&peer.log()));
        let sent = describe_log(
            &(prev.index + 1..).zip(new).map(|(index, &term)| at(index, term)).collect::<Vec<_>>(),
        );
        ensure!(
            REPLACES_CONFLICTS,
            peer.log() == ids(expected),
            "a follower with the log {initial_log} received {sent}; its disk holds {log_text}, but should \
             hold {}",
            describe_log(&ids(expected))
        );
        ensure!(
            REPLACES_CONFLICTS,
            peer.status().last == ids(expected)[expected.len() - 1],
            "a follower with the log {initial_log} received {sent}; its status is {:?}",
            peer.status()
        );
        ensure!(
            REPLACES_CONFLICTS,
            !response.reject,
            "a follower with the log {initial_log} received {sent}; it responded {}",
            msg::describe(&response)
        );
        let peer = peer.restart()?;
        ensure!(
            REPLACES_CONFLICTS,
            peer.log() == ids(expected),
            "the follower acknowledged {sent} and then crashed; now its log is {}",
            describe_log(&peer.log())
        );
    }
    // The log of a store's peer starts after index 5.
    story::forget();
    let mut peer = Setup::bare(1, 3).compacted(at(5, 1)).log(&[1, 1, 1]).start()?;
    peer.receive(msg::append(2, 1, 5, at(6, 1), &[2], 0))?;
    ensure!(
        REPLACES_CONFLICTS,
        peer.log() == [at(6, 1), at(7, 2)] && peer.status().last == at(7, 2),
        "a follower with the log [6@1 7@1 8@1] received [7@2]; its disk holds {}; {}",
        describe_log(&peer.log()),
        peer.describe()
    );
    Ok(())
}

pub fn unwritten_conflicts_are_replaced() -> Check {
    let cases: [Replacement; 4] = [
        (&[1, 1, 1], at(2, 1), &[2], &[1, 1, 2]),
        (&[1, 1, 1], at(1, 1), &[2], &[1, 2]),
        (&[1, 1, 1, 1], at(2, 1), &[2], &[1, 1, 2]),
        (&[1, 1, 1, 1, 1], at(1, 1), &[1, 2, 2], &[1, 1, 2, 2]),
    ];
    for (unwritten, prev, new, expected) in cases {
        let mut peer = Setup::bare(1, 3).log(&[1]).start()?;
        let (old, new) = (
            msg::append(3, 1, 1, at(1, 1), unwritten, 0),
            msg::append(2, 1, 2, at(prev.index + 1, prev.term), new, 0),
        );
        let appends_text = format!("{}; then {}", msg::describe(&old), msg::describe(&new));
        story::note("two appends arrive before anything is persisted".to_owned());
        peer.answer = peer.call().step(old);
        peer.answer = peer.call().step(new);
        peer.handle_readys()?;
        let expected: Vec<LogId> = ids(&[&[1][..], expected].concat());
        let log_text = describe_log(&peer.log());
        ensure!(
            REPLACES_CONFLICTS,
            peer.log() == expected,
            "a follower with the log 1@1 (index@term) received {appends_text}; its disk holds {log_text}"
        );
        let last = peer.status().last;
        ensure!(
            REPLACES_CONFLICTS,
            last == expected[expected.len() - 1],
            "a follower with the log 1@1 (index@term) received {appends_text}; its last entry is {last:?}"
        );
        let peer = peer.restart()?;
        let log_text = describe_log(&peer.log());
        ensure!(
            REPLACES_CONFLICTS,
            peer.log() == expected,
            "a follower with the log 1@1 (index@term) received {appends_text}; after a crash its log is \
             {log_text}"
        );
    }
    Ok(())
}

/// > In particular, a delayed append must not shorten a correct log.
const KEEPS_MATCHING_ENTRIES: Promise = Promise::new(
    "§5.3, 2a-replication.md#conflicts",
    "entries are deleted only if they conflict: an append that is older than what the follower holds must not shorten its \
     log",
    "a delayed message would delete entries that the leader counts as replicated and may have committed",
);

/// The test delivers delayed and duplicated appends.
pub fn late_append_does_not_shorten_the_log() -> Check {
    let cases: [(LogId, &[Term]); 6] = [
        (at(0, 0), &[1]),
        (at(1, 1), &[1, 2]),
        (at(2, 1), &[]),
        (at(0, 0), &[]),
        (at(2, 1), &[2, 2]),
        (at(4, 2), &[]),
    ];
    for ((prev, new), commit) in cases.into_iter().flat_map(|case| [(case, 0), (case, 4)]) {
        let mut peer = follower(&[1, 1, 2, 2, 5], commit)?;
        let append = msg::append(2, 1, 5, prev, new, 0);
        let end = msg::end_of(&append);
        let append_text = msg::describe(&append);
        for _ in 0..2 {
            let response = response_to_append(&mut peer, append.clone())?;
            let name =
                format!("a follower with the log 1@1 2@1 3@2 4@2 5@5 (index@term) received {append_text}");
            let (last, log) = (peer.status().last, peer.log());
            ensure!(
                KEEPS_MATCHING_ENTRIES,
                last == at(5, 5),
                "{name}; now its log ends at {}@{}",
                last.index,
                last.term
            );
            ensure!(
                KEEPS_MATCHING_ENTRIES,
                log == ids(&[1, 1, 2, 2, 5]),
                "{name}; now its disk holds {}",
                describe_log(&log)
            );
            ensure!(
                ACCEPTS_MATCHING_APPEND,
                !response.reject && (end..=end.max(commit)).contains(&response.index),
                "a follower with commit index {commit} received {append_text}, which matches its log; it \
                 responded {}",
                msg::describe(&response)
            );
        }
    }
    Ok(())
}

/// > An append carries the leader's commit index, and the follower commits up to that index or to the end of
/// > the append, whichever is lower.
const COMMIT: Promise = Promise::new(
    "§5.3, figure 2, 2a-replication.md#commit",
    "an append raises the commit index to the lower of the leader's commit index and the append's last \
     index, because later entries are not known to match the leader's log",
    "a follower would apply entries that the leader is about to replace",
);

/// The test delivers appends whose commit index is below, at and beyond their last entry.
pub fn commit_stops_at_the_last_new_entry() -> Check {
    let cases: [Commit; 8] = [
        (&[1, 1, 1], at(1, 1), &[], 3, 1),
        (&[1, 1, 1], at(1, 1), &[1], 3, 2),
        (&[1, 1, 1], at(3, 1), &[], 3, 3),
        (&[1, 1, 1], at(3, 1), &[], 9, 3),
        (&[1, 1, 1], at(3, 1), &[5, 5], 4, 4),
        (&[1, 1, 1], at(3, 1), &[5, 5], 9, 5),
        (&[1, 1, 1], at(0, 0), &[1], 2, 1),
        (&[1, 1, 4], at(2, 1), &[5], 9, 3),
    ];
    for (log, prev, new, commit, expected) in cases {
        let mut peer = follower(log, 0)?;
        let append = msg::append(2, 1, 5, prev, new, commit);
        let append_text = msg::describe(&append);
        response_to_append(&mut peer, append)?;
        let initial_log = describe_log(&ids(log));
        ensure!(
            COMMIT,
            peer.commit() == expected,
            "a follower with the log {initial_log} received {append_text}; its commit index is {} instead of \
             {expected}",
            peer.commit()
        );
    }
    Ok(())
}

/// > A delayed message never lowers the commit index.
const COMMIT_NEVER_DECREASES: Promise = Promise::new(
    "§5.3, 2a-replication.md#commit",
    "the commit index never decreases",
    "committed entries may already be applied, which cannot be undone",
);

/// The test delivers appends and heartbeats whose commit index is lower than the follower's.
pub fn commit_never_falls() -> Check {
    let mut peer = follower(&[1, 1, 1, 1], 3)?;
    let messages = [
        msg::append(2, 1, 5, at(4, 1), &[], 1),
        msg::append(2, 1, 5, at(3, 1), &[1], 0),
        msg::append(2, 1, 5, at(1, 1), &[1], 2),
        msg::heartbeat(2, 1, 5, 1),
        msg::heartbeat(2, 1, 5, 0),
    ];
    for message in messages {
        let name = msg::describe(&message);
        peer.receive(message)?;
        ensure!(
            COMMIT_NEVER_DECREASES,
            peer.commit() == 3,
            "index 3 was committed, and then the follower received {name}; state now: {}",
            peer.describe()
        );
    }
    situations::check_heartbeats()
}

/// > If a message with a new commit index is lost, the next heartbeats, or the appends that their responses
/// > trigger, deliver it.
const HEARTBEAT_RAISES_COMMIT: Promise = Promise::new(
    "§5.3, 2a-replication.md#commit",
    "heartbeats, or the appends that their responses trigger, raise a follower's commit index",
    "followers would apply the last write only when a client writes again",
);

/// Tests that heartbeats advance a follower's commit index, directly or through the appends that they trigger.
/// Both peers are the code under test, so it may choose either way.
pub fn heartbeat_raises_the_commit() -> Check {
    let (mut leader, mut peer) = (Setup::bare(2, 3).leader()?, Setup::bare(1, 3).log(&[1]).start()?);
    leader.receive(msg::append_ok(1, 2, 1, 1))?;
    leader.take_messages();
    let mut uses_appends = false;
    for _ in 0..4 * HEARTBEAT {
        leader.tick(1)?;
        for message in leader.take_messages().into_iter().filter(|message| message.to == 1) {
            uses_appends |= msg::is(&message, MsgAppend);
            peer.receive(message)?;
        }
        peer.take_messages().into_iter().try_for_each(|response| leader.receive(response))?;
    }
    ensure!(
        HEARTBEAT_RAISES_COMMIT,
        peer.commit() == leader.commit(),
        "the announcement of commit index {} was lost; four heartbeats later, {}",
        leader.commit(),
        peer.describe()
    );
    if uses_appends { Ok(()) } else { situations::owned_in_heartbeats() }
}

/// > Every peer returns each committed entry once, in log order, and at most `max_ready_bytes` at a time,
/// > even if the state machine has not finished the earlier ones.
const APPLIES: Promise = Promise::new(
    "§5.3, 2a-replication.md#commit",
    "a follower applies committed entries exactly once and in log order",
    "state machines would differ",
);

/// The test delivers entries and commit indexes in several appends, some of them duplicated.
pub fn follower_applies_in_order() -> Check {
    let mut peer = follower(&[], 0)?;
    let messages = [
        msg::append(2, 1, 5, at(0, 0), &[1, 1, 2], 0),
        msg::append(2, 1, 5, at(3, 2), &[5], 2),
        msg::append(2, 1, 5, at(3, 2), &[5], 2),
        msg::append(2, 1, 5, at(4, 5), &[5, 5], 5),
        msg::append(2, 1, 5, at(6, 5), &[], 6),
        msg::append(2, 1, 5, at(4, 5), &[5, 5], 6),
    ];
    for message in messages {
        peer.receive(message)?;
    }
    let applied_text = msg::describe_entries(&peer.applied);
    let is_applied_in_order = peer.applied == msg::entries(1, &[1, 1, 2, 5, 5, 5]);
    ensure!(
        APPLIES,
        is_applied_in_order,
        "the appends carried 6 entries and the commit index 6; the state machine applied {applied_text}"
    );
    situations::check_appends(situations::FOLLOWERS)
}

/// > Every peer returns each committed entry once, in log order, and at most `max_ready_bytes` at a time,
/// > even if the state machine has not finished the earlier ones.
const RETURNED_ONCE: Promise = Promise::new(
    "2a-replication.md#commit",
    "committed entries are returned once and in order, in batches of at most max_ready_bytes. Entries that \
     do not fit are in the next batch, even if the state machine has not caught up",
    "writes would be applied twice, or not at all",
);

/// > Highest index that the caller reported as applied.
const APPLIED: Promise = Promise::new(
    "raft::status::Status",
    "status().applied is the index that was last passed to applied_to()",
    "the peer could not tell which entries are still waiting to be applied",
);

/// The test takes twenty committed entries in batches of several sizes, while the state machine lags.
pub fn committed_entries_are_given_once() -> Check {
    for limit in [1, 7, 8, 1 << 20] {
        let mut setup = Setup::bare(1, 3).log(&[1; 20]).hard(1, NONE, 20);
        setup.config.max_ready_bytes = limit;
        let mut peer = setup.start_with_pending_work()?;
        let mut returned: Vec<Index> = Vec::new();
        for _ in 0..24 {
            let ready = peer.call().ready();
            returned.extend(ready.committed_entries.iter().map(|entry| entry.index));
            let bytes: usize = ready.committed_entries.iter().map(|entry| entry.data.len()).sum();
            let fits = ready.committed_entries.len() <= 1 || bytes as u64 <= limit;
            ensure!(
                RETURNED_ONCE,
                fits,
                "max_ready_bytes is {limit}, but {bytes} bytes of committed entries were returned at once"
            );
            peer.persist_ready(&ready);
            peer.call().advance(ready);
        }
        ensure!(
            RETURNED_ONCE,
            returned.iter().copied().eq(1..=20),
            "entries 1 to 20 are committed, and max_ready_bytes is {limit}; returned for applying: \
             {returned:?}"
        );
        peer.call().advance_apply(20);
        let applied = peer.status().applied;
        ensure!(APPLIED, applied == 20, "everything is applied; status().applied is {applied}");
    }
    Ok(())
}

/// > Entries that were appended in the meantime stay in it.
const NEW_ENTRIES_STAY_UNSTABLE: Promise = Promise::new(
    "2a-replication.md#log",
    "entries that arrive while earlier ones are being persisted remain pending for the next write",
    "the entries would be acknowledged without being persisted",
);

/// The test delivers an append while the previous one is being persisted.
pub fn entries_that_come_during_a_write_are_written() -> Check {
    let mut peer = follower(&[1], 0)?;
    peer.answer = peer.call().step(msg::append(2, 1, 5, at(1, 1), &[5], 0));
    let first = peer.call().ready();
    peer.answer = peer.call().step(msg::append(2, 1, 5, at(2, 5), &[5, 5], 0));
    peer.persist_ready(&first);
    peer.call().advance(first);
    peer.handle_readys()?;
    let log_text = describe_log(&peer.log());
    let is_expected_log = peer.log() == ids(&[1, 5, 5, 5]);
    ensure!(
        NEW_ENTRIES_STAY_UNSTABLE,
        is_expected_log,
        "3@5 and 4@5 (index@term) arrived while 2@5 was being written; the disk holds {log_text}"
    );
    situations::check_appends(situations::WRITING_FOLLOWERS)
}
