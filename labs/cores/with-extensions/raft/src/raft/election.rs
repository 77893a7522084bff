//! Campaigns and votes, with pre-vote and the waiting time of check-quorum.

use std::collections::BTreeMap;

use proto::eraftpb::{Message, MessageType};

use super::{Duty, Raft};
use crate::message::{addressed, log_position};
use crate::storage::Storage;
use crate::types::{NONE, PeerId, Ticks};

/// A campaign in progress.
#[derive(Clone, Debug, Hash)]
pub(super) struct Ballot {
    /// Whether it only asks for pre-votes.
    pub is_trial: bool,
    /// Each peer that has responded, and whether it granted its vote.
    votes: BTreeMap<PeerId, bool>,
}

/// The finalizer of SplitMix64, which spreads each input bit over the whole result.
fn scramble(value: u64) -> u64 {
    let value = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

impl<S: Storage> Raft<S> {
    /// Returns the election timeout, which is a pure function of the seed, the id and the term.
    pub(super) fn election_timeout(&self) -> Ticks {
        let random = scramble(scramble(scramble(self.config.seed) ^ self.config.id) ^ self.term);
        let least = self.config.election_ticks;
        Ticks(least + (random % u64::from(least)) as u32)
    }

    /// Returns whether check-quorum forbids this peer to help elect another leader now.
    pub(super) fn is_loyal(&self) -> bool {
        self.config.check_quorum && (self.is_leader() || self.loyalty_left > Ticks(0))
    }

    /// Starts a campaign, if this peer may.
    pub(crate) fn campaign(&mut self) {
        let id = self.config.id;
        let must_wait = self.is_loyal() && self.members.voters().any(|voter| voter != id);
        if !self.is_leader() && self.members.is_voter(id) && !must_wait {
            self.request_votes(self.config.pre_vote);
        }
    }

    fn request_votes(&mut self, is_trial: bool) {
        let Some(term) = self.term.checked_add(1) else { return };
        let (id, last) = (self.config.id, self.log.last_id());
        if !is_trial {
            (self.term, self.vote) = (term, id);
        }
        self.duty = Duty::Campaign(Ballot { is_trial, votes: BTreeMap::from([(id, true)]) });
        self.election_elapsed = Ticks(0);
        let kind = if is_trial { MessageType::MsgRequestPreVote } else { MessageType::MsgRequestVote };
        for to in self.members.voters().filter(|voter| *voter != id) {
            let request = addressed(kind, to);
            self.outbox.push(Message { from: id, term, index: last.index, log_term: last.term, ..request });
        }
        self.count_votes();
    }

    /// Decides on a vote request of the current term.
    pub(super) fn on_vote_request(&mut self, request: &Message) {
        let is_free = self.vote == NONE || self.vote == request.from;
        let grants = is_free && log_position(request) >= self.log.last_id();
        if grants {
            self.vote = request.from;
            self.election_elapsed = Ticks(0);
        }
        self.send(Message {
            reject: !grants,
            ..addressed(MessageType::MsgRequestVoteResponse, request.from)
        });
    }

    /// Says whether this peer would vote for the sender, without changing any state.
    pub(super) fn on_pre_vote_request(&mut self, request: &Message) {
        let response = addressed(MessageType::MsgRequestPreVoteResponse, request.from);
        if request.term > self.term && log_position(request) >= self.log.last_id() {
            self.outbox.push(Message { from: self.config.id, term: request.term, ..response });
        } else {
            self.send(Message { reject: true, ..response });
        }
    }

    /// Counts a vote or a pre-vote, if it belongs to the current campaign.
    pub(super) fn on_vote_response(&mut self, response: &Message) {
        let Duty::Campaign(ballot) = &mut self.duty else { return };
        let is_trial = response.msg_type() == MessageType::MsgRequestPreVoteResponse;
        // A granted pre-vote carries the term that was asked for.
        let term = if is_trial && !response.reject { self.term + 1 } else { self.term };
        if is_trial == ballot.is_trial && response.term == term {
            ballot.votes.entry(response.from).or_insert(!response.reject);
            self.count_votes();
        }
    }

    fn count_votes(&mut self) {
        let Duty::Campaign(Ballot { is_trial, votes }) = &self.duty else { return };
        if self.members.majority(|id| votes.get(&id) == Some(&true)) {
            if *is_trial {
                self.request_votes(false);
            } else {
                self.become_leader();
            }
        } else if !self.members.majority(|id| votes.get(&id) != Some(&false)) {
            self.become_follower(NONE);
        }
    }
}
