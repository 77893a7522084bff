//! Generates keys and values, and loads and counts them in bulk.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use bytes::Bytes;
use progress::Progress;
use proto::kvrpcpb::{KvPair, RawScanRequest};
use tokio::task::JoinSet;

use crate::bench::Cluster;
use crate::direct::{DirectClient, Failure};
use crate::figures::megabytes;

/// The total size of the values in one request while loading data, in bytes.
const BATCH_BYTES: u64 = 1 << 20;
/// The number of concurrent requests while loading a scenario's initial data. More would overload the store
/// before the scenario itself begins.
const FILLERS: u64 = 4;
/// The timeout of each write request that fills the cluster with a scenario's initial data.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long the loading of initial data keeps retrying if the store rejects all writes.
const LOAD_TIMEOUT: Duration = Duration::from_secs(120);
/// Pause after a request that failed.
const PAUSE: Duration = Duration::from_millis(200);
/// The number of keys per scan while counting keys.
const COUNT_PAGE_KEYS: u32 = 10_000;

/// Returns the key with this `number` under `prefix`.
pub fn key(prefix: &str, number: u64) -> Bytes {
    format!("{prefix}{number:09}").into()
}

/// Returns the exclusive end of the range of all keys that start with `prefix`. The prefix must end with `/`.
pub fn prefix_end(prefix: &str) -> Bytes {
    prefix.replace('/', "0").into()
}

/// Returns an incompressible value of `bytes` bytes, which is different for each seed.
pub fn value(seed: u64, bytes: usize) -> Bytes {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut value = Vec::with_capacity(bytes + 8);
    while value.len() < bytes {
        // Marsaglia's xorshift.
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        value.extend_from_slice(&state.to_le_bytes());
    }
    value.truncate(bytes);
    value.into()
}

/// Writes `count` keys that start with `prefix`, each with a value of `bytes` bytes. Follows the leader if
/// the balancer moves it.
pub async fn fill(cluster: &Cluster, prefix: &'static str, count: u64, bytes: usize) -> Result<()> {
    let mut first = 0;
    while first < count {
        let direct = cluster.direct_to_leader().await?;
        first = fill_from(&direct, &cluster.progress, prefix, first..count, bytes).await?;
    }
    Ok(())
}

/// Writes one key for each number in `numbers` to the leader, and stops early if that store loses leadership.
/// Returns the number at which to resume: all earlier keys are written. This is `numbers.end` if none is
/// left.
async fn fill_from(
    direct: &DirectClient,
    progress: &Progress,
    prefix: &'static str,
    numbers: Range<u64>,
    bytes: usize,
) -> Result<u64> {
    let (count, total) = (numbers.end, megabytes(numbers.end * bytes as u64));
    progress.step(format!("writing {count} keys of {bytes} bytes, {total:.0} MB"));
    let per_batch = (BATCH_BYTES / bytes as u64).max(1);
    let next = Arc::new(AtomicU64::new(numbers.start));
    let mut fillers: JoinSet<Result<u64>> = JoinSet::new();
    for _ in 0..FILLERS {
        let (mut direct, next, progress) = (direct.clone(), next.clone(), progress.clone());
        fillers.spawn(async move {
            loop {
                let from = next.fetch_add(per_batch, Ordering::Relaxed);
                if from >= count {
                    return Ok(count);
                }
                let numbers = from..count.min(from + per_batch);
                let pair = |n| KvPair { key: key(prefix, n), value: value(n, bytes), error: None };
                if !put_with_retries(&mut direct, numbers.map(pair).collect()).await? {
                    return Ok(from);
                }
                progress.detail(format!("{:.0} MB", megabytes(from * bytes as u64)));
            }
        });
    }
    fillers.join_all().await.into_iter().try_fold(count, |minimum, written| Ok(minimum.min(written?)))
}

/// Writes `pairs`, retrying failures. The write is idempotent. Returns `false` if the store is not the
/// leader.
async fn put_with_retries(direct: &mut DirectClient, pairs: Vec<KvPair>) -> Result<bool> {
    let started_at = Instant::now();
    loop {
        match direct.batch_put(pairs.clone(), TIMEOUT).await {
            Ok(()) => return Ok(true),
            Err(Failure::Region(error)) if error.not_leader.is_some() => return Ok(false),
            Err(failure) if started_at.elapsed() > LOAD_TIMEOUT => {
                bail!("cannot load the data into the store: {failure}")
            }
            Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
}

/// Returns whether no key starts with `prefix`.
pub async fn is_empty(direct: &mut DirectClient, prefix: &str) -> Result<bool, Failure> {
    Ok(direct.scan(keys_only_scan(prefix.to_owned().into(), prefix, 1), TIMEOUT).await?.is_empty())
}

/// Returns the number of keys that start with `prefix`.
pub async fn count_keys(direct: &mut DirectClient, prefix: &str) -> Result<u64, Failure> {
    let (mut from, mut count) = (Bytes::from(prefix.to_owned()), 0);
    loop {
        let page = direct.scan(keys_only_scan(from.clone(), prefix, COUNT_PAGE_KEYS), TIMEOUT).await?;
        let Some(last) = page.last() else { return Ok(count) };
        count += page.len() as u64;
        from = next_key(&last.key);
    }
}

fn keys_only_scan(start_key: Bytes, prefix: &str, limit: u32) -> RawScanRequest {
    RawScanRequest { start_key, end_key: prefix_end(prefix), limit, key_only: true, ..Default::default() }
}

/// Returns the smallest key after `key`.
pub fn next_key(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_keys_with_a_prefix_lie_in_its_range() {
        for number in [0, 1, 999_999_999] {
            let key = key("range/", number);
            assert!(key.as_ref() > b"range/".as_slice() && key < prefix_end("range/"));
        }
        assert!(key("range/", 99) < key("range/", 100));
        assert!(key("probe/", 1).as_ref() < b"range/".as_slice());
    }

    #[test]
    fn generated_values_differ_and_have_the_requested_length() {
        assert_eq!(value(7, 1001).len(), 1001);
        assert_eq!(value(7, 100), value(7, 100));
        let values: std::collections::BTreeSet<_> = (0..100).map(|seed| value(seed, 16)).collect();
        assert!(values.len() > 95, "{}", values.len());
    }
}
