//! Linearizable reads without a log entry (thesis §6.4).

use std::collections::BTreeSet;

use bytes::{Buf as _, Bytes};
use proto::eraftpb::{Entry, Message, MessageType};

use crate::config::ReadMode;
use crate::quorum;
use crate::raft::{Raft, message_to};
use crate::read_queue::PendingRead;
use crate::ready::ReadState;
use crate::storage::Storage;
use crate::types::{NONE, PeerId, Ticks};

impl<S: Storage> Raft<S> {
    /// Starts a read for this peer's caller. A follower forwards it to the leader. A read that cannot be
    /// started is dropped, and the caller must retry.
    pub(crate) fn read_index(&mut self, context: Bytes) {
        if self.is_leader() {
            self.start_read(self.config.id, context);
            return;
        }
        let leader = self.leader_id();
        if leader != NONE {
            let mut request = message_to(leader, MessageType::MsgReadIndex);
            request.entries = vec![Entry { data: context, ..Entry::default() }];
            self.send(request);
        }
    }

    /// Handles a read that a follower has forwarded. A peer that is not the leader drops it.
    pub(crate) fn handle_read_index(&mut self, mut request: Message) {
        if self.is_leader()
            && let Some(entry) = request.entries.pop()
        {
            self.start_read(request.from, entry.data);
        }
    }

    fn start_read(&mut self, from: PeerId, context: Bytes) {
        if !self.has_committed_own_entry() {
            // Earlier leaders may have committed entries beyond this leader's commit index.
            return;
        }
        let index = self.log.committed;
        if self.is_quorum(&BTreeSet::new()) || self.has_lease() {
            self.answer_read(from, context, index);
            return;
        }
        if let Some(leader) = self.role.leader_mut() {
            leader.reads.push(from, context, index);
        }
        self.bcast_heartbeat();
    }

    /// Returns whether `peers` and this peer together form a quorum.
    fn is_quorum(&self, peers: &BTreeSet<PeerId>) -> bool {
        let votes = peers.iter().copied().chain([self.config.id]).map(|peer| (peer, true)).collect();
        quorum::vote_result(self.membership.voters(), &votes) == quorum::VoteResult::Won
    }

    /// Returns whether the leader's lease is still valid. Its age in ticks must be strictly below its length,
    /// because the real age can be almost one tick more than the counted age.
    fn has_lease(&self) -> bool {
        self.lease_age().is_some_and(|age| age.0 < self.config.lease_ticks())
    }

    /// Returns the ticks since this leader sent the latest heartbeats that a quorum has acknowledged, or
    /// `None` if it has no lease. See [`RawNode::lease_age`](crate::RawNode::lease_age).
    pub(crate) fn lease_age(&self) -> Option<Ticks> {
        let leader = self.role.leader()?;
        // During a membership change, other peers may already hold elections with the new membership. During
        // a leader transfer, the transferee campaigns without waiting.
        let settled = leader.pending_conf_index <= self.log.applied && leader.transferee == NONE;
        let may_use_lease =
            self.config.read_mode == ReadMode::Lease && settled && self.has_committed_own_entry();
        may_use_lease.then(|| leader.lease.age(self.config.id, self.membership.voters()))?
    }

    /// Returns the bytes that the leader puts into the `context` field of a heartbeat. A follower copies them
    /// into its response, which tells the leader what the response confirms. The bytes hold:
    ///
    /// 1. If lease reads are enabled, the leader's current time, from which the response can extend the
    ///    lease.
    /// 2. The sequence number of the most recent read that waits for confirmation, if there is one.
    pub(crate) fn heartbeat_context(&self) -> Bytes {
        let Some(leader) = self.role.leader() else { return Bytes::new() };
        let read = leader.reads.last_round().unwrap_or_default();
        if self.config.read_mode == ReadMode::Quorum {
            return read;
        }
        [&leader.lease.stamp().to_be_bytes(), read.as_ref()].concat().into()
    }

    /// Handles the context of a heartbeat response. It extends the lease, and confirms the reads that were
    /// pending when the heartbeat was sent.
    pub(crate) fn on_heartbeat_context(&mut self, response: &Message) {
        let mut read = response.context.clone();
        let Some(leader) = self.role.leader_mut() else { return };
        if self.config.read_mode == ReadMode::Lease
            && let Some((stamp, _)) = response.context.split_first_chunk()
        {
            leader.lease.confirm(response.from, u32::from_be_bytes(*stamp));
            read.advance(stamp.len());
        }
        leader.reads.ack(response.from, &read);
        self.answer_confirmed_reads();
    }

    /// Responds to the pending reads that a quorum has confirmed. This runs after each heartbeat response,
    /// and after a membership change, which may have made the quorum smaller.
    pub(crate) fn answer_confirmed_reads(&mut self) {
        let Some(leader) = self.role.leader_mut() else { return };
        let mut reads = std::mem::take(&mut leader.reads);
        let confirmed = reads.take_confirmed(|acks| self.is_quorum(acks));
        if let Some(leader) = self.role.leader_mut() {
            leader.reads = reads;
        }
        for PendingRead { from, context, index, .. } in confirmed {
            self.answer_read(from, context, index);
        }
    }

    fn answer_read(&mut self, from: PeerId, context: Bytes, index: u64) {
        if from == self.config.id {
            self.read_states.push(ReadState { index, context });
            return;
        }
        let mut response = message_to(from, MessageType::MsgReadIndexResp);
        response.index = index;
        response.entries = vec![Entry { data: context, ..Entry::default() }];
        self.send(response);
    }

    /// Handles the leader's response to a read that this peer forwarded.
    pub(crate) fn handle_read_index_response(&mut self, mut response: Message) {
        if let Some(entry) = response.entries.pop() {
            self.read_states.push(ReadState { index: response.index, context: entry.data });
        }
    }
}
