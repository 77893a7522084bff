//! The state of a leader's health checks, called *probes*.
//!
//! Before a leader changes the membership or transfers leadership, it sends heartbeats to test that the peers
//! involved are alive. The types in this module hold the waiting request and the responses so far.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::disk_usage::DiskUsage;
use proto::metapb;

use crate::raftstore::msg::RaftCommand;

/// Prefix of the context of a *probe*: a heartbeat with which the leader checks that a peer is alive. It
/// distinguishes probes from Raft's own heartbeats.
const CONTEXT_PREFIX: &[u8] = b"quorum probe ";
/// Prefix of the context of a heartbeat that checks the target of a leader transfer. It starts with
/// [`CONTEXT_PREFIX`].
const TRANSFER_PREFIX: &[u8] = b"quorum probe for transfer ";

/// Returns whether `context` marks a heartbeat as a *probe*, with which a leader checks that a peer is alive
/// before a membership change or a leader transfer. Outdated probes are recognized too.
pub fn is_probe_context(context: &[u8]) -> bool {
    context.starts_with(CONTEXT_PREFIX)
}

/// Returns a unique tag for the heartbeats with which a leader tests, before a membership change, that the
/// voters are alive. The tag goes into the heartbeat's `context` field, and followers echo it. It is built
/// from the leader's `term` and the test's sequence `number`.
pub fn probe_context(term: u64, number: u64) -> Bytes {
    [CONTEXT_PREFIX, &term.to_be_bytes(), &number.to_be_bytes()].concat().into()
}

/// Returns whether a heartbeat's `context` field marks it as a test before a leader transfer. The leader
/// sends such heartbeats to find out whether the intended new leader is alive and ready.
pub(in crate::raftstore) fn is_transfer_context(context: &[u8]) -> bool {
    context.starts_with(TRANSFER_PREFIX)
}

/// Returns a unique tag for the heartbeats with which a leader tests, before a leader transfer, that the
/// intended new leader is alive. The tag goes into the heartbeat's `context` field, and followers echo it. It
/// is built from the leader's `term` and the test's sequence `number`.
pub(in crate::raftstore) fn transfer_context(term: u64, number: u64) -> Bytes {
    [TRANSFER_PREFIX, &term.to_be_bytes(), &number.to_be_bytes()].concat().into()
}

/// A peer's state for *probes*, the heartbeats with which a leader checks that peers are alive before a
/// membership change ([`crate::raftstore::operation::live_quorum`]) and before a leader transfer
/// ([`crate::raftstore::operation::live_target`]). Not persisted.
#[derive(Debug, Default)]
pub struct QuorumProbes {
    /// The membership change that waits until enough voters have responded to a heartbeat. There is at most
    /// one, as Raft allows one membership change at a time.
    pub(in crate::raftstore) pending: Option<Box<QuorumProbe>>,
    /// Number of times that this peer has started to check whether other peers are alive. It makes the
    /// heartbeat context of each check unique.
    pub(in crate::raftstore) started: u64,
    /// The log index of the latest membership change that this peer proposed.
    pub(in crate::raftstore) last_change_index: u64,
    /// The leader transfer that waits until its target has shown that it is alive and up to date, if any.
    pub(in crate::raftstore) transfer: Option<Box<TransferProbe>>,
    /// The two latest periodic samples of this peer's commit index, the older one first. If the peer has not
    /// yet applied its log up to the older sample, it lags too far to be the target of a leader transfer.
    pub(in crate::raftstore) commits: [u64; 2],
}

impl QuorumProbes {
    /// Returns whether a membership change or a leader transfer is waiting for heartbeat responses.
    pub(in crate::raftstore) fn is_waiting(&self) -> bool {
        self.pending.is_some() || self.transfer.is_some()
    }
}

/// A membership change that the leader holds back until a quorum of the new voters has responded to a
/// heartbeat, with the responses so far.
#[derive(Debug)]
pub struct QuorumProbe {
    /// The membership change command, which is not proposed yet.
    pub(in crate::raftstore) command: RaftCommand,
    /// The region's voters after the change.
    pub(in crate::raftstore) voters: Vec<metapb::Peer>,
    /// The leader's term when the membership change was requested.
    pub(in crate::raftstore) term: u64,
    /// The leader's commit index when the membership change was requested. The change waits for responses
    /// from a majority of the new voters, and a voter counts only if it has the log up to this index.
    pub(in crate::raftstore) commit: u64,
    /// The unique tag in the heartbeats that test whether the voters are alive before this membership change.
    /// Followers echo the tag, so the leader can tell their responses from older ones.
    pub(in crate::raftstore) context: Bytes,
    /// The time at which the leader rejects the membership change if a majority of the new voters has not
    /// responded to a heartbeat by then. The time is in ticks of the leader's clock.
    pub(in crate::raftstore) deadline: u64,
    /// For each peer's Raft id, the time at which the leader last sent it a heartbeat to check that it is
    /// alive. The time is in ticks of the leader's clock.
    pub(in crate::raftstore) sent_at: BTreeMap<u64, u64>,
    /// The disk usage that each responding peer has reported, by Raft id.
    pub(in crate::raftstore) responses: BTreeMap<u64, DiskUsage>,
}

/// A leader transfer that is held back until a target has shown that it is alive, is up to date and has free
/// disk space.
#[derive(Debug)]
pub(in crate::raftstore) struct TransferProbe {
    /// The command that asked for the leader transfer. It is `None` if the leader started the transfer on its
    /// own, because its store is shutting down.
    pub command: Option<RaftCommand>,
    /// The voters that are candidates for the leadership transfer.
    pub targets: Vec<metapb::Peer>,
    /// The leader's term when the transfer was requested.
    pub term: u64,
    /// The time after which the leader gives up the leader transfer, if no target has shown that it is alive
    /// and up to date. The time is in ticks of the leader's clock.
    pub deadline: u64,
    /// The leader's current round of heartbeats to all other voters. The responses show whether one of the
    /// `targets` is ready to take over.
    pub attempt: Attempt,
}

/// One attempt of a leader to check the target of a leader transfer. Within a short time, the target must
/// respond to a heartbeat and catch up with the leader's commit index.
#[derive(Debug, Default)]
pub(in crate::raftstore) struct Attempt {
    /// The log index that the target of a leader transfer must reach before the transfer may start. It is the
    /// leader's commit index at the time when it began to wait for the target.
    pub commit: u64,
    /// A unique tag in the heartbeats that test whether the target of a leader transfer is alive. Responses
    /// echo the tag, so that the leader can tell them from responses to older heartbeats.
    pub context: Bytes,
    /// The time by which a target of the leader transfer must have responded to a heartbeat and caught up, in
    /// ticks of the leader's clock. After that, the leader retries or gives up.
    pub ends_at: u64,
    /// The tick at which the leader last sent heartbeats to the other voters before a transfer, or `None`
    /// before the first ones. The leader repeats unanswered heartbeats at most once per tick.
    pub sent_at: Option<u64>,
    /// The voters that have responded to the heartbeats which the leader sent to prepare a leader transfer.
    /// Maps each voter's Raft id to the disk usage that it reported.
    pub responses: BTreeMap<u64, DiskUsage>,
}
