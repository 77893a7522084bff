//! Changes the locks of a region in [batches](super::pieces).

use bytes::Bytes;

use super::pieces::{BatchLimits, NextBatch, RangeBatch};
use crate::storage::{Error, Modify, Result};
use crate::txn::last_change::add_pointers;
use crate::txn::mvcc::{Lock, MvccReader, MvccTxn};
use crate::txn::{self, commands};

/// The maximum number of locks that a request which scans all locks of a region, such as `ResolveLock`,
/// examines in one batch. The limit is needed because other requests wait while a batch runs.
const LOCKS_PER_BATCH_MAX: usize = 16_384;

/// Creates a resumable scan over all locks of a region. Each call of the returned function handles the next
/// batch of locks, within the limits `max`. The scan passes each lock to `change`, and returns the writes
/// that `change` made.
///
/// The caller holds a latch on the whole region. No new lock can therefore appear in the part that has
/// already been scanned.
pub(super) fn lock_batches(
    change: impl Fn(&mut MvccTxn<'_>, Bytes, &Lock) -> txn::Result<()> + Send + 'static,
    max: BatchLimits,
) -> NextBatch {
    let mut start = Bytes::new();
    Box::new(move |reader| {
        let reader = MvccReader::new(reader);
        let (mut modifies, mut bytes) = (Vec::new(), 0);
        for (examined, found) in storage_error(commands::scan_lock(reader, &start, b""))?.enumerate() {
            let (key, lock) = storage_error(found)?;
            if examined >= LOCKS_PER_BATCH_MAX || modifies.len() >= max.keys || bytes >= max.bytes {
                start = key;
                return Ok(RangeBatch { modifies, is_last: false });
            }
            let mut txn = MvccTxn::new(reader, lock.ts);
            storage_error(change(&mut txn, key, &lock))?;
            let mut changes = txn.into_modifies();
            add_pointers(reader, &mut changes)?;
            bytes += changes.iter().map(Modify::bytes).sum::<u64>();
            modifies.extend(changes);
        }
        Ok(RangeBatch { modifies, is_last: true })
    })
}

/// Converts the error in `result` from a transaction error into a storage error.
///
/// This is used while resolving the locks of a finished transaction. A key error, such as a write conflict,
/// should be impossible there. If one does occur, it is reported as an internal error, `Error::Engine`.
fn storage_error<T>(result: txn::Result<T>) -> Result<T> {
    result.map_err(|error| match error {
        txn::Error::Storage(error) => error,
        txn::Error::Key(_) => Error::Engine(error.to_string()),
    })
}
