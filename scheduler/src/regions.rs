//! Regions by key range: together they cover the key space once, and newer news replace older ones.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use proto::metapb::{Peer, Region, RegionEpoch};

use crate::error::{Error, Result};
use crate::loads::{self, Loads};

/// What is known of a region.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RegionInfo {
    /// Range, epoch, peers. On disk.
    pub region: Region,
    /// Its leader, as of the last heartbeat. Volatile.
    pub leader: Option<Peer>,
    /// Raft term of that leader. Volatile; 0 before the first heartbeat.
    pub term: u64,
    /// Raft ids of peers that still wait for their data. Volatile.
    pub pending: Vec<u64>,
    /// Raft ids of peers that the leader has not heard for long, whether or not their stores are heard here. Volatile.
    pub down: Vec<u64>,
    /// About how many bytes it holds. Volatile; 0 if nobody knows.
    pub bytes: u64,
}

impl RegionInfo {
    /// Whether a peer is of use to a majority: it has its data, and the leader hears it.
    pub fn is_fit(&self, peer: &Peer) -> bool {
        !self.pending.contains(&peer.id) && !self.down.contains(&peer.id)
    }

    /// Whether it has a leader and so many peers, all of them fit.
    pub fn is_well(&self, replicas: usize) -> bool {
        let peers = &self.region.peers;
        self.leader.is_some() && peers.len() == replicas && peers.iter().all(|peer| self.is_fit(peer))
    }

    /// Whether a store has a peer of it.
    pub fn has_peer_on(&self, store_id: u64) -> bool {
        self.region.peers.iter().any(|peer| peer.store_id == store_id)
    }
}

/// All regions, ordered by start key.
///
/// Invariant: no two overlap. There may be a gap for the moment between the heartbeats of the two halves of a split.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Regions {
    by_start: BTreeMap<Bytes, RegionInfo>,
    start_of: BTreeMap<u64, Bytes>,
    /// What was known last of keys that nobody holds now, by start key: one half of a split has told of itself, and the other has not.
    /// Whoever asks meanwhile is sent to the old region, whose peers know better.
    former: BTreeMap<Bytes, Former>,
    loads: Loads,
}

/// A region that was, while nobody has told of all of its keys yet.
#[derive(Clone, Debug, PartialEq)]
struct Former {
    info: RegionInfo,
    /// Up to here somebody has. Kept, so that a region that has become thousands is not gone through with each of them.
    covered: Bytes,
}

impl Regions {
    /// The region that holds `key`; for a moment after a split perhaps the one that has held it before.
    pub fn at(&self, key: &[u8]) -> Option<&RegionInfo> {
        let up_to = (Bound::Unbounded, Bound::Included(key));
        let holds = |info: &&RegionInfo| ends_after(&info.region, key);
        let now = self.by_start.range::<[u8], _>(up_to).next_back().map(|(_, info)| info).filter(holds);
        now.or_else(|| self.former.range::<[u8], _>(up_to).rev().map(|(_, old)| &old.info).find(holds))
    }

    /// The region before the one that holds `key`.
    pub fn before(&self, key: &[u8]) -> Option<&RegionInfo> {
        let start = &self.at(key)?.region.start_key;
        self.by_start
            .range::<[u8], _>((Bound::Unbounded, Bound::Excluded(start.as_ref())))
            .next_back()
            .map(|(_, info)| info)
    }

    /// The region with this id.
    pub fn get(&self, id: u64) -> Option<&RegionInfo> {
        self.by_start.get(self.start_of.get(&id)?)
    }

    /// Regions with any key of `start..end` (to the last, if `end` is empty), in order, at most `limit`.
    pub fn scan<'a, 'k>(
        &'a self,
        start: &'k [u8],
        end: &'k [u8],
        limit: usize,
    ) -> impl Iterator<Item = &'a RegionInfo> + use<'a, 'k> {
        // The last one that starts at `start` or before it may reach into the range; none in front of that one does.
        let first = self.by_start.range::<[u8], _>((Bound::Unbounded, Bound::Included(start))).next_back();
        let from = first.map_or(start, |(first, _)| first.as_ref());
        self.by_start
            .range::<[u8], _>((Bound::Included(from), Bound::Unbounded))
            .map(|(_, info)| info)
            .filter(move |info| ends_after(&info.region, start))
            .take_while(move |info| end.is_empty() || info.region.start_key.as_ref() < end)
            .take(limit)
    }

    /// What the stores bear.
    pub fn loads(&self) -> &Loads {
        &self.loads
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.by_start.len()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.by_start.is_empty()
    }

    /// Whether `info` is the newest that anybody has told of its region, and of all keys of its range.
    ///
    /// | what is known | `info` is old news if |
    /// |---|---|
    /// | the same region | its `version`, its `conf_ver` or its term is lower; a term of 0 is none |
    /// | another region with some of its keys | its `version` is not higher |
    ///
    /// # Errors
    /// [`Error::Stale`] if it is old news.
    pub fn check_newest(&self, info: &RegionInfo) -> Result<()> {
        let region = &info.region;
        let stale = |what: String| Err(Error::Stale { region_id: region.id, what });
        if let Some(known) = self.get(region.id) {
            let (old, new) = (epoch(&known.region), epoch(region));
            if new.version < old.version || new.conf_ver < old.conf_ver {
                return stale(format!(
                    "its epoch is {}.{}, and {}.{} is known",
                    new.version, new.conf_ver, old.version, old.conf_ver
                ));
            }
            if info.term != 0 && info.term < known.term {
                return stale(format!(
                    "it is of term {}, and a leader of term {} is known",
                    info.term, known.term
                ));
            }
            if has_same_range(&known.region, region) {
                return Ok(());
            }
        }
        for other in self.scan(&region.start_key, &region.end_key, usize::MAX) {
            // Whoever shares keys with another region has split or merged more often than it, or is out of date.
            if other.region.id != region.id && epoch(&other.region).version >= epoch(region).version {
                return stale(format!("region {} holds part of its range by now", other.region.id));
            }
        }
        Ok(())
    }

    /// Replaces what is known of the range of `info` by `info`. Returns the ids of the regions that are gone by that.
    ///
    /// # Errors
    /// Those of [`Regions::check_newest`]: then nothing changes.
    pub fn update(&mut self, info: RegionInfo) -> Result<Vec<u64>> {
        self.check_newest(&info)?;
        let region = &info.region;
        let start = region.start_key.clone();
        if self.get(region.id).is_some_and(|known| has_same_range(&known.region, region)) {
            self.replace(info);
            return Ok(Vec::new());
        }
        let overlapping = self.scan(&start, &region.end_key, usize::MAX).map(|other| other.region.id);
        let gone = overlapping.filter(|id| *id != region.id).collect::<Vec<_>>();
        for id in gone.iter().chain([&region.id]) {
            if let Some(start) = self.start_of.remove(id)
                && let Some(old) = self.by_start.remove(&start)
            {
                self.loads.remove(&old);
                self.former.insert(start.clone(), Former { info: old, covered: start });
            }
        }
        self.start_of.insert(region.id, start.clone());
        self.loads.add(&info);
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
        Ok(gone)
    }

    /// Replaces what is known of a region whose range is as before: that concerns no other.
    fn replace(&mut self, info: RegionInfo) {
        let Some(known) = self.by_start.get_mut(&info.region.start_key) else { return };
        if !loads::are_same(known, &info) {
            self.loads.remove(known);
            self.loads.add(&info);
        }
        *known = info;
    }

    /// The first key of `region` from `from` on that nobody holds.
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

/// Whether any key from `key` on lies in `region`, or in front of it.
fn ends_after(region: &Region, key: &[u8]) -> bool {
    region.end_key.is_empty() || region.end_key.as_ref() > key
}

fn epoch(region: &Region) -> RegionEpoch {
    region.region_epoch.unwrap_or_default()
}

fn has_same_range(one: &Region, other: &Region) -> bool {
    one.start_key == other.start_key && one.end_key == other.end_key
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
    fn looks_up_by_key_and_by_id() {
        let regions = split_at_m();
        let at = |key: &str| regions.at(key.as_bytes()).unwrap().region.id;
        assert_eq!((at(""), at("a"), at("lzzz"), at("m"), at("z")), (1, 1, 1, 2, 2));
        assert_eq!(regions.get(2).unwrap().region.start_key, "m");
        assert_eq!(regions.before(b"m").unwrap().region.id, 1);
        assert_eq!(regions.before(b"a"), None);
    }

    #[test]
    fn scans_a_range_up_to_a_limit() {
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
    fn scans_among_many_begin_and_end_where_they_should() {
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
    fn between_the_news_of_two_halves_the_old_region_is_found() {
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
    fn a_gap_is_not_found() {
        let mut regions = Regions::default();
        regions.update(region(1, "", "m", 2, 1)).unwrap();
        assert_eq!(regions.at(b"z"), None);
    }

    #[test]
    fn stale_epochs_are_refused_and_change_nothing() {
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
    fn a_deposed_leader_is_refused() {
        let mut regions = split_at_m();
        regions.update(RegionInfo { term: 7, ..region(1, "", "m", 2, 1) }).unwrap();
        assert!(regions.update(RegionInfo { term: 6, ..region(1, "", "m", 2, 1) }).is_err());
        regions.update(RegionInfo { term: 7, ..region(1, "", "m", 2, 1) }).unwrap();
    }
}
