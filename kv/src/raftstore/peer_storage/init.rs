//! Loads a peer's state from disk at startup: crash recovery, consistency checks, and the initial states of a
//! new region.
//!
//! Any inconsistency is reported as an [`Error::Corrupt`] that describes it. A peer that has lost votes or
//! acknowledged entries must not run, because it could help elect a leader that lacks committed entries.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Bound;

use proto::eraftpb::HardState;
use proto::metapb::Region;
use proto::raft_serverpb::{PeerState, RaftApplyState, RaftLocalState, RaftTruncatedState};

use super::PeerStorage;
use super::cache::EntryCache;
use super::clear::clear_log;
use super::snap_state::SnapState;
use crate::engine::{self, AFTER_DAMAGE, Cf, Engine, Engines, Read, WriteBatch};
use crate::raftstore::cache_budget::CacheBudget;
use crate::raftstore::meta::{keys, states};
use crate::raftstore::task::RegionTask;
use crate::raftstore::{Error, RAFT_INIT_LOG_INDEX, RAFT_INIT_LOG_TERM, RegionId, Result};
use crate::snap::SnapKey;
use crate::worker::Scheduler;

impl PeerStorage {
    /// Opens the storage of a peer of `region`. `region` comes from kvdb, or has only an id if a Raft message
    /// is creating the peer. The entry cache holds at most `cache_bytes_max` bytes.
    ///
    /// If a crash interrupted the installation of a snapshot, schedules the installation again, and
    /// [`PeerStorage::is_applying_snapshot`] returns `true`.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the states and the log are inconsistent. Also fails if the storage engine fails.
    pub fn new(
        engines: Engines,
        region: Region,
        region_scheduler: Scheduler<RegionTask>,
        tag: String,
        cache_bytes_max: u64,
    ) -> Result<PeerStorage> {
        let found =
            LoadedStates::load(&engines, &region).map_err(|error| add_corruption_context(&tag, error))?;
        let mut storage = PeerStorage {
            engines,
            region_scheduler,
            tag,
            region: region.into(),
            apply_state: found.apply_state,
            raft_state: found.raft_state,
            applied_term: found.terms.applied,
            last_term: found.terms.last,
            applied_bytes_at_start: found.terms.applied_bytes,
            snapshot_wanted_at: 0,
            cache: EntryCache::new(CacheBudget::new(cache_bytes_max)),
            unreadable: RefCell::default(),
            snap: RefCell::new(SnapState::default()),
        };
        if found.applying {
            storage.schedule_applying_snapshot();
        }
        storage.check();
        Ok(storage)
    }
}

/// A peer's Raft state and apply state as loaded from disk, after crash recovery and validation.
struct LoadedStates {
    applying: bool,
    raft_state: RaftLocalState,
    apply_state: RaftApplyState,
    terms: LogTerms,
}

/// The values that are computed by scanning a peer's log at startup: the terms of its applied and last
/// entries, and the size of its applied entries.
struct LogTerms {
    /// The Raft term (not the index) of the last log entry that the peer has applied.
    applied: u64,
    /// Term of the last entry.
    last: u64,
    /// Total size in bytes of the data of the applied entries that are still in the log.
    applied_bytes: u64,
}

impl LoadedStates {
    fn load(engines: &Engines, region: &Region) -> Result<LoadedStates> {
        let state = states::load_region_state(&*engines.kv, region.id)?;
        let applying = state.is_some_and(|state| state.state() == PeerState::Applying);
        if applying {
            resume_snapshot(engines, region.id)?;
        }
        let raft_state = init_raft_state(&*engines.raft, region)?;
        let apply_state = init_apply_state(&*engines.kv, region)?;
        check_states(region, &raft_state, &apply_state)?;
        let terms = init_terms(&*engines.raft, region.id, &raft_state, &apply_state)?;
        Ok(LoadedStates { applying, raft_state, apply_state, terms })
    }
}

/// Completes the raftdb part of a snapshot installation, if a crash came between the fsync of kvdb and the
/// write to raftdb. Deletes the old log, and restores the Raft state from its copy in kvdb.
///
/// # Crash
///
/// The changes are one fsynced batch. Until that batch is durable, each start repeats this step.
fn resume_snapshot(engines: &Engines, region_id: RegionId) -> Result<()> {
    let Some(at_snapshot) = states::load_snapshot_raft_state(&*engines.kv, region_id)? else {
        let problem = format!(
            "region {region_id} was installing a snapshot, but the Raft state for that snapshot is \
             missing"
        );
        return Err(Error::Corrupt(problem));
    };
    let in_raftdb = states::load_raft_state(&*engines.raft, region_id)?.unwrap_or_default();
    // The commit index was below the snapshot's index before the installation. If it no longer is, raftdb was
    // already written.
    if commit_of(&in_raftdb) >= commit_of(&at_snapshot) {
        return Ok(());
    }
    let mut batch = WriteBatch::new();
    clear_log(&*engines.raft, region_id, &mut batch)?;
    let deleted = states::encode_raft_gc_index(at_snapshot.last_index);
    batch.put(Cf::Raft, keys::raft_gc_key(region_id), deleted);
    batch.put_msg(Cf::Raft, keys::raft_state_key(region_id), &at_snapshot);
    engines.raft.write(batch)?;
    engines.raft.sync()?;
    Ok(())
}

/// Loads the Raft state of this store's peer of `region`.
///
/// A region that a split has just created has members, but no log yet. For such a region, this function
/// creates the initial state and writes it without an fsync. The new log starts at [`RAFT_INIT_LOG_INDEX`].
///
/// The peer may already have voted, because vote requests can arrive before the split is applied. That vote
/// must not be lost. So the stored term and vote are kept if the term is at least [`RAFT_INIT_LOG_TERM`].
fn init_raft_state(raftdb: &dyn Engine, region: &Region) -> Result<RaftLocalState> {
    let stored = states::load_raft_state(raftdb, region.id)?.unwrap_or_default();
    if region.peers.is_empty() && stored == initial_raft_state() {
        // This state is left over from a bootstrap that a crash interrupted. Another store has bootstrapped
        // the region since, so ignore it.
        return Ok(RaftLocalState::default());
    }
    if stored.last_index > 0 || region.peers.is_empty() {
        return Ok(stored);
    }
    let mut state = initial_raft_state();
    if let Some(persisted) = stored.hard_state.filter(|persisted| persisted.term >= RAFT_INIT_LOG_TERM) {
        state.hard_state = Some(HardState { commit: RAFT_INIT_LOG_INDEX, ..persisted });
    }
    let mut batch = WriteBatch::new();
    batch.put_msg(Cf::Raft, keys::raft_state_key(region.id), &state);
    raftdb.write(batch)?;
    Ok(state)
}

/// Loads the apply state of a peer of `region`, or returns the initial apply state if none is stored.
fn init_apply_state(kvdb: &dyn Read, region: &Region) -> Result<RaftApplyState> {
    let stored = states::load_apply_state(kvdb, region.id)?;
    let missing = || if region.peers.is_empty() { RaftApplyState::default() } else { initial_apply_state() };
    Ok(stored.unwrap_or_else(missing))
}

/// Checks that the region, its Raft state and its apply state are consistent with each other.
fn check_states(region: &Region, raft: &RaftLocalState, apply: &RaftApplyState) -> Result<()> {
    let truncated = apply.truncated_state.unwrap_or_default().index;
    let (applied, last, commit) = (apply.applied_index, raft.last_index, commit_of(raft));
    let corrupt = |problem: String| Err(Error::Corrupt(format!("region {}: {problem}", region.id)));
    if region.peers.is_empty() && last > 0 {
        return corrupt(format!(
            "the Raft log has entries up to index {last}, but kvdb has no state for the region (its key \
             range and peers)"
        ));
    }
    if truncated > applied {
        return corrupt(format!(
            "the Raft log is truncated up to index {truncated}, but the applied index is only {applied}"
        ));
    }
    if applied > last {
        return corrupt(format!("the applied index is {applied}, but the Raft log ends at index {last}"));
    }
    if commit > last {
        return corrupt(format!("the commit index is {commit}, but the Raft log ends at index {last}"));
    }
    Ok(())
}

/// Scans the log from the truncated index to the last index. Returns the term of the last applied entry, the
/// term of the last entry, and the total size of the applied entries. Checks that every entry is present and
/// intact, and that terms never decrease.
fn init_terms(
    raftdb: &dyn Read,
    region_id: RegionId,
    raft: &RaftLocalState,
    apply: &RaftApplyState,
) -> Result<LogTerms> {
    let RaftTruncatedState { index: truncated, term } = apply.truncated_state.unwrap_or_default();
    let mut terms = LogTerms { applied: term, last: term, applied_bytes: 0 };
    let corrupt = |index: u64, problem: &str| {
        Err(Error::Corrupt(format!("raft log of region {region_id}: entry {index} {problem}")))
    };
    let (lower, upper) =
        (keys::raft_log_key(region_id, truncated + 1), keys::raft_log_key(region_id, raft.last_index));
    if truncated == raft.last_index {
        return Ok(terms);
    }
    let mut pairs = raftdb.range(Cf::Raft, Bound::Included(&lower[..]), Bound::Included(&upper[..]))?;
    for index in truncated + 1..=raft.last_index {
        let (key, value) = match pairs.next() {
            Some(pair) => pair?,
            None => return corrupt(index, "is missing"),
        };
        if key != keys::raft_log_key(region_id, index) {
            return corrupt(index, "is missing");
        }
        let entry = states::decode_entry(region_id, index, value)?;
        if entry.term < terms.last {
            return corrupt(index, "has a lower term than the previous entry");
        }
        terms.last = entry.term;
        if index <= apply.applied_index {
            terms.applied = entry.term;
            terms.applied_bytes += entry.data.len() as u64;
        }
    }
    if terms.last > raft.hard_state.unwrap_or_default().term {
        return corrupt(raft.last_index, "has a higher term than the peer's persisted term");
    }
    Ok(terms)
}

/// Adds the initial Raft state of a bootstrapped region to a batch for raftdb.
pub fn write_initial_raft_state(raft: &mut WriteBatch, region_id: RegionId) {
    raft.put_msg(Cf::Raft, keys::raft_state_key(region_id), &initial_raft_state());
}

/// Adds the initial apply state of a region that is created by bootstrap or by a split to a batch for kvdb.
pub fn write_initial_apply_state(kv: &mut WriteBatch, region_id: RegionId) {
    kv.put_msg(Cf::Raft, keys::apply_state_key(region_id), &initial_apply_state());
}

/// Returns the snapshots that are being installed according to kvdb. Their files must be kept at startup.
///
/// # Errors
/// Fails if the storage engine fails.
pub fn applying_snapshots(kvdb: &dyn Read) -> Result<BTreeSet<SnapKey>> {
    let mut keys = BTreeSet::new();
    for state in states::load_region_states(kvdb)? {
        let applying = state.state() == PeerState::Applying;
        if let Some(region) = state.region.filter(|_| applying) {
            keys.extend(applying_snapshot(kvdb, region.id)?);
        }
    }
    Ok(keys)
}

/// Returns the key (region id, term and index) of the snapshot that a region is installing. The caller must
/// know that an installation is in progress, that is, that the region's stored state is *Applying*. The index
/// and the term are then those of the truncated state in the region's apply state.
///
/// # Errors
/// Fails if the storage engine fails.
pub fn applying_snapshot(kvdb: &dyn Read, region_id: RegionId) -> Result<Option<SnapKey>> {
    let apply_state = states::load_apply_state(kvdb, region_id)?;
    let truncated = apply_state.and_then(|state| state.truncated_state);
    Ok(truncated.map(|truncated| SnapKey { region_id, term: truncated.term, index: truncated.index }))
}

fn initial_raft_state() -> RaftLocalState {
    let hard_state = HardState { term: RAFT_INIT_LOG_TERM, vote: 0, commit: RAFT_INIT_LOG_INDEX };
    RaftLocalState { hard_state: Some(hard_state), last_index: RAFT_INIT_LOG_INDEX }
}

fn initial_apply_state() -> RaftApplyState {
    let truncated = RaftTruncatedState { index: RAFT_INIT_LOG_INDEX, term: RAFT_INIT_LOG_TERM };
    RaftApplyState { applied_index: RAFT_INIT_LOG_INDEX, truncated_state: Some(truncated) }
}

fn commit_of(state: &RaftLocalState) -> u64 {
    state.hard_state.unwrap_or_default().commit
}

/// Adds `tag`, which names the region and the peer, and recovery advice to the message of a corruption error.
/// Returns other errors unchanged.
fn add_corruption_context(tag: &str, error: Error) -> Error {
    match error {
        Error::Corrupt(problem) => Error::Corrupt(format!("{tag}: {problem}; {AFTER_DAMAGE}")),
        Error::Engine(engine::Error::Corrupt { place, what: problem }) => {
            Error::Corrupt(format!("{tag}: {place} is corrupt: {problem}; {AFTER_DAMAGE}"))
        }
        other => other,
    }
}
