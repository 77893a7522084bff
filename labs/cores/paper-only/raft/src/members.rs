//! The membership of a group.

use std::collections::BTreeSet;

use proto::eraftpb::ConfState;

use crate::types::PeerId;

/// The voters and learners of a group.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Members {
    pub(crate) voters: BTreeSet<PeerId>,
    learners: BTreeSet<PeerId>,
}

impl Members {
    pub(crate) fn new(state: &ConfState) -> Members {
        Members {
            voters: state.voters.iter().copied().collect(),
            learners: state.learners.iter().copied().collect(),
        }
    }

    pub(crate) fn conf_state(&self) -> ConfState {
        ConfState {
            voters: self.voters.iter().copied().collect(),
            learners: self.learners.iter().copied().collect(),
        }
    }

    /// Returns the voters and the learners, in ascending order.
    pub(crate) fn all(&self) -> impl Iterator<Item = PeerId> {
        self.voters.union(&self.learners).copied()
    }

    /// Returns the size of a majority of the voters.
    pub(crate) fn quorum(&self) -> usize {
        self.voters.len() / 2 + 1
    }
}
