//! Runs the [`Compactor`] of each database on a thread of its own, and serves `controlpb.Maintenance`,
//! through which `tinykv-ctl compact` requests a compaction.
//!
//! A key range is compacted when enough of its data is garbage:
//!
//! - A check runs every `compaction_check_ms`. It compacts ranges with `compaction_garbage_percent` of
//!   garbage.
//! - If free disk space is below twice the configured reserve, that check lowers the threshold to 10 %
//!   garbage.
//! - `tinykv-ctl compact` also uses the threshold of 10 %.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::Result;
use kv::engine::{self, CompactionPolicy, CompactionReport, Compactor};
use rpc::controlpb::maintenance_server::Maintenance;
use rpc::controlpb::{CompactRequest, CompactResponse, CountRawWritesRequest, CountRawWritesResponse};
use runtime::disk::{capacity, used};
use tokio::sync::oneshot;
use tonic::{Request, Response, Status};

use crate::config::Config;
use crate::merge_space::MergeSpace;
use crate::metrics::CompactionMetrics;
use crate::service::RawWrites;
use crate::status::Board;

/// The percentage of deleted or overwritten data at which a key range is compacted, if an administrator
/// requests a compaction or if disk space is short.
const URGENT_GARBAGE_PERCENT: u64 = 10;
/// The maximum number of live bytes that a compaction rewrites at a time in raftdb, the database of the Raft
/// logs. Writes to the Raft logs wait during each such rewrite.
const RAFT_STEP_BYTES_MAX: u64 = 8 << 20;
/// After a compaction pass that found nothing to compact, the compaction thread waits at least this many
/// times as long as the pass took.
const IDLE_BACKOFF_FACTOR: u32 = 10;
/// The maximum number of compaction passes for one `tinykv-ctl compact` request. The limit is needed because
/// under load every pass finds new work.
const REQUEST_PASSES_MAX: usize = 12;
/// The pause between two compaction passes that run for one `tinykv-ctl compact` request. It lets the
/// database's own background thread finish its work.
const REQUEST_PAUSE: Duration = Duration::from_millis(250);

/// A message to a compaction thread.
enum Task {
    /// A request to compact now, which may take several passes. The outcome of the last pass is sent on this
    /// channel.
    Compact(oneshot::Sender<engine::Result<CompactionReport>>),
    Stop,
}

/// The compaction thread of one database. Dropping this value stops the thread, so that it does not keep the
/// database open.
pub(crate) struct CompactionThread {
    tasks: mpsc::Sender<Task>,
    is_stopping: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl CompactionThread {
    /// Starts the thread that compacts one of the store's databases: the one with the Raft logs if
    /// `is_raftdb` is set, and otherwise the one with users' data. `config` says when to compact, and
    /// `board` holds the metrics and the estimate of the disk space that the engines' own compactions need.
    pub(crate) fn start(
        compactor: Compactor,
        is_raftdb: bool,
        config: &Config,
        board: &Board,
    ) -> Result<CompactionThread> {
        let metrics = if is_raftdb { &board.raft_compactions } else { &board.kv_compactions };
        let ((tasks, received), is_stopping) = (mpsc::channel(), Arc::new(AtomicBool::new(false)));
        let worker = Worker {
            compactor,
            is_raftdb,
            config: config.clone(),
            metrics: metrics.clone(),
            merges: board.merges.clone(),
            is_stopping: is_stopping.clone(),
        };
        let thread =
            thread::Builder::new().name("compaction".to_owned()).spawn(move || worker.run(&received))?;
        Ok(CompactionThread { tasks, is_stopping, thread: Some(thread) })
    }
}

impl Drop for CompactionThread {
    fn drop(&mut self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        drop(self.tasks.send(Task::Stop));
        if let Some(thread) = self.thread.take() {
            // If the thread panicked, the panic message has already been printed.
            drop(thread.join());
        }
    }
}

/// The state of a compaction thread.
struct Worker {
    compactor: Compactor,
    is_raftdb: bool,
    config: Config,
    metrics: Arc<CompactionMetrics>,
    merges: Arc<MergeSpace>,
    is_stopping: Arc<AtomicBool>,
}

impl Worker {
    fn run(mut self, tasks: &mpsc::Receiver<Task>) {
        let interval = match self.config.raftstore.compaction_check_ms {
            0 => Duration::MAX,
            ms => Duration::from_millis(ms),
        };
        let mut wait = interval;
        loop {
            match tasks.recv_timeout(wait) {
                Ok(Task::Compact(response)) => drop(response.send(self.compact_on_request())),
                Ok(Task::Stop) | Err(mpsc::RecvTimeoutError::Disconnected) => return,
                Err(mpsc::RecvTimeoutError::Timeout) => {
                    let started_at = Instant::now();
                    // If the database has failed, its watchdog stops the store.
                    let report =
                        self.run_pass(false).inspect_err(|error| log::warn!("cannot compact: {error}"));
                    let is_idle = !report.is_ok_and(|report| report.steps > 0);
                    let pause =
                        if is_idle { started_at.elapsed() * IDLE_BACKOFF_FACTOR } else { Duration::ZERO };
                    wait = interval.max(pause);
                }
            }
        }
    }

    fn compact_on_request(&mut self) -> engine::Result<CompactionReport> {
        let mut report = self.run_pass(true)?;
        for _ in 1..REQUEST_PASSES_MAX {
            if !report.is_pending || self.is_stopping.load(Ordering::Relaxed) {
                break;
            }
            thread::sleep(REQUEST_PAUSE);
            report = self.run_pass(true)?;
        }
        Ok(report)
    }

    fn run_pass(&mut self, is_forced: bool) -> engine::Result<CompactionReport> {
        let policy = self.policy(is_forced);
        let report = self.compactor.run_pass(policy, &|| !self.is_stopping.load(Ordering::Relaxed))?;
        let name = if self.is_raftdb { "raftdb" } else { "kvdb" };
        if report.steps > 0 {
            let (deleted, rewritten) = (report.deleted_bytes, report.rewritten_bytes);
            log::info!(
                "compacted {name}: deleted {deleted} bytes of table files, and rewrote {rewritten} bytes of \
                 live data from them"
            );
        }
        if self.metrics.record(&report) == 0 && report.missing_bytes > 0 {
            log::warn!(
                "cannot finish compacting {name} until {} more bytes of disk space are free",
                report.missing_bytes
            );
        }
        Ok(report)
    }

    fn policy(&self, is_forced: bool) -> CompactionPolicy {
        let reserve = self.config.server.reserve_bytes;
        let free = capacity(&self.config.server.path).map_or(u64::MAX, |(_, free)| free);
        let mut policy = CompactionPolicy::default();
        policy.is_forced = is_forced;
        policy.garbage_percent = self.config.raftstore.compaction_garbage_percent;
        if is_forced || free / 2 < self.merges.reserve(reserve) {
            policy.garbage_percent = policy.garbage_percent.min(URGENT_GARBAGE_PERCENT);
        }
        policy.free_bytes_min = free_bytes_min(free, reserve);
        if self.is_raftdb {
            policy.step_bytes_max = RAFT_STEP_BYTES_MAX;
        }
        policy
    }
}

/// Returns the disk space that a compaction must leave free, in bytes.
///
/// Deletions are accepted while half of the reserve is free, so a compaction leaves somewhat more than that. A
/// store that already rejects deletions may use most of the rest, because compacting is its only way out.
fn free_bytes_min(free_bytes: u64, reserve_bytes: u64) -> u64 {
    if free_bytes < reserve_bytes / 2 { reserve_bytes / 8 } else { reserve_bytes / 2 + reserve_bytes / 16 }
}

/// The service `controlpb.Maintenance` of one store.
pub(crate) struct MaintenanceService {
    /// The store's directory.
    path: PathBuf,
    databases: Vec<mpsc::Sender<Task>>,
    raw_writes: Arc<RawWrites>,
}

impl MaintenanceService {
    /// Creates the service that compacts the store in the directory `path` on request. `threads` are the
    /// compaction threads of the store's databases.
    pub(crate) fn new<'a>(
        path: PathBuf,
        raw_writes: Arc<RawWrites>,
        threads: impl Iterator<Item = &'a CompactionThread>,
    ) -> MaintenanceService {
        MaintenanceService {
            path,
            raw_writes,
            databases: threads.map(|thread| thread.tasks.clone()).collect(),
        }
    }

    fn used_bytes(&self) -> u64 {
        tokio::task::block_in_place(|| used(&self.path))
    }
}

#[tonic::async_trait]
impl Maintenance for MaintenanceService {
    async fn count_raw_writes(
        &self,
        _: Request<CountRawWritesRequest>,
    ) -> Result<Response<CountRawWritesResponse>, Status> {
        Ok(Response::new(self.raw_writes.counts()))
    }

    async fn compact(&self, _: Request<CompactRequest>) -> Result<Response<CompactResponse>, Status> {
        let mut response = CompactResponse { bytes_before: self.used_bytes(), ..CompactResponse::default() };
        for database in &self.databases {
            let (sender, outcome) = oneshot::channel();
            // If the thread has stopped, the sender is dropped.
            drop(database.send(Task::Compact(sender)));
            let outcome = outcome.await.map_err(|_| Status::unavailable("the store is stopping"))?;
            let report = outcome.map_err(|error| Status::internal(error.to_string()))?;
            response.garbage_bytes += report.garbage_bytes;
            response.missing_bytes = response.missing_bytes.max(report.missing_bytes);
        }
        response.bytes_after = self.used_bytes();
        Ok(Response::new(response))
    }
}
