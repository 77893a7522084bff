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
    /// Stores, by id.
    pub stores: &'a BTreeMap<u64, Store>,
    /// What they have told of themselves.
    pub stats: &'a BTreeMap<u64, StoreStats>,
    /// When they were heard.
    pub liveness: &'a Liveness,
    /// Regions.
    pub regions: &'a Regions,
    /// Peers that a region should have.
    pub replicas: usize,
    /// How eager to be.
    pub options: &'a Options,
    /// The time.
    pub now_ms: u64,
}

/// A store whose disk has less than this share free, `1 / SPACE_SHARE`, gets no more regions.
const SPACE_SHARE: u64 = 20;
/// Share of the regions whose leaders must have been heard before anything moves, in percent.
const HEARD_PERCENT: usize = 80;

impl View<'_> {
    /// What a store bears.
    pub fn load(&self, store_id: u64) -> &Load {
        self.regions.loads().of(store_id)
    }

    /// Whether a store may keep what it has: it is up, and was heard not too long ago.
    pub fn is_alive(&self, store_id: u64) -> bool {
        self.is_heard(store_id, self.options.down_ms)
    }

    /// Whether a store may lead a region: it is up, was heard lately, and keeps up.
    pub fn takes_leaders(&self, store_id: u64) -> bool {
        let keeps_up = self.stats.get(&store_id).is_none_or(|stats| !stats.is_busy);
        keeps_up && self.is_heard(store_id, self.options.disconnected_ms)
    }

    /// Whether a store may get a region: it has room as well.
    pub fn takes_regions(&self, store_id: u64) -> bool {
        self.has_room(store_id) && self.takes_leaders(store_id)
    }

    /// Whether a store has room for more than it has.
    pub fn has_room(&self, store_id: u64) -> bool {
        let has_room = |stats: &StoreStats| stats.available >= stats.capacity / SPACE_SHARE;
        self.stats.get(&store_id).is_none_or(has_room)
    }

    /// Whether enough is known to move regions.
    pub fn is_warm(&self) -> bool {
        let (led, all) = (self.regions.loads().led(), self.regions.len());
        100 * led >= HEARD_PERCENT * all || self.now_ms >= self.options.warm_up_ms
    }

    fn is_heard(&self, store_id: u64, within_ms: u64) -> bool {
        let is_up = self.stores.get(&store_id).is_some_and(|store| store.state() == StoreState::Up);
        is_up && self.liveness.silent_ms(store_id, self.now_ms) < within_ms
    }
}
