//! The interface for applications. Its guarantees are specified in the chapter `docs/src/5-client.md`.

mod backoff;
mod commit;
mod locks;
mod read;
mod routing;

use bytes::Bytes;

use crate::cluster::Cluster;
use crate::error::Result;

/// An application's handle to a cluster. It runs one transaction after another.
pub struct Client {
    router: routing::Router,
}

/// A transaction with snapshot isolation. Dropping it aborts it. Keys are never empty, but values may be.
pub struct Transaction {
    router: routing::Router,
    start_ts: u64,
    /// The client's clock when `start_ts` arrived.
    started: std::time::Duration,
    writes: commit::Writes,
}

impl Client {
    /// Creates a client, without calling the cluster.
    pub fn new(cluster: Cluster) -> Client {
        Client { router: routing::Router::new(cluster) }
    }

    /// Starts a transaction with a new timestamp from the scheduler.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable).
    pub async fn begin(&self) -> Result<Transaction> {
        let cluster = &self.router.cluster;
        let start_ts = backoff::timestamp(cluster).await?;
        let writes = commit::Writes::new();
        Ok(Transaction { router: self.router.clone(), start_ts, started: cluster.now(), writes })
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
            Some(value) => Ok(value.clone()),
            None => read::get(&self.router, key, self.start_ts).await,
        }
    }

    /// Returns the first `limit` pairs from `start` (inclusive) to `end` (exclusive) in key order, as
    /// [`Transaction::get`] would read them. An empty bound means that the range is unbounded on that side.
    /// Otherwise the range is empty unless `start` is less than `end`.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable).
    pub async fn scan(&mut self, start: Bytes, end: Bytes, limit: usize) -> Result<Vec<(Bytes, Bytes)>> {
        let buffered_writes =
            self.writes.range(start.clone()..).take_while(|(key, _)| read::is_before(key, &end));
        // Each deletion of this transaction may hide one stored pair.
        let fetch_limit =
            limit.saturating_add(buffered_writes.clone().filter(|(_, value)| value.is_none()).count());
        let mut pairs = read::scan(&self.router, start, &end, fetch_limit, self.start_ts).await?;
        for (key, value) in buffered_writes {
            match value {
                Some(value) => pairs.insert(key.clone(), value.clone()),
                None => pairs.remove(key),
            };
        }
        Ok(pairs.into_iter().take(limit).collect())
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
        if self.writes.is_empty() {
            return Ok(None);
        }
        let age = self.router.cluster.now() - self.started;
        commit::Commit::new(&self.router, self.start_ts, age, &self.writes).run().await.map(Some)
    }
}
