//! Campaigning and voting (paper §5.2, §5.4.1; thesis §4.2.3, §9.6).

use bytes::Bytes;
use proto::eraftpb::{Message, MessageType, MessageType::*};

use super::{Raft, new_message};
use crate::status::Role;
use crate::storage::Storage;
use crate::types::{LogId, NONE, Ticks};

/// The value of the `context` field that marks a vote request as part of a leader transfer.
const TRANSFER_CONTEXT: &[u8] = b"transfer";

impl<S: Storage> Raft<S> {
    /// Returns the election timeout for this term. It varies by peer and term, which makes split votes rare.
    pub(super) fn random_election_timeout(&self) -> Ticks {
        let mut x =
            self.config.seed ^ self.config.id.rotate_left(32) ^ self.term.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        // splitmix64
        x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        let jitter = (x ^ (x >> 31)) % u64::from(self.config.election_ticks);
        Ticks(self.config.election_ticks + jitter as u32)
    }

    /// Starts a campaign if this peer is eligible. A transfer target (`is_transfer`) skips the pre-vote.
    pub(super) fn campaign(&mut self, is_transfer: bool) -> Vec<Message> {
        let is_eligible = self.role != Role::Leader
            && self.group.voters.contains(&self.config.id)
            && self.log.pending_snapshot().is_none()
            // With an unapplied membership change, this peer's list of voters may be out of date.
            && !self.log.has_unapplied_change();
        let must_respect_lease =
            self.config.check_quorum && self.has_active_leader() && self.group.voters.len() > 1;
        if !is_eligible || (must_respect_lease && !is_transfer) {
            return Vec::new();
        }
        if !self.config.pre_vote || is_transfer {
            return self.become_candidate(is_transfer);
        }
        self.become_role(self.term, Role::PreCandidate, NONE);
        self.votes.insert(self.config.id, true);
        if self.has_won() {
            self.become_candidate(false)
        } else {
            self.request_votes(MsgRequestPreVote, Bytes::new())
        }
    }

    /// Enters the next term as a candidate, votes for itself, and requests the other votes. `is_transfer`
    /// marks the requests as part of a leader transfer.
    fn become_candidate(&mut self, is_transfer: bool) -> Vec<Message> {
        self.become_role(self.term + 1, Role::Candidate, NONE);
        self.vote = self.config.id;
        self.votes.insert(self.config.id, true);
        let context = if is_transfer { Bytes::from_static(TRANSFER_CONTEXT) } else { Bytes::new() };
        if self.has_won() { self.become_leader() } else { self.request_votes(MsgRequestVote, context) }
    }

    fn request_votes(&self, kind: MessageType, context: Bytes) -> Vec<Message> {
        let last = self.log.last();
        let request = |&peer: &u64| {
            let mut request = new_message(peer, kind);
            request.term = if kind == MsgRequestPreVote { self.term + 1 } else { self.term };
            (request.index, request.log_term) = (last.index, last.term);
            request.context = context.clone();
            self.with_commit(request)
        };
        self.group.voters.iter().filter(|&&peer| peer != self.config.id).map(request).collect()
    }

    /// Adds this peer's commit index, and the term of the entry at that index, to a vote request or response.
    ///
    /// The receiver can then advance its own commit index while there is no leader. For example, the
    /// receiver's log may hold a membership change, and this is how the receiver learns that the change is
    /// committed.
    fn with_commit(&self, mut message: Message) -> Message {
        if let Ok(term) = self.log.term(self.log.committed()) {
            (message.commit, message.commit_term) = (self.log.committed(), term);
        }
        message
    }

    /// Adopts the commit index in `message` if this peer's log has an entry at that index with the message's
    /// `commit_term`.
    fn learn_commit(&mut self, message: &Message) {
        let committed = LogId { term: message.commit_term, index: message.commit };
        if committed.term > 0 && self.role != Role::Leader && self.log.contains(committed) {
            self.log.commit(committed.index);
            if self.role != Role::Follower && self.log.has_unapplied_change() {
                self.become_role(self.term, Role::Follower, NONE);
            }
        }
    }

    fn has_active_leader(&self) -> bool {
        self.role == Role::Leader || self.clock.since_leader_message.0 < self.config.election_ticks
    }

    /// Returns whether to ignore a vote request because a leader is active. Requests from a leader transfer
    /// are exempt.
    pub(super) fn is_ignored_for_active_leader(&self, request: &Message) -> bool {
        let rule_applies = self.config.check_quorum || request.msg_type() == MsgRequestPreVote;
        rule_applies
            && request.term >= self.term
            && request.context != TRANSFER_CONTEXT
            && self.has_active_leader()
    }

    fn is_up_to_date(&self, request: &Message) -> bool {
        LogId { term: request.log_term, index: request.index } >= self.log.last()
    }

    /// Handles a pre-vote request: responds whether this peer would vote for the sender in the term that the
    /// request proposes.
    pub(super) fn on_pre_vote_request(&mut self, request: &Message) -> Vec<Message> {
        self.learn_commit(request);
        let mut response = new_message(request.from, MsgRequestPreVoteResponse);
        if request.term > self.term && self.is_up_to_date(request) {
            response.term = request.term;
            return vec![response];
        }
        response.reject = true;
        vec![self.with_commit(response)]
    }

    /// Handles a pre-vote response.
    pub(super) fn on_pre_vote_response(&mut self, response: &Message) -> Vec<Message> {
        self.learn_commit(response);
        if self.role != Role::PreCandidate || (!response.reject && response.term != self.term + 1) {
            return Vec::new();
        }
        self.votes.entry(response.from).or_insert(!response.reject);
        if self.has_won() {
            return self.become_candidate(false);
        }
        self.step_down_if_lost()
    }

    /// Handles a vote request of the current term.
    pub(super) fn on_vote_request(&mut self, request: &Message) -> Vec<Message> {
        self.learn_commit(request);
        let can_vote = self.vote == request.from || (self.vote == NONE && self.leader == NONE);
        let mut response = new_message(request.from, MsgRequestVoteResponse);
        if can_vote && self.is_up_to_date(request) {
            self.vote = request.from;
            self.clock.election_elapsed = Ticks(0);
            return vec![response];
        }
        response.reject = true;
        vec![self.with_commit(response)]
    }

    /// Handles a vote response.
    pub(super) fn on_vote_response(&mut self, response: &Message) -> Vec<Message> {
        self.learn_commit(response);
        if self.role != Role::Candidate {
            return Vec::new();
        }
        self.votes.entry(response.from).or_insert(!response.reject);
        if self.has_won() { self.become_leader() } else { self.step_down_if_lost() }
    }

    fn has_won(&self) -> bool {
        self.group.has_majority(|peer| self.votes.get(&peer) == Some(&true))
    }

    fn step_down_if_lost(&mut self) -> Vec<Message> {
        if !self.group.has_majority(|peer| self.votes.get(&peer) != Some(&false)) {
            self.become_role(self.term, Role::Follower, NONE);
        }
        Vec::new()
    }
}
