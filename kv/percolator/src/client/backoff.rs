//! The delay between attempts, and the deadline after which an operation gives up.

use std::time::Duration;

use crate::cluster::Cluster;
use crate::error::{Error, Result};

const DELAY_MIN: Duration = Duration::from_millis(2);
const DELAY_MAX: Duration = Duration::from_millis(250);
/// The time for which one step of an operation is retried.
const RETRY_TIME: Duration = Duration::from_secs(10);

/// Exponential backoff for one step of an operation.
pub struct Backoff<'a> {
    cluster: &'a Cluster,
    delay: Duration,
    deadline: Duration,
}

impl<'a> Backoff<'a> {
    pub fn new(cluster: &'a Cluster) -> Backoff<'a> {
        Backoff { cluster, delay: DELAY_MIN, deadline: cluster.now() + RETRY_TIME }
    }

    /// Waits before the next attempt. Fails with [`Error::Unavailable`] once the deadline has passed.
    pub async fn wait(&mut self) -> Result<()> {
        if self.cluster.now() >= self.deadline {
            return Err(Error::Unavailable);
        }
        self.cluster.sleep(self.delay).await;
        self.delay = (self.delay * 2).min(DELAY_MAX);
        Ok(())
    }
}

/// Gets a timestamp, with retries.
pub async fn timestamp(cluster: &Cluster) -> Result<u64> {
    let mut backoff = Backoff::new(cluster);
    loop {
        match cluster.timestamp().await {
            Ok(ts) => return Ok(ts),
            Err(_) => backoff.wait().await?,
        }
    }
}
