//! Tests of the effects of a membership change, and of when they take place.

use prost::Message as _;
use proto::eraftpb::{ConfChange, EntryType, MessageType::MsgRequestVote};
use raft::{PeerId, ProgressStatus, Ready, Role};

use super::leader;
use crate::unit::fixture::{ELECTION, Peer, Setup};
use crate::unit::model_follower::ModelFollower;
use crate::unit::{Check, Convention, Promise, advise, ensure, msg};

/// Returns whether `peer` sends any message to `other` within two heartbeat intervals.
fn sends_messages_to(peer: &mut Peer, other: PeerId) -> Check<bool> {
    peer.take_messages();
    peer.tick(6)?;
    Ok(peer.take_messages().iter().any(|message| message.to == other))
}

/// > A membership change is a log entry of type `EntryConfChange`, which is replicated and committed like any
/// > other.
const CHANGE_IS_AN_ENTRY: Promise = Promise::new(
    "thesis §4.1, 3a-membership.md#conf-change",
    "a membership change is an entry of its own type: it is replicated, committed and returned like any other, with its \
     content",
    "the change would never be applied, or be given to the state machine as a command",
);

/// The test follows a membership change as it is proposed, persisted, committed and returned for applying.
pub fn change_travels_as_an_entry_of_its_type() -> Check {
    let mut peer = leader(3)?;
    let change = ConfChange { context: "address of 4".into(), ..msg::add(4) };
    peer.propose_conf_change(&change)?;
    ensure!(CHANGE_IS_AN_ENTRY, peer.answer.is_ok(), "the leader rejected the change: {:?}", peer.answer);
    let entry = peer.disk_entries().pop().unwrap_or_default();
    let decoded = ConfChange::decode(entry.data.clone()).unwrap_or_default();
    let is_expected_entry =
        entry.entry_type() == EntryType::EntryConfChange && decoded == change && entry.index == 2;
    ensure!(
        CHANGE_IS_AN_ENTRY,
        is_expected_entry,
        "AddNode 4 was proposed, and should be a membership change at index 2; the last entry has index {} \
         and type {:?}, and holds {decoded:?}",
        entry.index,
        entry.entry_type()
    );
    // A leader that waits for the response to an earlier append resumes sending when it hears from the
    // follower.
    for follower in [2, 3] {
        peer.receive(msg::heartbeat_ok(follower, 1, 1))?;
    }
    let sent = peer.take_messages();
    for to in [2, 3] {
        let is_sent = sent.iter().any(|message| message.to == to && message.entries.contains(&entry));
        ensure!(
            CHANGE_IS_AN_ENTRY,
            is_sent,
            "AddNode 4 was proposed, but its entry was not sent to follower {to}; the leader sent {}",
            msg::describe_all(&sent)
        );
    }
    peer.receive(msg::append_ok(2, 1, 1, 2))?;
    let is_applied = peer.applied.last() == Some(&entry);
    ensure!(
        CHANGE_IS_AN_ENTRY,
        is_applied,
        "the membership change is committed, but the entries returned for applying are {}",
        msg::describe_entries(&peer.applied)
    );
    Ok(())
}

/// > It takes effect on a peer when the caller applies the entry and calls `apply_conf_change`.
///
/// > Elections and commits count only the voters of the current membership.
const EFFECTIVE_WHEN_APPLIED: Promise = Promise::new(
    "thesis §4.1, 3a-membership.md#conf-change, 3a-membership.md#invariants-to-keep-in-mind",
    "a membership change takes effect when it is applied, which is at the same index on every peer. Until \
     then, the old membership counts",
    "the application adds and removes peers when it applies the entry, so Raft would count other voters \
     than those that exist",
);

/// The test checks the membership before and after an addition and a removal are applied.
pub fn change_takes_effect_when_applied() -> Check {
    let mut peer = leader(3)?;
    peer.propose_conf_change(&msg::add(4))?;
    let members = peer.core.conf_state().voters;
    let took_effect_early = members != [1, 2, 3] || sends_messages_to(&mut peer, 4)?;
    ensure!(
        EFFECTIVE_WHEN_APPLIED,
        !took_effect_early,
        "AddNode 4 is not committed, but the members have changed or the new member 4 was sent a message; \
         the members are {members:?}"
    );
    peer.receive(msg::append_ok(2, 1, 1, 2))?;
    ensure!(
        EFFECTIVE_WHEN_APPLIED,
        peer.commit() == 2,
        "two of the voters 1, 2 and 3 have entry 2 (AddNode 4); state now: {}",
        peer.describe()
    );
    let members = peer.core.conf_state().voters;
    ensure!(
        EFFECTIVE_WHEN_APPLIED,
        members == [1, 2, 3, 4],
        "AddNode 4 was applied; the members are {members:?}"
    );
    let mut peer = leader(4)?;
    peer.propose_conf_change(&msg::remove(4))?;
    peer.receive(msg::append_ok(2, 1, 1, 2))?;
    ensure!(
        EFFECTIVE_WHEN_APPLIED,
        peer.commit() == 1,
        "two of the voters 1 to 4 have entry 2 (RemoveNode 4); state now: {}",
        peer.describe()
    );
    peer.receive(msg::append_ok(3, 1, 1, 2))?;
    let members = peer.core.conf_state().voters;
    let is_committed_only = peer.commit() == 2 && members == [1, 2, 3];
    ensure!(
        EFFECTIVE_WHEN_APPLIED,
        is_committed_only,
        "three of four voters have the entry RemoveNode 4; the members are {members:?}; state now: {}",
        peer.describe()
    );
    let mut follower = Setup::raw(1, 3).start()?;
    let entry = proto::eraftpb::Entry {
        entry_type: EntryType::EntryConfChange as i32,
        term: 1,
        index: 1,
        data: msg::add(4).encode_to_vec().into(),
    };
    let append = msg::append(2, 1, 1, msg::at(0, 0), &[], 0);
    follower.receive(proto::eraftpb::Message { entries: vec![entry], ..append })?;
    let before = follower.core.conf_state().voters;
    follower.receive(msg::append(2, 1, 1, msg::at(1, 1), &[], 1))?;
    let after = follower.core.conf_state().voters;
    let has_expected_members = before == [1, 2, 3] && after == [1, 2, 3, 4];
    ensure!(
        EFFECTIVE_WHEN_APPLIED,
        has_expected_members,
        "a follower's members were {before:?} after it received AddNode 4, and {after:?} after the entry \
         was committed"
    );
    Ok(())
}

/// > A new peer starts with an empty log. The leader creates a progress for it in the Probe state, and a new
/// > voter counts towards the quorum immediately.
const NEW_MEMBER_COUNTS: Promise = Promise::new(
    "thesis §4.1, §4.2.1, 3a-membership.md#conf-change",
    "a new member is sent the log, and counts in every majority from then on",
    "the new member would stay empty, or entries would be committed without a majority of the new group",
);

/// The test adds peer 4 to a group of three.
pub fn new_member_gets_the_log_and_counts() -> Check {
    let mut peer = leader(3)?;
    peer.propose_conf_change(&msg::add(4))?;
    peer.receive(msg::append_ok(2, 1, 1, 2))?;
    let Some(ProgressStatus { matched, next, .. }) = peer.progress(4) else {
        return Err(NEW_MEMBER_COUNTS.broken(
            "AddNode 4 was applied, but the leader does not track the progress of member 4".to_owned(),
        ));
    };
    ensure!(
        NEW_MEMBER_COUNTS,
        matched == 0 && (1..=3).contains(&next),
        "member 4 joined, and the leader's log ends at index 2; the member's match index is {matched} and \
         its next index is {next}"
    );
    ensure!(
        NEW_MEMBER_COUNTS,
        sends_messages_to(&mut peer, 4)?,
        "member 4 joined, but was sent nothing for 2 heartbeat intervals"
    );
    let mut models = [ModelFollower::new(4, &[])];
    peer.exchange_for(3, &mut models)?;
    let log = msg::describe_log(&models[0].log());
    ensure!(
        NEW_MEMBER_COUNTS,
        models[0].entries() == peer.disk_entries(),
        "member 4 joined 3 heartbeat intervals ago, and holds {log}; {}",
        msg::compare_entries(&peer.disk_entries(), models[0].entries())
    );
    peer.propose("a")?;
    peer.receive(msg::append_ok(2, 1, 1, 3))?;
    ensure!(
        NEW_MEMBER_COUNTS,
        peer.commit() == 2,
        "two of four voters have entry 3; state now: {}",
        peer.describe()
    );
    peer.receive(msg::append_ok(4, 1, 1, 3))?;
    ensure!(
        NEW_MEMBER_COUNTS,
        peer.commit() == 3,
        "three of four voters have entry 3; state now: {}",
        peer.describe()
    );
    Ok(())
}

/// > Adding a peer that is already a member, or removing one that is not, changes nothing.
///
/// > If the peer is already a member, the leader keeps its existing progress.
const REPEATED_ADD_IGNORED: Promise = Promise::new(
    "3a-membership.md#invariants-to-keep-in-mind, 3a-membership.md#conf-change",
    "adding an existing member changes nothing: the leader keeps that member's progress",
    "the member's match index would fall to 0, and commits could stall until it responds again",
);

pub fn adding_a_member_again_changes_nothing() -> Check {
    let mut peer = leader(3)?;
    let before = peer.progress(2);
    peer.propose_conf_change(&msg::add(2))?;
    peer.receive(msg::append_ok(2, 1, 1, 2))?;
    let (now, members) = (peer.progress(2), peer.core.conf_state().voters);
    ensure!(
        REPEATED_ADD_IGNORED,
        members == [1, 2, 3],
        "member 2 was added again to the group 1, 2, 3; the members are {members:?}"
    );
    let matched = now.map(|progress| progress.matched);
    ensure!(
        REPEATED_ADD_IGNORED,
        matched == Some(2),
        "member 2 had the log up to index 2, and was added again; its progress was {before:?}, and is now \
         {now:?}"
    );
    peer.propose("a")?;
    peer.receive(msg::append_ok(3, 1, 1, 3))?;
    ensure!(
        REPEATED_ADD_IGNORED,
        peer.commit() == 3,
        "two of the voters 1, 2 and 3 have entry 3; state now: {}",
        peer.describe()
    );
    Ok(())
}

/// > that peer's votes and acknowledgements no longer count.
const REMOVED_MEMBER_DOES_NOT_COUNT: Promise = Promise::new(
    "thesis §4.1, §4.2, 3a-membership.md#conf-change",
    "neither the acknowledgements nor the votes of a removed member count",
    "removed peers could commit entries, and elect leaders",
);

/// > The leader sends nothing more to a removed peer
///
/// > `progress` returns its record of each member, and `None` for any other peer.
const DROPS_REMOVED_PROGRESS: Promise = Promise::new(
    "3a-membership.md#conf-change, 2a-election.md#roles",
    "a leader drops the progress of a removed member, and no peer sends it further requests",
    "messages would keep going to a peer that no longer exists",
);

/// The test removes peer 3, then delivers its delayed responses.
pub fn removed_member_counts_for_nothing() -> Check {
    let mut peer = leader(3)?;
    peer.propose_conf_change(&msg::remove(3))?;
    peer.receive(msg::append_ok(2, 1, 1, 2))?;
    let members = peer.core.conf_state().voters;
    ensure!(
        REMOVED_MEMBER_DOES_NOT_COUNT,
        members == [1, 2],
        "RemoveNode 3 was applied; the members are {members:?}"
    );
    let progress = peer.progress(3);
    ensure!(
        DROPS_REMOVED_PROGRESS,
        progress.is_none(),
        "RemoveNode 3 was applied; the progress of member 3 is {progress:?}"
    );
    ensure!(
        DROPS_REMOVED_PROGRESS,
        !sends_messages_to(&mut peer, 3)?,
        "member 3 was removed, but the leader still sends it messages"
    );
    peer.propose("a")?;
    peer.receive(msg::append_ok(3, 1, 1, 3))?;
    ensure!(
        REMOVED_MEMBER_DOES_NOT_COUNT,
        peer.commit() == 2,
        "only leader 1 and the removed member 3 have entry 3; state now: {}",
        peer.describe()
    );
    peer.receive(msg::append_ok(2, 1, 1, 3))?;
    ensure!(
        REMOVED_MEMBER_DOES_NOT_COUNT,
        peer.commit() == 3,
        "both remaining members, 1 and 2, have entry 3; state now: {}",
        peer.describe()
    );
    peer.receive(msg::heartbeat(2, 1, 2, 3))?;
    peer.campaign()?;
    let requests = peer.take_messages_of_type(MsgRequestVote);
    let only_members = requests.iter().all(|request| request.to == 2);
    ensure!(
        DROPS_REMOVED_PROGRESS,
        only_members && !requests.is_empty(),
        "the members are 1 and 2; the candidate should request only the vote of member 2, but sent {}",
        msg::describe_all(&requests)
    );
    peer.receive(msg::grant(3, 1, 3))?;
    ensure!(
        REMOVED_MEMBER_DOES_NOT_COUNT,
        peer.role() == Role::Candidate,
        "the removed member 3 granted its vote; state now: {}",
        peer.describe()
    );
    peer.receive(msg::grant(2, 1, 3))?;
    ensure!(
        REMOVED_MEMBER_DOES_NOT_COUNT,
        peer.role() == Role::Leader,
        "voter 2 granted its vote; state now: {}",
        peer.describe()
    );
    let mut peer = Setup::raw(1, 1).learners(&[4]).leader()?;
    peer.propose_conf_change(&msg::remove(4))?;
    let members = peer.core.conf_state();
    let is_removed = members.learners.is_empty() && peer.progress(4).is_none();
    ensure!(
        DROPS_REMOVED_PROGRESS,
        is_removed,
        "the learner 4 was removed; the members are {members:?}, and its progress is {:?}",
        peer.progress(4)
    );
    Ok(())
}

/// > The quorum may now be smaller, so the leader must check whether it can commit more.
pub(super) const SMALLER_QUORUM_COMMITS: Promise = Promise::new(
    "thesis §4.2, 3a-membership.md#conf-change",
    "when a member leaves, entries that a majority of the smaller group holds already are committed by the \
     next tick",
    "the entries would stay uncommitted until the next write",
);

/// The test removes a peer from groups of two and of four.
pub fn removal_commits_what_the_smaller_group_holds() -> Check {
    let mut peer = leader(2)?;
    peer.propose_conf_change(&msg::remove(2))?;
    peer.propose("a")?;
    ensure!(
        SMALLER_QUORUM_COMMITS,
        peer.commit() == 1,
        "only leader 1 has entries 2 and 3; state now: {}",
        peer.describe()
    );
    peer.receive(msg::append_ok(2, 1, 1, 2))?;
    peer.tick(1)?;
    let commit = peer.commit();
    ensure!(
        SMALLER_QUORUM_COMMITS,
        commit == 3,
        "entry 2 (RemoveNode 2) was applied, so leader 1 is the only voter, and it has entry 3; the commit \
         index is {commit}"
    );
    let is_applied = peer.applied.last().is_some_and(|entry| entry.data == "a");
    ensure!(
        SMALLER_QUORUM_COMMITS,
        is_applied,
        "entry 3 is committed; the leader applied {}",
        msg::describe_entries(&peer.applied)
    );
    let mut peer = leader(4)?;
    peer.propose_conf_change(&msg::remove(4))?;
    peer.propose("a")?;
    peer.receive(msg::append_ok(2, 1, 1, 3))?;
    peer.receive(msg::append_ok(3, 1, 1, 2))?;
    peer.tick(1)?;
    let commit = peer.commit();
    ensure!(
        SMALLER_QUORUM_COMMITS,
        commit == 3,
        "RemoveNode 4 was applied, and two of the voters 1, 2 and 3 have entry 3; the commit index is \
         {commit}"
    );
    Ok(())
}

/// > A leader can remove itself.
///
/// > A peer that is not in its own membership does not campaign.
const LEADER_REMOVES_ITSELF: Promise = Promise::new(
    "thesis §4.2.2, 3a-membership.md#conf-change",
    "a leader can remove itself, and never campaigns again",
    "a peer outside of the group would depose its leaders",
);
/// > By convention it then steps down
const STEPS_DOWN: Convention = Convention::new(
    "thesis §4.2.2, 3a-membership.md#conf-change",
    "a leader steps down when it has applied its own removal",
    "the others would elect no leader until the application stops the removed peer",
);

/// The test lets the leader remove itself from a group of one and from a group of three.
pub fn leader_can_remove_itself() -> Check {
    for voters in [1, 3] {
        let mut peer = leader(voters)?;
        peer.propose_conf_change(&msg::remove(1))?;
        for follower in 2..=voters {
            peer.receive(msg::append_ok(follower, 1, 1, 2))?;
        }
        let members = peer.core.conf_state().voters;
        if voters == 1 && members == [1] {
            // A leader may refuse to remove the last voter, when the change is proposed or when it is applied.
            continue;
        }
        let expected: Vec<PeerId> = (2..=voters).collect();
        ensure!(
            LEADER_REMOVES_ITSELF,
            members == expected,
            "leader 1, in a group of {voters} voters, removed itself; the members are {members:?}"
        );
        advise!(
            STEPS_DOWN,
            peer.role() != Role::Leader,
            "leader 1, in a group of {voters} voters, removed itself; state now: {}",
            peer.describe()
        );
        peer.take_messages();
        peer.tick(5 * ELECTION)?;
        let requests = peer.take_messages_of_type(MsgRequestVote);
        let has_not_campaigned = requests.is_empty() && peer.term() == 1;
        let requests_text = msg::describe_all(&requests);
        ensure!(
            LEADER_REMOVES_ITSELF,
            has_not_campaigned,
            "the leader was removed {} ticks ago; {}; it sent {requests_text}",
            5 * ELECTION,
            peer.describe()
        );
    }
    Ok(())
}

/// > Also by convention, it first sends its commit index to the other peers once more
const SENDS_FINAL_COMMIT: Convention = Convention::new(
    "thesis §4.2.2, 3a-membership.md#conf-change",
    "a leader that has applied its own removal sends its commit index once more",
    "after one lost message, the others would count votes in the old membership",
);

/// The test drops the messages that first announce that commit. No heartbeat will follow, so the leader must
/// announce it again.
pub fn removed_leader_tells_the_others() -> Check {
    let mut setup = Setup::raw(1, 3).hard(4, 0, 0);
    setup.config.lazy_commit = true;
    let mut peer = setup.leader()?;
    let term = peer.term();
    for follower in [2, 3] {
        peer.receive(msg::append_ok(follower, 1, term, 1))?;
    }
    peer.propose_conf_change(&msg::remove(1))?;
    peer.take_messages();
    peer.answer = peer.call().step(msg::append_ok(2, 1, term, 2));
    let committed = handle_ready_dropping_messages(&mut peer);
    // The heartbeat response unblocks a leader that sends one append at a time.
    peer.answer = peer.call().step(msg::heartbeat_ok(2, 1, term));
    handle_ready_dropping_messages(&mut peer);
    let applied = peer.apply_ready(&committed);
    peer.call().advance_apply(applied);
    peer.handle_readys()?;
    let sent = peer.take_messages();
    let is_commit_sent = sent.iter().any(|message| message.to == 2 && message.commit == 2);
    advise!(
        SENDS_FINAL_COMMIT,
        is_commit_sent,
        "follower 2 acknowledged the removal of leader 1, which was then applied; the leader sent {}",
        msg::describe_all(&sent)
    );
    Ok(())
}

/// Handles one `Ready` of `peer` and returns it, but drops its messages and applies nothing.
fn handle_ready_dropping_messages(peer: &mut Peer) -> Ready {
    let ready = peer.call().ready();
    peer.persist_ready(&ready);
    peer.call().advance(ready.clone());
    ready
}

/// > Adding it as a voter promotes it. The entries that it already has then count towards a quorum, so the
/// > leader must check whether it can commit more.
const PROMOTED: Promise = Promise::new(
    "thesis §4.2.1, 3a-membership.md#conf-change",
    "a learner that becomes a voter counts towards the quorum immediately, with its existing match index",
    "entries that a majority of the new group has would stay uncommitted until the next write",
);

/// The test promotes an up-to-date learner while the only other voter does not respond.
pub fn promoted_learner_counts_at_once() -> Check {
    let mut peer = Setup::raw(1, 2).learners(&[3]).leader()?;
    for follower in [2, 3] {
        peer.receive(msg::append_ok(follower, 1, 1, 1))?;
    }
    peer.propose_conf_change(&msg::add(3))?;
    peer.propose("a")?;
    peer.receive(msg::append_ok(3, 1, 1, 3))?;
    ensure!(
        PROMOTED,
        peer.commit() == 1,
        "leader 1 and the learner 3 have 3 entries, and voter 2 has one; state now: {}",
        peer.describe()
    );
    peer.receive(msg::append_ok(2, 1, 1, 2))?;
    peer.tick(1)?;
    let (matched, members) =
        (peer.progress(3).map(|progress| progress.matched), peer.core.conf_state().voters);
    ensure!(
        PROMOTED,
        members == [1, 2, 3] && matched == Some(3),
        "the learner 3 had 3 entries when it became a voter; its match index is {matched:?}, and the \
         voters are {members:?}"
    );
    ensure!(
        PROMOTED,
        peer.commit() == 3,
        "the learner 3 became a voter, and has 3 entries, like leader 1; state now: {}",
        peer.describe()
    );
    Ok(())
}
