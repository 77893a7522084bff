//! A read-only view of the cluster, on which all placement decisions are based.

use std::collections::BTreeMap;

use proto::disk_usage::DiskUsage;
use proto::metapb::{Store, StoreState};
use proto::pdpb::StoreStats;

use crate::liveness::Liveness;
use crate::loads::Load;
use crate::options::Options;
use crate::regions::Regions;

/// The state of the cluster at one moment.
#[derive(Clone, Copy)]
pub struct View<'a> {
    /// The registered stores, by id.
    pub stores: &'a BTreeMap<u64, Store>,
    /// The statistics from each store's last heartbeat, by store id.
    pub stats: &'a BTreeMap<u64, StoreStats>,
    /// The time of each store's last heartbeat.
    pub liveness: &'a Liveness,
    /// The known regions.
    pub regions: &'a Regions,
    /// The number of peers that each region should have.
    pub replicas: usize,
    /// The placement options.
    pub options: &'a Options,
    /// The current time on the scheduler's monotonic clock, in milliseconds.
    pub now_ms: u64,
}

/// A store with less than `1 / SPACE_SHARE` of its disk free receives no more regions.
const SPACE_SHARE: u64 = 20;
/// The percentage of regions whose leader must be known before any region moves.
const KNOWN_LEADERS_PERCENT: usize = 80;

impl View<'_> {
    /// Returns the current load of a store.
    pub fn load(&self, store_id: u64) -> &Load {
        self.regions.loads().of(store_id)
    }

    /// Returns whether a store may keep its replicas: it is not being decommissioned, and has sent a
    /// heartbeat within `down_ms`.
    pub fn is_alive(&self, store_id: u64) -> bool {
        self.is_up(store_id) && self.liveness.silent_ms(store_id, self.now_ms) < self.options.down_ms
    }

    /// Returns whether a store has sent a heartbeat within `disconnected_ms`, and is not shutting down. It
    /// does not matter whether the store is being decommissioned.
    pub fn is_connected(&self, store_id: u64) -> bool {
        self.stats.get(&store_id).is_none_or(|stats| !stats.is_stopping)
            && self.liveness.silent_ms(store_id, self.now_ms) < self.options.disconnected_ms
    }

    /// Returns whether a store is fully usable: it sends heartbeats, is neither shutting down nor being
    /// decommissioned, and has at least the free disk space that it must keep (its reserve).
    pub fn is_working(&self, store_id: u64) -> bool {
        let has_space = !self.stats.get(&store_id).is_some_and(is_below_reserve);
        has_space && self.is_up(store_id) && self.is_connected(store_id)
    }

    /// Returns whether a store may receive a leader: it is working ([`View::is_working`]), is not busy, and
    /// has not just been restarted.
    pub fn accepts_leaders(&self, store_id: u64) -> bool {
        let keeps_up = self.stats.get(&store_id).is_none_or(|stats| !stats.is_busy);
        let is_settled = !self.liveness.has_restarted(store_id, self.now_ms, self.settling_ms());
        keeps_up && is_settled && self.is_working(store_id)
    }

    /// Returns the time, in milliseconds, for which the scheduler waits before it reacts to a change in a
    /// store. A restarted store receives no leaders or replicas for this long, because it may restart again.
    /// A store must also be short of disk space for this long before replicas move off it.
    pub fn settling_ms(&self) -> u64 {
        self.options.disconnected_ms / 2
    }

    /// Returns whether a store may receive a new replica. The store must have free disk space, and must pass
    /// `accepts_leaders`: it is working, is not busy, and has not just been restarted.
    pub fn accepts_regions(&self, store_id: u64) -> bool {
        self.has_free_space(store_id) && self.accepts_leaders(store_id)
    }

    /// Returns whether a store has at least 5 % of its disk free, and at least the space that it must keep
    /// free (its reserve). A store that has sent no statistics counts as having space.
    pub fn has_free_space(&self, store_id: u64) -> bool {
        let has_free_space =
            |stats: &StoreStats| stats.available >= stats.capacity / SPACE_SHARE && !is_below_reserve(stats);
        self.stats.get(&store_id).is_none_or(has_free_space)
    }

    /// Returns whether the scheduler has learned enough since its start to move regions: it knows the leaders
    /// of 80 % of the regions, or `warm_up_ms` has passed.
    pub fn is_warmed_up(&self) -> bool {
        let (led, all) = (self.regions.loads().leader_count(), self.regions.len());
        100 * led >= KNOWN_LEADERS_PERCENT * all || self.now_ms >= self.options.warm_up_ms
    }

    fn is_up(&self, store_id: u64) -> bool {
        self.stores.get(&store_id).is_some_and(|store| store.state() == StoreState::Up)
    }
}

/// Returns whether a store reports less free disk space than it must keep free (its reserve). Its peers then
/// cannot lead, and do not count towards the quorum for writes.
pub fn is_below_reserve(stats: &StoreStats) -> bool {
    stats.disk_usage() != DiskUsage::Normal
}
