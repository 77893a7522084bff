//! The scheduler's record of the whole cluster: stores, regions, ids and timestamps.

mod leaving;
mod lookup;
mod lost;
mod rebuild;
mod reports;
mod status;
mod stored;
mod time;
mod tuning;

use std::collections::BTreeMap;

use prost::Message;
use proto::metapb::{Peer, Region, RegionEpoch, Store, StoreState};
use proto::pdpb::{SplitId, StoreStats};
use proto::recoverypb::KeyFormat;

use crate::change::{self, Change};
use crate::clock::Clock;
use crate::error::{Error, Result};
use crate::health::Evidence;
use crate::ids::IdAllocator;
use crate::liveness::{Liveness, Move};
use crate::loads::Load;
use crate::operator::Instruction;
use crate::options::Options;
use crate::placement::{Placement, View};
use crate::regions::{RegionInfo, Regions};
use crate::tso::Tso;

use self::rebuild::Rebuild;
use self::reports::Reports;
pub use self::reports::Uninformed;
use self::time::Hold;
pub use self::tuning::Setting;

/// The settings with which a cluster is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterConfig {
    /// The unique id of the cluster. It must not be 0.
    pub cluster_id: u64,
    /// The number of peers per region, at least 1. The first region is created when this many stores have
    /// registered.
    pub replicas: usize,
}

/// The maximum length of a store's address in bytes: a DNS name and a port.
const ADDRESS_BYTES_MAX: usize = 255 + 6;
/// The maximum number of stores, including tombstones. Registration needs no authentication and is permanent,
/// so the number must be bounded.
const STORES_MAX: usize = 4000;
/// The maximum number of peers of a region.
const PEERS_MAX: usize = 100;
/// The maximum number of new regions in one split.
const SPLITS_MAX: u32 = 1000;
/// The highest epoch counter or Raft term that a region heartbeat may carry. Real values count up from 0 and
/// never reach it, and accepting a higher one would make all later heartbeats look stale.
const COUNT_MAX: u64 = u64::MAX / 2;
/// The maximum length of a region's start or end key, in bytes.
const REGION_KEY_BYTES_MAX: usize = 64 << 10;

/// The state of a cluster. The caller must persist the result of [`Cluster::take_changes`] before it responds
/// to a request.
///
/// A new cluster waits until N stores have registered with `put_store`, where N is the number of replicas. It
/// then creates region 1, which covers all keys and has a peer on each of those stores. The `conf_ver` and
/// `version` of that region's epoch are both 1.
///
/// ```text
///         first store registers              Nth store registers
///   empty ─────────────────────▶ waiting ─────────────────────▶ bootstrapped
/// ```
pub struct Cluster {
    config: ClusterConfig,
    stores: BTreeMap<u64, Store>,
    stats: BTreeMap<u64, StoreStats>,
    liveness: Liveness,
    evidence: Evidence,
    regions: Regions,
    ids: IdAllocator,
    tso: Tso,
    clock: Clock,
    gc_safe_point: u64,
    /// The holds by name. A hold is an expiring request to keep the GC safe point at or below a timestamp.
    holds: BTreeMap<String, Hold>,
    /// The version of the stored format.
    format: u64,
    /// Whether the cluster's first region was ever created. It stays set even if this scheduler knows no
    /// region, as after its state was rebuilt.
    was_bootstrapped: bool,
    key_format: KeyFormat,
    reports: Reports,
    /// The rebuild that is in progress, if any.
    rebuild: Option<Rebuild>,
    options: Options,
    /// The options from the scheduler's flags, before an administrator's changes.
    defaults: Options,
    /// The options that an administrator has set, by name.
    overrides: BTreeMap<String, u64>,
    placement: Placement,
    changes: Vec<Change>,
}

impl Cluster {
    /// Creates a cluster without stores.
    pub fn new(config: ClusterConfig) -> Cluster {
        assert!(config.cluster_id != 0, "the cluster id must not be 0");
        assert!(config.replicas > 0, "the number of replicas must be at least 1");
        let mut cluster = Cluster::empty(config);
        cluster.save_config();
        cluster
    }

    fn save_config(&mut self) {
        self.changes.push(self.config_change());
    }

    fn config_change(&self) -> Change {
        Change::put_numbers(change::CLUSTER, [self.config.cluster_id, self.config.replicas as u64])
    }

    fn empty(config: ClusterConfig) -> Cluster {
        Cluster {
            config,
            stores: BTreeMap::new(),
            stats: BTreeMap::new(),
            liveness: Liveness::default(),
            evidence: Evidence::default(),
            regions: Regions::default(),
            ids: IdAllocator::new(0),
            tso: Tso::new(0),
            clock: Clock::default(),
            gc_safe_point: 0,
            holds: BTreeMap::new(),
            format: 1,
            was_bootstrapped: false,
            key_format: KeyFormat::Undecided,
            reports: Reports::default(),
            rebuild: None,
            options: Options::default(),
            defaults: Options::default(),
            overrides: BTreeMap::new(),
            placement: Placement::default(),
            changes: Vec::new(),
        }
    }

    /// Removes and returns the pending changes, in order. They must be durable before any response that was
    /// computed since the previous call is sent.
    pub fn take_changes(&mut self) -> Vec<Change> {
        self.raise_revision_if_changed();
        std::mem::take(&mut self.changes)
    }

    /// Returns the cluster's id and its number of replicas.
    pub fn config(&self) -> ClusterConfig {
        self.config
    }

    /// Returns whether the first region has been created.
    pub fn is_bootstrapped(&self) -> bool {
        self.was_bootstrapped || !self.regions.is_empty()
    }

    /// Allocates a new id for a store, a region or a peer.
    pub fn alloc_id(&mut self) -> u64 {
        self.ids.allocate(&mut self.changes)
    }

    /// Registers a store or updates its address. Bootstraps the cluster when there is a store for each
    /// replica. `now_ms` is the time of a monotonic clock, in milliseconds.
    ///
    /// A store may change its address, but two processes must not use the same store id (see [`Liveness`]). A
    /// store is allowed to change its address after it has sent no heartbeat from the old one for
    /// `dead_after_ms`. In the same way, a new store may take the address of another store that has been
    /// silent for that long.
    ///
    /// # Errors
    /// [`Error::Invalid`], [`Error::AddressTaken`], [`Error::StoreTombstone`], [`Error::MayBeAlive`],
    /// [`Error::StoreAlive`].
    pub fn put_store(&mut self, store: Store, now_ms: u64, dead_after_ms: u64) -> Result<()> {
        self.check_store(&store)?;
        let known = self.stores.get(&store.id).filter(|known| known.address != store.address);
        if let Some(registered) = known.map(|known| known.address.clone()) {
            self.check_address_change(&store, registered, now_ms, dead_after_ms)?;
        }
        if !self.stores.contains_key(&store.id) {
            self.take_over_address(&store, now_ms, dead_after_ms)?;
        }
        self.liveness.record_heartbeat(store.id, now_ms);
        self.evidence.on_registration(store.id, self.is_bootstrapped(), now_ms);
        // A store does not know that it is being decommissioned, so its registration must not reset that
        // state.
        let state = self.stores.get(&store.id).map_or(store.state, |known| known.state);
        self.save_store(Store { state, ..store });
        self.maybe_bootstrap();
        Ok(())
    }

    fn save_store(&mut self, store: Store) {
        if self.stores.get(&store.id) != Some(&store) {
            self.changes.push(Change::put(&change::key_of(change::STORE, store.id), store.encode_to_vec()));
            self.stores.insert(store.id, store);
        }
    }

    fn check_store(&self, store: &Store) -> Result<()> {
        let invalid = |reason: String| Err(Error::Invalid(reason));
        if store.id == 0 {
            return invalid("the store id must not be 0: allocate an id with AllocID first".to_owned());
        }
        if store.address.is_empty() {
            return invalid(format!("store {} has no address", store.id));
        }
        if store.address.len() > ADDRESS_BYTES_MAX || store.status_address.len() > ADDRESS_BYTES_MAX {
            return invalid(format!(
                "the address of store {} is too long: the limit is {ADDRESS_BYTES_MAX} bytes",
                store.id
            ));
        }
        if self.is_tombstone(store.id) {
            return Err(Error::StoreTombstone(store.id));
        }
        let is_moving = self.stores.get(&store.id).is_some_and(|known| known.address != store.address);
        if let Some(other) = self.others_at_address(store).first().filter(|_| is_moving) {
            return Err(Error::AddressTaken { address: store.address.clone(), owner: other.id });
        }
        if self.stores.len() >= STORES_MAX && !self.stores.contains_key(&store.id) {
            return invalid(format!(
                "cannot register another store: a cluster has at most {STORES_MAX} stores"
            ));
        }
        Ok(())
    }

    /// Returns the other stores that are registered at the address of `store`.
    fn others_at_address(&self, store: &Store) -> Vec<Store> {
        let shares_address = |other: &&Store| other.id != store.id && other.address == store.address;
        self.stores(false).filter(shares_address).cloned().collect()
    }

    /// Lets the new store `store` register at an address at which older stores are registered. Checks that
    /// the older stores are dead, and decommissions them, on the assumption that their disk was replaced.
    ///
    /// The address is not erased from the older stores' records, because TiKV's Go client fails on a store
    /// without an address. Sharing it is safe: every request and Raft message names the id of the store that
    /// it is meant for.
    fn take_over_address(&mut self, store: &Store, now_ms: u64, dead_after_ms: u64) -> Result<()> {
        let owners = self.others_at_address(store);
        for owner in &owners {
            let (store_id, address) = (owner.id, owner.address.clone());
            match self.liveness.check_address_change(store_id, &address, now_ms, dead_after_ms) {
                Move::Granted => {}
                Move::Undecided { silent_ms } => {
                    let registered = address.clone();
                    return Err(Error::MayBeAlive {
                        store_id,
                        registered,
                        address,
                        silent_ms,
                        dead_after_ms,
                    });
                }
                Move::Refused => return Err(Error::AddressTaken { address, owner: store_id }),
            }
        }
        for owner in owners.into_iter().filter(|owner| owner.state() == StoreState::Up) {
            log::warn!(
                "store {0} is being decommissioned, because the new store {1} has taken its address {2}. If \
                 the directory of store {0} is intact, start it again and cancel the decommissioning with \
                 `tinykv-ctl stay {0}`",
                owner.id,
                store.id,
                store.address
            );
            self.save_store(Store { state: StoreState::Offline.into(), ..owner });
        }
        Ok(())
    }

    fn check_address_change(
        &mut self,
        store: &Store,
        registered: String,
        now_ms: u64,
        dead_after_ms: u64,
    ) -> Result<()> {
        let (store_id, address) = (store.id, store.address.clone());
        match self.liveness.check_address_change(store_id, &address, now_ms, dead_after_ms) {
            Move::Granted => Ok(()),
            Move::Undecided { silent_ms } => {
                Err(Error::MayBeAlive { store_id, registered, address, silent_ms, dead_after_ms })
            }
            Move::Refused => Err(Error::StoreAlive { store_id, registered, address }),
        }
    }

    /// Creates the first region as soon as there is a store for each of its peers. Every store receives this
    /// same region, so the peers start in equal states without contacting each other.
    fn maybe_bootstrap(&mut self) -> bool {
        let store_ids: Vec<u64> = self.usable_stores().take(self.config.replicas).collect();
        if self.is_bootstrapped() || store_ids.len() < self.config.replicas {
            return false;
        }
        let id = self.alloc_id();
        let peers = store_ids.into_iter().map(|store_id| Peer::voter(self.alloc_id(), store_id)).collect();
        let epoch = RegionEpoch { conf_ver: 1, version: 1 };
        let region = Region { id, region_epoch: Some(epoch), peers, ..Region::default() };
        self.changes.push(Change::put(&change::key_of(change::REGION, id), region.encode_to_vec()));
        let first = self.regions.update(RegionInfo { region, ..RegionInfo::default() });
        assert!(first.is_ok(), "the first region cannot be stale, because no other region exists");
        self.reports.is_ready = true;
        true
    }

    /// Returns the ids of the stores that are neither being decommissioned nor tombstones.
    fn usable_stores(&self) -> impl Iterator<Item = u64> {
        self.stores.values().filter(|store| store.state() == StoreState::Up).map(|store| store.id)
    }

    /// Allocates ids for `count` regions that will be split off `region`, each with as many peers as `region`
    /// has. If the split does not happen, these ids are not allocated again.
    ///
    /// # Errors
    /// [`Error::RegionNotFound`]; [`Error::Stale`] if the epoch of `region` is outdated; [`Error::Invalid`]
    /// if `count` is 0 or more than 1,000.
    pub fn ask_split(&mut self, region: &Region, count: u32) -> Result<Vec<SplitId>> {
        if count == 0 || count > SPLITS_MAX {
            return Err(Error::Invalid(format!(
                "cannot allocate ids for {count} new regions: the count must be between 1 and {SPLITS_MAX}"
            )));
        }
        let known = &self.region(region.id)?.region;
        let epoch = |region: &Region| region.region_epoch.unwrap_or_default();
        if epoch(region).version < epoch(known).version || epoch(region).conf_ver < epoch(known).conf_ver {
            return Err(Error::Stale {
                region_id: region.id,
                what: "the region's epoch has changed since the split was requested".to_owned(),
            });
        }
        let peers = region.peers.len().min(PEERS_MAX);
        let ids = |_| {
            let new_region_id = self.alloc_id();
            SplitId { new_region_id, new_peer_ids: (0..peers).map(|_| self.alloc_id()).collect() }
        };
        Ok((0..count).map(ids).collect())
    }

    /// Returns the store with this id, and its latest statistics if it has sent any.
    ///
    /// # Errors
    /// [`Error::StoreNotFound`].
    pub fn store(&self, id: u64) -> Result<(&Store, Option<&StoreStats>)> {
        let store = self.stores.get(&id).ok_or(Error::StoreNotFound(id))?;
        Ok((store, self.stats.get(&id)))
    }

    /// Returns whether the store has been decommissioned or declared lost.
    pub fn is_tombstone(&self, store_id: u64) -> bool {
        self.stores.get(&store_id).is_some_and(is_tombstone)
    }

    /// Returns the stores in the order of their ids.
    pub fn stores(&self, with_tombstones: bool) -> impl Iterator<Item = &Store> {
        self.stores.values().filter(move |store| with_tombstones || !is_tombstone(store))
    }

    /// Returns the milliseconds since a store's last heartbeat. `now_ms` is the scheduler's monotonic time in
    /// milliseconds.
    pub fn silent_ms(&self, store_id: u64, now_ms: u64) -> u64 {
        self.liveness.silent_ms(store_id, now_ms)
    }

    /// Returns the regions, leaders and data size of a store.
    pub fn load_of(&self, store_id: u64) -> &Load {
        self.regions.loads().of(store_id)
    }

    /// Returns the number of regions, and the number of those whose leader is known.
    pub fn count_regions(&self) -> (usize, usize) {
        (self.regions.len(), self.regions.loads().leader_count())
    }

    /// Records a store heartbeat: the store's statistics, and that it is alive. `now_ms` is the scheduler's
    /// monotonic time in milliseconds.
    ///
    /// # Errors
    /// [`Error::StoreNotFound`], [`Error::StoreTombstone`].
    pub fn store_heartbeat(&mut self, stats: StoreStats, now_ms: u64) -> Result<()> {
        let (store, _) = self.store(stats.store_id)?;
        if is_tombstone(store) {
            return Err(Error::StoreTombstone(store.id));
        }
        self.liveness.record_heartbeat(stats.store_id, now_ms);
        self.evidence.on_store_heartbeat(stats.store_id, now_ms);
        if self.stats.get(&stats.store_id).is_some_and(|known| known.start_time != stats.start_time) {
            self.liveness.record_restart(stats.store_id, now_ms);
        }
        self.stats.insert(stats.store_id, stats);
        Ok(())
    }

    /// Records a heartbeat from a region's leader. The region replaces all known regions in its range, and is
    /// persisted if its metadata has changed. A size of 0 means that the leader has not measured the region
    /// yet, and keeps the size that is known for the same range.
    ///
    /// # Errors
    /// [`Error::Stale`] if the scheduler has newer information, [`Error::Invalid`] for a malformed region,
    /// [`Error::StoreNotFound`] if the leader's store is not registered, [`Error::StoreTombstone`] if it was
    /// removed, [`Error::RegionNotFound`] during a rebuild, and [`Error::NotBootstrapped`].
    pub fn region_heartbeat(&mut self, mut info: RegionInfo) -> Result<()> {
        self.check_routable()?;
        let version = |region: &Region| region.region_epoch.unwrap_or_default().version;
        if let Some(known) = self.regions.get(info.region.id)
            && info.bytes == 0
            && version(&known.region) == version(&info.region)
        {
            info.bytes = known.bytes;
        }
        let (region, leader) = (&info.region, info.leader.unwrap_or_default());
        check_region(region, &leader, info.term)?;
        // A store that was declared lost may still lead regions, with higher epochs than the recovered ones.
        if is_tombstone(self.store(leader.store_id)?.0) {
            return Err(Error::StoreTombstone(leader.store_id));
        }
        let id = region.id;
        let is_changed = self.regions.get(id).is_none_or(|known| known.region != *region);
        let encoded = is_changed.then(|| region.encode_to_vec());
        let replaced = self.regions.update(info)?;
        self.evidence.forget_regions(&replaced);
        // One batch deletes the replaced regions and then writes the new one.
        self.changes
            .extend(replaced.into_iter().map(|id| Change::delete(change::key_of(change::REGION, id))));
        self.changes.extend(encoded.map(|bytes| Change::put(&change::key_of(change::REGION, id), bytes)));
        Ok(())
    }

    /// Returns the instruction, if any, for the leader of a region that has just sent a heartbeat. `now_ms`
    /// is the scheduler's monotonic time in milliseconds.
    pub fn instruct(&mut self, region_id: u64, now_ms: u64) -> Option<Instruction> {
        self.plan(now_ms, |placement, view, new_id| {
            placement.on_heartbeat(view, view.regions.get(region_id)?, new_id)
        })
    }

    /// Runs the balancer if enough time has passed since its last run, and marks decommissioned stores
    /// without replicas as tombstones. The caller must call this periodically.
    pub fn balance(&mut self, now_ms: u64) {
        self.plan(now_ms, Placement::balance);
        self.tombstone_empty_stores();
    }

    fn plan<T>(
        &mut self,
        now_ms: u64,
        plan: impl FnOnce(&mut Placement, View<'_>, &mut dyn FnMut() -> u64) -> T,
    ) -> T {
        let Cluster { config, stores, stats, liveness, regions, options, placement, ids, changes, .. } = self;
        let view = View { stores, stats, liveness, regions, replicas: config.replicas, options, now_ms };
        plan(placement, view, &mut || ids.allocate(changes))
    }

    /// Returns the regions that a store leads and that have a running operator. The store should send their
    /// heartbeats now, because the responses carry the operators' instructions.
    pub fn regions_with_operators(&self, store_id: u64) -> Vec<u64> {
        let led = &self.regions.loads().of(store_id).leaders;
        self.placement.operators().map(|operator| operator.region_id).filter(|id| led.contains(id)).collect()
    }

    /// Returns the running and the recently ended operators, which are the scheduler's planned changes to
    /// regions.
    pub fn placement(&self) -> &Placement {
        &self.placement
    }

    /// Starts moving a region's replicas to the least loaded stores. `now_ms` is the scheduler's monotonic
    /// time in milliseconds.
    ///
    /// # Errors
    /// - [`Error::NotBootstrapped`] if too few stores have registered to create the first region.
    /// - [`Error::RegionNotFound`] if no region has this id.
    /// - [`Error::Busy`] if the scheduler is already changing the region's replicas or leader, or if one of
    ///   the region's peers is unhealthy.
    pub fn scatter(&mut self, region_id: u64, now_ms: u64) -> Result<()> {
        self.region(region_id)?;
        let is_started = self.plan(now_ms, |placement, view, new_id| {
            view.regions.get(region_id).is_some_and(|info| placement.scatter(view, info, new_id))
        });
        if is_started { Ok(()) } else { Err(Error::Busy(region_id)) }
    }

    /// Checks that the scheduler has a region map that it can trust.
    fn check_routable(&self) -> Result<()> {
        if let Some(status) = self.rebuild_status() {
            return Err(Error::RegionNotFound(status.to_string()));
        }
        if self.is_bootstrapped() {
            return Ok(());
        }
        Err(Error::NotBootstrapped { registered: self.usable_stores().count(), needed: self.config.replicas })
    }
}

fn is_tombstone(store: &Store) -> bool {
    store.state() == StoreState::Tombstone
}

fn check_region(region: &Region, leader: &Peer, term: u64) -> Result<()> {
    let invalid =
        |reason: &str| Err(Error::Invalid(format!("malformed heartbeat of region {}: {reason}", region.id)));
    if region.id == 0 {
        return invalid("the region id must not be 0");
    }
    let Some(epoch) = region.region_epoch else { return invalid("the region has no epoch") };
    if [epoch.version, epoch.conf_ver, term].iter().any(|count| *count > COUNT_MAX) {
        return invalid("the region's epoch or term is too large to be real: no cluster can count that high");
    }
    if !region.end_key.is_empty() && region.start_key >= region.end_key {
        return invalid("the region's key range is empty");
    }
    if region.start_key.len() > REGION_KEY_BYTES_MAX || region.end_key.len() > REGION_KEY_BYTES_MAX {
        return invalid(&format!(
            "the region's start key or end key is longer than {REGION_KEY_BYTES_MAX} bytes"
        ));
    }
    if region.peers.len() > PEERS_MAX {
        return invalid(&format!("the region has more than {PEERS_MAX} peers"));
    }
    if !region.peers.contains(leader) {
        return invalid("the region's leader is not one of its peers");
    }
    Ok(())
}
