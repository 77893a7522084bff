//! The commit timestamps of one-phase commits, which a store gets from the scheduler.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use client::pd::Pd;
use kv::service::TimestampOracle;

/// How long a commit waits for its timestamp before it falls back to two phases. Reads of its keys wait too.
const TIMEOUT: Duration = Duration::from_secs(1);
/// How long commits fall back without asking after a request has failed, so that they do not all wait.
const PAUSE: Duration = Duration::from_secs(2);

/// The scheduler's timestamp oracle. Concurrent commits share one request to it.
pub(crate) struct SchedulerOracle {
    pd: Pd,
    failed_at: Arc<Mutex<Option<Instant>>>,
}

impl SchedulerOracle {
    pub(crate) fn new(pd: Pd) -> SchedulerOracle {
        SchedulerOracle { pd, failed_at: Arc::default() }
    }
}

impl TimestampOracle for SchedulerOracle {
    fn timestamp(&self, done: Box<dyn FnOnce(Option<u64>) + Send>) {
        let failed_at = *self.failed_at.lock().unwrap_or_else(PoisonError::into_inner);
        if failed_at.is_some_and(|failed_at| failed_at.elapsed() < PAUSE) {
            return done(None);
        }
        let (mut pd, failed_at) = (self.pd.clone(), self.failed_at.clone());
        tokio::spawn(async move {
            let timestamp = tokio::time::timeout(TIMEOUT, pd.timestamp()).await.ok().and_then(Result::ok);
            if timestamp.is_none() {
                *failed_at.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
            }
            done(timestamp);
        });
    }
}
