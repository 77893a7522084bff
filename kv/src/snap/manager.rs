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

/// While a file is made, the disk is looked at whenever it has grown by so much, in bytes.
const LOOK_EVERY_BYTES: usize = 1 << 20;

/// What is in a snapshot file, for the message that goes with it.
#[derive(Clone, Debug, PartialEq)]
pub struct Built {
    /// Length and checksum of each column family.
    pub meta: SnapshotMeta,
    /// Length of the file, in bytes.
    pub file_size: u64,
}

/// The snapshot files of a store. Cheap to clone; shared by the workers, the transport and the peers.
#[derive(Clone)]
pub struct SnapManager(Arc<Registry>);

impl SnapManager {
    /// Takes over the files of a store that starts. `applying` are the snapshots that kvdb says are being installed: their files
    /// stay until they are, and everything else goes.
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

    /// Writes the data of `region`, as `data` shows it, to the file of `key`, unless there is one that is whole. Older snapshots of
    /// the region that are not being sent go.
    ///
    /// # Errors
    /// [`Error::Engine`], [`Error::Io`], [`Error::Full`], [`Error::NoSpace`].
    pub fn build(&self, key: &SnapKey, region: &Region, data: &dyn Read) -> Result<Built> {
        let name = file_name(Direction::Generated, key);
        if let Some(built) = self.built(key, &name) {
            return Ok(built);
        }
        self.forget_older(key);
        if self.0.check_room(0).is_err() || self.0.check_disk().is_err() {
            self.0.delete_sent();
            self.0.check_room(0)?;
        }
        let unfinished = unfinished_name(Direction::Generated, key);
        let built = self.write(&unfinished, key, region, data).inspect_err(|_| {
            // Best effort: what stays is thrown away at the next start.
            let _ = self.0.files.delete(&unfinished);
        })?;
        self.0.files.rename(&unfinished, &name).map_err(Error::io(&name))?;
        self.0.add(Direction::Generated, *key, built.file_size, Some(region.clone()));
        Ok(built)
    }

    /// The newest snapshot of exactly `region` that was made here before, if its last entry is not before `truncated`: whoever
    /// gets it goes on from the log. It saves making another one while the last one did not get through.
    pub fn reusable(&self, region: &Region, truncated: u64) -> Option<(SnapKey, Built)> {
        let key = self.0.state().newest_made_of(region).filter(|key| key.index >= truncated)?;
        let built = self.built(&key, &file_name(Direction::Generated, &key))?;
        Some((key, built))
    }

    fn built(&self, key: &SnapKey, name: &str) -> Option<Built> {
        let file_size = self.0.state().file(Direction::Generated, key)?.bytes;
        let meta = self.0.reader(Direction::Generated, key).and_then(SnapReader::verify);
        meta.inspect_err(|error| log::warn!("{name} is made anew: {error}"))
            .ok()
            .map(|meta| Built { meta, file_size })
    }

    fn write(&self, name: &str, key: &SnapKey, region: &Region, data: &dyn Read) -> Result<Built> {
        let file = self.0.files.create(name).map_err(Error::io(name))?;
        let mut writer = FileWriter::new(file, name, key)?;
        let lower = Bound::Included(&region.start_key[..]);
        let upper =
            if region.end_key.is_empty() { Bound::Unbounded } else { Bound::Excluded(&region.end_key[..]) };
        let mut unseen = 0;
        for cf in Cf::DATA {
            for pair in data.range(cf, lower, upper)? {
                let (key, value) = pair?;
                unseen += key.len() + value.len();
                if unseen >= LOOK_EVERY_BYTES {
                    unseen = 0;
                    self.0.check_disk()?;
                }
                writer.put(cf, &key, &value)?;
            }
        }
        self.0.check_disk()?;
        let (meta, file_size) = writer.finish()?;
        Ok(Built { meta, file_size })
    }

    fn forget_older(&self, key: &SnapKey) {
        let older = |key: &SnapKey, of: &SnapKey| key.region_id == of.region_id && key != of;
        self.0.delete_files(|direction, other, file| {
            direction == Direction::Generated && older(other, key) && file.users == 0
        });
    }

    /// Keeps a received file: for a peer that is about to hand its message to Raft. `None` if it is not there (any more); then the
    /// message must be dropped.
    pub fn pin(&self, key: &SnapKey) -> Option<SnapPin> {
        self.0.state().file(Direction::Received, key)?.users += 1;
        Some(SnapPin::new(Arc::clone(&self.0), *key))
    }

    /// Reads a received file, to install it.
    ///
    /// # Errors
    /// [`Error::NotFound`], [`Error::Io`], [`Error::Corrupt`].
    pub fn open_for_applying(&self, key: &SnapKey) -> Result<SnapReader> {
        self.0.reader(Direction::Received, key)
    }

    /// A received snapshot is installed, and kvdb synced: its file goes, whoever has pinned it.
    pub fn installed(&self, key: &SnapKey) {
        self.0.delete_files(|direction, other, _| direction == Direction::Received && other == key);
    }

    /// The peer of a region is gone, and kvdb, synced, says so: its received files go, and those generated ones that nobody sends.
    pub fn forget_region(&self, region_id: u64) {
        self.0.delete_files(|direction, key, file| {
            key.region_id == region_id && (direction == Direction::Received || file.users == 0)
        });
    }

    /// The log of a region begins behind entry `truncated` now. Whoever got a snapshot that ends before could not go on from there:
    /// those that were generated, and that nobody sends, go.
    pub fn forget_cut_off(&self, region_id: u64, truncated: u64) {
        self.0.delete_files(|direction, key, file| {
            let is_cut_off = key.region_id == region_id && key.index < truncated;
            is_cut_off && direction == Direction::Generated && file.users == 0
        });
    }

    /// Deletes files that nobody has used for `keep_ms` milliseconds: snapshots whose receiver or message got lost.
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

    /// What goes on.
    pub fn stats(&self) -> SnapStats {
        let state = self.0.state();
        SnapStats {
            sending: state.sending,
            receiving: state.receiving.len(),
            files: state.files.values().filter(|file| !file.is_doomed).count(),
            bytes: state.bytes(),
        }
    }

    pub(super) fn inner(&self) -> &Arc<Registry> {
        &self.0
    }
}
