//! The members of a group, and what a majority of its voters agrees on.

use std::collections::BTreeSet;

use proto::eraftpb::ConfState;

use crate::types::PeerId;

/// The voters and the learners of a group.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Members {
    voters: BTreeSet<PeerId>,
    learners: BTreeSet<PeerId>,
}

impl Members {
    pub fn new(state: &ConfState) -> Members {
        Members {
            voters: state.voters.iter().copied().collect(),
            learners: state.learners.iter().copied().collect(),
        }
    }

    pub fn conf_state(&self) -> ConfState {
        ConfState { voters: self.voters().collect(), learners: self.learners.iter().copied().collect() }
    }

    pub fn voters(&self) -> impl Iterator<Item = PeerId> {
        self.voters.iter().copied()
    }

    pub fn all(&self) -> impl Iterator<Item = PeerId> {
        self.voters.union(&self.learners).copied()
    }

    pub fn is_voter(&self, id: PeerId) -> bool {
        self.voters.contains(&id)
    }

    pub fn contains(&self, id: PeerId) -> bool {
        self.is_voter(id) || self.learners.contains(&id)
    }

    /// Returns whether `holds` is true for a majority of the voters.
    pub fn majority(&self, holds: impl Fn(PeerId) -> bool) -> bool {
        self.voters().filter(|id| holds(*id)).count() > self.voters.len() / 2
    }

    /// Returns the highest value that a majority of the voters has reached, or `None` without voters.
    pub fn reached_by_majority<T: Ord>(&self, value: impl Fn(PeerId) -> T) -> Option<T> {
        let mut values: Vec<T> = self.voters().map(value).collect();
        values.sort_unstable();
        values.into_iter().rev().nth(self.voters.len() / 2)
    }
}
