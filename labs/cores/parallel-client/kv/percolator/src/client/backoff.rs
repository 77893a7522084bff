//! Exponential backoff with a deadline, which decides when to retry and when to give up.

use std::time::Duration;

use crate::cluster::Cluster;
use crate::error::{Error, Result};

const FIRST_DELAY: Duration = Duration::from_millis(10);
const MAX_DELAY: Duration = Duration::from_millis(500);

/// The retry state of an operation. Parallel branches use clones, which keep the same deadline.
#[derive(Clone)]
pub struct Backoff {
    cluster: Cluster,
    deadline: Duration,
    delay: Duration,
}

impl Backoff {
    /// Creates a backoff whose deadline is `timeout` from now.
    pub fn new(cluster: &Cluster, timeout: Duration) -> Backoff {
        Backoff { cluster: cluster.clone(), deadline: cluster.now() + timeout, delay: FIRST_DELAY }
    }

    /// Sleeps before the next attempt, or fails with `Unavailable` if the deadline has passed.
    pub async fn wait(&mut self) -> Result<()> {
        if self.cluster.now() >= self.deadline {
            return Err(Error::Unavailable);
        }
        self.cluster.sleep(self.delay).await;
        self.delay = MAX_DELAY.min(self.delay * 2);
        Ok(())
    }

    /// Returns to the shortest delay after the operation has made progress. The deadline does not move.
    pub fn reset_delay(&mut self) {
        self.delay = FIRST_DELAY;
    }
}
