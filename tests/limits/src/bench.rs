//! A cluster for one scenario: three stores and their scheduler in a directory of their own.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use client::pd::Pd;
use client::{Client, Options};
use launcher::usage::Growth;
use progress::Progress;
use tempfile::TempDir;
use tools::local::{LocalCluster, LocalStore, Programs};

use crate::direct::Direct;
use crate::figures::megabytes;
use crate::logs::{Logs, Saved};

/// Stores of a cluster.
pub const STORES: usize = 3;
/// Most scenarios are about what one region can bear.
const ONE_REGION: &str = "[raftstore]\nregion_bytes_max = 0\n";
/// Longest wait for a leader, and for a store that catches up while nothing else happens.
const PATIENCE: Duration = Duration::from_secs(60);
/// Time between two looks.
const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// What all scenarios are given.
pub struct Bench {
    /// The servers.
    pub programs: Programs,
    /// Where directories of clusters are made.
    pub data: PathBuf,
    /// Data and times are so many times as large as they should be.
    pub scale: f64,
    /// What is going on.
    pub progress: Progress,
    /// Of the servers of this scenario.
    pub logs: Logs,
}

impl Bench {
    /// A number of keys at this scale.
    pub fn count(&self, whole: u64) -> u64 {
        ((whole as f64 * self.scale) as u64).max(1)
    }

    /// A time at this scale, but never below `least`.
    pub fn time(&self, whole: Duration, least: Duration) -> Duration {
        whole.mul_f64(self.scale).max(least)
    }

    /// An empty directory.
    pub fn directory(&self) -> Result<TempDir> {
        let made = tempfile::Builder::new().prefix("limits-").tempdir_in(&self.data);
        made.with_context(|| format!("no directory can be made in {}", self.data.display()))
    }

    /// A new cluster with default settings.
    pub fn cluster(&self) -> Result<Cluster> {
        let directory = self.directory()?;
        let cluster = Cluster::start(self, self.programs.clone(), directory.path())?;
        Ok(Cluster { _directory: Some(directory), ..cluster })
    }
}

/// A running cluster. Dropping it kills its processes, and removes their data if that is its own.
pub struct Cluster {
    processes: LocalCluster,
    /// What is going on.
    pub progress: Progress,
    // After the processes, and before their data.
    _logs: Saved,
    _directory: Option<TempDir>,
}

impl Cluster {
    /// Starts a cluster of `programs` in `directory`, with one region that stays one however large it is.
    pub fn start(bench: &Bench, programs: Programs, directory: &Path) -> Result<Cluster> {
        Cluster::start_with(bench, programs, directory, ONE_REGION)
    }

    /// The same, with this configuration file.
    pub fn start_with(bench: &Bench, programs: Programs, directory: &Path, config: &str) -> Result<Cluster> {
        let file = directory.join("store.toml");
        std::fs::write(&file, config).with_context(|| format!("cannot write {}", file.display()))?;
        let file = file.display().to_string();
        let (progress, logs) = (bench.progress.clone(), bench.logs.of(directory));
        progress.step("starting a scheduler and three stores");
        let processes =
            LocalCluster::start(programs, directory, STORES, &["--loglevel", "info", "--config", &file])?;
        Ok(Cluster { processes, progress, _logs: logs, _directory: None })
    }

    /// The store at `place`.
    pub fn store(&self, place: usize) -> &LocalStore {
        &self.processes.stores()[place]
    }

    /// Address of the scheduler.
    pub fn scheduler(&self) -> String {
        self.processes.scheduler.to_string()
    }

    /// Process of the store at `place`.
    pub fn pid(&self, place: usize) -> Result<u32> {
        self.store(place).pid().with_context(|| format!("store {} does not run", place + 1))
    }

    /// Directory of the store at `place`.
    pub fn path(&self, place: usize) -> &Path {
        &self.store(place).path
    }

    /// SIGKILL.
    pub fn kill(&mut self, place: usize) -> Result<()> {
        self.processes.kill_store(place)
    }

    /// SIGTERM. Returns whether it ended as one should, and how long that took.
    pub fn stop(&mut self, place: usize) -> Result<(bool, Duration)> {
        let asked = Instant::now();
        let status = self.processes.stop_store(place)?;
        Ok((status.success(), asked.elapsed()))
    }

    /// Starts a store again. Returns how long it took until it served.
    pub fn restart(&mut self, place: usize) -> Result<Duration> {
        self.processes.start_store(place)
    }

    /// Stores that have ended by themselves, in words; empty if none has.
    pub fn ended(&mut self) -> Result<String> {
        let mut ended = Vec::new();
        for place in 0..STORES {
            if let Some(status) = self.processes.end_of_store(place)? {
                ended.push(format!("store {} ended with {status}", place + 1));
            }
        }
        Ok(ended.join(", "))
    }

    /// A client that follows the leader.
    pub async fn client(&self, options: Options) -> Result<Client> {
        Ok(Client::connect(&self.scheduler(), options).await?)
    }

    /// Place of the leader. The stores' own pages are asked: the scheduler hears of a new leader later.
    pub async fn leader(&self) -> Result<usize> {
        let began = Instant::now();
        while began.elapsed() < PATIENCE {
            let leads = |place: &usize| self.store(*place).figure("tinykv_leaders").is_ok_and(|n| n == 1);
            // One that was deposed and does not know yet has a lower term.
            let leader = (0..STORES).filter(leads).max_by_key(|place| self.term(*place).unwrap_or(0));
            if let Some(leader) = leader {
                return Ok(leader);
            }
            tokio::time::sleep(LOOK_AGAIN).await;
        }
        bail!("no leader within {PATIENCE:?}")
    }

    /// Raft's term at a store.
    pub fn term(&self, place: usize) -> Result<u64> {
        self.store(place).figure("tinykv_raft_term")
    }

    /// A connection to the store at `place`.
    pub async fn direct(&self, place: usize) -> Result<Direct> {
        let region = Pd::connect(&self.scheduler()).await?.region_at(b"").await?.region;
        Direct::connect(&self.store(place).addr.to_string(), &region, place as u64 + 1).await
    }

    /// A connection to the leader.
    pub async fn direct_to_leader(&self) -> Result<Direct> {
        self.direct(self.leader().await?).await
    }

    /// Waits until all stores have applied what the leader has applied by now. Nothing else may keep them busy.
    pub async fn level(&self) -> Result<()> {
        self.progress.step("waiting until all stores are level");
        let goal = self.store(self.leader().await?).applied()?;
        let began = Instant::now();
        let is_behind = |place: usize| self.store(place).applied().map_or(true, |applied| applied < goal);
        while (0..STORES).any(is_behind) {
            if began.elapsed() > PATIENCE {
                bail!("a store has not applied entry {goal} within {PATIENCE:?}");
            }
            tokio::time::sleep(LOOK_AGAIN).await;
        }
        Ok(())
    }

    /// Watches the memory of all stores.
    pub fn growth(&self) -> Result<Vec<Growth>> {
        (0..STORES).map(|place| Growth::begin(self.pid(place)?)).collect()
    }
}

/// The store that grew most, in MB.
pub fn most_grown(growth: &[Growth]) -> Result<f64> {
    let bytes = growth.iter().map(Growth::bytes).collect::<Result<Vec<_>>>()?;
    Ok(megabytes(bytes.into_iter().max().unwrap_or(0)))
}

/// Waits, and says how long.
pub async fn pause(progress: &Progress, why: &str, time: Duration) {
    progress.step(format!("{why}, {} s", time.as_secs_f64().round()));
    tokio::time::sleep(time).await;
}
