//! Checks that a run leaks no log entries on disk.

use std::collections::BTreeMap;

use harness::rule::Violation;
use harness::simulation::Wrong;
use kv::engine::Cf;
use kv::raftstore::meta::{keys, states};

use crate::sim::World;
use crate::sim::world::laws;

impl World<'_> {
    /// Checks that no store's disk still holds log entries that the store has recorded as deleted. This must
    /// hold even after power losses.
    pub fn check_compacted_entries_deleted(&self) -> Result<(), Wrong> {
        for store in &self.stores {
            let Some(machine) = &store.machine else { continue };
            let image = machine.raft.image();
            let mut remaining: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
            for (region, index) in image.pairs(Cf::Raft).filter_map(|(key, _)| keys::decode_raft_log_key(key))
            {
                remaining.entry(region).or_default().push(index);
            }
            for (region, indexes) in remaining {
                let deleted = states::load_raft_gc_index(&image, region).unwrap_or(0);
                let checker = &self.lock_shared().checker;
                // Only a unit test requires the deletion of entries after the end of the log (rule S23).
                let is_leftover = |index: u64| checker.is_leftover_entry(store.id, region, index);
                let remaining_count =
                    indexes.iter().filter(|&&index| index <= deleted && !is_leftover(index)).count();
                if remaining_count == 0 {
                    continue;
                }
                let node = store.id;
                let seen = format!(
                    "n{node} records that it has deleted the log of region {region} up to index {deleted}, \
                     but still holds {remaining_count} of those entries"
                );
                return Err(Violation { rule: &laws::CLEAN, node, seen }.into());
            }
        }
        Ok(())
    }
}
