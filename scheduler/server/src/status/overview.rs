//! The snapshot of the cluster from which the status page and the metrics are rendered.

use std::collections::BTreeSet;

use proto::metapb::{Store, StoreState};
use proto::pdpb::StoreStats;
use rpc::controlpb::ListOperatorsResponse;
use scheduler::Cluster;
use scheduler::health::{GcStatus, Health, StoreHealth};
use scheduler::regions::RegionInfo;

use crate::conditions::Assessment;
use crate::control;
use crate::service::Service;

/// The maximum number of regions on the status page.
const REGIONS_SHOWN: usize = 100;

/// The cluster's contents and its health, at one moment.
pub(super) struct Snapshot {
    pub overview: Overview,
    pub health: Health,
    pub problems: Vec<String>,
    pub has_unfinished_restore: bool,
    /// The number of regions whose replicas disagree.
    pub mismatches: usize,
    pub gc: GcStatus,
    /// The total number of running operators, which are plans that change a region's replicas or leader. The
    /// list of operators in the field `overview` may be cut short, so it cannot be used to count them.
    pub running_operators: usize,
}

impl Snapshot {
    pub fn take(service: &Service, cluster: &mut Cluster, now_ms: u64) -> Snapshot {
        let Assessment { health, problems, has_unfinished_restore, mismatches } =
            service.assess(cluster, now_ms);
        let time_ms = service.time_ms(cluster, now_ms);
        let overview = Overview {
            cluster_id: cluster.config().cluster_id,
            address: service.address().to_owned(),
            up_ms: now_ms,
            stores: health
                .stores
                .iter()
                .filter_map(|store| StoreView::of(cluster, store, health.leaders_on(store.id)))
                .collect(),
            regions: regions_shown(cluster, &health),
            region_count: health.regions,
            operators: control::list_operators(cluster),
        };
        let running_operators = cluster.placement().operators().count();
        Snapshot {
            overview,
            health,
            problems,
            has_unfinished_restore,
            mismatches,
            gc: cluster.gc_status(time_ms),
            running_operators,
        }
    }

    /// Returns each store with its health.
    pub fn stores(&self) -> impl Iterator<Item = (&StoreView, &StoreHealth)> {
        self.overview.stores.iter().zip(&self.health.stores)
    }
}

/// Returns the regions that the scheduler's status web page lists, at most `REGIONS_SHOWN`. Unhealthy regions
/// come first, followed by the others in key order.
fn regions_shown(cluster: &Cluster, health: &Health) -> Vec<RegionInfo> {
    let unhealthy = health.unhealthy.iter().take(REGIONS_SHOWN).map(|region| region.id);
    let listed: BTreeSet<u64> = unhealthy.clone().collect();
    let others = cluster.scan_regions(b"", b"", REGIONS_SHOWN).unwrap_or_default().into_iter();
    let others = others.filter(|info| !listed.contains(&info.region.id));
    unhealthy.filter_map(|id| cluster.region(id).ok()).chain(others).take(REGIONS_SHOWN).cloned().collect()
}

/// The cluster's stores, regions and operators at one moment.
pub struct Overview {
    /// The cluster's id.
    pub cluster_id: u64,
    /// The address that the scheduler advertises.
    pub address: String,
    /// The milliseconds since this scheduler became the leader.
    pub up_ms: u64,
    /// All stores except tombstones.
    pub stores: Vec<StoreView>,
    /// The regions that the status page lists: first the unhealthy ones, and then the others in key order.
    pub regions: Vec<RegionInfo>,
    /// The total number of regions.
    pub region_count: usize,
    /// The operators that are running or have recently ended. An operator is the scheduler's plan for
    /// changing one region's replicas or leader.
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
    /// Whether the store has sent no heartbeat within the timeout.
    pub is_silent: bool,
    /// The number of peers on the store.
    pub regions: usize,
    /// The number of leaders on the store.
    pub leaders: usize,
    /// The total size of the store's regions in bytes, where each region counts as at least 1 MiB. The
    /// balancer evens out this number.
    pub weight: u64,
}

impl StoreView {
    fn of(cluster: &Cluster, health: &StoreHealth, leaders: usize) -> Option<StoreView> {
        let ((store, stats), load) = (cluster.store(health.id).ok()?, cluster.load_of(health.id));
        Some(StoreView {
            store: store.clone(),
            stats: stats.cloned(),
            silent_ms: health.silent_ms,
            is_silent: !health.condition.is_running(),
            regions: load.regions.len(),
            leaders,
            weight: load.weight,
        })
    }

    /// Returns the store's state as one word: `up`, `silent` or `leaving`.
    pub fn state(&self) -> &'static str {
        match self.store.state() {
            StoreState::Offline => "leaving",
            _ if self.is_silent => "silent",
            _ => "up",
        }
    }
}
