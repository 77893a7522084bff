//! Tracks the contents of a store's key-value database (kvdb), so that the simulation can verify each write
//! to it. Each region's metadata, such as its key range and applied index, is kept in full. The users' values
//! are kept only as hashes.

use std::collections::BTreeMap;
use std::sync::Arc;

use ::kv::engine::Read;
use ::kv::raftstore::{RAFT_INIT_LOG_INDEX, RAFT_INIT_LOG_TERM, StoreId};
use bytes::Bytes;
use prost::Message as _;
use proto::metapb::Region;
use proto::raft_serverpb::{PeerState, RaftApplyState, RaftLocalState, RaftTruncatedState, RegionLocalState};
use raft::{Index, LogId};

use super::super::history::DataKey;
use super::super::keys::LocalKey;
use super::super::model::{Digest, contains_key, pair_digest};
use super::super::observe::Db;
use super::super::words;
use super::{Changes, decode_record};

/// The metadata that a store's key-value database (kvdb) holds for one region. It consists of the apply
/// state, the region state and, while a snapshot is being installed, a copy of the peer's Raft state.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RegionStates {
    /// Applied index and truncated state.
    pub apply_state: Option<RaftApplyState>,
    /// The region's range, epoch and peers, and whether its peer is normal, installing a snapshot, or a
    /// tombstone.
    pub region: Option<Arc<RegionLocalState>>,
    /// The copy of the peer's Raft state (hard state and last log index) that the store keeps in its
    /// key-value database while it installs a snapshot.
    pub snapshot_raft_state: Option<RaftLocalState>,
}

impl RegionStates {
    /// Returns the id of the store that hosts `peer`, for reports. An unknown id, including 0, is returned
    /// unchanged.
    pub fn store_of(&self, peer: u64) -> u64 {
        let region = self.region.as_ref().and_then(|state| state.region.as_ref());
        region.map_or(peer, |region| words::store_of(region, peer))
    }

    /// Returns the applied index, or 0 if there is no apply state.
    pub fn applied_index(&self) -> Index {
        self.apply_state.as_ref().map_or(0, |state| state.applied_index)
    }

    /// Returns the index and term of the last compacted entry.
    pub fn truncated_id(&self) -> LogId {
        let state = self.apply_state.as_ref().and_then(|state| state.truncated_state);
        state.map_or(LogId::default(), |state| LogId { term: state.term, index: state.index })
    }

    /// Returns the region's metadata, unless it is missing or a tombstone.
    pub fn live_region(&self) -> Option<&Region> {
        self.region.as_ref().filter(|state| state.state() != PeerState::Tombstone)?.region.as_ref()
    }

    /// Returns whether the region is in state `Normal`, so that its data is complete.
    pub fn is_normal(&self) -> bool {
        self.region.as_ref().is_some_and(|state| state.state() == PeerState::Normal && state.region.is_some())
    }

    /// Returns whether a snapshot is being installed.
    pub fn is_applying(&self) -> bool {
        self.region.as_ref().is_some_and(|state| state.state() == PeerState::Applying)
    }

    /// Returns whether `self` and `other` hold the very same region state record, or both hold none. The
    /// caller compares a region's metadata before and after a write, to learn whether the write touched that
    /// record. A record that was rewritten with equal contents counts as different.
    pub fn has_same_region(&self, other: &RegionStates) -> bool {
        match (&self.region, &other.region) {
            (Some(a), Some(b)) => Arc::ptr_eq(a, b),
            (None, None) => true,
            _ => false,
        }
    }

    /// Returns whether the peer has been removed.
    pub fn is_tombstone(&self) -> bool {
        self.region.as_ref().is_some_and(|state| state.state() == PeerState::Tombstone)
    }
}

/// The changes that a write batch makes to one region's metadata records in kvdb. In each field, `None` means
/// unchanged and `Some(None)` means deleted.
#[derive(Clone, Debug, Default)]
pub struct Change {
    /// The change to the apply state, which holds the applied index and the truncated state. It is `None` if
    /// the state is unchanged, and `Some(None)` if it is deleted.
    pub apply_state: Option<Option<RaftApplyState>>,
    /// The change to the region state, which holds the region's range, epoch and peers. It is `None` if the
    /// state is unchanged, and `Some(None)` if it is deleted.
    pub region: Option<Option<Arc<RegionLocalState>>>,
    /// The change to the Raft state that is saved in kvdb while a snapshot is being installed. It is `None`
    /// if that state is unchanged, and `Some(None)` if it is deleted.
    pub snapshot_raft_state: Option<Option<RaftLocalState>>,
}

impl Change {
    /// Returns a region's metadata after a write. `states` is the metadata before the write, and `self` holds
    /// the records that the write sets or deletes.
    pub fn applied_to(&self, states: &RegionStates) -> RegionStates {
        let mut states = RegionStates {
            apply_state: self.apply_state.unwrap_or(states.apply_state),
            region: self.region.clone().unwrap_or_else(|| states.region.clone()),
            snapshot_raft_state: self.snapshot_raft_state.unwrap_or(states.snapshot_raft_state),
        };
        if states.is_normal() && states.live_region().is_some_and(|region| !region.peers.is_empty()) {
            // A store treats a missing apply state as that of an empty log.
            let (index, term) = (RAFT_INIT_LOG_INDEX, RAFT_INIT_LOG_TERM);
            let truncated_state = Some(RaftTruncatedState { index, term });
            states.apply_state.get_or_insert(RaftApplyState { applied_index: index, truncated_state });
        }
        states
    }
}

/// Returns the region in a `state` on `store`, without the removed peer that a tombstone lists in addition to
/// the members.
pub fn region_in(state: &RegionLocalState, store: StoreId) -> Option<Region> {
    let mut region = state.region.clone()?;
    region.peers.retain(|peer| state.state() != PeerState::Tombstone || peer.store_id != store);
    Some(region)
}

/// Returns the regions that a batch of `store` writes, in order, except those of snapshots.
pub fn written_regions(changes: &Changes, store: StoreId) -> Vec<Region> {
    let states =
        changes.region_states.iter().filter_map(|state| RegionLocalState::decode(state.clone()).ok());
    let states = states.filter(|state| state.state() != PeerState::Applying);
    states.filter_map(|state| region_in(&state, store)).collect()
}

/// The checker's copy of a store's kvdb. It holds each region's metadata records, and hashes of the key-value
/// data.
#[derive(Clone, Debug, Default)]
pub struct ShadowKvdb {
    /// The metadata that kvdb holds for each region, by region id: the apply state, the region state, and the
    /// Raft state saved during a snapshot installation.
    pub states: BTreeMap<u64, RegionStates>,
    /// The digest of each key-value pair, by key.
    pub pair_digests: BTreeMap<DataKey, Digest>,
    /// The sum of the digests of each region's key-value pairs, by region id.
    region_digests: BTreeMap<u64, Digest>,
}

impl ShadowKvdb {
    /// Reads a store's key-value database `db`, and builds the checker's copy of it. The copy holds each
    /// region's metadata, and a hash of each key-value pair.
    ///
    /// # Errors
    /// A description of the record that could not be read.
    pub fn load(db: &dyn Read) -> Result<ShadowKvdb, String> {
        let all = Changes::load(Db::Kv, db)?;
        let mut mirror = ShadowKvdb::default();
        for (region_id, change) in changes_by_region(&all)? {
            let states = change.applied_to(&RegionStates::default());
            mirror.states.insert(region_id, states);
        }
        mirror.write(&all.data);
        Ok(mirror)
    }

    /// Returns the id of this store's region that holds `key`.
    pub fn region_of(&self, key: &DataKey) -> Option<u64> {
        let has_key =
            |states: &RegionStates| states.live_region().is_some_and(|region| contains_key(region, &key.key));
        self.states.iter().find(|(_, states)| has_key(states)).map(|(&region_id, _)| region_id)
    }

    /// Returns the digest of a region's data.
    pub fn region_digest(&self, region_id: u64) -> Digest {
        self.region_digests.get(&region_id).copied().unwrap_or_default()
    }

    /// Returns the digest of each key-value pair of a region.
    pub fn pair_digests_of(&self, region_id: u64) -> BTreeMap<DataKey, Digest> {
        let pairs = self.pair_digests.iter().filter(|(key, _)| self.region_of(key) == Some(region_id));
        pairs.map(|(key, digest)| (key.clone(), *digest)).collect()
    }

    /// Applies puts and deletes to this copy of kvdb, and updates the data hashes of the affected regions.
    pub fn write(&mut self, data: &[(DataKey, Option<Bytes>)]) {
        for (key, value) in data {
            let new = value.as_ref().map(|value| pair_digest(key, value));
            let old = match new {
                Some(new) => self.pair_digests.insert(key.clone(), new),
                None => self.pair_digests.remove(key),
            };
            if let Some(region_id) = self.region_of(key) {
                let digest = self.region_digests.entry(region_id).or_default();
                *digest = digest.wrapping_sub(old.unwrap_or(0)).wrapping_add(new.unwrap_or(0));
            }
        }
    }

    /// Recomputes each region's checksum, which is the sum of the hashes of the key-value pairs in its range.
    /// Call it after a region's range has changed.
    pub fn recompute_digests(&mut self) {
        self.region_digests.clear();
        let sums: Vec<(u64, Digest)> = self
            .pair_digests
            .iter()
            .filter_map(|(key, &digest)| Some((self.region_of(key)?, digest)))
            .collect();
        for (region_id, digest) in sums {
            let sum = self.region_digests.entry(region_id).or_default();
            *sum = sum.wrapping_add(digest);
        }
    }
}

/// Returns the changes that a write batch makes to each region's metadata records in kvdb, by region id.
///
/// # Errors
/// A description of the record that could not be decoded.
pub fn changes_by_region(changes: &Changes) -> Result<BTreeMap<u64, Change>, String> {
    let mut found: BTreeMap<u64, Change> = BTreeMap::new();
    for (key, value) in changes.local.values() {
        match *key {
            LocalKey::ApplyState(region) => {
                found.entry(region).or_default().apply_state =
                    Some(decode_record(value, "apply state", region)?);
            }
            LocalKey::RegionState(region) => {
                let state = decode_record(value, "region state", region)?.map(Arc::new);
                found.entry(region).or_default().region = Some(state);
            }
            LocalKey::SnapshotRaftState(region) => {
                found.entry(region).or_default().snapshot_raft_state =
                    Some(decode_record(value, "snapshot Raft state", region)?);
            }
            _ => {}
        }
    }
    Ok(found)
}
