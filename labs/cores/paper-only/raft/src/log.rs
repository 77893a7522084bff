//! The replicated log: its persisted and unpersisted entries, and its commit and applied indexes.

use std::collections::VecDeque;

use proto::eraftpb::{Entry, Snapshot};

use crate::error::{Error, Result, StorageError};
use crate::storage::{Storage, data_bytes, limit_bytes, position};
use crate::types::{Index, LogId, Term};

/// One peer's log.
///
/// It has up to three layers. A pending snapshot hides the whole storage, and the tail hides the storage from
/// its first index on.
#[derive(Clone, Debug, Hash)]
pub struct RaftLog<S: Storage> {
    storage: S,
    /// A snapshot from the leader that the caller has not installed yet.
    snapshot: Option<Snapshot>,
    /// The entries that are not persisted yet. If there are any, they end at `last`.
    tail: Vec<Entry>,
    /// Whether the caller is writing `snapshot`.
    snapshot_writing: bool,
    /// How many entries at the start of `tail` the caller is writing.
    entries_writing: usize,
    /// The last entry, in whichever layer it is.
    last: LogId,
    commit: Index,
    /// The last index that was returned for applying, or that a snapshot covers.
    returned: Index,
    applied: Index,
    /// The index and size of each entry that was returned for applying, and is not applied yet.
    applying: VecDeque<(Index, u64)>,
    /// The sum of the sizes in `applying`.
    applying_bytes: u64,
}

impl<S: Storage> RaftLog<S> {
    /// Returns the term of the entry at `index`. The term of the last compacted entry is also available.
    ///
    /// # Errors
    /// `Compacted` for an earlier index, and `Unavailable` for an index after the last entry.
    pub fn term(&self, index: Index) -> Result<Term> {
        if index < self.first_index() - 1 {
            return Err(StorageError::Compacted.into());
        }
        if index > self.last.index {
            return Err(StorageError::Unavailable.into());
        }
        if let Some(offset) = index.checked_sub(self.tail_start()) {
            return Ok(self.tail[offset as usize].term);
        }
        match &self.snapshot {
            Some(snapshot) => Ok(position(snapshot).term),
            None => self.storage.term(index),
        }
    }

    /// Records that the state machine has applied all entries up to `index`.
    pub fn applied_to(&mut self, index: Index) {
        self.applied = self.applied.max(index);
        while let Some((_, bytes)) = self.applying.pop_front_if(|(at, _)| *at <= index) {
            self.applying_bytes -= bytes;
        }
    }

    /// Returns the entries that are not persisted yet.
    pub fn unstable_entries(&self) -> &[Entry] {
        &self.tail
    }

    /// Records that the entries up to `id` are persisted.
    pub fn stable_to(&mut self, id: LogId) {
        // The entry may have been replaced while the caller was writing it. The report then says nothing.
        if let Some(offset) = self.tail.iter().position(|entry| id_of(entry) == id) {
            self.tail.drain(..=offset);
            self.entries_writing = self.entries_writing.saturating_sub(offset + 1);
        }
    }

    /// Returns the underlying storage.
    pub fn storage(&self) -> &S {
        &self.storage
    }

    /// Returns the underlying storage, so that the caller can write to it.
    pub fn storage_mut(&mut self) -> &mut S {
        &mut self.storage
    }
}

// Reading and changing the log.
impl<S: Storage> RaftLog<S> {
    /// Opens the log in `storage`, given the persisted commit index and the state machine's applied index.
    pub(crate) fn new(storage: S, commit: Index, applied: Index) -> Result<RaftLog<S>> {
        let index = storage.last_index()?;
        let last = LogId { term: storage.term(index)?, index };
        if commit.max(applied) > index {
            return Err(Error::CorruptState(format!(
                "the log ends at {index}, but the commit index is {commit} and the applied index {applied}"
            )));
        }
        // Compacted entries are applied, and applied entries are committed, even if a crash lost that record.
        let applied = applied.max(storage.first_index()? - 1);
        Ok(RaftLog {
            storage,
            snapshot: None,
            tail: Vec::new(),
            snapshot_writing: false,
            entries_writing: 0,
            last,
            commit: commit.max(applied),
            returned: applied,
            applied,
            applying: VecDeque::new(),
            applying_bytes: 0,
        })
    }

    pub(crate) fn first_index(&self) -> Index {
        match &self.snapshot {
            Some(snapshot) => position(snapshot).index + 1,
            // A storage that cannot tell also fails the read that follows, which reports the error.
            None => self.storage.first_index().unwrap_or(1),
        }
    }

    pub(crate) fn last(&self) -> LogId {
        self.last
    }

    pub(crate) fn commit(&self) -> Index {
        self.commit
    }

    pub(crate) fn applied(&self) -> Index {
        self.applied
    }

    /// Returns the index of the tail's first entry, or the index after the log if the tail is empty.
    fn tail_start(&self) -> Index {
        self.last.index + 1 - self.tail.len() as u64
    }

    /// Returns whether the log has the entry `id` of the current leader's log. Compacted entries are
    /// committed, so they match those of every leader.
    pub(crate) fn matches(&self, id: LogId) -> Result<bool> {
        match self.term(id.index) {
            Ok(term) => Ok(term == id.term),
            Err(Error::Storage(StorageError::Compacted)) => Ok(true),
            Err(Error::Storage(StorageError::Unavailable)) if id.index > self.last.index => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns the entries `low..high`, up to `max_bytes` of data, but at least one if `low < high`.
    pub(crate) fn entries(&self, low: Index, high: Index, max_bytes: u64) -> Result<Vec<Entry>> {
        if low < self.first_index() {
            return Err(StorageError::Compacted.into());
        }
        let start = self.tail_start();
        let stored = low..high.min(start);
        let mut entries = Vec::new();
        if !stored.is_empty() {
            entries = self.storage.entries(stored.start, stored.end, max_bytes)?;
        }
        // Continue in the tail, unless the size limit has already ended the read.
        let next = low + entries.len() as u64;
        if (start..high).contains(&next) {
            let rest = &self.tail[(next - start) as usize..(high - start) as usize];
            entries.extend_from_slice(&rest[..limit_bytes(rest, max_bytes)]);
            entries.truncate(limit_bytes(&entries, max_bytes));
        }
        Ok(entries)
    }

    /// Adds `entry` as the new last entry. It replaces all entries from its index on.
    pub(crate) fn append(&mut self, entry: Entry) {
        let kept = entry.index.saturating_sub(self.tail_start()) as usize;
        self.tail.truncate(kept);
        self.entries_writing = self.entries_writing.min(kept);
        self.last = id_of(&entry);
        self.tail.push(entry);
    }

    /// Raises the commit index to `index`. A lower index changes nothing.
    pub(crate) fn commit_to(&mut self, index: Index) {
        self.commit = self.commit.max(index);
    }

    /// Replaces the whole log with `snapshot`.
    pub(crate) fn restore(&mut self, snapshot: Snapshot) {
        self.last = position(&snapshot);
        self.commit = self.last.index;
        self.returned = self.last.index;
        self.snapshot = Some(snapshot);
        self.snapshot_writing = false;
        self.tail.clear();
        self.entries_writing = 0;
    }
}

// Handing work to the caller.
impl<S: Storage> RaftLog<S> {
    /// Returns whether there is a snapshot or an entry that the caller has not been given for writing.
    pub(crate) fn has_writes(&self) -> bool {
        (self.snapshot.is_some() && !self.snapshot_writing) || self.tail.len() > self.entries_writing
    }

    /// Returns the snapshot and the entries that the caller must write next.
    pub(crate) fn begin_writes(&mut self) -> (Option<Snapshot>, Vec<Entry>) {
        let snapshot = self.snapshot.clone().filter(|_| !self.snapshot_writing);
        let entries = self.tail[self.entries_writing..].to_vec();
        self.snapshot_writing = self.snapshot.is_some();
        self.entries_writing = self.tail.len();
        (snapshot, entries)
    }

    /// Records that the writes from `begin_writes` are durable. Whatever has replaced them since then stays.
    pub(crate) fn finish_writes(&mut self) {
        if std::mem::take(&mut self.snapshot_writing) {
            self.snapshot = None;
        }
        self.tail.drain(..std::mem::take(&mut self.entries_writing));
    }

    pub(crate) fn applying_bytes(&self) -> u64 {
        self.applying_bytes
    }

    /// Returns whether `take_committed` has entries to return.
    pub(crate) fn has_committed(&self, max_applying_bytes: u64) -> bool {
        self.snapshot.is_none() && self.returned < self.commit && self.applying_bytes < max_applying_bytes
    }

    /// Returns the next committed entries, each only once. If they cannot be read, a later call tries again.
    pub(crate) fn take_committed(&mut self, max_bytes: u64, max_applying_bytes: u64) -> Vec<Entry> {
        let mut taken = Vec::new();
        if !self.has_committed(max_applying_bytes) {
            return taken;
        }
        for entry in self.entries(self.returned + 1, self.commit + 1, max_bytes).unwrap_or_default() {
            if self.applying_bytes >= max_applying_bytes {
                break;
            }
            let bytes = data_bytes(std::slice::from_ref(&entry));
            self.applying.push_back((entry.index, bytes));
            self.applying_bytes += bytes;
            self.returned = entry.index;
            taken.push(entry);
        }
        taken
    }
}

/// Returns the index and term of `entry`.
pub(crate) fn id_of(entry: &Entry) -> LogId {
    LogId { term: entry.term, index: entry.index }
}
