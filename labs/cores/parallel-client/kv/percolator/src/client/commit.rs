//! The coordinator of two-phase commit.

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, TryStreamExt};
use proto::kvrpcpb::{BatchRollbackRequest, CommitRequest, Mutation, Op, PrewriteRequest};

use super::backoff::Backoff;
use super::router::Batch;
use super::{Transaction, locks};
use crate::cluster::{RpcError, physical_ms};
use crate::error::{Error, Result};

/// The locks stay valid for this long after the commit has begun.
const LOCK_LIFETIME_MS: u64 = 3000;

/// Commits the writes of `txn`, and returns the commit timestamp, or `None` if there are no writes.
pub async fn commit(txn: &Transaction) -> Result<Option<u64>> {
    // Any written key can be the primary key. This client takes the largest one.
    let Some((primary, _)) = txn.writes.last_key_value() else { return Ok(None) };
    let committer = Committer { txn, primary };
    // A failed cleanup does not change the outcome, because other clients resolve the locks that remain.
    match committer.decide().await {
        Ok((commit_ts, remaining)) => {
            let _ = committer.run(Phase::Commit { commit_ts }, remaining, txn.router.cleanup_backoff()).await;
            Ok(Some(commit_ts))
        }
        Err(Error::Unknown) => Err(Error::Unknown),
        Err(error) => {
            let _ = committer.roll_back().await;
            Err(error)
        }
    }
}

/// A step of the protocol that runs in several regions in parallel.
#[derive(Clone, Copy)]
enum Phase {
    Prewrite { lock_ttl: u64 },
    Commit { commit_ts: u64 },
    Rollback,
}

/// The commit of one transaction.
struct Committer<'a> {
    txn: &'a Transaction,
    primary: &'a Bytes,
}

impl Committer<'_> {
    /// Runs the protocol up to the commit point. Returns the commit timestamp and the keys that are still
    /// locked.
    async fn decide(&self) -> Result<(u64, Vec<Bytes>)> {
        let router = &self.txn.router;
        let mut backoff = router.operation_backoff();
        // A store counts the TTL from the start timestamp, so the TTL must include the transaction's age.
        let age_ms = physical_ms(router.timestamp(&mut backoff).await?) - physical_ms(self.txn.start_ts);
        let prewrite = Phase::Prewrite { lock_ttl: age_ms + LOCK_LIFETIME_MS };
        self.run(prewrite, self.txn.writes.keys().cloned().collect(), backoff.clone()).await?;
        let commit_ts = router.timestamp(&mut backoff).await?;

        let mut timed_out = false;
        match self.commit_primary(commit_ts, &mut timed_out, &mut backoff).await {
            Ok(remaining) => Ok((commit_ts, remaining)),
            // A request that has timed out may have committed the transaction. Only the primary key can tell.
            Err(Error::Unavailable) if timed_out => {
                match locks::has_committed(router, self.primary, self.txn.start_ts).await {
                    Some(true) => Ok((commit_ts, self.secondaries())),
                    Some(false) => Err(Error::Unavailable),
                    None => Err(Error::Unknown),
                }
            }
            Err(error) => Err(error),
        }
    }

    /// Commits all keys in the primary key's region with one atomic request, and returns the other keys.
    /// Sets `timed_out` if an attempt gets no response.
    async fn commit_primary(
        &self,
        commit_ts: u64,
        timed_out: &mut bool,
        backoff: &mut Backoff,
    ) -> Result<Vec<Bytes>> {
        loop {
            let route = self.txn.router.route(self.primary, backoff).await?;
            let (keys, remaining) = self.txn.writes.keys().cloned().partition(|key| route.contains(key));
            match self.txn.router.send(&route, self.commit_request(keys, commit_ts)).await {
                // A lock is missing only if another client has rolled the transaction back.
                Ok(response) if response.error.is_some() => return Err(Error::Conflict),
                Ok(_) => return Ok(remaining),
                Err(error) => *timed_out |= error == RpcError::Timeout,
            }
            backoff.wait().await?;
        }
    }

    /// Rolls back all keys, the primary key first. The rollback records also stop prewrites that are in
    /// flight.
    async fn roll_back(&self) -> Result<()> {
        let backoff = self.txn.router.cleanup_backoff();
        self.run(Phase::Rollback, vec![self.primary.clone()], backoff.clone()).await?;
        self.run(Phase::Rollback, self.secondaries(), backoff).await
    }

    /// Runs `phase` on the sorted `keys`, in all their regions in parallel, and stops at the first error.
    /// The function is recursive, so its future must be boxed.
    fn run(&self, phase: Phase, keys: Vec<Bytes>, mut backoff: Backoff) -> LocalBoxFuture<'_, Result<()>> {
        async move {
            let batches = self.txn.router.group(keys, &mut backoff).await?;
            let branches = batches.into_iter().map(|batch| self.run_batch(phase, batch, backoff.clone()));
            branches.collect::<FuturesUnordered<_>>().try_collect().await
        }
        .boxed_local()
    }

    /// Runs `phase` on one batch. A retry groups the keys again, because their region may have split.
    async fn run_batch(&self, phase: Phase, batch: Batch, mut backoff: Backoff) -> Result<()> {
        let (router, keys) = (&self.txn.router, batch.keys.clone());
        let done = match phase {
            Phase::Prewrite { lock_ttl } => self.try_prewrite(&batch, lock_ttl, &mut backoff).await?,
            Phase::Commit { commit_ts } => {
                router.send(&batch.route, self.commit_request(keys, commit_ts)).await.is_ok()
            }
            Phase::Rollback => {
                let request =
                    BatchRollbackRequest { keys, start_version: self.txn.start_ts, ..Default::default() };
                router.send(&batch.route, request).await.is_ok()
            }
        };
        if done {
            return Ok(());
        }
        backoff.wait().await?;
        self.run(phase, batch.keys, backoff).await
    }

    /// Sends one prewrite request. Returns `false` if it must be repeated.
    async fn try_prewrite(&self, batch: &Batch, lock_ttl: u64, backoff: &mut Backoff) -> Result<bool> {
        let request = PrewriteRequest {
            mutations: batch.keys.iter().map(|key| self.mutation(key)).collect(),
            primary_lock: self.primary.clone(),
            start_version: self.txn.start_ts,
            lock_ttl,
            ..Default::default()
        };
        let Ok(response) = self.txn.router.send(&batch.route, request).await else { return Ok(false) };
        if response.errors.is_empty() {
            return Ok(true);
        }
        // An error without a lock is a write conflict.
        let locks: Option<Vec<_>> = response.errors.into_iter().map(|error| error.locked).collect();
        let locks = locks.ok_or(Error::Conflict)?;
        // A commit does not wait for a live lock, so two commits can never wait for each other.
        if locks::resolve(&self.txn.router, locks, backoff).await? { Ok(false) } else { Err(Error::Conflict) }
    }

    fn mutation(&self, key: &Bytes) -> Mutation {
        let (op, value) = match &self.txn.writes[key] {
            Some(value) => (Op::Put, value.clone()),
            None => (Op::Del, Bytes::new()),
        };
        Mutation { op: op.into(), key: key.clone(), value }
    }

    fn commit_request(&self, keys: Vec<Bytes>, commit_ts: u64) -> CommitRequest {
        CommitRequest {
            keys,
            start_version: self.txn.start_ts,
            commit_version: commit_ts,
            ..Default::default()
        }
    }

    fn secondaries(&self) -> Vec<Bytes> {
        self.txn.writes.keys().filter(|key| *key != self.primary).cloned().collect()
    }
}
