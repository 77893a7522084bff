//! A transaction, as its client sees it. What it does at the regions is told in [`crate::txn`].

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proto::kvrpcpb::*;

use super::locks::resolve;
use super::{Call, Link, Lost};
use crate::codec::{encode_key, first_key_from};

/// Others may take this client for dead so long after it has begun to commit, in milliseconds, unless told otherwise.
const LOCK_TTL_MS: u64 = 3_000;
/// Keys and values of one request, in bytes; one pair always fits.
const REQUEST_BYTES_MAX: usize = 1 << 20;
/// Keys of one request: locks and write records take more than the keys.
const REQUEST_KEYS_MAX: usize = 4096;
/// Pairs that one request scans.
const SCAN_LIMIT: usize = 1_024;

/// Why a transaction has ended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Another transaction was in the way. Nothing of this one has taken effect: begin anew.
    #[error("another transaction was in the way: {0}")]
    Conflict(String),
    /// The cluster does not answer. Nothing of this transaction has taken effect.
    #[error("no answer in time: {0}")]
    Timeout(String),
    /// The request itself is wrong. Nothing of this transaction has taken effect, and trying again does not help.
    #[error("refused: {0}")]
    Refused(String),
    /// The cluster does not answer, and nobody knows whether this transaction is committed.
    #[error("outcome unknown: {0}")]
    Unknown(String),
}

/// Result of a transaction, or of a step of it.
pub type Result<T> = std::result::Result<T, Error>;

/// A transaction that is committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// When: transactions that begin later see all of it, earlier ones see nothing. 0 if it has written nothing.
    pub commit_ts: u64,
    /// Keys that are still locked. They are as good as written: whoever meets them brings them to their end.
    left: Vec<Bytes>,
    start_ts: u64,
}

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
        let found = self.read(key, request, |answer| answer.error.take().into_iter().collect()).await?;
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
            match self.ask(first, request, errors).await {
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
            let answer = match self.read(&from, request, errors).await {
                Ok(answer) => answer,
                // The values are too long for one answer.
                Err(Error::Refused(_)) if at_once > 1 => {
                    at_once_max = at_once / 2;
                    continue;
                }
                Err(error) => return Err(error),
            };
            // Asked before, it could be that of a region that has split meanwhile.
            let region_end = self.region_end(&from).await?;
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

    /// Commits it.
    ///
    /// # Errors
    /// [`Error::Conflict`], [`Error::Timeout`], [`Error::Refused`]: nothing of it has taken effect. [`Error::Unknown`].
    pub async fn commit(mut self) -> Result<Committed> {
        let start_ts = self.start_ts;
        let mut keys: Vec<Bytes> = self.writes.keys().cloned().collect();
        if keys.is_empty() {
            return Ok(Committed { commit_ts: 0, left: keys, start_ts });
        }
        let locked = match self.prewrite(&keys).await {
            Ok(()) => timestamp(self.link).await,
            Err(error) => Err(error),
        };
        let commit_ts = match locked {
            Ok(commit_ts) => commit_ts,
            Err(error) => {
                self.roll_back(&keys).await;
                return Err(error);
            }
        };
        let left = self.commit_primary(&mut keys, commit_ts).await?;
        Ok(Committed { commit_ts, left, start_ts })
    }

    async fn prewrite(&mut self, keys: &[Bytes]) -> Result<()> {
        let (mut left, mut attempts) = (keys, 0);
        // The age of a lock counts from the start of its transaction.
        let lock_ttl = self.lock_ttl_ms + self.link.now_ms().saturating_sub(self.began_ms);
        while let Some(first) = left.first() {
            let count = self.first_group(left).await?;
            let mutation = |key: &Bytes| match self.writes.get(key).cloned().flatten() {
                Some(value) => Mutation { op: Op::Put.into(), key: key.clone(), value },
                None => Mutation { op: Op::Del.into(), key: key.clone(), value: Bytes::new() },
            };
            let request = PrewriteRequest {
                mutations: left[..count].iter().map(mutation).collect(),
                primary_lock: keys[0].clone(),
                start_version: self.start_ts,
                lock_ttl,
                ..PrewriteRequest::default()
            };
            match self.ask(first, request, |answer| std::mem::take(&mut answer.errors)).await? {
                Ok(_) => left = &left[count..],
                Err(why) => rest(self.link, &mut attempts, why).await?,
            }
        }
        Ok(())
    }

    /// The moment of the commit: the first of `keys` is the primary one. Those of the same region are committed with it, in one step. Asks until
    /// there is an answer, since nobody else can tell what has become of it. Returns the keys that are left.
    async fn commit_primary(&mut self, keys: &mut Vec<Bytes>, commit_version: u64) -> Result<Vec<Bytes>> {
        let (key, mut attempts, mut may_have_effect) = (encode_key(&keys[0]), 0, false);
        loop {
            let count = match self.link.region_end(&key).await {
                Ok(end) => group(keys, &end, |_| 0),
                // The primary key decides, wherever the others are.
                Err(_) => 1,
            };
            let request = CommitRequest {
                start_version: self.start_ts,
                keys: keys[..count].to_vec(),
                commit_version,
                ..CommitRequest::default()
            };
            let why = match self.link.send(&key, request).await {
                Ok(CommitResponse { error: None, .. }) => return Ok(keys.split_off(count)),
                // Somebody has taken this client for dead, and rolled the transaction back.
                Ok(CommitResponse { error: Some(error), .. }) => return Err(Error::Conflict(words(&error))),
                Err(lost) => {
                    may_have_effect |= lost.may_have_effect;
                    lost.why
                }
            };
            if !self.link.rest(attempts).await {
                return Err(if may_have_effect { Error::Unknown(why) } else { Error::Timeout(why) });
            }
            attempts += 1;
        }
    }

    /// Takes the locks away, as far as that is possible at once. Others would do it, but only after a while.
    async fn roll_back(&mut self, keys: &[Bytes]) {
        let mut left = keys;
        while let Some(first) = left.first() {
            let Ok(count) = self.first_group(left).await else { return };
            let request = BatchRollbackRequest {
                start_version: self.start_ts,
                keys: left[..count].to_vec(),
                ..BatchRollbackRequest::default()
            };
            let _ = self.link.send(&encode_key(first), request).await;
            left = &left[count..];
        }
    }

    /// Has a region answer a read. Locks that are in the way go, as soon as they can.
    async fn read<C: Call>(
        &mut self,
        key: &[u8],
        request: C,
        take_errors: impl Fn(&mut C::Answer) -> Vec<KeyError>,
    ) -> Result<C::Answer> {
        let mut attempts = 0;
        loop {
            match self.ask(key, request.clone(), &take_errors).await? {
                Ok(answer) => return Ok(answer),
                Err(why) => rest(self.link, &mut attempts, why).await?,
            }
        }
    }

    /// One attempt at a request. Tells why there is no answer yet. What is refused is not asked for again.
    async fn ask<C: Call>(
        &mut self,
        key: &[u8],
        request: C,
        take_errors: impl Fn(&mut C::Answer) -> Vec<KeyError>,
    ) -> Result<std::result::Result<C::Answer, String>> {
        let mut answer = match self.link.send(&encode_key(key), request).await {
            Ok(answer) => answer,
            Err(Lost { is_refused: true, why, .. }) => return Err(Error::Refused(why)),
            Err(Lost { why, .. }) => return Ok(Err(why)),
        };
        let errors = take_errors(&mut answer);
        if errors.is_empty() { Ok(Ok(answer)) } else { Ok(Err(self.clear(errors).await?)) }
    }

    /// Does what it can about what is in the way, and tells what that was.
    async fn clear(&mut self, errors: Vec<KeyError>) -> Result<String> {
        let mut why = String::new();
        for error in errors {
            why = words(&error);
            let Some(lock) = error.locked else {
                return Err(if error.abort.is_empty() { Error::Conflict(why) } else { Error::Refused(why) });
            };
            // An answer that does not come is no harm: the lock will be met again.
            let _ = resolve(self.link, &lock, self.start_ts).await;
        }
        Ok(why)
    }

    async fn region_end(&mut self, key: &[u8]) -> Result<Bytes> {
        region_end(self.link, &encode_key(key)).await
    }

    /// How many of the first of `keys` one request can name: those that one region holds, up to a certain length.
    async fn first_group(&mut self, keys: &[Bytes]) -> Result<usize> {
        let Some(first) = keys.first() else { return Ok(0) };
        let end = self.region_end(first).await?;
        // Each lock names the primary key.
        let primary = self.writes.first_key_value().map_or(0, |(key, _)| key.len());
        let more = |value: &Option<Bytes>| primary + value.as_ref().map_or(0, Bytes::len);
        Ok(group(keys, &end, |key| self.writes.get(key).map_or(0, more)))
    }
}

impl Committed {
    /// Writes the keys that are still locked, as far as that is possible at once. It makes others faster, and changes nothing else.
    pub async fn tidy(self, link: &mut impl Link) {
        let Committed { commit_ts, left, start_ts } = self;
        let mut left = &left[..];
        while let Some(first) = left.first() {
            let Ok(end) = region_end(link, &encode_key(first)).await else { return };
            let count = group(left, &end, |_| 0);
            let request = CommitRequest {
                start_version: start_ts,
                keys: left[..count].to_vec(),
                commit_version: commit_ts,
                ..CommitRequest::default()
            };
            let _ = link.send(&encode_key(first), request).await;
            left = &left[count..];
        }
    }
}

/// How many of the first of `keys` one request can name: those of a region that ends at `end`, up to a certain length, to which `more` adds
/// that of what stands beside a key.
fn group(keys: &[Bytes], end: &[u8], more: impl Fn(&Bytes) -> usize) -> usize {
    let mut bytes = 0;
    let fits = |key: &&Bytes| {
        bytes += key.len() + more(key);
        bytes <= REQUEST_BYTES_MAX && (end.is_empty() || encode_key(key)[..] < *end)
    };
    keys.iter().take(REQUEST_KEYS_MAX).take_while(fits).count().max(1)
}

/// A timestamp, as soon as there is one.
pub(super) async fn timestamp(link: &mut impl Link) -> Result<u64> {
    let mut attempts = 0;
    loop {
        match link.timestamp().await {
            Ok(ts) => return Ok(ts),
            Err(Lost { why, .. }) => rest(link, &mut attempts, why).await?,
        }
    }
}

/// See [`Link::region_end`].
pub(super) async fn region_end(link: &mut impl Link, key: &[u8]) -> Result<Bytes> {
    let mut attempts = 0;
    loop {
        match link.region_end(key).await {
            Ok(end) => return Ok(end),
            Err(Lost { why, .. }) => rest(link, &mut attempts, why).await?,
        }
    }
}

/// Waits before another attempt.
pub(super) async fn rest(link: &mut impl Link, attempts: &mut u32, why: String) -> Result<()> {
    if !link.rest(*attempts).await {
        return Err(Error::Timeout(why));
    }
    *attempts += 1;
    Ok(())
}

/// What is in the way of an answer with pairs.
fn errors_of(error: &mut Option<KeyError>, pairs: &mut [KvPair]) -> Vec<KeyError> {
    error
        .take()
        .into_iter()
        .chain(pairs.iter_mut().filter_map(|pair| pair.error.take().map(|error| *error)))
        .collect()
}

/// What is in the way, for a person.
fn words(error: &KeyError) -> String {
    let name = |key: &Bytes| key.escape_ascii().to_string();
    match error {
        KeyError { locked: Some(lock), .. } => {
            format!("{} is locked by the transaction of {}", name(&lock.key), lock.lock_version)
        }
        KeyError { conflict: Some(conflict), .. } => format!(
            "{} was written by the transaction of {}, at {}",
            name(&conflict.key),
            conflict.conflict_ts,
            conflict.conflict_commit_ts
        ),
        KeyError { already_exist: Some(found), .. } => format!("{} is there already", name(&found.key)),
        KeyError { retryable, abort, .. } => format!("{retryable}{abort}"),
    }
}
