//! Keeps slow work out of the lock that all reads and writes of a column family take.
//!
//! lsm-tree holds that lock exclusively during the following steps, each of which can take 100 ms or more:
//!
//! - At the end of a merge, it builds the Bloom filter of the last output table, which may hold millions of
//!   tombstones. So new keyspaces use partitioned filters, which are built while the table grows.
//! - It then fsyncs that table. So the table is synced here while it grows, as with RocksDB's
//!   `bytes_per_sync`.
//! - When it forgets an old *version* (a set of tables and memtables), it drops the version's handles. The last
//!   handle deletes a replaced table, or frees a flushed memtable. So one more handle of each is kept here.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::sync::{Arc, MutexGuard, PoisonError};

use fjall::{AbstractTree as _, Keyspace};
use lsm_tree::file::TABLES_FOLDER;
use lsm_tree::{Memtable, Table, TableId};

use super::merges::is_merging;
use super::{EngineInner, FjallEngine};
use crate::engine::{Cf, Error, Result};
use crate::watchdog::watch;

/// The extra handles of one column family's tables and memtables.
#[derive(Default)]
pub(super) struct PinnedTables {
    /// The id of the version that `current` mirrors. Ids are consecutive.
    version_id: Option<u64>,
    /// The id of the version at the last call of [`FjallEngine::maintain_table_files`].
    maintained_id: Option<u64>,
    current: BTreeMap<TableId, Table>,
    /// The replaced tables, each with the id of a version that no longer has it.
    replaced: Vec<(Table, u64)>,
    /// The memtables by id.
    memtables: BTreeMap<u64, Arc<Memtable>>,
}

impl PinnedTables {
    /// Pins the new tables and memtables of `keyspace`, and unpins those that lsm-tree has forgotten.
    fn update(&mut self, keyspace: &Keyspace) {
        let version = keyspace.tree.current_version();
        if self.version_id.replace(version.id()) != Some(version.id()) {
            let tables = version.iter_tables().map(|table| (table.id(), table.clone())).collect();
            let previous_tables = std::mem::replace(&mut self.current, tables);
            let replaced =
                previous_tables.into_values().filter(|table| !self.current.contains_key(&table.id()));
            self.replaced.extend(replaced.map(|table| (table, version.id())));
        }
        let oldest_id = version.id().saturating_sub(keyspace.tree.version_free_list_len() as u64);
        self.replaced.retain(|(_, version_id)| *version_id > oldest_id);
        let active = keyspace.tree.active_memtable();
        self.memtables.insert(active.id(), active);
        self.memtables.retain(|_, memtable| Arc::strong_count(memtable) > 1);
    }
}

impl FjallEngine {
    /// Syncs the output of running merges, and deletes the table files that merges have replaced, so that
    /// reads and writes do not wait for either. After a first call, it must be called periodically, about 20
    /// times a second, because replaced files stay until the next call.
    ///
    /// # Errors
    /// An fsync has failed. All later calls to the engine then fail too.
    pub fn maintain_table_files(&self) -> Result<()> {
        for (cf, keyspace) in self.0.column_families() {
            let mut pinned = self.0.pinned(cf);
            pinned.update(keyspace);
            let version_id = pinned.version_id;
            let has_changed = std::mem::replace(&mut pinned.maintained_id, version_id) != version_id;
            drop(pinned);
            // A new version ends the record of which journals the keyspace needs, and a sync renews it.
            if has_changed {
                self.0.sync()?;
            }
            if is_merging(keyspace) {
                self.0.sync_new_tables(cf, keyspace)?;
            }
        }
        Ok(())
    }
}

impl EngineInner {
    /// Fails if another program has deleted a table. Reads of the open file would still succeed, but the next start
    /// would not.
    pub(super) fn check_tables_exist(&self) -> Result<()> {
        // lsm-tree deletes no table while a version refers to it.
        let versions =
            Vec::from_iter(self.column_families().map(|(_, keyspace)| keyspace.tree.current_version()));
        let mut tables = versions.iter().flat_map(|version| version.iter_tables()).map(|table| &*table.path);
        let deleted = tables.find(|file| matches!(file.try_exists(), Ok(false)));
        let corrupt = |location| Error::Corrupt { place: location, what: "the file was deleted".to_owned() };
        deleted.map_or(Ok(()), |file| Err(corrupt(file.display().to_string())))
    }

    /// Does the deletions of [`FjallEngine::maintain_table_files`] now, if that function is in use.
    pub(super) fn unpin_replaced_tables(&self) {
        for (cf, keyspace) in self.column_families() {
            let mut pinned = self.pinned(cf);
            if pinned.version_id.is_some() {
                pinned.update(keyspace);
            }
        }
    }

    /// Syncs the table files of `keyspace` that belong to no version yet.
    fn sync_new_tables(&self, cf: Cf, keyspace: &Keyspace) -> Result<()> {
        for entry in fs::read_dir(keyspace.path().join(TABLES_FOLDER)).into_iter().flatten().flatten() {
            let id = entry.file_name().to_str().and_then(|name| name.parse().ok());
            let is_new = id.is_some_and(|id| !self.pinned(cf).current.contains_key(&id));
            // The file may have been deleted since it was listed.
            if is_new && let Ok(file) = File::open(entry.path()) {
                let _watched = watch();
                self.poison_if_failed(file.sync_data().map_err(fjall::Error::from))?;
            }
        }
        Ok(())
    }

    pub(super) fn column_families(&self) -> impl Iterator<Item = (Cf, &Keyspace)> {
        Cf::ALL.into_iter().filter_map(|cf| Some((cf, self.keyspaces[cf as usize].as_ref()?)))
    }

    fn pinned(&self, cf: Cf) -> MutexGuard<'_, PinnedTables> {
        self.pinned_tables[cf as usize].lock().unwrap_or_else(PoisonError::into_inner)
    }
}
