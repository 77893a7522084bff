//! Lock resolution: completes the commit or the rollback of another transaction.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::join_all;
use proto::kvrpcpb::{CheckTxnStatusRequest, LockInfo, ResolveLockRequest};

use super::routing::Router;
use crate::cluster::{RpcError, physical_ms};

/// Resolves those of `locks` whose transactions have finished or expired, and returns the start timestamps of
/// the transactions that are still alive. The caller then repeats its request, and so finds any lock that a
/// failed `ResolveLock` has left behind.
pub async fn resolve(router: &Router, locks: Vec<LockInfo>) -> Result<Vec<u64>, RpcError> {
    let mut by_transaction: BTreeMap<u64, Vec<LockInfo>> = BTreeMap::new();
    for lock in locks {
        by_transaction.entry(lock.lock_version).or_default().push(lock);
    }
    let current_ts = router.cluster.timestamp().await?;
    let checks = by_transaction.values().map(|locks| resolve_transaction(router, locks, current_ts));
    let mut live_locks = Vec::new();
    for (start_ts, has_ended) in by_transaction.keys().zip(join_all(checks).await) {
        if !has_ended? {
            live_locks.push(*start_ts);
        }
    }
    Ok(live_locks)
}

/// Checks the status of the one transaction that holds `locks`. If it has ended, resolves the locks and
/// returns `true`.
async fn resolve_transaction(router: &Router, locks: &[LockInfo], current_ts: u64) -> Result<bool, RpcError> {
    let LockInfo { primary_lock, lock_version: start_ts, lock_ttl, .. } = locks[0].clone();
    let request = CheckTxnStatusRequest {
        primary_key: primary_lock.clone(),
        lock_ts: start_ts,
        current_ts,
        // The prewrite of the primary key may still be in flight, for as long as this lock is valid.
        rollback_if_not_exist: physical_ms(current_ts) >= physical_ms(start_ts).saturating_add(lock_ttl),
        ..CheckTxnStatusRequest::default()
    };
    let status = router.send_to(&primary_lock, request).await?;
    if status.lock_info.is_some() || status.error.is_some() {
        return Ok(false);
    }
    let mut keys: Vec<Bytes> = locks.iter().map(|lock| lock.key.clone()).collect();
    keys.sort();
    let request = |keys| ResolveLockRequest {
        start_version: start_ts,
        commit_version: status.commit_version,
        keys,
        ..ResolveLockRequest::default()
    };
    for (_, response) in router.send_to_all(&keys, request).await {
        response?;
    }
    Ok(true)
}
