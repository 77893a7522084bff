//! Defines two things for each kind of transactional write request: which keys the request touches, and how
//! the request is validated.

use std::collections::BTreeSet;

use bytes::Bytes;
use proto::kvrpcpb::*;

use super::check::check_txn_key;
use super::message::Request;
use crate::storage::{Error, Result};

/// A request that modifies the locks or write records of some keys on behalf of one transaction.
pub(super) trait TxnWrite: Request {
    /// Whether the request creates locks. Such a request is rejected if its transaction started at or before
    /// the GC safe point.
    const CREATES_LOCKS: bool = false;
    /// Whether this kind of request ends a transaction, so that the client takes a key error to mean "rolled
    /// back".
    ///
    /// For a transaction that started at or before the GC safe point, that could be wrong. The transaction
    /// may have committed, and garbage collection may have deleted its records since. The store then responds
    /// that the outcome is undetermined, instead of sending the key error.
    const ENDS_TRANSACTION: bool = false;

    /// Returns the transaction's start timestamp.
    fn start_ts(&self) -> u64;

    /// Returns the keys that the request touches, possibly with duplicates.
    fn keys(&self) -> impl Iterator<Item = &Bytes>;

    /// Returns the number of bytes that the request writes in addition to its keys.
    fn value_bytes(&self) -> u64 {
        0
    }

    /// Validates the request's timestamps and keys.
    ///
    /// # Errors
    /// [`Error::Invalid`] if a field is invalid.
    fn check(&self) -> Result<()> {
        check_start(self.start_ts())?;
        self.keys().try_for_each(|key| check_txn_key(key))
    }
}

fn invalid<T>(reason: impl Into<String>) -> Result<T> {
    Err(Error::Invalid(reason.into()))
}

fn check_start(start_ts: u64) -> Result<()> {
    match start_ts {
        0 | u64::MAX => {
            invalid(format!("{start_ts} is not a valid start timestamp: ask the scheduler for one"))
        }
        _ => Ok(()),
    }
}

fn check_commit(start_ts: u64, commit_ts: u64) -> Result<()> {
    if commit_ts > start_ts && commit_ts < u64::MAX {
        return Ok(());
    }
    invalid(format!(
        "a transaction that started at {start_ts} cannot commit at {commit_ts}: ask for a later timestamp"
    ))
}

impl TxnWrite for PrewriteRequest {
    const CREATES_LOCKS: bool = true;

    fn start_ts(&self) -> u64 {
        self.start_version
    }

    fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.mutations.iter().map(|mutation| &mutation.key)
    }

    fn value_bytes(&self) -> u64 {
        // Every lock stores a copy of the primary key.
        let primaries = self.mutations.len() * self.primary_lock.len();
        primaries as u64 + self.mutations.iter().map(|mutation| mutation.value.len() as u64).sum::<u64>()
    }

    fn check(&self) -> Result<()> {
        // Async commit is an offer, which a response without timestamps declines. Only clients that set
        // `max_commit_ts` or `try_one_pc` understand that. The others would report a commit that never
        // happens.
        if self.use_async_commit && !self.try_one_pc && self.max_commit_ts == 0 {
            return invalid("async commit is not supported: use two-phase commit");
        }
        // The Rust client sends the actions of the whole transaction to each region. They are all equal.
        if self.for_update_ts != 0 && self.pessimistic_actions.len() < self.mutations.len() {
            return invalid(
                "a pessimistic prewrite needs one element of pessimistic_actions for each mutation",
            );
        }
        check_start(self.start_version)?;
        check_txn_key(&self.primary_lock)?;
        // Check the raw value, because the generated getter treats an unknown operation as a put.
        if let Some(unknown) = self.mutations.iter().find(|mutation| Op::try_from(mutation.op).is_err()) {
            return invalid(format!(
                "operation {} is not supported: use put, delete, lock or insert",
                unknown.op
            ));
        }
        let mut seen = BTreeSet::new();
        for key in self.keys() {
            check_txn_key(key)?;
            if !seen.insert(key) {
                return invalid(format!(
                    "key {} occurs twice in the prewrite: send one mutation per key",
                    key.escape_ascii()
                ));
            }
        }
        Ok(())
    }
}

impl TxnWrite for PessimisticLockRequest {
    const CREATES_LOCKS: bool = true;

    fn start_ts(&self) -> u64 {
        self.start_version
    }

    fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.mutations.iter().map(|mutation| &mutation.key)
    }

    fn value_bytes(&self) -> u64 {
        (self.mutations.len() * self.primary_lock.len()) as u64
    }

    fn check(&self) -> Result<()> {
        check_start(self.start_version)?;
        if self.for_update_ts < self.start_version || self.for_update_ts == u64::MAX {
            return invalid(format!(
                "a transaction that started at {} cannot lock keys with the for_update_ts {}: ask the \
                 scheduler for a new timestamp",
                self.start_version, self.for_update_ts
            ));
        }
        if self.lock_only_if_exists && !self.return_values {
            return invalid(
                "lock_only_if_exists needs return_values, which tells the client what was locked",
            );
        }
        check_txn_key(&self.primary_lock)?;
        self.keys().try_for_each(|key| check_txn_key(key))
    }
}

impl TxnWrite for PessimisticRollbackRequest {
    fn start_ts(&self) -> u64 {
        self.start_version
    }

    fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.keys.iter()
    }
}

impl TxnWrite for CommitRequest {
    const ENDS_TRANSACTION: bool = true;

    fn start_ts(&self) -> u64 {
        self.start_version
    }

    fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.keys.iter()
    }

    fn check(&self) -> Result<()> {
        check_start(self.start_version)?;
        check_commit(self.start_version, self.commit_version)?;
        self.keys.iter().try_for_each(|key| check_txn_key(key))
    }
}

impl TxnWrite for BatchRollbackRequest {
    fn start_ts(&self) -> u64 {
        self.start_version
    }

    fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.keys.iter()
    }
}

impl TxnWrite for CheckTxnStatusRequest {
    fn start_ts(&self) -> u64 {
        self.lock_ts
    }

    fn keys(&self) -> impl Iterator<Item = &Bytes> {
        std::iter::once(&self.primary_key)
    }
}

impl TxnWrite for CleanupRequest {
    fn start_ts(&self) -> u64 {
        self.start_version
    }

    fn keys(&self) -> impl Iterator<Item = &Bytes> {
        std::iter::once(&self.key)
    }
}

impl TxnWrite for TxnHeartBeatRequest {
    fn start_ts(&self) -> u64 {
        self.start_version
    }

    fn keys(&self) -> impl Iterator<Item = &Bytes> {
        std::iter::once(&self.primary_lock)
    }
}

impl TxnWrite for ResolveLockRequest {
    fn start_ts(&self) -> u64 {
        self.start_version
    }

    fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.keys.iter()
    }

    fn check(&self) -> Result<()> {
        if !self.txn_infos.is_empty() {
            return invalid("keys cannot be combined with txn_infos: name one transaction in start_version");
        }
        check_resolve(self)?;
        self.keys.iter().try_for_each(|key| check_txn_key(key))
    }
}

/// Returns the finished transactions that `request` names, as (start timestamp, commit timestamp). A commit
/// timestamp of 0 means rolled back.
pub fn finished_txns(request: &ResolveLockRequest) -> Vec<(u64, u64)> {
    if request.txn_infos.is_empty() {
        return vec![(request.start_version, request.commit_version)];
    }
    request.txn_infos.iter().map(|info| (info.txn, info.status)).collect()
}

pub(super) fn check_resolve(request: &ResolveLockRequest) -> Result<()> {
    finished_txns(request).into_iter().try_for_each(|(start_ts, commit_ts)| {
        check_start(start_ts)?;
        if commit_ts == 0 { Ok(()) } else { check_commit(start_ts, commit_ts) }
    })
}
