//! Tests of restarting a `RawNode` from its disk.

use proto::eraftpb::MessageType::{MsgAppendResponse, MsgRequestVote};
use raft::{Index, PeerId, Role};

use crate::core::{Core, CoreApi};
use crate::disk::Disk;
use crate::unit::fixture::Setup;
use crate::unit::msg::{describe_entries, describe_log, ids};
use crate::unit::{Check, Promise, ensure, msg};

/// > A restarting peer reads its persisted state from `Storage`: the term, the vote, the commit index, the
/// > membership and the entries.
///
/// > After a restart, only the committed entries after that index are returned for applying. Nothing is
/// > returned for writing, because the log is already on disk.
const RESUMES: Promise = Promise::new(
    "2a-rawnode.md#restart",
    "after a restart, the first Readys return the entries that are committed but not applied. They ask for \
     no write, because everything is on disk already",
    "writes would be applied twice, or not at all",
);

/// The test restarts from a disk with four entries, three of them committed, at various applied indexes.
pub fn restart_resumes_after_applied() -> Check {
    for applied in 0..=3 {
        let mut disk = Disk::new(&[1, 2, 3]);
        disk.append(&msg::entries(1, &[1, 1, 2, 2]));
        disk.set_hard_state(proto::eraftpb::HardState { term: 3, vote: 2, commit: 3 });
        disk.sync();
        let config = raft::Config { applied, ..raft::Config::new(1) };
        let mut core = Core::start(CoreApi::Raw, &config, disk)
            .map_err(|e| RESUMES.broken(format!("start failed: {e}")))?;
        let status = core.status();
        ensure!(
            RESUMES,
            (status.term, status.vote, status.commit) == (3, 2, 3),
            "the disk holds term 3, a vote for 2 and commit index 3, but the status is {status:?}"
        );
        ensure!(
            RESUMES,
            status.applied == applied,
            "the peer started with applied index {applied}, but status() reports {}",
            status.applied
        );
        ensure!(
            RESUMES,
            core.has_ready() == (applied < 3),
            "the commit index is 3 and the applied index is {applied}; has_ready() returns {}",
            core.has_ready()
        );
        if applied == 3 {
            continue;
        }
        let mut returned: Vec<Index> = Vec::new();
        // A `Ready` need not contain all pending committed entries, but it must contain at least one.
        for _ in applied..3 {
            let ready = core.ready();
            returned.extend(ready.committed_entries.iter().map(|entry| entry.index));
            let (entries, hard_state) = (describe_entries(&ready.entries), ready.hard_state);
            let is_unchanged = hard_state.is_none_or(|state| state == core.storage().durable().hard_state);
            let no_writes = ready.entries.is_empty() && is_unchanged && ready.snapshot.is_none();
            ensure!(
                RESUMES,
                no_writes,
                "everything is already on disk, but the first Ready asks for a write; it has the entries \
                 {entries} and the hard state {hard_state:?}, and the snapshot {:?}",
                ready.snapshot
            );
            core.advance(ready);
            core.advance_apply(returned.last().copied().unwrap_or(applied));
        }
        ensure!(
            RESUMES,
            returned.iter().copied().eq(applied + 1..=3),
            "the commit index is 3 and the applied index is {applied}; returned for applying: {returned:?}"
        );
        ensure!(RESUMES, !core.has_ready(), "all committed entries were returned, but has_ready() is true");
    }
    Ok(())
}

/// > A restarting peer reads its persisted state from `Storage`: the term, the vote, the commit index, the
/// > membership and the entries.
///
/// > It wins with a majority of all voters, not merely of those that responded.
const MEMBERS: Promise = Promise::new(
    "2a-rawnode.md#restart, 2a-election.md#campaign",
    "the members of the group are those that the storage's ConfState names",
    "a peer would compute majorities over the wrong members",
);

/// The test starts a peer in a group of five with non-consecutive ids.
pub fn restart_takes_members_from_storage() -> Check {
    let voters: [PeerId; 5] = [1, 4, 7, 8, 9];
    let mut peer = Setup::raw(1, 5).voters(&voters).start()?;
    let actual_voters = peer.core.conf_state().voters;
    ensure!(
        MEMBERS,
        actual_voters == voters,
        "the voters on disk are {voters:?}, but conf_state() returns {actual_voters:?}"
    );
    peer.campaign()?;
    let mut recipients: Vec<PeerId> =
        peer.take_messages_of_type(MsgRequestVote).iter().map(|request| request.to).collect();
    recipients.sort_unstable();
    recipients.dedup();
    ensure!(
        MEMBERS,
        recipients == voters[1..],
        "the members are {voters:?}, but candidate 1 requested votes from {recipients:?}"
    );
    for voter in [2, 4] {
        peer.receive(msg::grant(voter, 1, 1))?;
    }
    ensure!(
        MEMBERS,
        peer.role() == Role::Candidate,
        "voter 4 and the non-member 2 granted their votes; state now: {}",
        peer.describe()
    );
    peer.receive(msg::grant(9, 1, 1))?;
    ensure!(
        MEMBERS,
        peer.role() == Role::Leader,
        "voters 4 and 9 granted their votes; state now: {}",
        peer.describe()
    );
    Ok(())
}

/// > That state is thus in the same `Ready` as the message, or in an earlier one.
///
/// > The state that a message depends on is persisted before the message is sent
const DURABLE: Promise = Promise::new(
    "figure 2, 2a-rawnode.md#restart, 2a-rawnode.md#invariants-to-keep-in-mind",
    "the state that a message depends on is in the same Ready as the message, or in an earlier one. An \
     acknowledgement depends on its entries, and a vote response on the term and vote",
    "a crash would lose state that other peers rely on",
);

/// The test crashes a peer right after it has sent a message.
pub fn promises_survive_a_crash() -> Check {
    let mut peer = Setup::raw(1, 3).start()?;
    peer.receive(msg::append(2, 1, 3, msg::at(0, 0), &[1, 3, 3], 1))?;
    peer.receive(msg::vote(3, 1, 4, msg::at(5, 3)))?;
    let sent = peer.take_messages();
    let is_acknowledged = sent.iter().any(|message| !message.reject && message.index == 3);
    ensure!(DURABLE, is_acknowledged, "an append of 3 entries arrived; it sent {}", msg::describe_all(&sent));
    let mut peer = peer.restart()?;
    let log = describe_log(&peer.log());
    ensure!(
        DURABLE,
        peer.log() == ids(&[1, 3, 3]),
        "the peer acknowledged 3 entries and then crashed; its log is {log}"
    );
    let status = peer.status();
    ensure!(
        DURABLE,
        (status.term, status.vote) == (4, 3),
        "the peer voted for candidate 3 in term 4 and then crashed; state now: {}",
        peer.describe()
    );
    peer.receive(msg::vote(2, 1, 4, msg::at(9, 3)))?;
    let voted_twice =
        peer.take_messages().iter().any(|message| message.to == 2 && !message.reject && message.term == 4);
    ensure!(
        DURABLE,
        !voted_twice,
        "the peer voted for candidate 3 in term 4, crashed, and then voted for candidate 2 in term 4"
    );
    long_append_is_written_first()
}

/// Delivers 2,000 entries in one append, and checks after each `Ready` that a crash would lose no
/// acknowledged entry.
fn long_append_is_written_first() -> Check {
    let mut peer = Setup::raw(1, 3).start()?;
    peer.answer = peer.call().step(msg::append(2, 1, 1, msg::at(0, 0), &[1; 2_000], 0));
    for _ in 0..2_000 {
        if !peer.core.has_ready() {
            break;
        }
        let ready = peer.call().ready();
        peer.persist_ready(&ready);
        let written = peer.log().len() as u64;
        let responses = msg::of_kind(&ready.messages, MsgAppendResponse);
        let acks_only_written = responses.iter().all(|response| response.reject || response.index <= written);
        let messages_text = msg::describe_all(&ready.messages);
        ensure!(
            DURABLE,
            acks_only_written,
            "2000 entries arrived, and only {written} are on disk after a Ready whose messages acknowledge \
             more: {messages_text}"
        );
        peer.call().advance(ready);
    }
    Ok(())
}
