//! The snapshot of the cluster from which the status page and the metrics are rendered.

use proto::metapb::{Store, StoreState};
use proto::pdpb::StoreStats;
use rpc::controlpb::ListOperatorsResponse;
use scheduler::regions::RegionInfo;

/// The cluster at one moment.
pub struct Overview {
    /// Tells this cluster from others.
    pub cluster_id: u64,
    /// Where the scheduler is found.
    pub address: String,
    /// Milliseconds since it was started.
    pub up_ms: u64,
    /// All stores but those that are buried.
    pub stores: Vec<StoreView>,
    /// The first regions.
    pub regions: Vec<RegionInfo>,
    /// How many regions there are.
    pub region_count: usize,
    /// Of how many the leader was heard.
    pub led: usize,
    /// What is being moved, and what was.
    pub operators: ListOperatorsResponse,
}

/// A store, as the scheduler sees it.
pub struct StoreView {
    /// Who it is.
    pub store: Store,
    /// What it has told last.
    pub stats: Option<StoreStats>,
    /// Milliseconds since.
    pub silent_ms: u64,
    /// Whether that is too long.
    pub is_silent: bool,
    /// Peers there.
    pub regions: usize,
    /// Regions that are led from there.
    pub leaders: usize,
    /// What placement counts, in bytes.
    pub weight: u64,
}

impl StoreView {
    /// How it is, in a word.
    pub fn state(&self) -> &'static str {
        match self.store.state() {
            StoreState::Offline => "leaving",
            _ if self.is_silent => "silent",
            _ => "up",
        }
    }
}
