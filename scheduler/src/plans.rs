//! What stores will bear once all operators that are under way have ended.
//!
//! Decisions rest on this, and not on what is so now: otherwise everything would move to the store that is empty at this moment.

use std::collections::BTreeMap;

use crate::loads::weight;
use crate::operator::{Kind, Operator};
use crate::view::View;

/// One store's share.
#[derive(Clone, Copy, Debug, Default)]
struct Plan {
    weight: i64,
    leaders: i64,
    /// Regions that come, or go, for the balance.
    moves: usize,
    /// Regions that come as replicas are missing.
    repairs: usize,
}

/// What all stores will bear.
#[derive(Debug)]
pub struct Plans {
    stores: BTreeMap<u64, Plan>,
    transfers: usize,
}

impl Plans {
    /// What `operators` will have made of what `view` shows.
    pub fn new<'a>(view: View<'_>, operators: impl Iterator<Item = &'a Operator>) -> Plans {
        let plan = |id: &u64| {
            let load = view.load(*id);
            (*id, Plan { weight: load.weight as i64, leaders: load.leaders.len() as i64, ..Plan::default() })
        };
        let mut plans = Plans { stores: view.stores.keys().map(plan).collect(), transfers: 0 };
        for operator in operators {
            plans.add(view, operator);
        }
        plans
    }

    fn add(&mut self, view: View<'_>, operator: &Operator) {
        let Some(info) = view.regions.get(operator.region_id) else { return };
        for (store_id, comes) in operator.moves() {
            let plan = self.stores.entry(store_id).or_default();
            match operator.kind {
                Kind::Replica => plan.repairs += usize::from(comes),
                Kind::BalanceRegion | Kind::BalanceLeader | Kind::Scatter => plan.moves += 1,
            }
            if comes != info.has_peer_on(store_id) {
                plan.weight += if comes { weight(info) as i64 } else { -(weight(info) as i64) };
            }
        }
        for store_id in operator.leads() {
            self.transfers += 1;
            self.stores.entry(store_id).or_default().leaders += 1;
            if let Some(leader) = info.leader {
                self.stores.entry(leader.store_id).or_default().leaders -= 1;
            }
        }
    }

    /// Weight of the regions of a store.
    pub fn weight(&self, store_id: u64) -> i64 {
        self.of(store_id).weight
    }

    /// How many regions a store leads.
    pub fn leaders(&self, store_id: u64) -> i64 {
        self.of(store_id).leaders
    }

    /// Regions that come to a store, or leave it, for the balance.
    pub fn moves(&self, store_id: u64) -> usize {
        self.of(store_id).moves
    }

    /// Regions that come to a store as replicas are missing.
    pub fn repairs(&self, store_id: u64) -> usize {
        self.of(store_id).repairs
    }

    /// Leaders that change, in the whole cluster.
    pub fn transfers(&self) -> usize {
        self.transfers
    }

    fn of(&self, store_id: u64) -> Plan {
        self.stores.get(&store_id).copied().unwrap_or_default()
    }
}
