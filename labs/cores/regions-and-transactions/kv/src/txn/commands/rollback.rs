//! Rollback: aborting a transaction so that it can never commit.

use proto::kvrpcpb::{BatchRollbackRequest, BatchRollbackResponse};

use super::commit::own_lock;
use crate::txn::mvcc::{Kind, Lock, MvccTxn, Write};
use crate::txn::{Error, Result};

/// Rolls the transaction back at all keys of `request`, or at none of them.
///
/// Afterwards the transaction can neither prewrite nor commit these keys. That includes keys that it has not
/// locked, because a prewrite for them may still be in flight. The command is idempotent.
///
/// # Errors
/// The caller discards the writes in `txn` after any error.
/// - [`Error::abort`] if the transaction has committed one of the keys.
/// - The errors of the reader.
pub fn batch_rollback(
    txn: &mut MvccTxn<'_>,
    request: &BatchRollbackRequest,
) -> Result<BatchRollbackResponse> {
    for key in &request.keys {
        let lock = own_lock(txn, key)?;
        if let Some((commit_ts, write)) = txn.reader.current_write(key, txn.start_ts)?
            && write.kind != Kind::Rollback
        {
            return Err(Error::abort(format!(
                "cannot roll back key {}: transaction {} committed it at {commit_ts}",
                key.escape_ascii(),
                txn.start_ts
            )));
        }
        rollback_key(txn, key, lock.as_ref())?;
    }
    Ok(BatchRollbackResponse::default())
}

/// Rolls this transaction back at `key`, which it must not have committed. `lock` is its lock on the key, if
/// it has one.
///
/// Afterwards a rollback record is all that remains of the transaction at this key. Data of other
/// transactions is never changed: if one of them has a write record at this transaction's start timestamp,
/// that record stays and no rollback record is written.
///
/// # Errors
/// The errors of the reader.
pub fn rollback_key(txn: &mut MvccTxn<'_>, key: &[u8], lock: Option<&Lock>) -> Result<()> {
    let ts = txn.start_ts;
    if txn.reader.writes_between(key, ts, ts)?.next().transpose()?.is_none() {
        txn.put_write(key, ts, &Write::rollback(ts));
    }
    if let Some(lock) = lock {
        if lock.kind == Kind::Put && lock.short_value.is_none() {
            txn.delete_value(key);
        }
        txn.delete_lock(key);
    }
    Ok(())
}
