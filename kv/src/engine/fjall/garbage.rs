//! Finds the garbage in table files: estimates it from samples, and works out exactly which entries must be
//! kept if some tables are deleted.
//!
//! A value is garbage if its key has a newer entry. A tombstone is garbage if no older value is left for it
//! to hide.

use fjall::{AbstractTree as _, AnyTree, SeqNo, Slice};
use lsm_tree::merge::Merger;
use lsm_tree::{InternalValue, KeyRange, Result, Table};

/// The approximate number of entries that are sampled from each table file to estimate its garbage.
const SAMPLES: u64 = 32;
/// The approximate size of an entry in a table, apart from its key and value, in bytes.
const ENTRY_BYTES: u64 = 8;
/// The memory overhead of one memtable entry in bytes, in addition to its key and value. The compactor saves
/// live entries by writing them to the memtable again, and uses this value to estimate the memory for that.
const MEMTABLE_ENTRY_BYTES: u64 = 128;

/// Returns the tables of `tree`, from the newest to the oldest.
pub(super) fn tables_of(tree: &AnyTree) -> Vec<Table> {
    tree.current_version().iter_tables().cloned().collect()
}

fn bytes_of(entry: &InternalValue) -> u64 {
    (entry.key.user_key.len() + entry.value.len()) as u64 + ENTRY_BYTES
}

/// A sample of the entries in one table file, from which its garbage is estimated. Each sampled entry
/// represents an equal share of the file's bytes.
pub(super) struct Samples(Vec<Sample>);

#[derive(Clone)]
struct Sample {
    key: Slice,
    seqno: SeqNo,
    is_tombstone: bool,
}

impl Samples {
    /// Picks sample entries from the table file (SST) `table`, to estimate later how much of it is garbage.
    /// Reads the whole file, and spreads the samples evenly over its bytes. A table file never changes, so
    /// this is needed only once.
    pub(super) fn from_table(table: &Table) -> Result<Samples> {
        let stride = (table.metadata.file_size / SAMPLES).max(1);
        // The position varies within each stride. A fixed one could match a pattern in the deletions, such as
        // every second key.
        let position = |n: usize| {
            let hash = (n as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            n as u64 * stride + ((hash ^ (hash >> 29)).wrapping_mul(0xbf58_476d_1ce4_e5b9) >> 16) % stride
        };
        let (mut samples, mut bytes) = (Vec::new(), 0);
        for entry in table.scan()? {
            let entry = entry?;
            bytes += bytes_of(&entry);
            while samples.is_empty() || position(samples.len()) < bytes {
                // Copy the key, because a slice would keep its whole block in memory.
                let key = Slice::from(&entry.key.user_key[..]);
                samples.push(Sample { key, seqno: entry.key.seqno, is_tombstone: entry.key.is_tombstone() });
            }
        }
        Ok(Samples(samples))
    }

    /// Estimates the bytes of deleted or overwritten data in `table`, which is one of the `tables` of `tree`.
    /// An entry is garbage even if the write that replaced or deleted it is still in a memtable.
    pub(super) fn estimate(&self, table: &Table, tree: &AnyTree, tables: &[Table]) -> Result<u64> {
        let mut garbage = 0;
        for sample in &self.0 {
            let is_garbage = match tree.get_internal_entry(&sample.key, SeqNo::MAX)? {
                Some(newest) => newest.key.seqno != sample.seqno,
                None => !sample.is_tombstone || !sample.hides_a_value(table, tables)?,
            };
            garbage += u64::from(is_garbage);
        }
        Ok(table.metadata.file_size * garbage / self.0.len().max(1) as u64)
    }
}

impl Sample {
    /// Returns whether another table file (SST) holds an older value for the key of `self`. `self` is an
    /// entry that was sampled from the file `source_table`, and `tables` are the files to search.
    fn hides_a_value(&self, source_table: &Table, tables: &[Table]) -> Result<bool> {
        let may_contain_key = |table: &&Table| table.metadata.key_range.contains_key(&self.key);
        for table in tables.iter().filter(may_contain_key).filter(|table| table.id() != source_table.id()) {
            let newest = table.range(self.key.clone()..=self.key.clone()).next().transpose()?;
            if newest.is_some_and(|entry| entry.key.seqno < self.seqno && !entry.key.is_tombstone()) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// A key range that is considered for compaction, with the table files (SSTs) that overlap it.
///
/// The `lsm-tree` library cannot delete a single chosen file. It can only delete all files inside a key range
/// at once.
pub(super) struct Overlap {
    pub(super) range: KeyRange,
    /// The table files whose keys all lie within `range`. A compaction of the range deletes them.
    pub(super) inside: Vec<Table>,
    /// The table files that overlap `range` but also have keys outside it. A compaction of the range does not
    /// delete them.
    pub(super) outside: Vec<Table>,
}

/// The live key-value pairs and the still-needed tombstones in a group of overlapping table files (an
/// [`Overlap`]). The compactor writes them to the database again before it deletes those files, so that no
/// data is lost.
#[derive(Default)]
pub(super) struct LiveEntries {
    /// The keys in ascending order, each with the bytes that its entry takes in a memtable.
    pub(super) entries: Vec<(Slice, u64)>,
    /// The size of `entries` on disk, in bytes.
    pub(super) bytes: u64,
    /// The size in bytes of all entries that were examined to find the live ones. This is the live data plus
    /// the garbage in the table files that are about to be deleted.
    pub(super) scanned_bytes: u64,
}

impl Overlap {
    /// Finds the table files among `tables` that overlap the key range `range`, and separates those that lie
    /// entirely within it from those that extend beyond it.
    pub(super) fn of(range: &KeyRange, tables: &[Table]) -> Overlap {
        let overlaps = |table: &&Table| range.overlaps_with_key_range(&table.metadata.key_range);
        let overlapping = tables.iter().filter(overlaps).cloned();
        let (inside, outside) =
            overlapping.partition(|table| range.contains_range(&table.metadata.key_range));
        Overlap { range: range.clone(), inside, outside }
    }

    /// Returns the total size in bytes of the table files that lie entirely within the key range
    /// `self.range`.
    pub(super) fn bytes(&self) -> u64 {
        self.inside.iter().map(|table| table.metadata.file_size).sum()
    }

    /// Collects the entries that must be saved before the table files inside the key range `self.range` are
    /// deleted. These are the entries that reads still depend on. The caller writes them to the database
    /// again.
    ///
    /// Returns `None` if the entries would take more than `memory_bytes_max` bytes of memory. Also returns
    /// `None` if the callback `should_continue` cancels the work by returning `false`.
    pub(super) fn live_entries(
        &self,
        memory_bytes_max: u64,
        should_continue: &dyn Fn() -> bool,
    ) -> Result<Option<LiveEntries>> {
        let bounds = || self.range.min().clone()..=self.range.max().clone();
        let merge =
            |tables: &[Table]| Merger::new(tables.iter().map(|table| table.range(bounds())).collect());
        // Both sides yield their entries by key, and the entries of one key from the newest to the oldest.
        let mut outside = merge(&self.outside);
        let mut other = outside.next().transpose()?;
        let (mut live, mut previous) = (LiveEntries::default(), None);
        for entry in merge(&self.inside) {
            let entry = entry?;
            let key = &entry.key.user_key;
            live.scanned_bytes += bytes_of(&entry);
            if previous.replace(key.clone()).is_some_and(|previous: Slice| previous == *key) {
                continue;
            }
            while other.as_ref().is_some_and(|other| other.key.user_key < *key) {
                other = outside.next().transpose()?;
            }
            let is_needed = match other.as_ref().filter(|other| other.key.user_key == *key) {
                Some(other) if other.key.seqno >= entry.key.seqno => false,
                Some(other) => !entry.key.is_tombstone() || !other.key.is_tombstone(),
                None => !entry.key.is_tombstone(),
            };
            if is_needed {
                live.entries.push((Slice::from(&key[..]), bytes_of(&entry) + MEMTABLE_ENTRY_BYTES));
                live.bytes += bytes_of(&entry);
            }
            if live.bytes + live.entries.len() as u64 * MEMTABLE_ENTRY_BYTES > memory_bytes_max
                || !should_continue()
            {
                return Ok(None);
            }
        }
        Ok(Some(live))
    }
}
