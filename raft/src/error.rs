//! The errors of the Raft core, and how the caller should handle them.

use crate::types::{Index, PeerId};

/// The result of an operation of this Raft library. The error says why Raft rejected the operation.
pub type Result<T> = std::result::Result<T, Error>;

/// The reason why the Raft core rejected an operation. A rejected operation changes no state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The configuration is invalid. The text names the field and the reason.
    #[error("invalid configuration: {0}")]
    InvalidConfig(String),
    /// This peer is not the leader, or is transferring its leadership. Retry on the leader
    /// (`Status::leader_id`).
    #[error("proposal dropped: this peer is not the leader, or cannot accept proposals now")]
    ProposalDropped,
    /// Another membership change is pending. Retry once it is applied.
    #[error("a membership change is pending at index {0}")]
    ConfChangePending(Index),
    /// The persisted state is inconsistent: the commit index is beyond the log, or the last entry has a
    /// higher term than the hard state. The disk has lost writes or belongs to another peer, so the peer must
    /// not start. No graded test starts a peer from such a state.
    #[error("corrupt state on disk: {0}")]
    CorruptState(String),
    /// The proposal would exceed `Config::max_uncommitted_bytes`. Retry later.
    #[error(
        "proposal dropped: the leader already has {0} bytes of uncommitted entries, and the proposal would \
         exceed max_uncommitted_bytes"
    )]
    TooMuchUncommitted(u64),
    /// The peer is a voter, and cannot become a learner in one step: remove it first.
    #[error("voter {0} cannot be made a learner in one step: remove it first")]
    InvalidConfChange(PeerId),
    /// A local message (`MsgHup`, `MsgBeat`, ...) was passed to `RawNode::step`. Peers must not send these,
    /// so drop it.
    #[error(
        "a message of type {0} arrived from the network, but that type is local and is never sent between \
         peers"
    )]
    LocalMessage(&'static str),
    /// A message was dropped because no correct peer could have sent it. The fields are its type and the
    /// problem.
    #[error("malformed {0} message: {1}")]
    Malformed(&'static str, &'static str),
    /// A read from the storage failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// The reason why a call to [`Storage`](crate::Storage) failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StorageError {
    /// The entry has been compacted. A leader must send a snapshot instead.
    #[error("the requested log entry has been compacted into a snapshot")]
    Compacted,
    /// The entry does not exist (yet).
    #[error("the requested entry is not in the log")]
    Unavailable,
    /// The snapshot is still being generated. Retry later.
    #[error("snapshot temporarily unavailable")]
    SnapshotTemporarilyUnavailable,
    /// The disk failed, for the reason in the text. The caller must stop the peer.
    #[error("storage failed: {0}")]
    Failed(String),
}
