//! Group membership and quorum calculations.

use std::collections::BTreeSet;

use proto::eraftpb::{ConfChange, ConfChangeType, ConfState};

use crate::types::{Index, NONE, PeerId};

/// The voters and learners of a Raft group.
#[derive(Clone, Debug, Hash)]
pub struct Group {
    pub voters: BTreeSet<PeerId>,
    pub learners: BTreeSet<PeerId>,
}

impl Group {
    pub fn from_conf_state(stored: &ConfState) -> Group {
        Group {
            voters: stored.voters.iter().copied().collect(),
            learners: stored.learners.iter().copied().collect(),
        }
    }

    pub fn to_conf_state(&self) -> ConfState {
        ConfState {
            voters: self.voters.iter().copied().collect(),
            learners: self.learners.iter().copied().collect(),
        }
    }

    pub fn has(&self, peer: PeerId) -> bool {
        self.voters.contains(&peer) || self.learners.contains(&peer)
    }

    /// Returns all members except `excluded`.
    pub fn others(&self, excluded: PeerId) -> Vec<PeerId> {
        self.voters.union(&self.learners).copied().filter(|&peer| peer != excluded).collect()
    }

    /// Returns whether `is_true` holds for a majority of the voters.
    pub fn has_majority(&self, is_true: impl Fn(PeerId) -> bool) -> bool {
        2 * self.voters.iter().filter(|&&peer| is_true(peer)).count() > self.voters.len()
    }

    /// Returns the highest index that a majority of the voters has reached. `index_of` returns the index of
    /// one voter.
    pub fn quorum_index(&self, index_of: impl Fn(PeerId) -> Index) -> Index {
        let numbers = self.voters.iter().map(|&peer| index_of(peer));
        numbers
            .clone()
            .filter(|&number| self.has_majority(|peer| index_of(peer) >= number))
            .max()
            .unwrap_or(0)
    }

    pub fn change(&mut self, change: &ConfChange) {
        let peer = change.node_id;
        match change.change_type() {
            _ if peer == NONE => {}
            ConfChangeType::AddNode => {
                self.learners.remove(&peer);
                self.voters.insert(peer);
            }
            ConfChangeType::AddLearnerNode if self.voters.contains(&peer) => {}
            ConfChangeType::AddLearnerNode => drop(self.learners.insert(peer)),
            ConfChangeType::RemoveNode => {
                self.voters.remove(&peer);
                self.learners.remove(&peer);
            }
        }
    }
}
