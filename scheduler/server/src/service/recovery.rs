//! The services `recoverypb.SchedulerRecovery` and `controlpb.Recovery`, one method for each request.

use proto::recoverypb::*;
use rpc::controlpb::recovery_server::Recovery;
use rpc::controlpb::staleness::Kind;
use rpc::controlpb::{
    ConfirmMissingRequest, ConfirmMissingResponse, GetStalenessRequest, GetStalenessResponse, Staleness,
};
use rpc::recoverypb::scheduler_recovery_server::SchedulerRecovery;
use scheduler::health;
use tonic::{Request, Response};

use super::{Reply, Service, log_change, rejected};

#[tonic::async_trait]
impl SchedulerRecovery for Service {
    async fn report(&self, request: Request<ReportRequest>) -> Reply<ReportResponse> {
        let report = request.into_inner();
        let store_id = report.store.as_ref().map_or(0, |store| store.id);
        let early_response = self.with_cluster_and_time(|cluster, now| {
            let needs_decisions = !cluster.on_report(&report, now)?;
            // A store that was declared lost must stop, however long a rebuild waits for other stores.
            let is_tombstone =
                !needs_decisions && cluster.rebuild_status().is_some() && cluster.is_tombstone(store_id);
            scheduler::Result::Ok(ReportResponse {
                needs_decisions,
                is_tombstone,
                ..ReportResponse::default()
            })
        });
        let early_response = early_response.await?.map_err(rejected)?;
        if early_response.needs_decisions || early_response.is_tombstone {
            return Ok(Response::new(early_response));
        }
        let response = self.with_ready_cluster(|cluster, now| {
            // Another leadership may have begun during the wait, and must learn from the report too.
            if cluster.on_report(&report, now) != Ok(true) {
                return ReportResponse { needs_decisions: true, ..ReportResponse::default() };
            }
            let time_ms = self.time_ms(cluster, now);
            cluster.report_response(&report, time_ms)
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
        // A rebuild would wait for the lost stores forever.
        let confirmed = self.with_cluster(|cluster| {
            let known: Vec<u64> = ids.iter().copied().filter(|id| cluster.store(*id).is_ok()).collect();
            cluster.confirm_missing(&known)
        });
        confirmed.await?.map_err(rejected)?;
        self.with_ready_cluster(|cluster, _| cluster.declare_lost(ids)).await?.map_err(rejected)?;
        log_change(&request, format_args!("stores {ids:?} are declared lost"));
        Ok(Response::new(DeclareLostResponse {}))
    }

    async fn forget_regions(&self, request: Request<ForgetRegionsRequest>) -> Reply<ForgetRegionsResponse> {
        let regions = &request.get_ref().regions;
        self.with_ready_cluster(|cluster, _| cluster.forget_regions(regions)).await?;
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
        let HoldSafePointRequest { name, safe_point, ttl_ms, must_exist } = request.get_ref();
        let result = self.with_ready_cluster(|cluster, now| {
            let time_ms = self.time_ms(cluster, now);
            let holds = cluster.gc_status(time_ms).holds;
            let is_renewal =
                *ttl_ms > 0 && holds.iter().any(|hold| hold.name == *name && hold.safe_point == *safe_point);
            if *must_exist && !is_renewal {
                return Err(scheduler::Error::Invalid(format!(
                    "the hold {name:?} on the GC safe point has ended"
                )));
            }
            cluster.hold_gc_safe_point(name, *safe_point, *ttl_ms, time_ms).map(|()| is_renewal)
        });
        let is_renewal = result.await?.map_err(rejected)?;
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
        let formats = self.with_ready_cluster(|cluster, _| {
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

#[tonic::async_trait]
impl Recovery for Service {
    async fn get_staleness(&self, request: Request<GetStalenessRequest>) -> Reply<GetStalenessResponse> {
        let GetStalenessRequest { replicas, lost_store_ids } = request.get_ref();
        let replicas = self.with_cluster(|cluster| {
            let staleness = |replica| {
                let (kind, missed_ms) = match cluster.staleness(replica, lost_store_ids) {
                    health::Staleness::Complete => (Kind::Complete, None),
                    health::Staleness::Current => (Kind::Current, None),
                    health::Staleness::Stale { missed_ms } => (Kind::Stale, missed_ms),
                    _ => (Kind::Unknown, None),
                };
                Staleness { kind: kind.into(), missed_ms }
            };
            replicas.iter().map(staleness).collect()
        });
        Ok(Response::new(GetStalenessResponse { replicas: replicas.await? }))
    }

    async fn confirm_missing(
        &self,
        request: Request<ConfirmMissingRequest>,
    ) -> Reply<ConfirmMissingResponse> {
        let ids = &request.get_ref().store_ids;
        let response = self.with_cluster_and_time(|cluster, now| {
            let was_rebuilding = cluster.rebuild_status().is_some();
            if was_rebuilding {
                cluster.confirm_missing(ids)?;
            }
            let status = cluster.check_ready(now).err().and_then(|_| cluster.rebuild_status());
            let waits_for = status.map(|status| status.to_string()).unwrap_or_default();
            scheduler::Result::Ok(ConfirmMissingResponse { was_rebuilding, waits_for })
        });
        let response = response.await?.map_err(rejected)?;
        if response.was_rebuilding {
            log_change(&request, format_args!("the rebuild does not wait for the stores {ids:?}"));
        }
        Ok(Response::new(response))
    }
}
