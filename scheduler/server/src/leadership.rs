//! The scheduler's core during one term of leadership. Requests access the core one at a time, and no
//! response is sent before the state that it depends on is durable.
//!
//! ```text
//!   request ──▶ core, under a lock ──▶ response waits ──▶ sent
//!                      │ changes            ▲ durable up to this batch
//!                      └───▶ writer thread: one write for all queued batches (group commit)
//! ```
//!
//! | response | waits until this is durable |
//! |---|---|
//! | timestamps | an upper bound on all timestamps so far, from which a restarted scheduler continues |
//! | all others | all earlier changes to allocated ids, stores and options |
//!
//! With etcd, timestamps also wait for a read of etcd that began after their allocation, and confirms the leadership.
//! The lease alone would let a deposed leader whose clock was stopped hand out timestamps from the past.
//!
//! No response waits for the data of region heartbeats, because leaders send that again if it is lost.
//!
//! A leadership ends permanently when a write fails, when its lease expires, or when [`Leadership::end`] is
//! called. No response is sent after that.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use scheduler::{Change, Cluster};
use tokio::sync::watch;

use crate::durable::Durable;
use crate::storage_health::{PROBE_INTERVAL, STALL_TIMEOUT, STALLED, StorageHealth};

/// The deadline until which this process may respond as the leader. All clones share one deadline.
#[derive(Clone, Debug)]
pub struct Lease(Arc<watch::Sender<Option<Instant>>>);

impl Lease {
    /// Creates a lease that ends at `end`, or never if `end` is `None`.
    pub fn until(end: Option<Instant>) -> Lease {
        Lease(Arc::new(watch::Sender::new(end)))
    }

    /// Moves the end of the lease to `end`.
    pub fn renew(&self, end: Instant) {
        self.0.send_replace(Some(end));
    }

    /// Returns whether another scheduler can take over.
    fn can_end(&self) -> bool {
        self.0.borrow().is_some()
    }

    /// Returns whether the lease has ended.
    pub fn has_ended(&self) -> bool {
        self.0.borrow().is_some_and(|end| Instant::now() >= end)
    }

    /// Waits until the lease has ended.
    pub async fn ended(&self) {
        let mut renewed = self.0.subscribe();
        while !self.has_ended() {
            let remaining = self.0.borrow().map(|end| end.saturating_duration_since(Instant::now()));
            // A timeout means that the lease may have ended. `changed` cannot fail, because `self` holds the
            // sender.
            drop(tokio::time::timeout(remaining.unwrap_or(Duration::MAX), renewed.changed()).await);
        }
    }
}

/// The kind of state that must be durable before a response is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DependsOn {
    /// The response contains timestamps. It waits until an upper bound on them is on disk, so that a
    /// restarted scheduler cannot allocate them again.
    Time,
    /// Marks a response that depends on the scheduler's decisions, such as allocated ids, registered stores
    /// and options. The response is sent only after all earlier changes to those are on disk. It does not
    /// wait for disk writes that only reserve future timestamps.
    Decisions,
}

/// The maximum number of batches of state changes that are queued for the disk. Beyond it, even responses
/// that do not depend on those changes wait, which applies backpressure.
const BACKLOG_MAX: u64 = 10_000;
/// The milliseconds without any access to the core that show that the process was paused. The event log
/// accesses it every second.
const PAUSE_MS: u64 = 2000;

/// The scheduler's cluster state and the thread that persists it, for one term as the leading scheduler.
pub struct Leadership {
    core: Mutex<Core>,
    lease: Lease,
    /// The instant at which this scheduler became the leader. The times of store heartbeats are measured from
    /// it.
    started: Instant,
    shared: Arc<Shared>,
    writer: Mutex<Option<thread::JoinHandle<()>>>,
}

struct Core {
    cluster: Cluster,
    /// The queue to the writer thread. It is dropped to stop the thread.
    queue: Option<mpsc::Sender<Batch>>,
    /// The sequence number of the latest batch of state changes that was queued for the disk.
    last_batch: u64,
    /// The sequence number of the last queued disk write that raises the upper bound on timestamps. A
    /// response with timestamps waits until that write is durable.
    last_timestamp_batch: u64,
    /// The sequence number of the latest queued disk write that records a decision of the scheduler, such as
    /// reserving ids, registering a store or setting an option. A response that depends on such decisions,
    /// rather than on timestamps, is held back until that write is on disk.
    last_decision_batch: u64,
    /// The [age](Leadership::age_ms) of the leadership at the last access.
    accessed_ms: u64,
}

/// The changes that one request caused, with their batch number.
type Batch = (u64, Vec<Change>);

/// The state that the writer thread shares with requests.
#[derive(Default)]
struct Shared {
    /// The sequence number of the latest batch of state changes that has been persisted.
    durable_batch: watch::Sender<u64>,
    /// The number of responses that have asked for a confirmation of the leadership.
    requested_confirmations: watch::Sender<u64>,
    /// The number of those responses that have got it.
    confirmations: watch::Sender<u64>,
    /// The reason why the leadership ended, if it has.
    ended: watch::Sender<Option<String>>,
    storage: Mutex<StorageHealth>,
    storage_error: OnceLock<anyhow::Error>,
}

/// A response that must not be sent until the state that it depends on is durable.
#[must_use]
pub struct Decided<T> {
    result: T,
    depends_on: u64,
    /// The number of confirmations that the response waits for.
    confirmations: u64,
    leadership: Arc<Leadership>,
}

impl Leadership {
    /// Starts this scheduler's term as the leader, with the state `cluster` and a thread that writes its
    /// changes to `storage`. The term ends when `lease` does, at the latest.
    pub fn new(cluster: Cluster, mut storage: Box<dyn Durable>, lease: Lease) -> Arc<Leadership> {
        let (queue, batches) = mpsc::channel();
        let shared = Arc::new(Shared::default());
        let writer_shared = shared.clone();
        let writer = thread::spawn(move || {
            if let Err(error) = run_writer(&mut *storage, &batches, &writer_shared) {
                let error = writer_shared.storage_error.get_or_init(|| error);
                writer_shared.end(format!("{error:#}"));
            }
        });
        Arc::new(Leadership {
            core: Mutex::new(Core {
                cluster,
                queue: Some(queue),
                last_batch: 0,
                last_timestamp_batch: 0,
                last_decision_batch: 0,
                accessed_ms: 0,
            }),
            lease,
            started: Instant::now(),
            shared,
            writer: Mutex::new(Some(writer)),
        })
    }

    /// Runs the closure `action` on the scheduler's cluster state, and queues the resulting changes for
    /// writing. It does not wait for the disk. `depends_on` says which state must be durable before the
    /// closure's result may be sent as a response.
    ///
    /// # Errors
    /// Returns the reason if the leadership has ended.
    pub fn decide<T>(
        self: &Arc<Self>,
        depends_on: DependsOn,
        action: impl FnOnce(&mut Cluster) -> T,
    ) -> Result<Decided<T>, String> {
        let mut core = self.core();
        self.check_not_ended()?;
        self.record_own_stall(&mut core);
        let result = action(&mut core.cluster);
        let changes = core.cluster.take_changes();
        if !changes.is_empty() {
            core.last_batch += 1;
            if changes.iter().any(Change::is_timestamp_bound) {
                core.last_timestamp_batch = core.last_batch;
            }
            if changes.iter().any(|change| !change.is_timestamp_bound() && !change.is_from_heartbeat()) {
                core.last_decision_batch = core.last_batch;
            }
            let batch = (core.last_batch, changes);
            // If the writer has stopped, it has recorded why, and no response is sent any more.
            core.queue.as_ref().map(|queue| queue.send(batch));
        }
        let last =
            if depends_on == DependsOn::Time { core.last_timestamp_batch } else { core.last_decision_batch };
        let mut confirmations = 0;
        if depends_on == DependsOn::Time && self.lease.can_end() {
            self.shared.requested_confirmations.send_modify(|requested| {
                *requested += 1;
                confirmations = *requested;
            });
        }
        let depends_on = last.max(core.last_batch.saturating_sub(BACKLOG_MAX));
        drop(core);
        if self.lease.has_ended() {
            self.end("this scheduler is no longer the leader: its etcd lease has expired");
        }
        self.check_not_ended()?;
        Ok(Decided { result, depends_on, confirmations, leadership: self.clone() })
    }

    /// Waits until a response needs a confirmation of the leadership.
    pub async fn confirmation_requested(&self) {
        let confirmations = *self.shared.confirmations.borrow();
        // `wait_for` cannot fail, because `shared` holds the sender.
        drop(self.shared.requested_confirmations.subscribe().wait_for(|count| *count > confirmations).await);
    }

    /// Releases the responses that have asked for a confirmation so far, if `is_leader` then returns `true`. Returns
    /// its result.
    pub async fn confirm(&self, is_leader: impl Future<Output = bool>) -> bool {
        let requested = *self.shared.requested_confirmations.borrow();
        let is_confirmed = is_leader.await;
        if is_confirmed {
            self.shared.confirmations.send_replace(requested);
        }
        is_confirmed
    }

    /// Tells the core if this process has been unable to receive heartbeats, because it was paused or its
    /// disk hangs.
    fn record_own_stall(&self, core: &mut Core) {
        let now_ms = self.age_ms();
        let accessed_ms = std::mem::replace(&mut core.accessed_ms, now_ms);
        if now_ms - accessed_ms >= PAUSE_MS {
            core.cluster.record_stall(accessed_ms..now_ms);
        } else if let Some(delay) = self.storage_health().delay() {
            core.cluster.record_stall(now_ms.saturating_sub(delay.as_millis() as u64)..now_ms);
        }
    }

    /// Returns the error with which the storage has failed, if it has.
    pub(crate) fn storage_error(&self) -> Option<&anyhow::Error> {
        self.shared.storage_error.get()
    }

    pub(crate) fn storage_health(&self) -> StorageHealth {
        *self.shared.storage()
    }

    /// Returns the milliseconds since the leadership began, by a monotonic clock.
    pub fn age_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }

    /// Ends the leadership. No more responses are sent, and all streams close.
    pub fn end(&self, reason: &str) {
        self.shared.end(reason.to_owned());
    }

    /// Waits until the leadership has ended, and returns the reason.
    pub async fn ended(&self) -> String {
        let mut ended = self.shared.ended.subscribe();
        let reason = tokio::select! {
            reason = ended.wait_for(Option::is_some) => reason.ok().and_then(|reason| reason.clone()),
            () = self.lease.ended() => None,
        };
        reason.unwrap_or_else(|| "the scheduler's etcd lease has expired".to_owned())
    }

    /// Ends the leadership for a planned stop, and queues the changes of [`Cluster::prepare_stop`].
    pub fn resign(&self) {
        let mut core = self.core();
        if self.check_not_ended().is_ok() {
            self.end("a shutdown was requested");
            core.cluster.prepare_stop();
            core.last_batch += 1;
            let batch = (core.last_batch, core.cluster.take_changes());
            core.queue.as_ref().map(|queue| queue.send(batch));
        }
    }

    /// Ends the leadership, and waits until its storage is closed.
    pub async fn close(&self, reason: &str) {
        self.end(reason);
        drop(self.core().queue.take());
        let writer = self.writer.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(writer) = writer {
            // If the thread panicked, it has already printed the reason.
            drop(tokio::task::spawn_blocking(|| writer.join()).await);
        }
    }

    fn core(&self) -> MutexGuard<'_, Core> {
        self.core.lock().unwrap_or_else(|poisoned| {
            // A panic during a request may have left the core half updated, which is as bad as a failed
            // write.
            self.end("the scheduler panicked while it handled a request");
            poisoned.into_inner()
        })
    }

    fn check_not_ended(&self) -> Result<(), String> {
        self.shared.ended.borrow().clone().map_or(Ok(()), Err)
    }
}

impl<T> Decided<T> {
    /// Applies the function `tell` to the RPC response that this value holds back. The converted response is
    /// still held back until the scheduler state that it depends on is on disk.
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Decided<U> {
        let Decided { result, depends_on, confirmations, leadership } = self;
        Decided { result: convert(result), depends_on, confirmations, leadership }
    }

    /// Returns the RPC response that this value holds back, after waiting until the scheduler state that it
    /// depends on is on disk.
    ///
    /// # Errors
    /// This scheduler is no longer the leader, or its storage is stalled. The error text says why.
    pub async fn wait_durable(self) -> Result<T, String> {
        let shared = &self.leadership.shared;
        let mut durable_batch = shared.durable_batch.subscribe();
        while *durable_batch.borrow_and_update() < self.depends_on {
            self.leadership.check_not_ended()?;
            if shared.storage().is_stalled() {
                return Err(STALLED.to_owned());
            }
            // `changed` cannot fail, because `shared` holds the sender.
            drop(tokio::time::timeout(STALL_TIMEOUT, durable_batch.changed()).await);
        }
        let mut confirmations = shared.confirmations.subscribe();
        tokio::select! {
            biased;
            _ = confirmations.wait_for(|count| *count >= self.confirmations) => {}
            reason = self.leadership.ended() => return Err(reason),
        }
        self.leadership.check_not_ended()?;
        Ok(self.result)
    }
}

impl Shared {
    fn storage(&self) -> MutexGuard<'_, StorageHealth> {
        self.storage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs `write`, and lets requests see for how long it runs.
    fn timed<T>(&self, write: impl FnOnce() -> T) -> T {
        let started = Instant::now();
        self.storage().writing_since = Some(started);
        let result = write();
        let mut storage = self.storage();
        (storage.writing_since, storage.last_write) = (None, started.elapsed());
        result
    }

    /// Ends the leadership. Only the first reason is kept.
    fn end(&self, reason: String) {
        self.ended.send_if_modified(|ended| {
            let is_first = ended.is_none();
            ended.get_or_insert(reason);
            is_first
        });
        // Wake the requests that are waiting for a write.
        self.durable_batch.send_modify(|_| ());
    }
}

/// Persists incoming batches, and tests the disk between them, until the storage fails or the queue is
/// closed.
fn run_writer(
    storage: &mut dyn Durable,
    batches: &mpsc::Receiver<Batch>,
    shared: &Shared,
) -> anyhow::Result<()> {
    let mut next_probe = Instant::now();
    loop {
        if Instant::now() >= next_probe {
            shared.storage().free_bytes = shared.timed(|| storage.probe())?;
            next_probe = Instant::now() + PROBE_INTERVAL;
        }
        let first = match batches.recv_timeout(next_probe.saturating_duration_since(Instant::now())) {
            Ok(first) => first,
            Err(mpsc::RecvTimeoutError::Timeout) => continue,
            Err(mpsc::RecvTimeoutError::Disconnected) => return Ok(()),
        };
        let mut last = 0;
        // A write must not contain a key twice, so keep only the newest value.
        let mut merged = BTreeMap::new();
        for (number, changes) in std::iter::once(first).chain(batches.try_iter()) {
            last = number;
            merged.extend(changes.into_iter().map(|change| (change.key, change.value)));
        }
        let changes = merged.into_iter().map(|(key, value)| Change { key, value }).collect();
        shared.timed(|| storage.write(changes))?;
        shared.durable_batch.send_replace(last);
    }
}
