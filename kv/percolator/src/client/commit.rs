//! Two-phase commit, in four round trips: prewrite all keys in parallel, get the commit timestamp, commit the
//! primary key, and commit the other keys in parallel.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use proto::kvrpcpb::{BatchRollbackRequest, CommitRequest, Mutation, Op, PrewriteRequest};

use super::backoff::{self, Backoff};
use super::locks;
use super::routing::Router;
use crate::cluster::RpcError;
use crate::error::{Error, Result};

/// The time for which the locks are valid, counted from the start of the commit.
const LOCK_TTL: Duration = Duration::from_secs(3);

/// The writes of a transaction. `None` is a deletion.
pub type Writes = BTreeMap<Bytes, Option<Bytes>>;

/// The commit of one transaction.
pub struct Commit<'a> {
    router: &'a Router,
    start_ts: u64,
    writes: &'a Writes,
    /// The written keys in order. The first one is the primary key.
    keys: Vec<Bytes>,
    lock_ttl_ms: u64,
}

impl<'a> Commit<'a> {
    /// Prepares the commit of `writes`, which must not be empty. `age` is the time since `start_ts`.
    pub fn new(router: &'a Router, start_ts: u64, age: Duration, writes: &'a Writes) -> Commit<'a> {
        // A store counts the TTL from the start timestamp.
        let lock_ttl_ms = (age + LOCK_TTL).as_millis() as u64;
        Commit { router, start_ts, writes, keys: writes.keys().cloned().collect(), lock_ttl_ms }
    }

    /// Commits the transaction, and returns its commit timestamp.
    pub async fn run(&self) -> Result<u64> {
        let outcome = self.decide().await;
        // The outcome no longer depends on these requests. If one fails, readers resolve the locks.
        match outcome {
            Ok(commit_ts) => {
                self.router.send_to_all(&self.keys[1..], |keys| self.commit_request(keys, commit_ts)).await;
            }
            Err(Error::Conflict | Error::Unavailable) => {
                self.router.send_to_all(&self.keys, |keys| self.rollback_request(keys)).await;
            }
            // The primary key may be committed, so no other key may be rolled back.
            Err(Error::Unknown) => {}
        }
        outcome
    }

    /// Runs the protocol up to its commit point.
    async fn decide(&self) -> Result<u64> {
        self.prewrite().await?;
        // Every transaction that starts after this timestamp finds the locks or their write records.
        let commit_ts = backoff::timestamp(&self.router.cluster).await?;
        self.commit_primary(commit_ts).await?;
        Ok(commit_ts)
    }

    async fn prewrite(&self) -> Result<()> {
        let (mut pending, mut backoff) = (self.keys.clone(), Backoff::new(&self.router.cluster));
        loop {
            // The keys are grouped again for each attempt, because a region may have split.
            let batches = self.router.send_to_all(&pending, |keys| self.prewrite_request(keys)).await;
            pending.clear();
            let mut locks = Vec::new();
            for (keys, response) in batches {
                match response {
                    Ok(response) if response.errors.is_empty() => continue,
                    Ok(response) => {
                        for error in response.errors {
                            locks.push(error.locked.ok_or(Error::Conflict)?);
                        }
                    }
                    Err(_) => {}
                }
                pending.extend(keys);
            }
            if pending.is_empty() {
                return Ok(());
            }
            // Only an older transaction waits for a younger one (wait-die), so no two wait for each other.
            if !locks.is_empty()
                && let Ok(live_locks) = locks::resolve(self.router, locks).await
                && live_locks.iter().any(|start_ts| *start_ts < self.start_ts)
            {
                return Err(Error::Conflict);
            }
            backoff.wait().await?;
        }
    }

    async fn commit_primary(&self, commit_ts: u64) -> Result<()> {
        let (mut is_in_doubt, mut backoff) = (false, Backoff::new(&self.router.cluster));
        loop {
            let batches =
                self.router.send_to_all(&self.keys[..1], |keys| self.commit_request(keys, commit_ts));
            match &batches.await[0].1 {
                Ok(response) if response.error.is_none() => return Ok(()),
                // Another client has found the lock expired, and has rolled the transaction back.
                Ok(_) => return Err(Error::Conflict),
                // The rejection of a later attempt says nothing about an attempt that has timed out.
                Err(error) => is_in_doubt |= *error == RpcError::Timeout,
            }
            if let Err(error) = backoff.wait().await {
                return Err(if is_in_doubt { Error::Unknown } else { error });
            }
        }
    }

    fn prewrite_request(&self, keys: Vec<Bytes>) -> PrewriteRequest {
        let mutation = |key: Bytes| match self.writes[&key].clone() {
            Some(value) => Mutation { op: Op::Put.into(), key, value },
            None => Mutation { op: Op::Del.into(), key, value: Bytes::new() },
        };
        PrewriteRequest {
            mutations: keys.into_iter().map(mutation).collect(),
            primary_lock: self.keys[0].clone(),
            start_version: self.start_ts,
            lock_ttl: self.lock_ttl_ms,
            ..PrewriteRequest::default()
        }
    }

    fn commit_request(&self, keys: Vec<Bytes>, commit_ts: u64) -> CommitRequest {
        CommitRequest { start_version: self.start_ts, keys, commit_version: commit_ts, context: None }
    }

    fn rollback_request(&self, keys: Vec<Bytes>) -> BatchRollbackRequest {
        BatchRollbackRequest { start_version: self.start_ts, keys, context: None }
    }
}
