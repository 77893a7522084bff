//! A faster way to begin the most frequent range: the MVCC versions of one key.
//!
//! A transactional read usually wants only the first pair of that range. lsm-tree's iterators cannot seek, so
//! each key would need a new one, which sets up a merge of all tables and finds both bounds in each of them.
//! [`seek`] instead looks up the lower bound in the memtable and in the tables directly.

use fjall::{AbstractTree as _, AnyTree, Database, SeqNo, Slice};
use lsm_tree::{InternalValue, Result, ValueType};

use crate::engine::KEY_BYTES_MAX;

/// Returns whether `start..end` is a range of valid keys that differ only in a timestamp at their end.
pub(super) fn is_one_key(start: &[u8], end: &[u8]) -> bool {
    let Some(length) = start.len().checked_sub(size_of::<u64>()) else { return false };
    start.len() == end.len() && end.len() <= KEY_BYTES_MAX && start[..length] == end[..length] && start < end
}

/// The result of a [`seek`].
pub(super) enum First {
    /// The first key of the range, and its value.
    Pair(Slice, Slice),
    /// The range has no pairs.
    None,
    /// Only an iterator can find the first pair.
    Unknown,
}

/// Finds the first pair from `start` (inclusive) to `end` (exclusive) in the snapshot of `tree` at `seqno`.
pub(super) fn seek(db: &Database, tree: &AnyTree, seqno: SeqNo, start: &[u8], end: &[u8]) -> Result<First> {
    // lsm-tree exposes only its latest tables and its active memtable. They hold the snapshot's data if no
    // memtable awaits its flush, and no flush or compaction has taken a sequence number since the snapshot.
    // Data moves from the active memtable through a sealed one to a table, so the checks must come last.
    let (memtable, tables) = (tree.active_memtable(), tree.current_version());
    if tree.sealed_memtable_count() > 0 || db.seqno() != seqno {
        return Ok(First::Unknown);
    }
    // Entries sort by their key, and then from the newest to the oldest.
    let lower = InternalValue::from_components(start, Slice::empty(), SeqNo::MAX, ValueType::Value).key;
    let mut in_range = memtable.items.range(&lower..).take_while(|entry| *entry.key().user_key < *end);
    let visible = in_range.find(|entry| entry.key().seqno < seqno);
    let mut first = visible.map(|entry| InternalValue::new(entry.key().clone(), entry.value().clone()));
    for run in tables.iter_levels().flat_map(|level| level.iter()) {
        if let Some((table, _)) = run.range_overlap_indexes::<&[u8], _>(&(start..end))
            && let Some(entry) = run[table].range(lower.user_key.clone()..).next().transpose()?
            && *entry.key.user_key < *end
            && first.as_ref().is_none_or(|first| entry.key < first.key)
        {
            first = Some(entry);
        }
    }
    Ok(match first {
        Some(entry) if entry.key.is_tombstone() => First::Unknown,
        Some(entry) => First::Pair(entry.key.user_key, entry.value),
        None => First::None,
    })
}
