//! A model of the cluster around the data: regions and their leaders, the stores' health, and the scheduler.

use bytes::Bytes;
use harness::timestamps::at_ms;
use percolator::{Route, RpcError};
use proto::metapb::{Peer, Region, RegionEpoch};

/// The number of stores. Their ids start at 1, and each has a peer of every region.
pub const STORES: u64 = 3;
/// The time for which a region has no leader after its leader's store has failed, in microseconds.
const ELECTION_US: u64 = 300_000;
/// The time until the scheduler learns of a split or a new leader, in microseconds.
pub const HEARTBEAT_US: u64 = 200_000;

/// The failures of one store or of the scheduler. Each field is the time at which that failure ends.
#[derive(Clone, Copy, Default)]
pub struct Health {
    /// Until this time, requests are rejected with [`RpcError::Unavailable`].
    pub down_until: u64,
    /// Until this time, requests are lost.
    pub drop_requests_until: u64,
    /// Until this time, responses are lost.
    pub drop_responses_until: u64,
}

/// The regions, the stores' health and the scheduler's state. All times are in virtual microseconds.
pub struct Cluster {
    /// The regions in key order, each with its leader and the time at which that leader is elected.
    regions: Vec<(Route, u64)>,
    /// The routes that the scheduler returns, each list with the time from which it does.
    reported_routes: Vec<(u64, Vec<Route>)>,
    /// The health of the scheduler at index 0, and of each store at the index of its id.
    pub health: [Health; STORES as usize + 1],
    /// All timestamps that the scheduler has issued, in order.
    pub issued_timestamps: Vec<u64>,
}

/// Returns the peer of the region `region_id` on the store `store_id`.
fn peer(region_id: u64, store_id: u64) -> Peer {
    Peer { id: region_id * 10 + store_id, store_id, ..Peer::default() }
}

fn route(id: u64, (start_key, end_key): (Bytes, Bytes), version: u64, leader: u64) -> Route {
    let peers = (1..=STORES).map(|store_id| peer(id, store_id)).collect();
    let region_epoch = Some(RegionEpoch { conf_ver: 1, version });
    Route { region: Region { id, start_key, end_key, region_epoch, peers }, leader: peer(id, leader) }
}

impl Cluster {
    /// Creates a healthy cluster whose regions are divided at the ascending keys `splits`.
    pub fn new(splits: &[Bytes]) -> Cluster {
        let starts = std::iter::once(Bytes::new()).chain(splits.iter().cloned());
        let ranges = starts.zip(splits.iter().cloned().chain([Bytes::new()]));
        let routes: Vec<Route> =
            (1..).zip(ranges).map(|(id, range)| route(id, range, 1, 1 + id % STORES)).collect();
        let regions = routes.iter().map(|route| (route.clone(), 0)).collect();
        Cluster {
            regions,
            reported_routes: vec![(0, routes)],
            health: Default::default(),
            issued_timestamps: Vec::new(),
        }
    }

    /// Returns the latest timestamp, or 0 if none has been issued.
    pub fn last_timestamp(&self) -> u64 {
        self.issued_timestamps.last().copied().unwrap_or(0)
    }

    /// Issues a timestamp.
    pub fn issue_timestamp(&mut self, now: u64) -> u64 {
        self.issued_timestamps.push(at_ms(now / 1_000).max(self.last_timestamp() + 1));
        self.last_timestamp()
    }

    /// Returns the route for `key` that the scheduler knows.
    pub fn locate(&self, now: u64, key: &[u8]) -> Route {
        let known = self
            .reported_routes
            .iter()
            .rfind(|(from, _)| *from <= now)
            .expect("the first report is at time 0");
        known.1.iter().find(|route| route.contains(key)).expect("the regions cover all keys").clone()
    }

    /// Checks that a request for `keys` that was sent along `sent` has reached the leader of the right
    /// region. Returns that region's route.
    pub fn check_route(&self, now: u64, sent: &Route, keys: &[Bytes]) -> Result<Route, RpcError> {
        let region = self.regions.iter().find(|(route, _)| route.region.id == sent.region.id);
        let (route, elected_at) = region.ok_or(RpcError::NotLeader(None))?;
        if now < *elected_at {
            return Err(RpcError::NotLeader(None));
        }
        if sent.leader.store_id != route.leader.store_id {
            return Err(RpcError::NotLeader(Some(route.leader)));
        }
        if sent.region.region_epoch != route.region.region_epoch
            || !keys.iter().all(|key| route.contains(key))
        {
            let overlaps = |route: &&Route| {
                route.contains(&sent.region.start_key) || sent.contains(&route.region.start_key)
            };
            let current = self.regions.iter().map(|(route, _)| route).filter(overlaps);
            return Err(RpcError::RegionChanged(current.map(|route| route.region.clone()).collect()));
        }
        Ok(route.clone())
    }

    /// Splits the region that contains `key` at that key, unless it starts there. With `right_derive`, the
    /// right part keeps the region's id.
    pub fn split(&mut self, now: u64, key: &Bytes, right_derive: bool) {
        let at = self
            .regions
            .iter()
            .position(|(route, _)| route.contains(key))
            .expect("the regions cover all keys");
        let (Route { region, leader }, elected_at) = self.regions[at].clone();
        if region.start_key == key {
            return;
        }
        let (new_id, version) =
            (self.regions.len() as u64 + 1, region.region_epoch.unwrap_or_default().version + 1);
        let (left_id, right_id) = if right_derive { (new_id, region.id) } else { (region.id, new_id) };
        let parts = [(left_id, (region.start_key, key.clone())), (right_id, (key.clone(), region.end_key))];
        self.regions.splice(
            at..=at,
            parts.map(|(id, range)| (route(id, range, version, leader.store_id), elected_at)),
        );
        self.report_routes(now);
    }

    /// Transfers the leadership of each region that satisfies `is_selected` to the store with the next id.
    pub fn transfer_leaders(&mut self, now: u64, is_selected: impl Fn(&Route) -> bool) {
        for (route, _) in self.regions.iter_mut().filter(|(route, _)| is_selected(route)) {
            route.leader = peer(route.region.id, route.leader.store_id % STORES + 1);
        }
        self.report_routes(now);
    }

    /// Starts an election in each region that the failed store `store_id` leads.
    pub fn replace_leaders_on(&mut self, now: u64, store_id: u64) {
        for (route, elected_at) in
            self.regions.iter_mut().filter(|(route, _)| route.leader.store_id == store_id)
        {
            (route.leader, *elected_at) = (peer(route.region.id, store_id % STORES + 1), now + ELECTION_US);
        }
        self.report_routes(now);
    }

    fn report_routes(&mut self, now: u64) {
        self.reported_routes
            .push((now + HEARTBEAT_US, self.regions.iter().map(|(route, _)| route.clone()).collect()));
    }
}
