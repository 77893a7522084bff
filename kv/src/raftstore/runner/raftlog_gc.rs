//! The log GC worker, which deletes compacted log entries from raftdb.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::engine::{Cf, Engines, WriteBatch};
use crate::raftstore::context::{Fatal, Observer, StoreEvent};
use crate::raftstore::meta::{keys, states};
use crate::raftstore::task::RaftLogGcTask;
use crate::raftstore::{RegionId, Result};
use crate::worker::Runnable;

/// The maximum number of entries that one write batch deletes.
const ENTRIES_PER_BATCH: u64 = 1024;

/// The worker that executes [`RaftLogGcTask`]s.
pub struct RaftLogGcRunner {
    engines: Engines,
    observer: Arc<dyn Observer>,
    fatal: Arc<Fatal>,
}

impl RaftLogGcRunner {
    /// Creates a runner for a store's engines.
    pub fn new(engines: Engines, observer: Arc<dyn Observer>, fatal: Arc<Fatal>) -> RaftLogGcRunner {
        RaftLogGcRunner { engines, observer, fatal }
    }

    /// Deletes compacted Raft log entries from disk. `ends` maps each region id to the first index to keep.
    ///
    /// Deletes each region's log entries below its index in `ends`, but none after the truncated index stored
    /// in kvdb. The truncated index is the last entry that the region has compacted. Checking it makes an
    /// outdated task harmless, for example after the peer was destroyed or has installed a snapshot.
    ///
    /// Each write batch deletes at most `ENTRIES_PER_BATCH` entries, and kvdb is synced at most once. Returns
    /// the last deleted index of each region that had entries to delete.
    ///
    /// # Crash
    ///
    /// The Raft log is the write-ahead log of kvdb. After a power failure, kvdb may be at an older state, and
    /// needs the entries since then. An entry may therefore be deleted only if a truncated state that covers
    /// it is durable. The apply FSM keeps writing newer states, without a sync, while this function runs.
    ///
    /// The *deleted index* in raftdb is the last index that has been deleted, so the deletions start after
    /// it. After any crash, it matches the deletions that survived, and the next task does the rest.
    ///
    /// # Errors
    /// Fails if either engine fails.
    fn delete_entries(&self, ends: &BTreeMap<RegionId, u64>) -> Result<Vec<(RegionId, u64)>> {
        let mut to_delete = Vec::new();
        for (&region_id, &end_index) in ends {
            let Some(apply_state) = states::load_apply_state(&*self.engines.kv, region_id)? else { continue };
            let truncated = apply_state.truncated_state.unwrap_or_default().index;
            let last = truncated.min(end_index.saturating_sub(1));
            let deleted = states::load_raft_gc_index(&*self.engines.raft, region_id)?;
            if deleted < last {
                to_delete.push((region_id, deleted, last));
            }
        }
        if !to_delete.is_empty() {
            self.engines.kv.sync()?;
        }
        for &(region_id, mut deleted, last) in &to_delete {
            while deleted < last {
                let chunk_end = last.min(deleted + ENTRIES_PER_BATCH);
                let mut batch = WriteBatch::new();
                for index in deleted + 1..=chunk_end {
                    batch.delete(Cf::Raft, keys::raft_log_key(region_id, index));
                }
                batch.put(Cf::Raft, keys::raft_gc_key(region_id), states::encode_raft_gc_index(chunk_end));
                self.engines.raft.write(batch)?;
                deleted = chunk_end;
            }
        }
        Ok(to_delete.into_iter().map(|(region_id, _, last)| (region_id, last)).collect())
    }
}

impl Runnable for RaftLogGcRunner {
    type Task = RaftLogGcTask;

    /// The maximum number of tasks that are handled together, and share one sync of kvdb.
    const BATCH_MAX: usize = 256;

    fn run(&mut self, tasks: Vec<RaftLogGcTask>) {
        if self.fatal.is_stopped() {
            return;
        }
        let mut end_indexes = BTreeMap::new();
        for RaftLogGcTask { region_id, end_index } in tasks {
            let end = end_indexes.entry(region_id).or_default();
            *end = end_index.max(*end);
        }
        match self.delete_entries(&end_indexes) {
            Ok(last_deleted) => {
                for (region_id, index) in last_deleted {
                    self.observer.on_event(StoreEvent::LogCompacted { region_id, index });
                }
            }
            Err(error) => {
                let regions: Vec<RegionId> = end_indexes.into_keys().collect();
                self.fatal.stop(format!("cannot delete log entries of regions {regions:?}: {error}"));
            }
        }
    }
}
