//! The router, which finds the regions of keys, sends requests to them, and retries failed calls.

use std::cell::RefCell;
use std::time::Duration;

use bytes::Bytes;

use super::backoff::Backoff;
use super::region_cache::RegionCache;
use crate::cluster::{Cluster, Route, RpcError};
use crate::error::Result;
use crate::rpc::Rpc;

/// An operation gives up at its first failure after this time.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(15);
/// A step that follows the decision of a commit gets this much time of its own.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(10);

/// Keys that are believed to be in one region.
pub struct Batch {
    pub route: Route,
    pub keys: Vec<Bytes>,
}

/// The connection and the region cache, which all transactions of a client share.
pub struct Router {
    cluster: Cluster,
    cache: RefCell<RegionCache>,
}

impl Router {
    /// Creates a router with an empty cache.
    pub fn new(cluster: Cluster) -> Router {
        Router { cluster, cache: RefCell::default() }
    }

    /// Returns the backoff for an operation that starts now.
    pub fn operation_backoff(&self) -> Backoff {
        Backoff::new(&self.cluster, OPERATION_TIMEOUT)
    }

    /// Returns the backoff for a cleanup, which may start after its operation's deadline.
    pub fn cleanup_backoff(&self) -> Backoff {
        Backoff::new(&self.cluster, CLEANUP_TIMEOUT)
    }

    /// Gets a new timestamp from the scheduler.
    pub async fn timestamp(&self, backoff: &mut Backoff) -> Result<u64> {
        loop {
            match self.cluster.timestamp().await {
                Ok(ts) => return Ok(ts),
                Err(_) => backoff.wait().await?,
            }
        }
    }

    /// Returns the route for `key` if it is in the cache.
    pub fn cached_route(&self, key: &[u8]) -> Option<Route> {
        self.cache.borrow().get(key)
    }

    /// Returns the route for `key`, and asks the scheduler if it is not in the cache.
    pub async fn route(&self, key: &[u8], backoff: &mut Backoff) -> Result<Route> {
        loop {
            if let Some(route) = self.cached_route(key) {
                return Ok(route);
            }
            if let Ok(route) = self.cluster.locate(key).await {
                self.cache.borrow_mut().insert(route.clone());
                return Ok(route);
            }
            backoff.wait().await?;
        }
    }

    /// Groups the sorted `keys` by region.
    pub async fn group(&self, keys: Vec<Bytes>, backoff: &mut Backoff) -> Result<Vec<Batch>> {
        let mut batches: Vec<Batch> = Vec::new();
        for key in keys {
            match batches.last_mut() {
                Some(batch) if batch.route.contains(&key) => batch.keys.push(key),
                _ => batches.push(Batch { route: self.route(&key, backoff).await?, keys: vec![key] }),
            }
        }
        Ok(batches)
    }

    /// Sends `request` once, and corrects the cache if the call fails.
    pub async fn send<R: Rpc>(
        &self,
        route: &Route,
        request: R,
    ) -> std::result::Result<R::Response, RpcError> {
        let result = self.cluster.send(route, request).await;
        result.inspect_err(|error| self.cache.borrow_mut().correct(route, error))
    }

    /// Sends `request` to the region of `key` until it gets a response.
    pub async fn call<R: Rpc + Clone>(
        &self,
        key: &[u8],
        request: R,
        backoff: &mut Backoff,
    ) -> Result<R::Response> {
        loop {
            let route = self.route(key, backoff).await?;
            match self.send(&route, request.clone()).await {
                Ok(response) => return Ok(response),
                Err(_) => backoff.wait().await?,
            }
        }
    }
}
