//! The replicated log: its persisted and unpersisted entries, and its commit and applied indexes.

use proto::eraftpb::{Entry, HardState, Snapshot};

use crate::budget::Held;
use crate::error::{Error, Result, StorageError};
use crate::storage::{Storage, limit_bytes};
use crate::types::{Index, LogId, Term};
use crate::unstable::Unstable;

/// One peer's log.
///
/// ```text
///    snapshot │ first                                             last
///    ─────────┼───────────────────────────┬─────────────────────────┤
///             │     on disk: `storage`    │  not yet: `unstable`    │
///    ─────────┴──────┬──────────┬─────────┴───────┬─────────────────┘
///                 applied    applying         committed
/// ```
///
/// Invariants ([`RaftLog::check`]):
/// 1. `applied ≤ applying ≤ committed ≤ last_index()`;
/// 2. the unstable entries have consecutive indexes, and continue the persisted log without a gap.
#[derive(Clone, Debug, Hash)]
pub struct RaftLog<S: Storage> {
    storage: S,
    unstable: Unstable,
    /// The highest index known to be committed. It is persisted in the hard state, but a crash may lose its
    /// latest value.
    pub committed: Index,
    /// The highest index that has been returned to the caller for applying. It is not persisted.
    pub applying: Index,
    /// Highest index that the caller's state machine has applied. The caller persists it.
    pub applied: Index,
    /// The sizes of the entries that were returned for applying but are not yet reported as applied.
    unapplied: Held,
    /// The limit on the total size, in bytes, of the entries that were returned to the caller for applying
    /// and are not yet reported as applied. It is copied from [`Config`](crate::Config).
    pub(crate) max_unapplied_bytes: u64,
}

impl<S: Storage> RaftLog<S> {
    /// Opens the log that `storage` holds. Everything up to its snapshot counts as committed and applied.
    ///
    /// # Errors
    /// An error from the storage, or `CorruptState` if its first and last index are inconsistent.
    pub fn new(storage: S) -> Result<RaftLog<S>> {
        let (first, last) = (storage.first_index()?, storage.last_index()?);
        let Some(snapshot) = first.checked_sub(1).filter(|snapshot| last >= *snapshot) else {
            return Err(Error::CorruptState(format!(
                "the log's first index {first} and last index {last} do not form a valid range"
            )));
        };
        let unstable = Unstable::new(last + 1);
        Ok(RaftLog {
            storage,
            unstable,
            committed: snapshot,
            applying: snapshot,
            applied: snapshot,
            unapplied: Held::default(),
            max_unapplied_bytes: u64::MAX,
        })
    }

    /// Checks that `hard_state` is consistent with this log: its commit index is within the log, and no entry
    /// has a higher term.
    ///
    /// # Errors
    /// `CorruptState`, or an error from the storage.
    pub(crate) fn check_hard_state(&self, hard_state: &HardState) -> Result<()> {
        let HardState { term, commit, .. } = *hard_state;
        let last = LogId { index: self.last_index(), term: self.term(self.last_index())? };
        if commit > last.index {
            return Err(Error::CorruptState(format!(
                "the commit index is {commit}, but the log ends at {last}"
            )));
        }
        if last.term > term {
            return Err(Error::CorruptState(format!(
                "the current term is {term}, but the log's last entry {last} has a higher term"
            )));
        }
        Ok(())
    }

    /// Returns the first index that has not been compacted.
    pub fn first_index(&self) -> Index {
        match self.unstable.snapshot_id() {
            Some(id) => id.index + 1,
            None => self.storage.first_index().expect("the storage can always return its first index"),
        }
    }

    /// Returns the last index of the log, which is the snapshot's index if no entry follows the snapshot.
    pub fn last_index(&self) -> Index {
        match self.unstable.last_index() {
            Some(index) => index,
            None => self.unstable.offset - 1,
        }
    }

    /// Returns the term and index of the last entry.
    pub fn last_id(&self) -> LogId {
        let index = self.last_index();
        LogId { term: self.term(index).expect("the term of the last log entry is always available"), index }
    }

    /// Returns the term of the entry at `index`. The term of the last compacted entry is also available.
    ///
    /// # Errors
    /// `Compacted` for an earlier index, and `Unavailable` for an index after the last entry.
    pub fn term(&self, index: Index) -> Result<Term> {
        if let Some(term) = self.unstable.term(index) {
            return Ok(term);
        }
        if index > self.last_index() {
            return Err(StorageError::Unavailable.into());
        }
        if index + 1 < self.first_index() {
            return Err(StorageError::Compacted.into());
        }
        self.storage.term(index)
    }

    /// Returns whether the log has an entry with the index and term of `id`.
    ///
    /// # Panics
    /// If the storage fails. Returning false instead could cause acknowledged entries to be overwritten.
    pub fn matches(&self, id: LogId) -> bool {
        match self.term(id.index) {
            Ok(term) => term == id.term,
            Err(Error::Storage(StorageError::Compacted | StorageError::Unavailable)) => false,
            Err(error) => panic!("cannot read the log at index {}: {error}", id.index),
        }
    }

    /// Returns the entries from `low` on, up to `max_bytes` of data, but at least one if there is any.
    ///
    /// # Errors
    /// `Compacted` if the snapshot covers `low`.
    pub fn entries_from(&self, low: Index, max_bytes: u64) -> Result<Vec<Entry>> {
        self.slice(low, self.last_index() + 1, max_bytes)
    }

    /// Returns the entries `low..high`, up to `max_bytes` of data, but at least one if there is any.
    ///
    /// # Errors
    /// `Compacted` if the snapshot covers `low`.
    pub fn slice(&self, low: Index, high: Index, max_bytes: u64) -> Result<Vec<Entry>> {
        if low < self.first_index() {
            return Err(StorageError::Compacted.into());
        }
        if low >= high {
            return Ok(Vec::new());
        }
        let offset = self.unstable.offset;
        if low >= offset {
            let entries = self.unstable.slice(low, high);
            return Ok(entries[..limit_bytes(entries, max_bytes)].to_vec());
        }
        let mut entries = self.storage.entries(low, high.min(offset), max_bytes)?;
        let all_on_disk_taken = entries.len() as u64 == offset.min(high) - low;
        if high > offset && all_on_disk_taken {
            entries.extend_from_slice(self.unstable.slice(offset, high));
            entries.truncate(limit_bytes(&entries, max_bytes));
        }
        Ok(entries)
    }

    /// Returns whether a log whose last entry is `other` is at least as up to date as this one. That is the
    /// case if its last term is higher, or if the terms are equal and its last index is not lower (paper
    /// §5.4.1).
    pub fn is_up_to_date(&self, other: LogId) -> bool {
        // `LogId` is ordered by term first.
        other >= self.last_id()
    }

    /// Appends `entries`, replacing any existing entries from `entries[0].index` on. Committed entries must
    /// never be replaced.
    ///
    /// A leader appends after its last entry. A follower first checks that the logs match (`try_append`).
    pub fn append(&mut self, entries: Vec<Entry>) {
        let Some(first) = entries.first() else { return };
        assert!(first.index > self.committed, "entry {} would overwrite a committed entry", first.index);
        assert!(first.index <= self.last_index() + 1, "entry {} would leave a gap in the log", first.index);
        self.unstable.truncate_and_append(entries);
    }

    /// Appends `entries` on a follower. `prev` is the entry that precedes them in the leader's log. Returns
    /// the last index that is now known to match the leader's log, or `None` if this log does not contain
    /// `prev`.
    ///
    /// Existing entries are deleted only from the first *conflict* (same index, different term) on. A delayed
    /// message must not shorten a correct log (paper §5.3).
    pub fn try_append(&mut self, prev: LogId, entries: Vec<Entry>) -> Option<Index> {
        if !self.matches(prev) {
            return None;
        }
        let last_new = prev.index + entries.len() as u64;
        let is_in_log = |entry: &Entry| self.matches(LogId { term: entry.term, index: entry.index });
        let known = entries.iter().take_while(|entry| is_in_log(entry)).count();
        let new = if known == 0 { entries } else { entries[known..].to_vec() };
        self.append(new);
        Some(last_new)
    }

    /// Finds the last position at which this log may match another log that has `term` at `index`. That is
    /// the highest index, at or below `index`, whose entry has a term of at most `term`. Returns that index
    /// and its term. The term is 0 if the entry has been compacted.
    pub fn last_agreeable(&self, index: Index, term: Term) -> LogId {
        let mut index = index.min(self.last_index());
        loop {
            match self.term(index) {
                Ok(local_term) if local_term > term => index -= 1,
                Ok(local_term) => return LogId { term: local_term, index },
                Err(_) => return LogId { term: 0, index },
            }
        }
    }

    /// Raises the commit index to `index`; never lowers it. The entry must be in the log.
    pub fn commit_to(&mut self, index: Index) {
        if index > self.committed {
            assert!(
                index <= self.last_index(),
                "cannot commit index {index}: the log ends at index {}",
                self.last_index()
            );
            self.committed = index;
        }
    }

    /// Applies the leader's commit rule to `index`, which a majority has stored. Advances the commit index to
    /// it if its entry is from `term`, the leader's current term (paper §5.4.2). Returns whether the commit
    /// index changed.
    pub fn maybe_commit(&mut self, index: Index, term: Term) -> bool {
        // An entry of an older term can be stored on a majority and still be overwritten (figure 8). It is
        // committed only together with a later entry of the current term.
        let is_from_term = self.matches(LogId { term, index });
        if index <= self.committed || !is_from_term {
            return false;
        }
        self.commit_to(index);
        true
    }

    /// Returns whether there are committed entries to return for applying, and the limit on unapplied bytes
    /// allows it.
    pub fn has_next_committed(&self) -> bool {
        // A pending snapshot must be installed before any entry is applied.
        self.committed > self.applying
            && self.unstable.snapshot.is_none()
            && self.unapplied.bytes() < self.max_unapplied_bytes
    }

    /// Returns the data size of the entries that were returned for applying but are not yet reported as
    /// applied.
    pub fn unapplied_bytes(&self) -> u64 {
        self.unapplied.bytes()
    }

    /// Counts `entries`, which were just returned for applying, as unapplied.
    pub fn on_handed_out(&mut self, entries: &[Entry]) {
        self.unapplied.add_each(entries);
    }

    /// Returns the next committed entries to apply, each only once and in order. Returns as many as fit into
    /// `max_bytes`, but at least one if there is any.
    pub fn next_committed_entries(&mut self, max_bytes: u64) -> Vec<Entry> {
        if !self.has_next_committed() {
            return Vec::new();
        }
        let entries = self
            .slice(self.applying + 1, self.committed + 1, max_bytes)
            .expect("committed entries stay in the log until they are applied");
        self.applying += entries.len() as u64;
        entries
    }

    /// Records that the state machine has applied all entries up to `index`.
    pub fn applied_to(&mut self, index: Index) {
        assert!(
            index <= self.committed,
            "entry {index} was applied, but the commit index is only {}",
            self.committed
        );
        self.applied = self.applied.max(index);
        self.unapplied.free_to(self.applied);
        self.applying = self.applying.max(index);
    }

    /// Returns the entries that are not persisted yet.
    pub fn unstable_entries(&self) -> &[Entry] {
        &self.unstable.entries
    }

    /// Returns the snapshot that is waiting to be installed, if any.
    pub fn unstable_snapshot(&self) -> Option<&Snapshot> {
        self.unstable.snapshot.as_ref()
    }

    /// Records that the entries up to `id` are persisted.
    pub fn stable_to(&mut self, id: LogId) {
        self.unstable.stable_to(id);
    }

    /// Records that the snapshot at `index` is installed.
    pub fn stable_snapshot_to(&mut self, index: Index) {
        self.unstable.stable_snapshot_to(index);
    }

    /// Replaces the whole log with `snapshot`. The entries that it covers count as committed, and as already
    /// returned for applying.
    pub fn restore(&mut self, snapshot: Snapshot) {
        self.unstable.restore(snapshot);
        self.committed = self.unstable.offset - 1;
        self.applying = self.committed;
    }

    /// Returns the underlying storage.
    pub fn storage(&self) -> &S {
        &self.storage
    }

    /// Returns the underlying storage, so that the caller can write to it.
    pub fn storage_mut(&mut self) -> &mut S {
        &mut self.storage
    }

    /// Asserts the invariants of [`RaftLog`].
    pub fn check(&self) {
        debug_assert!(
            self.applied <= self.applying,
            "invariant 1 of RaftLog is violated: the applied index {} exceeds index {}, the last that was \
             returned for applying",
            self.applied,
            self.applying
        );
        debug_assert!(
            self.applying <= self.committed,
            "invariant 1 of RaftLog is violated: entries up to index {} were returned for applying, but the \
             commit index is only {}",
            self.applying,
            self.committed
        );
        debug_assert!(
            self.committed <= self.last_index(),
            "invariant 1 of RaftLog is violated: the commit index {} exceeds the last index {}",
            self.committed,
            self.last_index()
        );
        debug_assert!(
            self.unstable.entries.windows(2).all(|pair| pair[0].index + 1 == pair[1].index),
            "invariant 2 of RaftLog is violated: the indexes of the entries that are not persisted yet are \
             not consecutive"
        );
    }
}
