//! The traits through which the benchmark drives both TinyKV and etcd.

use std::future::Future;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::Bytes;
use tonic::transport::{Channel, Endpoint};

/// The longest wait for a new cluster to elect a leader.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// A running cluster of three servers. Dropping it stops it gracefully, because the unflushed disk writes of
/// a killed server would slow down the system that is measured next.
pub trait Cluster: Sync {
    /// The client type of the benchmarked system, TinyKV or etcd.
    type Client: Client;

    /// Returns a client with its own connection to the leader.
    fn client(&self) -> impl Future<Output = Result<Self::Client>> + Send;

    /// Splits the region that contains `key` at that key. Pass the same plain key that a transaction would
    /// read or write. Does nothing if the benchmarked system is etcd, which has no regions.
    fn split(&self, _key: Bytes) -> impl Future<Output = Result<()>> + Send {
        async { Ok(()) }
    }

    /// Returns the ids of the processes that store data.
    fn pids(&self) -> Vec<u32>;

    /// Returns the directory that holds the servers' data.
    fn directory(&self) -> &Path;
}

/// A client that runs one request or one transaction at a time.
pub trait Client: Clone + Send + 'static {
    /// Sets `key` to `value`. The write is durable on a majority of the servers when this returns.
    fn put(&mut self, key: Bytes, value: Bytes) -> impl Future<Output = Result<()>> + Send;

    /// Reads `key` linearizably, and returns the length of its value.
    fn get(&mut self, key: Bytes) -> impl Future<Output = Result<usize>> + Send;

    /// Sets some keys in one transaction.
    fn put_all(&mut self, pairs: Vec<(Bytes, Bytes)>) -> impl Future<Output = Result<()>> + Send;

    /// Moves one unit of money from the account `from` to the account `to` in a transaction, if the balance
    /// allows it. Returns `false` if a conflict aborted the transaction.
    fn transfer(&mut self, from: Bytes, to: Bytes) -> impl Future<Output = Result<bool>> + Send;

    /// Reads all `keys` from one snapshot, and returns how many of them exist.
    fn get_all(&mut self, keys: Vec<Bytes>) -> impl Future<Output = Result<usize>> + Send;
}

/// Parses the balance in an account's value.
pub fn balance(value: Option<&Bytes>) -> Result<u64> {
    let value = value.context("the transfer benchmark read an account that is not in the database")?;
    Ok(std::str::from_utf8(value)?.parse()?)
}

/// Opens a gRPC connection to `address`.
pub async fn connect(address: &str) -> Result<Channel> {
    Ok(Endpoint::from_shared(format!("http://{address}"))?.tcp_nodelay(true).connect().await?)
}

/// Retries `attempt` until it succeeds, for at most `START_TIMEOUT`. `description` names the server in the
/// error message.
pub async fn until_ready<T>(description: &str, mut attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let started_at = Instant::now();
    loop {
        match attempt().await {
            Err(_) if started_at.elapsed() < START_TIMEOUT => {
                tokio::time::sleep(Duration::from_millis(100)).await
            }
            result => {
                return result.with_context(|| {
                    format!(
                        "{description} is not serving requests \
                     after {START_TIMEOUT:?}"
                    )
                });
            }
        }
    }
}
