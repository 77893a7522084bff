//! The cluster client of the backup and restore commands. It retries requests after region splits, leader
//! elections and store restarts. It also limits the size of each response.

use std::fmt::Display;
use std::num::NonZeroU64;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use client::pd::{self, Pd};
use client::{Client, Options, Security};
use kv::client::{Call, Link, RpcError};
use kv::engine::{Cf, KEY_BYTES_MAX};
use proto::kvrpcpb::{KvPair, RawScanRequest};
use tokio::time::Instant;

const BACKOFF_MIN: Duration = Duration::from_millis(5);
const BACKOFF_MAX: Duration = Duration::from_millis(200);
/// The target size of one response, in bytes. Stores reject a request whose response would exceed
/// `answer_bytes_max`.
const PAGE_BYTES: usize = 2 << 20;
const PAGE_PAIRS_FIRST: usize = 128;
const PAGE_PAIRS_MAX: usize = 4096;
/// A part of the message of [`kv::raftstore::Error::DiskFull`]. The client reports only the message.
const DISK_FULL_TEXT: &str = "are almost full";

/// A connection to a cluster. Clones share the rate limit.
#[derive(Clone)]
pub(super) struct Cluster {
    pub client: Client,
    /// The time for which a failing request is retried.
    pub timeout: Duration,
    /// Whether a write that full disks reject is retried. If not, it fails with [`DiskFull`].
    pub waits_for_space: bool,
    /// The maximum transfer rate in bytes per second, or `None` for no limit.
    rate_limit: Option<NonZeroU64>,
    /// The earliest time at which the rate limit allows the next request. Each transfer moves it later, in
    /// proportion to the number of bytes.
    allowed_at: Arc<Mutex<Instant>>,
}

impl Cluster {
    pub async fn connect(
        scheduler: &str,
        security: Security,
        timeout: Duration,
        rate_limit: Option<NonZeroU64>,
    ) -> Result<Cluster> {
        // A backup writes no raw key, and a restore is the only writer.
        let options = Options { timeout, repeat_unknown: true, ..Options::default() };
        let mut client = Client::connect_raw(scheduler, options, security).await?;
        ensure!(
            !client.pd().is_standalone(),
            "{scheduler} is a standalone store, whose backup is a copy of its directory: see \
             docs/src/backup.md#back-up-a-standalone-store"
        );
        let allowed_at = Arc::new(Mutex::new(Instant::now()));
        Ok(Cluster { client, timeout, waits_for_space: true, rate_limit, allowed_at })
    }

    /// Waits until the rate limit allows `bytes` more bytes. Unused time is not saved up for a later burst.
    pub async fn throttle(&self, bytes: usize) {
        let Some(rate) = self.rate_limit else { return };
        let cost = Duration::from_secs_f64(bytes as f64 / rate.get() as f64);
        let until = {
            let mut allowed_at = self.allowed_at.lock().unwrap_or_else(PoisonError::into_inner);
            *allowed_at = (*allowed_at + cost).max(Instant::now());
            *allowed_at
        };
        tokio::time::sleep_until(until).await;
    }

    /// Sends an idempotent request to the scheduler, and retries while the scheduler is unavailable.
    pub async fn call_scheduler<T>(&mut self, call: impl AsyncFn(&mut Pd) -> pd::Result<T>) -> Result<T> {
        let mut backoff = Backoff::new(self.timeout);
        loop {
            match call(self.client.pd()).await {
                Ok(response) => return Ok(response),
                Err(error @ pd::Error::Refused(_)) => return Err(error.into()),
                Err(error) => backoff.wait(error).await?,
            }
        }
    }

    /// Sends one idempotent request with as many of the first `items` as possible. The items in a request
    /// must lie in one region, and must fit the store's size limits. Returns the number of items sent, and
    /// the response.
    ///
    /// - `items` must be sorted and not empty.
    /// - `route` returns an item's key in the form that region boundaries use, so that its region can be
    ///   found.
    /// - `request` builds the request from the chosen items.
    pub async fn send_prefix<T, C: Call>(
        &mut self,
        items: &[T],
        route: impl Fn(&T) -> Vec<u8>,
        request: impl Fn(&[T]) -> C,
    ) -> Result<(usize, C::Answer)> {
        let build = |region_end: &[u8], count: usize| {
            let is_inside = |item: &T| region_end.is_empty() || route(item)[..] < *region_end;
            let count = items[..count].partition_point(is_inside);
            (count, request(&items[..count]))
        };
        let (count, response, _) = self.send(&route(&items[0]), items.len(), build).await?;
        Ok((count, response))
    }

    /// Sends a request for at most `count_max` items to the region that holds `key`. If the request is
    /// rejected, it may have been too large, so it is retried with half as many items.
    ///
    /// `build` creates the request for each attempt. Its arguments are the region's end key and the maximum
    /// number of items. It returns the number of items that it actually included, and the request.
    ///
    /// Returns the number of items in the successful request, the response, and the region's end key.
    async fn send<C: Call>(
        &mut self,
        key: &[u8],
        mut count_max: usize,
        build: impl Fn(&[u8], usize) -> (usize, C),
    ) -> Result<(usize, C::Answer, Bytes)> {
        let mut backoff = Backoff::new(self.timeout);
        loop {
            let mut count = 0;
            let attempt = async {
                let request;
                (count, request) = build(&self.client.region_end(key).await?, count_max);
                let response = self.client.send(key, request).await?;
                Ok((response, self.client.region_end(key).await?))
            };
            match attempt.await {
                Ok((response, region_end)) => return Ok((count, response, region_end)),
                Err(RpcError { is_refused: true, .. }) if count > 1 => count_max = count / 2,
                Err(RpcError { is_refused: true, why, .. }) => return Err(Rejected(why).into()),
                Err(RpcError { why, .. }) if !self.waits_for_space && why.contains(DISK_FULL_TEXT) => {
                    return Err(DiskFull(why).into());
                }
                Err(RpcError { why, .. }) => backoff.wait(why).await?,
            }
        }
    }
}

/// The error for a request that the cluster rejects even when it is reduced to the smallest possible size.
#[derive(Debug, thiserror::Error)]
#[error("the cluster rejects a request: {0}")]
pub(super) struct Rejected(pub String);

/// The error for a write that the stores reject because their disks are full.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct DiskFull(String);

/// Converts a [`DiskFull`] error to `None`.
pub(super) fn none_if_disk_full<T>(result: Result<T>) -> Result<Option<T>> {
    result.map(Some).or_else(|error| if error.is::<DiskFull>() { Ok(None) } else { Err(error) })
}

/// Exponential backoff that gives up `timeout` after the first failure.
pub(super) struct Backoff {
    timeout: Duration,
    first_failure: Option<Instant>,
    pause: Duration,
}

impl Backoff {
    pub fn new(timeout: Duration) -> Backoff {
        Backoff { timeout, first_failure: None, pause: BACKOFF_MIN }
    }

    /// Pauses before the next attempt, or fails with `reason` if the time is up.
    pub async fn wait(&mut self, reason: impl Display) -> Result<()> {
        if self.first_failure.get_or_insert_with(Instant::now).elapsed() > self.timeout {
            let seconds = self.timeout.as_secs();
            bail!(
                "no progress for {seconds} s: {reason}. Run the same command again to resume; --timeout sets \
                 how long it retries"
            );
        }
        tokio::time::sleep(self.pause).await;
        self.pause = (self.pause * 2).min(BACKOFF_MAX);
        Ok(())
    }
}

/// The number of key-value pairs to request at once. Stores limit the size of a response in bytes, but a
/// request can only give a number of pairs. So this number is adjusted to the size of the pairs in recent
/// responses.
pub(super) struct PageSize(pub usize);

impl PageSize {
    pub fn new() -> PageSize {
        PageSize(PAGE_PAIRS_FIRST)
    }

    /// Adjusts the page size after a request for `count` pairs has returned `pairs`. Returns the total size
    /// of `pairs` in bytes.
    pub fn adapt(&mut self, count: usize, pairs: &[KvPair]) -> usize {
        let bytes: usize = pairs.iter().map(|pair| pair.key.len() + pair.value.len()).sum();
        let fitting = PAGE_BYTES / (bytes / pairs.len().max(1)).max(1);
        self.0 = fitting.min(2 * count).clamp(1, PAGE_PAIRS_MAX);
        bytes
    }
}

/// A raw scan of one column family across regions, a page at a time.
pub(super) struct Scan {
    cf: Cf,
    /// The start of the next page, or `None` after the last page.
    from: Option<Bytes>,
    end: Bytes,
    size: PageSize,
}

impl Scan {
    /// Scans from `start` (inclusive) to `end` (exclusive). An empty key is no bound.
    pub fn range(cf: Cf, start: &[u8], end: &[u8]) -> Scan {
        let (from, end) = (Some(Bytes::copy_from_slice(start)), Bytes::copy_from_slice(end));
        Scan { cf, from, end, size: PageSize::new() }
    }

    /// Scans all keys greater than `key`.
    pub fn after(cf: Cf, key: &[u8]) -> Scan {
        Scan { from: successor(key), ..Scan::range(cf, b"", b"") }
    }

    /// Returns the next page, which is never empty, or `None` at the end.
    pub async fn next(&mut self, cluster: &mut Cluster) -> Result<Option<Vec<KvPair>>> {
        while let Some(from) = self.from.take().filter(|from| self.end.is_empty() || *from < self.end) {
            let build = |_: &[u8], count: usize| {
                let (start_key, end_key, cf) = (from.clone(), self.end.clone(), self.cf.name().to_owned());
                (count, RawScanRequest { start_key, end_key, cf, limit: count as u32, ..Default::default() })
            };
            let (count, response, region_end) = cluster.send(&from, self.size.0, build).await?;
            let page = response.kvs;
            self.from = match page.last() {
                Some(last) if page.len() == count => successor(&last.key),
                _ => Some(region_end).filter(|end| !end.is_empty()),
            };
            if !page.is_empty() {
                cluster.throttle(self.size.adapt(count, &page)).await;
                return Ok(Some(page));
            }
        }
        Ok(None)
    }
}

/// Returns the smallest valid key greater than `key`, if there is one.
pub(super) fn successor(key: &[u8]) -> Option<Bytes> {
    if key.len() < KEY_BYTES_MAX {
        return Some([key, &[0]].concat().into());
    }
    let last = key.iter().rposition(|byte| *byte < u8::MAX)?;
    Some([&key[..last], &[key[last] + 1]].concat().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_successor_of_a_longest_key_is_a_valid_key() {
        assert_eq!(successor(b"a").unwrap(), b"a\0"[..]);
        let mut longest = vec![u8::MAX; KEY_BYTES_MAX];
        assert_eq!(successor(&longest), None);
        longest[1] = 7;
        assert_eq!(successor(&longest).unwrap(), [u8::MAX, 8][..]);
    }
}
