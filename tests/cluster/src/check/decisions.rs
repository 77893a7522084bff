//! Tracks whether each committed write takes effect, where that is the store's decision.
//!
//! A write whose epoch is outdated, but whose keys are still in the region, may safely be executed or rejected.
//! All replicas must only decide alike, and the response must report that decision. The checker first assumes
//! the decision of the reference solution. It reverses the assumption if a response or a store's data shows the
//! other one, and from then on holds every store to it.

use std::collections::BTreeMap;

use proto::metapb::Region;
use raft::Index;

use super::ghost::ClusterHistory;
use super::history::DataKey;
use super::model::{Digest, written_digest};
use super::observe::{CommandId, stamped};

impl ClusterHistory {
    /// Adopts the decision that the response to the command `id` reports, if the decision was the store's.
    /// Returns whether that has reversed it.
    pub fn adopt_response(&mut self, id: CommandId, is_effective: bool) -> bool {
        self.optional_positions.get(&id).copied().is_some_and(|position| self.confirm(position, is_effective))
    }

    /// Adopts the decisions that explain why `key` has the digest `found` at `index` of a region. Changes
    /// nothing if no unconfirmed decisions explain it.
    pub fn adopt_value(&mut self, region_id: u64, index: Index, key: &DataKey, found: Option<Digest>) {
        for (position, is_effective) in
            self.find_reversals((region_id, index), key, found).unwrap_or_default()
        {
            self.confirm(position, is_effective);
        }
    }

    /// Does what [`ClusterHistory::adopt_value`] does for every key of `region` at which `found` differs from
    /// the model.
    pub fn adopt_data(&mut self, region: &Region, index: Index, found: &BTreeMap<DataKey, Digest>) {
        let Some(group) = self.regions.get(&region.id) else { return };
        for key in group.model.differing_keys(index, region, found) {
            self.adopt_value(region.id, index, &key, found.get(&key).copied());
        }
    }

    /// Searches the log backwards from `end`, and on through the logs of the region's ancestors, for the write
    /// that has given `key` the digest `found`. Returns the position and the opposite decision of each entry
    /// that contradicts this, or `None` if one of them cannot be reversed.
    fn find_reversals(
        &self,
        end: (u64, Index),
        key: &DataKey,
        found: Option<Digest>,
    ) -> Option<Vec<((u64, Index), bool)>> {
        let mut reversals = Vec::new();
        for (region_id, last) in std::iter::successors(Some(end), |(id, _)| self.regions[id].origin) {
            let group = &self.regions[&region_id];
            for entry in group.log().iter().rev().filter(|entry| entry.index <= last) {
                let Some(written) = entry.request.as_ref().and_then(|request| written_digest(request, key))
                else {
                    continue;
                };
                if group.model.digest_of(key, entry.index) == found {
                    return Some(reversals);
                }
                if entry.is_assumed && (entry.is_effective || written == found) {
                    reversals.push(((region_id, entry.index), !entry.is_effective));
                    if written == found {
                        return Some(reversals);
                    }
                } else if entry.is_effective {
                    return None;
                }
            }
        }
        found.is_none().then_some(reversals)
    }

    /// Fixes the decision on the entry at `position`, and returns whether it was the opposite one before.
    fn confirm(&mut self, position: (u64, Index), is_effective: bool) -> bool {
        let (region_id, index) = position;
        let Some(entry) = self.regions.get_mut(&region_id).and_then(|group| group.committed_entry_mut(index))
        else {
            return false;
        };
        entry.is_assumed = false;
        if std::mem::replace(&mut entry.is_effective, is_effective) == is_effective {
            return false;
        }
        match entry.request.as_ref().and_then(stamped) {
            Some(id) if is_effective => _ = self.applied_positions.insert(id, position),
            Some(id) => _ = self.applied_positions.remove(&id),
            None => {}
        }
        self.replay(region_id, index - 1);
        true
    }

    /// Computes the data of a region after the index `last_kept` again, and that of the regions split off
    /// since.
    fn replay(&mut self, region_id: u64, last_kept: Index) {
        let parts = self.regions.values().filter_map(|part| {
            let (_, index) = part.origin.filter(|&(parent, _)| parent == region_id)?;
            Some((index, part.region_at(part.base_index).clone()))
        });
        let parts: Vec<(Index, Region)> = parts.collect();
        let Some(group) = self.regions.get_mut(&region_id) else { return };
        for (part_id, model) in group.replay(last_kept, &parts) {
            let Some(part) = self.regions.get_mut(&part_id) else { continue };
            part.set_initial_data(model);
            let base = part.base_index;
            self.replay(part_id, base);
        }
    }
}
