//! The errors that report another transaction's lock or write record to a client.

use bytes::Bytes;
use proto::kvrpcpb::{KeyError, LockInfo, WriteConflict};

use crate::txn::Error;
use crate::txn::mvcc::{Lock, Write};

impl Error {
    /// Another transaction has locked `key`. The client looks what has become of that one, and tries again.
    pub fn locked(key: &[u8], lock: &Lock) -> Error {
        Error::of(KeyError { locked: Some(lock.info(key)), ..KeyError::default() })
    }

    /// Another transaction has written `key` since this one began. The client begins anew, with a later timestamp.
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
    /// What a client is told of it.
    pub fn info(&self, key: &[u8]) -> LockInfo {
        LockInfo {
            primary_lock: self.primary.clone(),
            lock_version: self.ts,
            key: Bytes::copy_from_slice(key),
            lock_ttl: self.ttl_ms,
            txn_size: 0,
            lock_type: self.kind.op().into(),
        }
    }
}
