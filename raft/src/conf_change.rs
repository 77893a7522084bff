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
        let is_change = |entry: &Entry| entry.entry_type() == EntryType::EntryConfChange;
        let applied = self.log.applied;
        let last = self.log.last_index();
        let Some(leader) = self.role.leader_mut() else { return Err(Error::ProposalDropped) };
        let first = entries.iter().position(is_change);
        let is_only_change = entries.iter().filter(|entry| is_change(entry)).count() == 1;
        match first {
            Some(position) if leader.pending_conf_index <= applied && is_only_change => {
                leader.pending_conf_index = last + 1 + position as u64;
                Ok(())
            }
            _ => Err(Error::ConfChangePending(leader.pending_conf_index)),
        }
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
        let peer = change.node_id;
        if peer != NONE {
            match change.change_type() {
                ConfChangeType::AddNode => self.add_node(peer),
                ConfChangeType::AddLearnerNode => self.add_learner(peer),
                ConfChangeType::RemoveNode => self.remove_node(peer),
            }
        }
        self.check();
        self.membership.to_conf_state()
    }

    /// Makes `peer` a voter. If `peer` is already a member, the leader keeps its record of how far that
    /// peer's log is replicated. When a learner is promoted, the entries that it holds count towards the
    /// quorum immediately, so the commit index may advance.
    fn add_node(&mut self, peer: PeerId) {
        self.membership.add_voter(peer);
        self.track(peer);
        if self.maybe_commit() {
            self.bcast_append();
        }
    }

    fn add_learner(&mut self, peer: PeerId) {
        self.membership.add_learner(peer);
        self.track(peer);
    }

    /// Removes `peer` from the membership. A leader also drops its progress, aborts a transfer to it, and
    /// commits any entries that a majority of the smaller group has. A leader that removes itself sends its
    /// commit index to the others, and steps down (thesis §4.2.2).
    fn remove_node(&mut self, peer: PeerId) {
        self.membership.remove(peer);
        let Some(leader) = self.role.leader_mut() else { return };
        leader.progress.remove(&peer);
        if leader.transferee == peer {
            self.abort_leader_transfer();
        }
        if self.maybe_commit() || peer == self.config.id {
            self.bcast_append();
        }
        if peer == self.config.id {
            self.become_follower(self.term, NONE);
        }
    }
}
