//! Read-only summaries of a peer's state, for callers and tests.

use crate::types::{Index, LogId, PeerId, Term};

/// The role of a peer (paper §5.1, figure 4).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// A peer that responds to leaders and candidates.
    #[default]
    Follower,
    /// A peer that asks whether it could win an election, without increasing its term (thesis §9.6).
    PreCandidate,
    /// A peer that is requesting votes.
    Candidate,
    /// The peer that replicates its log to all others.
    Leader,
}

/// A summary of one peer's state at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Status {
    /// The peer's id.
    pub id: PeerId,
    /// Current term.
    pub term: Term,
    /// Candidate voted for in `term`, or [`NONE`](crate::NONE).
    pub vote: PeerId,
    /// The peer's role.
    pub role: Role,
    /// Leader of `term`, or [`NONE`](crate::NONE) if not known.
    pub leader_id: PeerId,
    /// Highest index known to be committed.
    pub commit: Index,
    /// Highest index that the caller reported as applied.
    pub applied: Index,
    /// The first index of the log. Earlier entries have been compacted.
    pub first_index: Index,
    /// Last entry in the log, whether on disk or not.
    pub last: LogId,
    /// The target of the leader transfer in progress, or [`NONE`](crate::NONE).
    pub transferee: PeerId,
}

/// A summary of the leader's replication progress for one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ProgressStatus {
    /// The last index at which the peer's log is known to match the leader's.
    pub matched: Index,
    /// The index of the next entry to send to the peer.
    pub next: Index,
    /// The mode in which the leader sends to the peer.
    pub state: ProgressState,
    /// Whether the leader must wait before it sends the peer another append. It waits for the response to its
    /// one append in the `Probe` state, for a snapshot in flight, or at the limit on unacknowledged appends.
    pub paused: bool,
}

/// The mode in which a leader sends entries to a peer.
///
/// ```text
///               success                     next entry compacted
///     Probe ───────────────▶ Replicate ───────────────────────┐
///       ▲                        │                            ▼
///       │◀───────────────────────┘ rejected, unreachable   Snapshot
///       │◀────────────────────────────────────────────────────┘ arrived, failed
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ProgressState {
    /// The leader does not know where the logs match, and sends one append at a time until one succeeds.
    #[default]
    Probe,
    /// The peer is keeping up, and the leader pipelines appends without waiting for responses.
    Replicate,
    /// A snapshot is in flight. The leader sends no appends until it has arrived or failed.
    Snapshot,
}
