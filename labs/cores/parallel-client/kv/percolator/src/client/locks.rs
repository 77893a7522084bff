//! Lock resolution, which completes the transactions of other clients from their locks.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::try_join_all;
use proto::kvrpcpb::{CheckTxnStatusRequest, CheckTxnStatusResponse, LockInfo, ResolveLockRequest};

use super::backoff::Backoff;
use super::router::Router;
use crate::cluster::physical_ms;
use crate::error::Result;

/// The state of a transaction, as its primary key records it.
enum Status {
    /// The transaction may still commit.
    Undecided,
    /// The transaction is committed at this timestamp.
    Committed(u64),
    /// The transaction can never commit.
    RolledBack,
}

impl From<CheckTxnStatusResponse> for Status {
    fn from(response: CheckTxnStatusResponse) -> Status {
        // An error means that the primary key has no trace of the transaction. Its prewrite may still arrive.
        if response.error.is_some() || response.lock_info.is_some() {
            Status::Undecided
        } else if response.commit_version != 0 {
            Status::Committed(response.commit_version)
        } else {
            Status::RolledBack
        }
    }
}

/// Tries to resolve `locks`, which are from one region. Returns `false` if one of their owners is still
/// alive.
pub async fn resolve(router: &Router, locks: Vec<LockInfo>, backoff: &mut Backoff) -> Result<bool> {
    let current_ts = router.timestamp(backoff).await?;
    // One request resolves all locks of a transaction in the region, so one lock of each is enough.
    let by_owner: BTreeMap<u64, LockInfo> = locks.into_iter().map(|lock| (lock.lock_version, lock)).collect();
    let attempts = by_owner.into_values().map(|lock| resolve_one(router, lock, current_ts, backoff.clone()));
    Ok(try_join_all(attempts).await?.into_iter().all(|resolved| resolved))
}

/// Applies the outcome of the owner of `lock` to the lock's region. Returns `false` if there is no outcome
/// yet.
async fn resolve_one(router: &Router, lock: LockInfo, current_ts: u64, mut backoff: Backoff) -> Result<bool> {
    let expiry_ms = physical_ms(lock.lock_version).saturating_add(lock.lock_ttl);
    let check = CheckTxnStatusRequest {
        primary_key: lock.primary_lock.clone(),
        lock_ts: lock.lock_version,
        current_ts,
        rollback_if_not_exist: physical_ms(current_ts) >= expiry_ms,
        ..Default::default()
    };
    let commit_version = match router.call(&lock.primary_lock, check, &mut backoff).await?.into() {
        Status::Undecided => return Ok(false),
        Status::Committed(commit_ts) => commit_ts,
        Status::RolledBack => 0,
    };
    let request =
        ResolveLockRequest { start_version: lock.lock_version, commit_version, ..Default::default() };
    router.call(&lock.key, request, &mut backoff).await?;
    Ok(true)
}

/// Asks for the outcome of this client's own transaction, and returns whether it has committed. Returns
/// `None` if the outcome is still open, or if the primary key's region does not respond.
pub async fn has_committed(router: &Router, primary: &Bytes, start_ts: u64) -> Option<bool> {
    let mut backoff = router.cleanup_backoff();
    let current_ts = router.timestamp(&mut backoff).await.ok()?;
    let check = CheckTxnStatusRequest {
        primary_key: primary.clone(),
        lock_ts: start_ts,
        current_ts,
        ..Default::default()
    };
    match router.call(primary, check, &mut backoff).await.ok()?.into() {
        Status::Undecided => None,
        Status::Committed(_) => Some(true),
        Status::RolledBack => Some(false),
    }
}
