//! The services `controlpb.Monitoring`, behind `tinykv-ctl status`, and `controlpb.Conditions`.

use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use rpc::controlpb::conditions_client::ConditionsClient;
use rpc::controlpb::conditions_server::Conditions;
use rpc::controlpb::monitoring_server::Monitoring;
use rpc::controlpb::{
    GcHold, GetHealthRequest, GetHealthResponse, PeerFault, RegionHealth, ReportConditionsRequest,
    ReportConditionsResponse, StoreHealth,
};
use scheduler::{Cluster, health};
use tonic::{Request, Response};

use super::{Reply, Service};
use crate::conditions::{Assessment, Reports};

/// The interval between a standby's reports to the leader, and the timeout of each.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

impl Service {
    /// Assesses the health of `cluster`.
    pub(crate) fn assess(&self, cluster: &Cluster, now_ms: u64) -> Assessment {
        let (health, standbys) = (cluster.health(now_ms, self.health_timeout_ms()), self.standbys());
        let storage = self.storage_health();
        self.reports().assess(health, cluster, self.security().expiries(), storage, &standbys)
    }

    /// Reports this scheduler's certificates to the leader, whenever it is a standby.
    pub(crate) async fn report_as_standby(&self) -> ! {
        loop {
            let leader = self.members().leader.filter(|leader| leader.address != self.address());
            if let Some(endpoint) = leader.and_then(|leader| self.security().endpoint(&leader.address).ok()) {
                let report = ReportConditionsRequest {
                    standby: self.address().to_owned(),
                    certificates: self.security().expiry_report(),
                    ..ReportConditionsRequest::default()
                };
                let channel = self.security().connect_lazy(endpoint.timeout(REPORT_INTERVAL));
                // The next report makes up for a lost one.
                _ = ConditionsClient::new(channel).report_conditions(report).await;
            }
            tokio::time::sleep(REPORT_INTERVAL).await;
        }
    }

    /// Returns the addresses of the other schedulers.
    fn standbys(&self) -> Vec<String> {
        let addresses = self.members().all.into_iter().map(|member| member.address);
        addresses.filter(|address| address != self.address()).collect()
    }

    fn reports(&self) -> MutexGuard<'_, Reports> {
        self.inner.reports.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[tonic::async_trait]
impl Conditions for Service {
    async fn report_conditions(
        &self,
        request: Request<ReportConditionsRequest>,
    ) -> Reply<ReportConditionsResponse> {
        let standbys = self.standbys();
        let response = self.with_cluster_and_time(|cluster, now_ms| {
            let mut reports = self.reports();
            reports.record(request.into_inner(), cluster, &standbys);
            reports.response(cluster, now_ms)
        });
        Ok(Response::new(response.await?))
    }
}

#[tonic::async_trait]
impl Monitoring for Service {
    async fn get_health(&self, request: Request<GetHealthRequest>) -> Reply<GetHealthResponse> {
        let regions_max = request.get_ref().regions_max as usize;
        let standbys = self.standbys();
        let response = self.with_cluster_and_time(|cluster, now_ms| {
            let Assessment { health, problems, .. } = self.assess(cluster, now_ms);
            let time_ms = self.time_ms(cluster, now_ms);
            let gc = cluster.gc_status(time_ms);
            let unhealthy = health.unhealthy.iter().take(regions_max);
            GetHealthResponse {
                state: health.state.name().to_owned(),
                problems,
                regions: health.regions as u64,
                unavailable_regions: health.unavailable_regions() as u64,
                under_replicated_regions: health.under_replicated_regions() as u64,
                down_peers: health.down_peers() as u64,
                lagging_peers: health.lagging_peers() as u64,
                stores: health
                    .stores
                    .iter()
                    .map(|store| store_health_to_proto(cluster, store, health.leaders_on(store.id)))
                    .collect(),
                unhealthy_regions: unhealthy
                    .filter_map(|health| region_health_to_proto(cluster, health))
                    .collect(),
                omitted_regions: health.unhealthy.len().saturating_sub(regions_max) as u64,
                gc_safe_point: gc.safe_point,
                gc_safe_point_age_ms: gc.age_ms,
                gc_holds: gc.holds.into_iter().map(gc_hold_to_proto).collect(),
                scheduler: self.address().to_owned(),
                standbys,
            }
        });
        Ok(Response::new(response.await?))
    }
}

fn store_health_to_proto(cluster: &Cluster, health: &health::StoreHealth, leaders: usize) -> StoreHealth {
    StoreHealth {
        id: health.id,
        address: health.address.clone(),
        condition: health.condition.name().to_owned(),
        is_leaving: health.is_leaving,
        silent_ms: health.silent_ms,
        disk_bytes: health.disk_bytes,
        free_bytes: health.free_bytes,
        regions: cluster.load_of(health.id).regions.len() as u64,
        leaders: leaders as u64,
    }
}

fn region_health_to_proto(cluster: &Cluster, health: &health::RegionHealth) -> Option<RegionHealth> {
    let region = &cluster.region(health.id).ok()?.region;
    let faults = health.faults.iter().map(|(peer, fault)| PeerFault {
        peer_id: peer.id,
        store_id: peer.store_id,
        fault: fault.name().to_owned(),
    });
    Some(RegionHealth {
        id: health.id,
        start_key: region.start_key.to_vec(),
        end_key: region.end_key.to_vec(),
        state: health.state.name().to_owned(),
        faults: faults.collect(),
    })
}

fn gc_hold_to_proto(
    health::GcHold { name, safe_point, age_ms, expires_in_ms, .. }: health::GcHold,
) -> GcHold {
    GcHold { name, safe_point, age_ms, expires_in_ms }
}
