//! A transaction's snapshot reads and buffered writes. [`crate::txn`] describes the server side of the
//! protocol.

mod commit;
mod one_phase;
mod pessimistic;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};

use bytes::Bytes;
use proto::kvrpcpb::*;

use super::batch::{PendingKeys, requests_for};
use super::error::{Error, Result};
use super::link::Link;
use super::locks::{check_responses, send_until_unlocked};
use super::retry::{Backoff, region_end, timestamp};
use crate::codec::{encode_key, first_key_from};
use crate::txn::time::physical_ms;

pub use commit::Committed;

/// Default lock TTL in milliseconds, counted from the start of the commit. After it expires, other clients
/// may roll the transaction back.
const LOCK_TTL_MS: u64 = 3_000;
/// Maximum number of pairs that one scan request asks for.
const SCAN_LIMIT: usize = 1_024;

/// A transaction with snapshot isolation. It reads the data as of its start timestamp, plus its own writes.
/// Its writes become visible to others atomically when it commits.
///
/// It is optimistic: the commit fails if another transaction has written one of the same keys since the
/// start. [`Transaction::get_for_update`] avoids that for a key by locking it early.
pub struct Transaction<'a, L> {
    link: LinkHandle<'a, L>,
    start_ts: u64,
    began_ms: u64,
    lock_ttl_ms: u64,
    /// The buffered writes: the new value of each key, or `None` for a deletion.
    writes: BTreeMap<Bytes, Option<Bytes>>,
    /// The transaction's pessimistic locks, by key.
    locked: BTreeMap<Bytes, HeldLock>,
    /// The transaction's primary key, which is the first key that it locked pessimistically. If this is
    /// `None`, the smallest key that the transaction writes becomes the primary key.
    primary: Option<Bytes>,
    /// The timestamp of the latest attempt to take a pessimistic lock, or 0 if there was none.
    for_update_ts: u64,
    tries_one_phase: bool,
}

/// A pointer to a transaction's link, which the transaction either borrows or owns.
enum LinkHandle<'a, L> {
    Borrowed(&'a mut L),
    Owned(Box<L>),
}

impl<L> Deref for LinkHandle<'_, L> {
    type Target = L;

    fn deref(&self) -> &L {
        match self {
            LinkHandle::Borrowed(link) => link,
            LinkHandle::Owned(link) => link,
        }
    }
}

impl<L> DerefMut for LinkHandle<'_, L> {
    fn deref_mut(&mut self) -> &mut L {
        match self {
            LinkHandle::Borrowed(link) => link,
            LinkHandle::Owned(link) => link,
        }
    }
}

/// A pessimistic lock that a transaction holds on a key.
struct HeldLock {
    /// The value that the key had when it was locked.
    value: Option<Bytes>,
    /// Whether the commit must still check that the key has not been written since the start timestamp. That
    /// is the case if the transaction's write of the key may be based on the snapshot instead of on `value`.
    needs_conflict_check: bool,
}

impl<'a, L: Link> Transaction<'a, L> {
    /// Starts a transaction with a new timestamp from the scheduler.
    ///
    /// # Errors
    /// [`Error::Timeout`] if the scheduler does not respond.
    pub async fn begin(link: &'a mut L) -> Result<Transaction<'a, L>> {
        Transaction::start(LinkHandle::Borrowed(link)).await
    }

    /// Works like [`Transaction::begin`], but the transaction owns its link.
    ///
    /// # Errors
    /// [`Error::Timeout`] if the scheduler does not respond.
    pub async fn begin_owned(link: L) -> Result<Transaction<'a, L>> {
        Transaction::start(LinkHandle::Owned(Box::new(link))).await
    }

    async fn start(mut link: LinkHandle<'a, L>) -> Result<Transaction<'a, L>> {
        let (began_ms, start_ts) = (link.now_ms(), timestamp(&mut *link).await?);
        Ok(Transaction {
            tries_one_phase: link.offers_one_phase_commit(),
            link,
            start_ts,
            began_ms,
            lock_ttl_ms: LOCK_TTL_MS,
            writes: BTreeMap::new(),
            locked: BTreeMap::new(),
            primary: None,
            for_update_ts: 0,
        })
    }

    /// Returns the transaction's start timestamp.
    pub fn start_ts(&self) -> u64 {
        self.start_ts
    }

    /// Sets the TTL of the transaction's locks, in milliseconds from when they are taken. After it
    /// expires, other clients may roll the transaction back.
    pub fn set_lock_ttl(&mut self, lock_ttl_ms: u64) {
        // The age of the transaction is added later, which must not overflow.
        self.lock_ttl_ms = lock_ttl_ms.min(u64::MAX / 2);
    }

    /// Sets whether the transaction commits in one phase if all its keys are in one region. The default is
    /// [`Link::offers_one_phase_commit`].
    pub fn set_one_phase_commit(&mut self, is_allowed: bool) {
        self.tries_one_phase = is_allowed;
    }

    /// Buffers a write of `value` to `key` until the commit.
    pub fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.writes.insert(key.into(), Some(value.into()));
    }

    /// Buffers a deletion of `key` until the commit.
    pub fn delete(&mut self, key: impl Into<Bytes>) {
        self.writes.insert(key.into(), None);
    }

    /// Returns the value of `key` as this transaction sees it, or `None` if the key does not exist.
    ///
    /// # Errors
    /// [`Error::Timeout`] if the cluster does not respond, or [`Error::Refused`] if it rejects the request.
    pub async fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>> {
        if let Some(written) = self.writes.get(key) {
            return Ok(written.clone());
        }
        let request =
            GetRequest { key: Bytes::copy_from_slice(key), version: self.start_ts, ..GetRequest::default() };
        let errors = |response: &mut GetResponse| take_key_errors(&mut response.error, &mut []);
        let found = send_until_unlocked(&mut *self.link, self.start_ts, key, request, errors).await?;
        let value = (!found.not_found).then_some(found.value);
        self.on_snapshot_read(key, value.as_ref());
        Ok(value)
    }

    /// Returns the values of `keys` in the same order, with `None` for each key that does not exist.
    ///
    /// # Errors
    /// [`Error::Timeout`] if the cluster does not respond, or [`Error::Refused`] if it rejects a request.
    pub async fn get_all(&mut self, keys: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        let keys_to_fetch: BTreeSet<&Bytes> =
            keys.iter().filter(|key| !self.writes.contains_key(*key)).collect();
        let keys_to_fetch: Vec<Bytes> = keys_to_fetch.into_iter().cloned().collect();
        let (link, version) = (&mut *self.link, self.start_ts);
        let (mut found, mut pending, mut backoff) =
            (BTreeMap::new(), PendingKeys::new(keys_to_fetch.clone()), Backoff::default());
        while !pending.is_empty() {
            let batches = pending.next_round(link, |_| 0).await?;
            let requests = requests_for(&batches, |keys| BatchGetRequest {
                keys: keys.to_vec(),
                version,
                context: None,
            });
            let sent = link.send_all(requests).await;
            let errors =
                |response: &mut BatchGetResponse| take_key_errors(&mut response.error, &mut response.pairs);
            let (mut failed, mut retry) = (Vec::new(), None);
            for (attempt, batch) in
                check_responses(link, version, sent, errors).await.into_iter().zip(batches)
            {
                match attempt {
                    Ok(Ok(response)) => {
                        found.extend(response.pairs.into_iter().map(|pair| (pair.key, pair.value)));
                        backoff.on_progress(link);
                        continue;
                    }
                    Ok(Err(reason)) => retry = Some(reason),
                    // The values are too long to fit into one response.
                    Err(Error::Refused(_)) if batch.len() > 1 => {
                        pending.batch_keys_max = pending.batch_keys_max.min(batch.len() / 2);
                    }
                    Err(error) => return Err(error),
                }
                failed.push(batch);
            }
            pending.put_back(failed);
            if let Some(reason) = retry {
                backoff.wait(link, reason).await?;
            }
        }
        keys_to_fetch.iter().for_each(|key| self.on_snapshot_read(key, found.get(key)));
        let value = |key| self.writes.get(key).cloned().unwrap_or_else(|| found.get(key).cloned());
        Ok(keys.iter().map(value).collect())
    }

    /// Returns the first `limit` pairs of `start..end` in key order. An empty `end` means unbounded.
    ///
    /// # Errors
    /// [`Error::Timeout`] if the cluster does not respond, or [`Error::Refused`] if it rejects a request.
    pub async fn scan(&mut self, start: &[u8], end: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>> {
        let buffered_writes = self.writes.range(Bytes::copy_from_slice(start)..);
        let buffered_writes = buffered_writes.take_while(|(key, _)| end.is_empty() || key[..] < *end);
        let buffered_writes: BTreeMap<Bytes, Option<Bytes>> =
            buffered_writes.map(|(key, value)| (key.clone(), value.clone())).collect();
        // This transaction's buffered deletions may hide some of the stored pairs, so ask for more.
        let fetch_limit = limit.saturating_add(buffered_writes.len());
        let (mut found, mut from) = (BTreeMap::new(), Bytes::copy_from_slice(start));
        let mut page_size_max = SCAN_LIMIT;
        while found.len() < fetch_limit {
            let page_size = page_size_max.min(fetch_limit - found.len());
            let request = ScanRequest {
                start_key: from.clone(),
                end_key: Bytes::copy_from_slice(end),
                limit: page_size as u32,
                version: self.start_ts,
                ..ScanRequest::default()
            };
            let errors =
                |response: &mut ScanResponse| take_key_errors(&mut response.error, &mut response.pairs);
            let response =
                match send_until_unlocked(&mut *self.link, self.start_ts, &from, request, errors).await {
                    Ok(response) => response,
                    // The values are too long to fit into one response.
                    Err(Error::Refused(_)) if page_size > 1 => {
                        page_size_max = page_size / 2;
                        continue;
                    }
                    Err(error) => return Err(error),
                };
            // Look up the region's end after the response. An earlier lookup could predate a split.
            let region_end = region_end(&mut *self.link, &encode_key(&from)).await?;
            let is_full = response.pairs.len() == page_size;
            found.extend(response.pairs.into_iter().map(|pair| (pair.key, pair.value)));
            from = match found.last_key_value() {
                Some((last, _)) if is_full => [&last[..], &[0]].concat().into(),
                _ if region_end.is_empty() => break,
                _ => match first_key_from(&region_end) {
                    next if end.is_empty() || next[..] < *end => next.into(),
                    _ => break,
                },
            };
        }
        for (key, value) in buffered_writes {
            match value {
                Some(value) => found.insert(key, value),
                None => found.remove(&key),
            };
        }
        // The result says nothing about the first pair that it omits, and about later keys.
        let end = found.keys().nth(limit).map_or(end, |omitted| &omitted[..]);
        let is_read = |key: &&Bytes| key[..] >= *start && (end.is_empty() || key[..] < *end);
        let locked: Vec<Bytes> = self.locked.keys().filter(is_read).cloned().collect();
        locked.iter().for_each(|key| self.on_snapshot_read(key, found.get(key)));
        Ok(found.into_iter().take(limit).collect())
    }

    /// Records that a read of the snapshot has returned `value` for `key`. If the key is locked and has a
    /// newer value, a write that follows may be based on the outdated one.
    fn on_snapshot_read(&mut self, key: &[u8], value: Option<&Bytes>) {
        if let Some(lock) = self.locked.get_mut(key).filter(|_| !self.writes.contains_key(key)) {
            lock.needs_conflict_check = lock.value.as_ref() != value;
        }
    }

    /// Removes the next round of prewrite requests from `pending`, and returns the keys of each request.
    async fn next_prewrites(&mut self, pending: &mut PendingKeys) -> Result<Vec<Vec<Bytes>>> {
        // Every lock stores a copy of the primary key.
        let primary = self.primary_key().map_or(0, Bytes::len);
        let writes = &self.writes;
        let extra_bytes =
            |key: &Bytes| primary + writes.get(key).and_then(Option::as_ref).map_or(0, Bytes::len);
        pending.next_round(&mut *self.link, extra_bytes).await
    }

    /// Returns the key that would be the primary key if the transaction committed now, or `None` if there is
    /// nothing to commit.
    pub fn primary_key(&self) -> Option<&Bytes> {
        self.primary.as_ref().or(self.writes.keys().next())
    }

    /// Returns the TTL for a lock that is taken now. A TTL counts from the start timestamp, so it includes
    /// the transaction's age. That is more than the client's clock shows if timestamps have jumped forward.
    fn lock_ttl(&self) -> u64 {
        let by_timestamps = physical_ms(self.for_update_ts.saturating_sub(self.start_ts));
        self.lock_ttl_ms + self.link.now_ms().saturating_sub(self.began_ms).max(by_timestamps)
    }
}

/// Removes all `KeyError`s from the response to a read, and returns them. A typical one says that a key is
/// locked. `error` is the response's top-level error, and each of its `pairs` may carry another.
fn take_key_errors(error: &mut Option<KeyError>, pairs: &mut [KvPair]) -> Vec<KeyError> {
    error
        .take()
        .into_iter()
        .chain(pairs.iter_mut().filter_map(|pair| pair.error.take().map(|error| *error)))
        .collect()
}
