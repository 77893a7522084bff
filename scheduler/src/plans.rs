//! Predicts the load that each store will have once all running operators have finished. An operator is the
//! scheduler's plan for changing one region's replicas or leader.
//!
//! The scheduler chooses stores by this predicted load. If it used the current load, it would move every
//! region to the store that is emptiest at the moment.

use std::collections::BTreeMap;

use crate::loads::weight_of_size;
use crate::operator::{Kind, Operator};
use crate::regions::RegionInfo;
use crate::view::View;

/// Returns the weight that a region adds to each store that has one of its peers: its size, and at least 1
/// MiB.
pub fn weight(info: &RegionInfo) -> u64 {
    weight_of_size(info.bytes)
}

/// The load that one store will have once all replica moves and leader transfers in progress have finished.
#[derive(Clone, Copy, Debug, Default)]
struct PendingLoad {
    weight: i64,
    leaders: i64,
    /// The number of replicas that the balancer is moving to or from the store.
    moves: usize,
    /// The number of replicas that repairs are adding to the store.
    repairs: usize,
    /// The total size in bytes of the replicas that are being copied to the store.
    incoming_bytes: u64,
}

/// The load that each store will have once all replica moves and leader transfers in progress have finished.
#[derive(Debug)]
pub struct PendingLoads {
    stores: BTreeMap<u64, PendingLoad>,
    transfers: usize,
}

impl PendingLoads {
    /// Computes the loads that result from applying `operators` to the cluster in `view`.
    pub fn new<'a>(view: View<'_>, operators: impl Iterator<Item = &'a Operator>) -> PendingLoads {
        let plan = |id: &u64| {
            let load = view.load(*id);
            (
                *id,
                PendingLoad {
                    weight: load.weight as i64,
                    leaders: load.leaders.len() as i64,
                    ..PendingLoad::default()
                },
            )
        };
        let mut plans = PendingLoads { stores: view.stores.keys().map(plan).collect(), transfers: 0 };
        for operator in operators {
            plans.add(view, operator);
        }
        plans
    }

    fn add(&mut self, view: View<'_>, operator: &Operator) {
        let Some(info) = view.regions.get(operator.region_id) else { return };
        for (store_id, is_added) in operator.moves() {
            let plan = self.stores.entry(store_id).or_default();
            match operator.kind {
                Kind::Replica => plan.repairs += usize::from(is_added),
                Kind::BalanceRegion | Kind::BalanceLeader | Kind::Scatter => plan.moves += 1,
            }
            plan.incoming_bytes += if is_added { info.bytes } else { 0 };
            if is_added != info.has_peer_on(store_id) {
                plan.weight += if is_added { weight(info) as i64 } else { -(weight(info) as i64) };
            }
        }
        for store_id in operator.transfer_targets() {
            self.transfers += 1;
            self.stores.entry(store_id).or_default().leaders += 1;
            if let Some(leader) = info.leader {
                self.stores.entry(leader.store_id).or_default().leaders -= 1;
            }
        }
    }

    /// Returns the total size, in bytes, of the regions that a store will hold once all running operators
    /// have finished. Each region counts as at least 1 MiB.
    pub fn weight(&self, store_id: u64) -> i64 {
        self.of(store_id).weight
    }

    /// Returns the number of region leaders that a store will have once all replica moves and leader
    /// transfers in progress have finished.
    pub fn leaders(&self, store_id: u64) -> i64 {
        self.of(store_id).leaders
    }

    /// Returns the number of replicas that balancing or scattering is moving to or from a store.
    pub fn moves(&self, store_id: u64) -> usize {
        self.of(store_id).moves
    }

    /// Returns the number of replicas that the scheduler is currently adding to a store in order to replace
    /// lost or missing replicas, or to relieve a store that is short of disk space. Moves that only balance
    /// load are not counted.
    pub fn repairs(&self, store_id: u64) -> usize {
        self.of(store_id).repairs
    }

    /// Returns the total size in bytes of the replicas that are being copied to a store.
    pub fn incoming_bytes(&self, store_id: u64) -> u64 {
        self.of(store_id).incoming_bytes
    }

    /// Returns the number of pending leader transfers in the whole cluster.
    pub fn transfers(&self) -> usize {
        self.transfers
    }

    fn of(&self, store_id: u64) -> PendingLoad {
        self.stores.get(&store_id).copied().unwrap_or_default()
    }
}
