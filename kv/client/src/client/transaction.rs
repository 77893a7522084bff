//! Transactions as applications use them: they own their connection, and keep their locks alive and clean
//! them up in the background. The protocol is in [`kv::client`].

use std::time::{Duration, Instant};

use bytes::Bytes;
pub use kv::client::Error as TransactionError;
use kv::client::Result;
use tokio::runtime::Handle;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::AbortHandle;

use super::Client;
use super::heartbeat::Heartbeat;

/// Maximum number of background tasks that release locks for a client and its clones.
pub(super) const CLEANUPS_MAX: u32 = 1024;
/// The default time for which a transaction's locks outlive its last heartbeat. It covers the second
/// between two heartbeats, the three seconds of timestamps that a scheduler's restart can skip, and a margin.
const LOCK_TTL: Duration = Duration::from_secs(7);

type Inner = kv::client::Transaction<'static, Client>;

impl Client {
    /// Starts a transaction.
    ///
    /// # Errors
    /// [`TransactionError::Timeout`] if the scheduler does not respond.
    pub async fn begin(&self) -> Result<Transaction> {
        let (started_at, mut inner) = (Instant::now(), Inner::begin_owned(self.clone()).await?);
        inner.set_lock_ttl(LOCK_TTL.as_millis() as u64);
        Ok(Transaction {
            inner: Some(inner),
            client: self.clone(),
            started_at,
            lock_ttl: LOCK_TTL,
            heartbeats: None,
            committing: None,
            conflict: None,
        })
    }

    /// Waits until the background tasks of this client and its clones have released the locks of finished
    /// transactions, or until [`Options::timeout`](super::Options::timeout). A program that exits without
    /// this loses nothing, but leaves that work to later readers.
    pub async fn wait_for_cleanup(&self) {
        // The permits go to a task, because this future would keep them while it is not polled.
        let all_cleanups = tokio::time::timeout(
            self.options.timeout,
            self.cleanups.clone().acquire_many_owned(CLEANUPS_MAX),
        );
        drop(tokio::spawn(async { drop(all_cleanups.await) }).await);
    }

    fn cleanup_permit(&self) -> Option<OwnedSemaphorePermit> {
        self.cleanups.clone().try_acquire_owned().ok()
    }
}

/// A transaction with snapshot isolation, from [`Client::begin`]. It reads the data as of its start, plus its
/// own writes. Its writes become visible to others atomically when it commits. Dropping it rolls it back.
///
/// The commit fails with [`TransactionError::Conflict`] if another transaction has written one of the same
/// keys since the start. [`Transaction::get_for_update`] avoids that for a key by locking it early.
pub struct Transaction {
    /// The transaction's state. It is `None` only while the transaction ends.
    inner: Option<Inner>,
    client: Client,
    started_at: Instant,
    lock_ttl: Duration,
    /// The task that sends heartbeats from the first pessimistic lock on, and its runtime.
    heartbeats: Option<(AbortHandle, Handle)>,
    /// The runtime on which the commit has started, if it has.
    committing: Option<Handle>,
    /// The conflict with which the latest lock request has failed, if it has.
    pub(super) conflict: Option<TransactionError>,
}

impl Transaction {
    /// Returns the transaction's start timestamp, by which `tinykv-ctl locks` names it.
    pub fn start_ts(&self) -> u64 {
        self.inner.as_ref().expect("the transaction has not ended").start_ts()
    }

    /// Returns the value of `key`, or `None` if the key does not exist.
    ///
    /// # Errors
    /// [`TransactionError::Timeout`] if the cluster does not respond, or [`TransactionError::Refused`] if it
    /// rejects the request.
    pub async fn get(&mut self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        self.inner().get(key.as_ref()).await
    }

    /// Returns the values of `keys` in the same order. It reads from all their regions at once.
    ///
    /// # Errors
    /// As [`Transaction::get`].
    pub async fn get_all(&mut self, keys: &[impl AsRef<[u8]>]) -> Result<Vec<Option<Bytes>>> {
        let keys: Vec<Bytes> = keys.iter().map(to_bytes).collect();
        self.inner().get_all(&keys).await
    }

    /// Returns the first `limit` pairs from `start` (inclusive) to `end` (exclusive), in key order. An empty
    /// `end` means unbounded.
    ///
    /// # Errors
    /// As [`Transaction::get`].
    pub async fn scan(
        &mut self,
        start: impl AsRef<[u8]>,
        end: impl AsRef<[u8]>,
        limit: usize,
    ) -> Result<Vec<(Bytes, Bytes)>> {
        self.inner().scan(start.as_ref(), end.as_ref(), limit).await
    }

    /// Locks `key` until the transaction ends, and returns its newest value. See
    /// [`kv::client::Transaction::get_for_update`].
    ///
    /// # Errors
    /// As [`Transaction::get`], and [`TransactionError::Conflict`] if waiting for the key would be a
    /// deadlock.
    pub async fn get_for_update(&mut self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        let result = self.inner().get_for_update(key.as_ref()).await;
        self.conflict = result.clone().err().filter(|error| matches!(error, TransactionError::Conflict(_)));
        if result.is_ok() && self.heartbeats.as_ref().is_none_or(|(task, _)| task.is_finished()) {
            self.spawn_heartbeats(Handle::current(), Heartbeat::interval);
        }
        result
    }

    /// Sets `key` to `value`. The write is buffered until the commit.
    pub fn put(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        self.inner().put(to_bytes(key), to_bytes(value));
    }

    /// Deletes `key`. The deletion is buffered until the commit.
    pub fn delete(&mut self, key: impl AsRef<[u8]>) {
        self.inner().delete(to_bytes(key));
    }

    /// Sets the time in milliseconds after which other clients may remove the transaction's locks, if its
    /// heartbeats stop. The default is 7,000. Heartbeats need a running runtime, and end after an hour.
    ///
    /// The locks survive a forward jump of the scheduler's clock by two seconds less than the TTL. A
    /// restart of the scheduler is a jump of up to three seconds.
    pub fn set_lock_ttl(&mut self, lock_ttl_ms: u64) {
        self.inner().set_lock_ttl(lock_ttl_ms);
        self.lock_ttl = Duration::from_millis(lock_ttl_ms);
        if let Some(runtime) = self.stop_heartbeats() {
            self.spawn_heartbeats(runtime, |_| Duration::ZERO);
        }
    }

    /// Sets whether the transaction commits in one phase if all its keys are in one region. The default is
    /// `true`.
    pub fn set_one_phase_commit(&mut self, is_allowed: bool) {
        self.inner().set_one_phase_commit(is_allowed);
    }

    /// Commits the transaction, and returns its commit timestamp, or 0 if there was nothing to commit. The
    /// method returns when the primary key is committed, and a background task commits the other keys.
    ///
    /// # Errors
    /// [`TransactionError::Unknown`] if the transaction may or may not be committed. After any other error,
    /// it had no effect. The outcome is also unknown if the future is dropped before it completes. A
    /// background task then releases the locks, and rolls the transaction back unless it has committed.
    pub async fn commit(mut self) -> Result<u64> {
        let (heartbeat, router) = (self.heartbeat(), self.client.router.clone());
        self.committing = Some(Handle::current());
        let committed = tokio::select! {
            biased;
            committed = self.inner().run_commit() => committed,
            never = heartbeat.run(&router, heartbeat.interval()) => match never {},
        };
        self.inner = None;
        let committed = committed?;
        let commit_ts = committed.commit_ts;
        if committed.has_secondaries() {
            let (permit, mut client) = (self.client.cleanup_permit(), self.client.clone());
            let is_overloaded = permit.is_none();
            let cleanup = tokio::spawn(async move {
                committed.commit_secondaries(&mut client).await;
                drop(permit);
            });
            if is_overloaded {
                // Waiting slows the application down until the background tasks have caught up.
                let _ = cleanup.await;
            }
        }
        Ok(commit_ts)
    }

    /// Discards the transaction's writes, and releases its locks.
    pub async fn rollback(mut self) {
        self.take_inner().rollback().await;
    }

    fn heartbeat(&mut self) -> Heartbeat {
        let (primary, start_ts) =
            (self.inner().primary_key().cloned().unwrap_or_default(), self.inner().start_ts());
        Heartbeat { primary, start_ts, started_at: self.started_at, ttl: self.lock_ttl }
    }

    fn spawn_heartbeats(&mut self, runtime: Handle, first_pause: fn(&Heartbeat) -> Duration) {
        let (heartbeat, router) = (self.heartbeat(), self.client.router.clone());
        let task = runtime.spawn(async move { heartbeat.run(&router, first_pause(&heartbeat)).await });
        self.heartbeats = Some((task.abort_handle(), runtime));
    }

    /// Stops the task that sends heartbeats, if there is one, and returns its runtime.
    fn stop_heartbeats(&mut self) -> Option<Handle> {
        let (task, runtime) = self.heartbeats.take()?;
        task.abort();
        Some(runtime)
    }

    fn inner(&mut self) -> &mut Inner {
        self.inner.as_mut().expect("the transaction has not ended")
    }

    fn take_inner(&mut self) -> Inner {
        self.inner.take().expect("a transaction ends only once")
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        // Only a pessimistic transaction holds locks before its commit. If the runtime has ended, they
        // expire.
        let is_committing = self.committing.is_some();
        if let Some(runtime) = self.stop_heartbeats().or(self.committing.take())
            && let Some(inner) = self.inner.take()
        {
            let permit = self.client.cleanup_permit();
            Handle::try_current().unwrap_or(runtime).spawn(async move {
                if is_committing {
                    inner.settle_cancelled_commit().await;
                } else {
                    inner.rollback().await;
                }
                drop(permit);
            });
        }
    }
}

fn to_bytes(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}
