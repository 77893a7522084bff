//! The service `controlpb.Monitoring`, behind `tinykv-ctl status`.

use rpc::controlpb::monitoring_server::Monitoring;
use rpc::controlpb::{GcHold, GetHealthRequest, GetHealthResponse, PeerFault, RegionHealth, StoreHealth};
use scheduler::{Cluster, health};
use tonic::{Request, Response};

use super::{Reply, Service};
use crate::health::problems;

#[tonic::async_trait]
impl Monitoring for Service {
    async fn get_health(&self, request: Request<GetHealthRequest>) -> Reply<GetHealthResponse> {
        let regions_max = request.get_ref().regions_max as usize;
        let standbys = self.members().all.into_iter().map(|member| member.address);
        let standbys = standbys.filter(|address| address != self.address()).collect();
        let response = self.ask_now(|cluster, now_ms| {
            let health = cluster.health(now_ms, self.health_timeout_ms());
            let time_ms = self.time_ms(cluster, now_ms);
            let gc = cluster.gc_status(time_ms);
            let unhealthy = health.unhealthy.iter().take(regions_max);
            GetHealthResponse {
                state: health.state.name().to_owned(),
                problems: problems(&health),
                regions: health.regions as u64,
                unavailable_regions: health.unavailable_regions() as u64,
                under_replicated_regions: health.under_replicated_regions() as u64,
                down_peers: health.down_peers() as u64,
                lagging_peers: health.lagging_peers() as u64,
                stores: health.stores.iter().map(|it| store(cluster, it, health.leaders_on(it.id))).collect(),
                unhealthy_regions: unhealthy.filter_map(|health| region(cluster, health)).collect(),
                omitted_regions: health.unhealthy.len().saturating_sub(regions_max) as u64,
                gc_safe_point: gc.safe_point,
                gc_safe_point_age_ms: gc.age_ms,
                gc_holds: gc.holds.into_iter().map(hold).collect(),
                scheduler: self.address().to_owned(),
                standbys,
            }
        });
        Ok(Response::new(response.await?))
    }
}

fn store(cluster: &Cluster, health: &health::StoreHealth, leaders: usize) -> StoreHealth {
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

fn region(cluster: &Cluster, health: &health::RegionHealth) -> Option<RegionHealth> {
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

fn hold(health::GcHold { name, safe_point, age_ms, expires_in_ms, .. }: health::GcHold) -> GcHold {
    GcHold { name, safe_point, age_ms, expires_in_ms }
}
