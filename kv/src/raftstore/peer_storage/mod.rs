//! One peer's log and states on disk. This module implements [`raft::Storage`], and turns each `Ready` into
//! writes.
//!
//! | file | content |
//! |---|---|
//! | `init.rs` | loading and validating the state at startup, and the initial state of a new region |
//! | `entries.rs` | appending and reading log entries |
//! | `cache.rs` | the in-memory cache of recent entries |
//! | `round.rs` | the write batches of a round, and the states that take effect once they are durable |
//! | `ready.rs` | adding one `Ready` to the round's batches |
//! | `snapshot.rs`, `snap_state.rs` | generating and installing snapshots |
//! | `clear.rs` | deleting a peer's log and states, and data outside its region |
//!
//! [`super::peer_msg_handler`] describes when these writes reach the disk. If a write or an fsync fails, the store
//! must stop, because the entry cache already contains the unwritten entries.

mod cache;
mod clear;
mod entries;
mod init;
mod ready;
mod round;
mod snap_state;
mod snapshot;

pub use clear::{clear_ended, clear_meta};
pub use init::{applying_snapshot, applying_snapshots, write_initial_apply_state, write_initial_raft_state};
pub use round::{ApplySnapResult, InvokeContext, RoundWrites};

pub use crate::raftstore::task::JobStatus;

use std::cell::RefCell;
use std::sync::Arc;

use proto::eraftpb::{ConfState, Entry, Snapshot};
use proto::metapb::Region;
use proto::raft_serverpb::{RaftApplyState, RaftLocalState, RaftTruncatedState};
use raft::{RaftState, StorageError};

use super::cache_budget::CacheBudget;
use super::task::RegionTask;
use super::{RAFT_INIT_LOG_TERM, RegionId};
use crate::engine::Engines;
use crate::worker::Scheduler;
use cache::EntryCache;
use snap_state::SnapState;

/// The persistent state of one peer: its Raft log, its Raft state, its apply state and its region.
///
/// ```text
///     deleted │ still on disk, not needed │ the log
///  ───────────┼───────────────────────────┼──────────────┬───────────────┤
///       raft_gc_key                truncated_index  applied_index    last_index
/// ```
///
/// Invariants ([`PeerStorage::check`]):
/// 1. `truncated_index ≤ applied_index ≤ last_index`;
/// 2. `commit ≤ last_index`;
/// 3. `last_term ≤ term`.
pub struct PeerStorage {
    engines: Engines,
    region_scheduler: Scheduler<RegionTask>,
    /// The prefix that identifies the region and the peer in log and error messages.
    tag: String,

    // ---- kvdb, written by the apply FSM and by the installation of a snapshot ----
    /// The region, stored under `region_state_key`. It has no peers if this peer is uninitialized, that is,
    /// was created by a Raft message and is waiting for its first snapshot.
    region: Arc<Region>,
    /// The apply state, stored under `apply_state_key`. This copy lags behind kvdb until the apply FSM
    /// reports its progress.
    apply_state: RaftApplyState,

    // ---- raftdb, written with each `Ready` ----
    /// The hard state and the last log index, stored under `raft_state_key`.
    raft_state: RaftLocalState,

    // ---- derived ----
    /// Term of the entry at `applied_index`.
    applied_term: u64,
    /// Term of the entry at `last_index`.
    last_term: u64,

    // ---- volatile ----
    /// Bytes of applied entries that the log held when it was opened.
    applied_bytes_at_start: u64,
    /// The applied index at the time when this peer last asked its apply FSM to generate a snapshot.
    snapshot_wanted_at: u64,
    cache: EntryCache,
    /// The latest error from reading the log, which is kept until the peer fetches it with `take_read_error`.
    /// It is in a `RefCell`, because Raft reads through `&self`.
    unreadable: RefCell<Option<String>>,
    /// The state of snapshot generation or installation. It is in a `RefCell`, because Raft requests a
    /// snapshot through `&self`, and the request starts the generation.
    snap: RefCell<SnapState>,
}

impl PeerStorage {
    /// Returns the region's metadata as this peer knows it. If a Raft message created the peer, the region
    /// has no peers and no range until the first snapshot arrives.
    pub fn region(&self) -> &Arc<Region> {
        &self.region
    }

    /// Updates the in-memory region after the apply FSM has changed it. The apply FSM has already written it
    /// to kvdb.
    pub fn set_region(&mut self, region: impl Into<Arc<Region>>) {
        let region = region.into();
        assert_eq!(
            region.id,
            self.region_id(),
            "{}: set_region was called with another region's id",
            self.tag
        );
        self.region = region;
    }

    /// Returns the id of the region.
    pub fn region_id(&self) -> RegionId {
        self.region.id
    }

    /// Returns whether the peer is initialized, that is, knows its region's members. An uninitialized peer
    /// has no data.
    pub fn is_initialized(&self) -> bool {
        !self.region.peers.is_empty()
    }

    /// Returns whether the region has never had a leader as far as this peer knows: its term is not above the
    /// initial term.
    pub fn is_new(&self) -> bool {
        self.raft_state.hard_state.unwrap_or_default().term <= RAFT_INIT_LOG_TERM
    }

    /// Returns the hard state and the last log index that were written to raftdb.
    pub fn raft_state(&self) -> &RaftLocalState {
        &self.raft_state
    }

    /// Returns the applied index and the truncated state, as last reported by the apply FSM.
    pub fn apply_state(&self) -> &RaftApplyState {
        &self.apply_state
    }

    /// Returns the index of the last applied entry, as last reported by the apply FSM.
    pub fn applied_index(&self) -> u64 {
        self.apply_state.applied_index
    }

    /// Returns the term of the entry at the applied index.
    pub fn applied_term(&self) -> u64 {
        self.applied_term
    }

    /// Returns the index of the last compacted entry. Entries up to it are not part of the log, but may still
    /// be on disk.
    pub fn truncated_index(&self) -> u64 {
        self.truncated().index
    }

    /// Returns the term of the last compacted entry.
    pub fn truncated_term(&self) -> u64 {
        self.truncated().term
    }

    /// Returns the size in bytes of the applied entries that were in the log when the storage was opened.
    pub fn applied_bytes_at_start(&self) -> u64 {
        self.applied_bytes_at_start
    }

    /// Updates the in-memory apply state from a report of the apply FSM, which has already written it to
    /// kvdb.
    pub fn set_applied(&mut self, apply_state: RaftApplyState, applied_term: u64) {
        assert!(
            apply_state.applied_index >= self.applied_index(),
            "{}: the applied index must not decrease, but would go from {} to {}; `on_snapshot_applied` must \
             restart the apply FSM from the snapshot",
            self.tag,
            self.applied_index(),
            apply_state.applied_index
        );
        self.apply_state = apply_state;
        self.applied_term = applied_term;
        self.check();
    }

    /// Replaces the entry cache with an empty one that shares `budget` with the caches of other peers.
    pub fn share_cache(&mut self, budget: CacheBudget) {
        self.cache = EntryCache::new(budget);
    }

    /// Evicts the entries below `index` from the entry cache. Later reads of them go to disk.
    pub fn compact_cache_to(&mut self, index: u64) {
        self.cache.compact_to(index);
    }

    /// Returns and clears the latest error that occurred while Raft was reading the log, if there is one.
    /// Raft itself ignores such an error, and just does not send the unreadable entries. So the peer must
    /// call this function, and stop the store if there was an error.
    pub fn take_read_error(&self) -> Option<String> {
        self.unreadable.take()
    }

    /// Returns `read`, the result of reading the log, unchanged. If it is a storage failure, also records the
    /// error, so that the peer can find it and stop the store.
    fn record_read_error<T>(&self, read: raft::Result<T>) -> raft::Result<T> {
        read.inspect_err(|error| {
            if let raft::Error::Storage(StorageError::Failed(reason)) = error {
                self.unreadable.replace(Some(reason.clone()));
            }
        })
    }

    /// Asserts the invariants that are listed on [`PeerStorage`], in debug builds.
    pub fn check(&self) {
        let (truncated, applied, last) =
            (self.truncated_index(), self.applied_index(), self.raft_state.last_index);
        let hard_state = self.raft_state.hard_state.unwrap_or_default();
        debug_assert!(
            truncated <= applied,
            "{}: the truncated index {truncated} exceeds the applied index {applied}; see `exec_compact_log` \
             and `apply_snapshot`, which move it",
            self.tag
        );
        debug_assert!(
            applied <= last,
            "{}: the applied index {applied} exceeds the last index {last}; see `append` and \
             `apply_snapshot`, which move the last index",
            self.tag
        );
        debug_assert!(
            hard_state.commit <= last,
            "{}: the commit index {} exceeds the last index {last}; `save_ready_state` must save the snapshot \
             and then the entries of a Ready",
            self.tag,
            hard_state.commit
        );
        debug_assert!(
            self.last_term <= hard_state.term,
            "{}: the last entry has term {}, but the current term is only {}; `save_ready_state` must save \
             the hard state of every Ready, also of one with a snapshot",
            self.tag,
            self.last_term,
            hard_state.term
        );
    }

    fn truncated(&self) -> RaftTruncatedState {
        self.apply_state.truncated_state.unwrap_or_default()
    }
}

impl raft::Storage for PeerStorage {
    fn initial_state(&self) -> raft::Result<RaftState> {
        let mut hard_state = self.raft_state.hard_state.unwrap_or_default();
        // The commit index is written without an fsync, so after a crash it may be below the applied index.
        // Every applied entry is committed.
        hard_state.commit = hard_state.commit.max(self.applied_index());
        Ok(RaftState { hard_state, conf_state: conf_state_of(&self.region) })
    }

    fn entries(&self, low: u64, high: u64, max_bytes: u64) -> raft::Result<Vec<Entry>> {
        self.record_read_error(self.load_entries(low, high, max_bytes))
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        self.record_read_error(self.load_term(index))
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.truncated_index() + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.raft_state.last_index)
    }

    fn snapshot(&self) -> raft::Result<Snapshot> {
        self.generated_snapshot()
    }
}

/// Converts the member list of `region` to Raft's `ConfState` of voters and learners.
pub fn conf_state_of(region: &Region) -> ConfState {
    let ids = |learners: bool| {
        let members = region.peers.iter().filter(move |peer| peer.is_learner() == learners);
        members.map(|peer| peer.id).collect()
    };
    ConfState { voters: ids(false), learners: ids(true) }
}

/// Wraps a failure of the storage engine in Raft's error type.
fn failed(error: impl std::fmt::Display) -> raft::Error {
    StorageError::Failed(error.to_string()).into()
}
