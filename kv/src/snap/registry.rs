//! The registry of snapshot files: which exist, what uses them, and whether the limits allow another transfer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use proto::metapb::Region;

use super::files::SnapFiles;
use super::format::SnapReader;
use super::key::{Direction, Named, file_name, parse_name, unfinished_name};
use super::{Error, Result, SnapKey};
use crate::clock::Micros;

/// How much may go on at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapLimits {
    /// Snapshots that are being sent.
    pub sending_max: usize,
    /// Snapshots that are being received.
    pub receiving_max: usize,
    /// All files together, in bytes. One always fits, however long: its region could not be repaired otherwise.
    pub bytes_max: u64,
    /// What no snapshot may take of the room on the disk, in bytes: a database that finds the disk full stops its store.
    pub free_bytes_min: u64,
}

/// What goes on at the moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapStats {
    /// Snapshots that are being sent.
    pub sending: usize,
    /// Snapshots that are being received.
    pub receiving: usize,
    /// Files that are whole.
    pub files: usize,
    /// Their length, and that of those being received, in bytes.
    pub bytes: u64,
}

/// The state that the manager shares with its pins, senders and receivers.
pub(super) struct Registry {
    pub(super) files: Arc<dyn SnapFiles>,
    pub(super) limits: SnapLimits,
    pub(super) state: Mutex<State>,
}

/// Volatile: found out anew at each start.
#[derive(Default)]
pub(super) struct State {
    pub(super) files: BTreeMap<(Direction, SnapKey), FileState>,
    pub(super) sending: usize,
    /// What is on its way here.
    pub(super) receiving: BTreeMap<SnapKey, Incoming>,
}

/// A file that is on its way here.
pub(super) struct Incoming {
    bytes: u64,
    /// A newer snapshot of its region has set out since: this one is not wanted any more.
    is_overtaken: bool,
}

/// A file that is whole.
pub(super) struct FileState {
    pub(super) bytes: u64,
    /// Who needs it: senders of a generated one, the peer that installs a received one. It must not go while there is anybody.
    pub(super) users: usize,
    /// When it was first seen without users.
    pub(super) idle_since: Option<Micros>,
    /// It is about to be deleted: for everybody else it is gone already, but its name is not free yet.
    pub(super) is_doomed: bool,
    /// What a generated one was made of.
    made_of: Option<Region>,
    /// A generated one has been on its way to somebody, whether it got there or not.
    was_sent: bool,
}

impl Registry {
    /// What is known of the files stays right whatever its user panicked about: it changes by single steps.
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

    /// Registers a file that has just got its name.
    pub(super) fn add(&self, direction: Direction, key: SnapKey, bytes: u64, made_of: Option<Region>) {
        let mut state = self.state();
        let file = state.files.entry((direction, key)).or_insert_with(|| FileState::new(bytes));
        (file.bytes, file.idle_since, file.made_of) = (bytes, None, made_of);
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

    /// Undoes that.
    pub(super) fn end_sending(&self, key: &SnapKey) {
        let mut state = self.state();
        state.sending -= 1;
        if let Some(file) = state.file(Direction::Generated, key) {
            file.was_sent = true;
        }
        drop(state);
        self.release(Direction::Generated, key);
    }

    /// Deletes the generated files that have been sent, and that nobody sends now. They would only save making them once more.
    pub(super) fn delete_sent(&self) {
        self.delete_files(|direction, _, file| {
            direction == Direction::Generated && file.was_sent && file.users == 0
        });
    }

    /// Registers a file that is on its way here, if need be in the place of those that have been sent.
    pub(super) fn begin_receiving(&self, key: &SnapKey, bytes: u64) -> Result<()> {
        match self.admit(key, bytes) {
            Err(Error::Full { .. } | Error::NoSpace { .. }) => {
                self.delete_sent();
                self.admit(key, bytes)
            }
            admitted => admitted,
        }
    }

    /// Registers a file that is on its way here. A region has one snapshot here at a time, however many leaders in a row send it
    /// one: the newest that is on its way, or the one that is being installed.
    fn admit(&self, key: &SnapKey, bytes: u64) -> Result<()> {
        // Whoever needs a snapshot does not lead, and nobody will ask it for those that it has made.
        self.delete_files(|direction, other, file| {
            let is_useless = direction == Direction::Generated || other < key;
            other.region_id == key.region_id && is_useless && file.users == 0
        });
        // Asks the operating system, so before the lock is taken.
        let free = self.files.free_bytes().map_err(Error::io("(all)"))?;
        let state = &mut *self.state();
        if let Some(other) = state.rival_of(key) {
            return Err(Error::InUse(other));
        }
        if state.receiving.len() >= self.limits.receiving_max {
            return Err(Error::TooMany(state.receiving.len()));
        }
        self.check_room_in(state, bytes)?;
        // Once as a file, and once as data.
        let files = state.receiving_bytes().saturating_add(bytes);
        let needed = files.saturating_mul(2).saturating_add(self.limits.free_bytes_min);
        if needed > free {
            return Err(Error::NoSpace { needed, free });
        }
        for (_, older) in state.receiving.iter_mut().filter(|(other, _)| other.region_id == key.region_id) {
            older.is_overtaken = true;
        }
        state.receiving.insert(*key, Incoming { bytes, is_overtaken: false });
        Ok(())
    }

    /// Checks that a file that is on its way here is still wanted.
    pub(super) fn check_wanted(&self, key: &SnapKey) -> Result<()> {
        let state = self.state();
        let is_overtaken = state.receiving.get(key).is_some_and(|incoming| incoming.is_overtaken);
        if is_overtaken || state.is_taken(key) { Err(Error::InUse(*key)) } else { Ok(()) }
    }

    /// Undoes that.
    pub(super) fn end_receiving(&self, key: &SnapKey) {
        self.state().receiving.remove(key);
    }

    /// Gives a file that has been received its name, unless one of that name is in use.
    pub(super) fn take_received(&self, key: &SnapKey, bytes: u64) -> Result<()> {
        self.check_wanted(key)?;
        // Not under the lock, as it waits for the disk. Should the old file be pinned right now: the new one holds the same. It is
        // not deleted meanwhile, as its key is among those that are being received.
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

    /// Checks that the disk has more room than a snapshot may take.
    pub(super) fn check_disk(&self) -> Result<()> {
        let free = self.files.free_bytes().map_err(Error::io("(all)"))?;
        let needed = self.limits.free_bytes_min;
        if needed > free { Err(Error::NoSpace { needed, free }) } else { Ok(()) }
    }

    pub(super) fn check_room(&self, more: u64) -> Result<()> {
        self.check_room_in(&self.state(), more)
    }

    fn check_room_in(&self, state: &State, more: u64) -> Result<()> {
        let (others, max) = (state.bytes(), self.limits.bytes_max);
        let bytes = others.saturating_add(more);
        if others > 0 && bytes > max { Err(Error::Full { bytes, max }) } else { Ok(()) }
    }

    /// Deletes the files that `which` names. One that cannot be deleted is tried again when it is stale.
    ///
    /// To delete a large file takes the disk's time, and Raft's threads come here for the lock: so it is not held meanwhile.
    pub(super) fn delete_files(&self, which: impl FnMut(Direction, &SnapKey, &mut FileState) -> bool) {
        let doomed = self.state().doom(which);
        for (direction, key) in doomed {
            let name = file_name(direction, &key);
            let deleted = self.files.delete(&name);
            let mut state = self.state();
            let Err(error) = deleted else {
                state.files.remove(&(direction, key));
                continue;
            };
            log::warn!("cannot delete snapshot file {name}: {error}");
            if let Some(file) = state.files.get_mut(&(direction, key)) {
                (file.users, file.is_doomed) = (0, false);
            }
        }
    }
}

impl FileState {
    fn new(bytes: u64) -> FileState {
        FileState { bytes, users: 0, idle_since: None, is_doomed: false, made_of: None, was_sent: false }
    }
}

impl State {
    /// Registers the received files in `applying`, and deletes all other snapshot files.
    pub(super) fn load(files: &dyn SnapFiles, applying: &BTreeSet<SnapKey>) -> Result<State> {
        let mut state = State::default();
        for (name, bytes) in files.list().map_err(Error::io("(all)"))? {
            match parse_name(&name) {
                Named::Whole(Direction::Received, key) if applying.contains(&key) => {
                    let file = FileState { users: 1, ..FileState::new(bytes) };
                    state.files.insert((Direction::Received, key), file);
                }
                Named::Whole(..) | Named::Unfinished => files.delete(&name).map_err(Error::io(&name))?,
                Named::Foreign => log::warn!("{name} among the snapshot files is none of ours"),
            }
        }
        Ok(state)
    }

    /// A file, unless it is about to be deleted.
    pub(super) fn file(&mut self, direction: Direction, key: &SnapKey) -> Option<&mut FileState> {
        self.files.get_mut(&(direction, *key)).filter(|file| !file.is_doomed)
    }

    /// Whether a received file of this name is in use, or is being deleted.
    fn is_taken(&self, key: &SnapKey) -> bool {
        let file = self.files.get(&(Direction::Received, *key));
        file.is_some_and(|file| file.users > 0 || file.is_doomed)
    }

    /// A snapshot of the same region that `key` has to stand back for: one that is being installed, or one on its way here that is not
    /// older.
    fn rival_of(&self, key: &SnapKey) -> Option<SnapKey> {
        let is_rival = |other: &SnapKey| other.region_id == key.region_id;
        let coming = self.receiving.keys().find(|other| is_rival(other) && *other >= key);
        let in_use = self.files.iter().find(|((direction, other), file)| {
            *direction == Direction::Received && is_rival(other) && file.users > 0 && !file.is_doomed
        });
        let taken = self.is_taken(key).then_some(key);
        taken.or(coming).or(in_use.map(|((_, other), _)| other)).copied()
    }

    pub(super) fn newest_made_of(&self, region: &Region) -> Option<SnapKey> {
        let is_of = |file: &FileState| file.made_of.as_ref() == Some(region);
        let made = self.files.iter().filter(|(_, file)| !file.is_doomed && is_of(file));
        made.map(|((_, key), _)| *key).max_by_key(|key| key.index)
    }

    /// Marks the files that `which` names as about to be deleted, but for those whose successor is on its way.
    fn doom(
        &mut self,
        mut which: impl FnMut(Direction, &SnapKey, &mut FileState) -> bool,
    ) -> Vec<(Direction, SnapKey)> {
        let mut doomed = Vec::new();
        for ((direction, key), file) in &mut self.files {
            let is_replaced = *direction == Direction::Received && self.receiving.contains_key(key);
            if !file.is_doomed && !is_replaced && which(*direction, key, file) {
                file.is_doomed = true;
                doomed.push((*direction, *key));
            }
        }
        doomed
    }

    pub(super) fn bytes(&self) -> u64 {
        self.files.values().map(|file| file.bytes).sum::<u64>() + self.receiving_bytes()
    }

    fn receiving_bytes(&self) -> u64 {
        self.receiving.values().map(|incoming| incoming.bytes).sum()
    }
}

#[doc(hidden)]
#[allow(unused_imports, reason = "additions of students may use the name of earlier releases")]
pub(super) use self::Registry as Inner;
