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
        let now = self.by_start.range::<[u8], _>(up_to).next_back().map(|(_, info)| info).filter(holds);
        now.or_else(|| self.former.range::<[u8], _>(up_to).rev().map(|(_, old)| &old.info).find(holds))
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
        let (region, reported) = (&info.region, epoch(&info.region));
        let stale = |what| Err(Error::Stale { region_id: region.id, what });
        if let Some(known) = self.get(region.id) {
            let RegionEpoch { version, conf_ver } = epoch(&known.region);
            if reported.version < version || reported.conf_ver < conf_ver {
                return stale(format!("the region already has version {version} and conf_ver {conf_ver}"));
            }
            if info.term != 0 && info.term < known.term {
                return stale(format!("its term {} is below the known term {}", info.term, known.term));
            }
        }
        for other in self.scan(&region.start_key, &region.end_key, usize::MAX) {
            let (id, version) = (other.region.id, epoch(&other.region).version);
            if id != region.id && version >= reported.version {
                return stale(format!("it overlaps region {id}, which has version {version}"));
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
        let gone = overlapping.filter(|id| *id != region.id).collect::<Vec<_>>();
        for id in gone.iter().chain([&region.id]) {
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
        Ok(gone)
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

fn has_same_range(one: &Region, other: &Region) -> bool {
    one.start_key == other.start_key && one.end_key == other.end_key
}
