//! Leader transfer and membership changes (thesis §3.10, §4.1, §4.2).

use proto::eraftpb::{ConfChange, ConfState, Message, MessageType::*};

use super::progress::Follower;
use super::{Raft, new_message};
use crate::status::Role;
use crate::storage::Storage;
use crate::types::{Index, NONE, PeerId, Ticks};

impl<S: Storage> Raft<S> {
    /// Handles a request to transfer leadership to `transferee`. Only the leader can start the transfer.
    pub(super) fn on_transfer_request(&mut self, transferee: PeerId) -> Vec<Message> {
        if self.role != Role::Leader {
            let forwarded = Message { from: transferee, ..new_message(self.leader, MsgTransferLeader) };
            return if self.leader == NONE { Vec::new() } else { vec![forwarded] };
        }
        if !self.group.voters.contains(&transferee) || transferee == self.transferee {
            return Vec::new();
        }
        if transferee == self.config.id {
            self.transferee = NONE;
            return Vec::new();
        }
        self.transferee = transferee;
        self.clock.election_elapsed = Ticks(0);
        let timeout_now = self.maybe_send_timeout_now();
        if timeout_now.is_empty() { self.send_appends(transferee, true) } else { timeout_now }
    }

    /// Sends `MsgTimeoutNow` to the target of the leader transfer, once that peer's log has caught up with
    /// the leader's.
    pub(super) fn maybe_send_timeout_now(&self) -> Vec<Message> {
        let last = self.log.last().index;
        let is_ready = self.followers.get(&self.transferee).is_some_and(|follower| follower.matched == last);
        if is_ready { vec![new_message(self.transferee, MsgTimeoutNow)] } else { Vec::new() }
    }

    /// Requests a leader transfer to `transferee`.
    pub(crate) fn transfer(&mut self, transferee: PeerId) {
        let messages = self.on_transfer_request(transferee);
        self.enqueue(messages);
    }

    /// Returns whether `peer` is a voter. It is used to reject a proposal that would turn a voter into a
    /// learner.
    pub(crate) fn is_voter(&self, peer: PeerId) -> bool {
        self.group.voters.contains(&peer)
    }

    /// Applies the membership change at `index`, and returns the resulting members.
    pub(crate) fn change(&mut self, index: Index, change: &ConfChange) -> ConfState {
        if index > self.applied_change_index && index >= self.log.first_index() {
            self.applied_change_index = index;
            self.group.change(change);
            if self.role == Role::Leader {
                let messages = self.on_membership_changed();
                self.enqueue(messages);
            }
        }
        self.group.to_conf_state()
    }

    fn on_membership_changed(&mut self) -> Vec<Message> {
        let members = self.group.others(self.config.id);
        self.followers.retain(|peer, _| members.contains(peer));
        let next = self.log.last().index + 1;
        for peer in members {
            self.followers.entry(peer).or_insert_with(|| Follower::new(next));
        }
        if !self.followers.contains_key(&self.transferee) {
            self.transferee = NONE;
        }
        // A smaller group has a smaller quorum, so more entries may be committed and more reads confirmed.
        self.advance_commit();
        // A leader that has removed itself broadcasts the commit index before it steps down.
        let is_removed = !self.group.has(self.config.id);
        let mut messages = self.broadcast_appends(is_removed);
        messages.extend(self.release_confirmed_reads());
        if is_removed {
            self.become_role(self.term, Role::Follower, NONE);
        }
        messages
    }
}
