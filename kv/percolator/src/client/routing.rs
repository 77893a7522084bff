//! The region cache, which sends each request to the leader of the right region. Nothing here retries.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use futures_util::future::join_all;

use crate::cluster::{Cluster, Route, RpcError};
use crate::rpc::Rpc;

/// A cluster with a region cache. Clones share the cache.
#[derive(Clone)]
pub struct Router {
    pub cluster: Cluster,
    /// The cached routes by start key. Their ranges do not overlap.
    routes: Rc<RefCell<BTreeMap<Bytes, Route>>>,
}

/// The result of one request, with the keys that it was sent for.
pub type Batch<T> = (Vec<Bytes>, Result<T, RpcError>);

impl Router {
    pub fn new(cluster: Cluster) -> Router {
        Router { cluster, routes: Rc::default() }
    }

    /// Returns the route for `key`, from the cache or else from the scheduler.
    pub async fn route(&self, key: &Bytes) -> Result<Route, RpcError> {
        let nearest = self.routes.borrow().range(..=key.clone()).next_back().map(|(_, route)| route.clone());
        if let Some(route) = nearest.filter(|route| route.contains(key)) {
            return Ok(route);
        }
        let route = self.cluster.locate(key).await?;
        self.insert(route.clone());
        Ok(route)
    }

    /// Sends `request` along `route`, and corrects the cache if that fails.
    pub async fn send<R: Rpc>(&self, route: &Route, request: R) -> Result<R::Response, RpcError> {
        self.cluster.send(route, request).await.inspect_err(|error| self.on_error(route, error))
    }

    /// Sends `request` to the region that contains `key`.
    pub async fn send_to<R: Rpc>(&self, key: &Bytes, request: R) -> Result<R::Response, RpcError> {
        self.send(&self.route(key).await?, request).await
    }

    /// Groups the sorted `keys` by region, and sends `request` for all groups in parallel.
    pub async fn send_to_all<R: Rpc>(
        &self,
        keys: &[Bytes],
        request: impl Fn(Vec<Bytes>) -> R,
    ) -> Vec<Batch<R::Response>> {
        let (mut groups, mut rest) = (Vec::new(), keys);
        while let Some(first) = rest.first() {
            let route = self.route(first).await;
            // If the scheduler does not respond, further lookups would only add their timeouts.
            let count =
                route.as_ref().map_or(rest.len(), |route| rest.partition_point(|key| route.contains(key)));
            groups.push((route, rest[..count].to_vec()));
            rest = &rest[count..];
        }
        let send = async |(route, keys): (Result<Route, RpcError>, Vec<Bytes>)| match route {
            Ok(route) => (keys.clone(), self.send(&route, request(keys)).await),
            // The request was never sent, so even a lookup that timed out leaves no doubt about it.
            Err(_) => (keys, Err(RpcError::Unavailable)),
        };
        join_all(groups.into_iter().map(send)).await
    }

    fn on_error(&self, route: &Route, error: &RpcError) {
        self.evict(route);
        match error {
            RpcError::NotLeader(Some(leader)) => {
                self.insert(Route { region: route.region.clone(), leader: *leader });
            }
            RpcError::RegionChanged(regions) => {
                // The store that split a region usually leads all of its parts.
                for region in regions {
                    if let Some(peer) =
                        region.peers.iter().find(|peer| peer.store_id == route.leader.store_id)
                    {
                        self.insert(Route { region: region.clone(), leader: *peer });
                    }
                }
            }
            RpcError::NotLeader(None) | RpcError::Unavailable | RpcError::Timeout => {}
        }
    }

    fn insert(&self, route: Route) {
        self.evict(&route);
        self.routes.borrow_mut().insert(route.region.start_key.clone(), route);
    }

    /// Removes the cached routes whose ranges overlap that of `route`.
    fn evict(&self, route: &Route) {
        let overlaps =
            |start: &Bytes, cached: &Route| route.contains(start) || cached.contains(&route.region.start_key);
        self.routes.borrow_mut().retain(|start, cached| !overlaps(start, cached));
    }
}
