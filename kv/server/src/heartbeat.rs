//! What a store tells the scheduler of its own accord: that it lives, and which regions it leads.
//!
//! | when | what |
//! |---|---|
//! | a stream to the scheduler was opened, for the first time or again | everything: it may have heard nothing yet |
//! | at short intervals | that the store lives, with [its report](crate::reporter); regions that the scheduler asks for |
//! | at longer ones | all regions that it leads |
//! | this store leads one more region, or in another term, or a region that it leads has changed | those regions |
//!
//! The answer may ask the leader to change a member, or to hand over: one step of a move. Once that is done, the region has changed, and is
//! told of again; so the next step follows at once.
//!
//! A scheduler that stops ends the stream, and one that vanishes does not answer the connection's pings: so a new one hears of
//! all leaders as soon as it is there, and not with the next interval.

use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use client::pd::{self, Heartbeats, Pd};
use kv::config::RaftStoreConfig;
use kv::raftstore::context::{self, PeerStatus};
use kv::snap::SnapManager;
use proto::metapb::{Peer, Region, Store};
use proto::pdpb::{PeerStats, RegionHeartbeatRequest, StoreStats};
use runtime::disk::capacity;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use crate::control::Control;
use crate::status::Board;
use crate::stopping::Stopping;
use crate::trouble::Trouble;

/// First wait before the scheduler is tried again; each next one is twice as long, …
const WAIT_MIN: Duration = Duration::from_millis(50);
/// … up to this, which is less than a restarted scheduler waits for all stores.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// Where the news come from, and where they go.
pub struct Sources {
    /// The scheduler.
    pub pd: Pd,
    /// Does what the scheduler wants of regions.
    pub control: Arc<Control>,
    /// Peers, and what happens to them.
    pub board: Arc<Board>,
    /// Directory of the store.
    pub path: PathBuf,
    /// Its snapshots.
    pub snap: SnapManager,
    /// How busy it is.
    pub stats: Arc<context::StoreStats>,
}

/// What happens between two streams.
struct Retry {
    wait: Duration,
    trouble: Trouble,
}

impl Retry {
    async fn after(&mut self, why: &str) {
        if let Some(told) =
            self.trouble.on_failure(Instant::now().into_std(), "no heartbeat gets through", why)
        {
            log::warn!("{told}");
        }
        tokio::time::sleep(self.wait).await;
        self.wait = (self.wait * 2).min(WAIT_MAX);
    }

    fn on_told(&mut self) {
        self.wait = WAIT_MIN;
        if let Some(time) = self.trouble.on_success(Instant::now().into_std()) {
            log::info!("heartbeats get through again after {time}");
        }
    }
}

/// Sends heartbeats until `stopping` says so.
pub async fn run(mut sources: Sources, config: RaftStoreConfig, stopping: Stopping) {
    tokio::select! {
        () = stopping.wait() => {}
        () = sources.keep_telling(&config) => {}
    }
}

impl Sources {
    /// Finds the scheduler again and again, and tells it everything.
    async fn keep_telling(&mut self, config: &RaftStoreConfig) {
        let start_time =
            SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs() as u32);
        let mut retry = Retry { wait: WAIT_MIN, trouble: Trouble::default() };
        loop {
            let told = async {
                self.report().await?;
                let mut stream = self.pd.open_heartbeats().await?;
                self.tell_over(&mut stream, config, start_time, &mut retry).await
            };
            let told = told.await;
            let why = told.map_or_else(|error| error.to_string(), |never| match never {});
            retry.after(&why).await;
        }
    }

    /// Sends the store's report. It precedes all else, so that an outdated scheduler catches up before it acts.
    async fn report(&mut self) -> pd::Result<()> {
        match self.control.reporter() {
            Some(reporter) => reporter.report(&mut self.pd, false).await,
            None => Ok(()),
        }
    }

    /// Tells everything, and then the news, until the stream breaks.
    async fn tell_over(
        &mut self,
        stream: &mut Heartbeats,
        config: &RaftStoreConfig,
        start_time: u32,
        retry: &mut Retry,
    ) -> pd::Result<Infallible> {
        self.tell_of(stream, config, self.board.peers()).await?;
        self.tell_store(stream, config, start_time).await?;
        retry.on_told();
        let every = |ticks: u32| {
            let length = length_of(ticks, config);
            let mut interval = interval_at(Instant::now() + length, length);
            interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
            interval
        };
        let mut of_store = every(config.store_heartbeat_ticks);
        let mut of_regions = every(config.region_heartbeat_ticks);
        loop {
            tokio::select! {
                error = stream.ended() => return Err(error),
                _ = of_store.tick() => {
                    self.report().await?;
                    self.tell_store(stream, config, start_time).await?;
                }
                _ = of_regions.tick() => self.tell_of(stream, config, self.board.peers()).await?,
                leaders = self.board.new_leaders() => self.tell_of(stream, config, leaders).await?,
            }
        }
    }

    /// Tells about the regions that `peers` lead, and does what the scheduler wants of them.
    async fn tell_of(
        &self,
        stream: &mut Heartbeats,
        config: &RaftStoreConfig,
        peers: Vec<PeerStatus>,
    ) -> pd::Result<()> {
        let leaders = peers.into_iter().filter(|peer| peer.raft.role == raft::Role::Leader);
        for wish in stream.tell(leaders.map(|leader| heartbeat(leader, config)).collect()).await? {
            self.control.carry_out(wish);
        }
        Ok(())
    }

    async fn tell_store(
        &mut self,
        stream: &mut Heartbeats,
        config: &RaftStoreConfig,
        start_time: u32,
    ) -> pd::Result<()> {
        let (all, available) = capacity(&self.path).unwrap_or_default();
        let (peers, snap) = (self.board.peers(), self.snap.stats());
        let applying = peers.iter().filter(|peer| peer.applying_snapshot).count();
        let stats = StoreStats {
            store_id: self.board.identity().store.id,
            capacity: all,
            available,
            region_count: peers.len() as u32,
            sending_snap_count: snap.sending as u32,
            receiving_snap_count: snap.receiving as u32,
            applying_snap_count: applying as u32,
            start_time,
            is_busy: self.stats.take_busy(),
            used_size: all.saturating_sub(available),
        };
        let wanted = self.pd.store_heartbeat(stats).await?;
        let wanted = wanted.into_iter().filter_map(|region_id| self.board.peer(region_id)).collect();
        self.tell_of(stream, config, wanted).await?;
        let stores = self.pd.stores().await?;
        self.check_identity(&stores);
        self.board.set_stores(stores);
        Ok(())
    }

    /// Whoever was silent for long may have been taken for dead, and its id may be in use elsewhere. Two processes must not be one
    /// store, and the other one has the word of the scheduler.
    fn check_identity(&self, stores: &[Store]) {
        let own = self.board.identity().store;
        let registered = stores.iter().find(|store| store.id == own.id);
        if let Some(other) = registered.filter(|other| other.address != own.address) {
            self.board.fail(format!(
                "store {} runs at {} by now, and this one at {} was taken for dead: one of the two directories is a copy; remove it",
                own.id, other.address, own.address
            ));
        }
    }
}

/// How long so many base ticks take.
fn length_of(ticks: u32, config: &RaftStoreConfig) -> Duration {
    Duration::from_millis(config.raft_base_tick_ms.saturating_mul(ticks.into()))
}

/// What a leader tells of its region.
fn heartbeat(peer: PeerStatus, config: &RaftStoreConfig) -> RegionHeartbeatRequest {
    let down_seconds = length_of(config.peer_down_ticks, config).as_secs();
    let is_pending = |member: &&Peer| peer.pending.contains(&member.id);
    let down = peer.region.peers.iter().filter(|member| peer.down.contains(&member.id));
    RegionHeartbeatRequest {
        region: Some(Region::clone(&peer.region)),
        leader: Some(peer.peer),
        term: peer.raft.term,
        down_peers: down.map(|member| PeerStats { peer: Some(*member), down_seconds }).collect(),
        pending_peers: peer.region.peers.iter().filter(is_pending).copied().collect(),
        approximate_size: peer.approximate_bytes,
        ..RegionHeartbeatRequest::default()
    }
}
