//! The client's access to the scheduler, the stores and the clock.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use proto::metapb::{Peer, Region};

use crate::rpc::{Request, Response, Rpc};

/// The address of a request: a region, and the peer that is believed to lead it.
#[derive(Clone, Debug, PartialEq)]
pub struct Route {
    /// The region. Its bounds are plain keys, which are not encoded.
    pub region: Region,
    /// The peer of `region` that receives the request.
    pub leader: Peer,
}

impl Route {
    /// Returns whether `key` is in the region's range. An empty end key means that the range is unbounded.
    pub fn contains(&self, key: &[u8]) -> bool {
        *key >= self.region.start_key[..]
            && (self.region.end_key.is_empty() || *key < self.region.end_key[..])
    }
}

/// The reason why a call to a store or to the scheduler failed. After every error except
/// [`RpcError::Timeout`], the request has had no effect and will never have one.
#[derive(Clone, Debug, PartialEq)]
pub enum RpcError {
    /// The peer does not lead the region. It names the leader if it knows one.
    NotLeader(Option<Peer>),
    /// The region's epoch is outdated, or a key of the request is outside the region. The list has the
    /// current regions that overlap the range in the request's route, in key order.
    RegionChanged(Vec<Region>),
    /// The store or the scheduler is down or overloaded.
    Unavailable,
    /// No response has arrived within one second. The request may have taken effect. It may also still take
    /// effect, even after requests that were sent later.
    Timeout,
}

/// A connection to a cluster. Clones share the connection.
///
/// No method retries or caches anything. A call starts when its future is first polled, and several calls may
/// be in flight at once. Dropping a future does not take back its request.
#[derive(Clone)]
pub struct Cluster(Rc<dyn Transport>);

impl Cluster {
    /// Creates a connection that makes its calls through `transport`.
    pub fn new(transport: Rc<dyn Transport>) -> Cluster {
        Cluster(transport)
    }

    /// Gets a timestamp from the scheduler. It is greater than every timestamp issued before.
    ///
    /// # Errors
    /// [`RpcError::Unavailable`] or [`RpcError::Timeout`].
    pub async fn timestamp(&self) -> Result<u64, RpcError> {
        self.0.timestamp().await
    }

    /// Asks the scheduler for the region that contains `key`, and for its leader. The scheduler learns of
    /// splits and elections with a delay, so the route may be outdated.
    ///
    /// # Errors
    /// [`RpcError::Unavailable`] or [`RpcError::Timeout`].
    pub async fn locate(&self, key: &[u8]) -> Result<Route, RpcError> {
        self.0.locate(Bytes::copy_from_slice(key)).await
    }

    /// Sends `request` along `route`, and returns the store's response. The request's `context` is ignored,
    /// and the response's `region_error` is never set.
    ///
    /// # Errors
    /// Any [`RpcError`].
    pub async fn send<R: Rpc>(&self, route: &Route, request: R) -> Result<R::Response, RpcError> {
        let response = self.0.send(route.clone(), request.into()).await?;
        Ok(response.try_into().expect("a transport returns the response type that belongs to the request"))
    }

    /// Waits for `duration`.
    pub async fn sleep(&self, duration: Duration) {
        self.0.sleep(duration).await;
    }

    /// Returns the time on the client's monotonic clock. Its origin is arbitrary, so only the difference
    /// between two readings has a meaning.
    pub fn now(&self) -> Duration {
        self.0.now()
    }
}

/// The implementation of a [`Cluster`], whose methods document the calls. The tests provide a simulated one.
pub trait Transport {
    /// See [`Cluster::timestamp`].
    fn timestamp(&self) -> LocalBoxFuture<'_, Result<u64, RpcError>>;
    /// See [`Cluster::locate`].
    fn locate(&self, key: Bytes) -> LocalBoxFuture<'_, Result<Route, RpcError>>;
    /// See [`Cluster::send`].
    fn send(&self, route: Route, request: Request) -> LocalBoxFuture<'_, Result<Response, RpcError>>;
    /// See [`Cluster::sleep`].
    fn sleep(&self, duration: Duration) -> LocalBoxFuture<'_, ()>;
    /// See [`Cluster::now`].
    fn now(&self) -> Duration;
}

/// Returns the physical part of a timestamp: the scheduler's clock when it was issued, in milliseconds.
pub fn physical_ms(ts: u64) -> u64 {
    ts >> 18
}
