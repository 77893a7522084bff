//! What a run leaves on the disks that nobody will ever look for.

use std::collections::BTreeMap;

use harness::rule::Violation;
use kv::engine::Cf;
use kv::raftstore::meta::{keys, states};

use crate::sim::World;
use crate::sim::world::laws;
use crate::sim::world::stop::Stop;

impl World<'_> {
    /// Entries up to the deleted index are gone, wherever the power was cut in between.
    pub fn check_leftovers(&self) -> Result<(), Stop> {
        for store in &self.stores {
            let Some(machine) = &store.machine else { continue };
            let image = machine.raft.image();
            let mut left: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
            for (region, index) in image.pairs(Cf::Raft).filter_map(|(key, _)| keys::decode_raft_log_key(key))
            {
                left.entry(region).or_default().push(index);
            }
            for (region, indexes) in left {
                let deleted = states::load_raft_gc_index(&image, region).unwrap_or(0);
                let left = indexes.iter().filter(|index| **index <= deleted).count();
                if left == 0 {
                    continue;
                }
                let node = store.id;
                let seen = format!(
                    "n{node} says that it has deleted the log of region {region} up to {deleted}, and still holds {left} entries of that"
                );
                return Err(Violation { rule: &laws::CLEAN, node, seen }.into());
            }
        }
        Ok(())
    }
}
