//! The voters and learners of a Raft group.

use std::collections::BTreeSet;

use proto::eraftpb::ConfState;

use crate::quorum;
use crate::types::PeerId;

/// The members of the group as of the last applied index. Elections and commits count its voters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Membership {
    voters: BTreeSet<PeerId>,
    /// The members that receive the log but do not count towards a quorum (thesis §4.2.1).
    learners: BTreeSet<PeerId>,
}

impl Membership {
    /// Builds the membership from its persisted form.
    pub fn from_conf_state(conf_state: &ConfState) -> Membership {
        Membership {
            voters: conf_state.voters.iter().copied().collect(),
            learners: conf_state.learners.iter().copied().collect(),
        }
    }

    /// Returns the voters and learners as a `ConfState`, the protobuf message in which a membership is
    /// persisted. The ids are in ascending order.
    pub fn to_conf_state(&self) -> ConfState {
        ConfState {
            voters: self.voters.iter().copied().collect(),
            learners: self.learners.iter().copied().collect(),
        }
    }

    /// Returns the voters.
    pub fn voters(&self) -> &BTreeSet<PeerId> {
        &self.voters
    }

    /// Returns all members, voters first.
    pub fn peers(&self) -> impl Iterator<Item = PeerId> + '_ {
        self.voters.iter().chain(&self.learners).copied()
    }

    /// Returns whether `peer` is a voter.
    pub fn is_voter(&self, peer: PeerId) -> bool {
        self.voters.contains(&peer)
    }

    /// Returns whether `peer` is a voter or a learner.
    pub fn contains(&self, peer: PeerId) -> bool {
        self.voters.contains(&peer) || self.learners.contains(&peer)
    }

    /// Returns the size of a majority of the voters.
    pub fn quorum(&self) -> usize {
        quorum::majority(self.voters.len())
    }

    /// Makes `peer` a voter; a learner is promoted.
    pub fn add_voter(&mut self, peer: PeerId) {
        self.learners.remove(&peer);
        self.voters.insert(peer);
    }

    /// Adds `peer` as a learner. A voter stays a voter, and must be removed before it can become a learner.
    pub fn add_learner(&mut self, peer: PeerId) {
        if !self.voters.contains(&peer) {
            self.learners.insert(peer);
        }
    }

    /// Removes `peer` from the group.
    pub fn remove(&mut self, peer: PeerId) {
        self.voters.remove(&peer);
        self.learners.remove(&peer);
    }
}
