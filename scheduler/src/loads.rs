//! The load of each store: its regions, leaders and bytes. It is updated incrementally whenever a region
//! changes.

use std::collections::{BTreeMap, BTreeSet};

use proto::metapb::{Peer, Region};

/// The size in bytes that the balancer assumes for any smaller region. It makes the balancer spread small
/// regions by their number.
const REGION_BYTES_MIN: u64 = 1 << 20;

/// The load of one store.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Load {
    /// The ids of the regions that have a peer on the store.
    pub regions: BTreeSet<u64>,
    /// The ids of the regions whose leader is on the store.
    pub leaders: BTreeSet<u64>,
    /// The total size of the store's regions in bytes, where each region counts as at least 1 MiB.
    pub weight: u64,
}

/// The loads of all stores, by store id.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Loads(BTreeMap<u64, Load>);

/// Returns the weight that a region of `bytes` bytes adds to each store that has one of its peers.
pub(crate) fn weight_of_size(bytes: u64) -> u64 {
    bytes.max(REGION_BYTES_MIN)
}

impl Loads {
    /// Adds a region of `bytes` bytes to the loads of its stores.
    pub fn add_region(&mut self, region: &Region, leader: Option<Peer>, bytes: u64) {
        for peer in &region.peers {
            let load = self.0.entry(peer.store_id).or_default();
            load.regions.insert(region.id);
            load.weight += weight_of_size(bytes);
        }
        if let Some(leader) = leader {
            self.0.entry(leader.store_id).or_default().leaders.insert(region.id);
        }
    }

    /// Undoes [`Loads::add_region`], before the region is deleted or updated.
    pub fn remove_region(&mut self, region: &Region, leader: Option<Peer>, bytes: u64) {
        for peer in &region.peers {
            if let Some(load) = self.0.get_mut(&peer.store_id) {
                load.regions.remove(&region.id);
                load.weight -= weight_of_size(bytes);
            }
        }
        if let Some(load) = leader.and_then(|leader| self.0.get_mut(&leader.store_id)) {
            load.leaders.remove(&region.id);
        }
    }

    /// Returns the number of regions whose leader is known.
    pub fn leader_count(&self) -> usize {
        self.0.values().map(|load| load.leaders.len()).sum()
    }

    /// Returns the load of a store. The load is empty if no known region has a peer there.
    pub fn of(&self, store_id: u64) -> &Load {
        static NOTHING: Load = Load { regions: BTreeSet::new(), leaders: BTreeSet::new(), weight: 0 };
        self.0.get(&store_id).unwrap_or(&NOTHING)
    }
}
