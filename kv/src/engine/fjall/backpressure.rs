//! Decides when memtables are sealed and flushed, and makes writers wait while flushes and merges lag.
//!
//! # Duties of a caller that flushes
//!
//! fjall expects that only its own thread flushes and merges. Writers and the compactor do both as well,
//! through fjall's hidden API, and so inherit that thread's duties:
//!
//! | fjall's thread | this engine |
//! |---|---|
//! | Syncs the journal before each flush. | [`EngineInner::flush`] does too. |
//! | Runs one merge after each flush, and never otherwise. Nothing else shrinks level 0. | The compactor flushes only while no merge is due or running. A writer that finds level 0 full and fjall idle merges it. |
//! | Shrinks level 0 and the sealed memtables. `commit` sleeps at 30 runs or 4 sealed memtables, without checking that the thread is alive or has work. | Every commit stays below both limits: see [`EngineInner::throttle`]. |
//! | Replaces a full journal, and deletes flushed ones, but only around its own flushes. | Full memtables are normally flushed by fjall, and the compactor asks it for a flush when the database is idle. |
//! | Advances the oldest visible sequence number, and deletes replaced tables. | [`EngineInner::delete_obsolete_tables`] does. |
//! | Stops the database after an error. | [`EngineInner::poison_if_failed`] does. |
//! | Counts the bytes in memtables. | Nothing reads that count. |
//!
//! # Disk space
//!
//! fjall merges after a flush and after a restart without checking the free space, and a merge of level 0
//! may rewrite hundreds of megabytes. If that would not fit, the engine first merges level 0 *into itself*
//! (RocksDB's intra-L0 compaction). That needs only the size of level 0, and leaves too few tables for a
//! merge to be due.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use fjall::{AbstractTree as _, Keyspace, PersistMode};
use lsm_tree::compaction::PullDown;

use super::EngineInner;
use super::merges::{self, LEVEL_0_TABLES, TABLE_BYTES, is_merging};
use crate::engine::Result;

/// Maximum number of sealed memtables per column family at the start of a commit.
const SEALED_MEMTABLES_MAX: usize = 2;
/// The number of level-0 runs at which writers wait. fjall starts to delay commits at 20.
pub(super) const LEVEL_0_RUNS_MAX: usize = 16;
/// The memory that each memtable entry takes beyond the size that fjall reports for it, in bytes: skip list
/// links, the reference counts of key and value, and allocator rounding. With this overhead, a deletion takes
/// twice its reported size.
pub(super) const ENTRY_OVERHEAD_BYTES: u64 = 128;
/// The interval at which a stalled writer checks whether a merge has finished.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

impl EngineInner {
    /// Blocks until a batch of `batch_bytes` can be committed to `keyspace` without stalling inside fjall.
    /// The caller holds the column family's lock.
    ///
    /// If the batch does not fit into the memtable, this function *seals* the memtable: it becomes read-only
    /// and is queued for flushing. fjall would seal on its background thread. But while that thread is busy
    /// merging, the memtable would grow without bound.
    pub(super) fn throttle(&self, keyspace: &Keyspace, batch_bytes: u64) -> Result<()> {
        loop {
            let (runs, sealed) = (keyspace.tree.l0_run_count(), keyspace.sealed_memtable_count());
            let is_full = self.would_overflow(keyspace, batch_bytes);
            // Allowing only one sealed memtable uses less memory and shortens stalls, but creates twice as
            // many files.
            let sealed_max = if runs < LEVEL_0_RUNS_MAX / 2 { 1 } else { SEALED_MEMTABLES_MAX };
            if runs >= LEVEL_0_RUNS_MAX {
                self.wait_for_merge(keyspace)?;
            } else if sealed > SEALED_MEMTABLES_MAX || (is_full && sealed >= sealed_max) {
                self.flush(keyspace)?;
            } else if is_full {
                self.seal(keyspace)?;
            } else {
                break;
            }
            // Check that the background threads have not failed. This `persist` mode writes nothing new.
            self.check_usable()?;
            self.poison_if_failed(self.db.persist(PersistMode::Buffer))?;
        }
        if batch_bytes >= self.memtable_bytes {
            // fjall flushes such a batch by itself.
            self.prepare_flush(keyspace, batch_bytes, 0)?;
        }
        Ok(())
    }

    /// Returns whether the memtable of `keyspace` must be sealed before it takes a batch of `batch_bytes`.
    pub(super) fn would_overflow(&self, keyspace: &Keyspace, batch_bytes: u64) -> bool {
        let memtable = keyspace.tree.active_memtable();
        let bytes = memtable.size() + memtable.len() as u64 * ENTRY_OVERHEAD_BYTES + batch_bytes;
        !memtable.is_empty() && bytes >= self.memtable_bytes
    }

    /// Seals the memtable of `keyspace`, and hands it to fjall's thread. If the merge that this thread would
    /// start next does not fit on the disk, flushes the memtable here instead. The caller holds the column
    /// family's lock.
    ///
    /// The journal is synced first, because a batch can span several column families. A power loss must not
    /// keep the flushed part of a batch and lose the rest. The fsync of fjall's thread is not enough, because
    /// that thread also flushes memtables that were sealed after the fsync.
    pub(super) fn seal(&self, keyspace: &Keyspace) -> Result<()> {
        // After this flush, fjall may flush the other column families too, to delete a journal.
        for other in self.keyspaces.iter().flatten().filter(|other| *other != keyspace) {
            self.prepare_flush(other, 0, 0)?;
        }
        let merge_fits = self.prepare_flush(keyspace, 0, 0)?;
        self.sync()?;
        if merge_fits {
            return self.poison_if_failed(keyspace.rotate_memtable()).map(drop);
        }
        keyspace.tree.rotate_memtable();
        self.flush(keyspace)
    }

    /// Flushes the sealed memtables on the calling thread. fjall's thread would do so after its current
    /// merge, but that can take seconds, and a leader whose log stalls that long loses its leadership. A
    /// second fjall thread does not help, because it spins while the first one merges.
    pub(super) fn flush(&self, keyspace: &Keyspace) -> Result<()> {
        let flush_lock = keyspace.tree.get_flush_lock();
        self.sync()?;
        self.poison_if_lsm_failed(keyspace.tree.flush(&flush_lock, self.gc_watermark())).map(drop)
    }

    /// Returns whether the merge that follows the next flush of `keyspace` leaves `free_bytes_min` of the
    /// disk free. If it would not, first tries to avoid that merge by shrinking level 0. `batch_bytes` are
    /// added to the memtable before the flush.
    pub(super) fn prepare_flush(
        &self,
        keyspace: &Keyspace,
        batch_bytes: u64,
        free_bytes_min: u64,
    ) -> Result<bool> {
        let merge_bytes = || merges::bytes_after_flush(keyspace, batch_bytes, self.memtable_bytes);
        let merge_fits = || self.has_space(merge_bytes(), free_bytes_min);
        if merge_fits()? {
            return Ok(true);
        }
        if keyspace.sealed_memtable_count() > 0 {
            self.flush(keyspace)?;
        }
        self.shrink_level_0(keyspace, LEVEL_0_TABLES - 2)?;
        merge_fits()
    }

    /// Leaves no merge due that would fill the disk, as far as possible. fjall must have no thread yet.
    pub(super) fn prepare_start(&self) -> Result<()> {
        for keyspace in self.keyspaces.iter().flatten() {
            self.flush(keyspace)?;
            if !self.has_space(merges::due_bytes(keyspace).unwrap_or(0), 0)? {
                self.shrink_level_0(keyspace, LEVEL_0_TABLES - 1)?;
            }
        }
        Ok(())
    }

    /// Merges level 0 into at most `tables_max` tables, if it has more, its data allows that, and the disk
    /// has the space. Returns whether level 0 has fewer tables than before.
    pub(super) fn shrink_level_0(&self, keyspace: &Keyspace, tables_max: u64) -> Result<bool> {
        let (tables, bytes) = (keyspace.l0_table_count(), merges::level_0_bytes(keyspace));
        if tables as u64 <= tables_max || bytes > tables_max * TABLE_BYTES || !self.has_space(bytes, 0)? {
            return Ok(false);
        }
        self.merge_within_level_0(keyspace)?;
        Ok(keyspace.l0_table_count() < tables)
    }

    /// Merges level 0 into one run that stays in level 0. Does nothing while another merge is running.
    fn merge_within_level_0(&self, keyspace: &Keyspace) -> Result<()> {
        // The result becomes the newest run, so it would hide a table that is flushed in the meantime.
        let flush_lock = keyspace.tree.get_flush_lock();
        if !is_merging(keyspace) && keyspace.l0_table_count() > 1 {
            self.poison_if_lsm_failed(keyspace.tree.compact(Arc::new(PullDown(0, 0)), self.gc_watermark()))?;
        }
        drop(flush_lock);
        self.delete_obsolete_tables()
    }

    /// Waits a moment for another thread to merge level 0 of `keyspace`, or merges it if no thread will.
    fn wait_for_merge(&self, keyspace: &Keyspace) -> Result<()> {
        if self.db.outstanding_flushes() + self.db.active_compactions() > 0 || is_merging(keyspace) {
            #[expect(clippy::disallowed_methods, reason = "fjall does not signal that a merge has finished")]
            thread::sleep(POLL_INTERVAL);
            return Ok(());
        }
        match merges::due_bytes(keyspace) {
            Some(bytes) if self.has_space(bytes, 0)? => self.run_due_merge(keyspace),
            // If even this does not fit, the engine fails with `Error::Full`.
            _ => self.merge_within_level_0(keyspace),
        }
    }

    /// Returns whether writing `bytes` leaves `free_bytes_min` of the disk free, and a margin for
    /// concurrent writes: as much again, but at most one memtable.
    fn has_space(&self, bytes: u64, free_bytes_min: u64) -> Result<bool> {
        let margin = bytes.min(self.memtable_bytes);
        Ok(bytes == 0 || bytes.saturating_add(free_bytes_min.max(margin)) <= self.free_bytes()?)
    }
}
