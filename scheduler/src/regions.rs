//! The region map: all known regions by key range. Newer heartbeats replace older information.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use proto::metapb::{Peer, Region, RegionEpoch};

use crate::error::{Error, Result};
use crate::loads::{Loads, weight_of_size};

/// The state of a region, as reported by a heartbeat of its leader.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RegionInfo {
    /// The key range, epoch and peers. This is the only field that is persisted.
    pub region: Region,
    /// The leader that sent the last heartbeat.
    pub leader: Option<Peer>,
    /// The leader's Raft term, or 0 before the first heartbeat.
    pub term: u64,
    /// The ids of the peers that do not have the region's data yet, such as a new peer that is waiting for a
    /// snapshot from the leader.
    pub pending: Vec<u64>,
    /// The ids of the peers that have not responded to the leader for a long time. Their stores may still be
    /// sending heartbeats to the scheduler.
    pub down: Vec<u64>,
    /// The approximate size of the region in bytes, or 0 if it is unknown.
    pub bytes: u64,
}

impl RegionInfo {
    /// Returns whether `peer` has its data and responds to the leader, so that it could help to form a
    /// quorum.
    pub fn is_fit(&self, peer: &Peer) -> bool {
        !self.pending.contains(&peer.id) && !self.down.contains(&peer.id)
    }

    /// Returns whether the region is healthy: it has a leader and exactly `replicas` peers, none of which is
    /// pending or down.
    pub fn is_well(&self, replicas: usize) -> bool {
        let peers = &self.region.peers;
        self.leader.is_some() && peers.len() == replicas && peers.iter().all(|peer| self.is_fit(peer))
    }

    /// Returns whether the region has a peer on the store `store_id`.
    pub fn has_peer_on(&self, store_id: u64) -> bool {
        self.region.peers.iter().any(|peer| peer.store_id == store_id)
    }
}

/// All known regions, ordered by start key.
///
/// Invariant: no two regions overlap. After a split, the map has a gap until all resulting regions have
/// reported.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Regions {
    by_start: BTreeMap<Bytes, RegionInfo>,
    start_of: BTreeMap<u64, Bytes>,
    /// Outdated regions that are kept to fill gaps in this map, by start key. A gap is a key range that no
    /// current region in the map covers, for example just after a split. A lookup in a gap returns the region
    /// that used to cover it, whose peers can redirect the client.
    former: BTreeMap<Bytes, Former>,
    loads: Loads,
}

/// An outdated region that is still used for lookups, because newer regions cover only part of its key range
/// so far, as happens right after a split.
#[derive(Clone, Debug, PartialEq)]
struct Former {
    info: RegionInfo,
    /// A cursor in the old region's key range: all keys before it already belong to newer regions. The next
    /// check for full coverage resumes here. Without it, a region that has split into thousands would be
    /// scanned from its start on every heartbeat.
    covered: Bytes,
}

impl Regions {
    /// Returns the region that holds `key`. Right after a split, this may be the region that held it before.
    pub fn at(&self, key: &[u8]) -> Option<&RegionInfo> {
        let up_to = (Bound::Unbounded, Bound::Included(key));
        let holds = |info: &&RegionInfo| ends_after(&info.region, key);
        let current = self.by_start.range::<[u8], _>(up_to).next_back().map(|(_, info)| info).filter(holds);
        current.or_else(|| self.former.range::<[u8], _>(up_to).rev().map(|(_, old)| &old.info).find(holds))
    }

    /// Returns the region that precedes the one that holds `key`.
    pub fn before(&self, key: &[u8]) -> Option<&RegionInfo> {
        let start = &self.at(key)?.region.start_key;
        self.by_start
            .range::<[u8], _>((Bound::Unbounded, Bound::Excluded(start.as_ref())))
            .next_back()
            .map(|(_, info)| info)
    }

    /// Returns the region with this id.
    pub fn get(&self, id: u64) -> Option<&RegionInfo> {
        self.by_start.get(self.start_of.get(&id)?)
    }

    /// Returns at most `limit` regions that overlap `start..end`, in key order. An empty `end` means no upper
    /// bound.
    pub fn scan<'a, 'k>(
        &'a self,
        start: &'k [u8],
        end: &'k [u8],
        limit: usize,
    ) -> impl Iterator<Item = &'a RegionInfo> + use<'a, 'k> {
        // Of the regions that start at or before `start`, only the last one can reach into the range.
        let first = self.by_start.range::<[u8], _>((Bound::Unbounded, Bound::Included(start))).next_back();
        let from = first.map_or(start, |(first, _)| first.as_ref());
        self.by_start
            .range::<[u8], _>((Bound::Included(from), Bound::Unbounded))
            .map(|(_, info)| info)
            .filter(move |info| ends_after(&info.region, start))
            .take_while(move |info| end.is_empty() || info.region.start_key.as_ref() < end)
            .take(limit)
    }

    /// Returns the current load of each store.
    pub fn loads(&self) -> &Loads {
        &self.loads
    }

    /// Returns the number of known regions.
    pub fn len(&self) -> usize {
        self.by_start.len()
    }

    /// Returns whether no region is known.
    pub fn is_empty(&self) -> bool {
        self.by_start.is_empty()
    }

    /// Checks that the heartbeat `info` is not stale.
    ///
    /// A heartbeat is stale if accepting it would replace newer information, either about the same region or
    /// about any key in its range. It may come from before a split or a membership change, or from a deposed
    /// leader. A repeated heartbeat is not stale. A term of 0 means that the term is unknown, and never makes
    /// a heartbeat stale.
    ///
    /// # Errors
    /// [`Error::Stale`], with the id of the heartbeat's region, if the heartbeat is stale.
    pub fn check_newest(&self, info: &RegionInfo) -> Result<()> {
        let region = &info.region;
        let stale = |reason: String| Err(Error::Stale { region_id: region.id, what: reason });
        if let Some(known) = self.get(region.id) {
            let (old, new) = (epoch(&known.region), epoch(region));
            if new.version < old.version || new.conf_ver < old.conf_ver {
                return stale(format!(
                    "the reported epoch {}.{} is older than the known epoch {}.{} (version.conf_ver)",
                    new.version, new.conf_ver, old.version, old.conf_ver
                ));
            }
            if info.term != 0 && info.term < known.term {
                return stale(format!(
                    "the reported term {} is older than the known leader's term {}",
                    info.term, known.term
                ));
            }
            if has_same_range(&known.region, region) {
                return Ok(());
            }
        }
        for other in self.scan(&region.start_key, &region.end_key, usize::MAX) {
            // Of two regions that claim the same key, the current owner has the higher version.
            if other.region.id != region.id && epoch(&other.region).version >= epoch(region).version {
                return stale(format!(
                    "the reported range overlaps region {}, whose version is at least as high",
                    other.region.id
                ));
            }
        }
        Ok(())
    }

    /// Stores `info`, replacing the previous state of its region and all regions that it overlaps. Returns
    /// the ids of the other regions that were removed.
    ///
    /// # Errors
    /// The errors of [`Regions::check_newest`]. Nothing changes in that case.
    pub fn update(&mut self, info: RegionInfo) -> Result<Vec<u64>> {
        self.check_newest(&info)?;
        let region = &info.region;
        let start = region.start_key.clone();
        if self.get(region.id).is_some_and(|known| has_same_range(&known.region, region)) {
            self.replace(info);
            return Ok(Vec::new());
        }
        let overlapping = self.scan(&start, &region.end_key, usize::MAX).map(|other| other.region.id);
        let replaced = overlapping.filter(|id| *id != region.id).collect::<Vec<_>>();
        for id in replaced.iter().chain([&region.id]) {
            if let Some(start) = self.start_of.remove(id)
                && let Some(old) = self.by_start.remove(&start)
            {
                self.loads.remove_region(&old.region, old.leader, old.bytes);
                self.former.insert(start.clone(), Former { info: old, covered: start });
            }
        }
        self.start_of.insert(region.id, start.clone());
        self.loads.add_region(&info.region, info.leader, info.bytes);
        self.by_start.insert(start, info);
        let mut former = std::mem::take(&mut self.former);
        former.retain(|_, old| match self.gap(&old.covered, &old.info.region) {
            Some(gap) => {
                old.covered = gap;
                true
            }
            None => false,
        });
        self.former = former;
        Ok(replaced)
    }

    /// Updates a region whose range is unchanged, so that no other region is affected.
    fn replace(&mut self, info: RegionInfo) {
        let Some(known) = self.by_start.get_mut(&info.region.start_key) else { return };
        let has_same_load = (known.leader, &known.region.peers) == (info.leader, &info.region.peers)
            && weight_of_size(known.bytes) == weight_of_size(info.bytes);
        if !has_same_load {
            self.loads.remove_region(&known.region, known.leader, known.bytes);
            self.loads.add_region(&info.region, info.leader, info.bytes);
        }
        *known = info;
    }

    /// Searches the key range of `region`, starting at the key `from`, for a gap in this map. Returns the
    /// first key that no region in the map covers, or `None` if there is no gap.
    fn gap(&self, from: &Bytes, region: &Region) -> Option<Bytes> {
        let mut covered = from.clone();
        for info in self.scan(from, &region.end_key, usize::MAX) {
            if info.region.start_key > covered {
                return Some(covered);
            }
            covered = info.region.end_key.clone();
            if covered.is_empty() {
                return None;
            }
        }
        (region.end_key.is_empty() || covered < region.end_key).then_some(covered)
    }
}

/// Returns whether `key` is before the end of `region`.
fn ends_after(region: &Region, key: &[u8]) -> bool {
    region.end_key.is_empty() || region.end_key.as_ref() > key
}

fn epoch(region: &Region) -> RegionEpoch {
    region.region_epoch.unwrap_or_default()
}

fn has_same_range(first: &Region, second: &Region) -> bool {
    first.start_key == second.start_key && first.end_key == second.end_key
}

#[cfg(test)]
mod tests {
    use super::*;

    fn region(id: u64, start: &str, end: &str, version: u64, conf_ver: u64) -> RegionInfo {
        let region = Region {
            id,
            start_key: start.to_owned().into(),
            end_key: end.to_owned().into(),
            region_epoch: Some(RegionEpoch { conf_ver, version }),
            peers: Vec::new(),
        };
        RegionInfo { region, ..RegionInfo::default() }
    }

    fn split_at_m() -> Regions {
        let mut regions = Regions::default();
        regions.update(region(1, "", "", 1, 1)).unwrap();
        regions.update(region(1, "", "m", 2, 1)).unwrap();
        regions.update(region(2, "m", "", 2, 1)).unwrap();
        regions
    }

    #[test]
    fn regions_are_found_by_key_and_by_id() {
        let regions = split_at_m();
        let at = |key: &str| regions.at(key.as_bytes()).unwrap().region.id;
        assert_eq!((at(""), at("a"), at("lzzz"), at("m"), at("z")), (1, 1, 1, 2, 2));
        assert_eq!(regions.get(2).unwrap().region.start_key, "m");
        assert_eq!(regions.before(b"m").unwrap().region.id, 1);
        assert_eq!(regions.before(b"a"), None);
    }

    #[test]
    fn scan_returns_regions_in_a_range_up_to_a_limit() {
        let regions = split_at_m();
        let scan = |start: &str, end: &str, limit| {
            let found = regions.scan(start.as_bytes(), end.as_bytes(), limit);
            found.map(|info| info.region.id).collect::<Vec<_>>()
        };
        assert_eq!(scan("", "", 9), [1, 2]);
        assert_eq!(scan("", "", 1), [1]);
        assert_eq!(scan("a", "m", 9), [1]);
        assert_eq!(scan("m", "", 9), [2]);
        assert_eq!(scan("a", "n", 9), [1, 2]);
    }

    #[test]
    fn scan_returns_exactly_the_regions_that_overlap_the_range() {
        let mut regions = Regions::default();
        // Regions 10..20, 20..30, …, but for a gap at 50..60.
        for tens in (1..9u64).filter(|tens| *tens != 5) {
            let (start, end) = (format!("{tens}0"), format!("{}0", tens + 1));
            regions.update(region(tens, &start, &end, 1, 1)).unwrap();
        }
        for (start, end, found) in [
            ("", "10", vec![]),
            ("", "11", vec![1]),
            ("15", "20", vec![1]),
            ("19", "31", vec![1, 2, 3]),
            ("45", "55", vec![4]),
            ("50", "60", vec![]),
            ("55", "65", vec![6]),
            ("85", "", vec![8]),
            ("90", "", vec![]),
        ] {
            let scan = regions.scan(start.as_bytes(), end.as_bytes(), 9);
            assert_eq!(scan.map(|info| info.region.id).collect::<Vec<_>>(), found, "{start}..{end}");
        }
    }

    #[test]
    fn old_region_is_returned_until_both_split_halves_have_reported() {
        for first_half in [region(1, "", "m", 2, 1), region(2, "m", "", 2, 1)] {
            let mut regions = Regions::default();
            regions.update(region(1, "", "", 1, 1)).unwrap();
            let is_left = first_half.region.id == 1;
            regions.update(first_half).unwrap();
            let (known, unknown): (&[u8], &[u8]) = if is_left { (b"a", b"z") } else { (b"z", b"a") };
            let version = |key: &[u8]| epoch(&regions.at(key).unwrap().region).version;
            assert_eq!((version(known), version(unknown)), (2, 1));
            let second_half = if is_left { region(2, "m", "", 2, 1) } else { region(1, "", "m", 2, 1) };
            regions.update(second_half).unwrap();
            assert_eq!(regions.at(unknown).unwrap().region.region_epoch.unwrap().version, 2);
            assert!(regions.former.is_empty());
        }
    }

    #[test]
    fn key_in_a_gap_has_no_region() {
        let mut regions = Regions::default();
        regions.update(region(1, "", "m", 2, 1)).unwrap();
        assert_eq!(regions.at(b"z"), None);
    }

    #[test]
    fn stale_epochs_are_rejected_and_change_nothing() {
        let mut regions = split_at_m();
        regions.update(region(2, "m", "", 2, 5)).unwrap();
        let before = regions.clone();
        for stale in [region(1, "", "", 1, 1), region(2, "m", "", 2, 4), region(3, "a", "b", 2, 1)] {
            assert!(matches!(regions.update(stale), Err(Error::Stale { .. })));
            assert_eq!(regions, before);
        }
    }

    #[test]
    fn a_newer_region_replaces_those_it_overlaps() {
        let mut regions = split_at_m();
        assert_eq!(regions.update(region(2, "", "", 3, 1)).unwrap(), [1]);
        assert_eq!((regions.len(), regions.get(1)), (1, None));
        assert_eq!(regions.at(b"a").unwrap().region.id, 2);
    }

    #[test]
    fn heartbeat_of_a_deposed_leader_is_rejected() {
        let mut regions = split_at_m();
        regions.update(RegionInfo { term: 7, ..region(1, "", "m", 2, 1) }).unwrap();
        assert!(regions.update(RegionInfo { term: 6, ..region(1, "", "m", 2, 1) }).is_err());
        regions.update(RegionInfo { term: 7, ..region(1, "", "m", 2, 1) }).unwrap();
    }
}
