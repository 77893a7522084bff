//! Leader transfer and membership changes (thesis §3.10, §4.1, §4.2).

use proto::eraftpb::{ConfChange, ConfState, Message, MessageType::*};

use super::follower::Follower;
use super::{Raft, letter};
use crate::status::Role;
use crate::storage::Storage;
use crate::types::{Index, NONE, PeerId, Ticks};

impl<S: Storage> Raft<S> {
    /// Handles a request to transfer leadership to `heir`. Only the leader can start the transfer.
    pub(super) fn on_wish(&mut self, heir: PeerId) -> Vec<Message> {
        if self.role != Role::Leader {
            let passed_on = Message { from: heir, ..letter(self.leader, MsgTransferLeader) };
            return if self.leader == NONE { Vec::new() } else { vec![passed_on] };
        }
        if !self.group.voters.contains(&heir) || heir == self.heir {
            return Vec::new();
        }
        if heir == self.config.id {
            self.heir = NONE;
            return Vec::new();
        }
        self.heir = heir;
        self.clock.quiet = Ticks(0);
        let call = self.call_heir();
        if call.is_empty() { self.feed(heir, true) } else { call }
    }

    /// Sends `MsgTimeoutNow` to the target of the leader transfer, once that peer's log has caught up with
    /// the leader's.
    pub(super) fn call_heir(&self) -> Vec<Message> {
        let last = self.log.last().index;
        let is_ready = self.followers.get(&self.heir).is_some_and(|follower| follower.held == last);
        if is_ready { vec![letter(self.heir, MsgTimeoutNow)] } else { Vec::new() }
    }

    /// Requests a leader transfer to `heir`.
    pub(crate) fn transfer(&mut self, heir: PeerId) {
        let mail = self.on_wish(heir);
        self.post(mail);
    }

    /// Returns whether `peer` is a voter. It is used to reject a proposal that would turn a voter into a
    /// learner.
    pub(crate) fn is_voter(&self, peer: PeerId) -> bool {
        self.group.voters.contains(&peer)
    }

    /// Applies the membership change at `index`, and returns the resulting members.
    pub(crate) fn change(&mut self, index: Index, change: &ConfChange) -> ConfState {
        if index > self.changed && index >= self.log.first_index() {
            self.changed = index;
            self.group.change(change);
            if self.role == Role::Leader {
                let mail = self.lead_changed_group();
                self.post(mail);
            }
        }
        self.group.store()
    }

    fn lead_changed_group(&mut self) -> Vec<Message> {
        let members = self.group.others(self.config.id);
        self.followers.retain(|peer, _| members.contains(peer));
        let next = self.log.last().index + 1;
        for peer in members {
            self.followers.entry(peer).or_insert_with(|| Follower::new(next));
        }
        if !self.followers.contains_key(&self.heir) {
            self.heir = NONE;
        }
        // A smaller group has a smaller quorum, so more entries may be committed and more reads confirmed.
        self.count_copies();
        // A leader that has removed itself broadcasts the commit index before it steps down.
        let leaves = !self.group.has(self.config.id);
        let mut mail = self.feed_all(leaves);
        mail.extend(self.serve_confirmed());
        if leaves {
            self.become_role(self.term, Role::Follower, NONE);
        }
        mail
    }
}
