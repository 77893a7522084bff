//! The tail of the log, which is not persisted yet.

use proto::eraftpb::{Entry, Snapshot};

use crate::storage::position;
use crate::types::{Index, LogId, Term};

/// The tail of the Raft log that the application has not yet reported as persisted. It consists of entries,
/// and possibly a snapshot that precedes them.
///
/// `entries[i]` has the log index `offset + i`. When a snapshot from the leader replaces the log, `offset` is
/// set to the snapshot's index plus 1.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Unstable {
    /// A snapshot from the leader that is not installed yet.
    pub snapshot: Option<Snapshot>,
    /// The entries that are not persisted yet, in order and without gaps.
    pub entries: Vec<Entry>,
    /// The index of `entries[0]`, or of the next entry to be appended if `entries` is empty.
    pub offset: Index,
}

impl Unstable {
    /// Creates an empty unpersisted tail of the log. The storage holds all entries below `offset`.
    pub fn new(offset: Index) -> Unstable {
        Unstable { snapshot: None, entries: Vec::new(), offset }
    }

    /// Returns the index and term of the pending snapshot, if there is one.
    pub fn snapshot_id(&self) -> Option<LogId> {
        let meta = self.snapshot.as_ref()?.metadata.as_ref()?;
        Some(LogId { term: meta.term, index: meta.index })
    }

    /// Returns the index of the last unstable entry, or else of the pending snapshot, or else `None`.
    pub fn last_index(&self) -> Option<Index> {
        match self.entries.len() as u64 {
            0 => self.snapshot_id().map(|id| id.index),
            count => Some(self.offset + count - 1),
        }
    }

    /// Returns the term at `index`, if that is an unstable entry or the pending snapshot.
    pub fn term(&self, index: Index) -> Option<Term> {
        if index < self.offset {
            return self.snapshot_id().filter(|id| id.index == index).map(|id| id.term);
        }
        self.entries.get((index - self.offset) as usize).map(|entry| entry.term)
    }

    /// Appends `entries`, replacing all existing entries from the first new index on, whether or not those
    /// are persisted.
    pub fn truncate_and_append(&mut self, entries: Vec<Entry>) {
        let Some(first) = entries.first() else { return };
        // If persisted entries are replaced, the tail now starts earlier and overrides them.
        self.offset = self.offset.min(first.index);
        self.entries.truncate((first.index - self.offset) as usize);
        self.entries.extend(entries);
    }

    /// Records that the entries up to `id` are persisted, and removes them from the tail. Does nothing if the
    /// entry `id` has been overwritten in the meantime, because the persisted entries are then outdated.
    pub fn stable_to(&mut self, id: LogId) {
        if id.index >= self.offset && self.term(id.index) == Some(id.term) {
            self.entries.drain(..=(id.index - self.offset) as usize);
            self.offset = id.index + 1;
        }
    }

    /// Records that the snapshot at `index` is persisted. A pending snapshot with another index stays
    /// pending.
    pub fn stable_snapshot_to(&mut self, index: Index) {
        if self.snapshot_id().is_some_and(|id| id.index == index) {
            self.snapshot = None;
        }
    }

    /// Discards all unstable entries, and makes `snapshot` the pending snapshot. The log continues after its
    /// index.
    pub fn restore(&mut self, snapshot: Snapshot) {
        self.offset = position(&snapshot).index + 1;
        self.entries.clear();
        self.snapshot = Some(snapshot);
    }

    /// Returns the entries `low..high`, all of which must be in the unpersisted tail of the log.
    pub fn slice(&self, low: Index, high: Index) -> &[Entry] {
        &self.entries[(low - self.offset) as usize..(high - self.offset) as usize]
    }
}
