//! Commits or rolls back the locks that other transactions have left behind: those that block a request, and
//! those that are old enough to block garbage collection.
//!
//! If a response reports several locks of one transaction, the client checks that transaction's status only
//! once, and resolves the locks with one request per region.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::kvrpcpb::*;

use super::batch::{REQUEST_KEYS_MAX, group};
use super::call::Call;
use super::error::{Error, Result, describe};
use super::link::{Link, Lost};
use super::retry::{region_end, rest, timestamp};
use crate::codec::{encode_key, first_key_from};
use crate::txn::time::physical_ms;

/// Maximum number of locks that one `ScanLock` request asks for.
const LOCKS_AT_ONCE: u32 = REQUEST_KEYS_MAX as u32;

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

/// Sends `request` once to the region that holds `key`, for the transaction that began at `start_ts`. If
/// locks of other transactions block the request, tries to resolve them. `take_errors` extracts the per-key
/// errors, which report such locks, from the response.
///
/// Returns `Ok(Err(reason))` if the request should be retried, and `Err` if the transaction must end.
pub(super) async fn send_once<C: Call>(
    link: &mut impl Link,
    start_ts: u64,
    key: &[u8],
    request: C,
    take_errors: impl Fn(&mut C::Answer) -> Vec<KeyError>,
) -> Result<std::result::Result<C::Answer, String>> {
    let sent = link.send(&encode_key(key), request).await;
    check_response(link, start_ts, sent, take_errors).await
}

/// Decides how the transaction `start_ts` continues after a request. `sent` is the response, or the failure
/// to get one. `take_errors` extracts the per-key errors from a response. If locks of other transactions
/// blocked the request, this function tries to resolve them.
///
/// The result is one of:
/// - `Ok(Ok(response))`: the request succeeded.
/// - `Ok(Err(reason))`: the caller should retry the request.
/// - `Err(error)`: the transaction has failed, and must end.
pub(super) async fn check_response<A>(
    link: &mut impl Link,
    start_ts: u64,
    sent: std::result::Result<A, Lost>,
    take_errors: impl Fn(&mut A) -> Vec<KeyError>,
) -> Result<std::result::Result<A, String>> {
    let mut answer = match sent {
        Ok(answer) => answer,
        Err(Lost { is_refused: true, why, .. }) => return Err(Error::Refused(why)),
        Err(Lost { why, .. }) => return Ok(Err(why)),
    };
    let errors = take_errors(&mut answer);
    let locks = errors.iter().map_while(|error| error.locked.clone()).collect();
    for locks in by_transaction(link, locks) {
        // A failure here does no harm, because the next attempt finds the locks again.
        let _ = resolve(link, &locks, start_ts).await;
    }
    if let Some(error) = errors.iter().find(|error| error.locked.is_none()) {
        let why = describe(error);
        return Err(if error.abort.is_empty() { Error::Conflict(why) } else { Error::Refused(why) });
    }
    Ok(errors.last().map(describe).map_or(Ok(answer), Err))
}

/// Groups `locks` so that one check of a transaction's status decides the outcome of a whole group. The locks
/// of a group have the same transaction and primary key, and either all or none of them are pessimistic. Each
/// group is sorted by key.
fn by_transaction(link: &impl Link, mut locks: Vec<LockInfo>) -> Vec<Vec<LockInfo>> {
    if !link.resolves_locks_together() {
        return locks.into_iter().map(|lock| vec![lock]).collect();
    }
    locks.sort_by(|a, b| a.key.cmp(&b.key));
    let mut groups: BTreeMap<_, Vec<LockInfo>> = BTreeMap::new();
    for lock in locks {
        let is_pessimistic = lock.lock_type() == Op::PessimisticLock;
        groups.entry((lock.lock_version, lock.primary_lock.clone(), is_pessimistic)).or_default().push(lock);
    }
    groups.into_values().collect()
}

/// Checks the status of the transaction that holds `locks`, a group from [`by_transaction`]. Commits or rolls
/// back the locks if that transaction has finished, and returns whether it has. `caller_ts` is the start
/// timestamp of the transaction that the locks block.
async fn resolve(
    link: &mut impl Link,
    locks: &[LockInfo],
    caller_ts: u64,
) -> std::result::Result<bool, Lost> {
    let Some(lock) = locks.iter().max_by_key(|lock| lock.lock_ttl) else { return Ok(true) };
    let current_ts = link.timestamp().await?;
    let request = CheckTxnStatusRequest {
        primary_key: lock.primary_lock.clone(),
        lock_ts: lock.lock_version,
        caller_start_ts: caller_ts,
        current_ts,
        // The lock's owner may not have prewritten its primary key yet.
        rollback_if_not_exist: physical_ms(current_ts)
            >= physical_ms(lock.lock_version).saturating_add(lock.lock_ttl),
        resolving_pessimistic_lock: lock.lock_type() == Op::PessimisticLock,
        ..CheckTxnStatusRequest::default()
    };
    let status = link.send(&encode_key(&lock.primary_lock), request).await?;
    if status.lock_ttl > 0 || status.error.is_some() {
        return Ok(false);
    }
    let keys: Vec<Bytes> = locks.iter().map(|lock| lock.key.clone()).collect();
    let (mut left, mut at_once) = (&keys[..], keys.len());
    while let Some(first) = left.first() {
        let end = if left.len() > 1 { link.region_end(&encode_key(first)).await? } else { Bytes::new() };
        let count = group(left, &end, |_| 0).min(at_once);
        match unlock(link, lock, &left[..count], status.commit_version).await {
            Ok(true) => left = &left[count..],
            // The store has a lower limit on the size of a write.
            Err(Lost { is_refused: true, .. }) if count > 1 => at_once = count / 2,
            failed => return failed,
        }
    }
    Ok(true)
}

/// Sends one request that commits the locks on `keys` at `commit_version`, or rolls them back if that is 0.
/// `lock` is one of the locks, and `keys` must be in one region. Returns whether the request succeeded.
async fn unlock(
    link: &mut impl Link,
    lock: &LockInfo,
    keys: &[Bytes],
    commit_version: u64,
) -> std::result::Result<bool, Lost> {
    let (first, start_version, keys) = (encode_key(&keys[0]), lock.lock_version, keys.to_vec());
    if lock.lock_type() == Op::PessimisticLock {
        // Such a lock holds no change, so it is removed whatever the outcome is.
        let request =
            PessimisticRollbackRequest { start_version, for_update_ts: u64::MAX, keys, ..Default::default() };
        return link.send(&first, request).await.map(|response| response.errors.is_empty());
    }
    let request = ResolveLockRequest { start_version, commit_version, keys, ..Default::default() };
    link.send(&first, request).await.map(|response| response.error.is_none())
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
        for live in resolve_all(link, locks, caller_ts).await? {
            safe_point = safe_point.min(live.lock_version.saturating_sub(1));
        }
        let Some(next) = next else { return Ok(safe_point) };
        from = next;
    }
}

/// Commits or rolls back `lock` if its transaction has finished or expired, and returns `true` in that case.
/// Returns `false`, and leaves the lock in place, if the transaction is still active. `caller_ts` is a recent
/// timestamp.
///
/// # Errors
/// [`Error::Timeout`] if the cluster does not respond.
pub async fn resolve_lock(link: &mut impl Link, lock: &LockInfo, caller_ts: u64) -> Result<bool> {
    Ok(resolve_all(link, vec![lock.clone()], caller_ts).await?.is_empty())
}

/// Commits or rolls back those of `locks` whose transactions have finished or expired. Returns the other
/// locks, which are left in place. The locks of one transaction in one region are resolved with a single
/// request, unless that request would be too large.
///
/// # Errors
/// [`Error::Timeout`] if the cluster does not respond.
pub async fn resolve_all(
    link: &mut impl Link,
    locks: Vec<LockInfo>,
    caller_ts: u64,
) -> Result<Vec<LockInfo>> {
    let mut live = Vec::new();
    for locks in by_transaction(link, locks) {
        let mut attempts = 0;
        let has_ended = loop {
            match resolve(link, &locks, caller_ts).await {
                Ok(has_ended) => break has_ended,
                Err(Lost { why, .. }) => rest(link, &mut attempts, why).await?,
            }
        };
        if !has_ended {
            live.extend(locks);
        }
    }
    Ok(live)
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

/// Sends a `ScanLock` request to the region that holds the key `from`. It asks for the locks at or after
/// `from` whose transactions started at or before `max_version`.
///
/// Returns the locks, and the maximum number of locks that the request asked for. That maximum is halved
/// whenever the store rejects the request, because the response may have been too large.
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
