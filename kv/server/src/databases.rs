//! Opens a store's databases, and monitors their health.
//!
//! A database writes files on its own background threads. If one of them fails, a write that depends on it
//! blocks forever, and so does its caller. Each open database therefore has a watchdog thread that polls its
//! health. After a failure, the watchdog stops the store, whether it is starting, serving or shutting down.

use std::ops::{Bound, ControlFlow};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::Bytes;
use kv::engine::{self, Cf, Compactor, Engine, FjallEngine, FjallOptions, Iter, Read, Snapshot, WriteBatch};
use runtime::open_directory::OpenDirectory;

use crate::compaction::CompactionThread;
use crate::config::Config;
use crate::metrics::DatabaseTimes;
use crate::periodic::Periodic;
use crate::status::Board;

/// The interval between health checks of a database.
const HEALTH_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The interval between the fsyncs that test whether the disk still responds.
const DISK_PROBE_INTERVAL: Duration = Duration::from_secs(3);
/// The interval between calls of [`FjallEngine::maintain_table_files`].
const TABLE_FILES_INTERVAL: Duration = Duration::from_millis(50);

/// An open database and its threads.
pub struct Database {
    engine: Arc<dyn Engine>,
    /// A handle to the storage engine that records no latency metrics. Compaction uses it.
    untimed_engine: FjallEngine,
    compaction: Option<CompactionThread>,
    disk_probe: Option<Periodic>,
    _table_files: Periodic,
    _watch: Periodic,
}

impl Database {
    /// Opens the database at `path` with the column families `cfs`. It may keep `open_files` data files open.
    /// Opening replays the write-ahead log, so it runs on a blocking thread.
    ///
    /// If the database fails later, that is reported to `board`, the store's shared status, which stops the
    /// store. The latencies of writes and fsyncs are recorded in `times`.
    ///
    /// # Errors
    /// The directory is unusable.
    pub async fn open(
        path: &Path,
        cfs: &'static [Cf],
        open_files: usize,
        board: Arc<Board>,
        times: Arc<DatabaseTimes>,
    ) -> Result<Database> {
        let owned_path = path.to_owned();
        let open = move || {
            let options = FjallOptions { open_files, ..FjallOptions::default() };
            FjallEngine::open_with(owned_path, cfs, &options)
        };
        let opened = tokio::task::spawn_blocking(open).await?;
        let untimed_engine = opened.with_context(|| format!("cannot open {}", path.display()))?;
        let engine: Arc<dyn Engine> = Arc::new(TimedEngine { engine: untimed_engine.clone(), times });
        board.merges.add(&engine);
        let watch = start_watchdog(engine.clone(), path, board)?;
        let files = untimed_engine.clone();
        // After an error, the health check stops the store.
        let maintain =
            move || files.maintain_table_files().map_or(ControlFlow::Break(()), ControlFlow::Continue);
        let table_files = Periodic::start("table-files", TABLE_FILES_INTERVAL, maintain)?;
        Ok(Database {
            engine,
            untimed_engine,
            compaction: None,
            disk_probe: None,
            _table_files: table_files,
            _watch: watch,
        })
    }

    /// Starts the database's compaction thread, which frees the disk space of deleted data. `is_raftdb` says
    /// whether this database holds the Raft logs or users' data. The thread records its metrics in `board`.
    pub(crate) fn start_compaction(&mut self, is_raftdb: bool, config: &Config, board: &Board) -> Result<()> {
        let compactor = Compactor::new(self.untimed_engine.clone());
        self.compaction = Some(CompactionThread::start(compactor, is_raftdb, config, board)?);
        Ok(())
    }

    /// Starts a thread that fsyncs the database periodically, so that an idle store notices a hung disk too.
    pub(crate) fn start_disk_probe(&mut self) -> Result<()> {
        let engine = self.untimed_engine.clone();
        // After an error, the health check stops the store.
        let probe = move || engine.sync().map_or(ControlFlow::Break(()), ControlFlow::Continue);
        self.disk_probe = Some(Periodic::start("disk-probe", DISK_PROBE_INTERVAL, probe)?);
        Ok(())
    }

    /// Returns the compaction thread, if it was started.
    pub(crate) fn compaction(&self) -> Option<&CompactionThread> {
        self.compaction.as_ref()
    }

    /// Returns the database's engine.
    pub fn engine(&self) -> Arc<dyn Engine> {
        self.engine.clone()
    }
}

/// An engine whose writes and syncs are timed.
struct TimedEngine {
    engine: FjallEngine,
    times: Arc<DatabaseTimes>,
}

impl Read for TimedEngine {
    fn get(&self, cf: Cf, key: &[u8]) -> engine::Result<Option<Bytes>> {
        self.engine.get(cf, key)
    }

    fn range(&self, cf: Cf, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> engine::Result<Iter<'_>> {
        self.engine.range(cf, lower, upper)
    }
}

impl Engine for TimedEngine {
    fn write(&self, batch: WriteBatch) -> engine::Result<()> {
        let started_at = Instant::now();
        let written = self.engine.write(batch);
        self.times.writes.observe(started_at.elapsed());
        written
    }

    fn sync(&self) -> engine::Result<()> {
        let started_at = Instant::now();
        let synced = self.engine.sync();
        self.times.syncs.observe(started_at.elapsed());
        synced
    }

    fn snapshot(&self) -> Snapshot {
        self.engine.snapshot()
    }

    fn check_health(&self) -> engine::Result<()> {
        self.engine.check_health()
    }

    fn merge_bytes(&self) -> u64 {
        self.engine.merge_bytes()
    }
}

/// Starts the watchdog thread that polls the health of the database in the directory `path`.
fn start_watchdog(engine: Arc<dyn Engine>, path: &Path, board: Arc<Board>) -> Result<Periodic> {
    let (shown_path, directory) =
        (path.display().to_string(), OpenDirectory::of_database(&path.join("data/db"))?);
    let format_file = OpenDirectory::open(path.join("data/format"))?;
    let check = move || {
        let health = engine.check_health();
        // A lost directory also fails the health check, and is the better explanation.
        check_directory(&directory, &board)?;
        check_directory(&format_file, &board)?;
        match health {
            Ok(()) => return ControlFlow::Continue(()),
            Err(error @ engine::Error::Corrupt { .. }) => board.fail_permanently(error.to_string()),
            Err(error) => board.fail(format!("the database in {shown_path} has failed: {error}")),
        }
        ControlFlow::Break(())
    };
    Ok(Periodic::start("database-health", HEALTH_CHECK_INTERVAL, check)?)
}

/// Starts a thread that stops the store if the directory `path`, which holds no database, is lost.
pub(crate) fn watch_directory(path: &Path, board: Arc<Board>) -> Result<Periodic> {
    let directory = OpenDirectory::open(path.to_owned())?;
    Ok(Periodic::start("directory-check", HEALTH_CHECK_INTERVAL, move || {
        check_directory(&directory, &board)
    })?)
}

/// Stops the store, and breaks, if `directory` is lost.
fn check_directory(directory: &OpenDirectory, board: &Board) -> ControlFlow<()> {
    let Err(error) = directory.check() else { return ControlFlow::Continue(()) };
    board.fail_permanently(format!("{error:#}"));
    ControlFlow::Break(())
}
