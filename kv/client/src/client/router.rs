//! Sends a request once to the leader of its region, and keeps the region cache and the connections to the
//! stores up to date.
//!
//! A leader may accept a connection and never respond, for example because its disk hangs. If its region is
//! hibernating, the other peers notice that only when they get a request, and the scheduler keeps naming the
//! old leader until then. So the router sends a small read to the other peers whenever a leader is slow or
//! unreachable. That wakes them, and finds the new leader once they have elected one.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kv::client::{Call, Failure, RegionCache, Route};
use kv::engine::Cf;
use proto::kvrpcpb::RawGetRequest;
use proto::metapb::Region;
use tokio::time::{sleep, timeout};

use super::connection::Connection;
use crate::pd::{self, Pd};

/// The default timeout for a single attempt.
pub(super) const ATTEMPT_TIMEOUT_DEFAULT: Duration = Duration::from_secs(2);
/// The longest time for which a request waits for its response before the router looks for a new leader.
const PROBE_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// The routing state that all clones of a client share.
pub(super) struct Router {
    pd: Pd,
    attempt_timeout: Duration,
    /// The time between two searches for a new leader, and the timeout of each step of a search.
    probe_interval: Duration,
    regions: Mutex<RegionCache>,
    connections: Mutex<BTreeMap<u64, Connection>>,
}

impl Router {
    /// Creates a router for a client whose operations time out after `operation_timeout`.
    pub(super) fn new(pd: Pd, operation_timeout: Duration, attempt_timeout: Duration) -> Router {
        Router {
            pd,
            // An operation gets one attempt of ordinary length, however short its timeout is.
            attempt_timeout: attempt_timeout.min(operation_timeout.max(ATTEMPT_TIMEOUT_DEFAULT)),
            probe_interval: (operation_timeout / 8).clamp(Duration::from_millis(50), PROBE_INTERVAL_MAX),
            regions: Mutex::default(),
            connections: Mutex::default(),
        }
    }

    /// Sends `request` to the leader of the region that holds `key`. Returns the response and that region.
    /// `is_repeatable` says whether the caller may retry the request after an unknown outcome.
    pub(super) async fn send<R: Call>(
        &self,
        key: &[u8],
        mut request: R,
        is_repeatable: bool,
    ) -> Result<(R::Answer, Region), Failure> {
        let route = self.route(key).await?;
        let store_id = route.peer.store_id;
        request.set_context(route.context());
        let sent = match self.connection(store_id).await {
            Ok(store) => tokio::select! {
                biased;
                sent = store.send(request, self.attempt_timeout) => sent.map_err(|failure| failure.of_store(store_id)),
                () = self.until_leader_is_replaced(key, &route, is_repeatable) => {
                    let why = "the request got no response, and the region has a new leader";
                    return Err(Failure::Unknown(why.to_owned()).of_store(store_id));
                }
            },
            Err(failure) => Err(failure),
        };
        let failure = match sent.map(|mut response| (R::take_region_error(&mut response), response)) {
            Ok((None, response)) => return Ok((response, route.region)),
            Ok((Some(error), _)) => Failure::of_region_error(error, store_id),
            Err(failure @ Failure::Rejected(_)) => failure,
            Err(failure) => {
                lock(&self.connections).remove(&store_id);
                lock(&self.regions).on_failure(&route, &failure);
                Box::pin(self.find_new_leader(key, &route)).await;
                return Err(failure);
            }
        };
        lock(&self.regions).on_failure(&route, &failure);
        Err(failure)
    }

    /// Returns the region that holds `key`, from the cache or else from the scheduler.
    pub(super) async fn region(&self, key: &[u8]) -> Result<Region, Failure> {
        let cached = lock(&self.regions).route(key, 0);
        match cached {
            Some(route) => Ok(route.region),
            None => Ok(self.look_up(key).await?.region),
        }
    }

    /// Returns the cached connection to a store, or opens one. The caller's request has not been sent yet, so
    /// it has had no effect if this fails.
    pub(super) async fn connection(&self, store_id: u64) -> Result<Connection, Failure> {
        if let Some(known) = lock(&self.connections).get(&store_id) {
            return Ok(known.clone());
        }
        let store =
            self.pd.clone().store(store_id).await.map_err(|error| Failure::NoEffect(error.to_string()))?;
        let connected = Box::pin(Connection::connect(&store.address, self.pd.security())).await;
        let connected = connected.map_err(|failure| failure.of_store(store_id))?;
        Ok(lock(&self.connections).entry(store_id).or_insert(connected).clone())
    }

    /// Returns the route to the leader of the region that holds `key`.
    async fn route(&self, key: &[u8]) -> Result<Route, Failure> {
        if let Some(route) = lock(&self.regions).route(key, 0) {
            return Ok(route);
        }
        let pd::RegionInfo { region, leader } = self.look_up(key).await?;
        let peer = leader.ok_or_else(|| Failure::NoEffect(format!("region {} has no leader", region.id)))?;
        Ok(Route { region, peer })
    }

    /// Asks the scheduler for the region that holds `key`, and caches it.
    async fn look_up(&self, key: &[u8]) -> Result<pd::RegionInfo, Failure> {
        let info = self.pd.clone().region_at(key).await.map_err(|error| match error {
            pd::Error::Refused(why) => Failure::Rejected(why),
            _ => Failure::NoEffect(error.to_string()),
        })?;
        lock(&self.regions).insert(info.region.clone(), info.leader);
        Ok(info)
    }

    /// Waits until another peer than that of `route` leads the region that holds `key`.
    async fn until_leader_is_replaced(&self, key: &[u8], route: &Route, is_repeatable: bool) {
        sleep(self.probe_interval).await;
        while !Box::pin(self.find_new_leader(key, route)).await {
            sleep(self.probe_interval).await;
        }
        // A former leader that is only slow still responds, which spares the caller an unknown outcome.
        sleep(if is_repeatable { self.probe_interval } else { self.attempt_timeout / 2 }).await;
    }

    /// Sends a read to the peers of the region that holds `key`, except to the peer of `old`. The peers are
    /// the newest that the scheduler knows. If one of them turns out to be the leader, caches it and returns
    /// `true`.
    async fn find_new_leader(&self, key: &[u8], old: &Route) -> bool {
        let newest = timeout(self.probe_interval, self.pd.clone().region_at(key)).await;
        let region = newest.ok().and_then(Result::ok).map_or_else(|| old.region.clone(), |info| info.region);
        let others = region.peers.iter().filter(|peer| peer.store_id != old.peer.store_id);
        let mut probes: FuturesUnordered<_> =
            others.map(|peer| self.probe(key, Route { region: region.clone(), peer: *peer })).collect();
        while let Some(probed) = probes.next().await {
            if let Some(Route { region, peer }) = probed {
                lock(&self.regions).insert(region, Some(peer));
                return true;
            }
        }
        false
    }

    /// Reads `key` from the peer of `route`, and returns `route` if that peer is the leader.
    async fn probe(&self, key: &[u8], route: Route) -> Option<Route> {
        let store_id = route.peer.store_id;
        // Values in this column family are short.
        let cf = Cf::Lock.name().to_owned();
        let request = RawGetRequest { context: Some(route.context()), key: Bytes::copy_from_slice(key), cf };
        let read = async { self.connection(store_id).await?.send(request, self.probe_interval).await };
        match timeout(self.probe_interval, read).await.ok()? {
            Ok(response) => response.region_error.is_none().then_some(route),
            Err(_) => {
                lock(&self.connections).remove(&store_id);
                None
            }
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
