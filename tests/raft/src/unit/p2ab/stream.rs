//! Tests of pipelined appends to followers that are up to date.

use proto::eraftpb::MessageType::MsgAppend;
use raft::ProgressState;

use crate::unit::fixture::{Peer, Setup};
use crate::unit::model_follower::ModelFollower;
use crate::unit::{Check, Promise, ensure, msg, situations};

/// Starts the peer that `setup` describes and makes it the leader of term 1. Returns it together with minimal
/// test followers that have replicated its initial empty entry.
fn leader(setup: Setup) -> Check<(Peer, Vec<ModelFollower>)> {
    let mut peer = setup.start()?;
    peer.win_election()?;
    let mut models: Vec<ModelFollower> =
        peer.others().into_iter().map(|id| ModelFollower::new(id, &[])).collect();
    peer.exchange_with(&mut models)?;
    Ok((peer, models))
}

/// > After a rejection that is not stale, the leader moves `next` back no further than the hint requires, and
/// > retries immediately.
const GAP_RESENT_AT_ONCE: Promise = Promise::new(
    "§5.3, 2a-replication.md#rejections",
    "after a rejection that is not stale, the leader immediately resends the missing entries, even if more \
     appends are in flight",
    "after one lost append, the follower would lag until the next heartbeat",
);

/// The test drops the first of three appends, so that the follower rejects the others. No tick passes, and
/// the other follower does not respond.
pub fn gap_in_the_stream_is_closed_at_once() -> Check {
    let (mut peer, mut models) = leader(Setup::bare(1, 3))?;
    for number in 1..=3 {
        peer.propose(&format!("p{number}"))?;
    }
    let sent = peer.take_messages_of_type(MsgAppend);
    let mut has_rejected = false;
    for append in sent.iter().filter(|append| append.to == 2).skip(1) {
        if let Some(response) = models[0].answer(append)? {
            has_rejected |= response.reject;
            peer.receive(response)?;
        }
    }
    peer.exchange_with(&mut models[..1])?;
    // A leader that sends one append at a time gets no rejection, so it recovers only after a heartbeat.
    let (follower_len, logs_match) = (models[0].entries().len(), models[0].entries() == peer.disk_entries());
    ensure!(
        GAP_RESENT_AT_ONCE,
        logs_match || !has_rejected,
        "the first of 3 appends was lost, and follower 2 rejected the others; before any tick, it has \
         {follower_len} of 4 entries"
    );
    Ok(())
}

/// > An append without entries does not count towards the window.
const EMPTY_APPEND_TAKES_NO_SLOT: Promise = Promise::new(
    "2a-replication.md#flow-control",
    "an append without entries does not count towards the in-flight limit",
    "appends that only announce a commit would delay later entries",
);

/// The test leaves the empty appends that announce a commit unacknowledged, then proposes an entry. The
/// in-flight limit is one append.
pub fn empty_appends_take_no_place() -> Check {
    let mut setup = Setup::bare(1, 3);
    setup.config.max_inflight_messages = 1;
    let (mut peer, _) = leader(setup)?;
    peer.propose("a")?;
    for follower in [2, 3] {
        peer.receive(msg::append_ok(follower, 1, 1, 2))?;
    }
    let commit_updates = peer.take_messages_of_type(MsgAppend);
    let states = [2, 3].map(|follower| peer.progress(follower).map(|progress| progress.state));
    peer.propose("b")?;
    let sent = peer.take_messages_of_type(MsgAppend);
    for (follower, state) in [2, 3].into_iter().zip(states) {
        let is_sent_entries = sent.iter().any(|append| append.to == follower && !append.entries.is_empty());
        // A leader that is probing waits for the response to any append, even an empty one.
        ensure!(
            EMPTY_APPEND_TAKES_NO_SLOT,
            is_sent_entries || !matches!(state, Some(ProgressState::Replicate)),
            "follower {follower} acknowledged all entries, and was then sent {}. It should get the next \
             proposal immediately, but the leader sent {}",
            msg::describe_all(&commit_updates),
            msg::describe_all(&sent)
        );
    }
    Ok(())
}

/// > If the commit index did not change, the leader sends nothing to the other followers.
const NO_BROADCAST_WITHOUT_COMMIT: Promise = Promise::new(
    "2a-replication.md#responses",
    "a response that commits nothing triggers no messages to other followers",
    "the number of messages would grow with the square of the group's size",
);

/// The test commits an entry through two of four followers, then delivers the acknowledgements of the other
/// two.
pub fn answer_that_commits_nothing_is_no_news() -> Check {
    let (mut peer, _) = leader(Setup::bare(1, 5))?;
    peer.propose("a")?;
    for follower in [2, 3] {
        peer.receive(msg::append_ok(follower, 1, 1, 2))?;
    }
    ensure!(
        NO_BROADCAST_WITHOUT_COMMIT,
        peer.commit() == 2,
        "three of five peers have entry 2; state now: {}",
        peer.describe()
    );
    peer.take_messages();
    for follower in [4, 5] {
        peer.receive(msg::append_ok(follower, 1, 1, 2))?;
        let mut sent = peer.take_messages_of_type(MsgAppend);
        sent.retain(|append| append.to != follower);
        ensure!(
            NO_BROADCAST_WITHOUT_COMMIT,
            sent.is_empty(),
            "a majority already had entry 2 when follower {follower} acknowledged it, but the leader sent \
             other followers {}",
            msg::describe_all(&sent)
        );
    }
    late_probe_response_causes_no_broadcast()?;
    situations::owned_in_replication(situations::Responses::Once)
}

/// Tests that a leader does not broadcast appends when a response leaves its commit index unchanged. Follower
/// 3 acknowledges entry 1, which commits it. When follower 2 later acknowledges the same entry, the leader
/// has nothing new to announce, and must send no append to follower 3.
fn late_probe_response_causes_no_broadcast() -> Check {
    let mut peer = Setup::bare(1, 3).leader()?;
    peer.receive(msg::append_ok(3, 1, 1, 1))?;
    peer.take_messages();
    peer.receive(msg::append_ok(2, 1, 1, 1))?;
    let sent = peer.take_messages_of_type(MsgAppend);
    let is_only_to_responder = sent.iter().all(|append| append.to == 2);
    ensure!(
        NO_BROADCAST_WITHOUT_COMMIT,
        is_only_to_responder,
        "a majority already had entry 1 when follower 2 acknowledged it, but the leader sent {}",
        msg::describe_all(&sent)
    );
    Ok(())
}

/// > An append carries the leader's commit index, and the follower commits up to that index or to the end of
/// > the append, whichever is lower.
const APPEND_CARRIES_COMMIT: Promise = Promise::new(
    "§5.3, 2a-replication.md#commit",
    "an append carries the leader's commit index",
    "under load, followers would apply an entry a heartbeat later, or never",
);

/// > An append carries the leader's commit index, and the follower commits up to that index or to the end of
/// > the append, whichever is lower.
const WITHIN_LEADER_COMMIT: Promise = Promise::new(
    "§5.3, 2a-replication.md#commit",
    "an append's commit index does not exceed the leader's",
    "followers would apply entries that may still be replaced",
);

/// The test commits each proposal before making the next.
pub fn appends_tell_the_commit() -> Check {
    let mut peer = Setup::bare(1, 3).log(&[1, 1, 2]).start()?;
    peer.win_election()?;
    let sent = peer.take_messages_of_type(MsgAppend);
    ensure!(
        WITHIN_LEADER_COMMIT,
        sent.iter().all(|append| append.commit == 0),
        "none of the new leader's entries is known to be committed, but it sent {}",
        msg::describe_all(&sent)
    );
    let (mut peer, mut models) = leader(Setup::bare(1, 3))?;
    for index in 2..=4 {
        let (commit, data) = (peer.commit(), format!("p{index}"));
        peer.propose(&data)?;
        peer.exchange_with(&mut models)?;
        for model in &models {
            let has_proposal =
                |entries: &[proto::eraftpb::Entry]| entries.iter().any(|entry| entry.data == data);
            let append = model.heard.iter().find(|message| has_proposal(&message.entries));
            let sent_commit = append.map(|append| append.commit);
            ensure!(
                APPEND_CARRIES_COMMIT,
                sent_commit.is_some_and(|sent_commit| (commit..index).contains(&sent_commit)),
                "a majority had index {commit} when entry {index} was proposed, but the append to follower \
                 {} carried the commit index {sent_commit:?}",
                model.id
            );
        }
    }
    situations::owned_in_replication(situations::Responses::Once)
}
