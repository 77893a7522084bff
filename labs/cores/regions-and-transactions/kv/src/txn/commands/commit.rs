//! Commit, the second phase of two-phase commit: replacing locks with write records.

use proto::kvrpcpb::{CommitRequest, CommitResponse};

use crate::txn::mvcc::{Kind, Lock, MvccTxn, Write};
use crate::txn::{Error, Result};

/// Commits the transaction at all keys of `request`, or at none of them.
///
/// On success, every requested key is committed. The command is idempotent: a key that this transaction has
/// already committed is not an error.
///
/// # Errors
/// The caller discards the writes in `txn` after any error.
/// - [`Error::abort`] if the transaction was rolled back at one of the keys.
/// - [`Error::retry`] if one of the keys has neither a lock nor a write record of this transaction.
/// - The errors of the reader.
pub fn commit(txn: &mut MvccTxn<'_>, request: &CommitRequest) -> Result<CommitResponse> {
    for key in &request.keys {
        if let Some(lock) = own_lock(txn, key)? {
            commit_key(txn, key, lock, request.commit_version);
            continue;
        }
        let (name, ts) = (key.escape_ascii(), txn.start_ts);
        let Some((_, write)) = txn.reader.current_write(key, ts)? else {
            return Err(Error::retry(format!("transaction {ts} has no lock on key {name}: restart it")));
        };
        if write.kind == Kind::Rollback {
            return Err(Error::abort(format!("cannot commit key {name}: transaction {ts} was rolled back")));
        }
    }
    Ok(CommitResponse::default())
}

/// Returns the lock on `key` if it belongs to this transaction. Fails for a key of another region.
pub(super) fn own_lock(txn: &MvccTxn<'_>, key: &[u8]) -> Result<Option<Lock>> {
    Ok(txn.reader.get_lock(key)?.filter(|lock| lock.ts == txn.start_ts))
}

/// Replaces this transaction's `lock` on `key` with a write record at `commit_ts`.
pub(super) fn commit_key(txn: &mut MvccTxn<'_>, key: &[u8], lock: Lock, commit_ts: u64) {
    let write = Write { kind: lock.kind, start_ts: lock.ts, short_value: lock.short_value };
    txn.put_write(key, commit_ts, &write);
    txn.delete_lock(key);
}
