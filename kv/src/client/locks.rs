//! Commits or rolls back the locks that other transactions have left behind: those that block a request, and
//! those that are old enough to block garbage collection.

use bytes::Bytes;
use proto::kvrpcpb::*;

use super::call::Call;
use super::error::{Error, Result, describe};
use super::link::{Link, Lost};
use super::retry::{region_end, rest, timestamp};
use crate::codec::{encode_key, first_key_from};
use crate::txn::time::physical_ms;

/// Maximum number of locks that one `ScanLock` request asks for.
const LOCKS_AT_ONCE: u32 = 256;

/// Sends a request with [`send_once`], which also tries to resolve the locks of other transactions that block
/// it. Retries until no lock blocks the request.
pub(super) async fn send_until_unlocked<C: Call>(
    link: &mut impl Link,
    start_ts: u64,
    key: &[u8],
    request: C,
    take_errors: impl Fn(&mut C::Answer) -> Vec<KeyError>,
) -> Result<C::Answer> {
    let mut attempts = 0;
    loop {
        match send_once(link, start_ts, key, request.clone(), &take_errors).await? {
            Ok(answer) => return Ok(answer),
            Err(why) => rest(link, &mut attempts, why).await?,
        }
    }
}

/// Sends a request of the transaction that began at `start_ts`, and tries to resolve the locks that block it.
/// Returns `Ok(Err(reason))` if the request should be retried, and `Err` if the transaction must end.
pub(super) async fn send_once<C: Call>(
    link: &mut impl Link,
    start_ts: u64,
    key: &[u8],
    request: C,
    take_errors: impl Fn(&mut C::Answer) -> Vec<KeyError>,
) -> Result<std::result::Result<C::Answer, String>> {
    let mut answer = match link.send(&encode_key(key), request).await {
        Ok(answer) => answer,
        Err(Lost { is_refused: true, why, .. }) => return Err(Error::Refused(why)),
        Err(Lost { why, .. }) => return Ok(Err(why)),
    };
    let mut blocked_by = None;
    for error in take_errors(&mut answer) {
        let why = describe(&error);
        let Some(lock) = error.locked else {
            return Err(if error.abort.is_empty() { Error::Conflict(why) } else { Error::Refused(why) });
        };
        // A failure here does no harm, because the next attempt finds the lock again.
        let _ = resolve(link, &lock, start_ts).await;
        blocked_by = Some(why);
    }
    Ok(blocked_by.map_or(Ok(answer), Err))
}

/// Checks the status of the transaction that holds `lock`, and commits or rolls back the lock if that
/// transaction has finished. Returns whether it has finished. `caller_ts` is the start timestamp of the
/// transaction that the lock blocks.
async fn resolve(link: &mut impl Link, lock: &LockInfo, caller_ts: u64) -> std::result::Result<bool, Lost> {
    let current_ts = link.timestamp().await?;
    let is_pessimistic = lock.lock_type() == Op::PessimisticLock;
    let request = CheckTxnStatusRequest {
        primary_key: lock.primary_lock.clone(),
        lock_ts: lock.lock_version,
        caller_start_ts: caller_ts,
        current_ts,
        // The lock's owner may not have prewritten its primary key yet.
        rollback_if_not_exist: physical_ms(current_ts)
            >= physical_ms(lock.lock_version).saturating_add(lock.lock_ttl),
        resolving_pessimistic_lock: is_pessimistic,
        ..CheckTxnStatusRequest::default()
    };
    let status = link.send(&encode_key(&lock.primary_lock), request).await?;
    if status.lock_ttl > 0 || status.error.is_some() {
        return Ok(false);
    }
    if is_pessimistic {
        // The lock holds no change, so it is removed whatever the outcome is.
        let request = PessimisticRollbackRequest {
            start_version: lock.lock_version,
            for_update_ts: u64::MAX,
            keys: vec![lock.key.clone()],
            ..PessimisticRollbackRequest::default()
        };
        return link.send(&encode_key(&lock.key), request).await.map(|response| response.errors.is_empty());
    }
    let request = ResolveLockRequest {
        start_version: lock.lock_version,
        commit_version: status.commit_version,
        keys: vec![lock.key.clone()],
        ..ResolveLockRequest::default()
    };
    link.send(&encode_key(&lock.key), request).await.map(|response| response.error.is_none())
}

/// Resolves the locks of all transactions that started at or before `safe_point`, in all regions. Returns the
/// timestamp up to which no locks remain: `safe_point`, or a lower one if such a transaction is still active.
///
/// # Errors
/// [`Error::Timeout`] if the cluster does not respond, or [`Error::Refused`] if it rejects a request.
pub async fn resolve_locks(link: &mut impl Link, mut safe_point: u64) -> Result<u64> {
    let (caller_ts, mut from) = (timestamp(link).await?, Bytes::new());
    loop {
        let (locks, next) = scan_locks(link, &from, safe_point).await?;
        for lock in locks {
            if !resolve_lock(link, &lock, caller_ts).await? {
                safe_point = safe_point.min(lock.lock_version.saturating_sub(1));
            }
        }
        let Some(next) = next else { return Ok(safe_point) };
        from = next;
    }
}

/// Commits or rolls back `lock` if its transaction has finished or expired, and returns whether it has. The
/// lock of a live transaction is left in place. `caller_ts` is a recent timestamp.
///
/// # Errors
/// [`Error::Timeout`] if the cluster does not respond.
pub async fn resolve_lock(link: &mut impl Link, lock: &LockInfo, caller_ts: u64) -> Result<bool> {
    let mut attempts = 0;
    loop {
        match resolve(link, lock, caller_ts).await {
            Ok(has_ended) => return Ok(has_ended),
            Err(Lost { why, .. }) => rest(link, &mut attempts, why).await?,
        }
    }
}

/// Returns one page of the locks at or after the key `from` whose transactions started at or before
/// `max_version`. Also returns the start key of the next page, unless this is the last one. A page may be
/// empty.
///
/// # Errors
/// As [`resolve_locks`].
pub async fn scan_locks(
    link: &mut impl Link,
    from: &Bytes,
    max_version: u64,
) -> Result<(Vec<LockInfo>, Option<Bytes>)> {
    let (locks, limit) = locks_from(link, from, max_version).await?;
    let end = region_end(link, &encode_key(from)).await?;
    let next = match locks.last().filter(|_| locks.len() == limit as usize) {
        Some(last) => Some([&last.key[..], &[0]].concat().into()),
        None if end.is_empty() => None,
        None => Some(first_key_from(&end).into()),
    };
    Ok((locks, next))
}

/// Scans the region that holds `from` for locks, starting at `from`. Returns the locks and the limit that the
/// request used.
async fn locks_from(link: &mut impl Link, from: &Bytes, max_version: u64) -> Result<(Vec<LockInfo>, u32)> {
    let mut request = ScanLockRequest {
        max_version,
        start_key: from.clone(),
        limit: LOCKS_AT_ONCE,
        ..ScanLockRequest::default()
    };
    let mut attempts = 0;
    loop {
        match link.send(&encode_key(from), request.clone()).await {
            Ok(ScanLockResponse { error: None, locks, .. }) => return Ok((locks, request.limit)),
            Ok(ScanLockResponse { error: Some(error), .. }) => return Err(Error::Refused(error.abort)),
            // The locks' keys are too long to fit into one response.
            Err(Lost { is_refused: true, .. }) if request.limit > 1 => request.limit /= 2,
            Err(Lost { is_refused: true, why, .. }) => return Err(Error::Refused(why)),
            Err(Lost { why, .. }) => rest(link, &mut attempts, why).await?,
        }
    }
}
