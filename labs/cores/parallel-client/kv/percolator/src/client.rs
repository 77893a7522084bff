//! The interface for applications. Its guarantees are specified in the chapter `docs/src/5-client.md`.

mod backoff;
mod commit;
mod locks;
mod read;
mod region_cache;
mod router;

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;

use self::router::Router;
use crate::cluster::Cluster;
use crate::error::Result;

/// The buffered writes of a transaction. The value `None` stands for a deletion.
type Writes = BTreeMap<Bytes, Option<Bytes>>;

/// An application's handle to a cluster. It runs one transaction after another.
pub struct Client {
    router: Rc<Router>,
}

/// A transaction with snapshot isolation. Dropping it aborts it. Keys are never empty, but values may be.
pub struct Transaction {
    router: Rc<Router>,
    start_ts: u64,
    writes: Writes,
}

impl Client {
    /// Creates a client, without calling the cluster.
    pub fn new(cluster: Cluster) -> Client {
        Client { router: Rc::new(Router::new(cluster)) }
    }

    /// Starts a transaction with a new timestamp from the scheduler.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable).
    pub async fn begin(&self) -> Result<Transaction> {
        let start_ts = self.router.timestamp(&mut self.router.operation_backoff()).await?;
        Ok(Transaction { router: Rc::clone(&self.router), start_ts, writes: Writes::new() })
    }
}

impl Transaction {
    /// Returns the transaction's start timestamp.
    pub fn start_ts(&self) -> u64 {
        self.start_ts
    }

    /// Returns the value of `key` in the transaction's snapshot, as changed by its own writes.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable).
    pub async fn get(&mut self, key: Bytes) -> Result<Option<Bytes>> {
        match self.writes.get(&key) {
            Some(write) => Ok(write.clone()),
            None => read::get(&self.router, self.start_ts, key).await,
        }
    }

    /// Returns the first `limit` pairs from `start` (inclusive) to `end` (exclusive) in key order, as
    /// [`Transaction::get`] would read them. An empty bound means that the range is unbounded on that side.
    /// Otherwise the range is empty unless `start` is less than `end`.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable).
    pub async fn scan(&mut self, start: Bytes, end: Bytes, limit: usize) -> Result<Vec<(Bytes, Bytes)>> {
        read::scan(self, start, end, limit).await
    }

    /// Sets `key` to `value`. The write stays in the client until the commit.
    pub fn put(&mut self, key: Bytes, value: Bytes) {
        self.writes.insert(key, Some(value));
    }

    /// Deletes `key`. The write stays in the client until the commit.
    pub fn delete(&mut self, key: Bytes) {
        self.writes.insert(key, None);
    }

    /// Commits all writes atomically, and returns the commit timestamp. Returns `None` if the transaction has
    /// written nothing.
    ///
    /// # Errors
    /// Any [`Error`](crate::Error).
    pub async fn commit(self) -> Result<Option<u64>> {
        commit::commit(&self).await
    }
}
