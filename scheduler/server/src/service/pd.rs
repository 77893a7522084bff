//! The service `pdpb.PD`, one method for each request.

use prost::Message;
use proto::metapb::{self, Peer};
use proto::pdpb::*;
use rpc::pdpb::pd_server::Pd;
use scheduler::regions::RegionInfo;
use scheduler::{Cluster, Error};
use tonic::{Request, Response, Status, Streaming};

use super::streams::ResponseStream;
use super::{Reply, Service, check_ready, log_change};
use crate::leadership::{Decided, DependsOn};
use crate::{control, etcd};

/// The maximum number of regions in one response.
const SCAN_LIMIT: usize = 1024;
/// The size limit for the response to a scan of regions, in bytes. Once the regions in the response reach
/// this size, no more are added. Most gRPC clients accept at most 4 MiB.
const SCAN_BYTES: usize = 2 << 20;
/// The upper bound, in bytes, to which the disk sizes in store heartbeats are clamped, so that arithmetic on
/// them cannot overflow.
const DISK_BYTES_MAX: u64 = 1 << 54;
/// The upper bound, in bytes, to which reported region sizes are clamped, so that sums over all regions
/// cannot overflow.
const REGION_BYTES_MAX: u64 = 1 << 40;

/// Limits the size of a response: returns the regions of `found` in order, and stops after the region with
/// which their total encoded size reaches `bytes`.
fn limit_by_size(found: Vec<&RegionInfo>, bytes: usize) -> impl Iterator<Item = &RegionInfo> {
    let mut used_bytes = 0;
    found.into_iter().take_while(move |info| {
        let fits = used_bytes < bytes;
        // A response contains each region twice: in the fields for old clients and in those for new ones.
        used_bytes += 2 * info.region.encoded_len();
        fits
    })
}

/// Returns how many regions a scan may return if the client asked for at most `requested_limit`. The result
/// never exceeds `SCAN_LIMIT`. As in PD, zero or a negative number asks for that maximum.
fn scan_limit(requested_limit: i32) -> usize {
    usize::try_from(requested_limit).ok().filter(|limit| *limit > 0).unwrap_or(SCAN_LIMIT).min(SCAN_LIMIT)
}

fn region(info: RegionInfo) -> Region {
    Region { region: Some(info.region), leader: info.leader }
}

/// Converts a scheduler to a `pdpb` member.
fn member_to_proto(service: &Service, member: etcd::Member) -> Member {
    let url = vec![service.url_of(&member.address)];
    Member {
        name: format!("scheduler at {}", member.address),
        member_id: member.id,
        peer_urls: url.clone(),
        client_urls: url,
        leader_priority: 0,
    }
}

impl Service {
    /// Returns a response header that reports `error`.
    fn error_header(&self, error: &Error) -> Option<ResponseHeader> {
        let kind = match error {
            Error::NotBootstrapped { .. } => ErrorType::NotBootstrapped,
            Error::RegionNotFound(_) => ErrorType::RegionNotFound,
            Error::StoreTombstone(_) => ErrorType::StoreTombstone,
            Error::Gap(_) => ErrorType::RegionsNotContainAllKeyRange,
            _ => ErrorType::Unknown,
        };
        let error = proto::pdpb::Error { r#type: kind.into(), message: error.to_string() };
        Some(ResponseHeader { cluster_id: self.cluster_id(), error: Some(error) })
    }

    pub(super) fn header_for_result<T>(&self, result: &scheduler::Result<T>) -> Option<ResponseHeader> {
        result.as_ref().map_or_else(|error| self.error_header(error), |_| self.header())
    }

    async fn region(
        &self,
        action: impl FnOnce(&Cluster) -> scheduler::Result<&RegionInfo>,
    ) -> Reply<GetRegionResponse> {
        let found = self.with_cluster(|cluster| {
            action(cluster).map(|info| (info.region.clone(), info.leader, cluster.guess_leader(&info.region)))
        });
        let (region, leader, guess) = match found.await? {
            Ok(found) => found,
            Err(error) => {
                return Ok(Response::new(GetRegionResponse {
                    header: self.error_header(&error),
                    ..Default::default()
                }));
            }
        };
        // TiKV's Python client never forgets a region without a leader, or with one that is down. Any running peer
        // redirects it, and it does not cache an error.
        let error = leader.or(guess).is_none().then(|| proto::pdpb::Error {
            r#type: ErrorType::RegionNotFound.into(),
            message: format!("no store of region {} has reported yet: retry later", region.id),
        });
        let header = Some(ResponseHeader { cluster_id: self.cluster_id(), error });
        let mut response =
            Response::new(GetRegionResponse { header, region: Some(region), leader: leader.or(guess) });
        if leader.is_none() {
            response.metadata_mut().insert(rpc::GUESSED_LEADER, 1.into());
        }
        Ok(response)
    }

    fn handle_tso(&self, request: &TsoRequest) -> Result<Decided<Result<TsoResponse, Status>>, Status> {
        self.check_header(request.header.as_ref())?;
        let (count, header) = (request.count, self.header());
        self.decide(DependsOn::Time, |cluster, now| {
            check_ready(cluster, now)?;
            let time_ms = self.time_ms(cluster, now);
            let allocated = cluster.client_timestamp(count, time_ms);
            let timestamp = allocated.map_err(|error| Status::invalid_argument(error.to_string()))?;
            Ok(TsoResponse { header, count, timestamp: Some(timestamp) })
        })
    }

    fn handle_region_heartbeat(
        &self,
        request: RegionHeartbeatRequest,
    ) -> Result<Decided<Result<RegionHeartbeatResponse, Status>>, Status> {
        self.check_header(request.header.as_ref())?;
        let (region, leader) = (request.region.unwrap_or_default(), request.leader.unwrap_or_default());
        let (region_id, region_epoch) = (region.id, region.region_epoch);
        let info = RegionInfo {
            region,
            leader: Some(leader),
            term: request.term,
            pending: request.pending_peers.iter().map(|peer| peer.id).collect(),
            down: request.down_peers.iter().filter_map(|down| down.peer).map(|peer| peer.id).collect(),
            bytes: request.approximate_size.min(REGION_BYTES_MAX),
        };
        let result = self.decide(DependsOn::Decisions, |cluster, now_ms| {
            let is_ready = cluster.check_ready(now_ms).is_ok();
            if is_ready {
                let ids = info.region.peers.iter().map(|peer| peer.id);
                let epoch = region_epoch.unwrap_or_default();
                cluster
                    .reserve_ids_in_use(ids.fold(region_id, u64::max), epoch.version.max(epoch.conf_ver))?;
            }
            cluster.region_heartbeat(info)?;
            cluster.record_region_heartbeat(region_id, request.interval_ms, now_ms);
            Ok(if is_ready { cluster.instruct(region_id, now_ms) } else { None })
        })?;
        Ok(result.map(|result| {
            if let Err(error) = &result {
                log::info!("{error}");
            }
            let mut response = RegionHeartbeatResponse {
                header: self.header_for_result(&result),
                region_id,
                region_epoch,
                target_peer: Some(leader),
                ..RegionHeartbeatResponse::default()
            };
            if let Some(instruction) = result.ok().flatten() {
                control::instruct(&mut response, instruction);
            }
            Ok(response)
        }))
    }
}

#[tonic::async_trait]
impl Pd for Service {
    // Clients learn the cluster id from this call, so the request's header is not checked.
    async fn get_members(&self, _: Request<GetMembersRequest>) -> Reply<GetMembersResponse> {
        let members = self.members();
        if members.leader.as_ref().is_none_or(|leader| leader.address == self.address()) {
            // This empty question fails unless this scheduler is really the leader.
            self.with_cluster(|_| ()).await?;
        } else if members.cluster_id.is_none() {
            return Err(Status::unavailable(
                "the cluster is new, and the leading scheduler has not chosen its cluster id yet: retry \
                 later",
            ));
        }
        let leader = members.leader.map(|member| member_to_proto(self, member));
        Ok(Response::new(GetMembersResponse {
            header: self.header(),
            members: members.all.into_iter().map(|member| member_to_proto(self, member)).collect(),
            leader: leader.clone(),
            etcd_leader: leader,
        }))
    }

    type TsoStream = ResponseStream<TsoResponse>;
    async fn tso(&self, request: Request<Streaming<TsoRequest>>) -> Reply<Self::TsoStream> {
        self.wait_for_reports(DependsOn::Time).await?;
        self.stream(request, |service, request| service.handle_tso(&request))
    }

    async fn get_store(&self, request: Request<GetStoreRequest>) -> Reply<GetStoreResponse> {
        let request = request.into_inner();
        self.check_header(request.header.as_ref())?;
        let found = self
            .with_cluster(|cluster| {
                cluster.store(request.store_id).map(|(store, stats)| (store.clone(), stats.cloned()))
            })
            .await?;
        let header = self.header_for_result(&found);
        let (store, stats) = found.ok().unzip();
        let store = store.map(|store| metapb::Store { version: control::STORE_VERSION.to_owned(), ..store });
        Ok(Response::new(GetStoreResponse { header, store, stats: stats.flatten() }))
    }

    async fn get_all_stores(&self, request: Request<GetAllStoresRequest>) -> Reply<GetAllStoresResponse> {
        let request = request.into_inner();
        self.check_header(request.header.as_ref())?;
        let with_tombstones = !request.exclude_tombstone_stores;
        let stores = self.with_cluster_and_time(|cluster, now| {
            let time_ms = self.time_ms(cluster, now);
            cluster
                .stores(with_tombstones)
                .map(|store| control::store_with_last_heartbeat(cluster, store, now, time_ms))
                .collect()
        });
        let stores = stores.await?;
        Ok(Response::new(GetAllStoresResponse { header: self.header(), stores }))
    }

    async fn get_region(&self, request: Request<GetRegionRequest>) -> Reply<GetRegionResponse> {
        let request = request.into_inner();
        self.check_header(request.header.as_ref())?;
        self.region(|cluster| cluster.region_at(&request.region_key)).await
    }

    async fn get_prev_region(&self, request: Request<GetRegionRequest>) -> Reply<GetRegionResponse> {
        let request = request.into_inner();
        self.check_header(request.header.as_ref())?;
        self.region(|cluster| cluster.region_before(&request.region_key)).await
    }

    async fn get_region_by_id(&self, request: Request<GetRegionByIdRequest>) -> Reply<GetRegionResponse> {
        let request = request.into_inner();
        self.check_header(request.header.as_ref())?;
        self.region(|cluster| cluster.region(request.region_id)).await
    }

    async fn scan_regions(&self, request: Request<ScanRegionsRequest>) -> Reply<ScanRegionsResponse> {
        let request = request.into_inner();
        self.check_header(request.header.as_ref())?;
        let limit = scan_limit(request.limit);
        let found = self
            .with_cluster(|cluster| {
                let found = cluster.scan_regions(&request.start_key, &request.end_key, limit)?;
                Ok(limit_by_size(found, SCAN_BYTES).cloned().collect::<Vec<RegionInfo>>())
            })
            .await?;
        let header = self.header_for_result(&found);
        let found = found.unwrap_or_default();
        Ok(Response::new(ScanRegionsResponse {
            header,
            region_metas: found.iter().map(|info| info.region.clone()).collect(),
            // The list has one entry per region, in the same order. An unknown leader is an empty peer.
            leaders: found.iter().map(|info| info.leader.unwrap_or(Peer::default())).collect(),
            regions: found.into_iter().map(region).collect(),
        }))
    }

    async fn batch_scan_regions(
        &self,
        request: Request<BatchScanRegionsRequest>,
    ) -> Reply<BatchScanRegionsResponse> {
        let BatchScanRegionsRequest { header, ranges, limit: requested_limit, contain_all_key_range } =
            request.into_inner();
        self.check_header(header.as_ref())?;
        let ranges: Vec<(&[u8], &[u8])> =
            ranges.iter().map(|range| (range.start_key.as_ref(), range.end_key.as_ref())).collect();
        let found = self.with_cluster(|cluster| {
            let found = cluster.scan_ranges(&ranges, scan_limit(requested_limit), contain_all_key_range)?;
            Ok(limit_by_size(found, SCAN_BYTES).cloned().collect::<Vec<RegionInfo>>())
        });
        let found = found.await?;
        let header = self.header_for_result(&found);
        let regions = found.unwrap_or_default().into_iter().map(region).collect();
        Ok(Response::new(BatchScanRegionsResponse { header, regions }))
    }

    async fn get_gc_safe_point(
        &self,
        request: Request<GetGcSafePointRequest>,
    ) -> Reply<GetGcSafePointResponse> {
        self.check_header(request.into_inner().header.as_ref())?;
        let safe_point = self.with_ready_cluster(|cluster, _| cluster.gc_safe_point()).await?;
        Ok(Response::new(GetGcSafePointResponse { header: self.header(), safe_point }))
    }

    async fn update_gc_safe_point(
        &self,
        request: Request<UpdateGcSafePointRequest>,
    ) -> Reply<UpdateGcSafePointResponse> {
        self.advance_safe_point(&request).await
    }

    async fn update_service_gc_safe_point(
        &self,
        request: Request<UpdateServiceGcSafePointRequest>,
    ) -> Reply<UpdateServiceGcSafePointResponse> {
        self.hold_for_service(request.get_ref()).await.map(Response::new)
    }

    async fn bootstrap(&self, _: Request<BootstrapRequest>) -> Reply<BootstrapResponse> {
        Err(Status::unimplemented(
            "Bootstrap is not supported, because the cluster bootstraps itself: register stores with \
             PutStore, then call GetRegion",
        ))
    }

    async fn is_bootstrapped(
        &self,
        request: Request<IsBootstrappedRequest>,
    ) -> Reply<IsBootstrappedResponse> {
        self.check_header(request.into_inner().header.as_ref())?;
        let bootstrapped = self.with_cluster(|cluster| cluster.is_bootstrapped()).await?;
        Ok(Response::new(IsBootstrappedResponse { header: self.header(), bootstrapped }))
    }

    async fn alloc_id(&self, request: Request<AllocIdRequest>) -> Reply<AllocIdResponse> {
        self.check_header(request.into_inner().header.as_ref())?;
        let id = self.with_ready_cluster(|cluster, _| cluster.alloc_id()).await?;
        Ok(Response::new(AllocIdResponse { header: self.header(), id }))
    }

    async fn put_store(&self, request: Request<PutStoreRequest>) -> Reply<PutStoreResponse> {
        let request = request.into_inner();
        self.check_header(request.header.as_ref())?;
        // The version is not stored.
        let store = metapb::Store { version: String::new(), ..request.store.unwrap_or_default() };
        let dead_after = self.store_dead_after_ms();
        let result = self.with_ready_cluster(|cluster, now| {
            cluster.reserve_ids_in_use(store.id, 0)?;
            let (id, address) = (store.id, store.address.clone());
            let before = cluster.store(id).ok().map(|(known, _)| known.address.clone());
            cluster.put_store(store, now, dead_after)?;
            match before {
                None => log::info!("Store {id} at {} has joined the cluster.", address.escape_debug()),
                Some(old) if old != address => {
                    log::info!(
                        "Store {id} has moved from address {} to address {}.",
                        old.escape_debug(),
                        address.escape_debug()
                    )
                }
                Some(_) => {}
            }
            Ok(())
        });
        let result = result.await?;
        match result {
            // `pdpb` has no error type for this case. `ABORTED` is gRPC's code for a call that should be
            // retried.
            Err(error @ Error::MayBeAlive { .. }) => Err(Status::aborted(error.to_string())),
            result => Ok(Response::new(PutStoreResponse { header: self.header_for_result(&result) })),
        }
    }

    async fn store_heartbeat(
        &self,
        request: Request<StoreHeartbeatRequest>,
    ) -> Reply<StoreHeartbeatResponse> {
        let request = request.into_inner();
        self.check_header(request.header.as_ref())?;
        let mut stats = request.stats.unwrap_or_default();
        for bytes in [&mut stats.capacity, &mut stats.available, &mut stats.used_size] {
            *bytes = DISK_BYTES_MAX.min(*bytes);
        }
        // Store heartbeats arrive regularly, so they drive the balancer and no timer is needed.
        let result = self
            .with_cluster_and_time(|cluster, now| {
                let store_id = stats.store_id;
                if cluster.check_ready(now).is_ok() {
                    cluster.balance(now);
                }
                cluster.store_heartbeat(stats, now).map(|()| cluster.regions_with_operators(store_id))
            })
            .await?;
        let header = self.header_for_result(&result);
        Ok(Response::new(StoreHeartbeatResponse {
            header,
            regions_with_operators: result.unwrap_or_default(),
        }))
    }

    type RegionHeartbeatStream = ResponseStream<RegionHeartbeatResponse>;
    async fn region_heartbeat(
        &self,
        request: Request<Streaming<RegionHeartbeatRequest>>,
    ) -> Reply<Self::RegionHeartbeatStream> {
        self.stream(request, Service::handle_region_heartbeat)
    }

    async fn get_cluster_config(
        &self,
        request: Request<GetClusterConfigRequest>,
    ) -> Reply<GetClusterConfigResponse> {
        self.check_header(request.into_inner().header.as_ref())?;
        let config = self.with_cluster(|cluster| cluster.config()).await?;
        let cluster = metapb::Cluster { id: config.cluster_id, max_peer_count: config.replicas as u32 };
        Ok(Response::new(GetClusterConfigResponse { header: self.header(), cluster: Some(cluster) }))
    }

    async fn put_cluster_config(
        &self,
        request: Request<PutClusterConfigRequest>,
    ) -> Reply<PutClusterConfigResponse> {
        self.check_header(request.get_ref().header.as_ref())?;
        let replicas = request.get_ref().cluster.unwrap_or_default().max_peer_count;
        let result = self.with_ready_cluster(|cluster, _| cluster.set_replicas(replicas.into())).await?;
        if result.is_ok() {
            log_change(&request, format_args!("set the option replicas to {replicas}"));
        }
        Ok(Response::new(PutClusterConfigResponse { header: self.header_for_result(&result) }))
    }

    async fn ask_split(&self, request: Request<AskSplitRequest>) -> Reply<AskSplitResponse> {
        let request = request.into_inner();
        self.check_header(request.header.as_ref())?;
        let region = request.region.unwrap_or_default();
        let result = self.with_ready_cluster(|cluster, _| cluster.ask_split(&region, 1)).await?;
        let header = self.header_for_result(&result);
        let SplitId { new_region_id, new_peer_ids } = result.unwrap_or_default().pop().unwrap_or_default();
        Ok(Response::new(AskSplitResponse { header, new_region_id, new_peer_ids }))
    }

    async fn ask_batch_split(&self, request: Request<AskBatchSplitRequest>) -> Reply<AskBatchSplitResponse> {
        let request = request.into_inner();
        self.check_header(request.header.as_ref())?;
        let region = request.region.unwrap_or_default();
        let result =
            self.with_ready_cluster(|cluster, _| cluster.ask_split(&region, request.split_count)).await?;
        let header = self.header_for_result(&result);
        Ok(Response::new(AskBatchSplitResponse { header, ids: result.unwrap_or_default() }))
    }

    // The report is only logged. The new regions send their own heartbeats, which also name their leaders.
    async fn report_batch_split(
        &self,
        request: Request<ReportBatchSplitRequest>,
    ) -> Reply<ReportBatchSplitResponse> {
        let request = request.into_inner();
        self.check_header(request.header.as_ref())?;
        let ids: Vec<String> = request.regions.iter().map(|region| region.id.to_string()).collect();
        log::info!("a region has split into regions {}", ids.join(", "));
        Ok(Response::new(ReportBatchSplitResponse { header: self.header() }))
    }

    async fn scatter_region(&self, request: Request<ScatterRegionRequest>) -> Reply<ScatterRegionResponse> {
        self.check_header(request.get_ref().header.as_ref())?;
        let region_id = request.get_ref().region_id;
        let result = self.with_ready_cluster(|cluster, now| cluster.scatter(region_id, now)).await?;
        if result.is_ok() {
            log_change(&request, format_args!("scatter region {region_id}"));
        }
        Ok(Response::new(ScatterRegionResponse { header: self.header_for_result(&result) }))
    }

    async fn get_operator(&self, request: Request<GetOperatorRequest>) -> Reply<GetOperatorResponse> {
        let request = request.into_inner();
        self.check_header(request.header.as_ref())?;
        Ok(Response::new(self.operator_status(request.region_id).await?))
    }
}
