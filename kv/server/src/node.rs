//! Starts and stops a store of a cluster: its identity, the first region, the raftstore and heartbeats.
//!
//! # Start-up
//! 1. The databases are opened. A new store gets its id from the scheduler, and persists it before using it.
//! 2. The store registers its address, which may have changed. The scheduler checks that its directory is not
//!    an old copy ([`kv::raftstore::restore_guard`]).
//! 3. A store without regions waits until the scheduler has created the first region, which happens when all
//!    stores of a new cluster have registered. If that region has a peer on this store and still has its
//!    initial epoch, the store creates the peer.
//! 4. The raftstore starts, followed by ticks and heartbeats.
//!
//! The steps are idempotent, so a store that crashes during any of them repeats them with the same result.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use client::pd::{self, Pd};
use kv::config::RaftStoreConfig;
use kv::engine::{Cf, Engines};
use kv::raftstore::bootstrap::{bootstrap_region, bootstrap_store, check_store_ident};
use kv::raftstore::forced::Replicas;
use kv::raftstore::meta::states;
use kv::raftstore::peer_message::PeerMessage;
use kv::raftstore::restore_guard::RestoreGuard;
use kv::raftstore::system::{RaftRouter, StoreBuilder, ThreadStore};
use kv::raftstore::{INIT_EPOCH_CONF_VER, INIT_EPOCH_VERSION};
use kv::snap::RealFiles;
use kv::storage::Storage;
use kv::storage::raft::RaftStorage;
use proto::metapb::{Region, RegionEpoch, Store};
use proto::raft_serverpb::StoreIdent;
use proto::recoverypb::ReportRequest;
use raft::SnapshotStatus;
use runtime::disk::{KV_DIR, RAFT_DIR, SNAP_DIR};
use runtime::program::permanent;
use runtime::tls::Security;

use crate::clock::SystemClock;
use crate::conditions::Monitor;
use crate::config::{Addresses, Config};
use crate::control::{Control, PlacementClient};
use crate::databases::Database;
use crate::directory;
use crate::heartbeat;
use crate::metrics::{DatabaseTimes, Metrics};
use crate::periodic::Periodic;
use crate::recovery::RecoveryService;
use crate::reporter::Reporter;
use crate::resolver::Resolver;
use crate::restore_gate::RestoreGate;
use crate::service::RaftStreams;
use crate::status::{Board, Identity};
use crate::stopping::Stopping;
use crate::transport::{LeaseGate, RaftInbox, ServerTransport};

/// The retry interval while the scheduler is unavailable or has no region yet.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The interval at which a store that is shutting down checks whether it still leads any regions that it must
/// transfer to other stores.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A running store of a cluster.
pub struct Node {
    storage: Arc<dyn Storage>,
    streams: Arc<RaftStreams>,
    control: Arc<Control>,
    reporter: Arc<Reporter>,
    recovery: Arc<RecoveryService>,
    board: Arc<Board>,
    store: ThreadStore,
    ticks: Periodic,
    raft: Database,
    kv: Database,
}

impl Node {
    /// Starts a store, and returns when its raftstore runs. Each database may keep `open_files` files open.
    ///
    /// # Errors
    /// The directory is unusable or belongs to another store or cluster, or the scheduler rejects the store.
    pub(crate) async fn start(
        config: &Config,
        security: Security,
        addresses: &Addresses,
        open_files: usize,
        board: Arc<Board>,
        metrics: Arc<Metrics>,
        stopping: Stopping,
    ) -> Result<Node> {
        let (path, times) = (&config.server.path, &metrics.databases);
        let (raft, kv) = open_databases(config, open_files, &board, &metrics).await?;
        let engines = Engines { raft: raft.engine(), kv: kv.engine() };
        // Connecting is retried forever, because stores and scheduler may be started in any order.
        let pd =
            retry_until_available(&board, || Pd::connect_with(&config.server.scheduler, security.clone()))
                .await?;
        let (store, reporter) = join_cluster(&engines, addresses, &pd, &board, times.raft.clone())
            .await
            .with_context(|| directory_error_context(config))?;
        let store_id = store.id;
        create_first_region(&engines, store_id, &pd, &board).await?;

        let (ident, safe_point) =
            (StoreIdent { cluster_id: pd.cluster_id(), store_id }, board.safe_point.clone());
        let transport = start_transport(config, &pd, &board, metrics.clone())?;
        let restore_gate = RestoreGate::load(path, pd.clone(), &*engines.kv)?;
        let control = Arc::new(Control::new(pd.clone(), board.clone(), restore_gate));
        control.set_reporter(reporter.clone());
        let raftstore =
            RaftStoreConfig { disk_reserve_bytes: config.server.reserve_bytes, ..config.raftstore.clone() };
        let builder = StoreBuilder {
            config: raftstore.clone(),
            store: store.clone(),
            engines: engines.clone(),
            snap_files: Arc::new(RealFiles::open(path.join(SNAP_DIR))?),
            transport: board.stall.fence(transport.clone()),
            placement: Arc::new(PlacementClient {
                control: control.clone(),
                region_bytes_max: config.raftstore.region_bytes_max,
            }),
            clock: Arc::new(SystemClock::new()),
            observer: reporter.clone(),
        };
        let store = tokio::task::block_in_place(|| builder.start_threads())
            .with_context(|| directory_error_context(config))?;
        let (router, snapshots) = (store.router(), store.snap_manager().clone());
        control.attach(router.clone());
        let inbox: Arc<dyn RaftInbox> = Arc::new(Inbox(router.clone(), reporter.clone()));
        transport.attach(inbox.clone(), snapshots.clone());
        let streams = RaftStreams::new(ident, inbox, snapshots, safe_point, metrics, stopping.clone());
        let streams = streams.with_lease_gate(LeaseGate::new(&raftstore));
        let (stats, kvdb) = (store.stats().clone(), Arc::downgrade(&engines.kv));
        tokio::spawn(
            Monitor { board: board.clone(), control: control.clone(), stats, kvdb }.run(stopping.clone()),
        );
        let replicas = Replicas::new(engines, store.local_reader());
        let recovery = Arc::new(RecoveryService::new(replicas, board.clone(), pd.clone(), reporter.clone()));
        let sources = heartbeat::Sources {
            pd,
            control: control.clone(),
            board: board.clone(),
            path: path.clone(),
            snap: store.snap_manager().clone(),
            stats: store.stats().clone(),
        };
        tokio::spawn(heartbeat::run(sources, raftstore, stopping));
        Ok(Node {
            storage: Arc::new(RaftStorage::new(board.stall.fence(Arc::new(store.local_reader())))),
            streams: Arc::new(streams),
            control,
            reporter,
            recovery,
            board,
            raft,
            kv,
            ticks: start_ticks(router, &config.raftstore)?,
            store,
        })
    }

    /// Returns the storage that requests read and write.
    pub fn storage(&self) -> Arc<dyn Storage> {
        self.storage.clone()
    }

    /// Returns the handler of Raft and snapshot streams from other stores.
    pub fn streams(&self) -> Arc<RaftStreams> {
        self.streams.clone()
    }

    /// Returns raftdb and kvdb.
    pub(crate) fn databases(&self) -> [&Database; 2] {
        [&self.raft, &self.kv]
    }

    /// Returns the service for region administration.
    pub fn control(&self) -> Arc<Control> {
        self.control.clone()
    }

    /// Returns the service that repairs regions that have lost a majority of their replicas (forced
    /// recovery).
    pub fn recovery(&self) -> Arc<RecoveryService> {
        self.recovery.clone()
    }

    /// Transfers leadership of this store's regions to other peers before shutdown, and waits at most
    /// `timeout` for that. The store declines leader transfers from now on.
    ///
    /// Returns whether any of its regions has a peer on another store, to which clients can be redirected.
    /// The result does not say whether the transfers succeeded.
    pub async fn transfer_leaders(&self, timeout: Duration) -> bool {
        self.store.stats().set_stopping();
        self.board.request_store_heartbeat();
        let started_at = Instant::now();
        while self.board.leads_replicated_region() && started_at.elapsed() < timeout {
            self.store.router().transfer_leaders_for_shutdown();
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.board.peers().iter().any(|peer| peer.region.peers.len() > 1)
    }

    /// Stops the raftstore, and fsyncs both databases if the store `is_healthy` (has not failed). Blocks
    /// until done.
    ///
    /// # Errors
    /// The final write or fsync failed.
    pub fn close(self, is_healthy: bool) -> Result<()> {
        drop((self.ticks, self.storage, self.streams, self.control));
        drop(self.store);
        self.recovery.close();
        self.reporter.close(is_healthy).context(
            "cannot record the shutdown on disk: writing the counters that mark older copies of the data \
             directory as outdated failed. If such a copy is restored, the store may not notice",
        )?;
        if is_healthy {
            self.raft.engine().sync().context("cannot fsync the Raft log")?;
            self.kv.engine().sync().context("cannot fsync the data")?;
        }
        Ok(())
    }
}

fn start_transport(
    config: &Config,
    pd: &Pd,
    board: &Board,
    metrics: Arc<Metrics>,
) -> Result<Arc<ServerTransport>> {
    let (resolver, safe_point) = (Resolver::new(pd.clone()), board.safe_point.clone());
    let transport =
        ServerTransport::new(pd.cluster_id(), (&config.server).into(), resolver, safe_point, metrics)?;
    Ok(Arc::new(transport.with_vote_delay(config.raftstore.vote_delay_ms())))
}

/// Opens raftdb and kvdb. Records the current format version in the directory before any data is written in
/// that format.
async fn open_databases(
    config: &Config,
    open_files: usize,
    board: &Arc<Board>,
    metrics: &Metrics,
) -> Result<(Database, Database)> {
    let (path, times) = (&config.server.path, &metrics.databases);
    let (raft, kv) = (path.join(RAFT_DIR), path.join(KV_DIR));
    let mut raft = Database::open(&raft, &[Cf::Raft], open_files, board.clone(), times.raft.clone()).await?;
    let mut kv = Database::open(&kv, &Cf::ALL, open_files, board.clone(), times.kv.clone()).await?;
    let engines = Engines { raft: raft.engine(), kv: kv.engine() };
    tokio::task::block_in_place(|| {
        if let Some(ident) = check_store_ident(&engines).with_context(|| directory_error_context(config))? {
            // A scheduler's `--rebuild` may need the cluster id while this store waits for that scheduler.
            log::info!("the directory belongs to store {} of cluster {}", ident.store_id, ident.cluster_id);
        }
        directory::record(path, false)
    })?;
    raft.start_disk_probe()?;
    raft.start_compaction(true, config, board)?;
    kv.start_compaction(false, config, board)?;
    Ok((raft, kv))
}

fn directory_error_context(config: &Config) -> String {
    format!("cannot use the directory {}", config.server.path.display())
}

/// Returns this store's id. A new store allocates one and persists it before registering, so a crash in
/// between only wastes an id.
async fn load_or_allocate_store_id(engines: &Engines, pd: &Pd, board: &Board) -> Result<u64> {
    let cluster_id = pd.cluster_id();
    let stored_ident = tokio::task::block_in_place(|| check_store_ident(engines))?;
    if let Some(ident) = stored_ident.as_ref().filter(|ident| ident.cluster_id != cluster_id) {
        // The scheduler rejects this report, and shows the store among the cluster's problems.
        let store = Some(Store { id: ident.store_id, ..Store::default() });
        let report = ReportRequest { cluster_id: ident.cluster_id, store, ..ReportRequest::default() };
        _ = pd.clone().report(report).await;
        return Err(permanent(anyhow!(
            "the data directory belongs to cluster {0}, and the scheduler serves cluster {cluster_id}: \
             check --scheduler and --path. If the scheduler's state was lost, start the scheduler with \
             --rebuild {0}",
            ident.cluster_id
        )));
    }
    let store_id = match stored_ident {
        Some(ident) => ident.store_id,
        None => retry_until_available(board, || async { pd.clone().alloc_id().await }).await?,
    };
    tokio::task::block_in_place(|| bootstrap_store(engines, cluster_id, store_id))?;
    Ok(store_id)
}

/// Obtains the store's id, registers the store with the scheduler, and checks that its data directory was not
/// restored from an old copy. Sets the GC safe point of `board`. Returns the store's metadata, and the `Reporter`,
/// which repeats the check for an old copy while the store runs.
async fn join_cluster(
    engines: &Engines,
    addresses: &Addresses,
    pd: &Pd,
    board: &Arc<Board>,
    raftdb: Arc<DatabaseTimes>,
) -> Result<(Store, Arc<Reporter>)> {
    let store = Store {
        id: load_or_allocate_store_id(engines, pd, board).await?,
        address: addresses.store.clone(),
        status_address: addresses.status.clone(),
        ..Store::default()
    };
    board.set_identity(Identity { store: store.clone(), cluster_id: pd.cluster_id() });
    let guard = tokio::task::block_in_place(|| RestoreGuard::open(engines))?;
    let reporter = Arc::new(Reporter::new(guard, board.clone(), raftdb));
    // Each attempt begins with a report, because the scheduler may have restarted and wait for one.
    let (local_store, reports) = (&store, &*reporter);
    let register = |mut pd: Pd| async move {
        reports.report(&mut pd, true).await?;
        pd.put_store(local_store.clone()).await?;
        reports.report(&mut pd, true).await?;
        reports.checkpoint()?;
        reports.report(&mut pd, true).await?;
        pd.gc_safe_point().await
    };
    board.safe_point.advance(retry_until_available(board, || register(pd.clone())).await?);
    Ok((store, reporter))
}

/// Calls `request`, which sends one request to the scheduler, and retries while the scheduler is unavailable
/// or not ready, for example during a failover. Meanwhile, `board` shows the reason for the wait as the
/// store's status.
async fn retry_until_available<T, A>(board: &Board, request: impl Fn() -> A) -> Result<T>
where
    A: Future<Output = pd::Result<T>>,
{
    loop {
        match request().await {
            Err(error @ (pd::Error::Unavailable { .. } | pd::Error::NotYet(_))) => {
                board.set_phase(&format!("waiting: {error}"))
            }
            result => return Ok(result?),
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Creates this store's peer of the cluster's first region, if the store has no region yet and is one of that
/// region's initial members.
async fn create_first_region(engines: &Engines, store_id: u64, pd: &Pd, board: &Board) -> Result<()> {
    if states::load_region_states(&*engines.kv)?.is_empty() {
        let region = retry_until_available(board, || async { pd.clone().region_at(b"").await }).await?.region;
        if has_initial_epoch(&region) && region.peers.iter().any(|peer| peer.store_id == store_id) {
            tokio::task::block_in_place(|| bootstrap_region(engines, &region))?;
        }
    }
    Ok(())
}

/// Returns whether `region` has never had a split or a membership change, which its initial epoch shows.
///
/// A starting store creates its replica of the cluster's first region by itself only in that case. Otherwise
/// the initial state is outdated, and the store waits for Raft messages from the region's other peers.
fn has_initial_epoch(region: &Region) -> bool {
    region.region_epoch == Some(RegionEpoch { conf_ver: INIT_EPOCH_CONF_VER, version: INIT_EPOCH_VERSION })
}

/// Passes the transport's incoming messages and failure reports to the raftstore.
struct Inbox(RaftRouter, Arc<Reporter>);

impl RaftInbox for Inbox {
    fn deliver(&self, message: Box<PeerMessage>) -> Result<(), Box<PeerMessage>> {
        // A store that was declared lost may still be running, with a log that the cluster has abandoned.
        if self.1.is_tombstone(message.from.store_id) {
            return Ok(());
        }
        self.0.try_send_raft_message(message)
    }

    fn report_unreachable(&self, region_id: u64, to_peer_id: u64) {
        self.0.report_unreachable(region_id, to_peer_id);
    }

    fn report_store_unreachable(&self, store_id: u64) {
        self.0.report_store_unreachable(store_id);
    }

    fn report_snapshot(&self, region_id: u64, to_peer_id: u64, status: SnapshotStatus) {
        self.0.report_snapshot(region_id, to_peer_id, status);
    }
}

/// Starts the thread that sends ticks to the raftstore. It is not a Tokio task, because a busy runtime would
/// delay ticks and cause needless elections. Missed ticks are skipped instead of being sent late. If the
/// raftstore stalls, at most `raft_heartbeat_ticks` ticks queue up for each peer.
fn start_ticks(router: RaftRouter, config: &RaftStoreConfig) -> Result<Periodic> {
    let queued_max = config.raft_heartbeat_ticks as usize;
    let tick = move || {
        router.tick_bounded(queued_max);
        ControlFlow::Continue(())
    };
    Ok(Periodic::start("ticks", Duration::from_millis(config.raft_base_tick_ms), tick)?)
}
