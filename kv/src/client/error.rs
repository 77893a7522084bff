//! The errors that end a transaction.

use bytes::Bytes;
use proto::kvrpcpb::KeyError;

/// The reason why a transaction failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The transaction conflicted with another one and had no effect. Restart it.
    #[error("conflict with another transaction: {0}")]
    Conflict(String),
    /// The cluster did not respond in time. The transaction had no effect.
    #[error("timed out: {0}")]
    Timeout(String),
    /// The cluster rejected a request as invalid. The transaction had no effect, and retrying will not help.
    #[error("the request was rejected: {0}")]
    Refused(String),
    /// The cluster did not respond to the commit, so the transaction may or may not be committed.
    #[error("the outcome of the request is unknown: {0}")]
    Unknown(String),
}

/// The result of a transaction, or of one of its steps.
pub type Result<T> = std::result::Result<T, Error>;

/// Turns a `KeyError` from a store's response into readable text, for use as the message of an [`Error`].
pub(super) fn describe(error: &KeyError) -> String {
    let name = |key: &Bytes| key.escape_ascii().to_string();
    match error {
        KeyError { locked: Some(lock), .. } => {
            format!(
                "key {} is locked by the transaction that started at timestamp {}",
                name(&lock.key),
                lock.lock_version
            )
        }
        KeyError { deadlock: Some(deadlock), .. } => format!(
            "deadlock: {} is locked by the transaction that started at {}, which is waiting for this one",
            name(&deadlock.lock_key),
            deadlock.lock_ts
        ),
        KeyError { conflict: Some(conflict), .. } => format!(
            "key {} was written by the transaction that started at timestamp {} and committed at timestamp \
             {}",
            name(&conflict.key),
            conflict.conflict_ts,
            conflict.conflict_commit_ts
        ),
        KeyError { already_exist: Some(found), .. } => format!("key {} already exists", name(&found.key)),
        KeyError { retryable, abort, .. } => format!("{retryable}{abort}"),
    }
}
