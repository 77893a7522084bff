//! The Raft log. All entries are kept in memory, and a prefix of them is persisted.

use std::collections::VecDeque;

use proto::eraftpb::{Entry, EntryType, Snapshot};

use crate::error::{Error, Result, StorageError};
use crate::storage::{Storage, data_bytes, limit_bytes, position};
use crate::types::{Index, LogId, Term};

/// One peer's log.
#[derive(Clone, Debug, Hash)]
pub struct RaftLog<S: Storage> {
    storage: S,
    /// A received snapshot that is not installed yet.
    pending_snapshot: Option<Snapshot>,
    /// The term and index of the entry just before `entries`.
    base: LogId,
    entries: Vec<Entry>,
    /// The highest persisted index.
    persisted: Index,
    committed: Index,
    /// The highest index that has been returned to the caller for applying.
    returned: Index,
    applied: Index,
    /// The index and size in bytes of each committed entry that the application has received but not yet
    /// applied.
    unapplied: VecDeque<(Index, u64)>,
}

impl<S: Storage> RaftLog<S> {
    /// Loads the log from `storage`, with the given commit index and applied index.
    pub(crate) fn load(storage: S, committed: Index, applied: Index) -> Result<RaftLog<S>> {
        let (first, last) = (storage.first_index()?, storage.last_index()?);
        if first == 0 || last + 1 < first || committed > last {
            let reason = format!(
                "the commit index {committed} and the stored log, which spans the indexes {first} to \
                 {last}, are inconsistent"
            );
            return Err(Error::CorruptState(reason));
        }
        let base = LogId { term: storage.term(first - 1)?, index: first - 1 };
        let committed = committed.max(base.index);
        if applied > committed {
            return Err(Error::InvalidConfig(format!(
                "the applied index {applied} must not exceed the commit index {committed}"
            )));
        }
        let entries = if last < first { Vec::new() } else { storage.entries(first, last + 1, u64::MAX)? };
        let applied = applied.max(base.index);
        Ok(RaftLog {
            storage,
            pending_snapshot: None,
            base,
            entries,
            persisted: last,
            committed,
            returned: applied,
            applied,
            unapplied: VecDeque::new(),
        })
    }

    /// Returns the first index that is still in the log. The caller may compact the log at any time.
    pub(crate) fn first_index(&self) -> Index {
        let on_disk =
            if self.pending_snapshot.is_some() { 0 } else { self.storage.first_index().unwrap_or(0) };
        on_disk.max(self.base.index + 1)
    }

    /// Returns the id of the last entry, or of the snapshot's last entry if the log is empty.
    pub(crate) fn last(&self) -> LogId {
        self.entries.last().map_or(self.base, |entry| LogId { term: entry.term, index: entry.index })
    }

    /// Highest index that is known to be committed.
    pub(crate) fn committed(&self) -> Index {
        self.committed
    }

    /// Highest index that the caller has applied.
    pub(crate) fn applied(&self) -> Index {
        self.applied
    }

    /// Returns the term of the entry at `index`. The term is known for every entry in the log, and for the
    /// last entry of the snapshot that precedes the log.
    ///
    /// # Errors
    /// `Compacted` if `index` is before the snapshot's last entry, and `Unavailable` if it is after the log's
    /// last entry.
    pub fn term(&self, index: Index) -> Result<Term> {
        if index + 1 < self.first_index() {
            return Err(StorageError::Compacted.into());
        }
        match index.checked_sub(self.base.index + 1) {
            None => Ok(self.base.term),
            Some(at) => Ok(self.entries.get(at as usize).ok_or(StorageError::Unavailable)?.term),
        }
    }

    /// Returns whether the log has an entry with this index and term.
    pub(crate) fn contains(&self, id: LogId) -> bool {
        self.term(id.index) == Ok(id.term)
    }

    /// Entries `from..=to`, which must be in memory.
    fn between(&self, from: Index, to: Index) -> &[Entry] {
        let offset = |index: Index| (index.saturating_sub(self.base.index) as usize).min(self.entries.len());
        self.entries.get(offset(from.saturating_sub(1))..offset(to)).unwrap_or_default()
    }

    /// Returns the entries that start at the index `from`, up to a total size of `bytes`. The first entry is
    /// included even if it is larger. Returns `None` if the entry at `from` has been compacted.
    pub(crate) fn entries_from(&self, from: Index, bytes: u64) -> Option<Vec<Entry>> {
        let all = self.between(from, self.last().index);
        (from >= self.first_index()).then(|| all[..limit_bytes(all, bytes)].to_vec())
    }

    /// Returns whether a membership change is committed but not applied.
    pub(crate) fn has_unapplied_change(&self) -> bool {
        let waiting = self.between(self.applied + 1, self.committed);
        waiting.iter().any(|entry| entry.entry_type() == EntryType::EntryConfChange)
    }

    /// Returns the size in bytes of the uncommitted proposals.
    pub(crate) fn uncommitted_bytes(&self) -> u64 {
        let uncommitted = self.between(self.committed + 1, self.last().index);
        uncommitted.iter().map(|entry| entry.data.len() as u64).sum()
    }

    /// Stores `entries` at their indexes, and removes all existing entries from the first of these indexes
    /// on.
    pub(crate) fn overwrite(&mut self, entries: Vec<Entry>) {
        let Some(before) = entries.first().map(|first| first.index - 1) else { return };
        assert!(before >= self.committed, "entry {} would overwrite a committed entry", before + 1);
        self.entries.truncate((before - self.base.index) as usize);
        self.entries.extend(entries);
        self.persisted = self.persisted.min(before);
    }

    /// Adds a leader's own `entries` to the end of the log.
    pub(crate) fn extend(&mut self, entries: Vec<Entry>) {
        self.entries.extend(entries);
    }

    /// Raises the commit index to `index`, but not beyond the last entry of the log.
    pub(crate) fn commit(&mut self, index: Index) {
        self.committed = self.committed.max(index.min(self.last().index));
    }

    /// Entries that are not on disk yet.
    pub fn unstable_entries(&self) -> &[Entry] {
        self.between(self.persisted + 1, self.last().index)
    }

    /// Marks the entries up to `id` as persisted.
    pub fn stable_to(&mut self, id: LogId) {
        // Ignore an entry that was replaced while it was being written.
        if id.index > self.persisted && self.contains(id) {
            self.persisted = id.index;
        }
    }

    /// Discards all entries, so that the log continues after the last index of `snapshot`.
    pub(crate) fn replace(&mut self, snapshot: Snapshot) {
        self.base = position(&snapshot);
        self.entries.clear();
        self.pending_snapshot = Some(snapshot);
        self.persisted = self.base.index;
        self.committed = self.base.index;
        self.returned = self.base.index;
    }

    /// Returns the snapshot that waits to be installed.
    pub(crate) fn pending_snapshot(&self) -> Option<&Snapshot> {
        self.pending_snapshot.as_ref()
    }

    /// Marks the snapshot at `index` as installed.
    pub(crate) fn on_snapshot_installed(&mut self, index: Index) {
        if self.pending_snapshot.as_ref().is_some_and(|snapshot| position(snapshot).index == index) {
            self.pending_snapshot = None;
        }
    }

    /// Returns the size in bytes of the entries that were returned to the caller for applying, but are not
    /// applied yet.
    pub(crate) fn unapplied_bytes(&self) -> u64 {
        self.unapplied.iter().map(|(_, bytes)| bytes).sum()
    }

    /// Returns whether more committed entries can be returned for applying. That is not the case while a
    /// snapshot waits to be installed, or while `max_unapplied_bytes` or more bytes of returned entries
    /// are not applied yet.
    pub(crate) fn has_committed_to_take(&self, max_unapplied_bytes: u64) -> bool {
        self.committed > self.returned
            && self.pending_snapshot.is_none()
            && self.unapplied_bytes() < max_unapplied_bytes
    }

    /// Returns the next committed entries to apply. Each entry is returned once. `bytes` limits the size of
    /// one batch, and `max_unapplied_bytes` the total size of the entries that were returned but are not
    /// applied yet.
    pub(crate) fn take_committed(&mut self, bytes: u64, max_unapplied_bytes: u64) -> Vec<Entry> {
        if !self.has_committed_to_take(max_unapplied_bytes) {
            return Vec::new();
        }
        let all = self.between(self.returned + 1, self.committed);
        let returned =
            all[..limit_bytes(all, bytes.min(max_unapplied_bytes - self.unapplied_bytes()))].to_vec();
        self.returned += returned.len() as u64;
        self.unapplied
            .extend(returned.iter().map(|entry| (entry.index, data_bytes(std::slice::from_ref(entry)))));
        returned
    }

    /// Records that the state machine has applied all entries up to `index`.
    pub fn applied_to(&mut self, index: Index) {
        assert!(
            index <= self.committed,
            "the applied index {index} must not exceed the commit index {}",
            self.committed
        );
        self.applied = self.applied.max(index);
        self.returned = self.returned.max(index);
        while self.unapplied.pop_front_if(|(unapplied, _)| *unapplied <= index).is_some() {}
        self.drop_compacted();
    }

    /// Frees the in-memory copies of the entries that the caller has compacted out of the storage.
    fn drop_compacted(&mut self) {
        let before = self.first_index() - 1;
        if let Ok(term) = self.term(before)
            && before > self.base.index
            && before <= self.persisted
        {
            self.entries.drain(..(before - self.base.index) as usize);
            self.base = LogId { term, index: before };
        }
    }

    /// Returns the underlying storage.
    pub fn storage(&self) -> &S {
        &self.storage
    }

    /// Returns the underlying storage for the caller to write to.
    pub fn storage_mut(&mut self) -> &mut S {
        &mut self.storage
    }
}
