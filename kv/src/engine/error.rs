//! The errors of storage engines.

use std::path::PathBuf;

/// The result of an engine call.
pub type Result<T> = std::result::Result<T, Error>;

/// Advice for the administrator of a store whose data is corrupt. It is appended to error messages.
pub const AFTER_DAMAGE: &str = "to replace this store, keep its directory, and start a new store with an \
    empty one. In a cluster, the other stores replicate the data to it, and keep serving as long as they are a \
    majority. A standalone store needs its backup instead. docs/src/recover-store.md has the steps";

/// An engine error. All variants except [`Error::InvalidKey`] are fatal for the store.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The caller passed an empty or oversized key. Nothing was written, and the engine remains usable.
    #[error("invalid key of {bytes} bytes: keys are 1 to 65535 bytes long")]
    InvalidKey {
        /// The length of the key, in bytes.
        bytes: usize,
    },
    /// An I/O error from the operating system, or a file or link that an administrator must correct.
    #[error("{}{}", if .0.kind() == std::io::ErrorKind::InvalidInput { "" } else { "disk I/O error: " }, .0)]
    Io(#[from] std::io::Error),
    /// The disk is full.
    #[error("no space left for {}: free some disk space, then restart this store", .0.display())]
    Full(PathBuf),
    /// Another process has the directory open.
    #[error("{} is in use by another process: stop that process first, or give this store a directory of \
         its own", .0.display())]
    Locked(PathBuf),
    /// The directory contains unrelated files, or a database whose column families differ from those that the
    /// caller asked to open.
    #[error("{} is not a data directory of this storage engine: {what}; give this store a directory of its \
         own", .path.display())]
    Foreign {
        /// The path that was opened as an engine's directory.
        path: PathBuf,
        /// A description of what was found in the directory and does not belong there, such as unrelated
        /// files.
        what: String,
    },
    /// The directory was written by a newer version of this program.
    #[error(
        "{} has data format {found}, and this program knows formats up to {known}: use a newer release",
        .path.display()
    )]
    NewerFormat {
        /// The path of the engine's directory.
        path: PathBuf,
        /// The directory's format version.
        found: u32,
        /// The newest format version that this program supports.
        known: u32,
    },
    /// The data on disk is corrupt.
    #[error("{place} is corrupt: {what}; {AFTER_DAMAGE}")]
    Corrupt {
        /// The directory, database or key that is corrupt.
        place: String,
        /// A description of the corruption.
        what: String,
    },
    /// An earlier write or fsync failed, so the state on disk is unknown and the engine rejects all calls.
    #[error("the storage engine has stopped after an earlier failure")]
    Poisoned,
    /// Any other error that the database reports.
    #[error("database error: {0}")]
    Other(String),
}
