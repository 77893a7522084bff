//! Transactions as applications use them: they own their connection, clean up their locks in the background,
//! and can be retried after a conflict. The protocol is in [`kv::client`].

use std::hash::{BuildHasher, RandomState};
use std::time::Instant;

use bytes::Bytes;
pub use kv::client::Error as TransactionError;
use kv::client::{Result, backoff};
use tokio::runtime::Handle;
use tokio::sync::OwnedSemaphorePermit;

use super::Client;

/// Maximum number of background tasks that release locks for a client and its clones.
pub(super) const CLEANUPS_MAX: u32 = 1024;

type Inner = kv::client::Transaction<'static, Client>;
type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The reason why [`Client::transact`] failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TransactError {
    /// The transaction failed. Only after [`TransactionError::Unknown`] may it have committed.
    #[error(transparent)]
    Failed(#[from] TransactionError),
    /// The closure returned this error of its own, and the transaction was rolled back.
    #[error("{0}")]
    Aborted(BoxError),
}

impl Client {
    /// Starts a transaction.
    ///
    /// # Errors
    /// [`TransactionError::Timeout`] if the scheduler does not respond.
    pub async fn begin(&self) -> Result<Transaction> {
        Ok(Transaction { inner: Some(Inner::begin_owned(self.clone()).await?), client: self.clone() })
    }

    /// Runs `body` in a transaction, commits it, and returns the result of `body`. After a conflict, starts
    /// again with a new transaction, until [`Options::timeout`](super::Options::timeout) has passed. So
    /// `body` may run several times, and should have no effect outside the transaction.
    ///
    /// # Errors
    /// See [`TransactError`].
    pub async fn transact<T>(
        &self,
        mut body: impl AsyncFnMut(&mut Transaction) -> std::result::Result<T, BoxError>,
    ) -> std::result::Result<T, TransactError> {
        let (start, mut retries) = (Instant::now(), 0);
        loop {
            let mut txn = self.begin().await?;
            let error = match body(&mut txn).await {
                Ok(value) => match txn.commit().await {
                    Ok(_) => return Ok(value),
                    Err(error) => error,
                },
                Err(error) => {
                    txn.rollback().await;
                    *error.downcast::<TransactionError>().map_err(TransactError::Aborted)?
                }
            };
            if !matches!(error, TransactionError::Conflict(_)) || start.elapsed() >= self.options.timeout {
                return Err(error.into());
            }
            // Jitter keeps transactions that have conflicted from retrying at the same time.
            let percent = RandomState::new().hash_one(retries) % 100;
            tokio::time::sleep(backoff(retries) * percent as u32 / 100).await;
            retries += 1;
        }
    }

    /// Waits until the background tasks of this client and its clones have released the locks of finished
    /// transactions. A program that exits without this loses nothing, but leaves that work to later readers.
    pub async fn wait_for_cleanup(&self) {
        drop(self.cleanups.acquire_many(CLEANUPS_MAX).await);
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
}

impl Transaction {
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
        self.inner().get_for_update(key.as_ref()).await
    }

    /// Sets `key` to `value`. The write is buffered until the commit.
    pub fn put(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        self.inner().put(to_bytes(key), to_bytes(value));
    }

    /// Deletes `key`. The deletion is buffered until the commit.
    pub fn delete(&mut self, key: impl AsRef<[u8]>) {
        self.inner().delete(to_bytes(key));
    }

    /// Sets the time in milliseconds after which other clients may remove a lock of this transaction. The
    /// default is 3,000.
    pub fn set_lock_ttl(&mut self, lock_ttl_ms: u64) {
        self.inner().set_lock_ttl(lock_ttl_ms);
    }

    /// Commits the transaction, and returns its commit timestamp, or 0 if there was nothing to commit. The
    /// method returns when the primary key is committed, and a background task commits the other keys.
    ///
    /// # Errors
    /// [`TransactionError::Unknown`] if the transaction may or may not be committed. After any other error,
    /// it had no effect.
    pub async fn commit(mut self) -> Result<u64> {
        let committed = self.take_inner().commit().await?;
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

    fn inner(&mut self) -> &mut Inner {
        self.inner.as_mut().expect("the transaction has not ended")
    }

    fn take_inner(&mut self) -> Inner {
        self.inner.take().expect("a transaction ends only once")
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        // Only a pessimistic transaction holds locks before its commit. Without a runtime, they expire.
        if let Some(inner) = self.inner.take().filter(|inner| inner.for_update_ts() != 0)
            && let Ok(runtime) = Handle::try_current()
        {
            let permit = self.client.cleanup_permit();
            runtime.spawn(async move {
                inner.rollback().await;
                drop(permit);
            });
        }
    }
}

fn to_bytes(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}
