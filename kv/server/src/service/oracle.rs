//! Fetches the commit timestamps for one-phase commits from the scheduler.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use client::pd::Pd;
use kv::service::TimestampOracle;

/// How long a one-phase commit waits for a timestamp from the scheduler before it falls back to two-phase
/// commit. Reads of the transaction's keys are blocked during this wait.
const TIMEOUT: Duration = Duration::from_secs(1);
/// How long the store stops asking the scheduler for commit timestamps after such a request has failed.
/// During this time, one-phase commits fall back to two-phase commit at once, instead of each waiting for a
/// timeout.
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// A client of the scheduler's timestamp oracle. Concurrent commits get their timestamps with one shared
/// request.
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
        if failed_at.is_some_and(|failed_at| failed_at.elapsed() < RETRY_AFTER) {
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
