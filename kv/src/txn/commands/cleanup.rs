//! The `Cleanup` command, which older clients send instead of `CheckTxnStatus`.

use proto::kvrpcpb::{CheckTxnStatusRequest, CleanupRequest, CleanupResponse, KeyError};

use super::check_txn_status::check_txn_status;
use super::rollback::rollback_key;
use crate::txn::Result;
use crate::txn::mvcc::MvccTxn;

/// Rolls back the transaction at its primary key, except in two cases:
///
/// - The transaction has committed. The response then carries `commit_version`.
/// - Its lock is still within its TTL at `current_ts`. The response then carries the lock as its error.
///
/// If `current_ts` is 0, the lock is rolled back regardless of its TTL.
///
/// # Errors
/// Returns an error if reading from storage fails.
pub fn cleanup(txn: &mut MvccTxn<'_>, request: &CleanupRequest) -> Result<CleanupResponse> {
    if request.current_ts == 0
        && let Some(lock) = txn.reader.get_lock(&request.key)?.filter(|lock| lock.ts == txn.start_ts)
    {
        rollback_key(txn, &request.key, Some(&lock))?;
        return Ok(CleanupResponse::default());
    }
    let status_request = CheckTxnStatusRequest {
        primary_key: request.key.clone(),
        lock_ts: request.start_version,
        current_ts: request.current_ts,
        rollback_if_not_exist: true,
        ..CheckTxnStatusRequest::default()
    };
    let status = check_txn_status(txn, &status_request)?;
    let error = status.lock_info.map(|lock| KeyError { locked: Some(lock), ..KeyError::default() });
    Ok(CleanupResponse { commit_version: status.commit_version, error, region_error: None })
}
