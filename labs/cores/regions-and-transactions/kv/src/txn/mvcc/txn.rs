//! The write side of MVCC: a buffer for the changes that one command makes.

use bytes::Bytes;

use super::{Lock, MvccReader, Write};
use crate::codec::{encode_key, encode_version};
use crate::engine::Cf;
use crate::modify::Modify;

/// The context of one command of a transaction: a snapshot to read from, and a buffer of writes. Its methods
/// take user keys, which are not encoded.
///
/// The buffered writes are applied as one atomic batch after the command returns, so the command does not see
/// its own writes.
pub struct MvccTxn<'a> {
    /// The snapshot that the command reads.
    pub reader: MvccReader<'a>,
    /// The start timestamp of the transaction.
    pub start_ts: u64,
    modifies: Vec<Modify>,
}

impl<'a> MvccTxn<'a> {
    /// Creates an empty write buffer for the transaction that started at `start_ts`.
    pub fn new(reader: MvccReader<'a>, start_ts: u64) -> MvccTxn<'a> {
        MvccTxn { reader, start_ts, modifies: Vec::new() }
    }

    /// Writes `lock` as the lock on `key`, replacing any existing lock.
    pub fn put_lock(&mut self, key: &[u8], lock: &Lock) {
        self.put(Cf::Lock, encode_key(key), lock.encode());
    }

    /// Deletes the lock on `key`.
    pub fn delete_lock(&mut self, key: &[u8]) {
        self.delete(Cf::Lock, encode_key(key));
    }

    /// Writes `value` as this transaction's version of `key`. Readers do not see it until a write record
    /// refers to it.
    pub fn put_value(&mut self, key: &[u8], value: Bytes) {
        self.put(Cf::Default, encode_version(key, self.start_ts), value);
    }

    /// Deletes this transaction's version of the value of `key`. Other versions are not affected.
    pub fn delete_value(&mut self, key: &[u8]) {
        self.delete(Cf::Default, encode_version(key, self.start_ts));
    }

    /// Writes the record `write` for `key` at the timestamp `ts`. That is the commit timestamp, or the start
    /// timestamp for a rollback record.
    pub fn put_write(&mut self, key: &[u8], ts: u64, write: &Write) {
        self.put(Cf::Write, encode_version(key, ts), write.encode());
    }

    /// Discards all buffered writes.
    pub fn clear(&mut self) {
        self.modifies.clear();
    }

    /// Returns the buffered writes.
    pub fn into_modifies(self) -> Vec<Modify> {
        self.modifies
    }

    fn put(&mut self, cf: Cf, key: Vec<u8>, value: Bytes) {
        self.modifies.push(Modify::Put { cf, key: key.into(), value });
    }

    fn delete(&mut self, cf: Cf, key: Vec<u8>) {
        self.modifies.push(Modify::Delete { cf, key: key.into() });
    }
}
