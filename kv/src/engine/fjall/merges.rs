//! Estimates the disk space that the storage engine, fjall, may need for its next merge of table files (LSM
//! compaction).
//!
//! A merge writes its output before it deletes its input, and fjall starts it without checking the free
//! space. If the disk fills up, the engine fails. A store therefore keeps this much space free.
//!
//! The estimate follows fjall's leveled strategy with its default settings. Flushed tables collect in level
//! 0, and are then merged into the first level below it, all at once. A level that exceeds its target size
//! merges one of its tables into the next level.

use fjall::{AbstractTree as _, AnyTree, Keyspace};
use lsm_tree::compaction::Choice;
use lsm_tree::{KeyRange, Table};

/// The number of tables in level 0 at which fjall merges them.
pub(super) const LEVEL_0_TABLES: u64 = 4;
/// The number of bytes that certainly fit into one table of a merge's output.
pub(super) const TABLE_BYTES: u64 = 60_000_000;
/// The target size of the first level below level 0, in bytes.
const FIRST_LEVEL_BYTES: u64 = 256 << 20;
/// The factor between the target sizes of two adjacent levels.
const LEVEL_RATIO: u64 = 10;

/// The key range and the size in bytes of each table in one level.
type Level = Vec<(KeyRange, u64)>;

/// Returns whether any thread is merging tables of `keyspace`.
pub(super) fn is_merging(keyspace: &Keyspace) -> bool {
    matches!(&keyspace.tree, AnyTree::Standard(tree) if tree.is_compacting())
}

/// Returns the input size in bytes of the merge that fjall would start now in `keyspace`, or `None` if none
/// is due. Moving tables to another level counts as a merge of 0 bytes.
pub(super) fn due_bytes(keyspace: &Keyspace) -> Option<u64> {
    let (version, strategy) = (keyspace.tree.current_version(), &keyspace.config.compaction_strategy);
    #[expect(clippy::default_trait_access, reason = "lsm-tree does not export the type")]
    let choice = strategy.choose(&version, keyspace.tree.tree_config(), &Default::default());
    match choice {
        Choice::DoNothing => None,
        Choice::Move(_) | Choice::Drop(_) => Some(0),
        Choice::Merge(input) => {
            let merged = version.iter_tables().filter(|table| input.table_ids.contains(&table.id()));
            Some(merged.map(|table| table.metadata.file_size).sum())
        }
    }
}

/// Returns the total size of the tables in level 0, in bytes.
pub(super) fn level_0_bytes(keyspace: &Keyspace) -> u64 {
    bytes_of(&levels_of(keyspace)[0])
}

/// Returns an upper bound in bytes for a merge of level 0 into the level below, not counting the memtables.
pub(super) fn level_0_merge_bytes(keyspace: &Keyspace) -> u64 {
    let levels = levels_of(keyspace);
    let lower: Vec<u64> = levels[1..].iter().map(bytes_of).filter(|bytes| *bytes > 0).collect();
    let target = match lower[..] {
        // fjall starts a new level above a last level that exceeds its target size.
        [last] if last > FIRST_LEVEL_BYTES && levels.last().is_some_and(|level| !level.is_empty()) => 0,
        _ => lower.first().copied().unwrap_or(0),
    };
    bytes_of(&levels[0]) + target
}

/// Returns an upper bound in bytes for the merge that fjall starts once it has flushed the memtables of
/// `keyspace`, with `batch_bytes` added to them. A sealed memtable counts with `memtable_bytes`.
pub(super) fn bytes_after_flush(keyspace: &Keyspace, batch_bytes: u64, memtable_bytes: u64) -> u64 {
    let sealed = keyspace.sealed_memtable_count() as u64;
    let due = due_bytes(keyspace).unwrap_or(0);
    if keyspace.l0_table_count() as u64 + sealed + 1 < LEVEL_0_TABLES {
        return due;
    }
    let unflushed = sealed * memtable_bytes + keyspace.tree.active_memtable().size() + batch_bytes;
    due.max(level_0_merge_bytes(keyspace) + unflushed)
}

/// Estimates the size in bytes of the largest merge of table files (LSM compaction) that further writes to
/// `keyspace` may soon start. `memtable_bytes` is the size at which a memtable is flushed.
pub(super) fn largest_merge_bytes(keyspace: &Keyspace, memtable_bytes: u64) -> u64 {
    estimate_merge_bytes(&levels_of(keyspace), memtable_bytes)
}

fn levels_of(keyspace: &Keyspace) -> Vec<Level> {
    let describe = |table: &Table| (table.metadata.key_range.clone(), table.metadata.file_size);
    let version = keyspace.tree.current_version();
    version
        .iter_levels()
        .map(|level| level.iter().flat_map(|run| run.iter()).map(describe).collect())
        .collect()
}

fn estimate_merge_bytes(levels: &[Level], memtable_bytes: u64) -> u64 {
    let Some((level_0, lower)) = levels.split_first() else { return 0 };
    let incoming_bytes = bytes_of(level_0).max(LEVEL_0_TABLES * memtable_bytes) + memtable_bytes;
    let lower = &lower[lower.iter().position(|level| !level.is_empty()).unwrap_or(lower.len())..];
    // The first level counts with its target size, so that the estimate does not rise and fall with each
    // merge. If it is also the last level and exceeds that size, fjall starts a new level above it.
    let first = if lower.len() > 1 { bytes_of(&lower[0]) } else { 0 };
    let total_bytes: u64 = levels.iter().map(bytes_of).sum();
    let mut largest = (incoming_bytes + first.max(FIRST_LEVEL_BYTES)).min(total_bytes + memtable_bytes);
    let mut target = FIRST_LEVEL_BYTES;
    for (level, next) in lower.iter().zip(lower.iter().skip(1)) {
        if bytes_of(level) + incoming_bytes > target {
            largest = largest.max(smallest_merge(level, next));
        }
        target = target.saturating_mul(LEVEL_RATIO);
    }
    largest
}

fn bytes_of(level: &Level) -> u64 {
    level.iter().map(|(_, bytes)| bytes).sum()
}

/// Returns the size in bytes of the merge that fjall would choose to shrink `level`. A merge takes one table
/// of `level` and all tables that it overlaps in `next`, the level below. fjall chooses the merge with the
/// smallest total size.
fn smallest_merge(level: &Level, next: &Level) -> u64 {
    let overlapped = |range: &KeyRange| -> u64 {
        next.iter().filter(|(other, _)| other.overlaps_with_key_range(range)).map(|(_, bytes)| bytes).sum()
    };
    // A table that overlaps nothing is moved without being rewritten, but the one after it may not be.
    let merges = level
        .iter()
        .map(|(range, bytes)| (overlapped(range), bytes))
        .filter(|(overlapped_bytes, _)| *overlapped_bytes > 0);
    merges.map(|(overlapped_bytes, bytes)| overlapped_bytes + bytes).min().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use fjall::compaction::Leveled;
    use lsm_tree::compaction::CompactionStrategy as _;

    use super::*;

    const MIB: u64 = 1 << 20;

    /// Returns `count` tables of 64 MiB that divide the keys 0 to 239 evenly.
    fn level(count: u8) -> Level {
        let width = 240 / count;
        let range = |first: u8| KeyRange::new(([first].into(), [first + width - 1].into()));
        (0..count).map(|index| (range(index * width), 64 * MIB)).collect()
    }

    #[test]
    fn merge_size_estimate_covers_the_next_merge_of_each_level() {
        let cases = [
            ("an empty tree", vec![vec![], vec![], vec![]], 16),
            ("less data than a full first level", vec![vec![], vec![], level(2)], 128 + 16),
            ("a large last level", vec![vec![], vec![], level(40)], 80 + 256),
            ("a first level far from its target", vec![vec![], level(1), level(40)], 80 + 256),
            ("a first level near its target", vec![vec![], level(3), level(30)], 64 + 640),
            ("a backlog in level 0", vec![level(4), level(6), level(6)], 256 + 16 + 384),
        ];
        for (name, levels, mib) in cases {
            assert_eq!(estimate_merge_bytes(&levels, 16 * MIB), mib * MIB, "{name}");
        }
    }

    #[test]
    fn level_constants_match_the_settings_of_new_keyspaces() {
        let strategy = Leveled::default()
            .with_l0_threshold(LEVEL_0_TABLES as u8)
            .with_table_target_size(FIRST_LEVEL_BYTES / LEVEL_0_TABLES)
            .with_level_ratio_policy(vec![LEVEL_RATIO as f32]);
        let used = fjall::KeyspaceCreateOptions::default().compaction_strategy;
        assert_eq!(used.get_config(), strategy.get_config());
    }
}
