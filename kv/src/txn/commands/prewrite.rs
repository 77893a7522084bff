//! Prewrite, the first phase of two-phase commit: locking the keys and storing their new values.

use proto::kvrpcpb::{Mutation, Op, PrewriteRequest, PrewriteResponse};

use crate::txn::mvcc::{Kind, Lock, MvccTxn, SHORT_VALUE_BYTES_MAX};
use crate::txn::{Error, Result};

/// Prewrites all mutations of `request`, or none of them.
///
/// If any mutation fails with a key error, the result is still `Ok`. The response then lists the error of
/// every key that failed, and `txn` holds no writes.
///
/// # Errors
/// The errors of the reader.
pub fn prewrite(txn: &mut MvccTxn<'_>, request: &PrewriteRequest) -> Result<PrewriteResponse> {
    let mut errors = Vec::new();
    for mutation in &request.mutations {
        match prewrite_key(txn, request, mutation) {
            Ok(()) => {}
            Err(Error::Key(error)) => errors.push(*error),
            Err(error) => return Err(error),
        }
    }
    if !errors.is_empty() {
        // The client may give up and restart the transaction, which would leave these locks behind.
        txn.clear();
    }
    Ok(PrewriteResponse { errors, ..PrewriteResponse::default() })
}

/// Checks one mutation for conflicts, and locks its key for this transaction.
///
/// Afterwards the lock, together with the long value if there is one, holds everything that is needed to
/// commit the key. A `CheckNotExists` mutation is checked like the others, but writes nothing. If this
/// transaction has already locked the key, the call succeeds and changes nothing.
///
/// # Errors
/// - [`Error::locked`] if another transaction holds a lock on the key.
/// - [`Error::conflict`] if the key has been written since this transaction started, or if this transaction
///   has been rolled back at the key.
/// - [`Error::already_exists`] if the operation requires that the key has no value, and it has one.
/// - [`Error::abort`] if the operation is `Rollback` or `PessimisticLock`, which are not valid in a prewrite.
/// - The errors of the reader.
pub fn prewrite_key(txn: &mut MvccTxn<'_>, request: &PrewriteRequest, mutation: &Mutation) -> Result<()> {
    let key = &mutation.key;
    if let Some(lock) = txn.reader.get_lock(key)? {
        // The transaction's own lock means that this request is a retry.
        return if lock.ts == txn.start_ts { Ok(()) } else { Err(Error::locked(key, &lock)) };
    }
    if let Some((ts, write)) = txn.reader.most_recent_write(key)?
        // Equality matters: this transaction's rollback record is stored at its start timestamp.
        && ts >= txn.start_ts
    {
        return Err(Error::conflict(key, &request.primary_lock, txn.start_ts, (ts, &write)));
    }
    let must_be_new = matches!(mutation.op(), Op::Insert | Op::CheckNotExists);
    if must_be_new && txn.reader.get_value(key, txn.start_ts)?.is_some() {
        return Err(Error::already_exists(key));
    }
    let kind = match mutation.op() {
        Op::Put | Op::Insert => Kind::Put,
        Op::Del => Kind::Delete,
        Op::Lock => Kind::Lock,
        Op::CheckNotExists => return Ok(()),
        Op::Rollback | Op::PessimisticLock => {
            return Err(Error::abort(format!("{:?} is not a valid prewrite operation", mutation.op())));
        }
    };
    let mut lock = Lock {
        primary: request.primary_lock.clone(),
        ts: txn.start_ts,
        ttl_ms: request.lock_ttl,
        kind,
        short_value: None,
    };
    if kind == Kind::Put {
        if mutation.value.len() <= SHORT_VALUE_BYTES_MAX {
            lock.short_value = Some(mutation.value.clone());
        } else {
            txn.put_value(key, mutation.value.clone());
        }
    }
    txn.put_lock(key, &lock);
    Ok(())
}
