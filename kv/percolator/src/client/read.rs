//! Snapshot reads, which wait for the locks that could still change the snapshot.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::kvrpcpb::{GetRequest, KvPair, LockInfo, ScanRequest};

use super::backoff::Backoff;
use super::locks;
use super::routing::Router;
use crate::error::Result;

/// Returns the value of `key` in the snapshot at `ts`.
pub async fn get(router: &Router, key: Bytes, ts: u64) -> Result<Option<Bytes>> {
    let request = GetRequest { key: key.clone(), version: ts, ..GetRequest::default() };
    let mut backoff = Backoff::new(&router.cluster);
    loop {
        match router.send_to(&key, request.clone()).await {
            Ok(response) => match response.error.and_then(|error| error.locked) {
                Some(lock) => resolve_or_wait(router, vec![lock], &mut backoff).await?,
                None => return Ok((!response.not_found).then_some(response.value)),
            },
            Err(_) => backoff.wait().await?,
        }
    }
}

/// Returns the first `limit` pairs from `start` to `end` in the snapshot at `ts`.
pub async fn scan(
    router: &Router,
    mut start: Bytes,
    end: &Bytes,
    limit: usize,
    ts: u64,
) -> Result<BTreeMap<Bytes, Bytes>> {
    let mut pairs = BTreeMap::new();
    while pairs.len() < limit && is_before(&start, end) {
        let request = ScanRequest {
            start_key: start,
            end_key: end.clone(),
            limit: u32::try_from(limit - pairs.len()).unwrap_or(u32::MAX),
            version: ts,
            ..ScanRequest::default()
        };
        let (found, region_end) = scan_region(router, request).await?;
        pairs.extend(found.into_iter().map(|pair| (pair.key, pair.value)));
        if region_end.is_empty() {
            break;
        }
        start = region_end;
    }
    Ok(pairs)
}

/// Returns whether `key` is less than the exclusive bound `end`, which is unbounded if it is empty.
pub fn is_before(key: &[u8], end: &[u8]) -> bool {
    end.is_empty() || key < end
}

/// Scans the region that contains the request's start key. Returns the pairs, and the end key of the region
/// that has served the request.
async fn scan_region(router: &Router, request: ScanRequest) -> Result<(Vec<KvPair>, Bytes)> {
    let mut backoff = Backoff::new(&router.cluster);
    loop {
        if let Ok(route) = router.route(&request.start_key).await
            && let Ok(response) = router.send(&route, request.clone()).await
        {
            let locked = response.pairs.iter().filter_map(|pair| pair.error.as_ref()?.locked.clone());
            let locks: Vec<LockInfo> = locked.collect();
            if locks.is_empty() {
                return Ok((response.pairs, route.region.end_key));
            }
            resolve_or_wait(router, locks, &mut backoff).await?;
        } else {
            backoff.wait().await?;
        }
    }
}

/// Tries to resolve `locks`, and backs off if some of them remain.
async fn resolve_or_wait(router: &Router, locks: Vec<LockInfo>, backoff: &mut Backoff<'_>) -> Result<()> {
    match locks::resolve(router, locks).await {
        Ok(live_locks) if live_locks.is_empty() => Ok(()),
        _ => backoff.wait().await,
    }
}
