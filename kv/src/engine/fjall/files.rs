//! The operations with which a compaction changes the files of an open database. None of them changes what a
//! read returns, and a crash at any point loses nothing.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::MutexGuard;

use fjall::{AbstractTree as _, Keyspace, OwnedWriteBatch, PersistMode, Slice};
use lsm_tree::{KeyRange, Table, TableId};

use super::backpressure::LEVEL_0_RUNS_MAX;
use super::garbage::{Overlap, tables_of};
use super::{EngineInner, convert_io_error, merges};
use crate::engine::{Cf, Error, KEY_BYTES_MAX, Result};

/// fjall starts a new journal at the first flush after the current one has about this size, in bytes.
pub(super) const JOURNAL_ROTATION_BYTES: u64 = 64 << 20;
/// The size of one batch of filler data, in bytes. fjall starts a new journal file only when the current one
/// is full, so the compactor writes filler until the old file can be deleted. It writes in batches of this
/// size, so that a concurrent write is delayed by at most one batch.
pub(super) const PADDING_BYTES: u64 = 1 << 20;
/// The number of snapshots that the compactor opens and closes to make fjall delete obsolete table files.
///
/// fjall keeps those files until it notices that no open snapshot needs them. It looks for its oldest open
/// snapshot only each time this many snapshots have been closed.
const SNAPSHOT_CLOSES_PER_GC: usize = 10_000;

/// More bytes than any one merge writes: fjall limits its input to about 50 tables.
const MERGE_BYTES_MAX: u64 = 4 << 30;

/// The disk space that a database's journals use.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct JournalSizes {
    /// The number in the file name of the journal that is being written.
    pub(super) active_id: u64,
    pub(super) active_bytes: u64,
    /// The size of all journals, in bytes.
    pub(super) bytes: u64,
}

/// Returns whether the disk may be too full to flush the journals of the closed database at `db`, and then to
/// merge its tables.
pub(super) fn may_lack_merge_space(db: &Path) -> bool {
    free_bytes(db).is_ok_and(|free| free < MERGE_BYTES_MAX && free / 2 < used_bytes(db))
}

fn free_bytes(path: &Path) -> io::Result<u64> {
    let stat = rustix::fs::statvfs(path)?;
    Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
}

/// Returns the disk space that the file or directory `path` takes, in bytes.
fn used_bytes(path: &Path) -> u64 {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let entry_bytes = fs::metadata(path).map_or(0, |file| file.blocks() * 512);
    entry_bytes + entries.map(|entry| used_bytes(&entry.path())).sum::<u64>()
}

impl EngineInner {
    /// Converts the result of a call to lsm-tree, the library under fjall. After an error, all later calls to
    /// the engine fail.
    pub(super) fn poison_if_lsm_failed<T>(&self, result: lsm_tree::Result<T>) -> Result<T> {
        self.poison_if_failed(result.map_err(fjall::Error::from))
    }

    fn lock_cf(&self, cf: Cf) -> Result<MutexGuard<'_, ()>> {
        self.cf_locks[cf as usize].lock().map_err(|_| Error::Poisoned)
    }

    /// Returns the free space of the database's file system, in bytes.
    pub(super) fn free_bytes(&self) -> Result<u64> {
        let path = self.directory.path();
        free_bytes(path).map_err(|error| convert_io_error(path, error))
    }

    /// Measures the journals. It counts allocated blocks, because a new journal is a sparse file.
    pub(super) fn journal_sizes(&self) -> Result<JournalSizes> {
        let mut journals = JournalSizes::default();
        let entries = fs::read_dir(self.directory.db())
            .map_err(|error| convert_io_error(self.directory.path(), error))?;
        for entry in entries.flatten() {
            let id = entry.file_name().to_str().and_then(|name| name.strip_suffix(".jnl")?.parse().ok());
            // fjall may delete a journal at any time.
            let (Some(id), Ok(file)) = (id, entry.metadata()) else { continue };
            let bytes = file.blocks() * 512;
            journals.bytes += bytes;
            if id >= journals.active_id {
                (journals.active_id, journals.active_bytes) = (id, bytes);
            }
        }
        Ok(journals)
    }

    /// Deletes the table files that were replaced or dropped, and that no snapshot reads any more. By itself,
    /// fjall does this only when a later write fills a memtable.
    pub(super) fn delete_obsolete_tables(&self) -> Result<()> {
        let keyspaces = || self.keyspaces.iter().flatten();
        if keyspaces().all(|keyspace| keyspace.tree.version_free_list_len() == 0) {
            self.unpin_replaced_tables();
            return Ok(());
        }
        let supervisor = &self.db.supervisor;
        // fjall keeps the previous set of tables until a later sequence number is visible. Publishing one
        // during a commit would show a part of its batch.
        let commit = self.commit_lock.lock().map_err(|_| Error::Poisoned)?;
        supervisor.snapshot_tracker.publish(supervisor.seqno.next());
        drop(commit);
        (0..SNAPSHOT_CLOSES_PER_GC).for_each(|_| drop(self.db.snapshot()));
        for keyspace in keyspaces() {
            let mut versions = keyspace.tree.get_version_history_lock();
            self.poison_if_lsm_failed(versions.maintenance(keyspace.path(), self.gc_watermark()))?;
        }
        self.unpin_replaced_tables();
        Ok(())
    }

    /// Flushes the memtables of the column family `cf` to a table file, on the calling thread. No merge
    /// follows, so the caller must keep level 0 small.
    pub(super) fn flush_now(&self, cf: Cf) -> Result<()> {
        let keyspace = self.keyspace(cf)?;
        let writers = self.lock_cf(cf)?;
        self.sync()?;
        keyspace.tree.rotate_memtable();
        drop(writers);
        self.flush(keyspace)
    }

    /// Runs the merge or move of tables that is due in `keyspace`, on the calling thread.
    pub(super) fn run_due_merge(&self, keyspace: &Keyspace) -> Result<()> {
        self.poison_if_lsm_failed(
            keyspace.tree.compact(keyspace.config.compaction_strategy.clone(), self.gc_watermark()),
        )?;
        self.delete_obsolete_tables()
    }

    /// Sets the keys of `entries` to their current values, which turns their older entries into garbage. The
    /// keys are in `range`, and each comes with its size in bytes. The writers of `cf` wait for this, so the
    /// list must be short.
    pub(super) fn rewrite(&self, cf: Cf, range: &KeyRange, entries: &[(Slice, u64)]) -> Result<()> {
        let keyspace = self.keyspace(cf)?;
        let writers = self.lock_cf(cf)?;
        self.throttle(keyspace, entries.iter().map(|(_, bytes)| bytes).sum())?;
        let mut batch = self.db.batch().durability(Some(PersistMode::Buffer));
        // With a key beyond `range`, the table that gets this batch is not among those that the range
        // contains.
        for key in entries.iter().map(|(key, _)| key.clone()).chain([key_after(range.max())]) {
            let value = self.poison_if_failed(keyspace.get(&key))?;
            set(&mut batch, keyspace, key, value);
        }
        self.commit(batch, [keyspace])?;
        drop(writers);
        // A sync blocks all writers too, so the journal must not collect many batches.
        self.sync()
    }

    /// Deletes the table files `ids`, which hold only garbage.
    ///
    /// Returns `false`, and changes nothing, unless these are exactly the tables that lie entirely within
    /// `range`, and that is not about to change.
    ///
    /// # Concurrency
    /// Files are deleted by key range. A file that appeared in the range after the check would be deleted by
    /// mistake. Two things could create one:
    /// - A flush. This function holds the flush lock, so none can run.
    /// - A merge. This function checks that none is running or due. A merge becomes due only when the set of
    ///   files changes, so none can start later.
    pub(super) fn delete_tables(&self, cf: Cf, range: &KeyRange, ids: &[TableId]) -> Result<bool> {
        let keyspace = self.keyspace(cf)?;
        let tree = &keyspace.tree;
        let _writers = self.lock_cf(cf)?;
        let _flushes = tree.get_flush_lock();
        // With more sealed memtables or runs, fjall could stall the commit.
        if tree.sealed_memtable_count() > 1
            || tree.l0_run_count() >= LEVEL_0_RUNS_MAX
            || self.db.active_compactions() > 0
            || merges::is_merging(keyspace)
            || merges::due_bytes(keyspace).is_some()
        {
            return Ok(false);
        }
        if !Overlap::of(range, &tables_of(tree)).inside.iter().map(Table::id).eq(ids.iter().copied()) {
            return Ok(false);
        }
        self.commit(self.marker(keyspace, 0)?, [keyspace])?;
        self.sync()?;
        self.poison_if_lsm_failed(tree.drop_range(range.min().clone()..=range.max().clone()))?;
        Ok(true)
    }

    /// Writes and syncs a batch that changes no data in `cf`, but adds `padding_bytes` of filler to the
    /// journal (write-ahead log). The compactor uses such batches to make fjall delete old journal files; see
    /// [`EngineInner::marker`].
    pub(super) fn write_marker(&self, cf: Cf, padding_bytes: u64) -> Result<()> {
        let keyspace = self.keyspace(cf)?;
        let writers = self.lock_cf(cf)?;
        self.throttle(keyspace, padding_bytes)?;
        self.commit(self.marker(keyspace, padding_bytes)?, [keyspace])?;
        drop(writers);
        self.sync()
    }

    /// Asks fjall's background thread to flush the column family `cf`.
    ///
    /// After a flush, that thread also cleans up the write-ahead log, which fjall calls the journal. It
    /// starts a new journal file if the current one is full. It deletes each old journal file whose writes
    /// have all been flushed.
    pub(super) fn flush_in_background(&self, cf: Cf) -> Result<()> {
        let keyspace = self.keyspace(cf)?;
        let _writers = self.lock_cf(cf)?;
        self.throttle(keyspace, 0)?;
        self.commit(self.marker(keyspace, 0)?, [keyspace])?;
        self.seal(keyspace)
    }

    /// Returns a *marker*: a write batch that sets one key to its current state, and so changes no data.
    /// Flushing a marker lets fjall delete old journal (write-ahead log) files. The caller holds the column
    /// family's lock.
    ///
    /// fjall deletes a journal file once all writes in it have been flushed. To check that, it looks at the
    /// newest sequence number in each column family's table files. But the compactor may have deleted the
    /// newest entries as garbage. The journal then looks unflushed, and stays on disk. A flushed marker fixes
    /// this, because it has a new sequence number.
    ///
    /// To fill up the current journal file, the batch also writes `padding_bytes` bytes of filler. The same
    /// batch overwrites the filler, so it takes space only in the journal.
    fn marker(&self, keyspace: &Keyspace, padding_bytes: u64) -> Result<OwnedWriteBatch> {
        // A key next to the newest table does not widen the range of the next merge.
        let version = keyspace.tree.current_version();
        let newest = version.iter_tables().next();
        let key = key_after(newest.map_or(&[], |table| table.metadata.key_range.min()));
        let value = self.poison_if_failed(keyspace.get(&key))?;
        let mut batch = self.db.batch().durability(Some(PersistMode::Buffer));
        if padding_bytes > 0 {
            batch.insert(keyspace, &key[..], vec![0xff; padding_bytes as usize]);
        }
        set(&mut batch, keyspace, key, value);
        Ok(batch)
    }
}

/// Returns the key that directly follows `key`, or `key` itself if it has the maximum length.
fn key_after(key: &[u8]) -> Slice {
    Slice::from(&[key, &[0]].concat()[..KEY_BYTES_MAX.min(key.len() + 1)])
}

fn set(batch: &mut OwnedWriteBatch, keyspace: &Keyspace, key: Slice, value: Option<Slice>) {
    match value {
        Some(value) => batch.insert(keyspace, key, value),
        None => batch.remove(keyspace, key),
    }
}
