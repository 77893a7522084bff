//! Handles the Raft and snapshot streams from other stores.

use std::sync::Arc;

use kv::raftstore::peer_message::PeerMessage;
use kv::service::SafePoint;
use kv::snap::SnapManager;
use proto::raft_serverpb::{Done, RaftMessage, SnapshotChunk, StoreIdent};
use tonic::{Request, Response, Status, Streaming};

use crate::metrics::Metrics;
use crate::stopping::Stopping;
use crate::transport::{ClusterGate, LeaseGate, RaftInbox, receive_snapshot, refusal, withhold_lease};

/// Receives Raft messages and snapshots from other stores.
pub struct RaftStreams {
    store_id: u64,
    gate: ClusterGate,
    leases: LeaseGate,
    inbox: Arc<dyn RaftInbox>,
    snapshots: SnapManager,
    safe_point: SafePoint,
    metrics: Arc<Metrics>,
    stopping: Stopping,
}

impl RaftStreams {
    /// Creates the endpoint at which the store `ident` receives streams from other stores. Until `stopping`
    /// fires, it passes Raft messages to `inbox` and snapshot files to `snapshots`, and advances `safe_point` to those
    /// of the senders.
    pub fn new(
        ident: StoreIdent,
        inbox: Arc<dyn RaftInbox>,
        snapshots: SnapManager,
        safe_point: SafePoint,
        metrics: Arc<Metrics>,
        stopping: Stopping,
    ) -> RaftStreams {
        let StoreIdent { cluster_id, store_id } = ident;
        let (gate, leases) = (ClusterGate::new(cluster_id), LeaseGate::default());
        RaftStreams { store_id, gate, leases, inbox, snapshots, safe_point, metrics, stopping }
    }

    /// Adds the lease safety check `gate` to this receiver of Raft streams.
    ///
    /// A leader's lease is safe only if its followers vote for no other candidate until the lease expires.
    /// `gate` checks that the sending store waits that long before it votes. If it does not, its heartbeat
    /// responses do not extend the leases of this store's leaders.
    pub(crate) fn with_lease_gate(self, gate: LeaseGate) -> RaftStreams {
        RaftStreams { leases: gate, ..self }
    }

    /// Receives Raft messages until the sender closes the stream. An invalid or misaddressed message closes
    /// the stream at once, because its sender is not a working store of this cluster or has the wrong
    /// address.
    ///
    /// A message for a region whose mailbox is full is dropped, as the network might drop it. All regions
    /// share the stream, so it must not block for one of them.
    ///
    /// # Errors
    /// `FailedPrecondition` for a stream of another cluster or a message for another store. `InvalidArgument`
    /// for a malformed message.
    pub(super) async fn raft(
        &self,
        stream: Request<Streaming<RaftMessage>>,
    ) -> Result<Response<Done>, Status> {
        tokio::select! {
            biased;
            status = self.closed() => Err(status),
            ended = self.receive_messages(stream) => ended.map(|()| Response::new(Done {})),
        }
    }

    async fn receive_messages(&self, stream: Request<Streaming<RaftMessage>>) -> Result<(), Status> {
        let mut lease_problem = self.leases.problem_of(&stream);
        let withholds_leases = lease_problem.is_some();
        let mut messages = self.admit(stream)?;
        while let Some(mut message) = messages.message().await? {
            if let Some(problem) = lease_problem.take() {
                let sender = message.from_peer.unwrap_or_default().store_id;
                log::warn!(
                    "heartbeat responses from store {sender} will not extend this store's leader leases, \
                     because {problem}"
                );
            }
            if let Some(message) = message.message.as_mut().filter(|_| withholds_leases) {
                withhold_lease(message);
            }
            self.deliver(message)?;
        }
        Ok(())
    }

    /// Checks the sender of `stream`, and adopts its GC safe point, because its messages may delete old versions.
    fn admit<S>(&self, stream: Request<S>) -> Result<S, Status> {
        let safe_point = rpc::streams::safe_point_of(&stream);
        self.gate.admit(stream).inspect(|_| self.safe_point.advance(safe_point))
    }

    fn deliver(&self, message: RaftMessage) -> Result<(), Status> {
        let message = PeerMessage::parse(message, self.store_id).map_err(|error| refusal(&error))?;
        self.metrics.raft_received.add(1);
        if self.inbox.deliver(Box::new(message)).is_err() {
            self.metrics.raft_dropped.add(1);
        }
        Ok(())
    }

    /// Receives one snapshot, and delivers its message once the file is persisted.
    ///
    /// # Errors
    /// `FailedPrecondition` for a stream of another cluster. `ResourceExhausted` if the region's mailbox is
    /// full. For other errors, see [`crate::transport::receive_snapshot`].
    pub(super) async fn snapshot(
        &self,
        stream: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<Done>, Status> {
        let chunks = self.admit(stream)?;
        let message = tokio::select! {
            biased;
            status = self.closed() => return Err(status),
            message = receive_snapshot(&self.snapshots, self.store_id, &self.metrics, chunks) => message?,
        };
        self.metrics.snapshots_received.add(1);
        self.inbox.deliver(Box::new(message)).map_err(|_| {
            self.metrics.raft_dropped.add(1);
            Status::resource_exhausted("cannot deliver the snapshot message: the region's mailbox is full")
        })?;
        Ok(Response::new(Done {}))
    }

    /// Waits until the store accepts no more messages, and returns the reason for the sender.
    async fn closed(&self) -> Status {
        self.stopping.wait().await;
        Status::unavailable(format!("store {} is stopping", self.store_id))
    }
}
