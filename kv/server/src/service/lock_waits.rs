//! Lets a request for a pessimistic lock wait until the transaction that blocks it releases a lock.
//!
//! A waiting request holds no latch. It is retried whenever this store has served a request that may have
//! released a lock of the blocking transaction. Waiters are not queued, so any of them may get the lock. If
//! the wait times out, the response reports the blocking lock as an error. The client then checks whether
//! that lock has expired, and retries.
//!
//! A lock whose own TTL has expired is reported without a wait, but only once to each waiter. Its transaction
//! may still be alive, because heartbeats extend only the primary lock.
//!
//! A wait that lasts longer than `REPORT_AFTER` is reported to the deadlock detector. If the wait would close
//! a cycle of waiting transactions, its request fails with a deadlock error.
//!
//! A blocked prewrite does not wait on the store: its client backs off and retries. That wait is reported
//! too, when a retry meets a lock of the same transaction again.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use client::pd::Pd;
use kv::service::MemoryBudget;
use kv::txn::time::physical_ms;
use prost::Message as _;
use proto::kvrpcpb::*;
use runtime::deadlocks::WaitGraph;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use tonic::{Response, Status};

/// The default and maximum time that a pessimistic lock request waits for another transaction to release its
/// lock. It is TiKV's default, and is shorter than the request timeouts of all clients.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// How long a request waits for another transaction's lock before the store reports the wait to the deadlock
/// detector. Most lock waits are shorter, and so do not cost a request to the scheduler.
const REPORT_AFTER: Duration = Duration::from_millis(25);
/// How long the response to a blocked prewrite waits for the deadlock detector.
const REPORT_TIMEOUT: Duration = Duration::from_millis(200);

/// The memory limit in bytes for all requests that wait for a lock. A request that does not fit reports the
/// blocking lock at once, and its client retries.
const WAITING_BYTES_MAX: u64 = 16 << 20;
/// The memory that a waiting request needs in addition to its keys, in bytes.
const REQUEST_BYTES: u64 = 4096;
/// The maximum number of blocked prewrites, and of reported expired locks, that a store remembers.
const REMEMBERED_MAX: usize = 4096;

/// The requests that wait for locks on this store.
pub(super) struct LockWaits {
    /// For each transaction whose lock blocks a request, the channel that wakes the blocked requests. The key
    /// is the transaction's start timestamp.
    holders: Mutex<BTreeMap<u64, watch::Sender<()>>>,
    /// The time at which a prewrite was first blocked, by the start timestamps of its transaction and of the
    /// lock's transaction.
    blocked_prewrites: Mutex<BTreeMap<(u64, u64), Instant>>,
    /// A hash for each expired lock and the waiter to which it was reported.
    reported_expired: Mutex<BTreeSet<u64>>,
    detector: Detector,
    memory: MemoryBudget,
}

#[derive(Clone)]
enum Detector {
    Scheduler(Pd),
    Local(Arc<Mutex<WaitGraph>>),
}

impl Detector {
    /// Reports that the transaction `waiter` waits up to `duration` for a lock of `holder`, and returns
    /// whether that is a deadlock ([`WaitGraph::wait`]). Returns `false` if the scheduler cannot be reached.
    async fn wait(mut self, waiter: u64, holder: u64, duration: Duration) -> bool {
        match &mut self {
            Detector::Scheduler(pd) => pd.report_wait(waiter, holder, duration).await.unwrap_or(false),
            Detector::Local(graph) => {
                let mut graph = graph.lock().unwrap_or_else(PoisonError::into_inner);
                graph.record_wait(waiter, holder, duration, Instant::now().into_std())
            }
        }
    }
}

/// A subscription that wakes one waiting request when the transaction `holder` releases a lock. All requests
/// that wait for `holder` share one notification channel, which is removed when the last subscription is
/// dropped.
struct LockWatch<'a> {
    waits: &'a LockWaits,
    holder: u64,
    released: Option<watch::Receiver<()>>,
}

impl LockWatch<'_> {
    /// Waits for a notification that the watched transaction may have released a lock. Returns `true` if one
    /// arrives, and `false` if `deadline` passes first.
    async fn is_released_by(&mut self, deadline: Instant) -> bool {
        let Some(released) = &mut self.released else { return false };
        timeout_at(deadline, released.changed()).await.is_ok()
    }
}

impl Drop for LockWatch<'_> {
    fn drop(&mut self) {
        self.released = None;
        let mut holders = self.waits.holders.lock().unwrap_or_else(PoisonError::into_inner);
        if holders.get(&self.holder).is_some_and(watch::Sender::is_closed) {
            holders.remove(&self.holder);
        }
    }
}

impl LockWaits {
    /// Creates an empty table of lock waits. Deadlocks are detected by the scheduler `pd`, or by this store
    /// itself if `pd` is `None`.
    pub(super) fn new(pd: Option<Pd>) -> LockWaits {
        let detector = pd.map_or_else(|| Detector::Local(Arc::default()), Detector::Scheduler);
        let memory = MemoryBudget::new(WAITING_BYTES_MAX);
        LockWaits {
            holders: Mutex::default(),
            blocked_prewrites: Mutex::default(),
            reported_expired: Mutex::default(),
            detector,
            memory,
        }
    }

    /// Wakes the requests that wait for a lock of the transaction `holder`.
    pub(super) fn wake(&self, holder: u64) {
        if let Some(waiters) = self.holders.lock().unwrap_or_else(PoisonError::into_inner).get(&holder) {
            waiters.send_replace(());
        }
    }

    /// Serves the pessimistic lock `request` by calling `attempt`. While another transaction's lock blocks
    /// it, waits for a release and calls `attempt` again. Gives up if the wait times out, would be a
    /// deadlock, or exceeds the memory limit for waiting requests.
    pub(super) async fn run<F: Future<Output = Result<Response<PessimisticLockResponse>, Status>>>(
        &self,
        request: &PessimisticLockRequest,
        attempt: impl Fn() -> F,
    ) -> Result<Response<PessimisticLockResponse>, Status> {
        let deadline = Instant::now()
            + match request.wait_timeout {
                0 => WAIT_MAX,
                ms => WAIT_MAX.min(Duration::from_millis(u64::try_from(ms).unwrap_or(0))),
            };
        let (mut watch, reservation): (Option<LockWatch<'_>>, _) = (None, self.memory.new_reservation());
        let keys_bytes = size_of_val(&request.mutations[..]) + request.encoded_len();
        let fits = || reservation.bytes() > 0 || reservation.grow(REQUEST_BYTES + keys_bytes as u64);
        loop {
            let response = attempt().await?;
            let lock = response.get_ref().errors.first().and_then(|error| error.locked.clone());
            let lock = lock.filter(|lock| !self.is_newly_expired(request, lock));
            let Some(lock) = lock.filter(|_| Instant::now() < deadline && fits()) else {
                return Ok(response);
            };
            let Some(watch) = watch.as_mut().filter(|watch| watch.holder == lock.lock_version) else {
                // The lock may have been released before the watch began, so look at it once more.
                watch = Some(self.watch(lock.lock_version));
                continue;
            };
            drop(response);
            if self.is_deadlock(request.start_version, watch, deadline).await {
                let errors = vec![deadlock(&lock)];
                return Ok(Response::new(PessimisticLockResponse { errors, ..Default::default() }));
            }
        }
    }

    /// Returns whether `lock` has expired, and blocks the transaction of `request` for the first time since.
    fn is_newly_expired(&self, request: &PessimisticLockRequest, lock: &LockInfo) -> bool {
        if physical_ms(request.for_update_ts.saturating_sub(lock.lock_version)) <= lock.lock_ttl {
            return false;
        }
        let mut reported = self.reported_expired.lock().unwrap_or_else(PoisonError::into_inner);
        if reported.len() >= REMEMBERED_MAX {
            reported.clear();
        }
        let wait = (request.start_version, lock.lock_version, &lock.key);
        reported.insert(BuildHasherDefault::<DefaultHasher>::new().hash_one(wait))
    }

    /// Examines the `errors` of a prewrite of the transaction `waiter`. If they report a lock, and waiting
    /// for it would be a deadlock, replaces them with a deadlock error.
    pub(super) async fn check_prewrite(&self, waiter: u64, errors: &mut Vec<KeyError>) {
        let Some(lock) = errors.first().and_then(|error| error.locked.as_ref()) else { return };
        let holder = lock.lock_version;
        if self.blocked_since(waiter, holder).elapsed() < REPORT_AFTER {
            return;
        }
        let report = self.detector.clone().wait(waiter, holder, WAIT_MAX);
        if timeout_at(Instant::now() + REPORT_TIMEOUT, report).await.unwrap_or(false) {
            // TiKV's clients expect no deadlock error from a prewrite, but restart after a write conflict.
            let key = lock.key.clone();
            let conflict = WriteConflict { start_ts: waiter, conflict_ts: holder, key, ..Default::default() };
            *errors = vec![KeyError { conflict: Some(conflict), ..deadlock(lock) }];
        }
    }

    /// Returns the time at which a lock of `holder` first blocked a prewrite of `waiter`.
    fn blocked_since(&self, waiter: u64, holder: u64) -> Instant {
        let mut blocked = self.blocked_prewrites.lock().unwrap_or_else(PoisonError::into_inner);
        if blocked.len() >= REMEMBERED_MAX {
            // Most of these waits have ended. The others are reported one retry later.
            blocked.clear();
        }
        *blocked.entry((waiter, holder)).or_insert_with(Instant::now)
    }

    fn watch(&self, holder: u64) -> LockWatch<'_> {
        let mut holders = self.holders.lock().unwrap_or_else(PoisonError::into_inner);
        LockWatch { waits: self, holder, released: Some(holders.entry(holder).or_default().subscribe()) }
    }

    /// Makes the transaction `waiter` wait until the transaction that blocks it releases a lock, which
    /// `watch` signals, or until `deadline`. Returns `false` in both cases. Returns `true` as soon as the
    /// wait is found to be a deadlock.
    async fn is_deadlock(&self, waiter: u64, watch: &mut LockWatch<'_>, deadline: Instant) -> bool {
        if watch.is_released_by(deadline.min(Instant::now() + REPORT_AFTER)).await {
            return false;
        }
        let report = self.detector.clone().wait(waiter, watch.holder, deadline - Instant::now());
        if timeout_at(deadline, report).await.unwrap_or(false) {
            return true;
        }
        if watch.is_released_by(deadline).await {
            tokio::spawn(self.detector.clone().wait(waiter, watch.holder, Duration::ZERO));
        }
        false
    }
}

fn deadlock(lock: &LockInfo) -> KeyError {
    let deadlock = Deadlock { lock_ts: lock.lock_version, lock_key: lock.key.clone() };
    KeyError { deadlock: Some(deadlock), ..KeyError::default() }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use futures_util::FutureExt;

    use super::*;

    const HOLDER: u64 = 5;

    /// Tests the memory limit for waiting requests. The test never yields to the runtime, so no wait can time
    /// out, however slow the machine is.
    #[tokio::test]
    async fn a_request_waits_only_if_it_fits_into_the_memory_for_waiting_requests() {
        let (waits, is_locked) = (LockWaits::new(None), AtomicBool::new(true));
        let attempt = || async {
            let locked = Some(LockInfo { lock_version: HOLDER, ..Default::default() });
            let error = is_locked.load(Ordering::Relaxed).then(|| KeyError { locked, ..Default::default() });
            Ok(Response::new(PessimisticLockResponse { errors: Vec::from_iter(error), ..Default::default() }))
        };
        // Two such requests fit, and a third does not.
        let key = KeyToLock { key: vec![7; WAITING_BYTES_MAX as usize / 3].into(), ..Default::default() };
        let request = PessimisticLockRequest { mutations: vec![key], start_version: 9, ..Default::default() };
        let begin_wait = || {
            let mut waiting = Box::pin(waits.run(&request, attempt));
            assert!((&mut waiting).now_or_never().is_none(), "the request must wait");
            waiting
        };
        let (first, second) = (begin_wait(), begin_wait());
        let third = waits.run(&request, attempt).now_or_never().expect("the request must not wait");
        assert!(third.unwrap().get_ref().errors[0].locked.is_some(), "its client learns of the lock");

        // Both a cancelled request and a finished one return their memory.
        drop(first);
        let fourth = begin_wait();
        is_locked.store(false, Ordering::Relaxed);
        waits.wake(HOLDER);
        for waiting in [second, fourth] {
            assert_eq!(waiting.now_or_never().expect("the request is woken").unwrap().get_ref().errors, []);
        }
        assert_eq!((waits.memory.used(), waits.holders.lock().unwrap().len()), (0, 0));
    }

    #[tokio::test]
    async fn an_expired_lock_is_reported_at_once_and_waited_for_if_it_stays() {
        let waits = LockWaits::new(None);
        let for_update_ts = kv::txn::time::at_ms(4_000);
        let request = PessimisticLockRequest { start_version: 9, for_update_ts, ..Default::default() };
        let has_to_wait = |key: &'static str, lock_ttl| {
            let lock = LockInfo { key: key.into(), lock_version: HOLDER, lock_ttl, ..Default::default() };
            let errors = vec![KeyError { locked: Some(lock), ..Default::default() }];
            let response = PessimisticLockResponse { errors, ..Default::default() };
            waits.run(&request, || async { Ok(Response::new(response.clone())) }).now_or_never().is_none()
        };
        assert!(has_to_wait("live", 5_000));
        for key in ["a", "b"] {
            assert_eq!([has_to_wait(key, 3_000), has_to_wait(key, 3_000)], [false, true], "{key}");
        }
    }
}
