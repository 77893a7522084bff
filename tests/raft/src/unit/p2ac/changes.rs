//! Tests that a `Ready` exists exactly when there is pending work, and reports each change once.

use std::collections::BTreeSet;

use proto::eraftpb::HardState;
use proto::eraftpb::MessageType::{MsgAppend, MsgHeartbeatResponse, MsgRequestVote};
use raft::{NONE, PeerId, Ready, Role, SoftState};

use super::{expect_ready, pending_ready, persist_and_advance};
use crate::unit::fixture::{Peer, Setup, is_empty};
use crate::unit::msg::at;
use crate::unit::{Check, Convention, Promise, advise, ensure, msg};

/// > `has_ready()` returns true if any field of the next `Ready` would have content, and false otherwise.
const NO_READY_WHEN_IDLE: Promise = Promise::new(
    "2a-rawnode.md#ready",
    "without pending work has_ready() is false, even after a tick that changed nothing",
    "the caller would handle empty Readys, or loop forever",
);

pub fn idle_peer_has_no_ready() -> Check {
    let mut peer = Setup::raw(1, 3).log(&[1, 1]).hard(1, 2, 2).applied(2).start()?;
    ensure!(
        NO_READY_WHEN_IDLE,
        !peer.core.has_ready(),
        "the peer just started with everything applied, but has_ready() is true"
    );
    peer.call().tick();
    ensure!(
        NO_READY_WHEN_IDLE,
        !peer.core.has_ready(),
        "a follower ticked once, which changes nothing, but has_ready() is true"
    );
    peer.win_election()?;
    // A leader's tick may produce heartbeats, but responses with an older term produce nothing.
    for old in [None, Some(msg::grant(2, 1, 1)), Some(msg::append_ok(2, 1, 1, 1))] {
        match old {
            Some(response) => peer.answer = peer.call().step(response),
            None => peer.call().tick(),
        }
        let ready = peer.core.has_ready().then(|| peer.call().ready());
        let has_no_empty_ready = ready.as_ref().is_none_or(|ready| !is_empty(ready));
        ensure!(NO_READY_WHEN_IDLE, has_no_empty_ready, "has_ready() was true for an empty Ready");
        ready.into_iter().for_each(|ready| persist_and_advance(&mut peer, ready));
    }
    Ok(())
}

/// > `has_ready()` returns true if any field of the next `Ready` would have content, and false otherwise.
const ANY_WORK_MAKES_READY: Promise = Promise::new(
    "2a-rawnode.md#ready",
    "any single kind of pending work makes has_ready() true",
    "a message, an entry or a vote would not be sent or persisted until other work produces a Ready",
);

pub fn message_alone_is_news() -> Check {
    let mut peer = Setup::raw(1, 3).hard(5, 2, 0).start()?;
    peer.receive(msg::heartbeat(2, 1, 5, 0))?;
    peer.answer = peer.call().step(msg::heartbeat(2, 1, 5, 0));
    let ready = expect_ready(
        ANY_WORK_MAKES_READY,
        &mut peer,
        "the peer responded to a heartbeat, and nothing else changed",
    )?;
    let has_response = !msg::of_kind(&ready.messages, MsgHeartbeatResponse).is_empty();
    ensure!(
        ANY_WORK_MAKES_READY,
        has_response,
        "a heartbeat arrived; the Ready's messages: {}",
        msg::describe_all(&ready.messages)
    );
    Ok(())
}

pub fn hard_state_alone_is_news() -> Check {
    let mut peer = Setup::raw(1, 3).hard(5, 2, 0).start()?;
    peer.answer = peer.call().step(msg::refuse(2, 1, 7));
    let ready = expect_ready(
        ANY_WORK_MAKES_READY,
        &mut peer,
        "the peer learned of term 7, and nothing else changed",
    )?;
    let expected = HardState { term: 7, vote: NONE, commit: 0 };
    ensure!(
        ANY_WORK_MAKES_READY,
        ready.hard_state == Some(expected),
        "the peer learned of term 7; the Ready's hard state is {:?}",
        ready.hard_state
    );
    Ok(())
}

/// The test makes a proposal while both followers have yet to acknowledge the first append.
pub fn entry_alone_is_news() -> Check {
    let mut peer = Setup::raw(1, 3).leader()?;
    peer.answer = peer.call().propose("a");
    let ready = expect_ready(ANY_WORK_MAKES_READY, &mut peer, "an entry was proposed")?;
    let entries_text = msg::describe_entries(&ready.entries);
    let has_expected_entries =
        ready.entries.len() == 1 && ready.entries[0].index == 2 && ready.entries[0].data == "a";
    ensure!(
        ANY_WORK_MAKES_READY,
        has_expected_entries,
        "an entry was proposed at 2; the Ready's entries: {entries_text}, with the data {:?}",
        Vec::from_iter(ready.entries.iter().map(|entry| &entry.data))
    );
    Ok(())
}

pub fn committed_entry_alone_is_news() -> Check {
    let mut setup = Setup::raw(1, 3).log(&[1, 1, 1]);
    setup.config.max_ready_bytes = 1;
    let mut peer = setup.start()?;
    peer.answer = peer.call().step(msg::append(2, 1, 1, msg::at(3, 1), &[], 3));
    for index in 1..=3 {
        let description = format!(
            "3 entries are committed, and only {} of them were returned by earlier Readys",
            index - 1
        );
        let ready = expect_ready(ANY_WORK_MAKES_READY, &mut peer, &description)?;
        let entries_text = msg::describe_entries(&ready.committed_entries);
        let has_expected_entries = ready.committed_entries == [msg::entry(index, 1)];
        ensure!(
            ANY_WORK_MAKES_READY,
            has_expected_entries,
            "{description}; with max_ready_bytes 1, the next Ready should have exactly the next entry, but \
             has {entries_text}"
        );
        persist_and_advance(&mut peer, ready);
    }
    ensure!(
        ANY_WORK_MAKES_READY,
        !peer.core.has_ready(),
        "all pending work was returned, but has_ready() is true"
    );
    Ok(())
}

/// > The term, vote and commit index, if any of them changed since the last `Ready`.
const HARD_STATE_ON_CHANGE: Promise = Promise::new(
    "raft::ready::Ready",
    "a Ready contains hard_state if the term, the vote or the commit index has changed since the last Ready",
    "a crash would lose votes and terms",
);
/// > A `Ready` omits a hard state or soft state that has not changed
const OMITS_UNCHANGED_STATE: Convention = Convention::new(
    "conventions.md#rawnode",
    "a Ready omits a hard state or a soft state that has not changed",
    "a caller that does not compare the states would write to disk for every heartbeat",
);

/// The test checks `hard_state` through a campaign, an idle period, a proposal, a commit and another idle
/// period.
pub fn hard_state_comes_on_change_only() -> Check {
    let mut peer = Setup::raw(1, 3).start()?;
    peer.answer = peer.call().campaign();
    let ready = expect_ready(HARD_STATE_ON_CHANGE, &mut peer, "the peer campaigned")?;
    let expected = HardState { term: 1, vote: 1, commit: 0 };
    ensure!(
        HARD_STATE_ON_CHANGE,
        ready.hard_state == Some(expected),
        "the peer campaigned in term 1; the Ready's hard state is {:?}",
        ready.hard_state
    );
    persist_and_advance(&mut peer, ready);
    peer.answer = peer.call().step(msg::grant(2, 1, 1));
    let ready = expect_ready(HARD_STATE_ON_CHANGE, &mut peer, "the peer was elected")?;
    advise!(
        OMITS_UNCHANGED_STATE,
        ready.hard_state.is_none(),
        "the peer was elected, which changes neither term nor vote; the Ready's hard state is {:?}",
        ready.hard_state
    );
    persist_and_advance(&mut peer, ready);
    ensure!(
        HARD_STATE_ON_CHANGE,
        !peer.core.has_ready(),
        "all pending work was returned, but has_ready() is true"
    );
    peer.answer = peer.call().propose("a");
    let ready = expect_ready(HARD_STATE_ON_CHANGE, &mut peer, "an entry was proposed")?;
    advise!(
        OMITS_UNCHANGED_STATE,
        ready.hard_state.is_none(),
        "a command was proposed, which changes neither term, vote nor commit index; the Ready's hard state \
         is {:?}",
        ready.hard_state
    );
    persist_and_advance(&mut peer, ready);
    peer.answer = peer.call().step(msg::append_ok(2, 1, 1, 2));
    let ready = expect_ready(HARD_STATE_ON_CHANGE, &mut peer, "an entry was committed")?;
    let expected = HardState { term: 1, vote: 1, commit: 2 };
    ensure!(
        HARD_STATE_ON_CHANGE,
        ready.hard_state == Some(expected),
        "entry 2 was committed; the Ready's hard state is {:?}",
        ready.hard_state
    );
    persist_and_advance(&mut peer, ready);
    let pending = pending_ready(&mut peer).hard_state;
    advise!(
        OMITS_UNCHANGED_STATE,
        pending.is_none(),
        "nothing has changed since the last Ready, but the next one has the hard state {pending:?}"
    );
    Ok(())
}

/// > Leader and role, if either changed since the last `Ready`.
const SOFT_STATE_ON_CHANGE: Promise = Promise::new(
    "raft::ready::Ready",
    "a Ready contains soft_state if the role or the known leader has changed since the last Ready",
    "the store would not notice when its peer gains or loses leadership",
);

/// The test checks `soft_state` as a peer goes from follower without a leader to candidate, leader and
/// follower of peer 3.
pub fn soft_state_comes_on_change_only() -> Check {
    let mut peer = Setup::raw(1, 3).start()?;
    let mut reported = Vec::new();
    let mut collect_soft_states = |peer: &mut Peer| {
        while peer.core.has_ready() && reported.len() < 9 {
            let ready = peer.call().ready();
            reported.extend(ready.soft_state);
            persist_and_advance(peer, ready);
        }
    };
    peer.answer = peer.call().campaign();
    collect_soft_states(&mut peer);
    peer.answer = peer.call().step(msg::grant(2, 1, 1));
    collect_soft_states(&mut peer);
    peer.answer = peer.call().propose("a");
    collect_soft_states(&mut peer);
    peer.answer = peer.call().step(msg::heartbeat(3, 1, 2, 0));
    collect_soft_states(&mut peer);
    peer.answer = peer.call().step(msg::heartbeat(3, 1, 2, 0));
    collect_soft_states(&mut peer);
    let state = |leader_id, role| SoftState { leader_id, role };
    let expected = [state(NONE, Role::Candidate), state(1, Role::Leader), state(3, Role::Follower)];
    let mut changes = reported.clone();
    changes.dedup();
    let observed = format!(
        "the peer became candidate, became leader, proposed, followed 3 and received a heartbeat from 3; \
         the soft states were {reported:?}"
    );
    ensure!(SOFT_STATE_ON_CHANGE, changes == expected, "{observed}");
    advise!(OMITS_UNCHANGED_STATE, reported == changes, "{observed}");
    Ok(())
}

/// The test lets a majority reject a candidate. The candidate need not step down, but if it does, a `Ready`
/// must report its new role.
pub fn soft_state_alone_is_news() -> Check {
    let mut peer = Setup::raw(1, 3).start()?;
    peer.campaign()?;
    for voter in [2, 3] {
        peer.answer = peer.call().step(msg::refuse(voter, 1, 1));
    }
    let role = peer.role();
    if role != Role::Candidate {
        let ready = expect_ready(
            ANY_WORK_MAKES_READY,
            &mut peer,
            "a candidate became a follower, and nothing else changed",
        )?;
        let reported_role = ready.soft_state.map(|state| state.role);
        ensure!(
            ANY_WORK_MAKES_READY,
            reported_role == Some(role),
            "a candidate became {role:?}, but the Ready's soft state is {:?}",
            ready.soft_state
        );
    }
    Ok(())
}

/// > It is set for a new term, vote, entry or snapshot, but not for a change of only the commit index.
const MUST_SYNC: Promise = Promise::new(
    "2a-rawnode.md#ready, raft::ready::Ready",
    "must_sync is set whenever term, vote or entries are to be written",
    "a crash could undo a vote or an acknowledgement that was already sent, causing two leaders or a lost \
     entry",
);

/// The test checks `must_sync` after a granted vote, a campaign, a proposal, an append and a higher term.
pub fn must_sync_is_set_for_what_must_last() -> Check {
    type Action = fn(&mut Peer) -> raft::Result<()>;
    let cases: [(&str, bool, Action); 6] = [
        ("the peer granted its vote", false, |peer| peer.call().step(msg::vote(2, 1, 3, at(0, 0)))),
        ("the peer granted its vote without changing its term", false, |peer| {
            peer.call().step(msg::vote(2, 1, 2, at(0, 0)))
        }),
        ("the peer campaigned", false, |peer| peer.call().campaign()),
        ("an entry was proposed", true, |peer| peer.call().propose("a")),
        ("an append arrived", false, |peer| peer.call().step(msg::append(2, 1, 2, at(0, 0), &[2], 0))),
        ("the peer learned of term 7", false, |peer| peer.call().step(msg::refuse(2, 1, 7))),
    ];
    for (description, is_leader, action) in cases {
        let mut peer = Setup::raw(1, 3).hard(2, NONE, 0).start()?;
        if is_leader {
            peer.win_election()?;
        }
        peer.answer = action(&mut peer);
        let Ready { must_sync, hard_state, entries, .. } = expect_ready(MUST_SYNC, &mut peer, description)?;
        let entries_text = msg::describe_entries(&entries);
        ensure!(
            MUST_SYNC,
            must_sync,
            "{description}, but must_sync is not set in a Ready with the hard state {hard_state:?} and the \
             entries {entries_text}"
        );
    }
    Ok(())
}

/// > Every message, new entry and committed entry is returned to the caller once, in order, and without gaps.
const MESSAGES_RETURNED_ONCE: Promise = Promise::new(
    "2a-rawnode.md#ready, 2a-rawnode.md#invariants-to-keep-in-mind",
    "each message is returned once",
    "the network would fill with duplicates",
);

/// Checks that a peer removes messages from its outbox when it returns them in a `Ready`, so that the next
/// `Ready` does not return them again. Two copies of a request within one `Ready` are allowed.
pub fn messages_are_handed_out_once() -> Check {
    let mut peer = Setup::raw(1, 3).start()?;
    peer.answer = peer.call().campaign();
    let ready = expect_ready(MESSAGES_RETURNED_ONCE, &mut peer, "the peer campaigned")?;
    let requests = msg::of_kind(&ready.messages, MsgRequestVote);
    let recipients: BTreeSet<PeerId> = requests.iter().map(|request| request.to).collect();
    ensure!(
        MESSAGES_RETURNED_ONCE,
        recipients == [2, 3].into(),
        "the peer campaigned; the Ready's messages: {}",
        msg::describe_all(&ready.messages)
    );
    persist_and_advance(&mut peer, ready);
    let pending = pending_ready(&mut peer).messages;
    ensure!(
        MESSAGES_RETURNED_ONCE,
        pending.is_empty(),
        "all messages were already returned, but another Ready contained {}",
        msg::describe_all(&pending)
    );
    Ok(())
}

/// > The peer can receive ticks, messages and proposals between `ready()` and `advance()`. The messages and
/// > entries that they produce belong to the next `Ready`.
const KEEPS_OUTPUT_BEFORE_ADVANCE: Promise = Promise::new(
    "2a-rawnode.md#advance",
    "output that is produced between ready() and advance() is in the next Ready",
    "responses would be lost, and elections with them",
);

pub fn messages_made_in_between_are_kept() -> Check {
    let mut peer = Setup::raw(1, 3).hard(5, 2, 0).start()?;
    peer.answer = peer.call().step(msg::heartbeat(2, 1, 5, 0));
    let first = expect_ready(KEEPS_OUTPUT_BEFORE_ADVANCE, &mut peer, "the peer responded to a heartbeat")?;
    peer.answer = peer.call().step(msg::append(2, 1, 5, at(0, 0), &[], 0));
    persist_and_advance(&mut peer, first);
    let second = expect_ready(
        KEEPS_OUTPUT_BEFORE_ADVANCE,
        &mut peer,
        "an append arrived between ready() and advance()",
    )?;
    let messages_text = msg::describe_all(&second.messages);
    let has_response = second.messages.iter().any(|message| !msg::is(message, MsgHeartbeatResponse));
    let repeated = second.messages.iter().any(|message| msg::is(message, MsgHeartbeatResponse));
    ensure!(
        KEEPS_OUTPUT_BEFORE_ADVANCE,
        has_response && !repeated,
        "an append arrived between ready() and advance(); the next Ready's messages: {messages_text}"
    );
    let appends = msg::of_kind(&second.messages, MsgAppend).len();
    ensure!(
        KEEPS_OUTPUT_BEFORE_ADVANCE,
        appends == 0,
        "a follower must send no appends, but sent {messages_text}"
    );
    Ok(())
}
