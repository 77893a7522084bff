//! Bounds on the timestamps and lock TTLs that clients ask a store to keep.
//!
//! A record with a future timestamp conflicts with every later write of its key, and a live lock holds back
//! the GC safe point of the whole cluster. The bounds refer to the scheduler's time, never to the system
//! clock.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use bytes::Bytes;
use client::pd::Pd;
use kv::client::{Link, RpcError};
use kv::codec::encode_key;
use kv::txn::time::physical_ms;
use proto::kvrpcpb::{CheckTxnStatusRequest, ScanLockRequest};

use crate::internal_client;
use crate::key_format::Rejection;

const HOUR_MS: u64 = 3_600_000;
/// The exclusive upper bound on a lock's TTL, in milliseconds. A TTL counts from the start of its
/// transaction.
pub(super) const LOCK_TTL_LIMIT_MS: u64 = 24 * HOUR_MS;
/// The maximum time from a request that sets a lock's TTL to the lock's expiry, in milliseconds. The Java
/// client asks for one hour.
const LOCK_REMAINING_MS_MAX: u64 = 2 * HOUR_MS;
/// How far a timestamp may be ahead of the store's estimate of the scheduler's time.
const TOLERANCE_MS: u64 = 1_000;

/// Checks that `ttl_ms` is below [`LOCK_TTL_LIMIT_MS`]. This check does not need the scheduler's time.
pub(super) fn check_ttl(ttl_ms: u64) -> Result<(), Rejection> {
    if ttl_ms < LOCK_TTL_LIMIT_MS {
        return Ok(());
    }
    Err(Rejection::Invalid(format!(
        "the lock TTL of {ttl_ms} ms is too long: it must be below {LOCK_TTL_LIMIT_MS} ms. Use a short \
         TTL, and extend it with heartbeats"
    )))
}

/// An estimate of the scheduler's current time, used to reject requests whose timestamps lie in the future.
/// It is the last timestamp from the scheduler plus the time that has passed on the local monotonic clock.
/// All clones share one estimate.
///
/// A timestamp that the estimate allows is accepted without a round trip, even while the scheduler is down.
/// Before a request is rejected, it is checked again against a fresh timestamp from the scheduler.
#[derive(Clone)]
pub(super) struct ClusterTime {
    pd: Pd,
    /// The physical time of the last timestamp from the scheduler, in milliseconds, and the instant at which
    /// it arrived.
    last: Arc<Mutex<Option<(u64, Instant)>>>,
}

impl ClusterTime {
    pub(super) fn new(pd: Pd) -> ClusterTime {
        ClusterTime { pd, last: Arc::default() }
    }

    /// Fetches a timestamp from the scheduler, and uses it to update this store's estimate of the scheduler's
    /// time. Returns the timestamp's physical time in milliseconds.
    pub(super) async fn refresh(&self) -> Result<u64, Rejection> {
        let now = self.pd.clone().timestamp().await;
        let now =
            now.map_err(|error| Rejection::Unavailable(format!("cannot check a timestamp: {error}")))?;
        let now_ms = physical_ms(now);
        *self.last.lock().unwrap_or_else(PoisonError::into_inner) = Some((now_ms, Instant::now()));
        Ok(now_ms)
    }

    /// Returns the milliseconds by which `time_ms` is ahead of the scheduler's time, or `None` if that is at
    /// most `allowed_ms`.
    async fn ahead_by_more_than(&self, time_ms: u64, allowed_ms: u64) -> Result<Option<u64>, Rejection> {
        let last = *self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let estimate_ms = last.map_or(0, |(last_ms, arrived)| last_ms + arrived.elapsed().as_millis() as u64);
        if time_ms <= estimate_ms + allowed_ms {
            return Ok(None);
        }
        let ahead_ms = time_ms.saturating_sub(Box::pin(self.refresh()).await?);
        Ok((ahead_ms > allowed_ms).then_some(ahead_ms))
    }

    /// Checks that the timestamp `ts` is not in the future.
    pub(super) async fn check_timestamp(&self, ts: u64) -> Result<(), Rejection> {
        let Some(ahead_ms) = self.ahead_by_more_than(physical_ms(ts), TOLERANCE_MS).await? else {
            return Ok(());
        };
        Err(Rejection::Invalid(format!(
            "the timestamp {ts} is {ahead_ms} ms in the future. Use a timestamp that the scheduler has \
             allocated"
        )))
    }

    /// Checks that a lock with the TTL `ttl_ms`, of the transaction that began at `start_ts`, expires within
    /// [`LOCK_REMAINING_MS_MAX`] from now.
    pub(super) async fn check_expiry(&self, start_ts: u64, ttl_ms: u64) -> Result<(), Rejection> {
        let expiry_ms = physical_ms(start_ts).saturating_add(ttl_ms);
        let Some(ahead_ms) = self.ahead_by_more_than(expiry_ms, LOCK_REMAINING_MS_MAX).await? else {
            return Ok(());
        };
        Err(Rejection::Invalid(format!(
            "the lock TTL of {ttl_ms} ms is too long: the lock would expire in {ahead_ms} ms, and the \
             limit is {LOCK_REMAINING_MS_MAX} ms. Use a short TTL, and extend it with heartbeats"
        )))
    }

    /// Returns whether the transaction `start_ts`, which holds the lock on `key`, has committed its primary
    /// key at `commit_ts`.
    ///
    /// A store normally rejects a commit timestamp that lies in the future, but earlier TinyKV releases
    /// accepted it. If a primary key was committed that way, the transaction's other locks must be resolved
    /// with the same timestamp, or they would stay forever. This check recognizes that case.
    pub(super) async fn is_committed_at(
        &self,
        key: &Bytes,
        start_ts: u64,
        commit_ts: u64,
    ) -> Result<bool, Rejection> {
        let unavailable = |error: RpcError| {
            Rejection::Unavailable(format!("cannot check a commit timestamp: {}", error.why))
        };
        let mut client = internal_client::new(self.pd.clone());
        let scan =
            ScanLockRequest { max_version: start_ts, start_key: key.clone(), limit: 1, ..Default::default() };
        let locks = client.send(&encode_key(key), scan).await.map_err(unavailable)?.locks;
        let Some(lock) = locks.into_iter().find(|lock| lock.lock_version == start_ts) else {
            return Ok(false);
        };
        let primary = encode_key(&lock.primary_lock);
        // With a `current_ts` of zero, the request rolls nothing back.
        let check =
            CheckTxnStatusRequest { primary_key: lock.primary_lock, lock_ts: start_ts, ..Default::default() };
        Ok(client.send(&primary, check).await.map_err(unavailable)?.commit_version == commit_ts)
    }
}
