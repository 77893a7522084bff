//! Sends a request once to the leader of its region, and keeps the region cache and the connections to the
//! stores up to date.
//!
//! If the leader of a hibernating region fails, the other peers notice that only when a request or the
//! scheduler wakes them. So the router sends a small read to the other peers whenever a leader is slow,
//! unreachable or unknown. That wakes them, and finds the new leader once they have elected one.
//!
//! An `async fn` is compiled again in each crate that awaits it. The large futures here are boxed to prevent
//! that.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, Shared};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use kv::client::{Call, Failure, RegionCache, Route, RpcError};
use kv::engine::Cf;
use proto::errorpb;
use proto::kvrpcpb::RawGetRequest;
use proto::metapb::Region;
use rpc::Caller;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::connection::Connection;
use super::message::{Request, Response};
use crate::keepalive::Keepalive;
use crate::pd::{self, Pd};
use crate::per_runtime::PerRuntime;

/// The time that an attempt gets even if its operation has less left. Cutting a write short would make its
/// outcome unknown.
const ATTEMPT_TIME_MIN: Duration = Duration::from_secs(2);
/// The longest time that an attempt gets.
pub(super) const ATTEMPT_TIME_MAX: Duration = Duration::from_secs(3600);
/// The longest time for which a request waits for its response before the router looks for a new leader.
const PROBE_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// One attempt to connect to a store, whose outcome all requests to that store share.
type SharedConnection = Shared<BoxFuture<'static, Result<Arc<Connection>, Failure>>>;
/// A store's id, and the pings of the connection to it. A client with a short timeout may have two connections.
type ConnectionKey = (u64, Keepalive);

/// The routing state that all clones of a client share.
pub(super) struct Router {
    pub(super) pd: Pd,
    caller: Caller,
    attempt_timeout: Duration,
    /// The time between two searches for a new leader, and the timeout of each step of a search.
    probe_interval: Duration,
    /// The pings that find a dead connection in time for a retry.
    keepalive: Keepalive,
    regions: Mutex<RegionCache>,
    connections: PerRuntime<BTreeMap<ConnectionKey, SharedConnection>>,
}

impl Router {
    /// Creates a router for a client whose operations time out after `operation_timeout`.
    pub(super) fn new(
        pd: Pd,
        operation_timeout: Duration,
        attempt_timeout: Duration,
        caller: Caller,
    ) -> Router {
        Router {
            pd,
            caller,
            attempt_timeout: attempt_timeout.min(operation_timeout.max(ATTEMPT_TIME_MIN)),
            probe_interval: (operation_timeout / 8).clamp(Duration::from_millis(50), PROBE_INTERVAL_MAX),
            keepalive: Keepalive::STORE.within(operation_timeout),
            regions: Mutex::default(),
            connections: PerRuntime::default(),
        }
    }

    /// Sends `request` to the leader of the region that holds `key`. Returns the response and that region.
    /// `is_repeatable` says whether the caller may retry the request after an unknown outcome.
    pub(super) async fn send<R: Call>(
        &self,
        key: &[u8],
        mut request: R,
        is_repeatable: bool,
        deadline: Instant,
    ) -> Result<(R::Answer, Region), Failure> {
        let route = self.route(key, deadline).await?;
        request.set_context(route.context());
        let mut response = self
            .exchange(key, &route, Request::new(request), is_repeatable, deadline)
            .await?
            .decode::<R>()?;
        match R::take_region_error(&mut response) {
            None => Ok((response, route.region)),
            Some(error) => Err(self.on_region_error(key, &route, error).await),
        }
    }

    /// Sends `request` to the peer of `route`, and looks for a new leader if that peer is slow or
    /// unreachable.
    fn exchange<'a>(
        &'a self,
        key: &'a [u8],
        route: &'a Route,
        request: Request,
        is_repeatable: bool,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Response, Failure>> {
        Box::pin(async move {
            let store_id = route.peer.store_id;
            // A ping waits behind a large request, and closing a connection makes the outcome of its writes
            // unknown. Those requests therefore keep the long keepalive, and a read tests their connection first.
            let keepalive =
                if is_repeatable && !request.is_large { self.keepalive } else { Keepalive::STORE };
            let needs_test = !is_repeatable || keepalive != self.keepalive;
            if needs_test && self.has_idle_connection((store_id, keepalive)) {
                let _ = self.probe(key, route.clone(), keepalive).await;
            }
            let connection_key = (store_id, keepalive);
            let shared = self.shared_connection(connection_key);
            let sent = tokio::select! {
                biased;
                sent = self.send_to_store(connection_key, &shared, request, deadline) => sent,
                failure = self.until_leader_is_replaced(key, route, &shared, is_repeatable) => {
                    return Err(failure.of_store(store_id));
                }
            };
            if let Err(failure) = &sent {
                lock(&self.regions).on_failure(route, failure);
                if !matches!(failure, Failure::Rejected(_)) && Instant::now() < deadline {
                    let _ = self.find_leader(key, &route.region, Some(store_id)).await;
                }
            }
            sent
        })
    }

    /// Updates the cache after the peer of `route` has responded with `error`.
    async fn on_region_error(&self, key: &[u8], route: &Route, error: errorpb::Error) -> Failure {
        let knows_no_leader = error.not_leader.is_some_and(|error| error.leader.is_none());
        let failure = Failure::of_region_error(error, route.peer.store_id);
        lock(&self.regions).on_failure(route, &failure);
        if knows_no_leader {
            let _ = self.find_leader(key, &route.region, Some(route.peer.store_id)).await;
        }
        failure
    }

    /// Returns the region that holds `key`, from the cache or else from the scheduler.
    pub(super) async fn region(&self, key: &[u8], deadline: Instant) -> Result<Region, Failure> {
        let cached = lock(&self.regions).route(key, 0);
        match cached {
            Some(route) => Ok(route.region),
            None => Ok(self.look_up(key, deadline).await?.region),
        }
    }

    /// Connects to a store ahead of the first request, if it can be reached.
    pub(super) async fn connect_early(&self, store_id: u64) {
        let connection_key = (store_id, self.keepalive);
        let shared = self.shared_connection(connection_key);
        if shared.clone().await.is_err() {
            self.discard_connection(connection_key, &shared);
        }
    }

    async fn send_to_store(
        &self,
        connection_key @ (store_id, _): ConnectionKey,
        shared: &SharedConnection,
        request: Request,
        deadline: Instant,
    ) -> Result<Response, Failure> {
        let too_late = |_| Failure::NoEffect("connecting timed out".to_owned()).of_store(store_id);
        let connection = timeout_at(deadline, shared.clone()).await.map_err(too_late)?;
        let sent = match &connection {
            Ok(connection) => {
                let timeout = self.attempt_timeout.min(deadline - Instant::now());
                connection.send(request, timeout).await.map_err(|failure| failure.of_store(store_id))
            }
            Err(failure) => Err(failure.clone()),
        };
        if connection.is_err() || !matches!(sent, Ok(_) | Err(Failure::Rejected(_))) {
            self.discard_connection(connection_key, shared);
        }
        sent
    }

    fn has_idle_connection(&self, connection_key: ConnectionKey) -> bool {
        let is_idle = |shared: &SharedConnection| matches!(shared.peek(), Some(Ok(open)) if open.is_idle());
        self.connections.with(|connections| connections.get(&connection_key).is_some_and(is_idle))
    }

    fn shared_connection(&self, connection_key: ConnectionKey) -> SharedConnection {
        self.connections.with(|connections| {
            connections.entry(connection_key).or_insert_with(|| self.connect(connection_key)).clone()
        })
    }

    /// Makes the next request to a store connect again, unless another request has already replaced `failed`.
    fn discard_connection(&self, connection_key: ConnectionKey, failed: &SharedConnection) {
        self.connections.with(|connections| {
            if connections.get(&connection_key).is_some_and(|current| current.ptr_eq(failed)) {
                connections.remove(&connection_key);
            }
        });
    }

    /// Starts a task that connects to a store. No request has been sent yet, so none has had an effect if
    /// this fails.
    fn connect(&self, (store_id, keepalive): ConnectionKey) -> SharedConnection {
        let (mut pd, caller) = (self.pd.clone(), self.caller);
        let connecting = async move {
            let store = pd.store(store_id).await;
            let address = store.map_err(|error| Failure::NoEffect(error.to_string()))?.address;
            let connection = Connection::connect(&address, pd.security(), keepalive, caller).await;
            connection.map(Arc::new).map_err(|failure| failure.of_store(store_id))
        };
        let shared = connecting.boxed().shared();
        tokio::spawn(shared.clone());
        shared
    }

    /// Returns the route to the leader of the region that holds `key`.
    async fn route(&self, key: &[u8], deadline: Instant) -> Result<Route, Failure> {
        if let Some(route) = lock(&self.regions).route(key, 0) {
            return Ok(route);
        }
        let pd::RegionInfo { region, leader } = self.look_up(key, deadline).await?;
        if let Some(peer) = leader {
            return Ok(Route { region, peer });
        }
        let result = self.find_leader(key, &region, None).await;
        result.map_err(|reason| Failure::NoEffect(format!("region {} has no leader: {reason}", region.id)))
    }

    /// Asks the scheduler for the region that holds `key`, and caches it.
    fn look_up<'a>(
        &'a self,
        key: &'a [u8],
        deadline: Instant,
    ) -> BoxFuture<'a, Result<pd::RegionInfo, Failure>> {
        Box::pin(async move {
            let info = self.pd.before(deadline, self.pd.clone().region_at(key)).await;
            let info = info.map_err(|error| match error {
                pd::Error::Refused(reason) => Failure::Rejected(reason),
                _ => Failure::NoEffect(error.to_string()),
            })?;
            lock(&self.regions).insert(info.region.clone(), info.leader);
            Ok(info)
        })
    }

    /// Waits until another peer than that of `route` leads the region that holds `key`. Returns the failure of
    /// the request that still waits on `connection`.
    async fn until_leader_is_replaced(
        &self,
        key: &[u8],
        route: &Route,
        connection: &SharedConnection,
        is_repeatable: bool,
    ) -> Failure {
        sleep(self.probe_interval).await;
        while self.find_leader(key, &route.region, Some(route.peer.store_id)).await.is_err() {
            sleep(self.probe_interval).await;
        }
        if connection.peek().is_none() {
            return Failure::NoEffect(
                "connecting has not finished, and the region has a new leader".to_owned(),
            );
        }
        // A former leader that is only slow still responds, which spares the caller an unknown outcome.
        let grace = if is_repeatable { Duration::ZERO } else { self.attempt_timeout / 8 };
        sleep(grace.max(self.probe_interval)).await;
        Failure::Unknown("the request got no response, and the region has a new leader".to_owned())
    }

    /// Sends a read to the peers of the region that holds `key`, except on the store `tried_store`. The peers
    /// are the newest that the scheduler knows, or else those of `cached`. If one of them is the leader,
    /// caches and returns its route. Otherwise returns why the last read failed.
    fn find_leader<'a>(
        &'a self,
        key: &'a [u8],
        cached: &'a Region,
        tried_store: Option<u64>,
    ) -> BoxFuture<'a, Result<Route, String>> {
        Box::pin(async move {
            let newest = timeout(self.probe_interval, self.pd.clone().region_at(key)).await;
            let region = newest.ok().and_then(Result::ok).map_or_else(|| cached.clone(), |info| info.region);
            let other_peers = region.peers.iter().filter(|peer| Some(peer.store_id) != tried_store);
            let mut probes: FuturesUnordered<_> = other_peers
                .map(|peer| self.probe(key, Route { region: region.clone(), peer: *peer }, self.keepalive))
                .collect();
            let mut last_error = "it has no other peer".to_owned();
            while let Some(probed) = probes.next().await {
                match probed {
                    Ok(route) => {
                        lock(&self.regions).insert(route.region.clone(), Some(route.peer));
                        return Ok(route);
                    }
                    Err(failure) => last_error = RpcError::from(failure).why,
                }
            }
            Err(last_error)
        })
    }

    /// Reads `key` from the peer of `route`, and returns `route` if that peer is the leader.
    async fn probe(&self, key: &[u8], route: Route, keepalive: Keepalive) -> Result<Route, Failure> {
        let store_id = route.peer.store_id;
        // Values in this column family are short.
        let cf = Cf::Lock.name().to_owned();
        let request = RawGetRequest { context: Some(route.context()), key: Bytes::copy_from_slice(key), cf };
        let (connection_key, deadline) = ((store_id, keepalive), Instant::now() + self.probe_interval);
        let shared = self.shared_connection(connection_key);
        let read = self.send_to_store(connection_key, &shared, Request::new(request), deadline);
        let error = read.await?.decode::<RawGetRequest>()?.region_error;
        error.map_or(Ok(route), |error| Err(Failure::of_region_error(error, store_id)))
    }
}

/// Returns the deadline for an attempt that starts now, if its operation times out after `time_left`.
pub(super) fn deadline(time_left: Duration) -> Instant {
    Instant::now() + time_left.clamp(ATTEMPT_TIME_MIN, ATTEMPT_TIME_MAX)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
