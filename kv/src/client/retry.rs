//! Decides whether a failed request is retried, and after which backoff.

use std::time::Duration;

use bytes::Bytes;

use super::error::{Error, Result};
use super::link::{Link, RpcError, is_parallel};

/// The backoff before the first retry.
const BACKOFF_MIN: Duration = Duration::from_millis(5);
/// The longest backoff.
const BACKOFF_MAX: Duration = Duration::from_millis(200);

/// Returns the backoff after `retries` earlier retries. It doubles each time, from 5 ms up to 200 ms.
pub fn backoff(retries: u32) -> Duration {
    (BACKOFF_MIN * 2u32.saturating_pow(retries)).min(BACKOFF_MAX)
}

/// The retry state of one raw (non-transactional) request. It has no deadline, so the caller must enforce
/// one.
#[derive(Clone, Copy, Debug)]
pub struct Retry {
    is_read: bool,
    may_repeat: bool,
    may_have_effect: bool,
    retries: u32,
}

impl Retry {
    /// Creates the retry state for a new request. `may_repeat` allows a write to be retried even if an
    /// earlier attempt may have taken effect.
    pub fn new(is_read: bool, may_repeat: bool) -> Retry {
        Retry { is_read, may_repeat, may_have_effect: false, retries: 0 }
    }

    /// Records a failed attempt. Returns the backoff before the next attempt, or `None` if the request must
    /// not be retried.
    pub fn on_failure(&mut self, rpc_error: &RpcError) -> Option<Duration> {
        self.may_have_effect |= rpc_error.may_have_effect && !self.is_read;
        if rpc_error.is_refused || (self.may_have_effect && !self.may_repeat) {
            return None;
        }
        self.retries += 1;
        Some(backoff(self.retries - 1))
    }

    /// Returns whether any of the failed attempts may have changed data.
    pub fn may_have_effect(&self) -> bool {
        self.may_have_effect
    }
}

/// Gets a timestamp, with retries.
pub(super) async fn timestamp(link: &mut impl Link) -> Result<u64> {
    let mut backoff = Backoff::default();
    loop {
        match link.timestamp().await {
            Ok(ts) => return Ok(ts),
            Err(RpcError { why, .. }) => backoff.wait(link, why).await?,
        }
    }
}

/// Returns the end key of the region that holds `key` ([`Link::region_end`]), and retries if the lookup
/// fails.
pub(super) async fn region_end(link: &mut impl Link, key: &[u8]) -> Result<Bytes> {
    let mut backoff = Backoff::default();
    loop {
        match link.region_end(key).await {
            Ok(end) => return Ok(end),
            Err(RpcError { why, .. }) => backoff.wait(link, why).await?,
        }
    }
}

/// The reason why a transaction's request must be sent again.
pub(super) struct RetryReason {
    /// A human-readable description.
    pub why: String,
    /// Whether only locks blocked the request, and the client has resolved them all since.
    pub is_unblocked: bool,
}

impl From<String> for RetryReason {
    fn from(reason: String) -> RetryReason {
        RetryReason { why: reason, is_unblocked: false }
    }
}

/// The backoff state of one retry loop of a transaction.
#[derive(Default)]
pub(super) struct Backoff {
    retries: u32,
    has_skipped: bool,
}

impl Backoff {
    /// Records that a request of the loop has succeeded. The timeout starts again, so that a large
    /// transaction can outlast any number of short outages.
    pub(super) fn on_progress(&mut self, link: &impl Link) {
        if is_parallel(link) {
            self.retries = 0;
        }
    }

    /// Backs off before the next attempt. Returns [`Error::Timeout`] if `link` says to give up.
    pub(super) async fn wait(&mut self, link: &mut impl Link, reason: impl Into<RetryReason>) -> Result<()> {
        let RetryReason { why, is_unblocked } = reason.into();
        // Skip at most every second backoff, so that the loop still times out.
        self.has_skipped = is_unblocked && is_parallel(link) && !self.has_skipped;
        if self.has_skipped {
            return Ok(());
        }
        if !link.rest(self.retries).await {
            return Err(Error::Timeout(why));
        }
        self.retries += 1;
        Ok(())
    }
}
