//! The in-memory index of all regions on a store: the key ranges that they hold, and the ranges that are
//! reserved for incoming snapshots.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use proto::metapb::{Peer, Region, RegionEpoch};
use raft::LogId;

use super::check_budget::CheckBudget;
use super::newcomers::UninitializedPeers;
use super::region::{find_peer, find_peer_by_id, ranges_overlap};
use crate::clock::Micros;
use crate::raftstore::{Error, RegionId, Result, StoreId};

/// A copy of a leader's state that lets any thread serve reads of its region under the leader's lease.
#[derive(Clone, Debug, PartialEq)]
pub struct ReadDelegate {
    /// The region's range and epoch.
    pub region: Arc<Region>,
    /// Raft id of the region's leader, which is on this store.
    pub peer_id: u64,
    /// The leader's term.
    pub term: u64,
    /// The leader's applied index at the time when it published this lease. The leader may have applied more
    /// entries since.
    pub applied_index: u64,
    /// The time at which the lease expires. No other peer can become the leader before then.
    pub lease_until: Micros,
}

/// The metadata of all regions on a store, which the store FSM and all peers share. It is not persisted, and
/// is rebuilt from kvdb at startup.
///
/// Adding a region, removing it and changing its range are each one atomic update of this structure. Lookups
/// by id or by key take logarithmic time in the number of regions.
///
/// Invariants:
///
/// 1. The index by start key (`ranges`) lists only regions that are in `regions`, each under its own start
///    key.
/// 2. The key ranges of the indexed regions do not overlap.
/// 3. A key range that is reserved for an incoming snapshot (`claims`) does not overlap the range of another
///    region.
#[derive(Debug, Default)]
pub struct StoreMeta {
    /// The initialized regions on this store, by id.
    regions: BTreeMap<RegionId, RegionEntry>,
    /// The range index, which maps each region's start key to its id.
    ranges: BTreeMap<Bytes, RegionId>,
    /// The uninitialized peers, which a Raft message has created and which know neither their range nor their
    /// members.
    pub newcomers: UninitializedPeers,
    /// The store's rate limiter for consistency checks, with the queue of regions that wait for one.
    pub(crate) checks: CheckBudget,
    /// The key ranges that are reserved for snapshots which were accepted but are not installed yet. Each is
    /// stored under a number that identifies the reservation.
    claims: BTreeMap<u64, Arc<Region>>,
    last_claim: u64,
}

#[derive(Debug)]
struct RegionEntry {
    region: Arc<Region>,
    /// Raft id of the region's leader, as last recorded by this store's peer of the region. `Some(0)` means
    /// that the peer knows no leader, and `None` that it has recorded nothing yet.
    leader_id: Option<u64>,
    /// The leader's state that lets any thread serve lease reads. It is set while the local peer is the
    /// leader and has a lease.
    reader: Option<ReadDelegate>,
    /// An entry of its own term that the local peer has applied as the leader. A change of leader clears it.
    applied_as_leader: Option<LogId>,
}

/// Reserves the key range of an incoming snapshot, so that no other region can take it. Dropping the claim
/// releases the range.
#[derive(Debug)]
pub struct RangeClaim {
    store_meta: Arc<Mutex<StoreMeta>>,
    number: u64,
}

impl Drop for RangeClaim {
    fn drop(&mut self) {
        self.store_meta.lock().expect("the lock is not poisoned").claims.remove(&self.number);
    }
}

impl RangeClaim {
    /// Reserves the range of `region` in `store_meta`.
    ///
    /// # Errors
    /// Returns the id of another region that holds or has reserved an overlapping range.
    pub fn new(
        store_meta: &Arc<Mutex<StoreMeta>>,
        region: Region,
    ) -> std::result::Result<RangeClaim, RegionId> {
        let mut meta = store_meta.lock().expect("the lock is not poisoned");
        if let Some(other) = meta.overlapping(&region) {
            return Err(other.id);
        }
        meta.last_claim += 1;
        let number = meta.last_claim;
        meta.claims.insert(number, region.into());
        Ok(RangeClaim { store_meta: Arc::clone(store_meta), number })
    }
}

impl StoreMeta {
    /// Adds an initialized region, or updates it after its range or its members have changed.
    pub fn set_region(&mut self, region: impl Into<Arc<Region>>) {
        let region = region.into();
        self.remove_range(region.id);
        self.newcomers.forget(region.id);
        self.put_region(region);
    }

    /// Updates the store's index of regions after a split. The regions in `parts` replace the original
    /// region, and one of them keeps its id.
    ///
    /// A new region may already have an uninitialized peer here, created by a message from a store that
    /// applied the split sooner. This function does not change the list of uninitialized peers (`newcomers`).
    /// Such a peer leaves that list later, when it is told about the split.
    pub fn split_region(&mut self, parts: &[Arc<Region>]) {
        parts.iter().for_each(|part| self.remove_range(part.id));
        parts.iter().for_each(|part| self.put_region(Arc::clone(part)));
    }

    fn put_region(&mut self, region: Arc<Region>) {
        let other = self.overlapping_regions(&region).next().map(|other| other.id);
        assert!(
            other.is_none(),
            "the key ranges of regions {other:?} and {} overlap; `split_region` must return disjoint ranges, \
             and `on_ready_split` must put all of them into the store map at once",
            region.id
        );
        self.ranges.insert(region.start_key.clone(), region.id);
        let leader_id = self.regions.get(&region.id).and_then(|entry| entry.leader_id);
        let applied_as_leader = self.regions.get(&region.id).and_then(|entry| entry.applied_as_leader);
        self.regions.insert(region.id, RegionEntry { region, leader_id, reader: None, applied_as_leader });
    }

    /// Removes a region and all state that is kept for it.
    pub fn remove_region(&mut self, region_id: RegionId) {
        self.remove_range(region_id);
        self.regions.remove(&region_id);
        self.checks.forget(region_id);
        self.newcomers.forget(region_id);
    }

    /// Returns the region with this id, if it has an initialized peer on this store.
    pub fn region(&self, region_id: RegionId) -> Option<&Arc<Region>> {
        self.regions.get(&region_id).map(|entry| &entry.region)
    }

    /// Returns all regions that have an initialized peer on this store, in ascending order of id.
    pub fn regions(&self) -> impl Iterator<Item = &Arc<Region>> {
        self.regions.values().map(|entry| &entry.region)
    }

    /// Returns another region whose range overlaps that of `region`. It is either on this store, or has
    /// reserved its range for an accepted snapshot.
    pub fn overlapping(&self, region: &Region) -> Option<&Arc<Region>> {
        let claimed = self.claims.values();
        let mut claimed = claimed.filter(|other| other.id != region.id && ranges_overlap(other, region));
        self.overlapping_regions(region).next().or_else(|| claimed.next())
    }

    /// Returns the other regions on this store whose ranges overlap that of `region`, in key order.
    fn overlapping_regions(&self, region: &Region) -> impl Iterator<Item = &Arc<Region>> {
        let start = &region.start_key[..];
        let before = self.ranges.range::<[u8], _>((Bound::Unbounded, Bound::Excluded(start))).next_back();
        let from = self.ranges.range::<[u8], _>((Bound::Included(start), Bound::Unbounded));
        let others = before.into_iter().chain(from).filter_map(|(_, id)| self.region(*id));
        others
            .take_while(|other| region.end_key.is_empty() || other.start_key < region.end_key)
            .filter(|other| other.id != region.id && ranges_overlap(other, region))
    }

    /// Returns `region` and its neighbors on this store, in key order: up to `count` regions before it, and
    /// up to `count` after it. The result covers one contiguous key range, so it stops where this store does
    /// not hold the next region.
    pub fn neighbourhood(&self, region: &Region, count: usize) -> Vec<Region> {
        let start = &region.start_key[..];
        let before = self.ranges.range::<[u8], _>((Bound::Unbounded, Bound::Excluded(start))).rev();
        let mut found = Vec::new();
        let mut boundary = region.start_key.clone();
        for other in before.take(count).map_while(|(_, id)| self.region(*id)) {
            if other.end_key != boundary {
                break;
            }
            boundary = other.start_key.clone();
            found.push(Region::clone(other));
        }
        found.reverse();
        found.push(region.clone());
        boundary = region.end_key.clone();
        for _ in 0..count {
            let next = self.ranges.get(&boundary).filter(|_| !boundary.is_empty());
            let Some(other) = next.and_then(|id| self.region(*id)) else { break };
            boundary = other.end_key.clone();
            found.push(Region::clone(other));
        }
        found
    }

    /// Stores a leader's renewed lease where all threads can see it, so that they can serve reads without
    /// asking the leader. `delegate` holds the lease's expiry time, and the leader's region, term and applied
    /// index.
    pub fn set_reader(&mut self, delegate: ReadDelegate) {
        if let Some(entry) = self.regions.get_mut(&delegate.region.id) {
            entry.reader = Some(delegate);
        }
    }

    /// Stops other threads from serving lease reads of a region, because its leader has lost the lease.
    pub fn remove_reader(&mut self, region_id: RegionId) {
        if let Some(entry) = self.regions.get_mut(&region_id) {
            entry.reader = None;
        }
    }

    /// Returns the leader's published state for lease reads of a region, if its lease is still valid at
    /// `now`.
    pub fn reader(&self, region_id: RegionId, now: Micros) -> Option<&ReadDelegate> {
        self.regions.get(&region_id)?.reader.as_ref().filter(|delegate| now < delegate.lease_until)
    }

    /// Returns the leader's published state for lease reads of a region, even if its lease has expired.
    pub fn reader_even_if_expired(&self, region_id: RegionId) -> Option<&ReadDelegate> {
        self.regions.get(&region_id)?.reader.as_ref()
    }

    /// Records the leader that the region's local peer knows. A `leader_id` of 0 means that it knows none.
    pub fn set_leader(&mut self, region_id: RegionId, leader_id: u64) {
        if let Some(entry) = self.regions.get_mut(&region_id) {
            (entry.leader_id, entry.applied_as_leader) = (Some(leader_id), None);
        }
    }

    /// Records that the local peer leads the region in the term of `applied`, and has applied that entry.
    pub fn set_applied_as_leader(&mut self, region_id: RegionId, applied: LogId) {
        if let Some(entry) = self.regions.get_mut(&region_id) {
            entry.applied_as_leader = Some(applied);
        }
    }

    /// Returns the region and the entry that [`StoreMeta::set_applied_as_leader`] has recorded, unless the leader
    /// has changed since.
    pub fn led_region(&self, region_id: RegionId) -> Option<(Arc<Region>, LogId)> {
        let entry = self.regions.get(&region_id)?;
        Some((entry.region.clone(), entry.applied_as_leader?))
    }

    /// Returns the region's peer on `store_id` if that peer last reported itself as the leader.
    pub fn local_leader(&self, region_id: RegionId, store_id: StoreId) -> Option<Peer> {
        let entry = self.regions.get(&region_id)?;
        find_peer(&entry.region, store_id).filter(|peer| entry.leader_id == Some(peer.id)).copied()
    }

    /// Counts the computation of a region's checksum against the store's rate limit for consistency checks;
    /// see [`CheckBudget::charge`].
    pub(crate) fn charge_check(&mut self, region_id: RegionId, bytes: u64, started_at: Micros, now: Micros) {
        self.checks.charge(region_id, self.regions.len(), bytes, started_at, now);
        if !self.regions.contains_key(&region_id) {
            self.checks.forget(region_id);
        }
    }

    /// Checks that this store leads the region, and that the client's `epoch` matches the region's key range.
    /// This lets the store reject a write before it is queued for the region's peer.
    ///
    /// Returns the region if both checks pass. Returns `None` if the checks cannot be made, because the store
    /// does not know the region or does not know its leader yet.
    ///
    /// # Errors
    /// `NotLeader` if the peer on `store_id` is not the leader, or `EpochNotMatch` if the region's range has
    /// changed.
    pub fn writable_region(
        &self,
        region_id: RegionId,
        epoch: Option<RegionEpoch>,
        store_id: StoreId,
    ) -> Result<Option<Arc<Region>>> {
        let Some(RegionEntry { region, leader_id: Some(leader_id), .. }) = self.regions.get(&region_id)
        else {
            return Ok(None);
        };
        if find_peer(region, store_id).is_none_or(|peer| peer.id != *leader_id) {
            let leader = find_peer_by_id(region, *leader_id).copied();
            return Err(Error::NotLeader { region_id, leader });
        }
        if epoch.is_some_and(|request_epoch| {
            request_epoch.version != region.region_epoch.unwrap_or_default().version
        }) {
            return Err(Error::EpochNotMatch(self.regions_since(epoch.unwrap_or_default(), region)));
        }
        Ok(Some(region.clone()))
    }

    /// Returns the regions to list in an `EpochNotMatch` error, so that the client can update its region
    /// cache. These are `region` itself, and the neighbors on this store that may have been split off it.
    ///
    /// `epoch` is the client's outdated epoch. Each region that is split off raises the epoch's version by
    /// one. So a client that is two versions behind has missed at most two new regions, and the version
    /// difference limits the list.
    pub fn regions_since(&self, epoch: RegionEpoch, region: &Region) -> Vec<Region> {
        let version = region.region_epoch.unwrap_or_default().version;
        let splits = usize::try_from(version.saturating_sub(epoch.version)).unwrap_or(usize::MAX);
        self.neighbourhood(region, splits.min(SIBLINGS_MAX))
    }

    /// Returns the key ranges that no region on this store holds, in key order. An empty end key means no
    /// upper bound.
    pub fn gaps(&self) -> Vec<(Bytes, Bytes)> {
        let mut gaps = Vec::new();
        let mut covered_to = Bytes::new();
        for (start, region_id) in &self.ranges {
            if *start > covered_to {
                gaps.push((covered_to, start.clone()));
            }
            match self.region(*region_id).map(|region| region.end_key.clone()) {
                Some(end) if !end.is_empty() => covered_to = end,
                _ => return gaps,
            }
        }
        gaps.push((covered_to, Bytes::new()));
        gaps
    }

    fn remove_range(&mut self, region_id: RegionId) {
        if let Some(entry) = self.regions.get(&region_id)
            && self.ranges.get(&entry.region.start_key[..]) == Some(&region_id)
        {
            self.ranges.remove(&entry.region.start_key[..]);
        }
    }
}

/// Maximum number of adjacent regions that an `EpochNotMatch` error lists on each side of the requested
/// region. A client that needs more asks the scheduler.
const SIBLINGS_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;
    use proto::metapb::Peer;

    fn region(id: u64, start: &'static str, end: &'static str) -> Region {
        Region {
            id,
            start_key: start.into(),
            end_key: end.into(),
            peers: vec![Peer::voter(id * 10, 1)],
            ..Region::default()
        }
    }

    #[test]
    fn shrunk_or_removed_region_releases_its_range() {
        let mut meta = StoreMeta::default();
        meta.set_region(region(1, "", ""));
        assert_eq!(meta.overlapping(&region(2, "m", "")).map(|region| region.id), Some(1));
        meta.set_region(region(1, "", "m"));
        assert_eq!(meta.overlapping(&region(2, "m", "")), None);
        meta.remove_region(1);
        assert_eq!(meta.overlapping(&region(2, "", "m")), None);
    }

    #[test]
    fn gaps_are_the_ranges_that_no_region_covers() {
        let gaps = |regions: &[Region]| {
            let mut meta = StoreMeta::default();
            regions.iter().for_each(|region| meta.set_region(region.clone()));
            let text = |key: Bytes| String::from_utf8(key.to_vec()).unwrap();
            let gaps = meta.gaps().into_iter().map(|(start, end)| (text(start), text(end)));
            gaps.collect::<Vec<(String, String)>>()
        };
        let gap = |start: &str, end: &str| (start.to_owned(), end.to_owned());
        assert_eq!(gaps(&[]), [gap("", "")]);
        assert_eq!(gaps(&[region(1, "", "")]), []);
        assert_eq!(gaps(&[region(1, "", "f"), region(2, "f", "")]), []);
        assert_eq!(
            gaps(&[region(1, "c", "f"), region(2, "m", "p")]),
            [gap("", "c"), gap("f", "m"), gap("p", "")]
        );
    }

    #[test]
    fn range_claim_blocks_overlapping_regions_until_it_is_dropped() {
        let meta = Arc::new(Mutex::new(StoreMeta::default()));
        let overlapping = |region: &Region| meta.lock().unwrap().overlapping(region).map(|region| region.id);
        let claim = RangeClaim::new(&meta, region(1, "a", "m")).unwrap();
        assert_eq!(overlapping(&region(1, "a", "m")), None, "a region is not in its own way");
        assert_eq!(overlapping(&region(2, "l", "z")), Some(1));
        assert_eq!(RangeClaim::new(&meta, region(2, "l", "z")).unwrap_err(), 1);
        let second_claim = RangeClaim::new(&meta, region(1, "a", "m")).unwrap();
        drop(claim);
        assert_eq!(overlapping(&region(2, "l", "z")), Some(1), "two snapshots may be on their way");
        drop(second_claim);
        assert_eq!(overlapping(&region(2, "l", "z")), None);
    }

    #[test]
    fn overlap_lookup_matches_a_linear_search() {
        let bounds = ["", "b", "d", "f", "h"];
        let mut meta = StoreMeta::default();
        meta.set_region(region(1, "b", "d"));
        meta.set_region(region(2, "f", "h"));
        let existing = [region(1, "b", "d"), region(2, "f", "h")];
        for start in ["", "a", "b", "c", "d", "e", "f", "g", "h", "i"] {
            for end in
                bounds.iter().chain(&["c", "e", "g", "i"]).filter(|end| end.is_empty() || start < **end)
            {
                let query = Region { start_key: start.into(), end_key: (*end).into(), ..region(3, "", "") };
                let expected =
                    existing.iter().find(|other| ranges_overlap(other, &query)).map(|other| other.id);
                assert_eq!(meta.overlapping(&query).map(|other| other.id), expected, "{start}..{end}");
            }
        }
    }

    #[test]
    fn split_updates_all_ranges_atomically() {
        let mut meta = StoreMeta::default();
        meta.set_region(region(1, "", ""));
        meta.set_leader(1, 10);
        meta.split_region(&[
            region(2, "", "g").into(),
            region(3, "g", "m").into(),
            region(1, "m", "").into(),
        ]);
        let region_id_in = |(start, end)| meta.overlapping(&region(9, start, end)).map(|region| region.id);
        assert_eq!([("a", "b"), ("g", "h"), ("m", "n"), ("z", "")].map(region_id_in), [2, 3, 1, 1].map(Some));
        assert!(meta.gaps().is_empty());
        assert!(meta.writable_region(1, None, 1).unwrap().is_some(), "who led the region leads it still");
        assert!(meta.writable_region(2, None, 1).unwrap().is_none(), "nobody knows yet who leads this one");
    }

    #[test]
    fn regions_since_includes_siblings_split_off_after_the_given_epoch() {
        let mut meta = StoreMeta::default();
        let with_version = |version: u64, region: Region| Region {
            region_epoch: Some(RegionEpoch { conf_ver: 1, version }),
            ..region
        };
        let parts = [region(2, "", "c"), region(3, "c", "f"), region(1, "f", "m"), region(4, "m", "")];
        parts.iter().for_each(|part| meta.set_region(with_version(4, part.clone())));
        let region_ids_since = |version: u64| {
            let client_epoch = RegionEpoch { conf_ver: 1, version };
            let regions = meta.regions_since(client_epoch, &with_version(4, region(1, "f", "m")));
            regions.into_iter().map(|region| region.id).collect::<Vec<u64>>()
        };
        assert_eq!(region_ids_since(4), [1]);
        assert_eq!(region_ids_since(3), [3, 1, 4]);
        assert_eq!(region_ids_since(1), [2, 3, 1, 4]);
        assert_eq!(region_ids_since(0), [2, 3, 1, 4]);
        assert_eq!(region_ids_since(u64::MAX), [1]);
    }
}
