//! The errors of transaction commands.

use bytes::Bytes;
use proto::kvrpcpb::{AlreadyExist, KeyError, TxnNotFound};

use crate::engine;
use crate::storage;

/// The reason why a transaction command failed. The constructors [`Error::locked`] and [`Error::conflict`]
/// are in `mvcc/conflict.rs`.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Error {
    /// An error of the storage layer, unrelated to the state of the transaction.
    #[error(transparent)]
    Storage(#[from] storage::Error),
    /// An error about one key, such as a lock or a write conflict. It is returned to the client in the
    /// response.
    #[error("{0:?}")]
    Key(Box<KeyError>),
}

/// The result of a transaction command.
pub type Result<T> = std::result::Result<T, Error>;

impl From<engine::Error> for Error {
    fn from(error: engine::Error) -> Error {
        Error::Storage(error.into())
    }
}

impl Error {
    /// Returns the error for an insert of a `key` that already has a value.
    pub fn already_exists(key: &[u8]) -> Error {
        let already_exist = AlreadyExist { key: Bytes::copy_from_slice(key) };
        Error::of(KeyError { already_exist: Some(already_exist), ..KeyError::default() })
    }

    /// Returns the error for a transaction `start_ts` that has neither a lock nor a write record on its
    /// primary key. Its prewrite may still be in flight.
    pub fn not_found(primary: &[u8], start_ts: u64) -> Error {
        let txn_not_found = TxnNotFound { start_ts, primary_key: Bytes::copy_from_slice(primary) };
        Error::of(KeyError { txn_not_found: Some(txn_not_found), ..KeyError::default() })
    }

    /// Returns a retryable error: something that the transaction needs, such as its lock, is missing. The
    /// client must restart the transaction.
    pub fn retry(reason: String) -> Error {
        Error::of(KeyError { retryable: reason, ..KeyError::default() })
    }

    /// Returns a non-retryable error: the request is invalid, or contradicts the transaction's outcome (for
    /// example, a rollback of a committed transaction).
    pub fn abort(reason: String) -> Error {
        Error::of(KeyError { abort: reason, ..KeyError::default() })
    }

    pub(super) fn of(error: KeyError) -> Error {
        Error::Key(Box::new(error))
    }
}
