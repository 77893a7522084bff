//! The service `recoverypb.SchedulerRecovery`, one method for each request.

use proto::recoverypb::*;
use rpc::recoverypb::scheduler_recovery_server::SchedulerRecovery;
use tonic::{Request, Response};

use super::{Reply, Service, log_change, rejected};

#[tonic::async_trait]
impl SchedulerRecovery for Service {
    async fn report(&self, request: Request<ReportRequest>) -> Reply<ReportResponse> {
        let report = request.into_inner();
        if !self.ask_now(|cluster, now| cluster.learn_from(&report, now)).await?.map_err(rejected)? {
            return Ok(Response::new(ReportResponse { needs_decisions: true, ..ReportResponse::default() }));
        }
        let response = self.ask_informed(|cluster, now| {
            // Another leadership may have begun during the wait, and must learn from the report too.
            if cluster.learn_from(&report, now) != Ok(true) {
                return ReportResponse { needs_decisions: true, ..ReportResponse::default() };
            }
            let time_ms = self.time_ms(cluster, now);
            cluster.respond_to(&report, time_ms)
        });
        let response = response.await?;
        if let (Some(highest), Some(store)) = (response.outdated_by, &report.store) {
            let (id, generation) = (store.id, report.generation);
            log::warn!(
                "store {id} runs from an old copy of its directory. It now reports generation {generation}, \
                 but reported {highest} earlier. The generation is a counter on the store's disk that only \
                 rises"
            );
        }
        Ok(Response::new(response))
    }

    async fn declare_lost(&self, request: Request<DeclareLostRequest>) -> Reply<DeclareLostResponse> {
        let ids = &request.get_ref().store_ids;
        self.ask_informed(|cluster, _| cluster.declare_lost(ids)).await?.map_err(rejected)?;
        log_change(&request, format_args!("stores {ids:?} are declared lost"));
        Ok(Response::new(DeclareLostResponse {}))
    }

    async fn forget_regions(&self, request: Request<ForgetRegionsRequest>) -> Reply<ForgetRegionsResponse> {
        let regions = &request.get_ref().regions;
        self.ask_informed(|cluster, _| cluster.forget_regions(regions)).await?;
        log_change(
            &request,
            format_args!(
                "the scheduler has dropped its records of {} regions for a forced recovery",
                regions.len()
            ),
        );
        Ok(Response::new(ForgetRegionsResponse {}))
    }

    async fn hold_safe_point(&self, request: Request<HoldSafePointRequest>) -> Reply<HoldSafePointResponse> {
        let HoldSafePointRequest { name, safe_point, ttl_ms } = request.get_ref();
        let held = self.ask_informed(|cluster, now| {
            let time_ms = self.time_ms(cluster, now);
            let holds = cluster.gc_status(time_ms).holds;
            let is_renewal =
                *ttl_ms > 0 && holds.iter().any(|hold| hold.name == *name && hold.safe_point == *safe_point);
            cluster.hold_gc_safe_point(name, *safe_point, *ttl_ms, time_ms).map(|()| is_renewal)
        });
        let is_renewal = held.await?.map_err(rejected)?;
        if !is_renewal {
            log_change(
                &request,
                format_args!(
                    "{name:?} holds the GC safe point at or below the timestamp {safe_point} for {ttl_ms} \
                     ms"
                ),
            );
        }
        Ok(Response::new(HoldSafePointResponse {}))
    }

    async fn claim_key_format(
        &self,
        request: Request<ClaimKeyFormatRequest>,
    ) -> Reply<ClaimKeyFormatResponse> {
        let claim = request.get_ref();
        let wanted = KeyFormat::try_from(claim.wanted).map_err(rejected)?;
        let formats = self.ask_informed(|cluster, _| {
            let before = cluster.claim_key_format(KeyFormat::Undecided, false);
            (before, cluster.claim_key_format(wanted, claim.overrides))
        });
        let (before, current) = formats.await?;
        if before != current {
            log_change(&request, format_args!("the key format is {}", current.as_str_name()));
        }
        Ok(Response::new(ClaimKeyFormatResponse { current: current.into() }))
    }
}
