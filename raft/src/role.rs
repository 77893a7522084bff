//! The roles of a peer. Each role owns its state, so that the state is dropped when the role changes.

use std::collections::BTreeMap;

use crate::budget::Held;
use crate::lease::Lease;
use crate::progress::Progress;
use crate::read_queue::ReadQueue;
use crate::status::Role;
use crate::types::{Index, NONE, PeerId};

/// A peer's role, together with the state of that role.
#[derive(Clone, Debug, Hash)]
pub enum RoleState {
    /// A peer that responds to leaders and candidates.
    Follower(Follower),
    /// A peer that is requesting votes or pre-votes.
    Candidate(Candidate),
    /// The peer that replicates its log to the others.
    Leader(Leader),
}

/// State of a follower.
#[derive(Clone, Debug, Default, Hash)]
pub struct Follower {
    /// The leader of the current term, or [`NONE`] until a message from it arrives.
    pub leader_id: PeerId,
}

/// State of a candidate.
#[derive(Clone, Debug, Default, Hash)]
pub struct Candidate {
    /// The responses received so far, by voter. True means that the vote was granted.
    pub votes: BTreeMap<PeerId, bool>,
    /// Whether this is a pre-vote campaign, which has not increased the term (thesis §9.6).
    pub pre_vote: bool,
}

/// State of a leader.
#[derive(Clone, Debug, Default, Hash)]
pub struct Leader {
    /// The replication progress of each member, including the leader.
    pub progress: BTreeMap<PeerId, Progress>,
    /// Whether entries have been proposed since appends were last sent.
    pub unsent: bool,
    /// The target of the leader transfer in progress, or [`NONE`]. Proposals are rejected during a transfer.
    pub transferee: PeerId,
    /// An index at or after the last membership change in the log. No further change is accepted until this
    /// index is applied.
    pub pending_conf_index: Index,
    /// The size in bytes of each uncommitted entry, and their total, for the limit on uncommitted data. It is
    /// `None` before the first proposal of the term.
    pub uncommitted: Option<Held>,
    /// The reads that wait for a quorum to confirm the leadership.
    pub reads: ReadQueue,
    /// The leader's lease. It is used only with [`ReadMode::Lease`](crate::ReadMode::Lease).
    pub lease: Lease,
}

impl Default for RoleState {
    fn default() -> RoleState {
        RoleState::Follower(Follower::default())
    }
}

impl RoleState {
    /// Returns whether the peer is a follower, pre-candidate, candidate or leader, as a plain enum value that
    /// carries no data.
    pub fn role(&self) -> Role {
        match self {
            RoleState::Follower(_) => Role::Follower,
            RoleState::Candidate(candidate) if candidate.pre_vote => Role::PreCandidate,
            RoleState::Candidate(_) => Role::Candidate,
            RoleState::Leader(_) => Role::Leader,
        }
    }

    /// Returns the leader state, if this peer is the leader.
    pub fn leader(&self) -> Option<&Leader> {
        match self {
            RoleState::Leader(leader) => Some(leader),
            RoleState::Follower(_) | RoleState::Candidate(_) => None,
        }
    }

    /// Returns the leader state mutably, if this peer is the leader.
    pub fn leader_mut(&mut self) -> Option<&mut Leader> {
        match self {
            RoleState::Leader(leader) => Some(leader),
            RoleState::Follower(_) | RoleState::Candidate(_) => None,
        }
    }

    /// Returns a follower's leader, or [`NONE`] for the other roles.
    pub fn followed(&self) -> PeerId {
        match self {
            RoleState::Follower(follower) => follower.leader_id,
            RoleState::Candidate(_) | RoleState::Leader(_) => NONE,
        }
    }
}
