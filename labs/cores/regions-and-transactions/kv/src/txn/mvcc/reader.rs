//! The read side of MVCC: the locks, write records and values of a key, in one snapshot of the storage.

use bytes::Bytes;

use super::{Kind, Lock, Write};
use crate::codec::{encode_key, encode_version, split_version};
use crate::engine::Cf;
use crate::storage::{Error, Reader, Result};

/// An iterator over the write records of one key, each with the timestamp at which it is stored.
pub type Writes<'a> = Box<dyn Iterator<Item = Result<(u64, Write)>> + 'a>;

/// A reader of locks, write records and values. Its methods take user keys, which are not encoded.
///
/// A method fails if the underlying reader fails, or if the stored data is malformed.
///
/// A caller that is not sure that a key is in this region should read its lock first, because that lookup
/// fails for a key outside the region.
#[derive(Clone, Copy)]
pub struct MvccReader<'a> {
    reader: &'a dyn Reader,
}

impl<'a> MvccReader<'a> {
    /// Creates an MVCC reader on top of `reader`.
    pub fn new(reader: &'a dyn Reader) -> MvccReader<'a> {
        MvccReader { reader }
    }

    /// Returns the storage snapshot that this `MvccReader` wraps. It reads stored keys and values without
    /// MVCC decoding.
    pub fn raw(&self) -> &'a dyn Reader {
        self.reader
    }

    /// Returns the lock on `key`, or `None` if the key is not locked.
    ///
    /// # Errors
    /// The errors of the underlying reader and of [`Lock::decode`].
    pub fn get_lock(&self, key: &[u8]) -> Result<Option<Lock>> {
        self.reader.get_cf(Cf::Lock, &encode_key(key))?.map(Lock::decode).transpose()
    }

    /// Returns the value of `key` in the snapshot at `ts`, ignoring any lock.
    ///
    /// The value is set by the latest transaction that changed the key and committed at or before `ts`.
    /// Returns `None` if that transaction deleted the key, or if there is no such transaction.
    pub fn get_value(&self, key: &[u8], ts: u64) -> Result<Option<Bytes>> {
        for record in self.writes(key, ts)? {
            let (_, write) = record?;
            match write.kind {
                Kind::Put => return self.value_of(key, write).map(Some),
                Kind::Delete => break,
                Kind::Lock | Kind::Rollback => {}
            }
        }
        Ok(None)
    }

    /// Returns the newest write record of `key` and the timestamp at which it is stored. The record may be of
    /// any kind, including a rollback.
    pub fn most_recent_write(&self, key: &[u8]) -> Result<Option<(u64, Write)>> {
        self.writes(key, u64::MAX)?.next().transpose()
    }

    /// Returns the write record that the transaction with the start timestamp `start_ts` has left on `key`.
    /// The result includes the timestamp at which the record is stored. Returns `None` if the transaction has
    /// neither committed nor been rolled back at this key.
    pub fn current_write(&self, key: &[u8], start_ts: u64) -> Result<Option<(u64, Write)>> {
        // A transaction leaves no record before its start timestamp.
        for record in self.writes_between(key, start_ts, u64::MAX)? {
            let (ts, write) = record?;
            if write.start_ts == start_ts {
                return Ok(Some((ts, write)));
            }
        }
        Ok(None)
    }

    /// Returns the write records of `key` that are stored at or before `ts`, newest first. Each comes with
    /// its timestamp. The iterator is lazy: it reads a record only when it is asked for one.
    pub fn writes(&self, key: &[u8], ts: u64) -> Result<Writes<'a>> {
        self.writes_between(key, 0, ts)
    }

    /// Returns the write records of `key` that are stored in `oldest..=newest`, newest first.
    pub(in crate::txn) fn writes_between(&self, key: &[u8], oldest: u64, newest: u64) -> Result<Writes<'a>> {
        // The end of a scan is exclusive, so use the successor of the oldest version.
        let mut end = encode_version(key, oldest);
        end.push(0);
        let records = self.reader.scan_cf(Cf::Write, &encode_version(key, newest), &end)?;
        Ok(Box::new(records.map(|record| {
            let (version, write) = record?;
            let (_, ts) = split_version(&version).ok_or_else(|| not_of_a_transaction(&version))?;
            Ok((ts, Write::decode(write)?))
        })))
    }

    /// Returns the value, short or long, that belongs to the `Put` record `write` of `key`.
    ///
    /// # Errors
    /// The errors of the underlying reader, and an error if the long value is missing.
    pub fn value_of(&self, key: &[u8], write: Write) -> Result<Bytes> {
        if let Some(value) = write.short_value {
            return Ok(value);
        }
        self.reader.get_cf(Cf::Default, &encode_version(key, write.start_ts))?.ok_or_else(|| {
            Error::Invalid(format!(
                "the value that transaction {} committed for key {} is missing",
                write.start_ts,
                key.escape_ascii()
            ))
        })
    }
}

/// Returns the error for a stored `key` that is not in the format that transactions write.
pub(in crate::txn) fn not_of_a_transaction(key: &[u8]) -> Error {
    Error::Invalid(format!(
        "key {} was not written by a transaction: raw requests and transactions cannot share a column family",
        key.escape_ascii()
    ))
}
