//! The replicated log: its persisted and unpersisted entries, and its commit and applied indexes.

use std::collections::VecDeque;

use proto::eraftpb::{Entry, Snapshot};

use crate::error::{Error, Result, StorageError};
use crate::message::entry_id;
use crate::storage::{Storage, data_bytes, limit_bytes, position};
use crate::terms::TermIndex;
use crate::types::{Index, LogId, Term};

/// One peer's log.
#[derive(Clone, Debug, Hash)]
pub struct RaftLog<S: Storage> {
    storage: S,
    /// The terms of all entries, persisted or not.
    terms: TermIndex,
    /// An accepted snapshot that is not persisted yet.
    snapshot: Option<Snapshot>,
    /// Whether a `Ready` has returned `snapshot`.
    is_snapshot_offered: bool,
    /// The entries after `stable`. They override those in the storage.
    tail: Vec<Entry>,
    /// The index just before the tail.
    stable: Index,
    /// The last entry that a `Ready` has returned for writing and that has not been replaced since.
    offered: Index,
    commit: Index,
    /// The last index that was returned for applying, or that a snapshot covers.
    handed: Index,
    applied: Index,
    /// The index and size of each entry that was returned for applying and is not applied yet.
    unapplied: VecDeque<(Index, u64)>,
    /// The sum of the sizes in `unapplied`.
    unapplied_bytes: u64,
}

impl<S: Storage> RaftLog<S> {
    /// Returns the term of the entry at `index`. The term of the last compacted entry is also available.
    ///
    /// # Errors
    /// `Compacted` for an earlier index, and `Unavailable` for an index after the last entry.
    pub fn term(&self, index: Index) -> Result<Term> {
        if index < self.first_index() - 1 {
            Err(StorageError::Compacted.into())
        } else if index > self.last_index() {
            Err(StorageError::Unavailable.into())
        } else {
            Ok(self.terms.term(index))
        }
    }

    /// Records that the state machine has applied all entries up to `index`.
    pub fn applied_to(&mut self, index: Index) {
        self.applied = self.applied.max(index.min(self.commit));
        self.handed = self.handed.max(self.applied);
        while let Some((_, bytes)) = self.unapplied.pop_front_if(|(index, _)| *index <= self.applied) {
            self.unapplied_bytes -= bytes;
        }
        self.terms.forget_before(self.first_index() - 1);
    }

    /// Returns the entries that are not persisted yet.
    pub fn unstable_entries(&self) -> &[Entry] {
        &self.tail
    }

    /// Records that the entries up to `id` are persisted.
    pub fn stable_to(&mut self, id: LogId) {
        if id.index <= self.last_index() && id.index > self.stable && self.terms.term(id.index) == id.term {
            self.drop_tail_to(id.index);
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

impl<S: Storage> RaftLog<S> {
    /// Opens the log in `storage`, with the persisted commit index and the state machine's applied index.
    pub(crate) fn open(storage: S, commit: Index, applied: Index) -> Result<RaftLog<S>> {
        let (base, last) = (storage.first_index()?.saturating_sub(1), storage.last_index()?);
        // The commit index is not synced, so it can be behind what was applied or compacted.
        let applied = applied.max(base);
        let commit = commit.max(applied);
        if commit > last {
            let why = format!("entry {commit} is committed or applied, but the log ends at index {last}");
            return Err(Error::CorruptState(why));
        }
        Ok(RaftLog {
            terms: TermIndex::load(&storage, base, last)?,
            storage,
            snapshot: None,
            is_snapshot_offered: false,
            tail: Vec::new(),
            stable: last,
            offered: last,
            commit,
            handed: applied,
            applied,
            unapplied: VecDeque::new(),
            unapplied_bytes: 0,
        })
    }

    pub(crate) fn first_index(&self) -> Index {
        // The caller compacts the storage without notice. A pending snapshot shows only in the terms.
        self.storage.first_index().unwrap_or(0).max(self.terms.base() + 1)
    }

    pub(crate) fn last_index(&self) -> Index {
        self.stable + self.tail.len() as u64
    }

    pub(crate) fn last_id(&self) -> LogId {
        let index = self.last_index();
        LogId { term: self.terms.term(index), index }
    }

    pub(crate) fn commit(&self) -> Index {
        self.commit
    }

    pub(crate) fn applied(&self) -> Index {
        self.applied
    }

    pub(crate) fn unapplied_bytes(&self) -> u64 {
        self.unapplied_bytes
    }

    pub(crate) fn commit_to(&mut self, index: Index) {
        self.commit = self.commit.max(index);
    }

    /// Returns whether this log has a leader's entry `id`. Compacted entries match those of every leader.
    pub(crate) fn agrees_with(&self, id: LogId) -> bool {
        self.term(id.index).map_or(id.index <= self.commit, |term| term == id.term)
    }

    /// Returns the highest index up to `limit.index` whose term may be at most `limit.term`.
    pub(crate) fn last_within(&self, limit: LogId) -> Index {
        self.terms.last_within(limit)
    }

    /// Returns the entries `first..=last`, which must exist, up to `max_bytes` but at least one.
    pub(crate) fn entries(&self, first: Index, last: Index, max_bytes: u64) -> Result<Vec<Entry>> {
        let mut entries = Vec::new();
        if first <= self.stable {
            entries = self.storage.entries(first, last.min(self.stable) + 1, max_bytes)?;
            if entries.is_empty() {
                return Err(StorageError::Unavailable.into());
            }
        }
        let next = first + entries.len() as u64;
        if next > self.stable && next <= last {
            let rest = &self.tail[(next - self.stable - 1) as usize..(last - self.stable) as usize];
            entries.extend_from_slice(&rest[..limit_bytes(rest, max_bytes)]);
            entries.truncate(limit_bytes(&entries, max_bytes));
        }
        Ok(entries)
    }

    /// Returns a snapshot for a follower that needs compacted entries.
    pub(crate) fn snapshot(&self) -> Result<Snapshot> {
        self.snapshot.clone().map_or_else(|| self.storage.snapshot(), Ok)
    }

    /// Makes `entry` the last entry, in place of any entries from its index on.
    pub(crate) fn put(&mut self, entry: Entry) {
        let before = entry.index - 1;
        self.stable = self.stable.min(before);
        self.offered = self.offered.min(before);
        self.tail.truncate((before - self.stable) as usize);
        self.terms.end_with(entry_id(&entry));
        self.tail.push(entry);
    }

    /// Adds a leader's `entries`, from the first one that this log lacks.
    pub(crate) fn merge(&mut self, entries: Vec<Entry>) {
        let known = entries.iter().take_while(|entry| self.agrees_with(entry_id(entry))).count();
        entries.into_iter().skip(known).for_each(|entry| self.put(entry));
    }

    /// Replaces the whole log with `snapshot`.
    pub(crate) fn restore(&mut self, snapshot: Snapshot) {
        let last = position(&snapshot);
        self.terms = TermIndex::starting_at(last);
        self.tail.clear();
        self.stable = last.index;
        self.offered = last.index;
        self.commit = last.index;
        self.handed = last.index;
        self.snapshot = Some(snapshot);
        self.is_snapshot_offered = false;
    }

    /// Returns whether `take_writes` would return anything.
    pub(crate) fn has_writes(&self) -> bool {
        self.offered < self.last_index() || (self.snapshot.is_some() && !self.is_snapshot_offered)
    }

    /// Returns the snapshot and the entries that the caller has not been asked to write yet.
    pub(crate) fn take_writes(&mut self) -> (Option<Snapshot>, Vec<Entry>) {
        let snapshot = self.snapshot.as_ref().filter(|_| !self.is_snapshot_offered).cloned();
        let entries = self.tail[(self.offered - self.stable) as usize..].to_vec();
        self.is_snapshot_offered = self.snapshot.is_some();
        self.offered = self.last_index();
        (snapshot, entries)
    }

    /// Records that the result of `take_writes` is persisted. What has replaced it since stays in memory.
    pub(crate) fn finish_writes(&mut self) {
        if std::mem::take(&mut self.is_snapshot_offered) {
            self.snapshot = None;
        }
        self.drop_tail_to(self.offered);
    }

    fn drop_tail_to(&mut self, index: Index) {
        self.tail.drain(..(index - self.stable) as usize);
        self.stable = index;
        self.offered = self.offered.max(index);
    }

    /// Returns the committed entries that are due for applying, up to `max_bytes`. There are none while a
    /// snapshot is pending, while `max_unapplied_bytes` are not applied, or if the log cannot be read.
    pub(crate) fn peek_committed(&self, max_bytes: u64, max_unapplied_bytes: u64) -> Vec<Entry> {
        let room = max_unapplied_bytes.saturating_sub(self.unapplied_bytes);
        if self.handed >= self.commit || self.snapshot.is_some() || room == 0 {
            return Vec::new();
        }
        self.entries(self.handed + 1, self.commit, max_bytes.min(room)).unwrap_or_default()
    }

    /// Records that `entries` were returned for applying.
    pub(crate) fn hand_out(&mut self, entries: &[Entry]) {
        for entry in entries {
            let bytes = data_bytes(std::slice::from_ref(entry));
            self.unapplied.push_back((entry.index, bytes));
            self.unapplied_bytes += bytes;
            self.handed = entry.index;
        }
    }
}
