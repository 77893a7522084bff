//! The state that the connections and snapshot senders of one transport share.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use kv::service::SafePoint;
use kv::snap::SnapManager;
use proto::eraftpb::MessageType;
use proto::raft_serverpb::RaftMessage;
use raft::SnapshotStatus;
use tokio::runtime::Handle;

use super::inbox::RaftInbox;
use super::reach::FailureTracker;
use crate::config::ServerConfig;
use crate::metrics::Metrics;
use crate::resolver::Resolver;

/// Options of the transport.
#[derive(Clone, Debug)]
pub struct TransportConfig {
    /// The capacity of the queue of appends for one store, in bytes.
    pub queue_bytes_max: usize,
    /// The maximum backoff between connection attempts.
    pub reconnect_max: Duration,
    /// The size of a snapshot chunk, in bytes.
    pub chunk_bytes: usize,
    /// The maximum size of an encoded message, in bytes.
    pub message_bytes_max: usize,
}

impl From<&ServerConfig> for TransportConfig {
    fn from(config: &ServerConfig) -> TransportConfig {
        TransportConfig {
            queue_bytes_max: config.raft_queue_bytes_max,
            reconnect_max: Duration::from_millis(config.reconnect_ms_max),
            chunk_bytes: config.snapshot_chunk_bytes,
            message_bytes_max: config.request_bytes_max,
        }
    }
}

/// A class of messages that has its own queue and connection to each store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lane {
    /// Appends, which carry log entries and may be large.
    Bulk,
    /// All other messages, such as heartbeats and votes. They are small and sensitive to delay.
    Urgent,
}

impl Lane {
    pub(super) fn of(message: &RaftMessage) -> Lane {
        match message.message.as_ref().map(|message| message.msg_type()) {
            Some(MessageType::MsgAppend) => Lane::Bulk,
            _ => Lane::Urgent,
        }
    }
}

/// The state that all connections of a transport share.
pub(super) struct Shared {
    pub(super) cluster_id: u64,
    pub(super) config: TransportConfig,
    pub(super) resolver: Resolver,
    /// The store's GC safe point, which each outgoing stream announces.
    pub(super) safe_point: SafePoint,
    pub(super) metrics: Arc<Metrics>,
    pub(super) failures: FailureTracker,
    pub(super) store: OnceLock<AttachedStore>,
    /// The time in milliseconds for which this store's peers grant no vote after a message from a leader.
    /// Outgoing Raft streams announce this [vote delay](super::lease_gate).
    pub(super) vote_delay_ms: OnceLock<u64>,
    pub(super) runtime: Handle,
}

/// The transport's handles to the local raftstore: the inbox for Raft messages and delivery reports, and the
/// manager of snapshot files.
pub(super) struct AttachedStore {
    pub(super) inbox: Arc<dyn RaftInbox>,
    pub(super) snapshots: SnapManager,
}

impl Shared {
    /// Counts `message` as dropped in the metrics.
    ///
    /// If the message is an append, also tells Raft that the receiver is unreachable. Otherwise the leader
    /// would assume that the appended entries are still in flight. Other messages need no report, because
    /// Raft resends them by itself.
    pub(super) fn on_message_dropped(&self, message: &RaftMessage) {
        self.metrics.raft_dropped.add(1);
        let peer = (message.region_id, peer_of(message));
        if Lane::of(message) == Lane::Bulk
            && self.failures.should_report_unreachable(peer, Instant::now())
            && let Some(store) = self.store.get()
        {
            store.inbox.report_unreachable(peer.0, peer.1);
        }
    }

    pub(super) fn report_snapshot(&self, sent: &RaftMessage, status: SnapshotStatus) {
        if let Some(store) = self.store.get() {
            store.inbox.report_snapshot(sent.region_id, peer_of(sent), status);
        }
    }
}

pub(super) fn store_of(message: &RaftMessage) -> u64 {
    message.to_peer.map_or(0, |peer| peer.store_id)
}

pub(super) fn peer_of(message: &RaftMessage) -> u64 {
    message.to_peer.map_or(0, |peer| peer.id)
}
