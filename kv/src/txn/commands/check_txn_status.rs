//! The status check: determining a transaction's outcome from its primary key.

use proto::kvrpcpb::{Action, CheckTxnStatusRequest, CheckTxnStatusResponse};

use super::rollback::rollback_key;
use crate::txn::mvcc::{Kind, MvccTxn};
use crate::txn::time::physical_ms;
use crate::txn::{Error, Result};

/// Reports whether a transaction is committed, rolled back or still in progress, and rolls it back if it has
/// been abandoned. The transaction is the one that started at `txn.start_ts`, and `request` names its primary
/// key.
///
/// A transaction is abandoned if the age of its primary lock at `current_ts`, in physical milliseconds, has
/// reached the lock's TTL. With `rollback_if_not_exist`, it is also abandoned if the primary key has neither
/// its lock nor its write record. Once a transaction has been reported as rolled back, it can never commit.
/// Nothing is written unless the transaction is abandoned.
///
/// The response sets only the fields that apply:
/// - `commit_version`, if the transaction is committed.
/// - `lock_ttl` and `lock_info`, if it is in progress.
/// - `action`, if this call rolled it back: `TtlExpireRollback` or `LockNotExistRollback`.
///
/// # Errors
/// - [`Error::not_found`] if the primary key has no trace of the transaction, and `rollback_if_not_exist` is
///   not set.
/// - The errors of the reader.
pub fn check_txn_status(
    txn: &mut MvccTxn<'_>,
    request: &CheckTxnStatusRequest,
) -> Result<CheckTxnStatusResponse> {
    let key = &request.primary_key;
    let mut response = CheckTxnStatusResponse::default();
    if let Some(lock) = txn.reader.get_lock(key)?.filter(|lock| lock.ts == txn.start_ts) {
        let expires_ms = physical_ms(lock.ts).saturating_add(lock.ttl_ms);
        if physical_ms(request.current_ts) >= expires_ms {
            rollback_key(txn, key, Some(&lock))?;
            response.set_action(Action::TtlExpireRollback);
        } else {
            response.lock_ttl = lock.ttl_ms;
            response.lock_info = Some(lock.info(key));
        }
        return Ok(response);
    }
    match txn.reader.current_write(key, txn.start_ts)? {
        Some((_, write)) if write.kind == Kind::Rollback => {}
        Some((commit_ts, _)) => response.commit_version = commit_ts,
        None if !request.rollback_if_not_exist => return Err(Error::not_found(key, txn.start_ts)),
        None => {
            rollback_key(txn, key, None)?;
            response.set_action(Action::LockNotExistRollback);
        }
    }
    Ok(response)
}
