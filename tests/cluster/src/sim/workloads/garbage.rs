//! Runs the real MVCC garbage collection (GC) in simulated clusters.
//!
//! From time to time, a client advances the GC safe point, the timestamp below which old versions may be
//! deleted. The stores learn of the new value at different times, so it is not safe to use it at once. When a
//! store learns of a new safe point, it therefore deletes versions only up to the previous one. That one has
//! had time to reach all stores.

use harness::simulation::Wrong;
use kv::client::{Link, resolve_locks};
use kv::txn::time;
use raft::Role;
use verdict::TxnAct;

use super::link::SimLink;
use crate::sim::World;
use crate::sim::world::event::TxnClientEvent;

/// The maximum time until a store learns of a new safe point, in microseconds.
const PROPAGATION_US_MAX: u64 = 5_000;
/// The minimum interval between two advances of the GC safe point, in microseconds. It is longer than the
/// time that a new safe point needs to reach every store (`PROPAGATION_US_MAX`). So all stores learn of one
/// safe point before the next is set.
const ADVANCE_INTERVAL_US_MIN: u64 = 12_000;

/// The GC safe point of a cluster.
#[derive(Clone, Copy, Default)]
pub struct SafePoint {
    /// The current safe point.
    pub current: u64,
    /// The previous safe point.
    previous: u64,
    /// The virtual time at which the safe point last advanced.
    advanced_at_us: u64,
}

/// Acts as the client that drives garbage collection. It resolves the locks of transactions that started more
/// than `txn_plan.ttl_ms` milliseconds ago. Then it advances the GC safe point to a timestamp before which all
/// transactions have ended.
pub async fn run(mut link: SimLink, txn_plan: TxnAct) {
    let Ok(now) = link.timestamp().await else { return };
    let target_ts = time::at_ms(time::physical_ms(now).saturating_sub(txn_plan.ttl_ms));
    if let Ok(safe_point) = resolve_locks(&mut link, target_ts).await {
        link.advance_safe_point(safe_point).await;
    }
}

impl World<'_> {
    /// Advances the GC safe point to `safe_point`, and schedules its delivery to every store. `txn_client` is
    /// the index of the transaction client that requested the advance.
    ///
    /// Does nothing if `safe_point` is not above the current safe point, or if the last advance was less than
    /// `ADVANCE_INTERVAL_US_MIN` microseconds ago.
    pub fn advance_safe_point(&mut self, txn_client: usize, safe_point: u64) {
        let old = self.txn_clients.safe_point;
        if safe_point <= old.current
            || (old.current > 0 && self.now < old.advanced_at_us + ADVANCE_INTERVAL_US_MIN)
        {
            return;
        }
        self.txn_clients.safe_point =
            SafePoint { current: safe_point, previous: old.current, advanced_at_us: self.now };
        for store in 0..self.stores.len() {
            let delay_us = 1 + self.txn_client_random_below(txn_client, PROPAGATION_US_MAX);
            self.schedule_txn_event(txn_client, delay_us, TxnClientEvent::SafePoint { store });
        }
    }

    /// Delivers the cluster's latest GC safe point to the store with index `store`, if that store is running.
    /// In each region that the store leads, it then deletes old versions up to the previous safe point.
    pub fn on_safe_point(&mut self, store: usize) -> Result<(), Wrong> {
        let SafePoint { current, previous, .. } = self.txn_clients.safe_point;
        let mut leaders = self.peer_statuses(store);
        leaders.retain(|peer| peer.raft.role == Role::Leader && previous > 0);
        self.run_at_store(store, "runs garbage collection", |process| {
            process.service.set_safe_point(current);
            for peer in &leaders {
                // A failed collection is repeated at the next safe point.
                process.service.collect_garbage(peer, previous, Box::new(|_| {}));
            }
        })
    }
}
