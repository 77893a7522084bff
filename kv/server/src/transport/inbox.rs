//! The interface through which the transport delivers messages and reports to the raftstore.

use kv::raftstore::peer_message::{NoPeerMessage, PeerMessage};
use raft::SnapshotStatus;
use tonic::Status;

/// The raftstore as the network sees it.
pub trait RaftInbox: Send + Sync {
    /// Hands over a message from another store. Gives it back if there is no room for it now.
    fn deliver(&self, message: Box<PeerMessage>) -> Result<(), Box<PeerMessage>>;
    /// A message to this peer could not be delivered.
    fn report_unreachable(&self, region_id: u64, to_peer_id: u64);
    /// A store cannot be reached at all; told once for each attempt.
    fn report_store_unreachable(&self, store_id: u64);
    /// How sending a snapshot to this peer ended.
    fn report_snapshot(&self, region_id: u64, to_peer_id: u64, status: SnapshotStatus);
}

/// What a sender is told whose message is none for this store: `FailedPrecondition` if another store is meant, `InvalidArgument`
/// for what no store would send.
pub fn refusal(refused: &NoPeerMessage) -> Status {
    let why = refused.to_string();
    match refused {
        NoPeerMessage::OtherStore { .. } => Status::failed_precondition(why),
        NoPeerMessage::Incomplete(_) => Status::invalid_argument(why),
    }
}
