//! The membership change that a leader holds back until it knows that a quorum will be alive afterwards.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::disk_usage::DiskUsage;
use proto::metapb;

use crate::raftstore::msg::RaftCommand;

/// Prefix of the context of a probe heartbeat. It distinguishes probes from Raft's own heartbeats.
const CONTEXT_PREFIX: &[u8] = b"quorum probe ";

/// Returns whether a heartbeat context belongs to a probe, current or not.
pub fn is_probe_context(context: &[u8]) -> bool {
    context.starts_with(CONTEXT_PREFIX)
}

/// Returns a heartbeat context that is unique to the probe `number` of the leader of `term`.
pub fn probe_context(term: u64, number: u64) -> Bytes {
    [CONTEXT_PREFIX, &term.to_be_bytes(), &number.to_be_bytes()].concat().into()
}

/// A peer's state for [`crate::raftstore::operation::live_quorum`]. Volatile.
#[derive(Debug, Default)]
pub struct QuorumProbes {
    /// The probe in progress. There is at most one, as Raft allows one membership change at a time.
    pub(in crate::raftstore) pending: Option<Box<QuorumProbe>>,
    /// Number of probes that this peer has started.
    pub(in crate::raftstore) started: u64,
    /// Last log index after this peer last proposed a membership change.
    pub(in crate::raftstore) last_change_index: u64,
}

/// A membership change, and the responses that it has collected.
#[derive(Debug)]
pub struct QuorumProbe {
    /// The change, which is not proposed yet.
    pub(in crate::raftstore) command: RaftCommand,
    /// The region's voters after the change.
    pub(in crate::raftstore) voters: Vec<metapb::Peer>,
    /// The leader's term when the change arrived.
    pub(in crate::raftstore) term: u64,
    /// The leader's commit index when the change arrived. A voter counts only if it holds the log up to here.
    pub(in crate::raftstore) commit: u64,
    /// Context of the probe's heartbeats.
    pub(in crate::raftstore) context: Bytes,
    /// Base tick at which the change is rejected.
    pub(in crate::raftstore) deadline: u64,
    /// By Raft id: the base tick at which the peer was last sent a heartbeat.
    pub(in crate::raftstore) sent_at: BTreeMap<u64, u64>,
    /// By Raft id: the disk usage of each peer that has responded.
    pub(in crate::raftstore) responses: BTreeMap<u64, DiskUsage>,
}
