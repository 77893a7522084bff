//! Leader transfer: moving the leadership to a chosen peer, the transferee (thesis §3.10).

use proto::eraftpb::{Message, MessageType};

use crate::raft::{Raft, message_to};
use crate::storage::Storage;
use crate::types::{NONE, Ticks};

impl<S: Storage> Raft<S> {
    /// Handles a request to transfer the leadership to the peer `message.from`, the transferee.
    ///
    /// A follower forwards the request to its leader, if it knows one. The forwarded request still names the
    /// transferee, and carries the follower's term even if the local application made it without one.
    ///
    /// The leader stops accepting proposals, brings the transferee's log up to date, and then tells it to
    /// campaign. A request for another voter replaces the transfer in progress, and a request for the leader
    /// itself aborts it. Requests for the current transferee, for a learner or for a non-member are ignored.
    pub(crate) fn handle_transfer_leader(&mut self, mut message: Message) {
        let target = message.from;
        if !self.is_leader() {
            message.to = self.leader_id();
            message.term = self.term;
            if message.to != NONE {
                self.outbox.push(message);
            }
            return;
        }
        if !self.membership.is_voter(target) || target == self.transferee() {
            return;
        }
        self.abort_leader_transfer();
        if target == self.config.id {
            return;
        }
        // Restart the timer, so that the transfer gets one full election timeout.
        self.election_elapsed = Ticks(0);
        if let Some(leader) = self.role.leader_mut() {
            leader.transferee = target;
        }
        if !self.maybe_finish_transfer() {
            self.send_append(target);
        }
    }

    /// Sends `MsgTimeoutNow` to the transferee if its log is up to date, which it must be to win. Returns
    /// whether the message was sent.
    ///
    /// Proposals are still rejected afterwards, because they would put the transferee behind again. The
    /// transfer ends when the leader sees the new term, or when it is aborted. The transferee may act on the
    /// message much later, so the leader has no lease for the rest of the term.
    pub(crate) fn maybe_finish_transfer(&mut self) -> bool {
        let target = self.transferee();
        let caught_up = self.is_caught_up(target);
        if caught_up {
            self.send(message_to(target, MessageType::MsgTimeoutNow));
        }
        caught_up
    }

    /// Aborts the leader transfer, so that the leader accepts proposals again. This is called when the
    /// transferee is removed, and after an election timeout, so that a failed transferee cannot block the
    /// group.
    pub(crate) fn abort_leader_transfer(&mut self) {
        if let Some(leader) = self.role.leader_mut() {
            leader.transferee = NONE;
        }
    }

    /// Handles `MsgTimeoutNow` by campaigning immediately (`hup_for_transfer`). Voters respond to this
    /// campaign even if they have just heard from the leader, and it has no pre-vote. A peer that cannot be
    /// elected ignores the message.
    pub(crate) fn handle_timeout_now(&mut self, _message: &Message) {
        self.hup_for_transfer();
    }
}
