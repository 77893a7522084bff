//! A store of a cluster: identity, first region, raftstore, heartbeats.
//!
//! # Start
//! 1. The databases are opened. A new store gets its id from the scheduler, and writes it down before anybody else hears it.
//! 2. The store registers with its address, which may be a new one. The scheduler checks that its directory is not an
//!    old copy ([`kv::raftstore::restore_guard`]).
//! 3. A store without any region waits until the scheduler has a first region, which is when all stores of the new cluster
//!    have registered. If it has a peer here and nothing has happened to it yet, the store creates that peer.
//! 4. The raftstore starts, then time: ticks and heartbeats.
//!
//! Stopped anywhere, the same steps taken again lead to the same store.

use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use client::pd::{self, Pd};
use kv::config::RaftStoreConfig;
use kv::engine::{Cf, Engines};
use kv::raftstore::bootstrap::{
    bootstrap_store, check_store_ident, clear_prepare_bootstrap, prepare_bootstrap,
};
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
use raft::SnapshotStatus;
use runtime::disk::KV_DIR;

use crate::clock::SystemClock;
use crate::config::{Addresses, Config};
use crate::control::{Asking, Control};
use crate::databases::Database;
use crate::directory;
use crate::heartbeat;
use crate::metrics::{DatabaseTimes, Metrics};
use crate::recovery::RecoveryService;
use crate::reporter::Reporter;
use crate::resolver::Resolver;
use crate::service::RaftStreams;
use crate::status::{Board, Identity};
use crate::stopping::{self, Stopping};
use crate::transport::{FirstReleaseGate, RaftInbox, ServerTransport, close_after_upgrade};

// Release 03cb27d had these here.
#[doc(hidden)]
pub use runtime::disk::{RAFT_DIR, SNAP_DIR};

/// Wait between questions to a scheduler that does not answer, or has no region yet.
const ASK_AGAIN: Duration = Duration::from_millis(200);
/// Wait between looks at who leads, while leadership is handed over.
const LOOK_AGAIN: Duration = Duration::from_millis(5);

/// A store that runs.
pub struct Node {
    storage: Arc<dyn Storage>,
    streams: Arc<RaftStreams>,
    control: Arc<Control>,
    reporter: Arc<Reporter>,
    recovery: Arc<RecoveryService>,
    board: Arc<Board>,
    store: ThreadStore,
    safe_point: u64,
    ticks: Ticks,
    raft: Database,
    kv: Database,
}

impl Node {
    /// Starts a store, and returns when its raftstore runs. Each database may keep `open_files` files open.
    ///
    /// # Errors
    /// A directory of another store or cluster, or one that cannot be used; a scheduler that refuses.
    pub async fn start(
        config: &Config,
        addresses: &Addresses,
        open_files: usize,
        board: Arc<Board>,
        metrics: Arc<Metrics>,
        stopping: Stopping,
    ) -> Result<Node> {
        let (path, times) = (&config.server.path, &metrics.databases);
        let (raft, kv) = open_databases(config, open_files, &board, &metrics).await?;
        let engines = Engines { raft: raft.engine(), kv: kv.engine() };
        let mut pd = find_scheduler(&config.server.scheduler, &board).await?;
        let (store, reporter, safe_point) = join(&engines, addresses, &pd, &board, times.raft.clone())
            .await
            .with_context(|| in_path(config))?;
        let store_id = store.id;
        create_first_region(&engines, store_id, &mut pd, &board).await?;

        let (cluster_id, resolver) = (pd.cluster_id(), Resolver::new(pd.clone()));
        let transport = ServerTransport::new(cluster_id, (&config.server).into(), resolver, metrics.clone())?;
        let ident = StoreIdent { cluster_id, store_id };
        let first_release = first_release_gate(ident, &pd, &board, &stopping).await?;
        let transport = Arc::new(transport);
        let control = Arc::new(Control::new(pd.clone(), board.clone()));
        control.set_reporter(reporter.clone());
        let builder = StoreBuilder {
            config: RaftStoreConfig {
                disk_reserve_bytes: config.server.reserve_bytes,
                ..config.raftstore.clone()
            },
            store: store.clone(),
            engines: engines.clone(),
            snap_files: Arc::new(RealFiles::open(path.join(SNAP_DIR))?),
            transport: transport.clone(),
            placement: Arc::new(Asking(control.clone())),
            clock: Arc::new(SystemClock::new()),
            observer: reporter.clone(),
        };
        let store =
            tokio::task::block_in_place(|| builder.start_threads()).with_context(|| in_path(config))?;
        let (router, snapshots) = (store.router(), store.snap_manager().clone());
        control.attach(router.clone());
        let inbox: Arc<dyn RaftInbox> = Arc::new(Inbox(router.clone(), reporter.clone()));
        transport.attach(inbox.clone(), snapshots.clone());
        let streams = RaftStreams::new(ident, inbox, snapshots, metrics, stopping.clone());
        let streams = streams.with_first_release(first_release);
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
        tokio::spawn(heartbeat::run(sources, config.raftstore.clone(), stopping));
        Ok(Node {
            storage: Arc::new(RaftStorage::new(Arc::new(store.local_reader()))),
            streams: Arc::new(streams),
            control,
            reporter,
            recovery,
            board,
            raft,
            kv,
            safe_point,
            ticks: Ticks::start(router, &config.raftstore)?,
            store,
        })
    }

    /// Where requests read and write.
    pub fn storage(&self) -> Arc<dyn Storage> {
        self.storage.clone()
    }

    /// Where other stores send to.
    pub fn streams(&self) -> Arc<RaftStreams> {
        self.streams.clone()
    }

    /// Transactions that began then or before are refused, as far as was known at the start.
    pub fn safe_point(&self) -> u64 {
        self.safe_point
    }

    /// Where its regions are changed.
    pub fn control(&self) -> Arc<Control> {
        self.control.clone()
    }

    /// The service for forced recovery.
    pub fn recovery(&self) -> Arc<RecoveryService> {
        self.recovery.clone()
    }

    /// Sees to it that others lead what this store leads; gives up after `patience`. Returns whether there is somebody else.
    pub async fn hand_over(&self, patience: Duration) -> bool {
        let began = Instant::now();
        while self.board.leads_others() && began.elapsed() < patience {
            self.store.router().hand_over();
            tokio::time::sleep(LOOK_AGAIN).await;
        }
        self.board.peers().iter().any(|peer| peer.region.peers.len() > 1)
    }

    /// Stops the raftstore, and makes safe what it has written, if it `is_sound`. Waits for threads and disk.
    ///
    /// # Errors
    /// Data that could not be made safe.
    pub fn close(self, is_sound: bool) -> Result<()> {
        drop((self.ticks, self.storage, self.streams, self.control));
        drop(self.store);
        self.recovery.close();
        self.reporter.close(is_sound).context("the data may not be safe")?;
        if is_sound {
            self.raft.engine().sync().context("the raft log may not be safe")?;
            self.kv.engine().sync().context("the data may not be safe")?;
        }
        Ok(())
    }
}

/// Opens raftdb and kvdb. The directory gets today's format version before anything is written in that format.
async fn open_databases(
    config: &Config,
    open_files: usize,
    board: &Arc<Board>,
    metrics: &Metrics,
) -> Result<(Database, Database)> {
    let (path, times) = (&config.server.path, &metrics.databases);
    let (raft, kv) = (path.join(RAFT_DIR), path.join(KV_DIR));
    let raft = Database::open(&raft, &[Cf::Raft], open_files, board.clone(), times.raft.clone()).await?;
    let kv = Database::open(&kv, &Cf::ALL, open_files, board.clone(), times.kv.clone()).await?;
    let engines = Engines { raft: raft.engine(), kv: kv.engine() };
    tokio::task::block_in_place(|| {
        check_store_ident(&engines).with_context(|| in_path(config))?;
        directory::record(path, false)
    })?;
    Ok((raft, kv))
}

/// Returns the gate for stores of the first release, if the scheduler is of that release too.
async fn first_release_gate(
    ident: StoreIdent,
    pd: &Pd,
    board: &Board,
    stopping: &Stopping,
) -> Result<Option<FirstReleaseGate>> {
    if !patiently(board, pd, |mut pd| async move { pd.is_first_release().await }).await? {
        return Ok(None);
    }
    let (close, closed) = stopping::channel();
    tokio::spawn(close_after_upgrade(pd.clone(), close, stopping.clone()));
    Ok(Some(FirstReleaseGate::new(ident, Resolver::new(pd.clone()), closed)))
}

fn in_path(config: &Config) -> String {
    format!("cannot use the directory {}", config.server.path.display())
}

/// Waits for the scheduler. It is asked for ever: stores and scheduler may be started in any order.
async fn find_scheduler(address: &str, board: &Board) -> Result<Pd> {
    loop {
        match Pd::connect(address).await {
            Ok(pd) => return Ok(pd),
            Err(error @ pd::Error::Refused(_)) => return Err(error.into()),
            Err(error) => board.set_phase(&format!("waiting: {error}")),
        }
        tokio::time::sleep(ASK_AGAIN).await;
    }
}

/// Who this store is. A new one gets an id, and writes it down before it registers: a store that stops in between has used up
/// an id, and nothing else.
async fn identify(engines: &Engines, pd: &Pd, board: &Board) -> Result<u64> {
    let cluster_id = pd.cluster_id();
    let known = tokio::task::block_in_place(|| check_store_ident(engines))?;
    if let Some(ident) = known.as_ref().filter(|ident| ident.cluster_id != cluster_id) {
        bail!(
            "it belongs to cluster {0}, and the scheduler serves cluster {cluster_id}: check --scheduler and --path. If \
             the scheduler's state was lost, start the scheduler with --rebuild {0}",
            ident.cluster_id
        );
    }
    let store_id = match known {
        Some(ident) => ident.store_id,
        None => patiently(board, pd, |mut pd| async move { pd.alloc_id().await }).await?,
    };
    tokio::task::block_in_place(|| bootstrap_store(engines, cluster_id, store_id))?;
    Ok(store_id)
}

/// Identifies and registers the store, and makes sure that it is not an old copy. Returns the store, its reporter,
/// and the GC safe point.
async fn join(
    engines: &Engines,
    addresses: &Addresses,
    pd: &Pd,
    board: &Arc<Board>,
    raftdb: Arc<DatabaseTimes>,
) -> Result<(Store, Arc<Reporter>, u64)> {
    let store = Store {
        id: identify(engines, pd, board).await?,
        address: addresses.store.clone(),
        status_address: addresses.status.clone(),
        ..Store::default()
    };
    board.set_identity(Identity { store: store.clone(), cluster_id: pd.cluster_id() });
    let guard = tokio::task::block_in_place(|| RestoreGuard::open(engines))?;
    let reporter = Arc::new(Reporter::new(guard, board.clone(), raftdb));
    // Each attempt begins with a report, because the scheduler may have restarted and wait for one.
    let (own, reports) = (&store, &*reporter);
    let register = |mut pd: Pd| async move {
        reports.report(&mut pd, true).await?;
        pd.put_store(own.clone()).await?;
        reports.report(&mut pd, true).await?;
        reports.checkpoint()?;
        reports.report(&mut pd, true).await?;
        pd.gc_safe_point().await
    };
    let safe_point = patiently(board, pd, register).await?;
    Ok((store, reporter, safe_point))
}

/// Asks the scheduler until it answers. It may be that another one leads, or that it waits for something itself.
async fn patiently<T, A>(board: &Board, pd: &Pd, ask: impl Fn(Pd) -> A) -> Result<T>
where
    A: Future<Output = pd::Result<T>>,
{
    loop {
        match ask(pd.clone()).await {
            Err(error @ (pd::Error::Unavailable { .. } | pd::Error::NotYet(_))) => {
                board.set_phase(&format!("waiting: {error}"))
            }
            answer => return Ok(answer?),
        }
        tokio::time::sleep(ASK_AGAIN).await;
    }
}

/// Creates the peer of the first region, if this store has no region and should have that one.
async fn create_first_region(engines: &Engines, store_id: u64, pd: &mut Pd, board: &Board) -> Result<()> {
    let prepared = states::load_prepare_bootstrap(&*engines.kv)?;
    let has_regions = !states::load_region_states(&*engines.kv)?.is_empty();
    if prepared.is_none() && !has_regions {
        let region = first_region(pd, board).await?;
        if is_untouched(&region) && region.peers.iter().any(|peer| peer.store_id == store_id) {
            tokio::task::block_in_place(|| prepare_bootstrap(engines, &region))?;
        }
    }
    // The scheduler decided on the region before any store heard of it, so the cluster has taken it.
    Ok(tokio::task::block_in_place(|| clear_prepare_bootstrap(engines))?)
}

/// A region that has been split, or has changed its members, is not created: its peers tell this store what to do.
fn is_untouched(region: &Region) -> bool {
    region.region_epoch == Some(RegionEpoch { conf_ver: INIT_EPOCH_CONF_VER, version: INIT_EPOCH_VERSION })
}

async fn first_region(pd: &mut Pd, board: &Board) -> Result<Region> {
    loop {
        match pd.region_at(b"").await {
            Ok(info) => return Ok(info.region),
            Err(error @ pd::Error::Refused(_)) => return Err(error.into()),
            Err(error) => board.set_phase(&format!("waiting: {error}")),
        }
        tokio::time::sleep(ASK_AGAIN).await;
    }
}

/// The raftstore as the transport sees it.
struct Inbox(RaftRouter, Arc<Reporter>);

impl RaftInbox for Inbox {
    fn deliver(&self, message: Box<PeerMessage>) -> Result<(), Box<PeerMessage>> {
        // A store that was declared lost may still run, with a history that the cluster has given up.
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

/// A thread that tells the raftstore that time passes. Dropping it stops it.
struct Ticks {
    stop: Option<mpsc::Sender<()>>,
    thread: Option<thread::JoinHandle<()>>,
}

impl Ticks {
    /// Not on the runtime: were its threads busy for a while, the store would call elections for that alone. A tick that came
    /// late is not made up for.
    fn start(router: RaftRouter, config: &RaftStoreConfig) -> Result<Ticks> {
        let length = Duration::from_millis(config.raft_base_tick_ms);
        let (stop, stopped) = mpsc::channel::<()>();
        let tick = move || {
            while stopped.recv_timeout(length) == Err(mpsc::RecvTimeoutError::Timeout) {
                router.tick();
            }
        };
        let thread = thread::Builder::new().name("ticks".to_owned()).spawn(tick)?;
        Ok(Ticks { stop: Some(stop), thread: Some(thread) })
    }
}

impl Drop for Ticks {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            // A panic of that thread has told its reason.
            drop(thread.join());
        }
    }
}
