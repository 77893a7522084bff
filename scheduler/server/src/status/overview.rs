//! The snapshot of the cluster from which the status page and the metrics are rendered.

use proto::metapb::{Store, StoreState};
use proto::pdpb::StoreStats;
use rpc::controlpb::ListOperatorsResponse;
use scheduler::regions::RegionInfo;

/// The cluster at one moment.
pub struct Overview {
    /// The cluster's id.
    pub cluster_id: u64,
    /// The address that the scheduler advertises.
    pub address: String,
    /// The milliseconds since this scheduler became the leader.
    pub up_ms: u64,
    /// All stores except tombstones.
    pub stores: Vec<StoreView>,
    /// The first regions in key order.
    pub regions: Vec<RegionInfo>,
    /// The total number of regions.
    pub region_count: usize,
    /// The number of regions whose leader is known.
    pub led: usize,
    /// The running and the recently ended operators.
    pub operators: ListOperatorsResponse,
}

/// A store, as the scheduler sees it.
pub struct StoreView {
    /// The store's id, addresses and state.
    pub store: Store,
    /// The statistics from the store's last heartbeat.
    pub stats: Option<StoreStats>,
    /// The milliseconds since the store's last heartbeat.
    pub silent_ms: u64,
    /// Whether the store has been silent long enough to count as dead.
    pub is_silent: bool,
    /// The number of peers on the store.
    pub regions: usize,
    /// The number of leaders on the store.
    pub leaders: usize,
    /// The store's data size as the balancer counts it, in bytes.
    pub weight: u64,
}

impl StoreView {
    /// Returns the store's state as one word: `up`, `silent` or `leaving`.
    pub fn state(&self) -> &'static str {
        match self.store.state() {
            StoreState::Offline => "leaving",
            _ if self.is_silent => "silent",
            _ => "up",
        }
    }
}
