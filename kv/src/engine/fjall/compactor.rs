//! Frees the disk space that deleted and overwritten data takes.
//!
//! fjall merges tables only when new writes fill a level, so a deletion alone frees nothing. Its one manual
//! compaction rewrites a whole column family at once. That needs as much free space as the live data, and
//! stalls writers until it ends. A [`Compactor`] works on one table's key range at a time instead:
//!
//! 1. It estimates each table's garbage from a few sampled keys.
//! 2. If a range has enough garbage, it writes the range's live entries again and deletes its tables. A range
//!    without live entries needs no free space.
//! 3. When the database is idle, it flushes all column families, so that fjall deletes the journals.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use fjall::{AbstractTree as _, Keyspace, SeqNo, Slice};
use lsm_tree::{KeyRange, Table, TableId};

use super::files::{JOURNAL_ROTATION_BYTES, JournalSizes, PADDING_BYTES};
use super::garbage::{Overlap, Samples, tables_of};
use super::merges::{self, LEVEL_0_TABLES, TABLE_BYTES, is_merging};
use super::{EngineInner, FjallEngine};
use crate::engine::{Cf, Result};

/// The minimum size of deleted and overwritten data, in bytes, for which a column family is compacted.
const GARBAGE_BYTES_MIN: u64 = 256 << 10;
/// The minimum total size of the journals (write-ahead logs), in bytes, at which the compactor deletes them.
const JOURNAL_BYTES_MIN: u64 = 8 << 20;
/// A database is idle if its journal has grown by less than this many bytes since the compactor last ran.
/// One client that writes all the time must exceed this, or most of its disk writes would be padding.
const IDLE_BYTES_MAX: u64 = 32 << 10;
/// The number of bytes of new table files that one compaction pass reads per column family to estimate their
/// garbage. A forced pass has no such limit.
const SAMPLED_BYTES_MAX: u64 = 1 << 30;
/// The bytes of live entries that are rewritten in one batch, for which the database's other writers wait.
const BATCH_BYTES: u64 = 1 << 20;

/// The settings for one run of a [`Compactor`]: which key ranges it compacts, and how much memory and disk
/// space it may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CompactionPolicy {
    /// The percentage of deleted and overwritten data at or above which a key range is compacted.
    pub garbage_percent: u64,
    /// The maximum size of the live entries that are rewritten to compact one key range, in bytes. Their keys
    /// are held in memory.
    pub step_bytes_max: u64,
    /// The disk space that must stay free while a key range is compacted, in bytes.
    pub free_bytes_min: u64,
    /// Whether to reclaim disk space at once. If `false`, the compactor postpones work that would be wasted
    /// while writes continue:
    ///
    /// - It skips a table file that is new since the compactor's previous run, or whose garbage is still
    ///   growing.
    /// - It leaves due merges to fjall, unless it needs them to remove garbage.
    /// - It deletes journal (write-ahead log) files only when the database is idle.
    pub is_forced: bool,
}

impl Default for CompactionPolicy {
    fn default() -> CompactionPolicy {
        CompactionPolicy {
            garbage_percent: 50,
            step_bytes_max: 64 << 20,
            free_bytes_min: 0,
            is_forced: false,
        }
    }
}

/// The outcome of one pass of a [`Compactor`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CompactionReport {
    /// The number of key ranges that were compacted.
    pub steps: u64,
    /// The size of the table files that were deleted, in bytes.
    pub deleted_bytes: u64,
    /// The size of the live entries that were copied out of the deleted table files, in bytes.
    pub rewritten_bytes: u64,
    /// The estimated size of the deleted and overwritten data that remains in table files, in bytes.
    pub garbage_bytes: u64,
    /// The additional free disk space, in bytes, that the compactor needs to make progress. If it has skipped
    /// work for lack of space, this is the smallest amount that was missing for any of that work. Otherwise
    /// it is 0.
    pub missing_bytes: u64,
    /// Whether running the compactor again may free more space, even without further writes.
    pub is_pending: bool,
}

/// The compactor of one engine. It keeps the engine open, and does nothing until [`Compactor::run_pass`] is
/// called. It persists nothing, because it finds garbage by reading the tables.
pub struct Compactor {
    engine: FjallEngine,
    cf_garbage: [CfGarbage; Cf::ALL.len()],
    /// The size and the active file of the journals (write-ahead logs) when the compactor last ran.
    journals: JournalSizes,
    /// The state of the journals (write-ahead logs) at the last attempt to delete them. No new attempt is
    /// made while that state is unchanged.
    journals_at_last_deletion: JournalSizes,
}

/// The compactor's garbage estimates for the table files of one column family.
#[derive(Default)]
struct CfGarbage {
    tables: BTreeMap<TableId, TableGarbage>,
    /// The state in which the compactor last found nothing to do in this column family. It skips the column
    /// family until one of the three values changes:
    ///
    /// 1. The version number of the set of table files.
    /// 2. The sequence number of the newest write.
    /// 3. The configured percentage of garbage at which a table file is compacted.
    finished_at: Option<(u64, Option<SeqNo>, u64)>,
    /// The sequence number of the newest write at the compactor's previous run.
    last_write: Option<SeqNo>,
}

/// The compactor's knowledge of one table file: a sample of its keys, and the amount of deleted or
/// overwritten data that it has estimated from that sample.
#[derive(Default)]
struct TableGarbage {
    samples: Option<Samples>,
    /// The estimated size of the table's deleted and overwritten data, in bytes.
    garbage_bytes: u64,
    /// Whether the estimated amount of deleted and overwritten data in this table file (SST) has changed
    /// since the compactor last ran.
    is_changing: bool,
    /// Set when a full read of the table's key range has shown too little garbage to compact it. Holds two
    /// values from that moment: the estimated garbage in bytes, and the configured garbage threshold in
    /// percent. The range is not read again until one of them changes.
    rejected_at: Option<(u64, u64)>,
}

/// The state of one pass, that is, one run of the compactor over all column families.
struct Pass<'a> {
    inner: &'a EngineInner,
    policy: CompactionPolicy,
    should_continue: &'a dyn Fn() -> bool,
    report: CompactionReport,
    /// Whether work remains in the current column family, so that the compactor's next run must not skip it.
    is_unfinished: bool,
}

impl Compactor {
    /// Creates the compactor of `engine`. An engine must have only one.
    pub fn new(engine: FjallEngine) -> Compactor {
        Compactor {
            engine,
            cf_garbage: Default::default(),
            journals: JournalSizes::default(),
            journals_at_last_deletion: JournalSizes::default(),
        }
    }

    /// Compacts the key ranges that `policy` selects, and deletes the files that are no longer needed. Blocks
    /// until that is done, or until `should_continue` returns `false`.
    ///
    /// # Errors
    /// The engine has failed, or its directory cannot be read.
    pub fn run_pass(
        &mut self,
        policy: CompactionPolicy,
        should_continue: &dyn Fn() -> bool,
    ) -> Result<CompactionReport> {
        let inner = &*self.engine.0;
        inner.check_usable()?;
        inner.delete_obsolete_tables()?;
        let mut pass = Pass {
            inner,
            policy,
            should_continue,
            report: CompactionReport::default(),
            is_unfinished: false,
        };
        for cf in pass.column_families() {
            let cf_garbage = &mut self.cf_garbage[cf as usize];
            pass.compact(cf, cf_garbage)?;
            pass.report.garbage_bytes +=
                cf_garbage.tables.values().map(|estimate| estimate.garbage_bytes).sum::<u64>();
        }
        let previous_sizes = std::mem::replace(&mut self.journals, inner.journal_sizes()?);
        if self.journals != self.journals_at_last_deletion
            && pass.delete_journals(previous_sizes, self.journals)?
        {
            self.journals_at_last_deletion = self.journals;
        }
        Ok(pass.report)
    }
}

impl CfGarbage {
    fn garbage_bytes_of(&self, tables: &[Table]) -> u64 {
        tables
            .iter()
            .filter_map(|table| self.tables.get(&table.id()))
            .map(|estimate| estimate.garbage_bytes)
            .sum()
    }
}

impl Pass<'_> {
    fn column_families(&self) -> Vec<Cf> {
        Cf::ALL.into_iter().filter(|cf| self.inner.keyspace(*cf).is_ok()).collect()
    }

    /// Records that work remains for the compactor's next run.
    fn mark_work_remaining(&mut self) {
        (self.report.is_pending, self.is_unfinished) = (true, true);
    }

    /// Returns how many bytes of disk space are missing to write `bytes`, and still keep the policy's
    /// minimum.
    fn missing_disk_bytes(&self, bytes: u64) -> Result<u64> {
        let needed = if bytes == 0 { 0 } else { bytes.saturating_add(self.policy.free_bytes_min) };
        Ok(needed.saturating_sub(self.inner.free_bytes()?))
    }

    /// Returns whether `bytes` more bytes can be written without going below the policy's minimum of free
    /// disk space. If not, records the shortage in the compaction report.
    fn check_space(&mut self, bytes: u64) -> Result<bool> {
        let missing = self.missing_disk_bytes(bytes)?;
        if missing == 0 {
            return Ok(true);
        }
        let min_missing = &mut self.report.missing_bytes;
        *min_missing = if *min_missing == 0 { missing } else { missing.min(*min_missing) };
        self.is_unfinished = true;
        Ok(false)
    }

    /// Compacts the key ranges of the column family `cf` that hold enough deleted or overwritten data.
    /// `cf_garbage` holds the estimates of that data for each table file, and is updated.
    fn compact(&mut self, cf: Cf, cf_garbage: &mut CfGarbage) -> Result<()> {
        let keyspace = self.inner.keyspace(cf)?;
        let tree = &keyspace.tree;
        let state =
            (tree.current_version().id(), tree.get_highest_memtable_seqno(), self.policy.garbage_percent);
        if cf_garbage.finished_at == Some(state) {
            return Ok(());
        }
        self.is_unfinished = false;
        let chosen = self.pick_tables(keyspace, cf_garbage)?;
        let last_write = tree.get_highest_seqno();
        let is_written =
            std::mem::replace(&mut cf_garbage.last_write, last_write).is_some_and(|n| Some(n) < last_write);
        if chosen.is_empty() {
            // fjall runs one merge per flush, so some may still be due when the writes have ended. Until then,
            // merging sooner than fjall would rewrite the same data more often.
            if is_written && !self.policy.is_forced && merges::due_bytes(keyspace).is_some() {
                self.mark_work_remaining();
            } else {
                self.is_unfinished |= !self.run_due_merges(keyspace)?;
            }
        } else {
            self.mark_work_remaining();
            // Only an entry in a table makes an older one garbage, so recent deletions must be flushed.
            let is_flushed = self.flush(cf)?;
            for id in chosen {
                if !is_flushed || !self.run_due_merges(keyspace)? {
                    break;
                }
                self.compact_table_range(cf, cf_garbage, id)?;
                self.inner.delete_obsolete_tables()?;
            }
        }
        cf_garbage.finished_at = (!self.is_unfinished).then_some(state);
        Ok(())
    }

    /// Returns the table files (SSTs) whose key ranges are worth compacting. First updates the estimate of
    /// how much deleted and overwritten data each file holds.
    ///
    /// The files with the least live data come first. A compaction copies the live data, so these files need
    /// the least free disk space. Compacting them frees space for the larger ones.
    fn pick_tables(&mut self, keyspace: &Keyspace, cf_garbage: &mut CfGarbage) -> Result<Vec<TableId>> {
        let tables = tables_of(&keyspace.tree);
        self.sample(&tables, cf_garbage)?;
        for table in tables.iter().take_while(|_| (self.should_continue)()) {
            let Some(estimate) = cf_garbage.tables.get_mut(&table.id()) else { continue };
            let Some(samples) = &estimate.samples else { continue };
            let bytes = self.inner.poison_if_lsm_failed(samples.estimate(table, &keyspace.tree, &tables))?;
            estimate.is_changing = std::mem::replace(&mut estimate.garbage_bytes, bytes) != bytes;
        }
        let (mut chosen, mut garbage) = (Vec::new(), 0);
        for table in &tables {
            if let Some((overlap, live_bytes)) = self.worth_compacting(table, &tables, cf_garbage)? {
                garbage += cf_garbage.garbage_bytes_of(std::slice::from_ref(table));
                chosen.push((live_bytes, overlap.inside.len(), table.id()));
            }
        }
        chosen.sort_unstable();
        Ok(chosen.into_iter().map(|(.., id)| id).filter(|_| garbage >= GARBAGE_BYTES_MIN).collect())
    }

    /// Samples the keys of each table file (SST) that has not been sampled yet. The samples are used to
    /// estimate how much of the file is deleted or overwritten data. Also forgets the files that no longer
    /// exist.
    fn sample(&mut self, tables: &[Table], cf_garbage: &mut CfGarbage) -> Result<()> {
        let mut previous_estimates = std::mem::take(&mut cf_garbage.tables);
        let mut due = Vec::new();
        for table in tables {
            let estimate = previous_estimates.remove(&table.id());
            match &estimate {
                Some(TableGarbage { samples: Some(_), .. }) => {}
                // Under load, fjall merges most tables soon after it has written them.
                None if !self.policy.is_forced => self.mark_work_remaining(),
                _ => due.push(table),
            }
            cf_garbage.tables.insert(table.id(), estimate.unwrap_or_default());
        }
        // After a restart, all tables are due. Start with those that tombstones overlap.
        let with_tombstones: Vec<&Table> =
            tables.iter().filter(|table| table.tombstone_count() > 0).collect();
        due.sort_by_cached_key(|table| {
            let range = &table.metadata.key_range;
            let overlapping = with_tombstones
                .iter()
                .filter(|other| other.metadata.key_range.overlaps_with_key_range(range));
            Reverse(overlapping.map(|other| other.tombstone_count()).sum::<u64>())
        });
        let mut bytes = 0;
        for table in due {
            if !(self.should_continue)() || (bytes >= SAMPLED_BYTES_MAX && !self.policy.is_forced) {
                self.mark_work_remaining();
                break;
            }
            bytes += table.metadata.file_size;
            let samples = self.inner.poison_if_lsm_failed(Samples::from_table(table))?;
            cf_garbage.tables.entry(table.id()).or_default().samples = Some(samples);
        }
        Ok(())
    }

    /// Decides whether to compact the key range of the table file `table` now, from the estimates of deleted
    /// and overwritten data in `cf_garbage`. `tables` are all table files of the column family.
    ///
    /// If so, returns the files that overlap the range, and the estimated bytes of live data that must be
    /// rewritten.
    fn worth_compacting(
        &mut self,
        table: &Table,
        tables: &[Table],
        cf_garbage: &CfGarbage,
    ) -> Result<Option<(Overlap, u64)>> {
        let percent = self.policy.garbage_percent;
        let has_enough_garbage =
            |estimate: &&TableGarbage| estimate.garbage_bytes * 100 >= table.metadata.file_size * percent;
        let Some(estimate) = cf_garbage.tables.get(&table.id()).filter(has_enough_garbage) else {
            return Ok(None);
        };
        let overlap = Overlap::of(&table.metadata.key_range, tables);
        let garbage = cf_garbage.garbage_bytes_of(&overlap.inside);
        let live_bytes = overlap.bytes() - garbage;
        if garbage * 100 < overlap.bytes() * percent
            || live_bytes > self.policy.step_bytes_max
            || estimate.rejected_at == Some((garbage, percent))
        {
            return Ok(None);
        }
        // Do not copy entries that a running deletion is about to reach.
        if live_bytes > 0 && estimate.is_changing && !self.policy.is_forced {
            self.mark_work_remaining();
            return Ok(None);
        }
        // The live entries are written twice: to the journal, and to a table.
        Ok(self.check_space(2 * live_bytes)?.then_some((overlap, live_bytes)))
    }

    /// Compacts the key range that the table file `id` covers: rewrites its live entries, and deletes the
    /// files within it. Does nothing if the range turns out to hold too small a share of deleted or
    /// overwritten data.
    fn compact_table_range(&mut self, cf: Cf, cf_garbage: &mut CfGarbage, id: TableId) -> Result<()> {
        let keyspace = self.inner.keyspace(cf)?;
        let tables = tables_of(&keyspace.tree);
        let Some(table) = tables.iter().find(|table| table.id() == id) else { return Ok(()) };
        let Some((overlap, _)) = self.worth_compacting(table, &tables, cf_garbage)? else { return Ok(()) };
        let percent = self.policy.garbage_percent;
        let live = self
            .inner
            .poison_if_lsm_failed(overlap.live_entries(self.policy.step_bytes_max, self.should_continue))?;
        // The estimate is coarse. The range has been read by now, so half of the percentage is enough.
        let Some(live) =
            live.filter(|live| (live.scanned_bytes - live.bytes) * 200 >= live.scanned_bytes * percent)
        else {
            cf_garbage.tables.entry(id).or_default().rejected_at =
                Some((cf_garbage.garbage_bytes_of(&overlap.inside), percent));
            return Ok(());
        };
        let ids: Vec<TableId> = overlap.inside.iter().map(Table::id).collect();
        let (deleted_bytes, rewritten_bytes) = (overlap.bytes(), live.bytes);
        let range = overlap.range.clone();
        // These handles would keep the files that a merge replaces during the rewrite.
        drop((overlap, tables));
        // If the tables remain after the rewrite, the next pass finds only garbage in them.
        if !(self.can_rewrite(keyspace, rewritten_bytes)?
            && self.rewrite(cf, &range, &live.entries)?
            && self.run_due_merges(keyspace)?
            && self.inner.delete_tables(cf, &range, &ids)?)
        {
            return Ok(());
        }
        cf_garbage.tables.retain(|id, _| !ids.contains(id));
        self.report.steps += 1;
        self.report.deleted_bytes += deleted_bytes;
        self.report.rewritten_bytes += rewritten_bytes;
        // The next step needs the memtables to have room, and none of them to be sealed.
        if rewritten_bytes > 0 {
            self.flush(cf)?;
        }
        Ok(())
    }

    /// Calls [`EngineInner::rewrite`] for one batch of `entries` after another. Returns `false` if it has to
    /// stop early.
    fn rewrite(&mut self, cf: Cf, range: &KeyRange, entries: &[(Slice, u64)]) -> Result<bool> {
        let (keyspace, bytes_max) =
            (self.inner.keyspace(cf)?, BATCH_BYTES.min(self.inner.memtable_bytes / 8));
        let mut total = 0;
        let ends_batch = |(_, bytes): &(Slice, u64)| {
            total = total % bytes_max.max(1) + bytes;
            total >= bytes_max
        };
        for batch in entries.split_inclusive(ends_batch) {
            // A flush by fjall's thread would be followed by a merge, to which this pass would have to give
            // way.
            let has_capacity = !self.inner.would_overflow(keyspace, 2 * bytes_max) || self.flush(cf)?;
            if !has_capacity || !(self.should_continue)() {
                return Ok(false);
            }
            self.inner.rewrite(cf, range, batch)?;
        }
        Ok(true)
    }

    /// Returns whether the disk has space to write `bytes` of live entries again, and to merge them later.
    fn can_rewrite(&mut self, keyspace: &Keyspace, bytes: u64) -> Result<bool> {
        if bytes == 0 {
            return Ok(true);
        }
        // A large level 0 cannot be merged within itself, so its merge into the next level has to fit.
        let is_large = merges::level_0_bytes(keyspace) + bytes > (LEVEL_0_TABLES - 2) * TABLE_BYTES;
        let merge_bytes = if is_large { merges::level_0_merge_bytes(keyspace) } else { 0 };
        Ok(self.check_space(bytes + bytes.max(merge_bytes))? && self.prepare_flush(keyspace, bytes)?)
    }

    /// Flushes the memtables of `cf`, which adds a table to level 0. Returns `false`, and flushes nothing, if
    /// a merge is running or remains due, or if the flush would make a merge due that does not fit.
    fn flush(&mut self, cf: Cf) -> Result<bool> {
        let keyspace = self.inner.keyspace(cf)?;
        if keyspace.tree.get_highest_memtable_seqno().is_none() {
            return Ok(true);
        }
        let may_flush = self.run_due_merges(keyspace)? && self.prepare_flush(keyspace, 0)?;
        if may_flush {
            self.inner.flush_now(cf)?;
        }
        Ok(may_flush)
    }

    /// Calls [`EngineInner::prepare_flush`] with the policy's minimum of free space, and records a shortage.
    fn prepare_flush(&mut self, keyspace: &Keyspace, batch_bytes: u64) -> Result<bool> {
        let is_prepared = self.inner.prepare_flush(keyspace, batch_bytes, self.policy.free_bytes_min)?;
        if !is_prepared {
            self.check_space(merges::bytes_after_flush(keyspace, batch_bytes, self.inner.memtable_bytes))?;
        }
        Ok(is_prepared)
    }

    /// Runs the merges that are due in `keyspace`. Returns whether none is left, which the compactor needs
    /// before it adds or deletes a table. Returns `false` if another thread is merging, if the disk has no
    /// space for a merge, or if the pass is cancelled.
    fn run_due_merges(&mut self, keyspace: &Keyspace) -> Result<bool> {
        while (self.should_continue)() && self.inner.db.active_compactions() == 0 && !is_merging(keyspace) {
            let Some(bytes) = merges::due_bytes(keyspace) else { return Ok(true) };
            if self.missing_disk_bytes(bytes)? == 0 {
                self.inner.run_due_merge(keyspace)?;
            } else if !self.inner.shrink_level_0(keyspace, LEVEL_0_TABLES - 1)? && !self.check_space(bytes)? {
                break;
            }
        }
        Ok(false)
    }

    /// Makes fjall delete the journal files (write-ahead logs) of an idle database, by flushing all column
    /// families. `before` holds the journals' sizes when the compactor last ran, and `now` their current
    /// sizes.
    ///
    /// Returns `false` in these cases:
    /// - The journals are too small to matter.
    /// - The disk lacks the space, or a column family cannot be flushed now.
    /// - The database is still being written to. This case does not apply if the compaction was explicitly
    ///   requested (`is_forced`).
    fn delete_journals(&mut self, before: JournalSizes, now: JournalSizes) -> Result<bool> {
        let mut families = self.column_families();
        let bytes_of = |cf: &Cf| self.inner.keyspace(*cf).map_or(0, Keyspace::disk_space);
        families.sort_by_cached_key(bytes_of);
        let Some((smallest, others)) = families.split_first() else { return Ok(false) };
        let (table_bytes, free_bytes): (u64, u64) =
            (families.iter().map(bytes_of).sum(), self.inner.free_bytes()?);
        let is_negligible = now.bytes * 8 < table_bytes.min(free_bytes) && !self.policy.is_forced;
        if now.bytes < JOURNAL_BYTES_MIN || is_negligible {
            return Ok(false);
        }
        let is_idle =
            now.active_id == before.active_id && now.active_bytes < before.active_bytes + IDLE_BYTES_MAX;
        if !is_idle && !self.policy.is_forced {
            self.mark_work_remaining();
            return Ok(false);
        }
        // fjall replaces only a full journal, so the rest of it is padded. Its thread may start a merge after
        // a flush, so the smallest column family is used for that.
        let is_replaced = now.active_bytes >= JOURNAL_BYTES_MIN / 2;
        let mut padding =
            if is_replaced { JOURNAL_ROTATION_BYTES.saturating_sub(now.active_bytes) } else { 0 };
        let unflushed =
            |cf: &Cf| self.inner.keyspace(*cf).map_or(0, |keyspace| keyspace.tree.active_memtable().size());
        let unflushed_bytes = families.iter().map(unflushed).sum::<u64>();
        if padding > 0 && !self.check_space(padding + bytes_of(smallest) + unflushed_bytes)? {
            // Older journals need no padding.
            padding = 0;
            if now.bytes == now.active_bytes {
                return Ok(false);
            }
        }
        // The flushes free a larger journal, so they may go below the policy's minimum of free space.
        if 2 * unflushed_bytes > free_bytes {
            return Ok(false);
        }
        for cf in others {
            self.inner.write_marker(*cf, 0)?;
            if !self.flush(*cf)? {
                self.report.is_pending |= self.report.missing_bytes == 0;
                return Ok(false);
            }
        }
        self.mark_work_remaining();
        for _ in (0..padding.div_ceil(PADDING_BYTES)).take_while(|_| (self.should_continue)()) {
            self.inner.write_marker(*smallest, PADDING_BYTES)?;
        }
        self.inner.flush_in_background(*smallest)?;
        Ok(true)
    }
}
