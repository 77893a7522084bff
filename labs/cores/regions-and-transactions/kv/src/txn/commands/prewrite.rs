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
            Err(Error::Key(error)) => errors.push(*error),
            other => other?,
        }
    }
    if !errors.is_empty() {
        txn.clear();
    }
    Ok(PrewriteResponse { errors, ..PrewriteResponse::default() })
}

/// Checks one mutation of `request`, and buffers its lock and its value.
fn prewrite_key(txn: &mut MvccTxn<'_>, request: &PrewriteRequest, mutation: &Mutation) -> Result<()> {
    let Mutation { key, value, .. } = mutation;
    let (op, ts) = (mutation.op(), txn.start_ts);
    let kind = match op {
        Op::Put | Op::Insert => Some(Kind::Put),
        Op::Del => Some(Kind::Delete),
        Op::Lock => Some(Kind::Lock),
        Op::CheckNotExists => None,
        Op::Rollback | Op::PessimisticLock => {
            let name = key.escape_ascii();
            return Err(Error::abort(format!("operation {op:?} on key {name} is not valid in a prewrite")));
        }
    };
    if let Some(lock) = txn.reader.get_lock(key)? {
        return if lock.ts == ts { Ok(()) } else { Err(Error::locked(key, &lock)) };
    }
    if let Some((commit_ts, write)) = txn.reader.most_recent_write(key)?
        && commit_ts >= ts
    {
        return Err(Error::conflict(key, &request.primary_lock, ts, (commit_ts, &write)));
    }
    if matches!(op, Op::Insert | Op::CheckNotExists) && txn.reader.get_value(key, ts)?.is_some() {
        return Err(Error::already_exists(key));
    }
    let Some(kind) = kind else { return Ok(()) };
    let mut short_value = (kind == Kind::Put).then(|| value.clone());
    if let Some(long) = short_value.take_if(|value| value.len() > SHORT_VALUE_BYTES_MAX) {
        txn.put_value(key, long);
    }
    let primary = request.primary_lock.clone();
    txn.put_lock(key, &Lock { primary, ts, ttl_ms: request.lock_ttl, kind, short_value });
    Ok(())
}
