//! The times of the latest heartbeats of stores and regions, from which the cluster's health is assessed.
//!
//! [`crate::liveness`] also tracks heartbeats, to decide when to move replicas off a dead store. Moving data
//! is expensive, so that module shifts the recorded times to give a silent store the benefit of the doubt. A
//! health report must show what really happened, so this module keeps the times unchanged.

use std::collections::BTreeMap;

use crate::regions::RegionInfo;

/// The interval between region heartbeats of a store that does not report its interval, in milliseconds.
const DEFAULT_INTERVAL_MS: u64 = 10_000;

/// The times of the latest heartbeats of stores and regions, on the scheduler's monotonic clock. They are
/// used to assess health, and are not persisted.
#[derive(Debug, Default)]
pub(crate) struct Evidence {
    /// The time from which heartbeats are expected: the start of the scheduler, or the cluster's bootstrap.
    pub(super) since_ms: u64,
    /// The time of each store's last heartbeat.
    pub(super) stores: BTreeMap<u64, u64>,
    pub(super) regions: BTreeMap<u64, RegionEvidence>,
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
        self.stores.entry(store_id).or_insert(now_ms);
        // Stores send no heartbeats while they wait for the first region.
        if !is_bootstrapped {
            self.since_ms = now_ms;
        }
    }

    /// Records a store heartbeat.
    pub(crate) fn on_store_heartbeat(&mut self, store_id: u64, now_ms: u64) {
        self.stores.insert(store_id, now_ms);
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
