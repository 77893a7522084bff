//! What a client knows of the regions, kept as the official clients keep it: it believes what it has learnt until a store tells it
//! better, and asks the scheduler for what it does not know.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use proto::metapb::{Peer, Region, RegionEpoch};

/// Regions by their start keys. No two of them overlap.
#[derive(Debug, Default)]
pub struct RegionCache(BTreeMap<Bytes, Known>);

/// A region, as far as a client knows.
#[derive(Clone, Debug, PartialEq)]
pub struct Known {
    /// Range, epoch and peers.
    pub region: Region,
    /// Who leads it; nobody, if the client has to try.
    pub leader: Option<Peer>,
}

impl RegionCache {
    /// The region that holds a key, or the keys right below it.
    pub fn find(&self, key: &[u8], below: bool) -> Option<&Known> {
        let upper = if below { Bound::Excluded(key) } else { Bound::Included(key) };
        let (_, known) = self.0.range::<[u8], _>((Bound::Unbounded, upper)).next_back()?;
        let end = &known.region.end_key;
        let reaches = end.is_empty() || if below { &end[..] >= key } else { &end[..] > key };
        reaches.then_some(known)
    }

    /// Learns of a region, in the place of all that it overlaps; unless something newer is known of the same keys.
    pub fn learn(&mut self, region: Region, leader: Option<Peer>) {
        let overlaps = |known: &Known| kv::raftstore::meta::region::ranges_overlap(&known.region, &region);
        let epoch = |region: &Region| region.region_epoch.unwrap_or_default();
        let RegionEpoch { version, conf_ver } = epoch(&region);
        let is_newer = |known: &Known| {
            let known = epoch(&known.region);
            known.version > version || (known.version == version && known.conf_ver > conf_ver)
        };
        if self.0.values().any(|known| overlaps(known) && is_newer(known)) {
            return;
        }
        self.0.retain(|_, known| !overlaps(known));
        self.0.insert(region.start_key.clone(), Known { region, leader });
    }

    /// Somebody else leads the region; nobody knows who if there is none.
    pub fn set_leader(&mut self, region_id: u64, leader: Option<Peer>) {
        if let Some(known) = self.0.values_mut().find(|known| known.region.id == region_id) {
            known.leader = leader;
        }
    }

    /// What is known of a region is out of date.
    pub fn forget(&mut self, region_id: u64) {
        self.0.retain(|_, known| known.region.id != region_id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn region(id: u64, start: &'static str, end: &'static str, version: u64) -> Region {
        let region_epoch = Some(RegionEpoch { conf_ver: 1, version });
        Region { id, start_key: start.into(), end_key: end.into(), region_epoch, ..Region::default() }
    }

    fn found(cache: &RegionCache, key: &str, below: bool) -> Option<u64> {
        cache.find(key.as_bytes(), below).map(|known| known.region.id)
    }

    #[test]
    fn newer_regions_take_the_place_of_those_that_they_overlap() {
        let mut cache = RegionCache::default();
        cache.learn(region(1, "", "", 1), None);
        cache.learn(region(1, "", "m", 2), None);
        assert_eq!((found(&cache, "a", false), found(&cache, "m", false)), (Some(1), None));
        cache.learn(region(2, "m", "", 2), None);
        assert_eq!((found(&cache, "m", true), found(&cache, "m", false)), (Some(1), Some(2)));
        cache.learn(region(1, "", "", 1), None);
        assert_eq!(found(&cache, "z", false), Some(2), "old news");
        cache.forget(2);
        assert_eq!(found(&cache, "z", false), None);
    }

    #[test]
    fn a_leader_is_believed_until_it_says_no() {
        let mut cache = RegionCache::default();
        cache.learn(region(1, "", "", 1), Some(Peer::voter(10, 1)));
        cache.set_leader(1, Some(Peer::voter(20, 2)));
        cache.set_leader(9, None);
        assert_eq!(cache.find(b"k", false).and_then(|known| known.leader), Some(Peer::voter(20, 2)));
    }
}
