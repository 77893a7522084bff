//! The errors of generating, transferring and reading snapshot files.

use super::SnapKey;
use crate::engine;

/// The result of an operation on snapshot files.
pub type Result<T> = std::result::Result<T, Error>;

/// The reason why an operation on a snapshot file failed. Unless a variant says otherwise, the store keeps
/// running, and Raft requests another snapshot later.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file operation failed, for example because the disk is full.
    #[error("snapshot file {name}: {source}")]
    Io {
        /// Name of the file.
        name: String,
        /// The error from the operating system.
        source: std::io::Error,
    },
    /// The file is damaged or belongs to another snapshot. This is fatal if the region is already installing
    /// it, because the peer has then acknowledged data that it does not have.
    #[error("snapshot file {name} is corrupt: {what}")]
    Corrupt {
        /// Name of the file.
        name: String,
        /// A description of the damage.
        what: String,
    },
    /// The storage engine failed while the snapshot's data was read. This is fatal for the store.
    #[error("storage engine error: {0}")]
    Engine(#[from] engine::Error),
    /// The snapshot's file does not exist or has been deleted.
    #[error("the file for the snapshot of {0} is missing")]
    NotFound(SnapKey),
    /// The store rejects an incoming snapshot, and its transfer must be dropped. Either the store is
    /// installing a snapshot of the same region, or it is already receiving the same snapshot or a newer one.
    #[error(
        "rejected an incoming snapshot: this store is installing a snapshot of the same region, or is \
         already receiving the same or a newer one (the snapshot of {0} is in use or was superseded)"
    )]
    InUse(SnapKey),
    /// The store already runs the maximum number of concurrent snapshot transfers. The value is that number.
    /// Retry later.
    #[error("{0} snapshot transfers are already in progress, which is the limit: retry later")]
    TooMany(usize),
    /// The total size of all snapshot files would exceed its limit. Retry later.
    #[error("the snapshot files would take {bytes} bytes, but the limit is {max} bytes: retry later")]
    Full {
        /// The number of bytes that the store's snapshot files would take, including the rejected one.
        bytes: u64,
        /// The maximum number of bytes that all of the store's snapshot files may take together.
        max: u64,
    },
    /// The disk is too full to hold the snapshot both as a file and as installed data, and still have the
    /// space that the store must keep free. Retry later.
    #[error(
        "not enough disk space for a snapshot: {free} bytes are free, but {needed} bytes are needed for the \
         incoming snapshots and the space that the store must keep free"
    )]
    NoSpace {
        /// Bytes needed for all incoming snapshots, including the new one, plus the reserve.
        needed: u64,
        /// Free bytes on the disk.
        free: u64,
    },
    /// A snapshot message does not describe a valid snapshot, and must be dropped.
    #[error("malformed snapshot message: {0}")]
    Malformed(String),
}

impl Error {
    pub(super) fn io(name: &str) -> impl FnOnce(std::io::Error) -> Error + '_ {
        move |source| Error::Io { name: name.to_owned(), source }
    }

    pub(super) fn corrupt(name: &str, problem: impl Into<String>) -> Error {
        Error::Corrupt { name: name.to_owned(), what: problem.into() }
    }
}
