//! Snapshot reads of a single key.

use bytes::Bytes;

use crate::txn::mvcc::MvccReader;
use crate::txn::{Error, Result};

/// Returns the value of `key` in the snapshot at `ts`, or `None` if it has no value there.
///
/// # Errors
/// - [`Error::locked`] if the value is not certain yet, because a transaction that holds a lock on the key
///   could still change it with a commit timestamp of at most `ts`.
/// - The errors of the reader.
pub fn get(reader: MvccReader<'_>, key: &[u8], ts: u64) -> Result<Option<Bytes>> {
    match reader.get_lock(key)? {
        Some(lock) if lock.blocks(ts) => Err(Error::locked(key, &lock)),
        _ => Ok(reader.get_value(key, ts)?),
    }
}
