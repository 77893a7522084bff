//! Region administration: splits, membership changes and leader transfers.
//!
//! | requester | request | handling |
//! |---|---|---|
//! | a region that has grown too large ([`Placement`]) | split | the scheduler allocates ids, then the region splits |
//! | a client (`SplitRegion` of kvproto) | split | the scheduler allocates ids, then the region splits |
//! | a peer without a leader ([`Placement`]) | check that it is still a member | the store fetches the region's peers from the scheduler |
//! | the scheduler, in heartbeat responses | membership change or leader transfer | sent to the leader; if rejected, the next response repeats it |
//! | `tinykv-ctl` (`Control`) | any admin command | sent to the region's peer |

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use client::pd::{self, Pd};
use kv::codec::encode_key;
use kv::raftstore::cmd_resp;
use kv::raftstore::command::{AdminCommand, Command, CommandBody, Cut, EpochParts, Split};
use kv::raftstore::context::{Commands, Placement};
use kv::raftstore::meta::region::{check_region_epoch, is_epoch_stale, ranges_overlap};
use kv::raftstore::msg::{Callback, RaftCommand};
use kv::raftstore::restore_guard::ID_MAX;
use kv::raftstore::system::RaftRouter;
use proto::eraftpb::ConfChangeType;
use proto::kvrpcpb::{SplitRegionRequest, SplitRegionResponse};
use proto::metapb::{Peer, Region};
use proto::pdpb::{KeyRange, RegionHeartbeatResponse};
use proto::raft_cmdpb::{
    AdminCmdType, AdminRequest, ChangePeerRequest, RaftCmdRequest, RaftCmdResponse, RaftRequestHeader,
    TransferLeaderRequest,
};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tonic::{Code, Request, Response, Status};

use crate::key_format::KeyFormats;
use crate::reporter::Reporter;
use crate::restore_gate::RestoreGate;
use crate::status::Board;

/// The timeout of an admin command. A region that takes longer has no leader or lags far behind.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Whether the rightmost region after a split keeps the original region's id. This is `true`, because most
/// data is appended at the end of a key range.
const RIGHT_DERIVE: bool = true;

/// The service that sends admin commands (splits, membership changes and leader transfers) to this store's
/// regions. It also forwards the regions' own requests, such as for a split, to the scheduler.
pub struct Control {
    pd: Pd,
    board: Arc<Board>,
    runtime: Handle,
    router: OnceLock<RaftRouter>,
    reporter: OnceLock<Arc<Reporter>>,
    pub(crate) formats: KeyFormats,
    pub(crate) restore_gate: Arc<RestoreGate>,
}

impl Control {
    /// Creates the service for region administration of a store that is about to start. Must be called on a
    /// Tokio runtime, on which the requests to the scheduler will run.
    pub(crate) fn new(pd: Pd, board: Arc<Board>, restore_gate: RestoreGate) -> Control {
        let formats = KeyFormats::of_cluster(pd.clone());
        Control {
            pd,
            board,
            runtime: Handle::current(),
            router: OnceLock::new(),
            reporter: OnceLock::new(),
            formats,
            restore_gate: Arc::new(restore_gate),
        }
    }

    /// Returns the scheduler's client.
    pub fn pd(&self) -> Pd {
        self.pd.clone()
    }

    /// Sets the router to the store's regions, once the raftstore has started.
    pub fn attach(&self, router: RaftRouter) {
        // The raftstore starts only once, so the router is not set yet.
        let _ = self.router.set(router);
    }

    /// Gives this service the store's `Reporter`, which tracks the highest region or peer id that the store
    /// has seen. The service uses it to check that a split's new ids are unused before it proposes the split.
    pub fn set_reporter(&self, reporter: Arc<Reporter>) {
        self.reporter.get_or_init(|| reporter);
    }

    /// Returns the store's `Reporter`, or `None` before `set_reporter` is called. The reporter sends the
    /// scheduler counters that only grow, so that a lower value reveals a restore from an old copy.
    pub fn reporter(&self) -> Option<&Arc<Reporter>> {
        self.reporter.get()
    }

    /// Splits a region that this store leads at `split_keys`, and returns the region's response.
    async fn split(
        &self,
        region: &Region,
        leader: Peer,
        split_keys: Vec<Bytes>,
    ) -> Result<RaftCmdResponse, Status> {
        let mut pd = self.pd.clone();
        let highest_seen_id = self.reporter().map_or(0, |reporter| reporter.highest_id(region));
        let ids = match pd.ask_split(region.clone(), split_keys.len()).await {
            Ok(ids) => ids,
            Err(error @ pd::Error::Refused(_)) => {
                return self.stale_epoch_response(region).await.ok_or_else(|| unavailable(error));
            }
            Err(error) => return Err(unavailable(error)),
        };
        let cut = |(key, ids): (Bytes, proto::pdpb::SplitId)| Cut {
            key,
            region_id: ids.new_region_id,
            peer_ids: ids.new_peer_ids,
        };
        let cuts = split_keys.into_iter().zip(ids).map(cut).collect();
        let split = Split { cuts, right_derive: RIGHT_DERIVE };
        if let Some(reporter) = self.reporter() {
            reporter.admit_split(&split, highest_seen_id).map_err(Status::unavailable)?;
        }
        let (receiver, callback) = response_channel();
        self.router()?
            .split_region(region, leader, split, callback)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        wait_for(receiver).await
    }

    /// Returns a response with the region error `EpochNotMatch`, which clients retry, if the scheduler knows a
    /// newer epoch of `region`. It can learn of a change before this store's status shows it.
    async fn stale_epoch_response(&self, region: &Region) -> Option<RaftCmdResponse> {
        let newest = self.pd.clone().region(region.id).await.ok()?.region;
        is_epoch_stale(&region.region_epoch?, &newest.region_epoch?)
            .then(|| cmd_resp::new_error(&kv::raftstore::Error::EpochNotMatch(vec![newest]), 0))
    }

    /// Splits a region for a client.
    ///
    /// # Errors
    /// The request is invalid or times out, or the scheduler cannot allocate ids. Errors of the region itself
    /// are returned as a region error in the response.
    pub async fn split_region(&self, request: SplitRegionRequest) -> Result<SplitRegionResponse, Status> {
        let SplitRegionRequest { context, split_key, mut split_keys, is_raw_kv } = request;
        split_keys.extend(Some(split_key).filter(|key| !key.is_empty()));
        // Check before encoding, because the encoding of an empty key is not empty.
        if split_keys.is_empty() || split_keys.iter().any(|key| key.is_empty()) {
            return Err(Status::invalid_argument(
                "a split needs at least one split key, and split keys must not be empty",
            ));
        }
        if !is_raw_kv {
            split_keys = split_keys.iter().map(|key| encode_key(key).into()).collect();
        }
        split_keys.sort();
        split_keys.dedup();
        let context = context.unwrap_or_default();
        let Some(status) = self.board.peer(context.region_id) else {
            let not_found = kv::raftstore::Error::RegionNotFound(context.region_id);
            return Ok(SplitRegionResponse { region_error: Some((&not_found).into()), ..Default::default() });
        };
        // Check the epoch first, so that a stale request allocates no ids.
        let request_epoch = context.region_epoch.unwrap_or_default();
        if let Err(changed) = check_region_epoch(request_epoch, EpochParts::BOTH, &status.region, true) {
            return Ok(SplitRegionResponse { region_error: Some((&changed).into()), ..Default::default() });
        }
        self.formats.admit_split(&status.region, &split_keys).await?;
        let response = self.split(&status.region, context.peer.unwrap_or(status.peer), split_keys).await?;
        let regions = response.admin_response.and_then(|admin| admin.splits).unwrap_or_default().regions;
        let (left, right) = (regions.first().cloned(), regions.last().cloned());
        let region_error = response.header.and_then(|header| header.error);
        Ok(SplitRegionResponse { region_error, left, right, regions })
    }

    /// Proposes the membership change or leader transfer that the scheduler requests for a region that this
    /// store leads. The scheduler learns the outcome from later heartbeats.
    pub fn execute_operator_step(&self, step: RegionHeartbeatResponse) {
        let RegionHeartbeatResponse {
            region_id,
            region_epoch,
            target_peer,
            change_peer,
            transfer_leader,
            ..
        } = step;
        let header =
            RaftRequestHeader { region_id, peer: target_peer, region_epoch, ..RaftRequestHeader::default() };
        let admin = if let Some(change) = change_peer {
            let change_peer = ChangePeerRequest { change_type: change.change_type, peer: change.peer };
            AdminRequest {
                cmd_type: AdminCmdType::ChangePeer.into(),
                change_peer: Some(change_peer),
                ..AdminRequest::default()
            }
        } else {
            let peer = transfer_leader.and_then(|transfer| transfer.peer);
            AdminRequest {
                cmd_type: AdminCmdType::TransferLeader.into(),
                transfer_leader: Some(TransferLeaderRequest { peer }),
                ..AdminRequest::default()
            }
        };
        let request =
            RaftCmdRequest { header: Some(header), admin_request: Some(admin), ..RaftCmdRequest::default() };
        let callback = Callback::new(move |result| {
            let error = result.ok().and_then(|result| result.response.header?.error);
            if let Some(error) = error {
                log::info!(
                    "region {region_id} rejected a membership change or leader transfer: {}",
                    error.message
                );
            }
        });
        match (Command::parse(request), self.router()) {
            (Ok(command), Ok(router)) => {
                router.send_command(RaftCommand { command, guard_term: 0, callback });
            }
            (Err(error), _) => {
                log::warn!("the scheduler sent an invalid command for region {region_id}: {error}")
            }
            (_, Err(_)) => {}
        }
    }

    /// Wakes this store's peers in the key ranges that the scheduler reports as `leaderless`.
    pub(crate) fn wake_peers(&self, leaderless: Vec<KeyRange>) {
        let Some(router) = self.router.get().filter(|_| !leaderless.is_empty()) else { return };
        let ranges: Vec<_> = leaderless.into_iter().map(|range| (range.start_key, range.end_key)).collect();
        self.board.peers().iter().for_each(|peer| router.wake_if_leaderless(&peer.region, &ranges));
    }

    /// Starts a consistency check of a region, if this store leads it.
    pub(crate) fn check_consistency(&self, region_id: u64) {
        let Some(status) = self.board.peer(region_id).filter(|status| status.raft.role == raft::Role::Leader)
        else {
            return;
        };
        let header = RaftRequestHeader { region_id, peer: Some(status.peer), ..RaftRequestHeader::default() };
        let command = Command::new(header, CommandBody::Admin(AdminCommand::ComputeHash));
        if let (Ok(command), Some(router)) = (command, self.router.get()) {
            router.send_command(RaftCommand { command, guard_term: 0, callback: Callback::none() });
        }
    }

    /// Rejects a split or membership change if one of its new region or peer ids is above `ID_MAX`, the
    /// highest id that the scheduler allocates. Also rejects a split if one of its new ids is that of a
    /// region on this store.
    fn check_new_ids(&self, admin: &AdminCommand) -> Result<(), Status> {
        let ids: Vec<u64> = match admin {
            AdminCommand::Split(split) => split
                .cuts
                .iter()
                .flat_map(|cut| cut.peer_ids.iter().copied().chain([cut.region_id]))
                .collect(),
            AdminCommand::ChangePeer(change) if change.change_type != ConfChangeType::RemoveNode => {
                vec![change.peer.id]
            }
            _ => Vec::new(),
        };
        let is_split = matches!(admin, AdminCommand::Split(_));
        match ids.into_iter().find(|id| *id > ID_MAX || (is_split && self.board.peer(*id).is_some())) {
            Some(id) => Err(Status::invalid_argument(format!(
                "the new region or peer id {id} is in use or too large: get a new id from the scheduler"
            ))),
            None => Ok(()),
        }
    }

    fn router(&self) -> Result<&RaftRouter, Status> {
        self.router.get().ok_or_else(|| Status::unavailable("the store is still starting"))
    }

    async fn check_membership(&self, region: &Region, peer: Peer) {
        let Ok(scheduler_view) = self.pd.clone().region(region.id).await else { return };
        let epoch = scheduler_view.region.region_epoch.unwrap_or_default();
        // A region with other keys only shares the id, which an outdated scheduler has allocated twice.
        if ranges_overlap(&scheduler_view.region, region)
            && scheduler_view.region.peers.iter().all(|member| member.id != peer.id)
            && let Ok(router) = self.router()
        {
            router.report_peer_removed(region.id, peer.id, epoch);
        }
    }
}

/// Runs the raftstore's requests to the scheduler as background tasks, so that they block no raftstore
/// thread.
pub struct PlacementClient {
    /// The service that executes the requests.
    pub control: Arc<Control>,
    /// The size above which a region is split.
    pub region_bytes_max: u64,
}

impl Placement for PlacementClient {
    fn shows_sizes(&self) -> bool {
        true
    }

    fn ask_split(&self, region: Arc<Region>, leader: Peer, split_keys: Vec<Bytes>) {
        let (control, bytes_max) = (self.control.clone(), self.region_bytes_max);
        self.control.runtime.spawn(async move {
            let keys = control.formats.choose_split_keys(&region, split_keys).await;
            if let Some(status) = keys.as_ref().err().filter(|status| status.code() == Code::InvalidArgument)
            {
                return control.board.unsplittable.insert(&region, bytes_max, status.message());
            }
            let rejection = match async { control.split(&region, leader, keys?).await }.await {
                Ok(response) => response.header.and_then(|header| header.error).map(|error| error.message),
                Err(status) => Some(status.message().to_owned()),
            };
            if let Some(reason) = rejection {
                log::info!("region {} cannot be split now: {reason}", region.id);
            }
        });
    }

    fn validate_peer(&self, region: Arc<Region>, peer: Peer) {
        let control = self.control.clone();
        self.control.runtime.spawn(async move { control.check_membership(&region, peer).await });
    }
}

#[tonic::async_trait]
impl rpc::controlpb::control_server::Control for Control {
    async fn command(&self, request: Request<RaftCmdRequest>) -> Result<Response<RaftCmdResponse>, Status> {
        let command = match Command::parse(request.into_inner()) {
            Ok(command) => command,
            Err(error) => return Ok(Response::new(cmd_resp::new_error(&error, 0))),
        };
        if !matches!(command.body(), CommandBody::Admin(_) | CommandBody::Status(_)) {
            return Err(Status::invalid_argument(
                "this service accepts only admin and status commands: use the service Tikv to read and \
                 write data",
            ));
        }
        if let CommandBody::Admin(admin) = command.body() {
            self.check_new_ids(admin)?;
        }
        self.formats.admit_command(&command, &self.board).await?;
        let (receiver, callback) = response_channel();
        self.router()?.send_command(RaftCommand { command, guard_term: 0, callback });
        Ok(Response::new(wait_for(receiver).await?))
    }
}

type ResponseReceiver = oneshot::Receiver<Option<RaftCmdResponse>>;

fn response_channel() -> (ResponseReceiver, Callback) {
    let (sender, receiver) = oneshot::channel();
    let callback = Callback::new(move |result| {
        // Sending fails only if the caller has stopped waiting.
        let _ = sender.send(result.ok().map(|result| result.response));
    });
    (receiver, callback)
}

async fn wait_for(receiver: ResponseReceiver) -> Result<RaftCmdResponse, Status> {
    let timed_out = || {
        Status::deadline_exceeded("the admin command timed out: it may or may not have changed the region")
    };
    let response = tokio::time::timeout(TIMEOUT, receiver).await.map_err(|_| timed_out())?;
    response.ok().flatten().ok_or_else(|| {
        Status::unknown(
            "the store has lost track of the admin command: it may or may not have changed the region",
        )
    })
}

fn unavailable(error: pd::Error) -> Status {
    match error {
        pd::Error::Refused(_) => Status::failed_precondition(error.to_string()),
        _ => Status::unavailable(error.to_string()),
    }
}
