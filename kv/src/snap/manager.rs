//! The store's interface to its snapshot files: building, opening, pinning and deleting them.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::{Arc, Mutex};

use proto::metapb::Region;
use proto::raft_serverpb::SnapshotMeta;

use super::files::SnapFiles;
use super::format::{FileWriter, SnapReader};
use super::key::{Direction, file_name, unfinished_name};
use super::pin::SnapPin;
use super::registry::{Registry, SnapLimits, SnapStats, State};
use super::{Error, Result, SnapKey};
use crate::clock::Micros;
use crate::engine::{Cf, Read};

/// The number of bytes after which the free disk space is checked again while a snapshot file is written.
const SPACE_CHECK_BYTES: usize = 1 << 20;

/// The description of a generated snapshot file, which is sent in the Raft snapshot message.
#[derive(Clone, Debug, PartialEq)]
pub struct Built {
    /// Length and checksum of each column family.
    pub meta: SnapshotMeta,
    /// Length of the file, in bytes.
    pub file_size: u64,
}

/// The manager of a store's snapshot files. It is cheap to clone. The workers, the transport and the peers
/// share it.
#[derive(Clone)]
pub struct SnapManager(Arc<Registry>);

impl SnapManager {
    /// Opens the snapshot directory of a starting store. `applying` lists the snapshots that are being
    /// installed according to kvdb. Their files are kept until they are installed, and all other snapshot
    /// files are deleted.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn open(
        files: Arc<dyn SnapFiles>,
        limits: SnapLimits,
        applying: &BTreeSet<SnapKey>,
    ) -> Result<SnapManager> {
        let state = State::load(&*files, applying)?;
        Ok(SnapManager(Arc::new(Registry { files, limits, state: Mutex::new(state) })))
    }

    /// Writes the data of `region` from the engine snapshot `data` to the snapshot file of `key`, unless an
    /// intact file already exists. Deletes the region's older generated snapshots that are not being sent.
    ///
    /// # Errors
    /// [`Error::Engine`], [`Error::Io`], [`Error::Full`], [`Error::NoSpace`].
    pub fn build(&self, key: &SnapKey, region: &Region, data: &dyn Read) -> Result<Built> {
        let name = file_name(Direction::Generated, key);
        if let Some(built) = self.find_generated(key, &name) {
            return Ok(built);
        }
        self.delete_older(key);
        if self.0.check_room(0).is_err() || self.0.check_disk().is_err() {
            self.0.delete_sent();
            self.0.check_room(0)?;
        }
        let unfinished = unfinished_name(Direction::Generated, key);
        let built = self.write(&unfinished, key, region, data).inspect_err(|_| {
            // Best effort: a leftover file is deleted at the next start.
            let _ = self.0.files.delete(&unfinished);
        })?;
        self.0.files.rename(&unfinished, &name).map_err(Error::io(&name))?;
        self.0.add(Direction::Generated, *key, built.file_size, Some(region.clone()));
        Ok(built)
    }

    /// Returns an existing snapshot file that can be sent again, for example after a failed transfer. It is
    /// the newest one that this store has generated for exactly this `region` metadata. Returns `None` if its
    /// index is below `truncated`, the index of the last compacted entry, because a follower could then not
    /// continue from the log.
    pub fn reusable(&self, region: &Region, truncated: u64) -> Option<(SnapKey, Built)> {
        let key = self.0.state().newest_generated_for(region).filter(|key| key.index >= truncated)?;
        let built = self.find_generated(&key, &file_name(Direction::Generated, &key))?;
        Some((key, built))
    }

    fn find_generated(&self, key: &SnapKey, name: &str) -> Option<Built> {
        let file_size = self.0.state().file(Direction::Generated, key)?.bytes;
        let meta = self.0.reader(Direction::Generated, key).and_then(SnapReader::verify);
        meta.inspect_err(|error| log::warn!("snapshot file {name} is unusable and is regenerated: {error}"))
            .ok()
            .map(|meta| Built { meta, file_size })
    }

    fn write(&self, name: &str, key: &SnapKey, region: &Region, data: &dyn Read) -> Result<Built> {
        let file = self.0.files.create(name).map_err(Error::io(name))?;
        let mut writer = FileWriter::new(file, name, key)?;
        let lower = Bound::Included(&region.start_key[..]);
        let upper =
            if region.end_key.is_empty() { Bound::Unbounded } else { Bound::Excluded(&region.end_key[..]) };
        let mut unchecked_bytes = 0;
        for cf in Cf::DATA {
            for pair in data.range(cf, lower, upper)? {
                let (key, value) = pair?;
                unchecked_bytes += key.len() + value.len();
                if unchecked_bytes >= SPACE_CHECK_BYTES {
                    unchecked_bytes = 0;
                    self.0.check_disk()?;
                }
                writer.put(cf, &key, &value)?;
            }
        }
        self.0.check_disk()?;
        let (meta, file_size) = writer.finish()?;
        Ok(Built { meta, file_size })
    }

    fn delete_older(&self, key: &SnapKey) {
        let older = |key: &SnapKey, newest: &SnapKey| key.region_id == newest.region_id && key != newest;
        self.0.delete_files(|direction, other, file| {
            direction == Direction::Generated && older(other, key) && file.users == 0
        });
    }

    /// Protects a received snapshot file from deletion while the peer passes its snapshot message to Raft.
    /// Returns `None` if the file does not exist, in which case the message must be dropped.
    pub fn pin(&self, key: &SnapKey) -> Option<SnapPin> {
        self.0.state().file(Direction::Received, key)?.users += 1;
        Some(SnapPin::new(Arc::clone(&self.0), *key))
    }

    /// Opens a received snapshot file in order to install it.
    ///
    /// # Errors
    /// [`Error::NotFound`], [`Error::Io`], [`Error::Corrupt`].
    pub fn open_for_applying(&self, key: &SnapKey) -> Result<SnapReader> {
        self.0.reader(Direction::Received, key)
    }

    /// Deletes a received file, even if it is still marked as in use. Call this after the snapshot is
    /// installed and kvdb is fsynced.
    pub fn installed(&self, key: &SnapKey) {
        self.0.delete_files(|direction, other, _| direction == Direction::Received && other == key);
    }

    /// Deletes a region's received files, and its generated files that are not being sent. Call this after
    /// the tombstone of the region's peer is durable in kvdb.
    pub fn forget_region(&self, region_id: u64) {
        self.0.delete_files(|direction, key, file| {
            key.region_id == region_id && (direction == Direction::Received || file.users == 0)
        });
    }

    /// Deletes a region's generated snapshots whose index is below `truncated`, unless they are being sent.
    /// The log was compacted up to `truncated`, so a follower could not catch up from these snapshots.
    pub fn delete_compacted(&self, region_id: u64, truncated: u64) {
        self.0.delete_files(|direction, key, file| {
            let is_cut_off = key.region_id == region_id && key.index < truncated;
            is_cut_off && direction == Direction::Generated && file.users == 0
        });
    }

    /// Deletes the files that have been unused for `keep_ms` milliseconds, for example because their receiver
    /// or their Raft message was lost.
    pub fn delete_stale(&self, now: Micros, keep_ms: u64) {
        self.0.delete_files(|_, _, file| {
            if file.users > 0 {
                file.idle_since = None;
                return false;
            }
            let since = *file.idle_since.get_or_insert(now);
            now >= since.plus_millis(keep_ms)
        });
    }

    /// Returns the current numbers of transfers and files, and their total size.
    pub fn stats(&self) -> SnapStats {
        let state = self.0.state();
        SnapStats {
            sending: state.sending,
            receiving: state.receiving.len(),
            files: state.files.values().filter(|file| !file.is_being_deleted).count(),
            bytes: state.bytes(),
        }
    }

    pub(super) fn inner(&self) -> &Arc<Registry> {
        &self.0
    }
}
