//! Two-phase commit: prewrite every key, commit the primary key, and then commit the secondary keys.
//!
//! The prewrites go to all regions at once, so two transactions can each lock a key that the other needs. The
//! older one then gives up instead of waiting, which it loses nothing by: the younger one's commit or
//! rollback record would make it conflict anyway. Transactions thus wait only for older ones, and never in a
//! cycle. A pessimistic lock may be released without a record, so waits for those are left to the deadlock
//! detector.

use std::collections::BTreeSet;

use bytes::Bytes;
use proto::kvrpcpb::prewrite_request::PessimisticAction;
use proto::kvrpcpb::*;

use crate::client::Transaction;
use crate::client::batch::{PendingKeys, batch_len, release_locks, requests_for};
use crate::client::error::{Error, Result, describe};
use crate::client::link::{Link, is_parallel};
use crate::client::locks::{check_responses, is_pessimistic};
use crate::client::retry::{Backoff, timestamp};
use crate::codec::encode_key;

/// A committed transaction, whose secondary keys may still be locked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The commit timestamp, or 0 if the transaction wrote nothing. Transactions that start later see all of
    /// its writes, and earlier ones see none.
    pub commit_ts: u64,
    /// The secondary keys that are still locked. Their writes already count as committed, because the primary
    /// key is committed. Any client that finds one of these locks can commit it.
    secondaries: Vec<Bytes>,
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
        self.run_commit().await
    }

    /// Does the work of [`Transaction::commit`]. It only borrows the transaction, so that a caller who drops the
    /// future can still call [`Transaction::settle_cancelled_commit`]. No other call may follow.
    pub async fn run_commit(&mut self) -> Result<Committed> {
        let start_ts = self.start_ts;
        let mut keys = self.keys_from_primary();
        if keys.is_empty() {
            return Ok(Committed { commit_ts: 0, secondaries: keys, start_ts });
        }
        let one_phase = if self.tries_one_phase { self.commit_in_one_phase(&keys).await } else { Ok(None) };
        let mut prewritten = BTreeSet::new();
        let locked = match one_phase {
            Ok(Some(commit_ts)) => return Ok(Committed { commit_ts, secondaries: Vec::new(), start_ts }),
            Ok(None) => self.prewrite(&keys, &mut prewritten).await,
            // A failed request writes no locks, and rollback records would only make other transactions
            // conflict.
            Err(error) if self.locked.is_empty() => return Err(error),
            Err(error) => Err(error),
        };
        let commit_ts = match locked {
            Ok(()) => timestamp(&mut *self.link).await,
            Err(error) => Err(error),
        };
        let commit_ts = match commit_ts {
            Ok(commit_ts) => commit_ts,
            Err(error) => {
                self.abort(keys, &prewritten).await;
                return Err(error);
            }
        };
        let committed = self.commit_primary(&mut keys, commit_ts).await;
        if is_parallel(&*self.link) && matches!(committed, Err(Error::Conflict(_) | Error::Timeout(_))) {
            self.abort(keys, &prewritten).await;
        }
        Ok(Committed { commit_ts, secondaries: committed?, start_ts })
    }

    /// Releases the locks of a commit that was cancelled at any point, best effort. Its requests may still be in
    /// flight, so the primary key decides the outcome first, and rollback records stop late prewrites.
    pub async fn settle_cancelled_commit(mut self) {
        let keys = self.keys_from_primary();
        let Some(primary) = keys.first() else { return };
        match self.resolve_own_outcome(primary, "it was cancelled").await {
            Ok(commit_ts) => {
                let committed = Committed { commit_ts, secondaries: keys, start_ts: self.start_ts };
                committed.commit_secondaries(&mut *self.link).await;
            }
            Err(Error::Conflict(_)) => self.roll_back(keys).await,
            Err(_) => {}
        }
    }

    /// Aborts the transaction and releases its pessimistic locks, best effort. Dropping the transaction also
    /// aborts it, but leaves these locks in place until their TTL expires.
    pub async fn rollback(mut self) {
        let keys: Vec<Bytes> = self.locked.keys().cloned().collect();
        self.abort(keys, &BTreeSet::new()).await;
    }

    /// Returns all keys that the transaction writes or has locked. They are sorted, and then rotated so that
    /// the primary key comes first: with the primary key `c`, the keys `a` to `d` are returned as `c`, `d`,
    /// `a`, `b`.
    fn keys_from_primary(&self) -> Vec<Bytes> {
        let keys: BTreeSet<&Bytes> = self.writes.keys().chain(self.locked.keys()).collect();
        let mut keys: Vec<Bytes> = keys.into_iter().cloned().collect();
        let primary_position = keys.partition_point(|key| Some(key) < self.primary_key());
        keys.rotate_left(primary_position);
        keys
    }

    /// Prewrites `keys`, which start with the primary key. Adds each key that a request may have locked to
    /// `prewritten`, even if this function fails.
    async fn prewrite(&mut self, keys: &[Bytes], prewritten: &mut BTreeSet<Bytes>) -> Result<()> {
        let (mut pending, mut backoff) = (PendingKeys::new(keys.to_vec()), Backoff::default());
        let (start_ts, mut lock_ttl) = (self.start_ts, self.lock_ttl());
        while !pending.is_empty() {
            let batches = self.next_prewrites(&mut pending).await?;
            if is_parallel(&*self.link) {
                // After a long wait, the primary lock must not be expired when it is written.
                lock_ttl = self.lock_ttl();
            }
            let requests = requests_for(&batches, |batch| self.prewrite_request(&keys[0], batch, lock_ttl));
            let link = &mut *self.link;
            let sent = link.send_all(requests).await;
            for (result, batch) in sent.iter().zip(&batches) {
                if result
                    .as_ref()
                    .map_or_else(|rpc_error| rpc_error.may_have_effect, |response| response.errors.is_empty())
                {
                    prewritten.extend(batch.iter().cloned());
                }
            }
            if is_parallel(link) {
                sent.iter()
                    .flatten()
                    .try_for_each(|response| check_no_younger_lock(&response.errors, start_ts))?;
            }
            let errors = |response: &mut PrewriteResponse| std::mem::take(&mut response.errors);
            let (mut failed, mut retry) = (Vec::new(), None);
            for (attempt, batch) in
                check_responses(link, start_ts, sent, errors).await.into_iter().zip(batches)
            {
                if let Err(reason) = attempt? {
                    retry = Some(reason);
                    failed.push(batch);
                } else {
                    backoff.on_progress(link);
                }
            }
            pending.put_back(failed);
            if let Some(reason) = retry {
                backoff.wait(link, reason).await?;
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
                Ok(end) => batch_len(keys, &end, |_| 0),
                // The primary key alone decides the outcome, whichever regions hold the other keys.
                Err(_) => 1,
            };
            let request = CommitRequest {
                start_version: self.start_ts,
                keys: keys[..count].to_vec(),
                commit_version,
                ..CommitRequest::default()
            };
            let reason = match self.link.send(&key, request).await {
                Ok(CommitResponse { error: None, .. }) => return Ok(keys.split_off(count)),
                // Another client found the lock expired, and rolled the transaction back.
                Ok(CommitResponse { error: Some(error), .. }) => {
                    return Err(Error::Conflict(describe(&error)));
                }
                Err(rpc_error) => {
                    may_have_effect |= rpc_error.may_have_effect;
                    rpc_error.why
                }
            };
            if !self.link.rest(attempts).await {
                return Err(if may_have_effect { Error::Unknown(reason) } else { Error::Timeout(reason) });
            }
            attempts += 1;
        }
    }

    /// Releases the transaction's locks on `keys`, best effort. `prewritten` holds the keys that may
    /// have been prewritten.
    async fn abort(&mut self, keys: Vec<Bytes>, prewritten: &BTreeSet<Bytes>) {
        if !is_parallel(&*self.link) {
            return self.roll_back(keys).await;
        }
        // A rollback record makes older transactions conflict, so write one only where it is needed.
        let (prewritten, mut others): (Vec<_>, Vec<_>) =
            keys.into_iter().partition(|key| prewritten.contains(key));
        self.roll_back(prewritten).await;
        others.retain(|key| self.locked.contains_key(key));
        let (start_version, for_update_ts) = (self.start_ts, self.for_update_ts);
        let request = |keys| PessimisticRollbackRequest { start_version, for_update_ts, keys, context: None };
        release_locks(&mut *self.link, others, request).await;
    }

    /// Rolls back the locks on `keys`, best effort. Other clients roll back any remaining locks, but only
    /// after their TTL has expired.
    async fn roll_back(&mut self, keys: Vec<Bytes>) {
        let start_version = self.start_ts;
        let request = |keys| BatchRollbackRequest { start_version, keys, context: None };
        release_locks(&mut *self.link, keys, request).await;
    }
}

/// Fails with a conflict if a transaction that started after `start_ts` has prewritten one of the keys.
pub(super) fn check_no_younger_lock(errors: &[KeyError], start_ts: u64) -> Result<()> {
    let is_younger = |lock: &LockInfo| lock.lock_version > start_ts && !is_pessimistic(lock);
    let found = errors.iter().find(|error| error.locked.as_ref().is_some_and(is_younger));
    found.map_or(Ok(()), |error| Err(Error::Conflict(describe(error))))
}

impl Committed {
    /// Returns whether any secondary key is still locked.
    pub fn has_secondaries(&self) -> bool {
        !self.secondaries.is_empty()
    }

    /// Commits the secondary keys, best effort. The transaction is already committed, so this only saves
    /// later readers from resolving its locks.
    pub async fn commit_secondaries(self, link: &mut impl Link) {
        let Committed { commit_ts: commit_version, secondaries, start_ts: start_version } = self;
        let request = |keys| CommitRequest { start_version, keys, commit_version, context: None };
        release_locks(link, secondaries, request).await;
    }
}
