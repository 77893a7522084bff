//! Campaigning and voting (paper §5.2, §5.4.1; thesis §4.2.3, §9.6).

use bytes::Bytes;
use proto::eraftpb::{Message, MessageType, MessageType::*};

use super::{Raft, letter};
use crate::status::Role;
use crate::storage::Storage;
use crate::types::{LogId, NONE, Ticks};

/// The value of the `context` field that marks a vote request as part of a leader transfer.
const HEIR: &[u8] = b"heir";

impl<S: Storage> Raft<S> {
    /// Returns the election timeout for this term. It varies by peer and term, which makes split votes rare.
    pub(super) fn patience(&self) -> Ticks {
        let mut x =
            self.config.seed ^ self.config.id.rotate_left(32) ^ self.term.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        // splitmix64
        x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        let draw = (x ^ (x >> 31)) % u64::from(self.config.election_ticks);
        Ticks(self.config.election_ticks + draw as u32)
    }

    /// Starts a campaign if this peer is eligible. A transfer target (`as_heir`) skips the pre-vote.
    pub(super) fn stand(&mut self, as_heir: bool) -> Vec<Message> {
        let is_able = self.role != Role::Leader
            && self.group.voters.contains(&self.config.id)
            && self.log.arrived().is_none()
            // With an unapplied membership change, this peer's list of voters may be out of date.
            && !self.log.owes_change();
        let is_bound = self.config.check_quorum && self.hears_a_leader() && self.group.voters.len() > 1;
        if !is_able || (is_bound && !as_heir) {
            return Vec::new();
        }
        if !self.config.pre_vote || as_heir {
            return self.run(as_heir);
        }
        self.become_role(self.term, Role::PreCandidate, NONE);
        self.ballots.insert(self.config.id, true);
        if self.is_chosen() { self.run(false) } else { self.ask(MsgRequestPreVote, Bytes::new()) }
    }

    /// Enters the next term as a candidate, votes for itself, and requests the other votes. `as_heir` marks
    /// the requests as part of a leader transfer.
    fn run(&mut self, as_heir: bool) -> Vec<Message> {
        self.become_role(self.term + 1, Role::Candidate, NONE);
        self.vote = self.config.id;
        self.ballots.insert(self.config.id, true);
        let context = if as_heir { Bytes::from_static(HEIR) } else { Bytes::new() };
        if self.is_chosen() { self.lead() } else { self.ask(MsgRequestVote, context) }
    }

    fn ask(&self, kind: MessageType, context: Bytes) -> Vec<Message> {
        let last = self.log.last();
        let question = |&peer: &u64| {
            let mut question = letter(peer, kind);
            question.term = if kind == MsgRequestPreVote { self.term + 1 } else { self.term };
            (question.index, question.log_term) = (last.index, last.term);
            question.context = context.clone();
            self.tell_commit(question)
        };
        self.group.voters.iter().filter(|&&peer| peer != self.config.id).map(question).collect()
    }

    /// Adds this peer's commit index, and the term of the entry at that index, to a vote request or response.
    ///
    /// The receiver can then advance its own commit index while there is no leader. For example, the
    /// receiver's log may hold a membership change, and this is how the receiver learns that the change is
    /// committed.
    fn tell_commit(&self, mut message: Message) -> Message {
        if let Ok(term) = self.log.term(self.log.committed()) {
            (message.commit, message.commit_term) = (self.log.committed(), term);
        }
        message
    }

    /// Adopts the commit index in `message` if this peer's log has an entry at that index with the message's
    /// `commit_term`.
    fn learn_commit(&mut self, message: &Message) {
        let told = LogId { term: message.commit_term, index: message.commit };
        if told.term > 0 && self.role != Role::Leader && self.log.holds(told) {
            self.log.commit(told.index);
            if self.role != Role::Follower && self.log.owes_change() {
                self.become_role(self.term, Role::Follower, NONE);
            }
        }
    }

    fn hears_a_leader(&self) -> bool {
        self.role == Role::Leader || self.clock.heard.0 < self.config.election_ticks
    }

    /// Returns whether to ignore a vote request because a leader is active. Requests from a leader transfer
    /// are exempt.
    pub(super) fn owes_a_leader(&self, question: &Message) -> bool {
        let counts = self.config.check_quorum || question.msg_type() == MsgRequestPreVote;
        counts && question.term >= self.term && question.context != HEIR && self.hears_a_leader()
    }

    fn is_good_enough(&self, question: &Message) -> bool {
        LogId { term: question.log_term, index: question.index } >= self.log.last()
    }

    /// Handles a pre-vote request: responds whether this peer would vote for the sender in the term that the
    /// request proposes.
    pub(super) fn on_question(&mut self, question: &Message) -> Vec<Message> {
        self.learn_commit(question);
        let mut answer = letter(question.from, MsgRequestPreVoteResponse);
        if question.term > self.term && self.is_good_enough(question) {
            answer.term = question.term;
            return vec![answer];
        }
        answer.reject = true;
        vec![self.tell_commit(answer)]
    }

    /// Handles a pre-vote response.
    pub(super) fn on_opinion(&mut self, answer: &Message) -> Vec<Message> {
        self.learn_commit(answer);
        if self.role != Role::PreCandidate || (!answer.reject && answer.term != self.term + 1) {
            return Vec::new();
        }
        self.ballots.entry(answer.from).or_insert(!answer.reject);
        if self.is_chosen() {
            return self.run(false);
        }
        self.yield_if_lost()
    }

    /// Handles a vote request of the current term.
    pub(super) fn on_vote_request(&mut self, request: &Message) -> Vec<Message> {
        self.learn_commit(request);
        let is_free = self.vote == request.from || (self.vote == NONE && self.leader == NONE);
        let mut answer = letter(request.from, MsgRequestVoteResponse);
        if is_free && self.is_good_enough(request) {
            self.vote = request.from;
            self.clock.quiet = Ticks(0);
            return vec![answer];
        }
        answer.reject = true;
        vec![self.tell_commit(answer)]
    }

    /// Handles a vote response.
    pub(super) fn on_vote(&mut self, answer: &Message) -> Vec<Message> {
        self.learn_commit(answer);
        if self.role != Role::Candidate {
            return Vec::new();
        }
        self.ballots.entry(answer.from).or_insert(!answer.reject);
        if self.is_chosen() { self.lead() } else { self.yield_if_lost() }
    }

    fn is_chosen(&self) -> bool {
        self.group.most(|peer| self.ballots.get(&peer) == Some(&true))
    }

    fn yield_if_lost(&mut self) -> Vec<Message> {
        if !self.group.most(|peer| self.ballots.get(&peer) != Some(&false)) {
            self.become_role(self.term, Role::Follower, NONE);
        }
        Vec::new()
    }
}
