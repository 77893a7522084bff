//! Leader election (§5.2), with the election restriction (§5.4.1).

use std::collections::BTreeMap;

use proto::eraftpb::{Message, MessageType};

use super::{Raft, State};
use crate::status::Role;
use crate::storage::Storage;
use crate::types::{LogId, NONE, PeerId, Ticks};

impl<S: Storage> Raft<S> {
    /// Returns this term's election timeout, a pseudo-random function of the seed, the id and the term.
    pub(super) fn election_timeout(&self) -> u32 {
        let random = mix(mix(mix(self.config.seed) ^ self.id()) ^ self.term);
        let base = self.config.election_ticks;
        base + (random % u64::from(base)) as u32
    }

    /// Starts an election in the next term, unless this peer is the leader or is not a voter.
    pub(super) fn campaign(&mut self) {
        let id = self.id();
        if self.role() == Role::Leader || !self.members.voters.contains(&id) {
            return;
        }
        self.term += 1;
        self.vote = id;
        self.state = State::Candidate { votes: BTreeMap::new() };
        self.elapsed = Ticks(0);
        let last = self.log.last();
        for voter in self.members.voters.clone().into_iter().filter(|voter| *voter != id) {
            let request = Message { index: last.index, log_term: last.term, ..Message::default() };
            self.send(voter, MessageType::MsgRequestVote, request);
        }
        self.count_vote(id, true);
    }

    /// Decides on a vote request of the current term.
    pub(super) fn on_vote_request(&mut self, request: &Message) {
        let is_up_to_date = LogId { term: request.log_term, index: request.index } >= self.log.last();
        if self.vote == request.from || (self.vote == NONE && is_up_to_date) {
            self.vote = request.from;
            self.elapsed = Ticks(0);
            self.send(request.from, MessageType::MsgRequestVoteResponse, Message::default());
        } else {
            self.reject(request.from, MessageType::MsgRequestVoteResponse);
        }
    }

    /// Counts a vote of the current term, and ends the campaign once its outcome is certain.
    pub(super) fn count_vote(&mut self, voter: PeerId, granted: bool) {
        let State::Candidate { votes } = &mut self.state else { return };
        if !self.members.voters.contains(&voter) {
            return;
        }
        votes.entry(voter).or_insert(granted);
        let grants = votes.values().filter(|granted| **granted).count();
        let undecided = self.members.voters.len() - votes.len();
        if grants >= self.members.quorum() {
            self.become_leader();
        } else if grants + undecided < self.members.quorum() {
            self.become_follower(self.term, NONE);
        }
    }
}

/// Scrambles the bits of `value`, as one step of the SplitMix64 generator does.
fn mix(value: u64) -> u64 {
    let value = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}
