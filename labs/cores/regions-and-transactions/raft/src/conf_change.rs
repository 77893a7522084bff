//! Membership change, one peer at a time (thesis §4.1).
//!
//! If two memberships differ by one peer, any majority of one overlaps any majority of the other. Joint
//! consensus is therefore unnecessary, as long as only one change is pending at a time. A change takes effect
//! when it is applied.

use proto::eraftpb::{ConfChange, ConfChangeType, ConfState, Entry, EntryType};

use crate::error::{Error, Result};
use crate::raft::Raft;
use crate::storage::Storage;
use crate::types::{Index, NONE, PeerId};

impl<S: Storage> Raft<S> {
    /// Checks that the membership change among the proposed `entries` may be appended, and records the index
    /// that it will get.
    ///
    /// # Errors
    /// `ConfChangePending` if an earlier change is not yet applied on this peer, or if `entries` contains
    /// more than one change. Two concurrent changes could produce two disjoint majorities.
    pub(crate) fn admit_conf_change(&mut self, entries: &[Entry]) -> Result<()> {
        let Some(leader) = self.role.leader_mut() else { return Err(Error::ProposalDropped) };
        let mut pending = leader.pending_conf_index;
        for (index, entry) in (self.log.last_index() + 1..).zip(entries) {
            if entry.entry_type() == EntryType::EntryConfChange {
                if pending > self.log.applied {
                    return Err(Error::ConfChangePending(pending));
                }
                pending = index;
            }
        }
        leader.pending_conf_index = pending;
        Ok(())
    }

    /// Rejects a change that cannot be made in one step.
    ///
    /// # Errors
    /// `InvalidConfChange` for turning a voter into a learner. The voter must be removed first, and then
    /// added.
    pub(crate) fn check_conf_change(&self, change: &ConfChange) -> Result<()> {
        let demotes = change.change_type() == ConfChangeType::AddLearnerNode
            && self.membership.is_voter(change.node_id);
        if demotes { Err(Error::InvalidConfChange(change.node_id)) } else { Ok(()) }
    }

    /// Applies the membership change in the entry at `index`, unless it was already applied or a snapshot
    /// covers it. Returns the resulting membership.
    pub(crate) fn on_conf_change_applied(&mut self, index: Index, change: &ConfChange) -> ConfState {
        // An entry that a pending or installed snapshot covers is below the first index.
        if index <= self.conf_index || index < self.log.first_index() {
            return self.membership.to_conf_state();
        }
        self.conf_index = index;
        let conf_state = self.apply_conf_change(change);
        self.answer_confirmed_reads();
        conf_state
    }

    /// Updates the membership for an applied change, and returns the resulting membership.
    pub(crate) fn apply_conf_change(&mut self, change: &ConfChange) -> ConfState {
        let (peer, before) = (change.node_id, self.membership.clone());
        match change.change_type() {
            _ if peer == NONE => {}
            ConfChangeType::AddNode => self.membership.add_voter(peer),
            ConfChangeType::AddLearnerNode => self.membership.add_learner(peer),
            ConfChangeType::RemoveNode => self.membership.remove(peer),
        }
        if self.membership != before {
            self.on_member_changed(peer);
        }
        self.membership.to_conf_state()
    }

    /// Updates the state of this peer's role after `peer` was added, promoted or removed.
    fn on_member_changed(&mut self, peer: PeerId) {
        let is_removed = !self.membership.contains(peer);
        if is_removed && peer == self.id() {
            return self.leave_group();
        }
        let Some(leader) = self.role.leader_mut() else { return };
        if is_removed {
            leader.progress.remove(&peer);
            if leader.transferee == peer {
                self.abort_leader_transfer();
            }
        } else {
            self.track(peer);
        }
        if self.maybe_commit() {
            self.bcast_append();
        } else if !is_removed && !self.is_caught_up(peer) {
            self.send_append(peer);
        }
    }

    /// Steps down after this peer's own removal. A leader first announces its commit index.
    fn leave_group(&mut self) {
        for peer in self.other_members() {
            match self.progress(peer) {
                // Flow control would suppress an append, and no later message follows.
                Some(progress) if progress.paused => self.send_heartbeat(peer, self.heartbeat_context()),
                Some(_) => self.send_append(peer),
                None => {}
            }
        }
        self.become_follower(self.term, self.role.followed());
    }
}
