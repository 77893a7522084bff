//! Deletes a peer's log and persisted states, and data that is no longer in its region.

use bytes::Bytes;
use proto::eraftpb::HardState;
use proto::metapb::Region;
use proto::raft_serverpb::RaftLocalState;

use super::{PeerStorage, RoundWrites};
use crate::engine::{Cf, Engines, Read, WriteBatch};
use crate::raftstore::meta::region::ranges_overlap;
use crate::raftstore::meta::{keys, states};
use crate::raftstore::task::RegionTask;
use crate::raftstore::{RegionId, Result};

/// Adds deletions for all of a region's metadata and log entries to the round's writes. It deletes:
///
/// - In kvdb: every state of the peer, including any that an unfinished snapshot installation has left.
/// - In raftdb: everything that is stored for the region, including compacted entries that are still on disk.
///
/// User data is not deleted. The caller may then add new states, for a tombstone or a snapshot.
///
/// # Crash
///
/// kvdb is written and synced before raftdb. From then on, kvdb shows that the peer is destroyed or is
/// installing a snapshot. If the power fails before the log is deleted, the next startup sees this in kvdb
/// and deletes the log. In the opposite order, the states in kvdb could refer to a log that no longer exists.
///
/// # Errors
/// Fails if the engine cannot be read.
pub fn clear_meta(engines: &Engines, region_id: RegionId, writes: &mut RoundWrites) -> Result<()> {
    writes.kv.delete(Cf::Raft, keys::region_state_key(region_id));
    writes.kv.delete(Cf::Raft, keys::apply_state_key(region_id));
    writes.kv.delete(Cf::Raft, keys::snapshot_raft_state_key(region_id));
    clear_log(&*engines.raft, region_id, &mut writes.raft)?;
    writes.raft.delete(Cf::Raft, keys::raft_state_key(region_id));
    writes.raft.delete(Cf::Raft, keys::raft_gc_key(region_id));
    Ok(())
}

/// Adds the deletion of a destroyed peer's log and states to `writes`. Unlike [`clear_meta`], it keeps the
/// Raft term and vote.
///
/// The term and vote are stored per region, so they may belong to a newer peer of the same region. For
/// example:
///
/// 1. A message creates a new peer of the region on this store, and the new peer votes.
/// 2. The store restarts. It loads the old peer, whose region state is still on disk.
/// 3. The old peer is destroyed. This must not erase the new peer's vote.
///
/// # Errors
/// Fails if the engine cannot be read.
pub fn clear_ended(engines: &Engines, region_id: RegionId, writes: &mut RoundWrites) -> Result<()> {
    let state = states::load_raft_state(&*engines.raft, region_id)?;
    clear_meta(engines, region_id, writes)?;
    if let Some(persisted) = state.and_then(|state| state.hard_state) {
        let hard_state = Some(HardState { commit: 0, ..persisted });
        let kept = RaftLocalState { hard_state, last_index: 0 };
        writes.raft.put_msg(Cf::Raft, keys::raft_state_key(region_id), &kept);
    }
    Ok(())
}

/// Adds deletions for all of a region's log entries to a raftdb batch: those after the last index that log GC
/// has deleted, up to the end of the log. The keys are computed, because a scan would have to skip over every
/// previously deleted key.
pub(super) fn clear_log(raftdb: &dyn Read, region_id: RegionId, raft: &mut WriteBatch) -> Result<()> {
    let deleted = states::load_raft_gc_index(raftdb, region_id)?;
    let last_index = states::load_raft_state(raftdb, region_id)?.map_or(0, |state| state.last_index);
    for index in deleted + 1..=last_index {
        raft.delete(Cf::Raft, keys::raft_log_key(region_id, index));
    }
    Ok(())
}

impl PeerStorage {
    /// Clears the entry cache, and adds deletions for the log and the metadata of this peer's region to
    /// `writes` ([`clear_meta`]).
    ///
    /// # Errors
    /// Fails if the engine cannot be read.
    pub fn clear_meta(&mut self, writes: &mut RoundWrites) -> Result<()> {
        self.cache.clear();
        clear_meta(&self.engines, self.region_id(), writes)
    }

    /// Schedules the deletion of the data that is in the current region but not in `new_region`. If a crash
    /// loses the task, the next startup deletes that data, because it belongs to no region.
    pub fn clear_extra_data(&self, new_region: &Region) {
        for (start_key, end_key) in extra_ranges(&self.region, new_region) {
            self.schedule(RegionTask::Destroy { region_id: self.region_id(), start_key, end_key });
        }
    }

    /// Sends a task to the worker that installs snapshots and deletes key ranges.
    ///
    /// If the store is shutting down, the task is logged and dropped. That is safe, because the store does
    /// the same work at its next startup.
    pub fn schedule(&self, task: RegionTask) {
        if let Err(stopped) = self.region_scheduler.schedule(task) {
            log::info!(
                "{} drops the background task {:?}, because the store is stopping",
                self.tag,
                stopped.0
            );
        }
    }
}

/// Returns the parts of the range of `old` that are outside the range of `new`. There is at most one on each
/// side.
fn extra_ranges(old: &Region, new: &Region) -> Vec<(Bytes, Bytes)> {
    if !ranges_overlap(old, new) {
        return vec![(old.start_key.clone(), old.end_key.clone())];
    }
    let mut ranges = Vec::new();
    if old.start_key < new.start_key {
        ranges.push((old.start_key.clone(), new.start_key.clone()));
    }
    if !new.end_key.is_empty() && (old.end_key.is_empty() || new.end_key < old.end_key) {
        ranges.push((new.end_key.clone(), old.end_key.clone()));
    }
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;

    fn region(start: &str, end: &str) -> Region {
        let key = |text: &str| Bytes::copy_from_slice(text.as_bytes());
        Region { start_key: key(start), end_key: key(end), ..Region::default() }
    }

    fn extra(old: (&str, &str), new: (&str, &str)) -> Vec<(String, String)> {
        let text = |key: Bytes| String::from_utf8(key.to_vec()).unwrap();
        let ranges = extra_ranges(&region(old.0, old.1), &region(new.0, new.1));
        ranges.into_iter().map(|(start, end)| (text(start), text(end))).collect()
    }

    #[test]
    fn extra_ranges_are_the_parts_of_the_old_range_outside_the_new_one() {
        let pair = |start: &str, end: &str| (start.to_owned(), end.to_owned());
        assert_eq!(extra(("a", "z"), ("a", "z")), []);
        assert_eq!(extra(("a", "z"), ("a", "m")), [pair("m", "z")]);
        assert_eq!(extra(("a", "z"), ("m", "z")), [pair("a", "m")]);
        assert_eq!(extra(("", ""), ("f", "m")), [pair("", "f"), pair("m", "")]);
        assert_eq!(extra(("f", "m"), ("", "")), []);
        assert_eq!(extra(("a", "f"), ("m", "z")), [pair("a", "f")], "ranges without a common key");
        assert_eq!(extra(("m", ""), ("a", "f")), [pair("m", "")]);
    }
}
