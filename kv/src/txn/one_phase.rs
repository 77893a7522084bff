//! One-phase commit (1PC), in which a transaction inside one region commits with its prewrite.
//!
//! Locks exist to make the writes of several regions atomic. If one prewrite carries the whole transaction,
//! one Raft entry is already atomic. So the store runs the usual prewrite for its checks, and then writes
//! commit records in place of the locks:
//!
//! ```text
//!   two phases   prewrite ──► locks ──► commit ──► write records      2 Raft entries
//!   one phase    prewrite ───────────────────────► write records      1 Raft entry
//! ```
//!
//! This file has the pure functions. `kv/src/service/one_phase.rs` chooses the commit timestamp, and keeps
//! readers from missing the commit.

use proto::kvrpcpb::{Op, PrewriteRequest};

use super::mvcc::{Kind, Lock, MvccReader, Write};
use crate::codec::{decode_key, encode_version};
use crate::engine::Cf;
use crate::storage::{Modify, Result};

/// Returns the timestamp at which the transaction of `request` has committed, or `None` if it has not.
///
/// The store uses this to recognize a retry. If the response to a one-phase commit is lost, the client sends
/// the prewrite again. That prewrite would conflict with the transaction's own commit records. If this
/// function finds such a record, the store reports success instead.
///
/// # Errors
/// The errors of the reader.
pub fn committed_at(reader: MvccReader<'_>, request: &PrewriteRequest) -> Result<Option<u64>> {
    // `CheckNotExists` is the only operation that leaves no record.
    let Some(mutation) = request.mutations.iter().find(|mutation| mutation.op() != Op::CheckNotExists) else {
        return Ok(None);
    };
    let record = reader.current_write(&mutation.key, request.start_version)?;
    Ok(record.filter(|(_, write)| write.kind != Kind::Rollback).map(|(commit_ts, _)| commit_ts))
}

/// The kind of locks that a transaction already holds on the keys of a prewrite request, before that request
/// runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OwnLocks {
    /// The transaction holds no lock.
    None,
    /// The transaction holds only pessimistic locks.
    Pessimistic,
    /// The transaction holds a regular lock from an earlier prewrite. It must not commit in one phase,
    /// because its client may already be running the second phase of two-phase commit, with a different
    /// commit timestamp.
    Prewritten,
}

/// Looks up the locks that the transaction of `request` holds on the request's keys.
///
/// # Errors
/// The errors of the reader.
pub fn own_locks(reader: MvccReader<'_>, request: &PrewriteRequest) -> Result<OwnLocks> {
    request.mutations.iter().try_fold(OwnLocks::None, |found, mutation| {
        Ok(match reader.get_lock(&mutation.key)?.filter(|lock| lock.ts == request.start_version) {
            Some(lock) if lock.for_update_ts().is_some() => found.max(OwnLocks::Pessimistic),
            Some(_) => OwnLocks::Prewritten,
            None => found,
        })
    })
}

/// Converts `prewritten`, the changes of a successful prewrite, into those of a commit at `commit_ts`, in
/// which each lock becomes a write record. If `own_locks` says that the transaction holds pessimistic locks,
/// the changes also delete those locks.
///
/// # Errors
/// The errors of [`Lock::decode`].
pub fn commit(prewritten: Vec<Modify>, own_locks: OwnLocks, commit_ts: u64) -> Result<Vec<Modify>> {
    let mut modifies = Vec::with_capacity(prewritten.len());
    for modify in prewritten {
        let Modify::Put { cf: Cf::Lock, key, value } = &modify else {
            modifies.push(modify);
            continue;
        };
        let Lock { kind, ts, short_value, .. } = Lock::decode(value.clone())?;
        let user_key = decode_key(key).expect("a prewrite stores its locks at encoded keys");
        modifies.push(Modify::Put {
            cf: Cf::Write,
            key: encode_version(&user_key, commit_ts).into(),
            value: Write { kind, start_ts: ts, short_value }.encode(),
        });
        if own_locks == OwnLocks::Pessimistic {
            // Write the lock before deleting it. Without it, these changes would look like a second phase,
            // which even a nearly full store accepts (`Modify::add_no_data`).
            let unlock = Modify::Delete { cf: Cf::Lock, key: key.clone() };
            modifies.extend([modify, unlock]);
        }
    }
    Ok(modifies)
}
