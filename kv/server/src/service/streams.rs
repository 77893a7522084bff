//! What other stores send.

use std::sync::Arc;

use kv::raftstore::peer_message::PeerMessage;
use kv::snap::SnapManager;
use proto::raft_serverpb::{Done, RaftMessage, SnapshotChunk, StoreIdent};
use rpc::streams::is_first_protocol;
use tonic::{Request, Response, Status, Streaming};

use crate::metrics::Metrics;
use crate::stopping::Stopping;
use crate::transport::{ClusterGate, FirstReleaseGate, RaftInbox, receive_snapshot_if, refusal, sender_of};

/// Takes messages and snapshots of other stores in.
pub struct RaftStreams {
    store_id: u64,
    gate: ClusterGate,
    /// Present if the cluster may still have stores of the first release.
    first_release: Option<FirstReleaseGate>,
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
        let gate = ClusterGate::new(cluster_id);
        RaftStreams { store_id, gate, first_release: None, inbox, snapshots, metrics, stopping }
    }

    /// Also accepts streams without a cluster id, if there is a `gate` and it verifies their sender.
    pub fn with_first_release(self, gate: Option<FirstReleaseGate>) -> RaftStreams {
        RaftStreams { first_release: gate, ..self }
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
        tokio::select! {
            ended = self.receive_messages(stream) => ended.map(|()| Response::new(Done {})),
            () = self.stopping.wait() => Err(self.stops()),
        }
    }

    async fn receive_messages(&self, stream: Request<Streaming<RaftMessage>>) -> Result<(), Status> {
        if let Some(gate) = self.first_release_gate(&stream) {
            let from = sender_of(&stream);
            let verified = gate.verify(stream.into_inner()).await;
            let mut messages = verified.inspect_err(|rejection| self.gate.log_rejection(from, rejection))?;
            while let Some(message) = messages.message().await? {
                self.deliver(message)?;
            }
        } else {
            let mut messages = self.gate.admit(stream)?;
            while let Some(message) = messages.message().await? {
                self.deliver(message)?;
            }
        }
        Ok(())
    }

    fn deliver(&self, message: RaftMessage) -> Result<(), Status> {
        let message = PeerMessage::parse(message, self.store_id).map_err(|refused| refusal(&refused))?;
        self.metrics.raft_received.add(1);
        if self.inbox.deliver(Box::new(message)).is_err() {
            self.metrics.raft_dropped.add(1);
        }
        Ok(())
    }

    fn first_release_gate<S>(&self, stream: &Request<S>) -> Option<&FirstReleaseGate> {
        self.first_release.as_ref().filter(|_| is_first_protocol(stream))
    }

    /// Takes one snapshot, and delivers its message once the file is safe.
    ///
    /// # Errors
    /// `FailedPrecondition` for a stream of another cluster; `ResourceExhausted` if the region has no room for the message;
    /// otherwise see [`crate::transport::receive_snapshot`].
    pub(super) async fn snapshot(
        &self,
        stream: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<Done>, Status> {
        let first_release = self.first_release_gate(&stream);
        let chunks = if first_release.is_some() { stream.into_inner() } else { self.gate.admit(stream)? };
        let admit = |sender| first_release.map_or(Ok(()), |gate| gate.admit_snapshot(sender));
        let message = tokio::select! {
            message = receive_snapshot_if(&self.snapshots, self.store_id, &self.metrics, chunks, admit) => message?,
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
