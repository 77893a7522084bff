//! Manual splits, membership changes and leader transfers, for `tinykv-ctl region` and the demo.
//!
//! Each change is sent to the region's leader. It is retried while the region is busy or has just changed,
//! because the scheduler's view of leaders and members lags slightly.

use std::time::{Duration, Instant};

use bytes::Bytes;
use client::pd::{self, Pd, RegionInfo};
use kv::raftstore::command::{AdminCommand, ChangePeer, Command, CommandBody};
use kv::raftstore::meta::region::find_peer;
use proto::eraftpb::ConfChangeType;
use proto::kvrpcpb::{Context, SplitRegionRequest};
use proto::metapb::{Peer, Region, StoreState};
use proto::raft_cmdpb::RaftRequestHeader;
use proto::{errorpb, metapb};
use rpc::controlpb::control_client::ControlClient;
use rpc::tikvpb::tikv_client::TikvClient;
use tonic::transport::Channel;
use tonic::{Code, Status};

/// The pause between two attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The time that each voter gets to take over from a leader that is being removed.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);

/// An error from an administrator's operation on a region, such as a split or a leader transfer.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A request to the scheduler failed.
    #[error(transparent)]
    Scheduler(#[from] pd::Error),
    /// The change is invalid, so retrying does not help.
    #[error("{0}")]
    Refused(String),
    /// The change was not confirmed in time.
    #[error("the change to the region was not confirmed within {} s: {}", .0.as_secs_f64(), .1)]
    Timeout(Duration, String),
}

/// A client for changing regions. It retries each change until its timeout.
pub struct Regions {
    pd: Pd,
    timeout: Duration,
    /// Whether a request has got no response, or was accepted without a visible result.
    has_unconfirmed_request: bool,
}

/// The reason why one attempt failed, and whether to retry.
enum Failure {
    Retry(String),
    Refused(String),
}

impl Regions {
    /// Creates a client that splits and moves the regions of the cluster whose scheduler is `pd`. The client
    /// retries each such operation for at most `timeout`.
    pub fn new(pd: Pd, timeout: Duration) -> Regions {
        Regions { pd, timeout, has_unconfirmed_request: false }
    }

    /// Converts the `error` of this client's only change, and says if that may still take effect.
    pub(crate) fn explain(&self, error: Error) -> anyhow::Error {
        if self.has_unconfirmed_request { crate::outcome::unknown(error) } else { error.into() }
    }

    /// Returns all regions in key order.
    ///
    /// # Errors
    /// The scheduler is unavailable.
    pub async fn list(&mut self) -> Result<Vec<RegionInfo>, Error> {
        Ok(self.pd.all_regions().await?)
    }

    /// Returns the region that holds `key`.
    ///
    /// # Errors
    /// The scheduler is unavailable.
    pub async fn at(&mut self, key: &[u8]) -> Result<RegionInfo, Error> {
        Ok(self.pd.region_at(key).await?)
    }

    /// Splits a region at `keys`, which must all lie in it, and returns the resulting regions.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn split(&mut self, keys: &[Bytes]) -> Result<Vec<Region>, Error> {
        let Some(first) = keys.first() else { return Ok(Vec::new()) };
        let started_at = Instant::now();
        let mut parent: Option<Region> = None;
        loop {
            // An earlier attempt may have succeeded even though its response was lost.
            if let Some(parent) = &parent
                && let Some(parts) = self.find_split_result(parent, keys).await?
            {
                return Ok(parts);
            }
            let info = self.pd.region_at(first).await?;
            let failure = match self.try_split(&info, keys).await {
                Ok(parts) => {
                    for part in &parts {
                        self.wait_until_reported(started_at, part.id, &info.region).await;
                    }
                    return Ok(parts);
                }
                Err(failure) => failure,
            };
            self.back_off(started_at, failure).await?;
            parent.get_or_insert(info.region);
        }
    }

    /// Returns the regions that have replaced `parent`, if it has already been split at all `keys`.
    async fn find_split_result(
        &mut self,
        parent: &Region,
        keys: &[Bytes],
    ) -> Result<Option<Vec<Region>>, Error> {
        let mut parts = vec![self.pd.region_at(&parent.start_key).await?.region];
        for key in keys.iter().filter(|key| **key != parent.start_key) {
            let part = self.pd.region_at(key).await?.region;
            if part.start_key != *key {
                return Ok(None);
            }
            parts.push(part);
        }
        Ok((parts.len() > keys.len()).then_some(parts))
    }

    /// Transfers the region's leadership to its peer on the store `store_id`.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn transfer_leader(&mut self, region_id: u64, store_id: u64) -> Result<(), Error> {
        let started_at = Instant::now();
        loop {
            let info = self.pd.region(region_id).await?;
            if info.leader.is_some_and(|leader| leader.store_id == store_id) {
                return Ok(());
            }
            let admin = AdminCommand::TransferLeader { to: peer_on(&info.region, store_id)? };
            // An accepted request does not mean that the transfer has happened, so check again.
            let result = self.send_admin_command(&info, admin).await;
            self.has_unconfirmed_request |= result.is_ok();
            let failure = result
                .err()
                .unwrap_or_else(|| Failure::Retry("the peer has not become the leader yet".to_owned()));
            self.back_off(started_at, failure).await?;
        }
    }

    /// Adds a peer of the region on the store `store_id`. A learner replicates all data but does not vote.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn add_peer(&mut self, region_id: u64, store_id: u64, is_learner: bool) -> Result<(), Error> {
        let info = self.pd.region(region_id).await?;
        let peer = match find_peer(&info.region, store_id) {
            Some(existing) => Peer::voter(existing.id, store_id),
            None => {
                // Check the store first, because a peer that is never created still counts towards the
                // quorum.
                let store = self.pd.store(store_id).await?;
                if store.state() != StoreState::Up {
                    return Err(Error::Refused(format!(
                        "store {store_id} is being decommissioned or has been removed: choose another store"
                    )));
                }
                Peer::voter(self.pd.alloc_id().await?, store_id)
            }
        };
        let kind = if is_learner { ConfChangeType::AddLearnerNode } else { ConfChangeType::AddNode };
        let role = i32::from(is_learner);
        self.change_peer(region_id, kind, peer, |region| region.peers.contains(&Peer { role, ..peer })).await
    }

    /// Removes the region's peer on the store `store_id`, which then deletes its data.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn remove_peer(&mut self, region_id: u64, store_id: u64) -> Result<(), Error> {
        let RegionInfo { region, leader } = self.pd.region(region_id).await?;
        let peer = peer_on(&region, store_id)?;
        // A leader that removes itself never learns the outcome of the writes that it has proposed since.
        if leader.is_some_and(|leader| leader.id == peer.id) {
            let mut transfers = Regions::new(self.pd.clone(), self.timeout.min(TRANSFER_TIMEOUT));
            for target in region.peers.iter().filter(|other| other.id != peer.id && !other.is_learner()) {
                if transfers.transfer_leader(region_id, target.store_id).await.is_ok() {
                    break;
                }
            }
        }
        let is_done = |region: &Region| region.peers.iter().all(|member| member.id != peer.id);
        self.change_peer(region_id, ConfChangeType::RemoveNode, peer, is_done).await
    }

    async fn change_peer(
        &mut self,
        region_id: u64,
        kind: ConfChangeType,
        peer: Peer,
        is_done: impl Fn(&Region) -> bool,
    ) -> Result<(), Error> {
        let started_at = Instant::now();
        loop {
            let info = self.pd.region(region_id).await?;
            if is_done(&info.region) {
                return Ok(());
            }
            let admin = AdminCommand::ChangePeer(ChangePeer { change_type: kind, peer });
            let failure = match self.send_admin_command(&info, admin).await {
                Ok(()) => {
                    self.wait_until_reported(started_at, region_id, &info.region).await;
                    return Ok(());
                }
                Err(failure) => failure,
            };
            self.back_off(started_at, failure).await?;
        }
    }

    /// Waits until the scheduler knows of a change to the region, that is, until it reports an epoch other
    /// than that of `before`. The next command relies on the scheduler's view of the region. A timeout is not
    /// an error, because the change has already been made.
    async fn wait_until_reported(&mut self, started_at: Instant, region_id: u64, before: &Region) {
        let is_newer = |known: RegionInfo| known.region.region_epoch != before.region_epoch;
        while started_at.elapsed() < self.timeout && !self.pd.region(region_id).await.is_ok_and(is_newer) {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn back_off(&self, started_at: Instant, failure: Failure) -> Result<(), Error> {
        match failure {
            Failure::Refused(reason) => return Err(Error::Refused(reason)),
            Failure::Retry(reason) if started_at.elapsed() >= self.timeout => {
                return Err(Error::Timeout(self.timeout, reason));
            }
            Failure::Retry(_) => tokio::time::sleep(RETRY_PAUSE).await,
        }
        Ok(())
    }

    async fn try_split(&mut self, info: &RegionInfo, keys: &[Bytes]) -> Result<Vec<Region>, Failure> {
        let (leader, channel) = self.connect_to_leader(info).await?;
        let context = Context {
            region_id: info.region.id,
            region_epoch: info.region.region_epoch,
            peer: Some(leader),
            ..Context::default()
        };
        let request = SplitRegionRequest {
            context: Some(context),
            split_keys: keys.to_vec(),
            is_raw_kv: true,
            ..SplitRegionRequest::default()
        };
        let response = TikvClient::new(channel).split_region(request).await;
        let response = response.map_err(|status| self.failure_of(&status))?.into_inner();
        check_region_error(response.region_error).map(|()| response.regions)
    }

    async fn send_admin_command(&mut self, info: &RegionInfo, admin: AdminCommand) -> Result<(), Failure> {
        let (leader, channel) = self.connect_to_leader(info).await?;
        let header = RaftRequestHeader {
            region_id: info.region.id,
            peer: Some(leader),
            region_epoch: info.region.region_epoch,
            ..RaftRequestHeader::default()
        };
        let command = Command::new(header, CommandBody::Admin(admin));
        let request = command.map_err(|error| Failure::Refused(error.to_string()))?.to_request();
        let response = ControlClient::new(channel).command(request).await;
        let response = response.map_err(|status| self.failure_of(&status))?.into_inner();
        check_region_error(response.header.and_then(|header| header.error))
    }

    /// Classifies the gRPC error of a request that was sent.
    fn failure_of(&mut self, status: &Status) -> Failure {
        if status.code() == Code::InvalidArgument {
            return Failure::Refused(status.message().to_owned());
        }
        self.has_unconfirmed_request = true;
        Failure::Retry(status.message().to_owned())
    }

    async fn connect_to_leader(&mut self, info: &RegionInfo) -> Result<(metapb::Peer, Channel), Failure> {
        let retry = |reason: String| Failure::Retry(reason);
        let leader = info.leader.ok_or_else(|| retry(format!("region {} has no leader", info.region.id)))?;
        let store = self.pd.store(leader.store_id).await.map_err(|error| retry(error.to_string()))?;
        let endpoint = self.pd.security().endpoint(&store.address);
        let endpoint = endpoint.map_err(|error| Failure::Refused(error.to_string()))?;
        let endpoint = endpoint.connect_timeout(self.timeout / 3).timeout(self.timeout);
        let channel = self.pd.security().connect(endpoint).await;
        let channel = channel.map_err(|error| retry(format!("store {}: {error}", store.id)))?;
        Ok((leader, channel))
    }
}

fn peer_on(region: &Region, store_id: u64) -> Result<Peer, Error> {
    find_peer(region, store_id)
        .copied()
        .ok_or_else(|| Error::Refused(format!("region {} has no peer on store {store_id}", region.id)))
}

/// Classifies a region error. Errors about the leader, the epoch, overload, a missing region or a stale
/// command are retried. All others are final.
fn check_region_error(error: Option<errorpb::Error>) -> Result<(), Failure> {
    let Some(error) = error else { return Ok(()) };
    let is_transient = error.not_leader.is_some()
        || error.epoch_not_match.is_some()
        || error.server_is_busy.is_some()
        || error.region_not_found.is_some()
        || error.stale_command.is_some();
    if is_transient { Err(Failure::Retry(error.message)) } else { Err(Failure::Refused(error.message)) }
}
