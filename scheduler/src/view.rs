//! A read-only view of the cluster, on which all placement decisions are based.

use std::collections::BTreeMap;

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
const HEARD_PERCENT: usize = 80;

impl View<'_> {
    /// Returns the current load of a store.
    pub fn load(&self, store_id: u64) -> &Load {
        self.regions.loads().of(store_id)
    }

    /// Returns whether a store may keep its replicas: it is not being decommissioned, and has sent a
    /// heartbeat within `down_ms`.
    pub fn is_alive(&self, store_id: u64) -> bool {
        self.is_heard(store_id, self.options.down_ms)
    }

    /// Returns whether a store may receive a leader: it is not being decommissioned, is not busy, and has
    /// sent a heartbeat within `disconnected_ms`.
    pub fn takes_leaders(&self, store_id: u64) -> bool {
        let keeps_up = self.stats.get(&store_id).is_none_or(|stats| !stats.is_busy);
        keeps_up && self.is_heard(store_id, self.options.disconnected_ms)
    }

    /// Returns whether a store may receive a replica: it may receive a leader, and it has free disk space.
    pub fn takes_regions(&self, store_id: u64) -> bool {
        self.has_room(store_id) && self.takes_leaders(store_id)
    }

    /// Returns whether at least 5 % of a store's disk is free. A store that has sent no statistics counts as
    /// having space.
    pub fn has_room(&self, store_id: u64) -> bool {
        let has_room = |stats: &StoreStats| stats.available >= stats.capacity / SPACE_SHARE;
        self.stats.get(&store_id).is_none_or(has_room)
    }

    /// Returns whether regions may move: either 80 % of them have a known leader, or the warm-up time has
    /// passed.
    pub fn is_warm(&self) -> bool {
        let (led, all) = (self.regions.loads().led(), self.regions.len());
        100 * led >= HEARD_PERCENT * all || self.now_ms >= self.options.warm_up_ms
    }

    fn is_heard(&self, store_id: u64, within_ms: u64) -> bool {
        let is_up = self.stores.get(&store_id).is_some_and(|store| store.state() == StoreState::Up);
        is_up && self.liveness.silent_ms(store_id, self.now_ms) < within_ms
    }
}
