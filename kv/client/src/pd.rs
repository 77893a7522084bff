//! Talking to the scheduler: what a store, and `tinykv-ctl`, ask it. If there are several, the one that leads is asked.

mod error;
mod leader;
mod recovery;
mod timestamps;

use proto::metapb::{Peer, Region, Store};
use proto::pdpb::*;
use rpc::controlpb::placement_client::PlacementClient;
use rpc::controlpb::{
    ListOperatorsRequest, ListOperatorsResponse, ListOptionsRequest, SetLeavingRequest, SetOptionRequest,
    Setting,
};
use rpc::pdpb::pd_client::PdClient;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

pub use error::{Error, Result};
use leader::{Leader, TIMEOUT};
use timestamps::Timestamps;

/// Heartbeats that may wait to be sent.
const STREAM_BUFFER: usize = 64;

/// A connection to the scheduler, which comes back by itself after a break, and follows if another one leads. Cheap to clone.
#[derive(Clone)]
pub struct Pd {
    leader: Leader,
    header: RequestHeader,
    timestamps: Timestamps,
}

/// What the scheduler knows of a region.
#[derive(Clone, Debug, PartialEq)]
pub struct RegionInfo {
    /// The region.
    pub region: Region,
    /// Its leader, if one has made itself known.
    pub leader: Option<Peer>,
}

impl Pd {
    /// Asks the scheduler at `address` which cluster it serves. Of several, commas separate the addresses; some of them are enough.
    ///
    /// # Errors
    /// An address that is none, or a scheduler that does not answer.
    pub async fn connect(address: &str) -> Result<Pd> {
        let (leader, timestamps) = (Leader::among(address)?, Timestamps::default());
        let mut pd = Pd { leader, header: RequestHeader::default(), timestamps };
        let members = pd.client().await.get_members(GetMembersRequest { header: None }).await;
        let members = members.map_err(|status| pd.unavailable(&status))?.into_inner();
        pd.leader.learn(&members);
        pd.header.cluster_id = members.header.unwrap_or_default().cluster_id;
        Ok(pd)
    }

    async fn client(&self) -> PdClient<Channel> {
        PdClient::new(self.leader.channel().await)
    }

    async fn placement(&self) -> PlacementClient<Channel> {
        PlacementClient::new(self.leader.channel().await)
    }

    /// The cluster that the scheduler serves.
    pub fn cluster_id(&self) -> u64 {
        self.header.cluster_id
    }

    /// Where the scheduler is that leads, as far as is known.
    pub fn leader(&self) -> String {
        self.leader.address().to_string()
    }

    /// A timestamp, greater than all that anybody has got before.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn timestamp(&mut self) -> Result<u64> {
        let timestamps = self.timestamps.clone();
        // The stream may have ended while nobody asked: then another scheduler may lead.
        if let Ok(timestamp) = timestamps.next(self.client().await, self.header).await {
            return Ok(timestamp);
        }
        self.leader.doubt(&Status::unavailable(""));
        let again = timestamps.next(self.client().await, self.header).await;
        again.map_err(|status| self.unavailable(&status))
    }

    /// A new id, for a store.
    ///
    /// # Errors
    /// See [`Error`]; so for all other questions.
    pub async fn alloc_id(&mut self) -> Result<u64> {
        let answer = self.client().await.alloc_id(AllocIdRequest { header: Some(self.header) }).await;
        let answer = answer.map_err(|status| self.unavailable(&status))?.into_inner();
        check(answer.header)?;
        Ok(answer.id)
    }

    /// Registers a store, or its new address.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn put_store(&mut self, store: Store) -> Result<()> {
        let request = PutStoreRequest { header: Some(self.header), store: Some(store) };
        let answer = self.client().await.put_store(request).await;
        check(answer.map_err(|status| self.unavailable(&status))?.into_inner().header)
    }

    /// The region that holds `key`.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn region_at(&mut self, key: &[u8]) -> Result<RegionInfo> {
        let request = GetRegionRequest { header: Some(self.header), region_key: key.to_vec().into() };
        let answer = self.client().await.get_region(request).await;
        region_of(answer.map_err(|status| self.unavailable(&status))?.into_inner())
    }

    /// The store with this id.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn store(&mut self, store_id: u64) -> Result<Store> {
        let request = GetStoreRequest { header: Some(self.header), store_id };
        let answer = self.client().await.get_store(request).await;
        let answer = answer.map_err(|status| self.unavailable(&status))?.into_inner();
        check(answer.header)?;
        answer.store.ok_or_else(|| Error::Refused(format!("store {store_id} is not known")))
    }

    /// All stores of the cluster.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn stores(&mut self) -> Result<Vec<Store>> {
        let request = GetAllStoresRequest { header: Some(self.header), exclude_tombstone_stores: true };
        let answer = self.client().await.get_all_stores(request).await;
        let answer = answer.map_err(|status| self.unavailable(&status))?.into_inner();
        check(answer.header)?;
        Ok(answer.stores)
    }

    /// Ids for `count` regions that are to be split off `region`.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn ask_split(&mut self, region: Region, count: usize) -> Result<Vec<SplitId>> {
        let split_count = u32::try_from(count).unwrap_or(u32::MAX);
        let request = AskBatchSplitRequest { header: Some(self.header), region: Some(region), split_count };
        let answer = self.client().await.ask_batch_split(request).await;
        let answer = answer.map_err(|status| self.unavailable(&status))?.into_inner();
        check(answer.header)?;
        Ok(answer.ids)
    }

    /// Returns whether the scheduler is of the first release, which is the only one without `BatchScanRegions`.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn is_first_release(&mut self) -> Result<bool> {
        let request = BatchScanRegionsRequest { header: Some(self.header), ..Default::default() };
        match self.client().await.batch_scan_regions(request).await {
            Ok(_) => Ok(false),
            Err(status) if status.code() == tonic::Code::Unimplemented => Ok(true),
            Err(status) => Err(self.unavailable(&status)),
        }
    }

    /// The region with this id.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn region(&mut self, region_id: u64) -> Result<RegionInfo> {
        let request = GetRegionByIdRequest { header: Some(self.header), region_id };
        let answer = self.client().await.get_region_by_id(request).await;
        region_of(answer.map_err(|status| self.unavailable(&status))?.into_inner())
    }

    /// Regions in the order of their keys, from the one that holds `start` on; not all at once.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn regions_from(&mut self, start: &[u8]) -> Result<Vec<RegionInfo>> {
        let request = ScanRegionsRequest {
            header: Some(self.header),
            start_key: start.to_vec().into(),
            ..ScanRegionsRequest::default()
        };
        let answer = self.client().await.scan_regions(request).await;
        let answer = answer.map_err(|status| self.unavailable(&status))?.into_inner();
        check(answer.header)?;
        let info = |found: proto::pdpb::Region| {
            Some(RegionInfo { region: found.region?, leader: found.leader.filter(|leader| leader.id != 0) })
        };
        Ok(answer.regions.into_iter().filter_map(info).collect())
    }

    /// Returns all regions in key order.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn all_regions(&mut self) -> Result<Vec<RegionInfo>> {
        let mut all: Vec<RegionInfo> = Vec::new();
        loop {
            let next = all.last().map(|info| info.region.end_key.clone()).unwrap_or_default();
            if !all.is_empty() && next.is_empty() {
                return Ok(all);
            }
            let found = self.regions_from(&next).await?;
            if found.is_empty() {
                return Ok(all);
            }
            all.extend(found);
        }
    }

    /// Tells how a store is, and returns the regions led from there of which the scheduler wants something.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn store_heartbeat(&mut self, stats: StoreStats) -> Result<Vec<u64>> {
        let request = StoreHeartbeatRequest { header: Some(self.header), stats: Some(stats) };
        let answer = self.client().await.store_heartbeat(request).await;
        let answer = answer.map_err(|status| self.unavailable(&status))?.into_inner();
        check(answer.header).map(|()| answer.told_of)
    }

    /// Has a store leave for good, or stay after all.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn set_leaving(&mut self, store_id: u64, leaving: bool) -> Result<()> {
        let answer = self.placement().await.set_leaving(SetLeavingRequest { store_id, leaving }).await;
        answer.map_err(|status| self.unavailable(&status))?;
        Ok(())
    }

    /// What the scheduler does about the balance and missing replicas, and what it has done.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn operators(&mut self) -> Result<ListOperatorsResponse> {
        let answer = self.placement().await.list_operators(ListOperatorsRequest {}).await;
        Ok(answer.map_err(|status| self.unavailable(&status))?.into_inner())
    }

    /// How eagerly regions are moved.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn settings(&mut self) -> Result<Vec<Setting>> {
        let answer = self.placement().await.list_options(ListOptionsRequest {}).await;
        Ok(answer.map_err(|status| self.unavailable(&status))?.into_inner().settings)
    }

    /// Changes that for good; no value: back to what the scheduler was started with.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn set_option(&mut self, name: &str, value: Option<u64>) -> Result<()> {
        let request = SetOptionRequest { name: name.to_owned(), value };
        let answer = self.placement().await.set_option(request).await;
        answer.map_err(|status| self.unavailable(&status))?;
        Ok(())
    }

    /// Has a region move to the stores that bear least.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn scatter(&mut self, region_id: u64) -> Result<()> {
        let request =
            ScatterRegionRequest { header: Some(self.header), region_id, ..ScatterRegionRequest::default() };
        let answer = self.client().await.scatter_region(request).await;
        check(answer.map_err(|status| self.unavailable(&status))?.into_inner().header)
    }

    /// What transactions saw that began at this timestamp or before it may be gone; 0: nothing is.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn gc_safe_point(&mut self) -> Result<u64> {
        let answer =
            self.client().await.get_gc_safe_point(GetGcSafePointRequest { header: Some(self.header) }).await;
        let answer = answer.map_err(|status| self.unavailable(&status))?.into_inner();
        check(answer.header).map(|()| answer.safe_point)
    }

    /// Moves that to `safe_point`, never back. Returns where it is then.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn update_gc_safe_point(&mut self, safe_point: u64) -> Result<u64> {
        let request = UpdateGcSafePointRequest { header: Some(self.header), safe_point };
        let answer = self.client().await.update_gc_safe_point(request).await;
        let answer = answer.map_err(|status| self.unavailable(&status))?.into_inner();
        check(answer.header).map(|()| answer.new_safe_point)
    }

    /// Opens a stream for news of the regions that a store leads. That it ends is how a store learns that the scheduler has gone.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn open_heartbeats(&mut self) -> Result<Heartbeats> {
        let (requests, receiver) = mpsc::channel(STREAM_BUFFER);
        let answers = self.client().await.region_heartbeat(ReceiverStream::new(receiver)).await;
        let answers = answers.map_err(|status| self.unavailable(&status))?.into_inner();
        Ok(Heartbeats { pd: self.clone(), requests, answers })
    }

    fn broken(&self, why: &str) -> Error {
        self.unavailable(&Status::unavailable(why))
    }

    fn unavailable(&self, status: &Status) -> Error {
        let why = status.message().to_owned();
        match status.code() {
            tonic::Code::FailedPrecondition | tonic::Code::InvalidArgument => Error::Refused(why),
            tonic::Code::Aborted => Error::NotYet(why),
            _ => {
                let address = self.leader.address().to_string();
                self.leader.doubt(status);
                Error::Unavailable { address, why }
            }
        }
    }
}

/// A stream of region heartbeats, each of which is answered.
pub struct Heartbeats {
    pd: Pd,
    requests: mpsc::Sender<RegionHeartbeatRequest>,
    answers: Streaming<RegionHeartbeatResponse>,
}

impl Heartbeats {
    /// Tells about regions, and returns when the scheduler has taken note of all: those answers that ask for something.
    ///
    /// # Errors
    /// See [`Error`]; the stream is of no use then. That a heartbeat is stale is no error: whoever sent it will hear of the
    /// newer leader by itself.
    pub async fn tell(
        &mut self,
        heartbeats: Vec<RegionHeartbeatRequest>,
    ) -> Result<Vec<RegionHeartbeatResponse>> {
        let (count, header, requests) = (heartbeats.len(), Some(self.pd.header), self.requests.clone());
        let send = async move {
            for heartbeat in heartbeats {
                // A stream that has ended says so by its answers.
                let _ = requests.send(RegionHeartbeatRequest { header, ..heartbeat }).await;
            }
        };
        let receive = async {
            let mut wishes = Vec::new();
            for _ in 0..count {
                let answer = tokio::time::timeout(TIMEOUT, self.answer()).await;
                let answer = answer.map_err(|_| self.pd.broken("it takes no heartbeats"))??;
                if answer.change_peer.is_some() || answer.transfer_leader.is_some() {
                    wishes.push(answer);
                }
            }
            Ok(wishes)
        };
        tokio::pin!(receive);
        tokio::select! {
            told = &mut receive => return told,
            () = send => {}
        }
        receive.await
    }

    /// Returns when the stream has ended, with the reason.
    pub async fn ended(&mut self) -> Error {
        loop {
            if let Err(error) = self.answer().await {
                return error;
            }
        }
    }

    async fn answer(&mut self) -> Result<RegionHeartbeatResponse> {
        let answer = self.answers.message().await.map_err(|status| self.pd.unavailable(&status))?;
        let answer = answer.ok_or_else(|| self.pd.broken("it has ended the stream of heartbeats"))?;
        if let Err(refused) = check(answer.header.clone()) {
            log::info!("heartbeat of region {}: {refused}", answer.region_id);
        }
        Ok(answer)
    }
}

fn region_of(answer: GetRegionResponse) -> Result<RegionInfo> {
    check(answer.header)?;
    let region = answer.region.ok_or_else(|| Error::Refused("there is no such region".to_owned()))?;
    Ok(RegionInfo { region, leader: answer.leader })
}

fn check(header: Option<ResponseHeader>) -> Result<()> {
    let Some(error) = header.and_then(|header| header.error) else { return Ok(()) };
    match error.r#type() {
        ErrorType::Ok => Ok(()),
        // A region that nobody has told of yet may be told of soon.
        ErrorType::NotBootstrapped | ErrorType::RegionNotFound => Err(Error::NotYet(error.message)),
        _ => Err(Error::Refused(error.message)),
    }
}
