//! The requests of `pdpb.PD` that advance the GC safe point or hold it back.

use proto::pdpb::*;
use tonic::{Request, Response, Status};

use super::{Reply, Service, log_change};

/// The longest time, in seconds, for which one request of a service such as a backup can hold back the GC
/// safe point. A longer TTL is reduced to this rather than rejected. TiDB's tools ask for longer TTLs, but
/// they repeat the request periodically, which extends the time.
const SERVICE_TTL_S_MAX: u64 = 24 * 3600;
/// PD's name for the garbage collector. The response to `UpdateServiceGCSafePoint` names the service with the
/// lowest safe point, and uses this name if no other service holds garbage collection back.
const GC_WORKER: &str = "gc_worker";

impl Service {
    /// Serves `UpdateGCSafePoint`.
    pub(super) async fn advance_safe_point(
        &self,
        request: &Request<UpdateGcSafePointRequest>,
    ) -> Reply<UpdateGcSafePointResponse> {
        let UpdateGcSafePointRequest { header, safe_point } = request.get_ref();
        self.check_header(header.as_ref())?;
        let result = self.with_ready_cluster(|cluster, now| {
            let (before, time_ms) = (cluster.gc_safe_point(), self.time_ms(cluster, now));
            (before, cluster.advance_gc_safe_point(*safe_point, time_ms))
        });
        let (before, result) = result.await?;
        let header = self.header_for_result(&result);
        let new_safe_point = result.unwrap_or(before);
        if new_safe_point != before {
            log_change(request, format_args!("set the GC safe point to {new_safe_point}"));
        }
        Ok(Response::new(UpdateGcSafePointResponse { header, new_safe_point }))
    }

    /// Serves `UpdateServiceGCSafePoint`, with which a service such as a backup keeps the GC safe point from
    /// passing a timestamp for a limited time. The request is recorded under the service's name.
    pub(super) async fn hold_for_service(
        &self,
        request: &UpdateServiceGcSafePointRequest,
    ) -> Result<UpdateServiceGcSafePointResponse, Status> {
        self.check_header(request.header.as_ref())?;
        let name = request.service_id.escape_ascii().to_string();
        let ttl_ms = 1000 * u64::try_from(request.ttl).unwrap_or(0).min(SERVICE_TTL_S_MAX);
        let oldest = self.with_ready_cluster(|cluster, now| {
            let (time_ms, current) = (self.time_ms(cluster, now), cluster.gc_safe_point());
            // As in PD, a hold that comes too late is no error: the client compares the safe points.
            let is_late = request.safe_point < current;
            // A client that collects garbage asks under this name how far it may go. That must not stop the
            // stores' own collection.
            let is_query = name == GC_WORKER;
            if ttl_ms == 0 || !(is_late || is_query) {
                cluster.hold_gc_safe_point(&name, request.safe_point, ttl_ms, time_ms)?;
            }
            let wanted = if is_query { current.max(request.safe_point) } else { current };
            let mut holds = cluster.gc_status(time_ms).holds.into_iter();
            let hold = holds.next().filter(|hold| !is_query || hold.safe_point < wanted);
            let gc_worker_entry = (GC_WORKER.to_owned(), i64::MAX, wanted);
            Ok(hold.map_or(gc_worker_entry, |hold| {
                (hold.name, hold.expires_in_ms as i64 / 1000, hold.safe_point)
            }))
        });
        let oldest = oldest.await?;
        let header = self.header_for_result(&oldest);
        let (service_id, ttl, min_safe_point) = oldest.unwrap_or_default();
        Ok(UpdateServiceGcSafePointResponse { header, service_id: service_id.into(), ttl, min_safe_point })
    }
}
