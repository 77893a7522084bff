//! Commits or rolls back the locks that other transactions have left behind: those that block a request, and
//! those that are old enough to block garbage collection.
//!
//! If a response reports several locks of one transaction, the client checks that transaction's status only
//! once, and resolves the locks with one request per region. The requests for different transactions and
//! regions are sent at once.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use proto::kvrpcpb::*;

use super::batch::{REQUEST_KEYS_MAX, batch_len};
use super::call::Call;
use super::error::{Error, Result, describe};
use super::link::{Link, RpcError};
use super::retry::{Backoff, RetryReason, region_end, timestamp};
use crate::codec::{encode_key, first_key_from};
use crate::txn::time::physical_ms;

/// Maximum number of locks that one `ScanLock` request asks for.
const SCAN_LOCK_LIMIT: u32 = REQUEST_KEYS_MAX as u32;

/// The result of one attempt at a transaction's request: its response, or the reason to retry it.
pub(super) type Attempt<A> = std::result::Result<A, RetryReason>;
/// The result of one attempt to resolve a transaction's locks: whether they are gone, or the failed request.
type Resolution = std::result::Result<bool, RpcError>;

/// Sends a request with [`send_once`], which also tries to resolve the locks of other transactions that block
/// it. Retries until no lock blocks the request.
pub(super) async fn send_until_unlocked<C: Call>(
    link: &mut impl Link,
    start_ts: u64,
    key: &[u8],
    request: C,
    take_errors: impl Fn(&mut C::Answer) -> Vec<KeyError>,
) -> Result<C::Answer> {
    let mut backoff = Backoff::default();
    loop {
        match send_once(link, start_ts, key, request.clone(), &take_errors).await? {
            Ok(response) => return Ok(response),
            Err(reason) => backoff.wait(link, reason).await?,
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
) -> Result<Attempt<C::Answer>> {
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
    sent: std::result::Result<A, RpcError>,
    take_errors: impl Fn(&mut A) -> Vec<KeyError>,
) -> Result<Attempt<A>> {
    check_responses(link, start_ts, vec![sent], take_errors).await.remove(0)
}

/// Works like [`check_response`] for each request of a round, but resolves the locks of all responses
/// together.
pub(super) async fn check_responses<A>(
    link: &mut impl Link,
    start_ts: u64,
    sent: Vec<std::result::Result<A, RpcError>>,
    take_errors: impl Fn(&mut A) -> Vec<KeyError>,
) -> Vec<Result<Attempt<A>>> {
    let (mut results, mut locks) = (Vec::new(), Vec::new());
    for result in sent {
        results.push(result.map(|mut response| {
            let errors = take_errors(&mut response);
            locks.extend(errors.iter().map_while(|error| error.locked.clone()));
            (response, errors)
        }));
    }
    let (mut is_unblocked, mut cause) = (results.iter().all(std::result::Result::is_ok), String::new());
    for groups in group_by_transaction(link, locks).chunks(link.concurrency()) {
        for result in resolve(link, groups, start_ts).await {
            is_unblocked &= result == Ok(true);
            // A failure here does no harm, because the next attempt finds the locks again.
            if let Err(RpcError { why: reason, .. }) = result {
                cause = format!(", and resolving a lock failed: {reason}");
            }
        }
    }
    let decide = |result: std::result::Result<(A, Vec<KeyError>), RpcError>| {
        let (response, errors) = match result {
            Ok(received) => received,
            Err(RpcError { is_refused: true, why: reason, .. }) => return Err(Error::Refused(reason)),
            Err(RpcError { why: reason, .. }) => return Ok(Err(reason.into())),
        };
        if let Some(error) = errors.iter().find(|error| error.locked.is_none()) {
            let reason = describe(error);
            return Err(if error.abort.is_empty() {
                Error::Conflict(reason)
            } else {
                Error::Refused(reason)
            });
        }
        Ok(errors
            .last()
            .map_or(Ok(response), |error| Err(RetryReason { why: describe(error) + &cause, is_unblocked })))
    };
    results.into_iter().map(decide).collect()
}

/// Groups `locks` so that one check of a transaction's status decides the outcome of a whole group. The locks
/// of a group have the same transaction and primary key, and either all or none of them are pessimistic. Each
/// group is sorted by key.
fn group_by_transaction(link: &impl Link, mut locks: Vec<LockInfo>) -> Vec<Vec<LockInfo>> {
    if !link.resolves_locks_together() {
        return locks.into_iter().map(|lock| vec![lock]).collect();
    }
    locks.sort_by(|a, b| a.key.cmp(&b.key));
    let mut groups: BTreeMap<_, Vec<LockInfo>> = BTreeMap::new();
    for lock in locks {
        groups
            .entry((lock.lock_version, lock.primary_lock.clone(), is_pessimistic(&lock)))
            .or_default()
            .push(lock);
    }
    groups.into_values().collect()
}

/// Checks the status of the transaction of each of `groups`, which come from [`group_by_transaction`].
/// Commits or rolls back the locks of those that have finished. `caller_ts` is the start timestamp of the
/// transaction that the locks block.
async fn resolve(link: &mut impl Link, groups: &[Vec<LockInfo>], caller_ts: u64) -> Vec<Resolution> {
    let current_ts = match link.timestamp().await {
        Ok(current_ts) => current_ts,
        Err(rpc_error) => return vec![Err(rpc_error); groups.len()],
    };
    let checks = groups.iter().map(|locks| status_check(locks, caller_ts, current_ts)).collect();
    let statuses = link.send_all(checks).await;
    let (mut results, mut pending) = (Vec::new(), VecDeque::new());
    for (group, status) in statuses.into_iter().enumerate() {
        results.push(match status {
            Ok(status) if status.lock_ttl > 0 || status.error.is_some() => Ok(false),
            Ok(status) => split_by_region(link, &groups[group]).await.map(|batches| {
                let commit_version = status.commit_version;
                pending.extend(batches.into_iter().map(|locks| Unlock { group, locks, commit_version }));
                true
            }),
            Err(rpc_error) => Err(rpc_error),
        });
    }
    while let Some(first) = pending.front() {
        let is_same_kind =
            |next: &&Unlock<'_>| is_pessimistic(&next.locks[0]) == is_pessimistic(&first.locks[0]);
        let count = pending.iter().take(link.concurrency()).take_while(is_same_kind).count();
        let round: Vec<Unlock<'_>> = pending.drain(..count).collect();
        for (result, batch) in unlock(link, &round).await.into_iter().zip(round) {
            match result {
                Ok(true) => {}
                // The store has a lower limit on the size of a write.
                Err(RpcError { is_refused: true, .. }) if batch.locks.len() > 1 => {
                    let (left, right) = batch.locks.split_at(batch.locks.len() / 2);
                    pending.extend([left, right].map(|locks| Unlock { locks, ..batch }));
                }
                failed => {
                    results[batch.group] = failed;
                    pending.retain(|other| other.group != batch.group);
                }
            }
        }
    }
    results
}

/// Returns the request that checks the status of the transaction that holds `locks`, with its routing key.
fn status_check(locks: &[LockInfo], caller_ts: u64, current_ts: u64) -> (Bytes, CheckTxnStatusRequest) {
    let (lock, ttl_ms) = (&locks[0], locks.iter().map(|lock| lock.lock_ttl).fold(0, u64::max));
    let request = CheckTxnStatusRequest {
        primary_key: lock.primary_lock.clone(),
        lock_ts: lock.lock_version,
        caller_start_ts: caller_ts,
        current_ts,
        // The lock's owner may not have prewritten its primary key yet.
        rollback_if_not_exist: physical_ms(current_ts)
            >= physical_ms(lock.lock_version).saturating_add(ttl_ms),
        resolving_pessimistic_lock: is_pessimistic(lock),
        ..CheckTxnStatusRequest::default()
    };
    (encode_key(&lock.primary_lock).into(), request)
}

/// Splits `locks`, which are sorted by key, into batches that each fit into one request to one region.
async fn split_by_region<'a>(
    link: &mut impl Link,
    locks: &'a [LockInfo],
) -> std::result::Result<Vec<&'a [LockInfo]>, RpcError> {
    let (keys, mut batches, mut start) = (keys_of(locks), Vec::new(), 0);
    while start < keys.len() {
        let is_last = start + 1 == keys.len();
        let end = if is_last { Bytes::new() } else { link.region_end(&encode_key(&keys[start])).await? };
        let count = batch_len(&keys[start..], &end, |_| 0);
        batches.push(&locks[start..start + count]);
        start += count;
    }
    Ok(batches)
}

/// The locks of a finished transaction that one request resolves.
#[derive(Clone, Copy)]
struct Unlock<'a> {
    /// The index of the locks' group in the call of [`resolve`].
    group: usize,
    locks: &'a [LockInfo],
    /// The transaction's commit timestamp, or 0 if it was rolled back.
    commit_version: u64,
}

/// Sends one request for each of `batches`, and returns whether it succeeded. Either all or none of the locks
/// must be pessimistic.
async fn unlock(link: &mut impl Link, batches: &[Unlock<'_>]) -> Vec<Resolution> {
    let (mut rollbacks, mut resolves) = (Vec::new(), Vec::new());
    for &Unlock { locks, commit_version, .. } in batches {
        let (first, start_version, keys) =
            (Bytes::from(encode_key(&locks[0].key)), locks[0].lock_version, keys_of(locks));
        if is_pessimistic(&locks[0]) {
            // Such a lock holds no change, so it is removed whatever the outcome is.
            let request =
                PessimisticRollbackRequest { start_version, for_update_ts: u64::MAX, keys, context: None };
            rollbacks.push((first, request));
        } else {
            let request = ResolveLockRequest { start_version, commit_version, keys, ..Default::default() };
            resolves.push((first, request));
        }
    }
    if resolves.is_empty() {
        link.send_all(rollbacks).await.into_iter().map(|sent| Ok(sent?.errors.is_empty())).collect()
    } else {
        link.send_all(resolves).await.into_iter().map(|sent| Ok(sent?.error.is_none())).collect()
    }
}

fn keys_of(locks: &[LockInfo]) -> Vec<Bytes> {
    locks.iter().map(|lock| lock.key.clone()).collect()
}

pub(super) fn is_pessimistic(lock: &LockInfo) -> bool {
    lock.lock_type() == Op::PessimisticLock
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
    for groups in group_by_transaction(link, locks).chunks(link.concurrency()) {
        let (mut groups, mut backoff) = (groups.to_vec(), Backoff::default());
        loop {
            let mut failure = None;
            for (result, locks) in
                resolve(link, &groups, caller_ts).await.into_iter().zip(std::mem::take(&mut groups))
            {
                match result {
                    Ok(true) => backoff.on_progress(link),
                    Ok(false) => live.extend(locks),
                    Err(rpc_error) => {
                        failure = Some(rpc_error.why);
                        groups.push(locks);
                    }
                }
            }
            let Some(reason) = failure else { break };
            backoff.wait(link, reason).await?;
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
    let (locks, limit) = scan_locks_in_region(link, from, max_version).await?;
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
async fn scan_locks_in_region(
    link: &mut impl Link,
    from: &Bytes,
    max_version: u64,
) -> Result<(Vec<LockInfo>, u32)> {
    let mut request = ScanLockRequest {
        max_version,
        start_key: from.clone(),
        limit: SCAN_LOCK_LIMIT,
        ..ScanLockRequest::default()
    };
    let mut backoff = Backoff::default();
    loop {
        match link.send(&encode_key(from), request.clone()).await {
            Ok(ScanLockResponse { error: None, locks, .. }) => return Ok((locks, request.limit)),
            Ok(ScanLockResponse { error: Some(error), .. }) => return Err(Error::Refused(error.abort)),
            // The locks' keys are too long to fit into one response.
            Err(RpcError { is_refused: true, .. }) if request.limit > 1 => request.limit /= 2,
            Err(RpcError { is_refused: true, why, .. }) => return Err(Error::Refused(why)),
            Err(RpcError { why, .. }) => backoff.wait(link, why).await?,
        }
    }
}
