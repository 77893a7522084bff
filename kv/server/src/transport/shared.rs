//! The state that the connections and snapshot senders of one transport share.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use kv::snap::SnapManager;
use proto::eraftpb::MessageType;
use proto::raft_serverpb::RaftMessage;
use raft::SnapshotStatus;
use tokio::runtime::Handle;

use super::inbox::RaftInbox;
use super::reach::Reach;
use crate::config::ServerConfig;
use crate::metrics::Metrics;
use crate::resolver::Resolver;

/// Options of the transport.
#[derive(Clone, Debug)]
pub struct TransportConfig {
    /// Entries that may wait for one store, in bytes.
    pub queue_bytes_max: usize,
    /// Longest wait between attempts to connect.
    pub reconnect_max: Duration,
    /// Length of a piece of a snapshot.
    pub chunk_bytes: usize,
    /// Longest message.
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

/// What is sent apart from each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lane {
    /// Entries.
    Bulk,
    /// Everything else: small, and sometimes in a hurry.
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

/// What all connections use.
pub(super) struct Shared {
    pub(super) cluster_id: u64,
    pub(super) config: TransportConfig,
    pub(super) resolver: Resolver,
    pub(super) metrics: Arc<Metrics>,
    pub(super) reach: Reach,
    pub(super) store: OnceLock<Attached>,
    pub(super) runtime: Handle,
}

/// The store behind the transport.
pub(super) struct Attached {
    pub(super) inbox: Arc<dyn RaftInbox>,
    pub(super) snapshots: SnapManager,
}

impl Shared {
    /// A message will not arrive. Raft hears of lost entries, which it takes to be on their way; the rest it repeats anyway.
    pub(super) fn lose(&self, lost: &RaftMessage) {
        self.metrics.raft_dropped.add(1);
        let peer = (lost.region_id, peer_of(lost));
        if Lane::of(lost) == Lane::Bulk
            && self.reach.is_to_be_reported(peer, Instant::now())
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
