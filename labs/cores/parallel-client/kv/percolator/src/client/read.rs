//! Snapshot reads: gets, and scans that read several regions in parallel.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use proto::kvrpcpb::{GetRequest, KvPair, LockInfo, ScanRequest};

use super::backoff::Backoff;
use super::router::Router;
use super::{Transaction, Writes, locks};
use crate::cluster::Route;
use crate::error::Result;

/// The largest number of pairs that one request asks for.
const MAX_PAGE_PAIRS: usize = 256;
/// The largest number of regions that a scan reads at once.
const MAX_PARALLEL_PAGES: usize = 4;

/// Returns the value of `key` in the snapshot at `version`.
pub async fn get(router: &Router, version: u64, key: Bytes) -> Result<Option<Bytes>> {
    let mut backoff = router.operation_backoff();
    let request = GetRequest { key: key.clone(), version, ..Default::default() };
    loop {
        let response = router.call(&key, request.clone(), &mut backoff).await?;
        let Some(error) = response.error else {
            return Ok((!response.not_found).then_some(response.value));
        };
        resolve_or_wait(router, error.locked.into_iter().collect(), &mut backoff).await?;
    }
}

/// Returns the first `limit` pairs of a range, as `txn` sees them.
pub async fn scan(txn: &Transaction, start: Bytes, end: Bytes, limit: usize) -> Result<Vec<(Bytes, Bytes)>> {
    if !is_before(&start, &end) {
        return Ok(Vec::new());
    }
    let mut backoff = txn.router.operation_backoff();
    let mut scan = Scan { txn, cursor: Some(start), end, limit, found: Vec::new() };
    while let Some(cursor) = scan.cursor.clone().filter(|_| scan.missing() > 0) {
        scan.advance(cursor, &mut backoff).await?;
    }
    Ok(scan.found)
}

/// Prepares the next attempt of a read that has met `locks`.
async fn resolve_or_wait(router: &Router, locks: Vec<LockInfo>, backoff: &mut Backoff) -> Result<()> {
    if locks::resolve(router, locks, backoff).await? {
        backoff.reset_delay();
    }
    backoff.wait().await
}

/// A store's response to a scan request. It has all pairs from `start` to `end`, where an empty `end` is
/// unbounded.
struct Page {
    start: Bytes,
    end: Bytes,
    pairs: Vec<KvPair>,
}

/// A scan in progress.
struct Scan<'a> {
    txn: &'a Transaction,
    /// The start of the unread part of the range, or `None` if the whole range has been read.
    cursor: Option<Bytes>,
    end: Bytes,
    limit: usize,
    found: Vec<(Bytes, Bytes)>,
}

impl Scan<'_> {
    /// Returns the number of pairs that the result still has room for.
    fn missing(&self) -> usize {
        self.limit - self.found.len()
    }

    /// Reads the next few regions in parallel, and consumes their pages in key order up to the first
    /// obstacle.
    async fn advance(&mut self, cursor: Bytes, backoff: &mut Backoff) -> Result<()> {
        let router = &*self.txn.router;
        let mut pages = FuturesOrdered::new();
        let mut next = Some((router.route(&cursor, backoff).await?, cursor));
        while let Some((route, start)) = next.take().filter(|_| pages.len() < MAX_PARALLEL_PAGES) {
            let boundary = route.region.end_key.clone();
            if !boundary.is_empty() && is_before(&boundary, &self.end) {
                next = router.cached_route(&boundary).map(|route| (route, boundary));
            }
            let request = self.request(start, &route);
            pages.push_back(fetch(router, route, request));
        }
        while let Some(page) = pages.next().await {
            let Some(page) = page else { return backoff.wait().await };
            // The cursor is elsewhere if the previous page did not reach the end of its region.
            if self.cursor.as_ref() != Some(&page.start) {
                break;
            }
            let locks = self.consume(page);
            if !locks.is_empty() {
                drop(pages);
                return resolve_or_wait(router, locks, backoff).await;
            }
            if self.missing() == 0 {
                break;
            }
            backoff.reset_delay();
        }
        Ok(())
    }

    /// Builds the request for the part of the range that starts at `start` and is in the region of `route`.
    fn request(&self, start: Bytes, route: &Route) -> ScanRequest {
        let boundary = &route.region.end_key;
        let end = if !boundary.is_empty() && is_before(boundary, &self.end) { boundary } else { &self.end };
        // Each of the transaction's own deletions may hide one of the store's pairs.
        let deletions = writes_in(&self.txn.writes, &start, end).filter(|(_, write)| write.is_none()).count();
        ScanRequest {
            start_key: start,
            end_key: end.clone(),
            limit: self.missing().saturating_add(deletions).min(MAX_PAGE_PAIRS) as u32,
            version: self.txn.start_ts,
            ..Default::default()
        }
    }

    /// Merges `page` with the transaction's writes, and adds the pairs before the first lock to the result.
    /// Returns the locks that are in the way.
    fn consume(&mut self, page: Page) -> Vec<LockInfo> {
        let mut merged = BTreeMap::new();
        for pair in page.pairs {
            let lock = pair.error.and_then(|error| error.locked);
            merged.insert(pair.key, lock.map_or(Ok(pair.value), Err));
        }
        for (key, write) in writes_in(&self.txn.writes, &page.start, &page.end) {
            match write {
                Some(value) => merged.insert(key.clone(), Ok(value.clone())),
                None => merged.remove(key),
            };
        }
        let mut locks = Vec::new();
        for (key, entry) in merged.into_iter().take(self.missing()) {
            match entry {
                Ok(value) if locks.is_empty() => self.found.push((key, value)),
                Ok(_) => {}
                Err(lock) => locks.push(lock),
            }
        }
        self.cursor = match locks.first() {
            Some(lock) => Some(lock.key.clone()),
            None => (page.end != self.end).then_some(page.end),
        };
        locks
    }
}

/// Sends one scan request. Returns `None` if the call fails.
async fn fetch(router: &Router, route: Route, request: ScanRequest) -> Option<Page> {
    let pairs = router.send(&route, request.clone()).await.ok()?.pairs;
    let end = match pairs.last() {
        // A full page covers the range only up to its last key. Appending a zero byte gives the next key.
        Some(last) if pairs.len() >= request.limit as usize => [&last.key[..], &[0]].concat().into(),
        _ => request.end_key,
    };
    Some(Page { start: request.start_key, end, pairs })
}

/// Returns whether `key` is before the exclusive bound `end`. An empty `end` is unbounded.
fn is_before(key: &[u8], end: &[u8]) -> bool {
    end.is_empty() || key < end
}

/// Returns the writes from `start` to `end` in key order. An empty `end` is unbounded.
fn writes_in<'a>(
    writes: &'a Writes,
    start: &Bytes,
    end: &Bytes,
) -> impl Iterator<Item = (&'a Bytes, &'a Option<Bytes>)> {
    let end = if end.is_empty() { Unbounded } else { Excluded(end.clone()) };
    writes.range((Included(start.clone()), end))
}
