//! Two-phase commit: prewrite every key, commit the primary key, and then commit the secondary keys.

use std::collections::BTreeSet;

use bytes::Bytes;
use proto::kvrpcpb::prewrite_request::PessimisticAction;
use proto::kvrpcpb::*;

use crate::client::Transaction;
use crate::client::batch::group;
use crate::client::error::{Error, Result, describe};
use crate::client::link::Link;
use crate::client::locks::send_once;
use crate::client::retry::{region_end, rest, timestamp};
use crate::codec::encode_key;

/// A committed transaction, whose secondary keys may still be locked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The commit timestamp, or 0 if the transaction wrote nothing. Transactions that start later see all of
    /// its writes, and earlier ones see none.
    pub commit_ts: u64,
    /// The secondary keys that are still locked. Their writes already count as committed, because the primary
    /// key is committed. Any client that finds one of these locks can commit it.
    left: Vec<Bytes>,
    start_ts: u64,
}

impl<L: Link> Transaction<'_, L> {
    /// Commits the transaction with two-phase commit, or in one phase if
    /// [`Transaction::set_one_phase_commit`] allows it and the transaction fits into one request.
    ///
    /// # Errors
    /// [`Error::Conflict`], [`Error::Timeout`] or [`Error::Refused`] if the transaction had no effect.
    /// [`Error::Unknown`] if it may or may not be committed.
    pub async fn commit(mut self) -> Result<Committed> {
        let start_ts = self.start_ts;
        let mut keys = self.keys_from_primary();
        if keys.is_empty() {
            return Ok(Committed { commit_ts: 0, left: keys, start_ts });
        }
        let one_phase = if self.tries_one_phase { self.commit_in_one_phase(&keys).await } else { Ok(None) };
        let locked = match one_phase {
            Ok(Some(commit_ts)) => return Ok(Committed { commit_ts, left: Vec::new(), start_ts }),
            Ok(None) => self.prewrite(&keys).await,
            // A failed request writes no locks, and rollback records would only make other transactions
            // conflict.
            Err(error) if self.locked.is_empty() => return Err(error),
            Err(error) => Err(error),
        };
        let commit_ts = match locked {
            Ok(()) => timestamp(self.link).await,
            Err(error) => Err(error),
        };
        let commit_ts = match commit_ts {
            Ok(commit_ts) => commit_ts,
            Err(error) => {
                self.roll_back(&keys).await;
                return Err(error);
            }
        };
        let left = self.commit_primary(&mut keys, commit_ts).await?;
        Ok(Committed { commit_ts, left, start_ts })
    }

    /// Aborts the transaction and releases its pessimistic locks, best effort. Dropping the transaction also
    /// aborts it, but leaves these locks in place until their TTL expires.
    pub async fn rollback(mut self) {
        let keys: Vec<Bytes> = self.locked.keys().cloned().collect();
        self.roll_back(&keys).await;
    }

    /// Returns all keys that the transaction writes or has locked. They are sorted, and then rotated so that
    /// the primary key comes first: with the primary key `c`, the keys `a` to `d` are returned as `c`, `d`,
    /// `a`, `b`.
    fn keys_from_primary(&self) -> Vec<Bytes> {
        let keys: BTreeSet<&Bytes> = self.writes.keys().chain(self.locked.keys()).collect();
        let mut keys: Vec<Bytes> = keys.into_iter().cloned().collect();
        let lesser = keys.partition_point(|key| Some(key) < self.primary_key());
        keys.rotate_left(lesser);
        keys
    }

    async fn prewrite(&mut self, keys: &[Bytes]) -> Result<()> {
        let (mut left, mut attempts, lock_ttl) = (keys, 0, self.lock_ttl());
        while let Some(first) = left.first() {
            let count = self.first_group(left).await?;
            let request = self.prewrite_request(&keys[0], &left[..count], lock_ttl);
            let errors = |answer: &mut PrewriteResponse| std::mem::take(&mut answer.errors);
            match send_once(self.link, self.start_ts, first, request, errors).await? {
                Ok(_) => left = &left[count..],
                Err(why) => rest(self.link, &mut attempts, why).await?,
            }
        }
        Ok(())
    }

    /// Returns the request that prewrites `keys`.
    pub(super) fn prewrite_request(&self, primary: &Bytes, keys: &[Bytes], lock_ttl: u64) -> PrewriteRequest {
        let mutation = |key: &Bytes| {
            let (op, value) = match self.writes.get(key) {
                Some(Some(value)) => (Op::Put, value.clone()),
                Some(None) => (Op::Del, Bytes::new()),
                None => (Op::Lock, Bytes::new()),
            };
            Mutation { op: op.into(), key: key.clone(), value }
        };
        let action = |key: &Bytes| {
            let is_written = self.writes.contains_key(key);
            i32::from(match self.locked.get(key) {
                Some(lock) if !(is_written && lock.needs_conflict_check) => {
                    PessimisticAction::DoPessimisticCheck
                }
                _ => PessimisticAction::DoConstraintCheck,
            })
        };
        let pessimistic = if self.for_update_ts == 0 { &[] } else { keys };
        PrewriteRequest {
            mutations: keys.iter().map(mutation).collect(),
            primary_lock: primary.clone(),
            start_version: self.start_ts,
            lock_ttl,
            for_update_ts: self.for_update_ts,
            pessimistic_actions: pessimistic.iter().map(action).collect(),
            ..PrewriteRequest::default()
        }
    }

    /// Commits the primary key, which is the first of `keys`. This is the transaction's commit point. Keys in
    /// the same region are committed atomically with it. Retries until it gets a response or times out,
    /// because only the primary's region knows the outcome. Returns the keys that are still locked.
    async fn commit_primary(&mut self, keys: &mut Vec<Bytes>, commit_version: u64) -> Result<Vec<Bytes>> {
        let (key, mut attempts, mut may_have_effect) = (encode_key(&keys[0]), 0, false);
        loop {
            let count = match self.link.region_end(&key).await {
                Ok(end) => group(keys, &end, |_| 0),
                // The primary key alone decides the outcome, whichever regions hold the other keys.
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
                // Another client found the lock expired, and rolled the transaction back.
                Ok(CommitResponse { error: Some(error), .. }) => {
                    return Err(Error::Conflict(describe(&error)));
                }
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

    /// Rolls back the locks on `keys`, best effort. Other clients roll back any remaining locks, but only
    /// after their TTL has expired.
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
}

impl Committed {
    /// Commits the secondary keys, best effort. The transaction is already committed, so this only saves
    /// later readers from resolving its locks.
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
