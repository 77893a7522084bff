//! Elections: requesting, granting and counting votes (paper §5.2, §5.4.1; pre-vote: thesis §9.6).

use bytes::Bytes;
use proto::eraftpb::{EntryType, Message, MessageType};

use crate::error::Result;
use crate::quorum::{self, VoteResult};
use crate::raft::{Raft, message_to};
use crate::role::RoleState;
use crate::storage::Storage;
use crate::types::{LogId, NONE, PeerId};

/// The `context` value that marks a vote request as part of a leader transfer. Peers respond to such a
/// request even if they have a live leader.
const FORCED: &[u8] = b"transfer";

impl<S: Storage> Raft<S> {
    /// Campaigns, because the election timer has expired or the caller asked for it. Does nothing on a
    /// leader, on a peer that cannot be elected, and on a peer that may not vote yet because it has recently
    /// heard from a leader.
    ///
    /// # Errors
    /// An error from the storage. A peer that cannot read its log does not campaign.
    pub(crate) fn hup(&mut self) -> Result<()> {
        // A sole voter may ignore its promise. A leader has no lease during the membership change that leaves
        // it alone.
        let bound = self.config.check_quorum && self.is_bound() && self.membership.voters().len() > 1;
        if !bound && self.may_campaign()? {
            if self.config.pre_vote {
                self.pre_campaign();
            } else {
                self.campaign(Bytes::new());
            }
        }
        Ok(())
    }

    /// Campaigns immediately and without a pre-vote, as the target of a leader transfer (thesis §3.10).
    pub(crate) fn hup_for_transfer(&mut self) {
        match self.may_campaign() {
            Ok(true) => self.campaign(Bytes::from_static(FORCED)),
            Ok(false) => {}
            Err(error) => log::error!("peer {} cannot start an election: {error}", self.config.id),
        }
    }

    fn may_campaign(&self) -> Result<bool> {
        // With an unapplied membership change, this peer's membership could be two changes old. A majority of
        // it need not overlap a majority of the current membership.
        Ok(!self.is_leader() && self.is_promotable() && !self.has_unapplied_conf_change()?)
    }

    /// Returns whether the log has a membership change that is committed but not yet applied on this peer.
    /// Until it is applied, the peer does not know the current voters.
    ///
    /// # Errors
    /// An error from the storage, if the entries cannot be read.
    fn has_unapplied_conf_change(&self) -> Result<bool> {
        // There may be many unapplied entries, so read them in pages.
        const PAGE_BYTES: u64 = 1 << 20;
        let mut from = (self.log.applied + 1).max(self.log.first_index());
        let until = self.log.committed + 1;
        while from < until {
            let page = self.log.slice(from, until, PAGE_BYTES)?;
            if page.iter().any(|entry| entry.entry_type() == EntryType::EntryConfChange) {
                return Ok(true);
            }
            from += page.len() as u64;
        }
        Ok(false)
    }

    /// Starts an election: enters the next term as a candidate, votes for itself, and asks all other voters.
    /// A group of one elects itself at once.
    ///
    /// Each request carries `context`, and the index and term of the last entry, so that voters can compare
    /// logs (paper §5.4.1).
    pub(crate) fn campaign(&mut self, context: Bytes) {
        self.become_candidate();
        let result = self.record_vote(self.config.id, true);
        if result == VoteResult::Won {
            self.become_leader();
            return;
        }
        let last = self.log.last_id();
        for voter in self.other_voters() {
            let mut request = message_to(voter, MessageType::MsgRequestVote);
            request.index = last.index;
            request.log_term = last.term;
            request.context = context.clone();
            self.send(request);
        }
    }

    /// Asks all other voters whether they would vote for this peer in the next term.
    fn pre_campaign(&mut self) {
        self.become_pre_candidate();
        if self.record_vote(self.config.id, true) == VoteResult::Won {
            self.campaign(Bytes::new());
            return;
        }
        let last = self.log.last_id();
        for voter in self.other_voters() {
            let mut request = message_to(voter, MessageType::MsgRequestPreVote);
            request.from = self.config.id;
            request.term = self.term + 1;
            request.index = last.index;
            request.log_term = last.term;
            self.tell_commit(&mut request);
            self.outbox.push(request);
        }
    }

    /// Returns whether to ignore a vote request because this peer is the leader, or has heard from a leader
    /// within `election_ticks` (thesis §4.2.3). Pre-vote requests are always subject to this rule (thesis
    /// §9.6). Real vote requests are subject to it only with check-quorum, which makes an isolated leader
    /// step down.
    ///
    /// A leader's lease depends on this rule. It therefore does not matter which leader this peer has heard
    /// from, or whether the term has changed since. The only exception is a campaign that the leader
    /// requested for a leader transfer.
    pub(crate) fn keeps_promise(&self, request: &Message) -> bool {
        let applies = self.config.check_quorum || request.msg_type() == MessageType::MsgRequestPreVote;
        applies && self.is_bound() && request.context != FORCED
    }

    /// Returns whether this peer is the leader, or has heard from a leader so recently that it has promised
    /// not to vote yet.
    fn is_bound(&self) -> bool {
        self.is_leader() || self.promise.holds(self.config.election_ticks)
    }

    /// Adds the index and term of the last committed entry to a vote request or a vote rejection.
    ///
    /// A leader can fail when only some peers know that a membership change is committed. The others then
    /// count votes in an outdated membership, and may never reach a majority. The peers that know of the
    /// commit may be unable to win an election themselves. With the commit index in these messages, the
    /// others learn of the change without a leader.
    pub(crate) fn tell_commit(&self, message: &mut Message) {
        let is_request =
            matches!(message.msg_type(), MessageType::MsgRequestVote | MessageType::MsgRequestPreVote);
        let commit = self.log.committed;
        if (is_request || message.reject)
            && let Ok(term) = self.log.term(commit)
        {
            (message.commit, message.commit_term) = (commit, term);
        }
    }

    /// Adopts the commit index from a vote request or rejection, if this peer's log has that entry. This is
    /// safe in any term, because a committed entry stays committed, and logs that share an entry are equal up
    /// to it (paper §5.3).
    ///
    /// A candidate that learns of a membership change in this way becomes a follower, because the voters that
    /// it is counting may be two membership changes out of date.
    fn commit_by_vote(&mut self, message: &Message) {
        let committed = LogId { term: message.commit_term, index: message.commit };
        if committed.term == 0
            || committed.index <= self.log.committed
            || self.is_leader()
            || !self.log.matches(committed)
        {
            return;
        }
        self.log.commit_to(committed.index);
        // A candidate that cannot read its log gives up too.
        if matches!(self.role, RoleState::Candidate(_)) && self.has_unapplied_conf_change().unwrap_or(true) {
            self.become_follower(self.term, NONE);
        }
    }

    /// Dispatches a vote request or a pre-vote request.
    pub(crate) fn handle_vote_request(&mut self, request: &Message) {
        self.commit_by_vote(request);
        match request.msg_type() {
            MessageType::MsgRequestPreVote => self.handle_pre_vote(request),
            _ => self.handle_request_vote(request),
        }
    }

    /// Responds to a vote request of the current term (paper §5.2, §5.4.1). Grants the vote if this peer has
    /// not voted for another candidate, knows no leader of this term, and the candidate's log is at least as
    /// up to date as its own. Granting restarts the election timer. A repeated request from the same
    /// candidate gets the same response.
    fn handle_request_vote(&mut self, request: &Message) {
        let candidate = request.from;
        let can_vote = self.vote == NONE && self.leader_id() == NONE;
        let last = LogId { term: request.log_term, index: request.index };
        let granted = (self.vote == candidate || can_vote) && self.log.is_up_to_date(last);
        if granted {
            self.vote = candidate;
            self.election_elapsed.0 = 0;
        }
        let mut response = message_to(candidate, MessageType::MsgRequestVoteResponse);
        response.reject = !granted;
        self.send(response);
    }

    /// Tells the sender whether this peer would vote for it in the requested term. Changes no state.
    fn handle_pre_vote(&mut self, request: &Message) {
        let last = LogId { term: request.log_term, index: request.index };
        let granted = request.term > self.term && self.log.is_up_to_date(last);
        let mut response = message_to(request.from, MessageType::MsgRequestPreVoteResponse);
        response.reject = !granted;
        response.from = self.config.id;
        // A granted pre-vote carries the requested term, and a rejection carries the current one.
        response.term = if granted { request.term } else { self.term };
        self.tell_commit(&mut response);
        self.outbox.push(response);
    }

    /// Dispatches a response to a vote request or a pre-vote request.
    pub(crate) fn handle_vote_response(&mut self, response: &Message) {
        self.commit_by_vote(response);
        let RoleState::Candidate(candidate) = &self.role else { return };
        let pre_vote = response.msg_type() == MessageType::MsgRequestPreVoteResponse;
        if candidate.pre_vote != pre_vote {
            return;
        }
        if pre_vote {
            self.count_pre_vote(response);
        } else {
            self.handle_request_vote_response(response);
        }
    }

    /// Counts one voter's response to the current campaign. Becomes the leader if a majority has granted its
    /// vote, and a follower if a majority is no longer possible. Otherwise keeps waiting.
    fn handle_request_vote_response(&mut self, answer: &Message) {
        match self.record_vote(answer.from, !answer.reject) {
            VoteResult::Won => self.become_leader(),
            VoteResult::Lost => self.become_follower(self.term, NONE),
            VoteResult::Pending => {}
        }
    }

    fn count_pre_vote(&mut self, response: &Message) {
        // A granted pre-vote for any term but the next one belongs to an earlier attempt.
        if !response.reject && response.term != self.term + 1 {
            return;
        }
        match self.record_vote(response.from, !response.reject) {
            VoteResult::Won => self.campaign(Bytes::new()),
            VoteResult::Lost => self.become_follower(self.term, NONE),
            VoteResult::Pending => {}
        }
    }

    /// Returns all voters except this peer.
    fn other_voters(&self) -> Vec<PeerId> {
        self.membership.voters().iter().copied().filter(|&voter| voter != self.config.id).collect()
    }

    /// Records a voter's response, and returns the state of the election. Only a voter's first response
    /// counts.
    fn record_vote(&mut self, voter: PeerId, granted: bool) -> VoteResult {
        let RoleState::Candidate(candidate) = &mut self.role else { return VoteResult::Pending };
        candidate.votes.entry(voter).or_insert(granted);
        quorum::vote_result(self.membership.voters(), &candidate.votes)
    }

    /// Steps down unless a quorum, including this leader, has been active since the previous check (thesis
    /// §6.2).
    pub(crate) fn check_quorum(&mut self) {
        let id = self.config.id;
        let membership = &self.membership;
        let Some(leader) = self.role.leader_mut() else { return };
        let mut active = 0;
        for (&peer, progress) in &mut leader.progress {
            if membership.is_voter(peer) && (peer == id || progress.recent_active) {
                active += 1;
            }
            progress.recent_active = false;
        }
        if active < membership.quorum() {
            self.become_follower(self.term, NONE);
        }
    }
}
