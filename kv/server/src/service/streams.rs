//! What other stores send.

use std::sync::Arc;

use kv::raftstore::peer_message::PeerMessage;
use kv::snap::SnapManager;
use proto::raft_serverpb::{Done, RaftMessage, SnapshotChunk, StoreIdent};
use tonic::{Request, Response, Status, Streaming};

use crate::metrics::Metrics;
use crate::stopping::Stopping;
use crate::transport::{ClusterGate, RaftInbox, receive_snapshot, refusal};

/// Takes messages and snapshots of other stores in.
pub struct RaftStreams {
    store_id: u64,
    gate: ClusterGate,
    inbox: Arc<dyn RaftInbox>,
    snapshots: SnapManager,
    metrics: Arc<Metrics>,
    stopping: Stopping,
}

impl RaftStreams {
    /// Streams into `inbox` and `snapshots`, for the store `ident`, until `stopping` says so.
    pub fn new(
        ident: StoreIdent,
        inbox: Arc<dyn RaftInbox>,
        snapshots: SnapManager,
        metrics: Arc<Metrics>,
        stopping: Stopping,
    ) -> RaftStreams {
        let StoreIdent { cluster_id, store_id } = ident;
        RaftStreams { store_id, gate: ClusterGate::new(cluster_id), inbox, snapshots, metrics, stopping }
    }

    /// Takes messages until the sender ends the stream. One that makes no sense ends it at once: whoever sent that is not a
    /// store of ours, or not one for us.
    ///
    /// A region whose mailbox is full loses the message, as in the network: the stream is that of all regions, and waits for
    /// none.
    ///
    /// # Errors
    /// `FailedPrecondition` for a stream of another cluster, or a message for another store; `InvalidArgument` for one that makes no
    /// sense.
    pub(super) async fn raft(
        &self,
        stream: Request<Streaming<RaftMessage>>,
    ) -> Result<Response<Done>, Status> {
        let mut messages = self.gate.admit(stream)?;
        let mut stopping = std::pin::pin!(self.stopping.wait());
        loop {
            let message = tokio::select! {
                message = messages.message() => message?,
                () = &mut stopping => return Err(self.stops()),
            };
            let Some(message) = message else { return Ok(Response::new(Done {})) };
            let message = PeerMessage::parse(message, self.store_id).map_err(|refused| refusal(&refused))?;
            self.metrics.raft_received.add(1);
            if self.inbox.deliver(Box::new(message)).is_err() {
                self.metrics.raft_dropped.add(1);
            }
        }
    }

    /// Takes one snapshot, and delivers its message once the file is safe.
    ///
    /// # Errors
    /// `FailedPrecondition` for a stream of another cluster; `ResourceExhausted` if the region has no room for the message;
    /// otherwise see [`receive_snapshot`].
    pub(super) async fn snapshot(
        &self,
        stream: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<Done>, Status> {
        let chunks = self.gate.admit(stream)?;
        let message = tokio::select! {
            message = receive_snapshot(&self.snapshots, self.store_id, &self.metrics, chunks) => message?,
            () = self.stopping.wait() => return Err(self.stops()),
        };
        self.metrics.snapshots_received.add(1);
        self.inbox.deliver(Box::new(message)).map_err(|_| {
            self.metrics.raft_dropped.add(1);
            Status::resource_exhausted("the region has too many messages waiting")
        })?;
        Ok(Response::new(Done {}))
    }

    fn stops(&self) -> Status {
        Status::unavailable(format!("store {} stops", self.store_id))
    }
}
