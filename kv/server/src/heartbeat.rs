//! Sends store heartbeats and region heartbeats to the scheduler.
//!
//! | when | what is sent |
//! |---|---|
//! | a stream to the scheduler is opened or reopened | all heartbeats, since the scheduler may have none yet |
//! | every `store_heartbeat_ticks` | a store heartbeat, [the store's report](crate::reporter), and the regions that the scheduler asks for |
//! | a graceful shutdown begins | a store heartbeat, so that the scheduler sends the store no more leaders or replicas |
//! | every `region_heartbeat_ticks` | a heartbeat of each region that this store leads |
//! | a peer becomes leader, or a leader's term or region changes | a heartbeat of that region |
//!
//! A response may ask the leader for a membership change or a leader transfer, which is one step of an
//! operator. The step changes the region and so triggers another heartbeat, whose response brings the next
//! step at once.
//!
//! A scheduler that shuts down closes the stream, and one that crashes stops responding to the connection's
//! pings. The store then reconnects, so a new scheduler learns all leaders without waiting for the next
//! interval.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use client::pd::{self, Heartbeats, Pd};
use kv::config::RaftStoreConfig;
use kv::raftstore::context::{self, PeerStatus};
use kv::raftstore::disk::{reserve_with_merges, usage_with_merges};
use kv::snap::SnapManager;
use proto::metapb::{Peer, Region, Store};
use proto::pdpb::{PeerStats, RegionHeartbeatRequest, StoreStats};
use rpc::controlpb::ReportConditionsRequest;
use runtime::disk::capacity;
use runtime::throttled_log::ThrottledLog;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use crate::control::Control;
use crate::status::Board;
use crate::stopping::Stopping;

/// The initial backoff before reconnecting to the scheduler. It doubles after each failure.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
/// The maximum backoff before reconnecting to the scheduler. A restarted scheduler waits only a limited time
/// to hear from all stores. The backoff is shorter than that, so that this store reconnects in time.
const BACKOFF_MAX: Duration = Duration::from_millis(500);

/// Everything that a store needs to send heartbeats: the scheduler client, and handles to the parts of the
/// store whose state the heartbeats report.
pub struct Sources {
    /// The scheduler.
    pub pd: Pd,
    /// The service that executes the membership changes and leader transfers that the scheduler requests in
    /// its heartbeat responses.
    pub control: Arc<Control>,
    /// The store's shared status record, from which the heartbeats take the current state of each peer.
    pub board: Arc<Board>,
    /// Directory of the store.
    pub path: PathBuf,
    /// The store's snapshot manager, which counts the snapshots in transfer.
    pub snap: SnapManager,
    /// The raftstore's statistics, which say whether the store is busy or stopping.
    pub stats: Arc<context::StoreStats>,
}

/// The backoff and the rate-limited log for reconnecting to the scheduler.
struct Retry {
    wait: Duration,
    failure_log: ThrottledLog,
}

impl Retry {
    async fn back_off(&mut self, reason: &str) {
        if let Some(line) = self.failure_log.on_failure(
            Instant::now().into_std(),
            "cannot send heartbeats to the scheduler",
            reason,
        ) {
            log::warn!("{line}");
        }
        tokio::time::sleep(self.wait).await;
        self.wait = (self.wait * 2).min(BACKOFF_MAX);
    }

    fn on_success(&mut self) {
        self.wait = BACKOFF_MIN;
        if let Some(time) = self.failure_log.on_success(Instant::now().into_std()) {
            log::info!("heartbeats reach the scheduler again after an outage of {time}");
        }
    }
}

/// Sends heartbeats until `stopping` fires.
pub async fn run(mut sources: Sources, config: RaftStoreConfig, stopping: Stopping) {
    tokio::select! {
        () = stopping.wait() => {}
        () = sources.send_forever(&config) => {}
    }
}

impl Sources {
    /// Sends heartbeats forever, and reconnects to the scheduler whenever the stream fails.
    async fn send_forever(&mut self, config: &RaftStoreConfig) {
        let start_time = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .map_or(0, |since_epoch| since_epoch.as_secs() as u32);
        let mut retry = Retry { wait: BACKOFF_MIN, failure_log: ThrottledLog::default() };
        loop {
            let outcome = async {
                self.report().await?;
                let mut stream = self.pd.open_heartbeats().await?;
                self.send_on_stream(&mut stream, config, start_time, &mut retry).await
            };
            let outcome = outcome.await;
            let reason = outcome.map_or_else(|error| error.to_string(), |never| match never {});
            retry.back_off(&reason).await;
        }
    }

    /// Sends the scheduler this store's periodic report (see [`crate::reporter`]). By comparing the report
    /// with its own records, the scheduler detects whether either side was restored from an old copy.
    ///
    /// The report is sent before the heartbeats. A restored scheduler can then update its state before it
    /// acts on a heartbeat.
    async fn report(&mut self) -> pd::Result<()> {
        match self.control.reporter() {
            Some(reporter) => reporter.report(&mut self.pd, false).await,
            None => Ok(()),
        }
    }

    /// Sends heartbeats to the scheduler over `stream` until it fails: one for this store, and one for each
    /// region that the store leads. They are sent at once and then periodically. A change to a region, or the
    /// start of the store's shutdown, causes an extra heartbeat.
    async fn send_on_stream(
        &mut self,
        stream: &mut Heartbeats,
        config: &RaftStoreConfig,
        start_time: u32,
        retry: &mut Retry,
    ) -> pd::Result<!> {
        self.send_region_heartbeats(stream, config, self.board.leaders()).await?;
        self.send_store_heartbeat(stream, config, start_time).await?;
        retry.on_success();
        let ticker = |ticks: u32| {
            let length = ticks_to_duration(ticks, config);
            let mut interval = interval_at(Instant::now() + length, length);
            interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
            interval
        };
        let mut store_ticker = ticker(config.store_heartbeat_ticks);
        let mut region_ticker = ticker(config.region_heartbeat_ticks);
        loop {
            tokio::select! {
                error = stream.ended() => return Err(error),
                () = self.board.store_heartbeat_requested() => self.send_store_heartbeat(stream, config, start_time).await?,
                _ = store_ticker.tick() => {
                    self.report().await?;
                    self.send_store_heartbeat(stream, config, start_time).await?;
                }
                _ = region_ticker.tick() => {
                    self.send_region_heartbeats(stream, config, self.board.leaders()).await?;
                }
                leaders = self.board.new_leaders() => self.send_region_heartbeats(stream, config, leaders).await?,
            }
        }
    }

    /// Sends a region heartbeat for each leader among `peers`, and executes the membership changes and leader
    /// transfers that the scheduler requests in its responses.
    async fn send_region_heartbeats(
        &self,
        stream: &mut Heartbeats,
        config: &RaftStoreConfig,
        peers: Vec<PeerStatus>,
    ) -> pd::Result<()> {
        self.board.stall.wait_for_progress().await;
        let leaders = peers.into_iter().filter(|peer| peer.raft.role == raft::Role::Leader);
        for step in stream.exchange(leaders.map(|leader| heartbeat(leader, config)).collect()).await? {
            self.control.execute_operator_step(step);
        }
        Ok(())
    }

    async fn send_store_heartbeat(
        &mut self,
        stream: &mut Heartbeats,
        config: &RaftStoreConfig,
        start_time: u32,
    ) -> pd::Result<()> {
        self.board.stall.wait_for_progress().await;
        let space = capacity(&self.path).ok();
        // A disk whose free space is unknown must not look full.
        let reserve_bytes = space.map_or(0, |_| config.disk_reserve_bytes);
        let merge_bytes = self.board.merges.bytes();
        let (total, available) = space.unwrap_or_default();
        let (peers, snap) = (self.board.peer_summary(), self.snap.stats());
        let stats = StoreStats {
            store_id: self.board.identity().store.id,
            capacity: total,
            available,
            region_count: peers.count as u32,
            sending_snap_count: snap.sending as u32,
            receiving_snap_count: snap.receiving as u32,
            applying_snap_count: peers.applying_snapshots as u32,
            start_time,
            // The scheduler sends a busy store no leaders or replicas.
            is_busy: self.stats.take_busy() || self.stats.declines_leaders(),
            used_size: total.saturating_sub(available),
            is_stopping: self.stats.is_stopping(),
            disk_usage: usage_with_merges(available, reserve_bytes, merge_bytes).into(),
            reserve_bytes: reserve_with_merges(reserve_bytes, merge_bytes),
        };
        self.exchange_conditions(stats.store_id).await?;
        let requested = self.pd.store_heartbeat(stats).await?;
        let requested = requested.into_iter().filter_map(|region_id| self.board.peer(region_id)).collect();
        self.send_region_heartbeats(stream, config, requested).await?;
        let mut stores = self.pd.stores().await?;
        if other_registration(&stores, &self.board.identity().store).is_some() {
            // A scheduler that was restored since the last report may list an old address. A report corrects it.
            self.report().await?;
            stores = self.pd.stores().await?;
        }
        self.check_identity(&stores);
        self.board.set_stores(stores);
        Ok(())
    }

    /// Reports the problems that only this store can see, and acts on those that the scheduler knows.
    async fn exchange_conditions(&mut self, store_id: u64) -> pd::Result<()> {
        let conditions = ReportConditionsRequest {
            store_id,
            certificates: self.board.security.expiry_report(),
            has_restore_marker: self.board.has_restore_marker(),
            halted_peer_ids: self.board.halted_peer_ids(),
            mismatches: self.board.mismatches().entries(),
            unsplittable_regions: self.board.unsplittable_regions(),
            ..ReportConditionsRequest::default()
        };
        let response = self.pd.exchange_conditions(conditions).await?;
        self.board.mismatches().merge(response.mismatches);
        self.control.wake_peers(response.leaderless);
        if response.has_unfinished_restore {
            self.control.restore_gate.close().await;
        }
        Ok(())
    }

    /// Stops this store if the scheduler lists its id at another address. That happens if the scheduler
    /// considered this process dead, and accepted another one that runs on a copy of its directory. Two
    /// processes must not act as one store, so only the registered one continues.
    fn check_identity(&self, stores: &[Store]) {
        let local_store = self.board.identity().store;
        if let Some(other) = other_registration(stores, &local_store) {
            self.board.fail_permanently(format!(
                "store {} is now registered at {}, because the scheduler considered this process at {} \
                 dead. Two data directories have the same store id. If the other process keeps running, leave \
                 this one stopped. If it exits because its directory is an old copy, restart this one",
                local_store.id, other.address, local_store.address
            ));
        }
    }
}

/// Returns the entry of `stores` that has the id of the store `local_store`, but another address.
fn other_registration<'a>(stores: &'a [Store], local_store: &Store) -> Option<&'a Store> {
    stores.iter().find(|store| store.id == local_store.id && store.address != local_store.address)
}

/// Converts a number of Raft ticks, each `raft_base_tick_ms` long, to a duration.
fn ticks_to_duration(ticks: u32, config: &RaftStoreConfig) -> Duration {
    Duration::from_millis(config.raft_base_tick_ms.saturating_mul(ticks.into()))
}

/// Builds the region heartbeat of the leader `peer`.
fn heartbeat(peer: PeerStatus, config: &RaftStoreConfig) -> RegionHeartbeatRequest {
    let down_seconds = ticks_to_duration(config.peer_down_ticks, config).as_secs();
    let is_pending = |member: &&Peer| peer.pending.contains(&member.id);
    let down = peer.region.peers.iter().filter(|member| peer.down.contains(&member.id));
    RegionHeartbeatRequest {
        region: Some(Region::clone(&peer.region)),
        leader: Some(peer.peer),
        term: peer.raft.term,
        interval_ms: ticks_to_duration(config.region_heartbeat_ticks, config).as_millis() as u64,
        down_peers: down.map(|member| PeerStats { peer: Some(*member), down_seconds }).collect(),
        pending_peers: peer.region.peers.iter().filter(is_pending).copied().collect(),
        approximate_size: peer.approximate_bytes,
        ..RegionHeartbeatRequest::default()
    }
}
