//! Pessimistic transactions, which lock each key when they first need it, instead of at the commit.
//!
//! An optimistic transaction learns of a conflict only in its prewrite, and must then start again. A
//! pessimistic one takes a *pessimistic lock* on the key first, and waits if another transaction has one:
//!
//! ```text
//!   no lock ──lock──► pessimistic lock ──prewrite──► ordinary lock ──commit──► write record
//!      ▲                     │
//!      └──────rollback───────┘
//! ```
//!
//! Each lock request carries a new timestamp, `for_update_ts`. The request succeeds if the key has not been
//! written since that timestamp, and can return the key's newest value. No other transaction can write the
//! key afterwards, so the prewrite only checks that the lock is still there. Readers ignore a pessimistic
//! lock. That is safe because its transaction takes its commit timestamp only after the prewrite, and so
//! commits after the timestamp of any such reader.
//!
//! These commands are built on those of [`super::commands`], and are pure functions like them. Waiting and
//! deadlock detection need a clock, so the server adds them (`kv/server/src/service/lock_waits.rs`).

use bytes::Bytes;
use proto::kvrpcpb::prewrite_request::PessimisticAction;
use proto::kvrpcpb::*;

use super::mvcc::{Kind, Lock, MvccTxn, SHORT_VALUE_BYTES_MAX, Write};
use super::{Error, Result, commands, last_change};
use crate::codec::encode_version;
use crate::engine::Cf;
use crate::storage;

/// Takes pessimistic locks on all keys of `request`, or on none of them. If other transactions hold locks on
/// some keys, the response lists these locks as its errors. `reserve` is called with the size of each value
/// or error before it is added to the response.
///
/// # Errors
/// The caller discards the writes in `txn` after any error.
/// - [`Error::conflict`] if a key was written after `for_update_ts`. The client retries with a later one.
/// - [`Error::retry`] if the transaction has already prewritten or ended at a key.
/// - [`Error::already_exists`] if a key must be new, and has a value.
/// - The errors of the reader and of `reserve`.
pub fn lock(
    txn: &mut MvccTxn<'_>,
    request: &PessimisticLockRequest,
    reserve: &dyn Fn(usize) -> storage::Result<()>,
) -> Result<PessimisticLockResponse> {
    let (mut response, mut own_locks) = (PessimisticLockResponse::default(), Vec::new());
    for KeyToLock { key, .. } in &request.mutations {
        match txn.reader.get_lock(key)? {
            Some(other) if other.ts != txn.start_ts => {
                reserve(key.len() + other.primary.len() + size_of::<KeyError>())?;
                response.errors.push(KeyError { locked: Some(other.info(key)), ..KeyError::default() });
            }
            own_lock => own_locks.push(own_lock),
        }
    }
    if !response.errors.is_empty() {
        return Ok(response);
    }
    for (mutation, own_lock) in request.mutations.iter().zip(own_locks) {
        let key = &mutation.key;
        let new_lock = next_lock(txn, request, key, own_lock)?;
        let must_be_new = mutation.assertion() == Assertion::NotExist;
        let is_read = request.return_values || request.check_existence;
        let value = if is_read || must_be_new { newest_value(txn, key)? } else { None };
        if must_be_new && value.is_some() {
            return Err(Error::already_exists(key));
        }
        if let Some(lock) = new_lock.filter(|_| value.is_some() || !request.lock_only_if_exists) {
            txn.put_lock(key, &lock);
        }
        if is_read {
            response.not_founds.push(value.is_none());
        }
        if request.return_values {
            reserve(value.as_ref().map_or(0, Bytes::len))?;
            response.values.push(value.unwrap_or_default());
        }
    }
    Ok(response)
}

/// Checks that `request` may lock `key`, and returns the pessimistic lock to write. `own_lock` is the lock
/// that the transaction already holds on the key, if any. Returns `None` if that lock needs no update,
/// because its `for_update_ts` is at least the request's.
fn next_lock(
    txn: &MvccTxn<'_>,
    request: &PessimisticLockRequest,
    key: &[u8],
    own_lock: Option<Lock>,
) -> Result<Option<Lock>> {
    let (start_ts, for_update_ts) = (txn.start_ts, request.for_update_ts);
    let stale_request_error = || {
        let name = key.escape_ascii();
        Error::retry(format!(
            "transaction {start_ts} has already prewritten or ended on key {name}, so it cannot take a \
             pessimistic lock on that key"
        ))
    };
    let mut ttl_ms = request.lock_ttl;
    if let Some(own_lock) = own_lock {
        if own_lock.for_update_ts().ok_or_else(stale_request_error)? >= for_update_ts {
            return Ok(None);
        }
        ttl_ms = ttl_ms.max(own_lock.ttl_ms);
    } else if let Some((ts, write)) = txn.reader.most_recent_write(key)? {
        // A delayed request must not lock the key again after a rollback.
        if write.start_ts == start_ts || (ts > start_ts && is_rolled_back(txn, key)?) {
            return Err(stale_request_error());
        }
        if ts > for_update_ts {
            return Err(Error::conflict(key, &request.primary_lock, start_ts, (ts, &write)));
        }
    }
    Ok(Some(Lock::pessimistic(request.primary_lock.clone(), start_ts, ttl_ms, for_update_ts)))
}

/// Returns whether `key` has this transaction's rollback record. This is a single lookup, whereas
/// `current_write` would step over all versions that were committed while the transaction waited for the key.
///
/// There is no need to check whether the transaction has already committed `key`. A commit timestamp is
/// greater than the `for_update_ts` of every lock request of that transaction. So a lock request that arrives
/// after the commit finds a newer version of the key, and fails with a write conflict anyway.
fn is_rolled_back(txn: &MvccTxn<'_>, key: &[u8]) -> Result<bool> {
    let record = txn.reader.raw().get_cf(Cf::Write, &encode_version(key, txn.start_ts))?;
    Ok(record.map(Write::decode).transpose()?.is_some_and(|write| write.start_ts == txn.start_ts))
}

fn newest_value(txn: &MvccTxn<'_>, key: &[u8]) -> Result<Option<Bytes>> {
    Ok(txn.reader.get_value(key, last_change::newest(txn.reader, key)?)?)
}

/// Prewrites all mutations of a pessimistic transaction, or none of them. The keys that the transaction has
/// not locked go to [`commands::prewrite`], which checks them for conflicts and lists their errors.
///
/// # Errors
/// After any error, the caller discards the writes in `txn`.
///
/// - Returns [`Error::retry`] if one of the transaction's pessimistic locks is missing. Another client has
///   removed that lock because it had expired.
/// - Returns a key error if [`commands::prewrite`] rejects a key that the transaction has locked
///   pessimistically. The errors of other keys are listed in the response instead.
/// - Returns a storage error if reading from the snapshot fails.
pub fn prewrite(txn: &mut MvccTxn<'_>, request: &PrewriteRequest) -> Result<PrewriteResponse> {
    let (mut locked, mut others, start_ts) = (Vec::new(), Vec::new(), txn.start_ts);
    for (mutation, action) in request.mutations.iter().zip(&request.pessimistic_actions) {
        let (key, was_locked) = (&mutation.key, *action == i32::from(PessimisticAction::DoPessimisticCheck));
        match txn.reader.get_lock(key)?.filter(|lock| lock.ts == start_ts) {
            Some(lock) if lock.for_update_ts().is_some() => {
                // If the client does not know of the lock, it has read the key at its start timestamp.
                if !was_locked
                    && let Some((ts, write)) = txn.reader.most_recent_write(key)?
                    && ts >= start_ts
                {
                    return Err(Error::conflict(key, &request.primary_lock, start_ts, (ts, &write)));
                }
                locked.push((mutation, lock));
            }
            // The request is a retry.
            Some(_) => {}
            // Even if nobody has written the key, the client that removed the lock may have rolled back other
            // keys of this transaction.
            None if was_locked => {
                let name = key.escape_ascii();
                return Err(Error::retry(format!(
                    "PessimisticLockNotFound: transaction {start_ts} has lost its lock on key {name}"
                )));
            }
            None => others.push(mutation.clone()),
        }
    }
    let response = commands::prewrite(txn, &PrewriteRequest { mutations: others, ..request.clone() })?;
    if response.errors.is_empty() {
        locked.iter().try_for_each(|(mutation, lock)| upgrade(txn, request, mutation, lock))?;
    }
    Ok(response)
}

/// Replaces the pessimistic lock `old` with an ordinary lock that holds `mutation`.
fn upgrade(txn: &mut MvccTxn<'_>, request: &PrewriteRequest, mutation: &Mutation, old: &Lock) -> Result<()> {
    let (key, op) = (&mutation.key, mutation.op());
    if matches!(op, Op::Insert | Op::CheckNotExists) && newest_value(txn, key)?.is_some() {
        return Err(Error::already_exists(key));
    }
    let kind = match op {
        Op::Put | Op::Insert => Kind::Put,
        Op::Del => Kind::Delete,
        Op::Lock | Op::CheckNotExists => Kind::Lock,
        Op::Rollback | Op::PessimisticLock => {
            return Err(Error::abort(format!("{} is not a valid prewrite operation", op.as_str_name())));
        }
    };
    let is_short = mutation.value.len() <= SHORT_VALUE_BYTES_MAX;
    if kind == Kind::Put && !is_short {
        txn.put_value(key, mutation.value.clone());
    }
    let short_value = (kind == Kind::Put && is_short).then(|| mutation.value.clone());
    let (primary, ttl_ms) = (request.primary_lock.clone(), request.lock_ttl.max(old.ttl_ms));
    txn.put_lock(key, &Lock { primary, ts: txn.start_ts, ttl_ms, kind, short_value });
    Ok(())
}

/// Releases the transaction's pessimistic locks on the keys of `request`. Unlike
/// [`commands::batch_rollback`], it leaves no rollback record, so the transaction may lock the keys again.
///
/// # Errors
/// The errors of the reader.
pub fn rollback(
    txn: &mut MvccTxn<'_>,
    request: &PessimisticRollbackRequest,
) -> Result<PessimisticRollbackResponse> {
    for key in &request.keys {
        if let Some(lock) = txn.reader.get_lock(key)?.filter(|lock| lock.ts == txn.start_ts) {
            release(txn, key, &lock, request.for_update_ts);
        }
    }
    Ok(PessimisticRollbackResponse::default())
}

/// Deletes `lock` from `key` if it is a pessimistic lock that was taken at or before `for_update_ts`, the
/// timestamp in the client's rollback request.
///
/// The conditions protect against a rollback request that arrives late. The transaction may have locked the
/// key again or prewritten it since, and that newer lock must stay.
pub fn release(txn: &mut MvccTxn<'_>, key: &[u8], lock: &Lock, for_update_ts: u64) {
    if lock.for_update_ts().is_some_and(|locked_at| locked_at <= for_update_ts) {
        txn.delete_lock(key);
    }
}

/// Checks a transaction's status like [`commands::check_txn_status`], but handles pessimistic locks safely.
///
/// A pessimistic lock may name a key that is no longer the transaction's primary key. This happens when a
/// transaction fails to lock its first keys, and then chooses another primary. The old primary says nothing
/// about the transaction, which can still commit. So a client that is blocked by a pessimistic lock must not
/// roll back the whole transaction.
///
/// Instead, the response tells the client that it may remove just that lock. It does so with the action
/// `TtlExpirePessimisticRollback` or `LockNotExistDoNothing`. TiKV's Go client does not cache these two
/// results as the transaction's final status.
///
/// The key that the lock names still gets a rollback record. If that is the primary key, the transaction can then
/// neither lock it again nor commit. Otherwise it could take its lost locks again unawares, and overwrite what
/// another transaction has written meanwhile.
///
/// # Errors
/// - A key error with `primary_mismatch` if the key's lock names another primary, and `verify_is_primary` is
///   set.
/// - The errors of [`commands::check_txn_status`].
pub fn check_txn_status(
    txn: &mut MvccTxn<'_>,
    request: &CheckTxnStatusRequest,
) -> Result<CheckTxnStatusResponse> {
    let (key, is_resolving) = (&request.primary_key, request.resolving_pessimistic_lock);
    if !is_resolving && !request.verify_is_primary {
        return commands::check_txn_status(txn, request);
    }
    let own_lock = txn.reader.get_lock(key)?.filter(|lock| lock.ts == txn.start_ts);
    let is_prewritten = own_lock.as_ref().is_some_and(|lock| lock.for_update_ts().is_none());
    // A prewritten lock names the real primary key, whatever a pessimistic lock on that key says.
    if let Some(lock) = own_lock.filter(|lock| lock.primary != key && (is_resolving || is_prewritten)) {
        if !request.verify_is_primary {
            return Ok(CheckTxnStatusResponse {
                action: Action::LockNotExistDoNothing.into(),
                ..Default::default()
            });
        }
        let primary_mismatch = Some(PrimaryMismatch { lock_info: Some(lock.info(key)) });
        return Err(Error::of(KeyError { primary_mismatch, ..KeyError::default() }));
    }
    let mut response = commands::check_txn_status(txn, request)?;
    let is_rolled_back = response.commit_version == 0 && response.lock_info.is_none();
    if is_resolving && !is_prewritten && is_rolled_back {
        response.set_action(match response.action() {
            Action::TtlExpireRollback => Action::TtlExpirePessimisticRollback,
            _ => Action::LockNotExistDoNothing,
        });
    }
    Ok(response)
}
