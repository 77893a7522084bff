//! Disk space: whether a region fits on a store, and how much must leave a store that is short of space.
//!
//! Each store has a *reserve*, the disk space that it must keep free. The *margin* is one and a half times
//! the reserve. Using two thresholds keeps replicas from moving back and forth:
//!
//! - When a store's free space falls below the reserve, the scheduler moves replicas off the store. It moves
//!   enough of them to raise the free space to the margin.
//! - A store receives a replica only if its free space stays at or above the margin. For a repair, it is
//!   enough that the reserve stays free.

use std::collections::BTreeMap;

use proto::metapb::Peer;
use proto::pdpb::StoreStats;

use crate::plans::PendingLoads;
use crate::regions::RegionInfo;
use crate::view::{View, is_below_reserve};

/// The time in milliseconds within which a store is expected to free the disk space of replicas that have
/// moved off it.
const RECLAIM_MS: u64 = 120_000;

/// Returns whether a store would still have its disk reserve, the space that it must keep free, after
/// receiving a region of `bytes` bytes.
pub fn fits(view: View<'_>, plans: &PendingLoads, store_id: u64, bytes: u64) -> bool {
    view.stats.get(&store_id).is_none_or(|stats| leaves_free(stats, plans, bytes, stats.reserve_bytes))
}

/// Returns whether a store would still have one and a half times its disk reserve free after receiving a
/// region of `bytes` bytes.
pub fn fits_with_margin(view: View<'_>, plans: &PendingLoads, store_id: u64, bytes: u64) -> bool {
    view.stats.get(&store_id).is_none_or(|stats| leaves_free(stats, plans, bytes, reserve_with_margin(stats)))
}

/// Returns whether a store would still have `free_bytes` of free disk space after receiving a region of
/// `bytes` bytes and all regions that are already being copied to it. Each region's size counts twice,
/// because its snapshot file exists beside the installed data for a while.
fn leaves_free(stats: &StoreStats, plans: &PendingLoads, bytes: u64, free_bytes: u64) -> bool {
    let incoming = plans.incoming_bytes(stats.store_id).saturating_add(bytes).saturating_mul(2);
    // A store reports no capacity if it cannot measure its disk.
    stats.capacity == 0 || stats.available >= incoming.saturating_add(free_bytes)
}

fn reserve_with_margin(stats: &StoreStats) -> u64 {
    stats.reserve_bytes.saturating_add(stats.reserve_bytes / 2)
}

/// The stores whose free disk space is below the amount that they must keep free, by store id. This is not
/// persisted.
#[derive(Debug, Default)]
pub(crate) struct Shortages(BTreeMap<u64, Shortage>);

#[derive(Debug)]
struct Shortage {
    /// The time, on the scheduler's clock, from which replicas are moved off this store to free disk space.
    moves_from_ms: u64,
    /// The total size in bytes of the replicas that the scheduler has begun to move off this store in the
    /// current attempt to free disk space. The store reclaims their space only later, so the free space that
    /// it reports does not include these bytes yet.
    leaving_bytes: u64,
}

impl Shortages {
    /// Records which stores now have less free disk space than they must keep free (their reserve).
    pub fn update(&mut self, view: View<'_>) {
        let is_short = |id: &u64| view.is_connected(*id) && view.stats.get(id).is_some_and(is_below_reserve);
        self.0.retain(|id, _| is_short(id));
        for id in view.stats.keys().copied().filter(is_short) {
            let moves_from_ms = view.now_ms + view.settling_ms();
            let shortage = self.0.entry(id).or_insert(Shortage { moves_from_ms, leaving_bytes: 0 });
            if view.now_ms >= shortage.moves_from_ms + RECLAIM_MS {
                // The moves so far have not been enough.
                *shortage = Shortage { moves_from_ms: view.now_ms, leaving_bytes: 0 };
            }
        }
    }

    /// Returns a voter of the region that should move because its store is low on disk space. A store
    /// qualifies only if the replicas that are already leaving it will not free enough space.
    pub fn peer_to_move(&self, view: View<'_>, info: &RegionInfo) -> Option<Peer> {
        let must_free = |peer: &&Peer| {
            let known = self.0.get(&peer.store_id).zip(view.stats.get(&peer.store_id));
            known.is_some_and(|(shortage, stats)| {
                let expected_bytes = stats.available.saturating_add(shortage.leaving_bytes);
                is_below_reserve(stats)
                    && view.now_ms >= shortage.moves_from_ms
                    && expected_bytes < reserve_with_margin(stats)
            })
        };
        info.region.peers.iter().filter(|peer| !peer.is_learner()).find(must_free).copied()
    }

    /// Records that a replica of `bytes` bytes has begun to move away from a store.
    pub fn on_move(&mut self, store_id: u64, bytes: u64) {
        if let Some(shortage) = self.0.get_mut(&store_id) {
            shortage.leaving_bytes = shortage.leaving_bytes.saturating_add(bytes);
        }
    }
}
