//! Tests that at most one membership change is pending at a time.

use prost::Message as _;
use proto::eraftpb::MessageType::{MsgPropose, MsgRequestVote};
use proto::eraftpb::{ConfChange, ConfChangeType, Entry, EntryType, Message};
use raft::{Error, Index, Role};

use super::{leader, peer_with_unapplied_change};
use crate::unit::fixture::{ELECTION, Peer, Setup, allow_panic};
use crate::unit::msg::at;
use crate::unit::{Check, Promise, ensure, msg};

/// > It rejects a further change with `ConfChangePending` until it has applied the previous one.
const ONE_AT_A_TIME: Promise = Promise::new(
    "thesis §4.1, 3a-membership.md#conf-change",
    "a membership change is accepted only when all membership changes before it in the log are applied",
    "two concurrent changes can create two disjoint majorities, and therefore two leaders; a leader that \
     rejects every change cannot replace a failed peer",
);

/// Returns the indexes of the membership changes in the log after `applied`.
fn unapplied_changes(peer: &Peer, applied: Index) -> Vec<Index> {
    let is_change =
        |entry: &&Entry| entry.entry_type() == EntryType::EntryConfChange && entry.index > applied;
    peer.disk_entries().iter().filter(is_change).map(|entry| entry.index).collect()
}

/// Proposes a second membership change to the leader `peer`, and checks that its log gains no such change.
/// The leader may return an error, or append an entry without effect instead. `applied` is its applied index,
/// and `context` starts the failure text.
fn ensure_second_change_rejected(peer: &mut Peer, applied: Index, context: &str) -> Check {
    let before = unapplied_changes(peer, applied).len();
    peer.answer = peer.call().propose_conf_change(&msg::add(7));
    let ready = peer.core.has_ready().then(|| peer.call().ready());
    if let Some(ready) = ready {
        peer.persist_ready(&ready);
        peer.call().advance(ready);
    }
    let changes = unapplied_changes(peer, applied);
    ensure!(
        ONE_AT_A_TIME,
        changes.len() == before,
        "{context}; proposing another change returned {:?}; the log has membership changes at the indexes \
         {changes:?}",
        peer.answer
    );
    Ok(())
}

/// > The error holds the index of that previous change.
const ERROR_HAS_PENDING_INDEX: Promise = Promise::new(
    "3a-membership.md#conf-change",
    "if a membership change is rejected because another is pending, the error contains the pending change's \
     log index",
    "the error message would name the wrong entry",
);

/// Checks that if the peer's last proposal failed with `ConfChangePending`, the error names the membership
/// change at `index`.
fn ensure_error_has_pending_index(peer: &Peer, index: Index) -> Check {
    let has_pending_index = match peer.answer {
        Err(Error::ConfChangePending(pending_index)) => pending_index == index,
        _ => true,
    };
    ensure!(
        ERROR_HAS_PENDING_INDEX,
        has_pending_index,
        "the change at index {index} is pending, among other entries; proposing another returned {:?}",
        peer.answer
    );
    Ok(())
}

/// The test proposes a second change at three points: when the first is uncommitted, committed but unapplied,
/// and applied.
pub fn one_change_at_a_time() -> Check {
    let mut peer = leader(3)?;
    peer.propose_conf_change(&msg::add(4))?;
    ensure!(
        ONE_AT_A_TIME,
        peer.answer.is_ok(),
        "no change was pending, but AddNode 4 was rejected: {:?}",
        peer.answer
    );
    peer.propose("a")?;
    ensure_second_change_rejected(&mut peer, 1, "AddNode 4 is not committed")?;
    ensure_error_has_pending_index(&peer, 2)?;
    peer.answer = peer.call().step(msg::append_ok(2, 1, 1, 2));
    let ready = peer.call().ready();
    let returned: Vec<Index> = ready.committed_entries.iter().map(|entry| entry.index).collect();
    ensure!(
        ONE_AT_A_TIME,
        returned.contains(&2),
        "AddNode 4 at index 2 is committed; the Ready returned the indexes {returned:?} for applying"
    );
    peer.persist_ready(&ready);
    peer.call().advance(ready);
    ensure_second_change_rejected(&mut peer, 1, "AddNode 4 is committed, and not applied")?;
    peer.call().apply_conf_change(2, &msg::add(4));
    peer.call().advance_apply(2);
    peer.handle_readys()?;
    peer.propose_conf_change(&msg::remove(3))?;
    let changes = unapplied_changes(&peer, 2);
    let accepted = peer.answer.is_ok() && changes.len() == 1;
    ensure!(
        ONE_AT_A_TIME,
        accepted,
        "AddNode 4 is applied; proposing RemoveNode 3 returned {:?}; the log has membership changes at the \
         indexes {changes:?}",
        peer.answer
    );
    Ok(())
}

/// > It accepts no change until it has applied all the entries that it had when it was elected.
const INHERITED: Promise = Promise::new(
    "thesis §4.1, 3a-membership.md#conf-change",
    "a new leader accepts no membership change until it has applied those that it inherited in its log",
    "two concurrent changes can create two disjoint majorities, and therefore two leaders; a leader that \
     rejects every change cannot replace a failed peer",
);

/// Builds an append from leader 2 of term 1, with the commit index `commit`. Its only entry, at index 1, is a
/// membership change that adds peer 4.
fn append_adding_peer_4(commit: Index) -> Message {
    let data = msg::add(4).encode_to_vec().into();
    let change = Entry { entry_type: EntryType::EntryConfChange as i32, term: 1, index: 1, data };
    Message { entries: vec![change], ..msg::append(2, 1, 1, at(0, 0), &[], commit) }
}

/// The test elects a leader whose log has its predecessor's uncommitted membership change.
pub fn new_leader_waits_for_inherited_changes() -> Check {
    let mut peer = Setup::raw(1, 3).start()?;
    peer.receive(append_adding_peer_4(0))?;
    peer.win_election()?;
    ensure_second_change_rejected(&mut peer, 0, "the leader inherited the uncommitted change AddNode 4")?;
    peer.handle_readys()?;
    let last = peer.status().last.index;
    peer.receive(msg::append_ok(2, 1, 2, last))?;
    let members = peer.core.conf_state().voters;
    ensure!(
        INHERITED,
        members == [1, 2, 3, 4],
        "AddNode 4 is committed and applied; the members are {members:?}"
    );
    peer.propose_conf_change(&msg::remove(3))?;
    let changes = unapplied_changes(&peer, last);
    let accepted = peer.answer.is_ok() && changes.len() == 1;
    ensure!(
        INHERITED,
        accepted,
        "AddNode 4 is applied; proposing RemoveNode 3 returned {:?}; the log has membership changes at the \
         indexes {changes:?}",
        peer.answer
    );
    Ok(())
}

/// > At most one membership change is pending (appended but not yet applied) at a time.
///
/// > It rejects a further change with `ConfChangePending` until it has applied the previous one.
const PENDING_WITHIN_BATCH: Promise = Promise::new(
    "thesis §4.1, 3a-membership.md#invariants-to-keep-in-mind, 3a-membership.md#conf-change",
    "a membership change is pending until it is applied, even if it was proposed after other entries in one \
     message. Of two changes that are proposed together, at most one takes effect",
    "two concurrent changes can create two disjoint majorities, and therefore two leaders; a leader that \
     rejects every change cannot replace a failed peer",
);

/// The test proposes membership changes together with other entries in one `MsgPropose`.
pub fn change_among_other_entries_is_pending() -> Check {
    let change = |node| Entry {
        entry_type: EntryType::EntryConfChange as i32,
        data: msg::add(node).encode_to_vec().into(),
        ..Entry::default()
    };
    let data = Entry { data: "a".into(), ..Entry::default() };
    let propose = |entries| Message { entries, ..msg::local(MsgPropose, 1) };
    // A leader may refuse changes until an entry of its own is applied.
    let settled = || -> Check<Peer> {
        let mut peer = Setup::bare(1, 3).leader()?;
        peer.receive(msg::append_ok(2, 1, 1, 1))?;
        Ok(peer)
    };
    let mut peer = settled()?;
    peer.receive(propose(vec![data.clone(), data.clone(), change(4)]))?;
    let changes = unapplied_changes(&peer, 0);
    ensure!(
        PENDING_WITHIN_BATCH,
        peer.answer.is_ok() && changes == [4],
        "AddNode 4 should be at index 4, but the log has membership changes at the indexes {changes:?}; \
         the proposal returned {:?}",
        peer.answer
    );
    for index in [2, 3] {
        peer.receive(msg::append_ok(2, 1, 1, index))?;
        ensure_second_change_rejected(
            &mut peer,
            index,
            &format!("AddNode 4 is at index 4, and the applied index is {index}"),
        )?;
    }
    let mut peer = settled()?;
    peer.receive(propose(vec![change(4), data, change(5)]))?;
    let changes = unapplied_changes(&peer, 0);
    ensure!(
        PENDING_WITHIN_BATCH,
        changes.len() <= 1,
        "AddNode 4 and AddNode 5 were proposed together; the log has membership changes at the indexes \
         {changes:?}"
    );
    Ok(())
}

/// > Only the leader accepts a membership change.
const ONLY_LEADER_APPENDS: Promise = Promise::new(
    "3a-membership.md#conf-change",
    "only a leader appends a proposed membership change",
    "two logs could have different entries with the same index and term",
);

/// The test proposes a membership change to a follower and to a candidate.
pub fn only_a_leader_takes_changes() -> Check {
    for candidate in [false, true] {
        let mut peer = Setup::raw(1, 3).log(&[1]).start()?;
        if candidate {
            peer.campaign()?;
        } else {
            peer.receive(msg::heartbeat(2, 1, 1, 0))?;
        }
        peer.propose_conf_change(&msg::add(4))?;
        let last = peer.status().last.index;
        ensure!(
            ONLY_LEADER_APPENDS,
            last == 1,
            "proposing AddNode 4 returned {:?}; the last index is {last}; state now: {}",
            peer.answer,
            peer.describe()
        );
    }
    Ok(())
}

/// > A peer does not campaign while it has a committed but unapplied change, even if it is told to campaign.
///
/// > A peer that cannot read its log to find out does not campaign.
const NO_CAMPAIGN_BEFORE_APPLY: Promise = Promise::new(
    "thesis §4.1, 3a-membership.md#conf-change",
    "a peer does not campaign while it has a membership change that is committed and not applied",
    "the peer would count votes in an outdated membership, which allows two leaders",
);

/// The test triggers a campaign in three ways: by calling `campaign()`, by sending `MsgTimeoutNow`, and by
/// letting the election timer expire. It tries each before and after the change is applied. It also covers a
/// peer that cannot read its log, which may stop with a panic.
pub fn no_campaign_before_a_change_is_applied() -> Check {
    type Trigger = fn(&mut Peer);
    let triggers: [(&str, Trigger); 3] = [
        ("the application told it to campaign", |peer| peer.answer = peer.call().campaign()),
        ("its leader told it to campaign", |peer| peer.answer = peer.call().step(msg::timeout_now(2, 1, 1))),
        ("it received nothing for two election timeouts", |peer| {
            (0..2 * ELECTION).for_each(|_| peer.call().tick())
        }),
    ];
    for ((description, trigger), unreadable) in
        triggers.into_iter().flat_map(|trigger| [(trigger, false), (trigger, true)])
    {
        let mut peer = Setup::raw(1, 3).start()?;
        peer.answer = peer.call().step(append_adding_peer_4(1));
        let mut returned = Vec::new();
        while peer.core.has_ready() && returned.is_empty() {
            let ready = peer.call().ready();
            peer.persist_ready(&ready);
            returned.extend(ready.committed_entries.iter().map(|entry| entry.index));
            peer.call().advance(ready);
        }
        ensure!(
            NO_CAMPAIGN_BEFORE_APPLY,
            returned == [1],
            "AddNode 4 at index 1 is committed; the Ready returned the indexes {returned:?} for applying"
        );
        peer.core.storage_mut().unreadable = unreadable;
        if !unreadable {
            trigger(&mut peer);
        } else if allow_panic(|| trigger(&mut peer)).is_none() {
            continue;
        }
        peer.core.storage_mut().unreadable = false;
        let has_not_campaigned = peer.role() == Role::Follower && peer.term() == 1;
        ensure!(
            NO_CAMPAIGN_BEFORE_APPLY,
            has_not_campaigned,
            "AddNode 4 is not applied yet, and {description}; state now: {}",
            peer.describe()
        );
        peer.call().apply_conf_change(1, &msg::add(4));
        peer.call().advance_apply(1);
        peer.handle_readys()?;
        peer.take_messages();
        peer.campaign()?;
        let requests = peer.take_messages_of_type(MsgRequestVote);
        let asks_all_voters = (2..=4).all(|voter| requests.iter().any(|request| request.to == voter));
        ensure!(
            NO_CAMPAIGN_BEFORE_APPLY,
            asks_all_voters,
            "AddNode 4 is applied, and the peer campaigned; it sent {}",
            msg::describe_all(&requests)
        );
    }
    vote_requests_carry_the_commit_index()
}

/// > To prevent this, vote requests and their rejections carry the index and term of the sender's last
/// > committed entry, in `commit` and `commit_term`.
const VOTE_REQUEST_CARRIES_COMMIT: Promise = Promise::new(
    "3a-membership.md#conf-change",
    "a vote request carries the index and term of its sender's last committed entry, in `commit` and \
     `commit_term`",
    "if only the candidate knows that a membership change is committed, the others keep using the old \
     membership forever",
);

fn vote_requests_carry_the_commit_index() -> Check {
    let mut peer = Setup::raw(1, 3).log(&[1, 2, 3]).applied(2).start()?;
    peer.campaign()?;
    for request in peer.take_messages_of_type(MsgRequestVote) {
        let Message { commit, commit_term, .. } = request;
        ensure!(
            VOTE_REQUEST_CARRIES_COMMIT,
            (commit, commit_term) == (2, 2),
            "the candidate's last committed entry is 2@2 (index@term), but its vote request has commit \
             {commit} and commit_term {commit_term}"
        );
    }
    let mut peer = Setup::raw(1, 3).log(&[1, 2, 3]).start()?;
    peer.receive(Message { commit: 2, commit_term: 2, ..msg::vote(2, 1, 4, at(2, 2)) })?;
    ensure!(
        ADOPTS_COMMIT,
        peer.commit() == 2,
        "a vote request said that 2@2 (index@term) is committed; state now: {}",
        peer.describe()
    );
    Ok(())
}

/// > If the receiver is not the leader and its log contains that entry, it raises its own commit index to it.
const ADOPTS_COMMIT: Promise = Promise::new(
    "3a-membership.md#conf-change",
    "a follower commits the entry that a vote request names in `commit` and `commit_term`, if it has that entry",
    "if only the candidate knows that a membership change is committed, the others keep using the old \
     membership forever",
);

/// > A change with `node_id` 0 has no effect.
const EMPTY_CHANGE_IGNORED: Promise = Promise::new(
    "3a-membership.md#conf-change",
    "a change with node_id 0 has no effect when it is applied, which is how an application cancels a change",
    "a peer that does not exist would count in every majority",
);

/// The test applies each change type with node id 0, on a leader and on a follower.
pub fn empty_change_changes_nothing() -> Check {
    for is_leader in [false, true] {
        for kind in [ConfChangeType::AddNode, ConfChangeType::RemoveNode, ConfChangeType::AddLearnerNode] {
            let mut peer = peer_with_unapplied_change(is_leader)?;
            let before = (peer.status(), peer.core.conf_state());
            let empty = ConfChange { change_type: kind as i32, ..ConfChange::default() };
            let result = peer.call().apply_conf_change(2, &empty);
            let after = (peer.status(), peer.core.conf_state());
            ensure!(
                EMPTY_CHANGE_IGNORED,
                after == before && result == before.1 && peer.progress(0).is_none(),
                "{kind:?} with node_id 0 was applied; the members were {:?} and are now {:?}, and the call \
                 returned {result:?}; state now: {}; the progress of member 0 is {:?}",
                before.1,
                after.1,
                peer.describe(),
                peer.progress(0)
            );
        }
    }
    Ok(())
}
