//! The storage backend that serves requests: a standalone engine, or the raftstore.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use kv::engine::Cf;
use kv::storage::{self, Callback, Error, KeyRange, Modify, Reader, StandaloneStorage, Storage};
use proto::kvrpcpb;
use proto::metapb::Store;
use runtime::disk::{KV_DIR, SNAP_DIR};
use runtime::program::permanent;
use runtime::tls::Security;

use crate::compaction::MaintenanceService;
use crate::config::{Addresses, Config};
use crate::control::Control;
use crate::databases::{Database, watch_directory};
use crate::descriptors::Shares;
use crate::directory;
use crate::key_format::KeyFormats;
use crate::metrics::Metrics;
use crate::node::Node;
use crate::periodic::Periodic;
use crate::recovery::RecoveryService;
use crate::service::{Admission, RaftStreams, RawWrites};
use crate::space::Guarded;
use crate::status::{Board, Identity};
use crate::stopping::Stopping;

/// The storage backend of a store, either standalone or replicated.
pub struct Backend {
    storage: Arc<dyn Storage>,
    kind: Kind,
    _snapshots_watch: Option<Periodic>,
}

enum Kind {
    /// One engine, without Raft.
    Standalone(Database),
    /// A store that is part of a cluster.
    Node(Box<Node>),
}

impl Backend {
    /// Opens the store's storage: a standalone database or a Raft-replicated member of a cluster, as `config`
    /// selects. Returns when the storage can serve requests.
    ///
    /// # Errors
    /// The directory is unusable or belongs to another store or cluster, or the scheduler rejects the store.
    pub(crate) async fn open(
        config: &Config,
        security: Security,
        addresses: &Addresses,
        board: Arc<Board>,
        metrics: Arc<Metrics>,
        stopping: Stopping,
    ) -> Result<Backend> {
        let files = Shares::of_this_process(config.server.connections_max).engine_files;
        let mut snapshots_watch = None;
        let (storage, kind) = if config.server.standalone {
            let path = config.server.path.join(KV_DIR);
            let kv_times = metrics.databases.kv.clone();
            let mut database = Database::open(&path, &Cf::ALL, files, board.clone(), kv_times).await?;
            directory::check_standalone(&config.server.path, &*database.engine()).map_err(permanent)?;
            directory::record(&config.server.path, true)?;
            database.start_disk_probe()?;
            database.start_compaction(false, config, &board)?;
            let (address, status_address) = (addresses.store.clone(), addresses.status.clone());
            let store = Store { address, status_address, ..Store::default() };
            board.set_identity(Identity { store, cluster_id: 0 });
            let storage = StandaloneStorage::new(database.engine());
            let storage: Arc<dyn Storage> = Arc::new(Blocking { storage, board: board.clone() });
            let storage: Arc<dyn Storage> = Arc::new(Guarded::new(storage, &config.server, board, stopping));
            (storage, Kind::Standalone(database))
        } else {
            let node =
                Node::start(config, security, addresses, files, board.clone(), metrics, stopping.clone())
                    .await?;
            snapshots_watch = Some(watch_directory(&config.server.path.join(SNAP_DIR), board.clone())?);
            let storage = Guarded::new(node.storage(), &config.server, board, stopping).replicated();
            (Arc::new(storage) as Arc<dyn Storage>, Kind::Node(Box::new(node)))
        };
        Ok(Backend { storage, kind, _snapshots_watch: snapshots_watch })
    }

    fn node(&self) -> Option<&Node> {
        match &self.kind {
            Kind::Standalone(_) => None,
            Kind::Node(node) => Some(node),
        }
    }

    /// Returns the storage that requests read and write.
    pub fn storage(&self) -> Arc<dyn Storage> {
        self.storage.clone()
    }

    /// Returns the handler of incoming Raft and snapshot streams, or `None` for a standalone store.
    pub fn streams(&self) -> Option<Arc<RaftStreams>> {
        self.node().map(Node::streams)
    }

    /// Returns the service for region administration, or `None` for a standalone store.
    pub fn control(&self) -> Option<Arc<Control>> {
        self.node().map(Node::control)
    }

    /// Returns the service that repairs regions that have lost a majority of their replicas (forced
    /// recovery), or `None` for a standalone store.
    pub fn recovery(&self) -> Option<Arc<RecoveryService>> {
        self.node().map(Node::recovery)
    }

    /// Returns the gRPC service through which an administrator can compact this store's databases. `path` is
    /// the store's data directory.
    pub(crate) fn maintenance(&self, path: PathBuf, raw_writes: Arc<RawWrites>) -> MaintenanceService {
        let databases = match &self.kind {
            Kind::Standalone(database) => vec![database],
            Kind::Node(node) => node.databases().to_vec(),
        };
        MaintenanceService::new(path, raw_writes, databases.into_iter().filter_map(Database::compaction))
    }

    /// Creates the `Admission`, which checks each request before this store executes it.
    ///
    /// In a cluster, this also starts a background task that runs until `stopping` fires. The task
    /// periodically asks the scheduler for the time, and for the kinds of requests (raw, transactional or
    /// both) that the cluster allows.
    pub(crate) fn admission(&self, stopping: Stopping) -> Admission {
        match self.control() {
            None => Admission::standalone(KeyFormats::standalone(self.storage())),
            Some(control) => Admission::of_cluster(&control, stopping),
        }
    }

    /// Transfers leadership of this store's regions before shutdown, and waits at most `timeout` for that.
    /// Returns whether any region has another peer to which clients can be redirected.
    pub async fn transfer_leaders(&self, timeout: Duration) -> bool {
        match &self.kind {
            Kind::Standalone(_) => false,
            Kind::Node(node) => node.transfer_leaders(timeout).await,
        }
    }

    /// Closes the storage backend. Writes are fsynced only if `is_healthy` is set, which means that the store
    /// has had no fatal error.
    ///
    /// # Errors
    /// The final fsync failed.
    pub async fn close(self, is_healthy: bool) -> Result<()> {
        drop(self.storage);
        let close = move || match self.kind {
            Kind::Standalone(data) if is_healthy => data.engine().sync().context("cannot fsync the data"),
            Kind::Standalone(_) => Ok(()),
            Kind::Node(node) => node.close(is_healthy),
        };
        tokio::task::spawn_blocking(close).await?
    }
}

/// The storage of a standalone store, wrapped so that its blocking disk I/O does not stall other Tokio tasks.
/// If the engine fails during a write, this wrapper stops the store.
struct Blocking {
    storage: StandaloneStorage,
    board: Arc<Board>,
}

impl Storage for Blocking {
    fn async_snapshot(&self, context: &kvrpcpb::Context, callback: Callback<Box<dyn Reader>>) {
        tokio::task::block_in_place(|| self.storage.async_snapshot(context, callback));
    }

    fn async_write(
        &self,
        context: &kvrpcpb::Context,
        guard_term: u64,
        modifies: Vec<Modify>,
        callback: Callback<()>,
    ) {
        let board = self.board.clone();
        let checked_callback: Callback<()> = Box::new(move |result| {
            if let Err(Error::Engine(reason)) = &result {
                board.fail(reason.clone());
            }
            callback(result);
        });
        tokio::task::block_in_place(|| {
            self.storage.async_write(context, guard_term, modifies, checked_callback)
        });
    }

    fn writable_range(&self, context: &kvrpcpb::Context) -> storage::Result<KeyRange> {
        self.storage.writable_range(context)
    }
}
