//! The region cache, which remembers routes and corrects them after errors.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

use bytes::Bytes;
use proto::metapb::Region;

use crate::cluster::{Route, RpcError};

/// The known routes, indexed by the start keys of their regions. No two of the regions overlap.
#[derive(Default)]
pub struct RegionCache {
    routes: BTreeMap<Bytes, Route>,
}

impl RegionCache {
    /// Returns the route of the region that contains `key`, if it is known.
    pub fn get(&self, key: &[u8]) -> Option<Route> {
        let (_, route) = self.routes.range::<[u8], _>((Unbounded, Included(key))).next_back()?;
        route.contains(key).then(|| route.clone())
    }

    /// Adds `route` in place of older routes. It is ignored if the cache has one that is at least as new.
    pub fn insert(&mut self, route: Route) {
        let overlaps =
            |old: &Route| old.contains(&route.region.start_key) || route.contains(&old.region.start_key);
        if self.routes.values().any(|old| overlaps(old) && version(&old.region) >= version(&route.region)) {
            return;
        }
        self.routes.retain(|_, old| !overlaps(old));
        self.routes.insert(route.region.start_key.clone(), route);
    }

    /// Learns from the `error` that a request along the route `failed` has met.
    pub fn correct(&mut self, failed: &Route, error: &RpcError) {
        // A parallel request may already have replaced the route with a better one, which must stay.
        if self.routes.get(&failed.region.start_key) == Some(failed) {
            self.routes.remove(&failed.region.start_key);
        }
        match error {
            RpcError::NotLeader(Some(leader)) => {
                self.insert(Route { region: failed.region.clone(), leader: leader.clone() });
            }
            RpcError::RegionChanged(regions) => {
                for region in regions {
                    // The error names no leaders. After a split they are usually on the same store as before.
                    if let Some(peer) =
                        region.peers.iter().find(|peer| peer.store_id == failed.leader.store_id)
                    {
                        self.insert(Route { region: region.clone(), leader: peer.clone() });
                    }
                }
            }
            RpcError::NotLeader(None) | RpcError::Unavailable | RpcError::Timeout => {}
        }
    }
}

/// Returns the version of the region's range, which grows with every split.
fn version(region: &Region) -> u64 {
    region.region_epoch.as_ref().map_or(0, |epoch| epoch.version)
}
