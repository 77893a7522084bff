//! The registry of snapshot files: which exist, what uses them, and whether the limits allow another
//! transfer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use proto::metapb::Region;

use super::files::SnapFiles;
use super::format::SnapReader;
use super::key::{Direction, FileKind, file_name, parse_name, unfinished_name};
use super::{Error, Result, SnapKey};
use crate::clock::Micros;

/// The limits on a store's concurrent snapshot transfers and on the disk space of its snapshot files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapLimits {
    /// Maximum number of snapshots that are sent at the same time.
    pub sending_max: usize,
    /// Maximum number of snapshots that are received at the same time.
    pub receiving_max: usize,
    /// Maximum total size of all snapshot files, in bytes. A single file of any size is always allowed,
    /// because its region could not be repaired otherwise.
    pub bytes_max: u64,
    /// The free disk space in bytes that snapshots must leave, because a database write on a full disk stops
    /// the store.
    pub free_bytes_min: u64,
}

/// The current numbers of a store's snapshot transfers and files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapStats {
    /// Number of snapshots that are being sent.
    pub sending: usize,
    /// Number of snapshots that are being received.
    pub receiving: usize,
    /// Number of complete snapshot files.
    pub files: usize,
    /// Total size, in bytes, of the store's snapshot files, including those that are still being received.
    pub bytes: u64,
}

/// The record of a store's snapshot files and transfers. The snapshot manager shares it with the guards that
/// keep, send and receive those files.
pub(super) struct Registry {
    pub(super) files: Arc<dyn SnapFiles>,
    pub(super) limits: SnapLimits,
    pub(super) state: Mutex<State>,
}

/// The registry's record of files and transfers. It is not persisted, and is rebuilt at each start.
#[derive(Default)]
pub(super) struct State {
    pub(super) files: BTreeMap<(Direction, SnapKey), FileState>,
    pub(super) sending: usize,
    /// The snapshots that are being received.
    pub(super) receiving: BTreeMap<SnapKey, Incoming>,
}

/// A snapshot file that is being received.
pub(super) struct Incoming {
    bytes: u64,
    /// Whether the transfer of a newer snapshot of the same region has started, which makes this one
    /// obsolete.
    is_superseded: bool,
}

/// The bookkeeping for one snapshot file that this store has finished generating or receiving.
pub(super) struct FileState {
    pub(super) bytes: u64,
    /// Number of users: the senders of a generated file, or the guards (`SnapPin`) that keep a received file.
    /// Cleanup skips files that are in use.
    pub(super) users: usize,
    /// The time at which the periodic cleanup first found the file without users.
    pub(super) idle_since: Option<Micros>,
    /// Whether the file is being deleted. Lookups no longer find it, but no new file may take its name until
    /// the deletion has finished.
    pub(super) is_being_deleted: bool,
    /// For a generated file, the region's metadata at the time of the snapshot.
    region_at_snapshot: Option<Region>,
    /// Whether an attempt to send this snapshot file to another store has ended, successfully or not. Used
    /// only for files that this store generated.
    was_sent: bool,
}

impl Registry {
    /// Locks the state and ignores poisoning. Each update is a single step, so a panic cannot leave the state
    /// inconsistent.
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn reader(&self, direction: Direction, key: &SnapKey) -> Result<SnapReader> {
        let name = file_name(direction, key);
        let file = self.files.open(&name).map_err(|source| match source.kind() {
            std::io::ErrorKind::NotFound => Error::NotFound(*key),
            _ => Error::io(&name)(source),
        })?;
        SnapReader::new(file, &name, key)
    }

    /// Registers a complete snapshot file of `bytes` bytes that has just been renamed to its final name. For
    /// a generated file, `region_at_snapshot` is the region's metadata at the time of the snapshot.
    pub(super) fn add(
        &self,
        direction: Direction,
        key: SnapKey,
        bytes: u64,
        region_at_snapshot: Option<Region>,
    ) {
        let mut state = self.state();
        let file = state.files.entry((direction, key)).or_insert_with(|| FileState::new(bytes));
        (file.bytes, file.idle_since, file.region_at_snapshot) = (bytes, None, region_at_snapshot);
    }

    /// Registers a sender of a generated file, and returns the file's length.
    pub(super) fn begin_sending(&self, key: &SnapKey) -> Result<u64> {
        let state = &mut *self.state();
        if state.sending >= self.limits.sending_max {
            return Err(Error::TooMany(state.sending));
        }
        let file = state.file(Direction::Generated, key).ok_or(Error::NotFound(*key))?;
        file.users += 1;
        let bytes = file.bytes;
        state.sending += 1;
        Ok(bytes)
    }

    /// Unregisters a sender that [`Registry::begin_sending`] registered, and marks the file as sent.
    pub(super) fn end_sending(&self, key: &SnapKey) {
        let mut state = self.state();
        state.sending -= 1;
        if let Some(file) = state.file(Direction::Generated, key) {
            file.was_sent = true;
        }
        drop(state);
        self.release(Direction::Generated, key);
    }

    /// Deletes the generated files that were sent and are not in use, to free space. They can be generated
    /// again if needed.
    pub(super) fn delete_sent(&self) {
        self.delete_files(|direction, _, file| {
            direction == Direction::Generated && file.was_sent && file.users == 0
        });
    }

    /// Registers an incoming file of `bytes` bytes. If space is short, first deletes generated files that
    /// were already sent.
    pub(super) fn begin_receiving(&self, key: &SnapKey, bytes: u64) -> Result<()> {
        match self.admit(key, bytes) {
            Err(Error::Full { .. } | Error::NoSpace { .. }) => {
                self.delete_sent();
                self.admit(key, bytes)
            }
            admitted => admitted,
        }
    }

    /// Checks the limits and registers an incoming file. Successive leaders may each send a snapshot of a
    /// region, but the store keeps only one. It keeps the snapshot that is being installed if there is one,
    /// and otherwise the newest.
    fn admit(&self, key: &SnapKey, bytes: u64) -> Result<()> {
        // A peer that needs a snapshot is not the leader, so the snapshots that it has generated are no
        // longer needed.
        self.delete_files(|direction, other, file| {
            let is_useless = direction == Direction::Generated || other < key;
            other.region_id == key.region_id && is_useless && file.users == 0
        });
        // This is a system call, so make it before taking the lock.
        let free = self.files.free_bytes().map_err(Error::io("(all)"))?;
        let state = &mut *self.state();
        if let Some(other) = state.conflicting_snapshot(key) {
            return Err(Error::InUse(other));
        }
        if state.receiving.len() >= self.limits.receiving_max {
            return Err(Error::TooMany(state.receiving.len()));
        }
        self.check_room_in(state, bytes)?;
        // Each snapshot needs space twice: as a file, and as installed data.
        let files = state.receiving_bytes().saturating_add(bytes);
        let needed = files.saturating_mul(2).saturating_add(self.limits.free_bytes_min);
        if needed > free {
            return Err(Error::NoSpace { needed, free });
        }
        for (_, older) in state.receiving.iter_mut().filter(|(other, _)| other.region_id == key.region_id) {
            older.is_superseded = true;
        }
        state.receiving.insert(*key, Incoming { bytes, is_superseded: false });
        Ok(())
    }

    /// Checks that the store should continue to receive the snapshot `key`. Fails if a newer snapshot of the
    /// region has started to arrive. Also fails if an earlier copy of the same snapshot is in use or is being
    /// deleted.
    pub(super) fn check_wanted(&self, key: &SnapKey) -> Result<()> {
        let state = self.state();
        let is_superseded = state.receiving.get(key).is_some_and(|incoming| incoming.is_superseded);
        if is_superseded || state.is_taken(key) { Err(Error::InUse(*key)) } else { Ok(()) }
    }

    /// Unregisters an incoming file when its transfer has ended, successfully or not.
    pub(super) fn end_receiving(&self, key: &SnapKey) {
        self.state().receiving.remove(key);
    }

    /// Makes a completely received snapshot file available: gives it its final name, and adds it to the list
    /// of known files. Does neither if a file with that name is currently in use.
    pub(super) fn take_received(&self, key: &SnapKey, bytes: u64) -> Result<()> {
        self.check_wanted(key)?;
        // Rename without the lock, because it waits for the disk. If the old file is pinned in the meantime,
        // the new one has the same contents. It cannot be deleted in the meantime, because its key is still
        // in `receiving`.
        let name = file_name(Direction::Received, key);
        let unfinished = unfinished_name(Direction::Received, key);
        self.files.rename(&unfinished, &name).map_err(Error::io(&name))?;
        self.add(Direction::Received, *key, bytes, None);
        Ok(())
    }

    pub(super) fn release(&self, direction: Direction, key: &SnapKey) {
        if let Some(file) = self.state().files.get_mut(&(direction, *key)) {
            file.users = file.users.saturating_sub(1);
        }
    }

    /// Checks that the disk has at least `free_bytes_min` bytes of free space.
    pub(super) fn check_disk(&self) -> Result<()> {
        let free = self.files.free_bytes().map_err(Error::io("(all)"))?;
        let needed = self.limits.free_bytes_min;
        if needed > free { Err(Error::NoSpace { needed, free }) } else { Ok(()) }
    }

    pub(super) fn check_room(&self, extra_bytes: u64) -> Result<()> {
        self.check_room_in(&self.state(), extra_bytes)
    }

    fn check_room_in(&self, state: &State, extra_bytes: u64) -> Result<()> {
        let (used_bytes, max) = (state.bytes(), self.limits.bytes_max);
        let bytes = used_bytes.saturating_add(extra_bytes);
        if used_bytes > 0 && bytes > max { Err(Error::Full { bytes, max }) } else { Ok(()) }
    }

    /// Deletes the snapshot files for which `should_delete` returns `true`. A file that cannot be deleted
    /// stays registered, so that the cleanup of old, unused files tries again later.
    ///
    /// The mutex that guards the list of files is released during each deletion. Deleting a large file is
    /// slow, and the threads that run Raft need the same mutex.
    pub(super) fn delete_files(
        &self,
        should_delete: impl FnMut(Direction, &SnapKey, &mut FileState) -> bool,
    ) {
        let to_delete = self.state().mark_for_deletion(should_delete);
        for (direction, key) in to_delete {
            let name = file_name(direction, &key);
            let deleted = self.files.delete(&name);
            let mut state = self.state();
            let Err(error) = deleted else {
                state.files.remove(&(direction, key));
                continue;
            };
            log::warn!("cannot delete snapshot file {name}: {error}");
            if let Some(file) = state.files.get_mut(&(direction, key)) {
                (file.users, file.is_being_deleted) = (0, false);
            }
        }
    }
}

impl FileState {
    fn new(bytes: u64) -> FileState {
        FileState {
            bytes,
            users: 0,
            idle_since: None,
            is_being_deleted: false,
            region_at_snapshot: None,
            was_sent: false,
        }
    }
}

impl State {
    /// Builds the list of snapshot files at startup. `applying` names the snapshots that are still being
    /// applied. The files received for those snapshots are kept, and all other snapshot files are deleted.
    pub(super) fn load(files: &dyn SnapFiles, applying: &BTreeSet<SnapKey>) -> Result<State> {
        let mut state = State::default();
        for (name, bytes) in files.list().map_err(Error::io("(all)"))? {
            match parse_name(&name) {
                FileKind::Whole(Direction::Received, key) if applying.contains(&key) => {
                    let file = FileState { users: 1, ..FileState::new(bytes) };
                    state.files.insert((Direction::Received, key), file);
                }
                FileKind::Whole(..) | FileKind::Unfinished => {
                    files.delete(&name).map_err(Error::io(&name))?
                }
                FileKind::Foreign => log::warn!("ignoring {name}: it is not a snapshot file"),
            }
        }
        Ok(state)
    }

    /// Returns the bookkeeping for the file of the snapshot `key`, or `None` if there is no such file or it
    /// is being deleted. `direction` says whether to look among the files that this store generated or
    /// received.
    pub(super) fn file(&mut self, direction: Direction, key: &SnapKey) -> Option<&mut FileState> {
        self.files.get_mut(&(direction, *key)).filter(|file| !file.is_being_deleted)
    }

    /// Returns whether this store has already received the snapshot that `key` identifies, and its file is
    /// now in use or being deleted.
    fn is_taken(&self, key: &SnapKey) -> bool {
        let file = self.files.get(&(Direction::Received, *key));
        file.is_some_and(|file| file.users > 0 || file.is_being_deleted)
    }

    /// Looks for a snapshot that conflicts with the incoming snapshot `key`. If there is one, `key` must be
    /// rejected. A snapshot of the same region conflicts in two cases:
    ///
    /// - It is being installed.
    /// - It is being received, and is not older than `key`.
    fn conflicting_snapshot(&self, key: &SnapKey) -> Option<SnapKey> {
        let is_same_region = |other: &SnapKey| other.region_id == key.region_id;
        let receiving = self.receiving.keys().find(|other| is_same_region(other) && *other >= key);
        let in_use = self.files.iter().find(|((direction, other), file)| {
            *direction == Direction::Received
                && is_same_region(other)
                && file.users > 0
                && !file.is_being_deleted
        });
        let taken = self.is_taken(key).then_some(key);
        taken.or(receiving).or(in_use.map(|((_, other), _)| other)).copied()
    }

    pub(super) fn newest_generated_for(&self, region: &Region) -> Option<SnapKey> {
        let is_for_region = |file: &FileState| file.region_at_snapshot.as_ref() == Some(region);
        let generated = self.files.iter().filter(|(_, file)| !file.is_being_deleted && is_for_region(file));
        generated.map(|((_, key), _)| *key).max_by_key(|key| key.index)
    }

    /// Marks the snapshot files for which `should_delete` returns `true` as being deleted, and returns them.
    /// Skips a received file while the same snapshot is being received again, because the new copy will take
    /// its place.
    fn mark_for_deletion(
        &mut self,
        mut should_delete: impl FnMut(Direction, &SnapKey, &mut FileState) -> bool,
    ) -> Vec<(Direction, SnapKey)> {
        let mut to_delete = Vec::new();
        for ((direction, key), file) in &mut self.files {
            let is_replaced = *direction == Direction::Received && self.receiving.contains_key(key);
            if !file.is_being_deleted && !is_replaced && should_delete(*direction, key, file) {
                file.is_being_deleted = true;
                to_delete.push((*direction, *key));
            }
        }
        to_delete
    }

    pub(super) fn bytes(&self) -> u64 {
        self.files.values().map(|file| file.bytes).sum::<u64>() + self.receiving_bytes()
    }

    fn receiving_bytes(&self) -> u64 {
        self.receiving.values().map(|incoming| incoming.bytes).sum()
    }
}
