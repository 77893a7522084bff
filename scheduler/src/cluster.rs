//! The whole cluster as the scheduler knows it.

mod leaving;
mod lookup;
mod lost;
mod reports;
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
use crate::ids::IdAllocator;
use crate::liveness::{Liveness, Move};
use crate::loads::Load;
use crate::operator::Instruction;
use crate::options::Options;
use crate::placement::{Placement, View};
use crate::regions::{RegionInfo, Regions};
use crate::tso::Tso;

use self::reports::Reports;
pub use self::reports::Uninformed;
use self::time::Hold;
pub use self::tuning::Setting;

/// What a cluster begins with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterConfig {
    /// Tells this cluster from all others; not 0.
    pub cluster_id: u64,
    /// Peers of each region: so many stores have to register before there is one. At least 1.
    pub replicas: usize,
}

/// Longest address of a store, in bytes: a name of the domain system, and a port.
const ADDRESS_BYTES_MAX: usize = 255 + 6;
/// Most stores that are known at a time, tombstones too. Registering takes no password, and each one stays.
const STORES_MAX: usize = 4000;
/// Most peers that a region may have.
const PEERS_MAX: usize = 100;
/// Most regions that can be split off at once.
const SPLITS_MAX: u32 = 1000;
/// Epochs and terms beyond this are never reached by counting up from 0. Whoever were believed with one would be the newest for
/// ever.
const COUNT_MAX: u64 = u64::MAX / 2;
/// Longest key at which a region may begin or end, in bytes.
const REGION_KEY_BYTES_MAX: usize = 64 << 10;

/// A cluster. Changes that must reach the disk before the answer does gather in [`Cluster::take_changes`].
///
/// Life of a cluster:
///
/// ```text
///             put_store            put_store of the last of N
///   empty ───────────────▶ waiting ───────────────────────────▶ bootstrapped: region 1 covers all keys,
///                                                                has a peer on each of the N stores, epoch 1.1
/// ```
pub struct Cluster {
    config: ClusterConfig,
    stores: BTreeMap<u64, Store>,
    stats: BTreeMap<u64, StoreStats>,
    liveness: Liveness,
    regions: Regions,
    ids: IdAllocator,
    tso: Tso,
    clock: Clock,
    gc_safe_point: u64,
    /// Requests to hold the safe point back, by name.
    holds: BTreeMap<String, Hold>,
    /// The version of the stored format.
    format: u64,
    /// Whether the cluster has regions, even if this scheduler knows none of them.
    was_bootstrapped: bool,
    key_format: KeyFormat,
    reports: Reports,
    options: Options,
    /// What they are but for those that operators have set, …
    defaults: Options,
    /// … which are these, by name.
    tuned: BTreeMap<String, u64>,
    placement: Placement,
    changes: Vec<Change>,
}

impl Cluster {
    /// A new cluster, without stores.
    pub fn new(config: ClusterConfig) -> Cluster {
        assert!(config.cluster_id != 0, "cluster id 0 means none");
        assert!(config.replicas > 0, "a region without peers holds nothing");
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
            options: Options::default(),
            defaults: Options::default(),
            tuned: BTreeMap::new(),
            placement: Placement::default(),
            changes: Vec::new(),
        }
    }

    /// What has to be on disk, in this order, before the answers given since the last call may leave.
    pub fn take_changes(&mut self) -> Vec<Change> {
        self.revise_if_decided();
        std::mem::take(&mut self.changes)
    }

    /// Which cluster it is, and how many replicas it keeps.
    pub fn config(&self) -> ClusterConfig {
        self.config
    }

    /// Whether there is a first region.
    pub fn is_bootstrapped(&self) -> bool {
        self.was_bootstrapped || !self.regions.is_empty()
    }

    /// A new id, for anything.
    pub fn alloc_id(&mut self) -> u64 {
        self.ids.allocate(&mut self.changes)
    }

    /// Registers a store, or tells its new address. The one that makes the number full bootstraps the cluster. `now_ms` is a
    /// clock that never goes back, in milliseconds.
    ///
    /// A store may move, but not run twice: see [`Liveness`]. One that is registered at another address counts as dead once it
    /// has been silent for `dead_after_ms`.
    ///
    /// # Errors
    /// [`Error::Invalid`], [`Error::AddressTaken`], [`Error::StoreTombstone`], [`Error::MayBeAlive`], [`Error::StoreAlive`].
    pub fn put_store(&mut self, store: Store, now_ms: u64, dead_after_ms: u64) -> Result<()> {
        self.check_store(&store)?;
        let known = self.stores.get(&store.id).filter(|known| known.address != store.address);
        if let Some(registered) = known.map(|known| known.address.clone()) {
            self.check_move(&store, registered, now_ms, dead_after_ms)?;
        }
        self.liveness.heard(store.id, now_ms);
        // Whoever is about to leave does not know it.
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
        let invalid = |what: String| Err(Error::Invalid(what));
        if store.id == 0 {
            return invalid("store id 0: ask for an id by AllocID first".to_owned());
        }
        if store.address.is_empty() {
            return invalid(format!("store {} has no address", store.id));
        }
        if store.address.len() > ADDRESS_BYTES_MAX || store.status_address.len() > ADDRESS_BYTES_MAX {
            return invalid(format!("store {}: an address has at most {ADDRESS_BYTES_MAX} bytes", store.id));
        }
        if self.stores.get(&store.id).is_some_and(is_tombstone) {
            return Err(Error::StoreTombstone(store.id));
        }
        let taken =
            |other: &&Store| other.id != store.id && other.address == store.address && !is_tombstone(other);
        if let Some(other) = self.stores.values().find(taken) {
            return Err(Error::AddressTaken { address: store.address.clone(), owner: other.id });
        }
        if self.stores.len() >= STORES_MAX && !self.stores.contains_key(&store.id) {
            return invalid(format!("a cluster has at most {STORES_MAX} stores"));
        }
        Ok(())
    }

    fn check_move(
        &mut self,
        store: &Store,
        registered: String,
        now_ms: u64,
        dead_after_ms: u64,
    ) -> Result<()> {
        let (store_id, address) = (store.id, store.address.clone());
        match self.liveness.ask_to_move(store_id, &address, now_ms, dead_after_ms) {
            Move::Granted => Ok(()),
            Move::Undecided { silent_ms } => {
                Err(Error::MayBeAlive { store_id, registered, address, silent_ms, dead_after_ms })
            }
            Move::Refused => Err(Error::StoreAlive { store_id, registered, address }),
        }
    }

    /// Creates the first region as soon as there are stores for all of its peers. It is decided once, here, and every store
    /// gets the same: so the peers can start with equal states, without having heard of each other.
    fn maybe_bootstrap(&mut self) -> bool {
        if self.is_bootstrapped() || self.stores.len() < self.config.replicas {
            return false;
        }
        let id = self.alloc_id();
        let homes: Vec<u64> = self.stores.keys().copied().take(self.config.replicas).collect();
        let peers = homes.into_iter().map(|store_id| Peer::voter(self.alloc_id(), store_id)).collect();
        let epoch = RegionEpoch { conf_ver: 1, version: 1 };
        let region = Region { id, region_epoch: Some(epoch), peers, ..Region::default() };
        self.changes.push(Change::put(&change::key_of(change::REGION, id), region.encode_to_vec()));
        let first = self.regions.update(RegionInfo { region, ..RegionInfo::default() });
        assert!(first.is_ok(), "nothing can be newer than the first region");
        self.reports.are_enough = true;
        true
    }

    /// Ids for `count` regions that are to be split off `region`, each with as many peers as it has now. Ids that are not used are lost.
    ///
    /// # Errors
    /// [`Error::RegionNotFound`]; [`Error::Stale`] if the region has changed since; [`Error::Invalid`] for too many at once.
    pub fn ask_split(&mut self, region: &Region, count: u32) -> Result<Vec<SplitId>> {
        if count == 0 || count > SPLITS_MAX {
            return Err(Error::Invalid(format!("{count} new regions at once: 1 to {SPLITS_MAX} can be")));
        }
        let known = &self.region(region.id)?.region;
        let epoch = |region: &Region| region.region_epoch.unwrap_or_default();
        if epoch(region).version < epoch(known).version || epoch(region).conf_ver < epoch(known).conf_ver {
            return Err(Error::Stale { region_id: region.id, what: "it has changed since".to_owned() });
        }
        let peers = region.peers.len().min(PEERS_MAX);
        let ids = |_| {
            let new_region_id = self.alloc_id();
            SplitId { new_region_id, new_peer_ids: (0..peers).map(|_| self.alloc_id()).collect() }
        };
        Ok((0..count).map(ids).collect())
    }

    /// The store with this id.
    ///
    /// # Errors
    /// [`Error::StoreNotFound`].
    pub fn store(&self, id: u64) -> Result<(&Store, Option<&StoreStats>)> {
        let store = self.stores.get(&id).ok_or(Error::StoreNotFound(id))?;
        Ok((store, self.stats.get(&id)))
    }

    /// All stores, by id.
    pub fn stores(&self, with_tombstones: bool) -> impl Iterator<Item = &Store> {
        self.stores.values().filter(move |store| with_tombstones || !is_tombstone(store))
    }

    /// For how long a store was silent, in milliseconds. `now_ms` is the clock of [`Cluster::put_store`].
    pub fn silent_ms(&self, store_id: u64, now_ms: u64) -> u64 {
        self.liveness.silent_ms(store_id, now_ms)
    }

    /// What a store bears.
    pub fn load_of(&self, store_id: u64) -> &Load {
        self.regions.loads().of(store_id)
    }

    /// How many regions there are, and of how many the leader was heard.
    pub fn count_regions(&self) -> (usize, usize) {
        (self.regions.len(), self.regions.loads().led())
    }

    /// A store tells how it is, and so that it lives. `now_ms` is the clock of [`Cluster::put_store`].
    ///
    /// # Errors
    /// [`Error::StoreNotFound`], [`Error::StoreTombstone`].
    pub fn store_heartbeat(&mut self, stats: StoreStats, now_ms: u64) -> Result<()> {
        let (store, _) = self.store(stats.store_id)?;
        if is_tombstone(store) {
            return Err(Error::StoreTombstone(store.id));
        }
        self.liveness.heard(stats.store_id, now_ms);
        self.stats.insert(stats.store_id, stats);
        Ok(())
    }

    /// A leader tells about its region. What is known of the range is replaced, and reaches the disk if the epoch is new.
    ///
    /// # Errors
    /// [`Error::Stale`] for old news, [`Error::Invalid`] for a region that cannot be, [`Error::StoreNotFound`] for a leader on a
    /// store that nobody knows, [`Error::NotBootstrapped`].
    pub fn region_heartbeat(&mut self, info: RegionInfo) -> Result<()> {
        self.check_bootstrapped()?;
        let (region, leader) = (&info.region, info.leader.unwrap_or_default());
        check_region(region, &leader, info.term)?;
        self.store(leader.store_id)?;
        let id = region.id;
        let is_changed = self.regions.get(id).is_none_or(|known| known.region != *region);
        let encoded = is_changed.then(|| region.encode_to_vec());
        let gone = self.regions.update(info)?;
        // Regions that are gone leave the disk before the one in their place reaches it, in one batch.
        self.changes.extend(gone.into_iter().map(|id| Change::delete(change::key_of(change::REGION, id))));
        self.changes.extend(encoded.map(|bytes| Change::put(&change::key_of(change::REGION, id), bytes)));
        Ok(())
    }

    /// What the leader of a region, which has just told of itself, is to do. `now_ms` is the clock of [`Cluster::put_store`].
    pub fn instruct(&mut self, region_id: u64, now_ms: u64) -> Option<Instruction> {
        self.plan(now_ms, |placement, view, new_id| {
            placement.on_heartbeat(view, view.regions.get(region_id)?, new_id)
        })
    }

    /// Looks whether the stores are even, if it is time, and plans what is to be done about it; buries stores that have left. To be
    /// called again and again.
    pub fn balance(&mut self, now_ms: u64) {
        self.plan(now_ms, Placement::balance);
        self.bury();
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

    /// Regions that a store leads, and that are to change: whoever tells of them hears how.
    pub fn to_change(&self, store_id: u64) -> Vec<u64> {
        let led = &self.regions.loads().of(store_id).leaders;
        self.placement.operators().map(|operator| operator.region_id).filter(|id| led.contains(id)).collect()
    }

    /// What is under way, and what was.
    pub fn placement(&self) -> &Placement {
        &self.placement
    }

    /// Moves a region to the stores that bear least. `now_ms` is the clock of [`Cluster::put_store`].
    ///
    /// # Errors
    /// [`Error::NotBootstrapped`], [`Error::RegionNotFound`]; [`Error::Busy`] if it cannot be moved now.
    pub fn scatter(&mut self, region_id: u64, now_ms: u64) -> Result<()> {
        self.region(region_id)?;
        let begun = self.plan(now_ms, |placement, view, new_id| {
            view.regions.get(region_id).is_some_and(|info| placement.scatter(view, info, new_id))
        });
        if begun { Ok(()) } else { Err(Error::Busy(region_id)) }
    }

    fn check_bootstrapped(&self) -> Result<()> {
        if self.is_bootstrapped() {
            return Ok(());
        }
        Err(Error::NotBootstrapped { registered: self.stores.len(), needed: self.config.replicas })
    }
}

fn is_tombstone(store: &Store) -> bool {
    store.state() == StoreState::Tombstone
}

fn check_region(region: &Region, leader: &Peer, term: u64) -> Result<()> {
    let invalid = |what: &str| Err(Error::Invalid(format!("heartbeat of region {}: {what}", region.id)));
    if region.id == 0 {
        return invalid("0 is no region");
    }
    let Some(epoch) = region.region_epoch else { return invalid("it has no epoch") };
    if [epoch.version, epoch.conf_ver, term].iter().any(|count| *count > COUNT_MAX) {
        return invalid("no epoch and no term can be that high");
    }
    if !region.end_key.is_empty() && region.start_key >= region.end_key {
        return invalid("its range is empty");
    }
    if region.start_key.len() > REGION_KEY_BYTES_MAX || region.end_key.len() > REGION_KEY_BYTES_MAX {
        return invalid("a key at its end is too long");
    }
    if region.peers.len() > PEERS_MAX {
        return invalid("it has too many peers");
    }
    if !region.peers.contains(leader) {
        return invalid("its leader is not one of its peers");
    }
    Ok(())
}
