//! A transaction's snapshot reads and buffered writes. [`crate::txn`] describes what the regions do.

mod commit;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proto::kvrpcpb::*;

use super::batch::{REQUEST_KEYS_MAX, group};
use super::error::{Error, Result};
use super::link::Link;
use super::locks::{send_once, send_until_unlocked};
use super::retry::{region_end, rest, timestamp};
use crate::codec::{encode_key, first_key_from};

pub use commit::Committed;

/// Others may take this client for dead so long after it has begun to commit, in milliseconds, unless told otherwise.
const LOCK_TTL_MS: u64 = 3_000;
/// Pairs that one request scans.
const SCAN_LIMIT: usize = 1_024;

/// A transaction. It sees the cluster as it was when it began, and its own writes. Others see nothing of those before the commit, and then all
/// of them at once. It fails if another one has written one of the same keys meanwhile.
pub struct Transaction<'a, L> {
    link: &'a mut L,
    start_ts: u64,
    began_ms: u64,
    lock_ttl_ms: u64,
    /// What keys are to be; nothing: they go.
    writes: BTreeMap<Bytes, Option<Bytes>>,
}

impl<'a, L: Link> Transaction<'a, L> {
    /// Begins now.
    ///
    /// # Errors
    /// [`Error::Timeout`].
    pub async fn begin(link: &'a mut L) -> Result<Transaction<'a, L>> {
        let (began_ms, start_ts) = (link.now_ms(), timestamp(link).await?);
        Ok(Transaction { link, start_ts, began_ms, lock_ttl_ms: LOCK_TTL_MS, writes: BTreeMap::new() })
    }

    /// When it began.
    pub fn start_ts(&self) -> u64 {
        self.start_ts
    }

    /// Others take this client for dead so long after it has begun to commit, in milliseconds.
    pub fn set_lock_ttl(&mut self, lock_ttl_ms: u64) {
        // The age of the transaction is added later, which must not overflow.
        self.lock_ttl_ms = lock_ttl_ms.min(u64::MAX / 2);
    }

    /// Sets `key`.
    pub fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.writes.insert(key.into(), Some(value.into()));
    }

    /// Removes `key`.
    pub fn delete(&mut self, key: impl Into<Bytes>) {
        self.writes.insert(key.into(), None);
    }

    /// The value of `key`, if it has one.
    ///
    /// # Errors
    /// [`Error::Timeout`], [`Error::Refused`].
    pub async fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>> {
        if let Some(written) = self.writes.get(key) {
            return Ok(written.clone());
        }
        let request =
            GetRequest { key: Bytes::copy_from_slice(key), version: self.start_ts, ..GetRequest::default() };
        let errors = |answer: &mut GetResponse| errors_of(&mut answer.error, &mut []);
        let found = send_until_unlocked(self.link, self.start_ts, key, request, errors).await?;
        Ok((!found.not_found).then_some(found.value))
    }

    /// The values of `keys`, in their order; `None` where there is none.
    ///
    /// # Errors
    /// [`Error::Timeout`], [`Error::Refused`].
    pub async fn get_all(&mut self, keys: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        let wanted: BTreeSet<&Bytes> = keys.iter().filter(|key| !self.writes.contains_key(*key)).collect();
        let wanted: Vec<Bytes> = wanted.into_iter().cloned().collect();
        let (mut found, mut left, mut attempts) = (BTreeMap::new(), &wanted[..], 0);
        let mut at_once = REQUEST_KEYS_MAX;
        while let Some(first) = left.first() {
            // Anew after each attempt: the region may have split.
            let count = self.first_group(left).await?.min(at_once);
            let request = BatchGetRequest {
                keys: left[..count].to_vec(),
                version: self.start_ts,
                ..BatchGetRequest::default()
            };
            let errors = |answer: &mut BatchGetResponse| errors_of(&mut answer.error, &mut answer.pairs);
            match send_once(self.link, self.start_ts, first, request, errors).await {
                Ok(Ok(answer)) => {
                    found.extend(answer.pairs.into_iter().map(|pair| (pair.key, pair.value)));
                    left = &left[count..];
                }
                Ok(Err(why)) => rest(self.link, &mut attempts, why).await?,
                // The values are too long for one answer.
                Err(Error::Refused(_)) if count > 1 => at_once = count / 2,
                Err(error) => return Err(error),
            }
        }
        let value = |key| self.writes.get(key).cloned().unwrap_or_else(|| found.get(key).cloned());
        Ok(keys.iter().map(value).collect())
    }

    /// The first `limit` pairs of `start..end`, in order; an empty end is none.
    ///
    /// # Errors
    /// [`Error::Timeout`], [`Error::Refused`].
    pub async fn scan(&mut self, start: &[u8], end: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>> {
        let own = self.writes.range(Bytes::copy_from_slice(start)..);
        let own = own.take_while(|(key, _)| end.is_empty() || key[..] < *end);
        let own: BTreeMap<Bytes, Option<Bytes>> =
            own.map(|(key, value)| (key.clone(), value.clone())).collect();
        // Of what is there, some may be gone by our own doing.
        let wanted = limit.saturating_add(own.len());
        let (mut found, mut from) = (BTreeMap::new(), Bytes::copy_from_slice(start));
        let mut at_once_max = SCAN_LIMIT;
        while found.len() < wanted {
            let at_once = at_once_max.min(wanted - found.len());
            let request = ScanRequest {
                start_key: from.clone(),
                end_key: Bytes::copy_from_slice(end),
                limit: at_once as u32,
                version: self.start_ts,
                ..ScanRequest::default()
            };
            let errors = |answer: &mut ScanResponse| errors_of(&mut answer.error, &mut answer.pairs);
            let answer = match send_until_unlocked(self.link, self.start_ts, &from, request, errors).await {
                Ok(answer) => answer,
                // The values are too long for one answer.
                Err(Error::Refused(_)) if at_once > 1 => {
                    at_once_max = at_once / 2;
                    continue;
                }
                Err(error) => return Err(error),
            };
            // Asked before, it could be that of a region that has split meanwhile.
            let region_end = region_end(self.link, &encode_key(&from)).await?;
            let is_full = answer.pairs.len() == at_once;
            found.extend(answer.pairs.into_iter().map(|pair| (pair.key, pair.value)));
            from = match found.last_key_value() {
                Some((last, _)) if is_full => [&last[..], &[0]].concat().into(),
                _ if region_end.is_empty() => break,
                _ => match first_key_from(&region_end) {
                    next if end.is_empty() || next[..] < *end => next.into(),
                    _ => break,
                },
            };
        }
        for (key, value) in own {
            match value {
                Some(value) => found.insert(key, value),
                None => found.remove(&key),
            };
        }
        Ok(found.into_iter().take(limit).collect())
    }

    /// How many of the first of `keys` one request can name: those that one region holds, up to a certain length.
    async fn first_group(&mut self, keys: &[Bytes]) -> Result<usize> {
        let Some(first) = keys.first() else { return Ok(0) };
        let end = region_end(self.link, &encode_key(first)).await?;
        // Each lock names the primary key.
        let primary = self.writes.first_key_value().map_or(0, |(key, _)| key.len());
        let more = |value: &Option<Bytes>| primary + value.as_ref().map_or(0, Bytes::len);
        Ok(group(keys, &end, |key| self.writes.get(key).map_or(0, more)))
    }
}

/// What is in the way of an answer with pairs.
fn errors_of(error: &mut Option<KeyError>, pairs: &mut [KvPair]) -> Vec<KeyError> {
    error
        .take()
        .into_iter()
        .chain(pairs.iter_mut().filter_map(|pair| pair.error.take().map(|error| *error)))
        .collect()
}
