//! The interface through which the transport delivers messages and reports to the raftstore.

use kv::raftstore::peer_message::{InvalidPeerMessage, PeerMessage};
use raft::SnapshotStatus;
use tonic::Status;

/// The raftstore's interface for incoming messages and delivery reports.
pub trait RaftInbox: Send + Sync {
    /// Delivers a message from another store. Returns the message if the peer's mailbox is full.
    fn deliver(&self, message: Box<PeerMessage>) -> Result<(), Box<PeerMessage>>;
    /// Reports that a message to the peer `to_peer_id` could not be delivered.
    fn report_unreachable(&self, region_id: u64, to_peer_id: u64);
    /// Reports that a whole store is unreachable. Called once per failed connection.
    fn report_store_unreachable(&self, store_id: u64);
    /// Reports whether a snapshot was sent successfully to the peer `to_peer_id`.
    fn report_snapshot(&self, region_id: u64, to_peer_id: u64, status: SnapshotStatus);
}

/// Returns the gRPC status for a rejected Raft message: `FailedPrecondition` if it is addressed to another
/// store, and `InvalidArgument` if it is malformed.
pub fn refusal(error: &InvalidPeerMessage) -> Status {
    let reason = error.to_string();
    match error {
        InvalidPeerMessage::OtherStore { .. } => Status::failed_precondition(reason),
        InvalidPeerMessage::Incomplete(_) => Status::invalid_argument(reason),
    }
}
