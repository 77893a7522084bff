//! The history of a group in which the peer under test has no influence, and the messages that it contains.
//!
//! The other voters form majorities on their own, so each of their messages can arrive at any time. Only
//! heartbeats and responses depend on what the peer has sent.
//!
//! ```text
//! index                   1 2 3 4 5 6 7 8 9 10 11   commit index
//! peer 2, leader of 2:    1 1 2 2 2 2 2                   3
//! peer 4, leader of 3:    1 1 2 3 3 3                     3
//! peer 3, leader of 4:    1 1 2 2 2 4 4 4 4 4  4         11
//! ```

use bytes::Bytes;
use proto::eraftpb::MessageType::MsgSnapshot;
use proto::eraftpb::{ConfState, Message, Snapshot};
use raft::{Index, LogId, PeerId, Term};

use super::driver::{Driver, ID};
use crate::disk::chain;
use crate::unit::msg::{self, at};

/// The leader of one term, with its final log and commit index.
pub struct Leader {
    id: PeerId,
    pub term: Term,
    log: &'static [Term],
    commit: Index,
}

pub const SECOND: Leader = Leader { id: 2, term: 2, log: &[1, 1, 2, 2, 2, 2, 2], commit: 3 };
pub const THIRD: Leader = Leader { id: 4, term: 3, log: &[1, 1, 2, 3, 3, 3], commit: 3 };
pub const FOURTH: Leader = Leader { id: 3, term: 4, log: &[1, 1, 2, 2, 2, 4, 4, 4, 4, 4, 4], commit: 11 };
const LEADERS: [Leader; 3] = [SECOND, THIRD, FOURTH];

/// The index of the entry that adds a learner. No append contains it, because part 3a has not been written.
const ADDS_A_LEARNER: Index = 9;
/// The index of the entry that removes the peer under test. No append contains it either.
const REMOVES_THE_PEER: Index = 11;

/// A voter that has joined the group, but that the peer under test does not know yet.
const NEW_MEMBER: PeerId = 10;

/// Returns the group's first membership, in which the peer under test is a voter or a learner.
pub fn members(is_voter: bool) -> ConfState {
    if is_voter {
        ConfState { voters: (1..=7).collect(), learners: vec![8] }
    } else {
        ConfState { voters: (2..=8).collect(), learners: vec![ID] }
    }
}

/// Returns the leader of `term`, unless that is the peer under test. Peer 3 leads two terms in a row.
fn leader_of(term: Term) -> PeerId {
    let other = if term == FOURTH.term + 1 { FOURTH.id } else { NEW_MEMBER };
    LEADERS.iter().find(|leader| leader.term == term).map_or(other, |leader| leader.id)
}

/// Returns the last index that the log of `peer` shares with the leader of `term`.
pub fn last_common_index(term: Term, peer: &Driver) -> Index {
    let Some(leader) = LEADERS.iter().find(|leader| leader.term == term) else { return 0 };
    let is_shared = |index: &Index| peer.core().log_term(*index) == Some(leader.log_id_at(*index).term);
    (1..=leader.log.len() as Index).rev().find(is_shared).unwrap_or(0)
}

impl Leader {
    fn log_id_at(&self, index: Index) -> LogId {
        at(index, self.log[..index as usize].last().copied().unwrap_or(0))
    }

    /// Builds the append with the entries after `prev`, up to and including `last`.
    pub fn append(&self, prev: Index, last: Index, commit: Index) -> Message {
        msg::append(
            self.id,
            ID,
            self.term,
            self.log_id_at(prev),
            &self.log[prev as usize..last as usize],
            commit,
        )
    }

    /// Builds the message with the snapshot at `index`. `is_voter` is as for [`members`].
    pub fn snapshot(&self, index: Index, is_voter: bool) -> Message {
        let mut members = members(is_voter);
        if index >= ADDS_A_LEARNER {
            members.learners.push(9);
        }
        if index >= REMOVES_THE_PEER {
            members.voters.retain(|&peer| peer != ID);
            members.learners.retain(|&peer| peer != ID);
        }
        let digest = msg::entries(1, &self.log[..index as usize]).iter().fold(0, chain);
        let data = Bytes::copy_from_slice(&digest.to_be_bytes());
        let snapshot = Some(Snapshot { data, ..msg::snapshot_of(self.log_id_at(index), &members) });
        Message { snapshot, ..msg::message(MsgSnapshot, self.id, ID, self.term) }
    }
}

/// Builds a heartbeat of the leader of `term`.
pub fn heartbeat(term: Term, commit: Index) -> Message {
    Message { context: Bytes::from_static(b"a context"), ..msg::heartbeat(leader_of(term), ID, term, commit) }
}

/// Returns the leaders of the terms that `peer` has not won itself.
fn leaders(peer: &Driver) -> impl Iterator<Item = &'static Leader> {
    LEADERS.iter().filter(|leader| !peer.has_led(leader.term))
}

/// Returns appends with no, one and three entries from every position. One is enough for an older term.
pub fn appends(peer: &Driver) -> Vec<Message> {
    let status = peer.status();
    let mut messages = Vec::new();
    for leader in leaders(peer) {
        let end = (leader.log.len() as Index).min(ADDS_A_LEARNER - 1);
        if leader.term < status.term {
            messages.push(leader.append(3, end, leader.commit));
            continue;
        }
        for prev in 0..=end.min(status.last.index + 1) {
            let mut last_indexes = [prev, prev + 1, prev + 3].map(|last| last.min(end)).to_vec();
            last_indexes.dedup();
            messages.extend(last_indexes.into_iter().map(|last| leader.append(prev, last, leader.commit)));
        }
    }
    // An append that later ones have overtaken, with the commit index that the leader had at first.
    messages.push(FOURTH.append(8, 8, SECOND.commit));
    messages.push(FOURTH.append(ADDS_A_LEARNER, ADDS_A_LEARNER + 1, ADDS_A_LEARNER));
    messages
}

/// Returns every fourth of [`appends`]. That step is coprime to their three lengths.
pub fn some_appends(peer: &Driver) -> Vec<Message> {
    appends(peer).into_iter().step_by(4).collect()
}

/// Returns snapshots below, inside and beyond the logs.
pub fn snapshots(peer: &Driver) -> Vec<Message> {
    let is_voter = peer.is_voter(ID);
    let later_snapshots =
        [2, 5, 6, 7, ADDS_A_LEARNER, REMOVES_THE_PEER].map(|index| FOURTH.snapshot(index, is_voter));
    [SECOND.snapshot(3, is_voter)].into_iter().chain(later_snapshots).collect()
}

/// Returns vote requests for this term and the next, from candidates whose logs end near the log of `peer` or
/// near its disk.
pub fn votes(peer: &Driver) -> Vec<Message> {
    let status = peer.status();
    let last_indexes =
        [status.last.index.saturating_sub(1), status.last.index, peer.core().storage().view().last_index()];
    let last_ids_of = |leader: &'static Leader| {
        last_indexes.map(|index| leader.log_id_at(index.min(leader.log.len() as Index)))
    };
    let mut last_ids: Vec<LogId> = leaders(peer).flat_map(last_ids_of).collect();
    last_ids.sort_unstable();
    last_ids.dedup();
    let next = last_ids.iter().map(|&last| msg::vote(5, ID, status.term.max(last.term) + 1, last));
    let current = last_ids
        .iter()
        .filter(|last| last.term < status.term)
        .map(|&last| msg::vote(6, ID, status.term, last));
    next.chain(current).collect()
}

/// Returns the [`votes`] and the [`heartbeats`].
pub fn votes_and_heartbeats(peer: &Driver) -> Vec<Message> {
    [votes(peer), heartbeats(peer)].concat()
}

/// Returns an early and a late heartbeat of each leader.
pub fn heartbeats(peer: &Driver) -> Vec<Message> {
    let acknowledged = |term| peer.acknowledged.get(&term).copied().unwrap_or(0);
    let heartbeats = leaders(peer).flat_map(|leader| {
        [2, leader.commit].map(|commit| heartbeat(leader.term, commit.min(acknowledged(leader.term))))
    });
    heartbeats.collect()
}

/// Returns a sample of the appends, and all vote requests and heartbeats.
pub fn sample_messages(peer: &Driver) -> Vec<Message> {
    [some_appends(peer), votes_and_heartbeats(peer)].concat()
}

/// Returns the messages of a group whose logs are empty, from the previous term to the one after the next.
pub fn election_messages(peer: &Driver) -> Vec<Message> {
    let now = peer.status().term;
    let mut messages = Vec::new();
    for term in now.saturating_sub(1).max(1)..=now + 2 {
        messages.extend([5, NEW_MEMBER].map(|from| msg::vote(from, ID, term, at(0, 0))));
        if peer.has_led(term) {
            messages.push(msg::heartbeat_ok(2, ID, term));
        } else {
            messages.push(heartbeat(term, 0));
        }
        if peer.campaign_terms.contains(&term) {
            messages.push(msg::grant(2, ID, term));
        }
        if peer.campaign_terms.first().is_some_and(|&first| first <= term) {
            messages.push(msg::refuse(7, ID, term));
        }
        // The response to a heartbeat that the peer sent as the leader of an earlier term.
        if (1..term).any(|earlier_term| peer.has_led(earlier_term)) && !peer.has_led(term) {
            messages.push(msg::append_reject(7, ID, term, 0, at(0, 0)));
        }
    }
    messages
}
