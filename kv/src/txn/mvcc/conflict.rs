//! The errors that report another transaction's lock or write record to a client.

use bytes::Bytes;
use proto::kvrpcpb::{KeyError, LockInfo, Op, WriteConflict};

use crate::txn::Error;
use crate::txn::mvcc::{Lock, Write};

impl Error {
    /// Returns the error for a `key` that another transaction has locked. The client checks that
    /// transaction's status, and then retries.
    pub fn locked(key: &[u8], lock: &Lock) -> Error {
        Error::of(KeyError { locked: Some(lock.info(key)), ..KeyError::default() })
    }

    /// Returns a write conflict: another transaction committed `key` after this one started. The client must
    /// restart the transaction with a later timestamp.
    pub fn conflict(key: &[u8], primary: &[u8], start_ts: u64, (commit_ts, write): (u64, &Write)) -> Error {
        let conflict = WriteConflict {
            start_ts,
            conflict_ts: write.start_ts,
            key: Bytes::copy_from_slice(key),
            primary: Bytes::copy_from_slice(primary),
            conflict_commit_ts: commit_ts,
        };
        Error::of(KeyError { conflict: Some(conflict), ..KeyError::default() })
    }
}

impl Lock {
    /// Converts this lock on `key` to the `LockInfo` message that is sent to clients.
    pub fn info(&self, key: &[u8]) -> LockInfo {
        let lock_type = if self.for_update_ts().is_some() { Op::PessimisticLock } else { self.kind.op() };
        LockInfo {
            primary_lock: self.primary.clone(),
            lock_version: self.ts,
            key: Bytes::copy_from_slice(key),
            lock_ttl: self.ttl_ms,
            txn_size: 0,
            lock_type: lock_type.into(),
        }
    }
}
