//! The errors that end a transaction.

use bytes::Bytes;
use proto::kvrpcpb::KeyError;

/// Why a transaction has ended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Another transaction was in the way. Nothing of this one has taken effect: begin anew.
    #[error("another transaction was in the way: {0}")]
    Conflict(String),
    /// The cluster does not answer. Nothing of this transaction has taken effect.
    #[error("no answer in time: {0}")]
    Timeout(String),
    /// The request itself is wrong. Nothing of this transaction has taken effect, and trying again does not help.
    #[error("refused: {0}")]
    Refused(String),
    /// The cluster does not answer, and nobody knows whether this transaction is committed.
    #[error("outcome unknown: {0}")]
    Unknown(String),
}

/// Result of a transaction, or of a step of it.
pub type Result<T> = std::result::Result<T, Error>;

/// Formats the error of a key for an [`Error`].
pub(super) fn describe(error: &KeyError) -> String {
    let name = |key: &Bytes| key.escape_ascii().to_string();
    match error {
        KeyError { locked: Some(lock), .. } => {
            format!("{} is locked by the transaction of {}", name(&lock.key), lock.lock_version)
        }
        KeyError { conflict: Some(conflict), .. } => format!(
            "{} was written by the transaction of {}, at {}",
            name(&conflict.key),
            conflict.conflict_ts,
            conflict.conflict_commit_ts
        ),
        KeyError { already_exist: Some(found), .. } => format!("{} is there already", name(&found.key)),
        KeyError { retryable, abort, .. } => format!("{retryable}{abort}"),
    }
}
