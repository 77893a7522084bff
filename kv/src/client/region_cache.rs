//! The region cache: which peer gets the request for a key, and how failures correct that choice.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use bytes::Bytes;
use proto::kvrpcpb::Context;
use proto::metapb::{Peer, Region};

use super::failure::Failure;

/// The way in which a region cache treats incomplete or conflicting information.
///
/// | case | `AskScheduler` | `ProbePeers` |
/// |---|---|---|
/// | a region has no known leader | the region is not cached | its peers are tried in turn |
/// | a store names a leader that is not a cached peer | the region is evicted | that leader is used |
/// | a new region overlaps a cached one with a newer epoch | the new one replaces it | the new one is ignored |
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CachePolicy {
    /// Asks the scheduler again if a region's leader is unknown. The gRPC client uses this policy.
    #[default]
    AskScheduler,
    /// Tries a region's peers in turn if its leader is unknown. The simulations that grade students'
    /// solutions use this policy, so its behavior must not change.
    ProbePeers,
}

/// The region and the peer to which one attempt at a request is sent.
#[derive(Clone, Debug, PartialEq)]
pub struct Route {
    /// The region, as the client knows it.
    pub region: Region,
    /// The peer that gets the request.
    pub peer: Peer,
}

impl Route {
    /// Returns the request context, the header that names this route's region and peer.
    pub fn context(&self) -> Context {
        let Region { id: region_id, region_epoch, .. } = self.region;
        Context { region_id, region_epoch, peer: Some(self.peer), ..Context::default() }
    }
}

/// The regions that a client knows. An entry stays until a failure or an overlapping region replaces it.
#[derive(Clone, Debug, Default)]
pub struct RegionCache {
    policy: CachePolicy,
    /// The regions and their leaders, by start key. No two regions overlap.
    regions: BTreeMap<Bytes, (Region, Option<Peer>)>,
}

impl RegionCache {
    /// Creates an empty cache.
    pub fn new(policy: CachePolicy) -> RegionCache {
        RegionCache { policy, regions: BTreeMap::new() }
    }

    /// Returns the route to the region that holds `key`, or `None` if the scheduler must be asked first. If
    /// the leader is unknown, the number `rotation` selects which of the region's peers to try.
    pub fn route(&self, key: &[u8], rotation: u64) -> Option<Route> {
        let (_, entry) = self.regions.range::<[u8], _>((Unbounded, Included(key))).next_back()?;
        route_to(entry, rotation).filter(|route| ends_after(&route.region, key))
    }

    /// Returns the route to the region that holds the keys just below `key`, where a reverse scan starts.
    /// Otherwise works like [`RegionCache::route`].
    pub fn route_below(&self, key: &[u8], rotation: u64) -> Option<Route> {
        let (_, entry) = self.regions.range::<[u8], _>((Unbounded, Excluded(key))).next_back()?;
        route_to(entry, rotation)
            .filter(|route| ends_after(&route.region, key) || route.region.end_key == key)
    }

    /// Caches `region` and its `leader`, and evicts all cached regions that overlap it. Does nothing if the
    /// [`CachePolicy`] says to ignore `region`.
    pub fn insert(&mut self, region: Region, leader: Option<Peer>) {
        let epoch = |region: &Region| region.region_epoch.map(|epoch| (epoch.version, epoch.conf_ver));
        let is_ignored = match self.policy {
            CachePolicy::AskScheduler => leader.is_none(),
            CachePolicy::ProbePeers => self.overlapping(&region).any(|cached| epoch(cached) > epoch(&region)),
        };
        if is_ignored {
            return;
        }
        let replaced: Vec<Bytes> = self.overlapping(&region).map(|cached| cached.start_key.clone()).collect();
        replaced.iter().for_each(|start| _ = self.regions.remove(start));
        self.regions.insert(region.start_key.clone(), (region, leader));
    }

    /// Updates the cache after an attempt on `route` has failed.
    pub fn on_failure(&mut self, route: &Route, failure: &Failure) {
        // A newer version of the region, with another start key, may have been cached during the attempt.
        let cached = self.overlapping(&route.region).find(|entry| entry.id == route.region.id);
        let evicted = cached.map(|entry| entry.start_key.clone()).and_then(|key| self.regions.remove(&key));
        match (failure, evicted) {
            (Failure::NotLeader(leader), Some((region, _)))
                if self.policy == CachePolicy::ProbePeers || region.peers.contains(leader) =>
            {
                self.insert(region, Some(*leader));
            }
            (Failure::RegionChanged(regions), _) => {
                for region in regions {
                    // The store that led the old region most likely leads all of its parts.
                    let leader = region.peers.iter().find(|peer| peer.store_id == route.peer.store_id);
                    self.insert(region.clone(), leader.copied());
                }
            }
            _ => {}
        }
    }

    /// Returns the cached regions that share keys with `region`, in descending order.
    fn overlapping<'a>(&'a self, region: &'a Region) -> impl Iterator<Item = &'a Region> {
        let end = if region.end_key.is_empty() { Unbounded } else { Excluded(&region.end_key[..]) };
        let before_end = self.regions.range::<[u8], _>((Unbounded, end)).rev().map(|(_, (cached, _))| cached);
        before_end.take_while(|cached| ends_after(cached, &region.start_key))
    }
}

fn route_to((region, leader): &(Region, Option<Peer>), rotation: u64) -> Option<Route> {
    let round_robin_peer = || Some(region.peers[(rotation as usize).checked_rem(region.peers.len())?]);
    Some(Route { peer: leader.or_else(round_robin_peer)?, region: region.clone() })
}

fn ends_after(region: &Region, key: &[u8]) -> bool {
    region.end_key.is_empty() || region.end_key[..] > *key
}
