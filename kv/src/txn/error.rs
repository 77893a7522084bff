//! What may stand in the way of a transaction.

use bytes::Bytes;
use proto::kvrpcpb::{AlreadyExist, KeyError, TxnNotFound};

use crate::engine;
use crate::storage;

/// Why a command was not carried out. [`Error::locked`] and [`Error::conflict`] are in `mvcc/conflict.rs`.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Error {
    /// Nothing that this transaction could help: the storage's error.
    #[error(transparent)]
    Storage(#[from] storage::Error),
    /// Something about a key, that the answer tells the client.
    #[error("{0:?}")]
    Key(Box<KeyError>),
}

/// Result of commands.
pub type Result<T> = std::result::Result<T, Error>;

impl From<engine::Error> for Error {
    fn from(error: engine::Error) -> Error {
        Error::Storage(error.into())
    }
}

impl Error {
    /// `key` was to be inserted, and is there.
    pub fn already_exists(key: &[u8]) -> Error {
        let already_exist = AlreadyExist { key: Bytes::copy_from_slice(key) };
        Error::of(KeyError { already_exist: Some(already_exist), ..KeyError::default() })
    }

    /// Its primary key tells nothing of the transaction of `start_ts`: it may be about to.
    pub fn not_found(primary: &[u8], start_ts: u64) -> Error {
        let txn_not_found = TxnNotFound { start_ts, primary_key: Bytes::copy_from_slice(primary) };
        Error::of(KeyError { txn_not_found: Some(txn_not_found), ..KeyError::default() })
    }

    /// What the transaction needs is not there (any more): its client has to begin anew.
    pub fn retry(why: String) -> Error {
        Error::of(KeyError { retryable: why, ..KeyError::default() })
    }

    /// The transaction has ended the other way, or cannot be.
    pub fn abort(why: String) -> Error {
        Error::of(KeyError { abort: why, ..KeyError::default() })
    }

    pub(super) fn of(error: KeyError) -> Error {
        Error::Key(Box::new(error))
    }
}
