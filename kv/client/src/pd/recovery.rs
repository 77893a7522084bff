//! The scheduler client's methods for recovering from data loss, such as declaring stores permanently lost.
//! They call the scheduler's gRPC services `recoverypb.SchedulerRecovery` and `controlpb.Recovery`.

use std::time::Duration;

use proto::metapb::Region;
use proto::recoverypb::*;
use rpc::controlpb::recovery_client::RecoveryClient;
use rpc::controlpb::{ConfirmMissingRequest, ConfirmMissingResponse, GetStalenessRequest, Staleness};
use rpc::recoverypb::scheduler_recovery_client::SchedulerRecoveryClient;
use tonic::transport::Channel;

use super::{Pd, Result};

impl Pd {
    async fn recovery(&self) -> SchedulerRecoveryClient<Channel> {
        SchedulerRecoveryClient::new(self.leader.channel().await)
    }

    /// Sends a store's periodic report to the scheduler. The report holds a counter that grows as the store
    /// writes, and the store's backup of the scheduler's state. The scheduler compares both with its own
    /// records, to detect that the store or the scheduler was restored from an old copy.
    ///
    /// # Errors
    /// See [`Error`](super::Error).
    pub async fn report(&mut self, report: ReportRequest) -> Result<ReportResponse> {
        self.received(self.recovery().await.report(report).await)
    }

    /// Declares the stores `store_ids` permanently lost. The scheduler marks them as tombstones immediately.
    ///
    /// # Errors
    /// See [`Error`](super::Error).
    pub async fn declare_lost(&mut self, store_ids: Vec<u64>) -> Result<()> {
        self.received(self.recovery().await.declare_lost(DeclareLostRequest { store_ids }).await).map(drop)
    }

    /// Lets a scheduler that is rebuilding its state continue without the reports of the stores `store_ids`.
    /// Does nothing if no rebuild is in progress.
    ///
    /// # Errors
    /// See [`Error`](super::Error).
    pub async fn confirm_missing(&mut self, store_ids: Vec<u64>) -> Result<ConfirmMissingResponse> {
        let mut client = RecoveryClient::new(self.leader.channel().await);
        self.received(client.confirm_missing(ConfirmMissingRequest { store_ids }).await)
    }

    /// Estimates how stale each of the surviving `replicas` is, after the loss of the stores `lost_store_ids`.
    ///
    /// # Errors
    /// See [`Error`](super::Error).
    pub async fn staleness(
        &mut self,
        replicas: Vec<Replica>,
        lost_store_ids: Vec<u64>,
    ) -> Result<Vec<Staleness>> {
        let mut client = RecoveryClient::new(self.leader.channel().await);
        Ok(self
            .received(client.get_staleness(GetStalenessRequest { replicas, lost_store_ids }).await)?
            .replicas)
    }

    /// Makes the scheduler forget every known region that has the same id as one of `regions`, or whose key
    /// range overlaps one of them.
    ///
    /// # Errors
    /// See [`Error`](super::Error).
    pub async fn forget_regions(&mut self, regions: Vec<Region>) -> Result<()> {
        self.received(self.recovery().await.forget_regions(ForgetRegionsRequest { regions }).await).map(drop)
    }

    /// Keeps the safe point of garbage collection (GC) from advancing past `safe_point` for the time `ttl`,
    /// which is at most a day. `name` identifies this hold: a later call with the same name replaces it, and
    /// a `ttl` of zero releases it.
    ///
    /// # Errors
    /// See [`Error`](super::Error). It is `Refused` if the safe point has passed `safe_point` already.
    pub async fn hold_safe_point(&mut self, name: &str, safe_point: u64, ttl: Duration) -> Result<()> {
        let (name, ttl_ms) = (name.to_owned(), ttl.as_millis() as u64);
        let request = HoldSafePointRequest { name, safe_point, ttl_ms, must_exist: false };
        self.received(self.recovery().await.hold_safe_point(request).await).map(drop)
    }

    /// Works like [`Pd::hold_safe_point`], but only extends a hold that has not ended.
    ///
    /// # Errors
    /// See [`Error`](super::Error). It is `Refused` if the hold has expired or was released.
    pub async fn renew_hold(&mut self, name: &str, safe_point: u64, ttl: Duration) -> Result<()> {
        let (name, ttl_ms) = (name.to_owned(), ttl.as_millis() as u64);
        let request = HoldSafePointRequest { name, safe_point, ttl_ms, must_exist: true };
        self.received(self.recovery().await.hold_safe_point(request).await).map(drop)
    }

    /// Sets the cluster's key format, which says whether it serves raw requests, transactions or both, to
    /// `requested`. This takes effect only if the format is undecided or `overrides` is set. Returns the
    /// resulting format.
    ///
    /// # Errors
    /// See [`Error`](super::Error).
    pub async fn claim_key_format(&mut self, requested: KeyFormat, overrides: bool) -> Result<KeyFormat> {
        let request = ClaimKeyFormatRequest { wanted: requested.into(), overrides };
        Ok(self.received(self.recovery().await.claim_key_format(request).await)?.current())
    }
}
