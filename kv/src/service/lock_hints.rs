//! Lets a read pass the locks of transactions whose outcome its client already knows.
//!
//! TiKV's Go client depends on this. After it has checked a lock's transaction, it lists that transaction in
//! the request's context and retries at once, without a backoff. It resolves the lock only in the background,
//! or not at all if it reads at the maximum timestamp. A store that reported the lock again would make the
//! client spin.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::txn::mvcc::{Kind, MvccReader, Write};
use crate::txn::{Error, Result};

/// The transactions whose locks do not block one read, by their start timestamps.
#[derive(Debug)]
pub struct LockHints {
    resolved: BTreeSet<u64>,
    committed: BTreeSet<u64>,
}

impl LockHints {
    /// Creates the hints from the fields of a request's context. The read sees the writes of the transactions
    /// in `committed_locks`, and does not see the uncommitted writes of those in `resolved_locks`.
    pub fn new(resolved_locks: Vec<u64>, committed_locks: Vec<u64>) -> LockHints {
        LockHints {
            resolved: resolved_locks.into_iter().collect(),
            committed: committed_locks.into_iter().collect(),
        }
    }
}

/// Returns `found`, one item of a read at `ts`, unless it reports a lock that `hints` lists. In that case
/// returns the key and its value, or `None` if the key has no value.
pub(super) fn read_past_lock(
    hints: Option<&LockHints>,
    reader: MvccReader<'_>,
    ts: u64,
    found: Result<(Bytes, Bytes)>,
) -> Option<Result<(Bytes, Bytes)>> {
    let (Some(hints), Err(Error::Key(error))) = (hints, &found) else { return Some(found) };
    let Some(lock) = &error.locked else { return Some(found) };
    let value = if hints.resolved.contains(&lock.lock_version) {
        reader.get_value(&lock.key, ts).map_err(Error::from)
    } else if hints.committed.contains(&lock.lock_version) {
        prewritten_value(reader, &lock.key)
    } else {
        return Some(found);
    };
    Some(value.transpose()?.map(|value| (lock.key.clone(), value)))
}

/// Returns the value that the lock on `key` puts, or `None` if it deletes the key.
fn prewritten_value(reader: MvccReader<'_>, key: &[u8]) -> Result<Option<Bytes>> {
    let Some(lock) = reader.get_lock(key)?.filter(|lock| lock.kind == Kind::Put) else { return Ok(None) };
    let write = Write { kind: lock.kind, start_ts: lock.ts, short_value: lock.short_value };
    Ok(Some(reader.value_of(key, write)?))
}
