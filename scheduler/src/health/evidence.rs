//! The times of the latest heartbeats of stores and regions, from which the cluster's health is assessed.
//!
//! [`crate::liveness`] also tracks heartbeats, to decide when to move replicas off a dead store. Moving data
//! is expensive, so that module shifts the recorded times to give a silent store the benefit of the doubt. A
//! health report must show what really happened, so this module keeps the times unchanged.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use proto::metapb::Peer;

use crate::regions::RegionInfo;

/// The interval between region heartbeats of a store that does not report its interval, in milliseconds.
const DEFAULT_INTERVAL_MS: u64 = 10_000;
/// The default interval between store heartbeats, in milliseconds.
pub(super) const STORE_INTERVAL_MS: u64 = 2000;
/// The maximum number of outages that are remembered for each store.
const OUTAGES_MAX: usize = 32;
/// The maximum number of stores of other clusters that are remembered.
const FOREIGN_STORES_MAX: usize = 100;

/// The times of the latest heartbeats of stores and regions, on the scheduler's monotonic clock. They are
/// used to assess health, and are not persisted.
#[derive(Debug, Default)]
pub(crate) struct Evidence {
    /// The time from which heartbeats are expected: the start of the scheduler, or the cluster's bootstrap.
    pub(super) since_ms: u64,
    /// The time of each store's last heartbeat.
    pub(super) stores: BTreeMap<u64, u64>,
    /// The latest periods in which each store was restarted or missed heartbeats, the oldest first.
    pub(super) outages: BTreeMap<u64, VecDeque<Range<u64>>>,
    pub(super) regions: BTreeMap<u64, RegionEvidence>,
    /// The time of the last report of each store of another cluster, by cluster id and store id.
    pub(super) foreign_stores: BTreeMap<(u64, u64), u64>,
    /// The latest period in which the scheduler itself was stalled, and may have missed heartbeats.
    pub(super) stall_ms: Range<u64>,
    /// The ids of the peers that a consistency check has halted, by store id.
    pub(crate) halted_peers: BTreeMap<u64, Vec<u64>>,
}

/// The timing of one region's heartbeats: when the next is due, when the region last split, and since when
/// peers have been waiting for their data.
#[derive(Debug, Default)]
pub(super) struct RegionEvidence {
    /// The time at which the leader's next heartbeat is due.
    pub(super) due_ms: u64,
    /// The region's `version`, which a split raises.
    version: u64,
    /// The time of the first heartbeat that carried the region's current epoch `version`, which a split
    /// raises.
    pub(super) version_ms: u64,
    /// The id of each peer that is waiting for the region's data, and the time since which it has been
    /// waiting.
    pub(super) pending: Vec<(u64, u64)>,
}

impl Evidence {
    /// Records the registration of a store. Only its first registration counts as a heartbeat, so that a
    /// store that keeps crashing during start-up and registering again counts as down.
    pub(crate) fn on_registration(&mut self, store_id: u64, is_bootstrapped: bool, now_ms: u64) {
        // A store registers each time that it starts.
        if is_bootstrapped {
            self.record_outage(store_id, now_ms);
        }
        self.stores.entry(store_id).or_insert(now_ms);
        // Stores send no heartbeats while they wait for the first region.
        if !is_bootstrapped {
            self.since_ms = now_ms;
        }
    }

    /// Records a store heartbeat.
    pub(crate) fn on_store_heartbeat(&mut self, store_id: u64, now_ms: u64) {
        if now_ms > self.stores.get(&store_id).unwrap_or(&0) + 2 * STORE_INTERVAL_MS {
            self.record_outage(store_id, now_ms);
        }
        self.stores.insert(store_id, now_ms);
    }

    /// Records a stall of the scheduler. It continues the previous one unless the stores had time to report
    /// in between.
    pub(crate) fn on_stall(&mut self, period_ms: Range<u64>) {
        if period_ms.start > self.stall_ms.end + 2 * STORE_INTERVAL_MS {
            self.stall_ms.start = period_ms.start;
        }
        self.stall_ms.end = period_ms.end;
    }

    pub(super) fn is_halted(&self, peer: &Peer) -> bool {
        self.halted_peers.get(&peer.store_id).is_some_and(|ids| ids.contains(&peer.id))
    }

    /// Records that the store was out of service from its last heartbeat until `now_ms`.
    fn record_outage(&mut self, store_id: u64, now_ms: u64) {
        let start = self.stores.get(&store_id).copied().unwrap_or_default();
        let outages = self.outages.entry(store_id).or_default();
        outages.retain(|outage| outage.start != start);
        outages.push_back(start..now_ms);
        if outages.len() > OUTAGES_MAX {
            outages.pop_front();
        }
    }

    /// Records that a report was rejected because its store belongs to the cluster `cluster_id`.
    pub(crate) fn on_foreign_report(&mut self, cluster_id: u64, store_id: u64, now_ms: u64) {
        self.foreign_stores.insert((cluster_id, store_id), now_ms);
        if self.foreign_stores.len() > FOREIGN_STORES_MAX {
            let oldest = self.foreign_stores.iter().min_by_key(|(_, at_ms)| **at_ms).map(|(ids, _)| *ids);
            self.foreign_stores.retain(|ids, _| Some(*ids) != oldest);
        }
    }

    /// Records an accepted region heartbeat. The next one is due in `interval_ms` milliseconds.
    pub(crate) fn on_region_heartbeat(&mut self, info: &RegionInfo, interval_ms: u64, now_ms: u64) {
        let known = self.regions.entry(info.region.id).or_default();
        known.due_ms =
            now_ms.saturating_add(if interval_ms == 0 { DEFAULT_INTERVAL_MS } else { interval_ms });
        let version = info.region.region_epoch.unwrap_or_default().version;
        if known.version != version {
            (known.version, known.version_ms) = (version, now_ms);
        }
        let since = |id: u64| known.pending.iter().copied().find(|(peer_id, _)| *peer_id == id);
        let pending = info.region.peers.iter().filter(|peer| info.pending.contains(&peer.id));
        known.pending = pending.map(|peer| since(peer.id).unwrap_or((peer.id, now_ms))).collect();
    }

    /// Deletes the recorded heartbeat times of the given regions. Call it when the scheduler removes those
    /// regions from its map of the cluster's regions.
    pub(crate) fn forget_regions(&mut self, region_ids: &[u64]) {
        for id in region_ids {
            self.regions.remove(id);
        }
    }
}
