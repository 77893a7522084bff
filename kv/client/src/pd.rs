//! The client for the scheduler (PD), used by stores, clients and `tinykv-ctl`. With several schedulers, it
//! sends requests to their leader.

mod deadlocks;
mod error;
mod leader;
mod monitoring;
mod recovery;
mod standalone;
mod timestamps;

use std::time::Duration;

use bytes::Bytes;
use proto::metapb::{Peer, Region, Store};
use proto::pdpb::*;
use rpc::controlpb::placement_client::PlacementClient;
use rpc::controlpb::{
    ListOperatorsRequest, ListOperatorsResponse, ListOptionsRequest, SetLeavingRequest, SetOptionRequest,
    Setting,
};
use rpc::pdpb::pd_client::PdClient;
use runtime::tls::Security;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Response, Status, Streaming};

use crate::cause::describe;
pub use error::{Error, Result};
use leader::{Leader, TIMEOUT};
use timestamps::Timestamps;

/// Maximum number of region heartbeats that are queued for sending.
const STREAM_BUFFER: usize = 64;

/// A connection to the scheduler. It reconnects automatically and follows leader changes. Cheap to clone.
#[derive(Clone)]
pub struct Pd {
    leader: Leader,
    header: RequestHeader,
    timestamps: Timestamps,
    /// Whether the address is that of a standalone store, which has all keys and no scheduler.
    is_standalone: bool,
}

/// A region and its leader, as the scheduler knows them.
#[derive(Clone, Debug, PartialEq)]
pub struct RegionInfo {
    /// The region's metadata: key range, epoch and peers.
    pub region: Region,
    /// The region's leader, or `None` if no leader has reported to the scheduler.
    pub leader: Option<Peer>,
}

impl Pd {
    /// Connects to the scheduler at `address` and fetches the cluster id. For several schedulers, `address`
    /// is a comma-separated list, which need not be complete.
    ///
    /// # Errors
    /// Returns an error if an address is invalid or the scheduler does not respond.
    pub async fn connect(address: &str) -> Result<Pd> {
        Pd::connect_with(address, Security::default()).await
    }

    /// Like [`Pd::connect`], but uses `security` for all connections.
    ///
    /// # Errors
    /// Returns an error if an address is invalid, the scheduler does not respond, or the TLS handshake fails.
    pub async fn connect_with(address: &str, security: Security) -> Result<Pd> {
        let pd = Pd::connect_or_find_standalone(address, security).await?;
        if pd.is_standalone { Err(pd.stream_error(error::STANDALONE_STORE)) } else { Ok(pd) }
    }

    /// Like [`Pd::connect_with`], but `address` may also be that of a standalone store.
    pub(crate) async fn connect_or_find_standalone(address: &str, security: Security) -> Result<Pd> {
        let (leader, timestamps) = (Leader::new(address, security)?, Timestamps::default());
        let mut pd = Pd { leader, header: RequestHeader::default(), timestamps, is_standalone: false };
        let members = pd.client().await.get_members(GetMembersRequest { header: None }).await;
        if members.as_ref().is_err_and(|status| status.code() == tonic::Code::Unimplemented) {
            return Box::pin(pd.into_standalone()).await;
        }
        let members = pd.received(members)?;
        pd.leader.update_members(&members);
        pd.header.cluster_id = members.header.unwrap_or_default().cluster_id;
        Ok(pd)
    }

    /// Returns a connection that notices its own failure in time for a retry within `timeout`.
    pub(crate) fn for_timeout(self, timeout: Duration) -> Pd {
        match self.leader.for_timeout(timeout) {
            Some(leader) => Pd { leader, timestamps: Timestamps::default(), ..self },
            None => self,
        }
    }

    async fn client(&self) -> PdClient<Channel> {
        PdClient::new(self.leader.channel().await)
    }

    async fn placement(&self) -> PlacementClient<Channel> {
        PlacementClient::new(self.leader.channel().await)
    }

    /// Returns the TLS settings of this connection, which connections to the cluster's stores need too.
    pub fn security(&self) -> &Security {
        &self.leader.security
    }

    /// Returns the id of the cluster that the scheduler serves.
    pub fn cluster_id(&self) -> u64 {
        self.header.cluster_id
    }

    /// Returns the address of the last known scheduler leader.
    pub fn leader(&self) -> String {
        self.leader.address().to_string()
    }

    /// Gets a timestamp that is greater than every timestamp issued before.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn timestamp(&mut self) -> Result<u64> {
        let timestamps = self.timestamps.clone();
        // The stream may have ended while it was idle, for example after a leader change, so retry once.
        match timestamps.next(self.client().await, self.header).await {
            Ok(timestamp) => return Ok(timestamp),
            Err(status) => self.leader.on_failure(&status),
        }
        let retried = timestamps.next(self.client().await, self.header).await;
        retried.map_err(|status| self.unavailable(&status))
    }

    /// Allocates a cluster-wide unique id, which a new store uses as its store id.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn alloc_id(&mut self) -> Result<u64> {
        let request = AllocIdRequest { header: Some(self.header) };
        let response = self.received(self.client().await.alloc_id(request).await)?;
        check(response.header)?;
        Ok(response.id)
    }

    /// Registers a store, or its new address.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn put_store(&mut self, store: Store) -> Result<()> {
        let request = PutStoreRequest { header: Some(self.header), store: Some(store) };
        check(self.received(self.client().await.put_store(request).await)?.header)
    }

    /// Returns the region that holds `key`, with its leader.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn region_at(&mut self, key: &[u8]) -> Result<RegionInfo> {
        if self.is_standalone {
            return Ok(standalone::only_region());
        }
        let request = GetRegionRequest { header: Some(self.header), region_key: key.to_vec().into() };
        region_of(self.client().await.get_region(request).await.map_err(|status| self.unavailable(&status))?)
    }

    /// Returns the metadata of the store `store_id`, including its address.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn store(&mut self, store_id: u64) -> Result<Store> {
        if self.is_standalone {
            return Ok(Store { id: store_id, address: self.leader(), ..Store::default() });
        }
        let request = GetStoreRequest { header: Some(self.header), store_id };
        let response = self.received(self.client().await.get_store(request).await)?;
        check(response.header)?;
        response
            .store
            .ok_or_else(|| Error::Refused(format!("the scheduler knows no store with id {store_id}")))
    }

    /// Returns all stores of the cluster, except tombstones.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn stores(&mut self) -> Result<Vec<Store>> {
        let request = GetAllStoresRequest { header: Some(self.header), exclude_tombstone_stores: true };
        let response = self.received(self.client().await.get_all_stores(request).await)?;
        check(response.header)?;
        Ok(response.stores)
    }

    /// Allocates region and peer ids for `count` new regions that will be split off `region`.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn ask_split(&mut self, region: Region, count: usize) -> Result<Vec<SplitId>> {
        let split_count = u32::try_from(count).unwrap_or(u32::MAX);
        let request = AskBatchSplitRequest { header: Some(self.header), region: Some(region), split_count };
        let response = self.received(self.client().await.ask_batch_split(request).await)?;
        check(response.header)?;
        Ok(response.ids)
    }

    /// Returns the region `region_id`, with its leader.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn region(&mut self, region_id: u64) -> Result<RegionInfo> {
        let request = GetRegionByIdRequest { header: Some(self.header), region_id };
        region_of(
            self.client()
                .await
                .get_region_by_id(request)
                .await
                .map_err(|status| self.unavailable(&status))?,
        )
    }

    /// Returns one page of regions in key order, starting with the region that holds `start`.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn regions_from(&mut self, start: &[u8]) -> Result<Vec<RegionInfo>> {
        let request = ScanRegionsRequest {
            header: Some(self.header),
            start_key: start.to_vec().into(),
            ..ScanRegionsRequest::default()
        };
        let response = self.received(self.client().await.scan_regions(request).await)?;
        check(response.header)?;
        let info = |entry: proto::pdpb::Region| {
            Some(RegionInfo { region: entry.region?, leader: entry.leader.filter(|leader| leader.id != 0) })
        };
        Ok(response.regions.into_iter().filter_map(info).collect())
    }

    /// Returns all regions in key order.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn all_regions(&mut self) -> Result<Vec<RegionInfo>> {
        let mut regions: Vec<RegionInfo> = Vec::new();
        loop {
            let next = regions.last().map(|info| info.region.end_key.clone()).unwrap_or_default();
            if !regions.is_empty() && next.is_empty() {
                return Ok(regions);
            }
            let page = self.regions_from(&next).await?;
            if page.is_empty() {
                return Ok(regions);
            }
            regions.extend(page);
        }
    }

    /// Sends a store heartbeat. Returns the ids of the regions led by that store for which the scheduler has
    /// a pending operator, that is, a change of members or leader that it wants made.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn store_heartbeat(&mut self, stats: StoreStats) -> Result<Vec<u64>> {
        let request = StoreHeartbeatRequest { header: Some(self.header), stats: Some(stats) };
        let response = self.received(self.client().await.store_heartbeat(request).await)?;
        check(response.header).map(|()| response.regions_with_operators)
    }

    /// Starts decommissioning a store, or cancels it if `leaving` is `false`.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn set_leaving(&mut self, store_id: u64, leaving: bool) -> Result<()> {
        let request = SetLeavingRequest { store_id, leaving };
        self.received(self.placement().await.set_leaving(request).await).map(drop)
    }

    /// Returns the scheduler's running and finished operators, which rebalance regions and replace missing
    /// replicas.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn operators(&mut self) -> Result<ListOperatorsResponse> {
        self.received(self.placement().await.list_operators(ListOperatorsRequest {}).await)
    }

    /// Returns the scheduler's options that can be changed while it runs. They control how aggressively it
    /// moves regions.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn settings(&mut self) -> Result<Vec<Setting>> {
        Ok(self.received(self.placement().await.list_options(ListOptionsRequest {}).await)?.settings)
    }

    /// Sets a runtime option of the scheduler persistently. A `value` of `None` restores the value that the
    /// scheduler was started with.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn set_option(&mut self, name: &str, value: Option<u64>) -> Result<()> {
        let request = SetOptionRequest { name: name.to_owned(), value };
        self.received(self.placement().await.set_option(request).await).map(drop)
    }

    /// Asks the scheduler to move a region's peers to the least loaded stores.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn scatter(&mut self, region_id: u64) -> Result<()> {
        let request =
            ScatterRegionRequest { header: Some(self.header), region_id, ..ScatterRegionRequest::default() };
        check(self.received(self.client().await.scatter_region(request).await)?.header)
    }

    /// Returns the safe point of garbage collection (GC), or 0 if there is none. The safe point is a
    /// timestamp. GC keeps the MVCC versions that transactions with a later start timestamp can read, and may
    /// have deleted the others.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn gc_safe_point(&mut self) -> Result<u64> {
        let request = GetGcSafePointRequest { header: Some(self.header) };
        let response = self.received(self.client().await.get_gc_safe_point(request).await)?;
        check(response.header).map(|()| response.safe_point)
    }

    /// Returns whether a backup or another reader keeps the GC safe point from advancing.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn is_safe_point_held(&mut self) -> Result<bool> {
        // A request with the garbage collector's name holds nothing. Its response names the oldest hold, if any.
        let service_id = Bytes::from_static(b"gc_worker");
        let request = UpdateServiceGcSafePointRequest {
            header: Some(self.header),
            service_id: service_id.clone(),
            ttl: i64::MAX,
            safe_point: u64::MAX,
        };
        let response = self.received(self.client().await.update_service_gc_safe_point(request).await)?;
        check(response.header).map(|()| response.service_id != service_id)
    }

    /// Advances the GC safe point to `safe_point`, and returns its resulting value. The safe point never
    /// decreases.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn update_gc_safe_point(&mut self, safe_point: u64) -> Result<u64> {
        let request = UpdateGcSafePointRequest { header: Some(self.header), safe_point };
        let response = self.received(self.client().await.update_gc_safe_point(request).await)?;
        check(response.header).map(|()| response.new_safe_point)
    }

    /// Opens the stream on which a store sends heartbeats for the regions that it leads. The stream ends if
    /// the scheduler becomes unavailable, which is how the store detects that.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn open_heartbeats(&mut self) -> Result<Heartbeats> {
        let (requests, receiver) = mpsc::channel(STREAM_BUFFER);
        let responses = self.client().await.region_heartbeat(ReceiverStream::new(receiver)).await;
        let responses = self.received(responses)?;
        Ok(Heartbeats { pd: self.clone(), requests, responses })
    }

    /// Waits for `request` until `deadline`. After that, the scheduler counts as unavailable.
    pub(crate) async fn before<T>(
        &self,
        deadline: Instant,
        request: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        timeout_at(deadline, request)
            .await
            .unwrap_or_else(|_| Err(self.stream_error("the request timed out")))
    }

    /// Returns the message of a response, or the [`Error`] for the gRPC status of a failed call.
    fn received<T>(&self, response: std::result::Result<Response<T>, Status>) -> Result<T> {
        response.map(Response::into_inner).map_err(|status| self.unavailable(&status))
    }

    fn stream_error(&self, reason: &str) -> Error {
        self.unavailable(&Status::unavailable(reason))
    }

    fn unavailable(&self, status: &Status) -> Error {
        let reason = describe(status);
        match status.code() {
            tonic::Code::FailedPrecondition | tonic::Code::InvalidArgument => Error::Refused(reason),
            tonic::Code::Aborted => Error::NotYet(reason),
            _ => {
                let address = self.leader.address().to_string();
                self.leader.on_failure(status);
                Error::Unavailable { address, why: reason }
            }
        }
    }
}

/// A stream of region heartbeats. The scheduler responds to each heartbeat.
pub struct Heartbeats {
    pd: Pd,
    requests: mpsc::Sender<RegionHeartbeatRequest>,
    responses: Streaming<RegionHeartbeatResponse>,
}

impl Heartbeats {
    /// Sends region heartbeats and waits for all responses. Returns the responses that request a membership
    /// change or a leader transfer.
    ///
    /// # Errors
    /// See [`Error`]. The stream is unusable after an error. A stale heartbeat is not an error, because the
    /// peer that sent it will learn of the newer leader through Raft.
    pub async fn exchange(
        &mut self,
        heartbeats: Vec<RegionHeartbeatRequest>,
    ) -> Result<Vec<RegionHeartbeatResponse>> {
        let (count, header, requests) = (heartbeats.len(), Some(self.pd.header), self.requests.clone());
        let send = async move {
            for heartbeat in heartbeats {
                // Ignore send errors: if the stream has ended, the receiving side reports it.
                let _ = requests.send(RegionHeartbeatRequest { header, ..heartbeat }).await;
            }
        };
        let receive = async {
            let mut operators = Vec::new();
            for _ in 0..count {
                let response = tokio::time::timeout(TIMEOUT, self.next_response()).await;
                let response =
                    response.map_err(|_| self.pd.stream_error("a region heartbeat timed out"))??;
                if response.change_peer.is_some() || response.transfer_leader.is_some() {
                    operators.push(response);
                }
            }
            Ok(operators)
        };
        tokio::pin!(receive);
        tokio::select! {
            result = &mut receive => return result,
            () = send => {}
        }
        receive.await
    }

    /// Waits until the stream ends, and returns the reason.
    pub async fn ended(&mut self) -> Error {
        loop {
            if let Err(error) = self.next_response().await {
                return error;
            }
        }
    }

    async fn next_response(&mut self) -> Result<RegionHeartbeatResponse> {
        let response = self.responses.message().await.map_err(|status| self.pd.unavailable(&status))?;
        let response =
            response.ok_or_else(|| self.pd.stream_error("the scheduler closed the heartbeat stream"))?;
        if let Err(error) = check(response.header.clone()) {
            log::info!("the heartbeat of region {} failed: {error}", response.region_id);
        }
        Ok(response)
    }
}

fn region_of(response: Response<GetRegionResponse>) -> Result<RegionInfo> {
    let is_leader_known = !response.metadata().contains_key(rpc::GUESSED_LEADER);
    let response = response.into_inner();
    // Without a leader, an error is meant for clients that cannot find one themselves.
    check(response.header.filter(|_| is_leader_known))?;
    let region = response
        .region
        .ok_or_else(|| Error::Refused("the scheduler's response contains no region".to_owned()))?;
    Ok(RegionInfo { region, leader: response.leader.filter(|_| is_leader_known) })
}

fn check(header: Option<ResponseHeader>) -> Result<()> {
    let Some(error) = header.and_then(|header| header.error) else { return Ok(()) };
    match error.r#type() {
        ErrorType::Ok => Ok(()),
        // A region that is unknown now may be reported by a heartbeat soon.
        ErrorType::NotBootstrapped | ErrorType::RegionNotFound => Err(Error::NotYet(error.message)),
        _ => Err(Error::Refused(error.message)),
    }
}
