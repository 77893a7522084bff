//! What a store knows about all its regions together: which keys belong to which of them, and which are spoken for.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use proto::metapb::{Peer, Region, RegionEpoch};

use super::check_budget::CheckBudget;
use super::newcomers::Newcomers;
use super::region::{find_peer, find_peer_by_id, ranges_overlap};
use crate::clock::Micros;
use crate::raftstore::{Error, RegionId, Result, StoreId};

/// What it takes to read a region under its leader's lease, anywhere in the store.
#[derive(Clone, Debug, PartialEq)]
pub struct ReadDelegate {
    /// The region.
    pub region: Arc<Region>,
    /// Raft id of its leader, which is on this store.
    pub peer_id: u64,
    /// The leader's term.
    pub term: u64,
    /// At least so much is applied.
    pub applied_index: u64,
    /// Nobody else can lead before this.
    pub lease_until: Micros,
}

/// The regions of a store. Shared by the store FSM and all peers; volatile, rebuilt at the start.
///
/// A region comes and goes, grows and shrinks in one step, here and nowhere else. Looking something up takes as long as a search
/// in a map, however many regions there are.
///
/// Invariants:
/// 1. every range in the index belongs to a region in `regions`, and starts where that region does;
/// 2. no two ranges of the index overlap, nor does a claim overlap another region's range.
#[derive(Debug, Default)]
pub struct StoreMeta {
    /// Regions that hold keys here.
    regions: BTreeMap<RegionId, Known>,
    /// Their ranges: start key → region.
    ranges: BTreeMap<Bytes, RegionId>,
    /// Peers that a message has created, and that know neither range nor members so far.
    pub newcomers: Newcomers,
    /// The budget and the queue of consistency checks.
    pub(crate) checks: CheckBudget,
    /// Ranges of snapshots that were accepted and are not installed yet, by number.
    claims: BTreeMap<u64, Arc<Region>>,
    last_claim: u64,
}

#[derive(Debug)]
struct Known {
    region: Arc<Region>,
    /// Raft id of the leader that the peer here has last told; 0 none.
    leader_id: Option<u64>,
    /// While a leader here has a lease.
    reader: Option<ReadDelegate>,
}

/// Keeps other regions out of a range that a snapshot is going to fill. Dropping it gives the range up.
#[derive(Debug)]
pub struct RangeClaim {
    store_meta: Arc<Mutex<StoreMeta>>,
    number: u64,
}

impl Drop for RangeClaim {
    fn drop(&mut self) {
        self.store_meta.lock().expect("nothing panics while it holds this lock").claims.remove(&self.number);
    }
}

impl RangeClaim {
    /// Speaks for the range of `region` in `store_meta`.
    ///
    /// # Errors
    /// The other region that holds, or claims, some of its keys.
    pub fn new(
        store_meta: &Arc<Mutex<StoreMeta>>,
        region: Region,
    ) -> std::result::Result<RangeClaim, RegionId> {
        let mut meta = store_meta.lock().expect("nothing panics while it holds this lock");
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
    /// A region that holds keys here is there, or has changed: its range, its members, or both.
    pub fn set_region(&mut self, region: impl Into<Arc<Region>>) {
        let region = region.into();
        self.remove_range(region.id);
        self.newcomers.forget(region.id);
        self.put_region(region);
    }

    /// A region has been split into `parts`, one of which is the region itself. A newcomer that is born by that stays one until it has
    /// heard of it.
    pub fn split_region(&mut self, parts: &[Arc<Region>]) {
        parts.iter().for_each(|part| self.remove_range(part.id));
        parts.iter().for_each(|part| self.put_region(Arc::clone(part)));
    }

    fn put_region(&mut self, region: Arc<Region>) {
        let other = self.held(&region).next().map(|other| other.id);
        assert!(other.is_none(), "regions {other:?} and {} hold the same keys", region.id);
        self.ranges.insert(region.start_key.clone(), region.id);
        let leader_id = self.regions.get(&region.id).and_then(|known| known.leader_id);
        self.regions.insert(region.id, Known { region, leader_id, reader: None });
    }

    /// Forgets a region.
    pub fn remove_region(&mut self, region_id: RegionId) {
        self.remove_range(region_id);
        self.regions.remove(&region_id);
        self.checks.forget(region_id);
        self.newcomers.forget(region_id);
    }

    /// A region, if it holds keys here.
    pub fn region(&self, region_id: RegionId) -> Option<&Arc<Region>> {
        self.regions.get(&region_id).map(|known| &known.region)
    }

    /// All regions that hold keys here, by id.
    pub fn regions(&self) -> impl Iterator<Item = &Arc<Region>> {
        self.regions.values().map(|known| &known.region)
    }

    /// The region that holds `key`, if it is on this store.
    pub fn region_of_key(&self, key: &[u8]) -> Option<&Arc<Region>> {
        let (_, region_id) =
            self.ranges.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back()?;
        let region = self.region(*region_id)?;
        (region.end_key.is_empty() || key < &region.end_key[..]).then_some(region)
    }

    /// Another region of this store that shares keys with `region`: one that is here, or one whose snapshot was accepted.
    pub fn overlapping(&self, region: &Region) -> Option<&Arc<Region>> {
        let claimed = self.claims.values();
        let mut claimed = claimed.filter(|other| other.id != region.id && ranges_overlap(other, region));
        self.held(region).next().or_else(|| claimed.next())
    }

    /// The other regions here that share keys with `region`, in the order of their keys.
    fn held(&self, region: &Region) -> impl Iterator<Item = &Arc<Region>> {
        let start = &region.start_key[..];
        let before = self.ranges.range::<[u8], _>((Bound::Unbounded, Bound::Excluded(start))).next_back();
        let from = self.ranges.range::<[u8], _>((Bound::Included(start), Bound::Unbounded));
        let others = before.into_iter().chain(from).filter_map(|(_, id)| self.region(*id));
        others
            .take_while(|other| region.end_key.is_empty() || other.start_key < region.end_key)
            .filter(|other| other.id != region.id && ranges_overlap(other, region))
    }

    /// The regions next to `region` on this store, up to `count` on either side as long as there is no gap, and `region` itself.
    pub fn neighbourhood(&self, region: &Region, count: usize) -> Vec<Region> {
        let start = &region.start_key[..];
        let before = self.ranges.range::<[u8], _>((Bound::Unbounded, Bound::Excluded(start))).rev();
        let mut found = Vec::new();
        let mut edge = region.start_key.clone();
        for other in before.take(count).map_while(|(_, id)| self.region(*id)) {
            if other.end_key != edge {
                break;
            }
            edge = other.start_key.clone();
            found.push(Region::clone(other));
        }
        found.reverse();
        found.push(region.clone());
        edge = region.end_key.clone();
        for _ in 0..count {
            let next = self.ranges.get(&edge).filter(|_| !edge.is_empty());
            let Some(other) = next.and_then(|id| self.region(*id)) else { break };
            edge = other.end_key.clone();
            found.push(Region::clone(other));
        }
        found
    }

    /// A leader's lease was renewed.
    pub fn set_reader(&mut self, delegate: ReadDelegate) {
        if let Some(known) = self.regions.get_mut(&delegate.region.id) {
            known.reader = Some(delegate);
        }
    }

    /// A leader has lost its lease.
    pub fn remove_reader(&mut self, region_id: RegionId) {
        if let Some(known) = self.regions.get_mut(&region_id) {
            known.reader = None;
        }
    }

    /// The delegate of a region whose leader has a lease now.
    pub fn reader(&self, region_id: RegionId, now: Micros) -> Option<&ReadDelegate> {
        self.regions.get(&region_id)?.reader.as_ref().filter(|delegate| now < delegate.lease_until)
    }

    /// The same, whether its lease is over or not.
    pub fn any_reader(&self, region_id: RegionId) -> Option<&ReadDelegate> {
        self.regions.get(&region_id)?.reader.as_ref()
    }

    /// The peer of a region has heard of another leader; 0 none.
    pub fn set_leader(&mut self, region_id: RegionId, leader_id: u64) {
        if let Some(known) = self.regions.get_mut(&region_id) {
            known.leader_id = Some(leader_id);
        }
    }

    /// Returns the region's peer on `store_id` if that peer last reported itself as the leader.
    pub fn local_leader(&self, region_id: RegionId, store_id: StoreId) -> Option<Peer> {
        let known = self.regions.get(&region_id)?;
        find_peer(&known.region, store_id).filter(|own| known.leader_id == Some(own.id)).copied()
    }

    /// Charges the computation of a region's checksum to the budget; see [`CheckBudget::charge`].
    pub(crate) fn charge_check(&mut self, region_id: RegionId, bytes: u64, began: Micros, now: Micros) {
        self.checks.charge(region_id, self.regions.len(), bytes, began, now);
        if !self.regions.contains_key(&region_id) {
            self.checks.forget(region_id);
        }
    }

    /// The region, for a write by somebody who knows it as of `epoch`; `None` if too little is known of it to tell.
    ///
    /// # Errors
    /// `NotLeader` if the peer on `store_id` knows that it does not lead, `EpochNotMatch` if the region's range has changed.
    pub fn writable_region(
        &self,
        region_id: RegionId,
        epoch: Option<RegionEpoch>,
        store_id: StoreId,
    ) -> Result<Option<Arc<Region>>> {
        let Some(Known { region, leader_id: Some(leader_id), .. }) = self.regions.get(&region_id) else {
            return Ok(None);
        };
        if find_peer(region, store_id).is_none_or(|own| own.id != *leader_id) {
            let leader = find_peer_by_id(region, *leader_id).copied();
            return Err(Error::NotLeader { region_id, leader });
        }
        if epoch.is_some_and(|known| known.version != region.region_epoch.unwrap_or_default().version) {
            return Err(Error::EpochNotMatch(self.regions_since(epoch.unwrap_or_default(), region)));
        }
        Ok(Some(region.clone()))
    }

    /// `region`, and what else a client has to learn that knew it as of `epoch`: the regions that were split off since, as far as they
    /// are here. Each split has raised the version by the number of regions that came into being.
    pub fn regions_since(&self, epoch: RegionEpoch, region: &Region) -> Vec<Region> {
        let version = region.region_epoch.unwrap_or_default().version;
        let splits = usize::try_from(version.saturating_sub(epoch.version)).unwrap_or(usize::MAX);
        self.neighbourhood(region, splits.min(SIBLINGS_MAX))
    }

    /// The ranges that no region holds, in order; an empty end is beyond all keys.
    pub fn gaps(&self) -> Vec<(Bytes, Bytes)> {
        let mut gaps = Vec::new();
        let mut covered = Bytes::new();
        for (start, region_id) in &self.ranges {
            if *start > covered {
                gaps.push((covered, start.clone()));
            }
            match self.region(*region_id).map(|region| region.end_key.clone()) {
                Some(end) if !end.is_empty() => covered = end,
                _ => return gaps,
            }
        }
        gaps.push((covered, Bytes::new()));
        gaps
    }

    fn remove_range(&mut self, region_id: RegionId) {
        if let Some(known) = self.regions.get(&region_id)
            && self.ranges.get(&known.region.start_key[..]) == Some(&region_id)
        {
            self.ranges.remove(&known.region.start_key[..]);
        }
    }
}

/// A client is told of so many regions on either side at the most: one that knows less asks the scheduler.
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
    fn a_key_belongs_to_the_region_whose_range_holds_it() {
        let mut meta = StoreMeta::default();
        meta.set_region(region(1, "", "g"));
        meta.set_region(region(2, "m", ""));
        let of = |key: &str| meta.region_of_key(key.as_bytes()).map(|region| region.id);
        assert_eq!(
            [of("a"), of("fz"), of("g"), of("k"), of("m"), of("z")],
            [Some(1), Some(1), None, None, Some(2), Some(2)]
        );
    }

    #[test]
    fn a_region_that_shrinks_gives_its_keys_back() {
        let mut meta = StoreMeta::default();
        meta.set_region(region(1, "", ""));
        assert_eq!(meta.overlapping(&region(2, "m", "")).map(|region| region.id), Some(1));
        meta.set_region(region(1, "", "m"));
        assert_eq!(meta.overlapping(&region(2, "m", "")), None);
        meta.remove_region(1);
        assert_eq!(meta.region_of_key(b"a"), None);
    }

    #[test]
    fn gaps_are_what_no_region_holds() {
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
    fn an_accepted_snapshot_keeps_others_out_until_it_is_done() {
        let meta = Arc::new(Mutex::new(StoreMeta::default()));
        let overlapping = |region: &Region| meta.lock().unwrap().overlapping(region).map(|region| region.id);
        let claim = RangeClaim::new(&meta, region(1, "a", "m")).unwrap();
        assert_eq!(overlapping(&region(1, "a", "m")), None, "a region is not in its own way");
        assert_eq!(overlapping(&region(2, "l", "z")), Some(1));
        assert_eq!(RangeClaim::new(&meta, region(2, "l", "z")).unwrap_err(), 1);
        let again = RangeClaim::new(&meta, region(1, "a", "m")).unwrap();
        drop(claim);
        assert_eq!(overlapping(&region(2, "l", "z")), Some(1), "two snapshots may be on their way");
        drop(again);
        assert_eq!(overlapping(&region(2, "l", "z")), None);
    }

    #[test]
    fn overlaps_are_found_among_all_regions_whatever_they_look_like() {
        let bounds = ["", "b", "d", "f", "h"];
        let mut meta = StoreMeta::default();
        meta.set_region(region(1, "b", "d"));
        meta.set_region(region(2, "f", "h"));
        let here = [region(1, "b", "d"), region(2, "f", "h")];
        for start in ["", "a", "b", "c", "d", "e", "f", "g", "h", "i"] {
            for end in
                bounds.iter().chain(&["c", "e", "g", "i"]).filter(|end| end.is_empty() || start < **end)
            {
                let asked = Region { start_key: start.into(), end_key: (*end).into(), ..region(3, "", "") };
                let expected = here.iter().find(|other| ranges_overlap(other, &asked)).map(|other| other.id);
                assert_eq!(meta.overlapping(&asked).map(|other| other.id), expected, "{start}..{end}");
            }
        }
    }

    #[test]
    fn a_split_gives_each_part_its_keys_in_one_step() {
        let mut meta = StoreMeta::default();
        meta.set_region(region(1, "", ""));
        meta.set_leader(1, 10);
        meta.split_region(&[
            region(2, "", "g").into(),
            region(3, "g", "m").into(),
            region(1, "m", "").into(),
        ]);
        let of = |key: &str| meta.region_of_key(key.as_bytes()).map(|region| region.id);
        assert_eq!([of("a"), of("g"), of("m"), of("z")], [Some(2), Some(3), Some(1), Some(1)]);
        assert!(meta.gaps().is_empty());
        assert!(meta.writable_region(1, None, 1).unwrap().is_some(), "who led the region leads it still");
        assert!(meta.writable_region(2, None, 1).unwrap().is_none(), "nobody knows yet who leads this one");
    }

    #[test]
    fn a_client_learns_the_regions_that_were_split_off_since() {
        let mut meta = StoreMeta::default();
        let with_version = |version: u64, region: Region| Region {
            region_epoch: Some(RegionEpoch { conf_ver: 1, version }),
            ..region
        };
        let parts = [region(2, "", "c"), region(3, "c", "f"), region(1, "f", "m"), region(4, "m", "")];
        parts.iter().for_each(|part| meta.set_region(with_version(4, part.clone())));
        let told = |version: u64| {
            let known = RegionEpoch { conf_ver: 1, version };
            let regions = meta.regions_since(known, &with_version(4, region(1, "f", "m")));
            regions.into_iter().map(|region| region.id).collect::<Vec<u64>>()
        };
        assert_eq!(told(4), [1]);
        assert_eq!(told(3), [3, 1, 4]);
        assert_eq!(told(1), [2, 3, 1, 4]);
        assert_eq!(told(0), [2, 3, 1, 4]);
        assert_eq!(told(u64::MAX), [1]);
    }
}
