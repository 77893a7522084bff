//! A cluster for one scenario: three stores and their scheduler in a directory of their own.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use client::pd::Pd;
use client::{Client, Options};
use kv::codec::encode_key;
use launcher::SmallDisk;
use launcher::usage::MemoryGrowth;
use progress::Progress;
use tempfile::TempDir;
use tokio::runtime::Handle;
use tools::local::{LocalCluster, LocalStore, Programs};
use tools::regions::Regions;

use crate::direct::DirectClient;
use crate::figures::megabytes;
use crate::logs::{Logs, SaveLogsOnDrop};
use crate::table::Rows;

/// The number of stores in a cluster.
pub const STORES: usize = 3;
/// A configuration that turns off splits, since most scenarios test the limits of one region.
const ONE_REGION: &str = "[raftstore]\nregion_bytes_max = 0\n";
/// The timeout for electing a leader, and for a store to catch up in an idle cluster.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The interval between checks while waiting for a leader to be elected or for stores to catch up.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The settings and services that every scenario receives.
pub struct Bench {
    /// The executables from which a scenario starts its stores and its scheduler.
    pub programs: Programs,
    /// The parent of the clusters' directories.
    pub data_dir: PathBuf,
    /// The factor by which data sizes and durations are scaled. The full size is 1.
    pub scale: f64,
    /// The number of regions that the cluster should have in scenarios that need only one. Such a scenario
    /// still writes to one region, and the extra regions stay idle.
    pub region_count: u64,
    /// The display that shows the user which step of a scenario is running.
    pub progress: Progress,
    /// Collects the server logs of the current scenario.
    pub logs: Logs,
}

impl Bench {
    /// Returns `full_count` multiplied by the `--scale` factor, but at least 1.
    pub fn scaled_count(&self, full_count: u64) -> u64 {
        ((full_count as f64 * self.scale) as u64).max(1)
    }

    /// Returns `full_duration` multiplied by the `--scale` factor, but at least `minimum`.
    pub fn scaled_duration(&self, full_duration: Duration, minimum: Duration) -> Duration {
        full_duration.mul_f64(self.scale).max(minimum)
    }

    /// Creates an empty temporary directory.
    pub fn create_temp_dir(&self) -> Result<TempDir> {
        let directory = tempfile::Builder::new().prefix("limits-").tempdir_in(&self.data_dir);
        directory.with_context(|| format!("cannot create a directory in {}", self.data_dir.display()))
    }

    /// Starts a new cluster in a temporary directory. Automatic splits are off, so all keys that a scenario
    /// writes stay in the first region.
    pub fn start_cluster(&self) -> Result<Cluster> {
        let directory = self.create_temp_dir()?;
        let cluster = Cluster::start(self, self.programs.clone(), directory.path())?;
        Ok(Cluster { _directory: Some(directory), ..cluster })
    }
}

/// A running cluster. Dropping it kills its processes, and deletes their directory if the cluster created it.
pub struct Cluster {
    processes: LocalCluster,
    /// The display that shows the user which step of a scenario is running.
    pub progress: Progress,
    // Dropped after the processes, and before their directory.
    _logs: SaveLogsOnDrop,
    _directory: Option<TempDir>,
}

impl Cluster {
    /// Starts a cluster of `programs` in `directory`, with automatic splits turned off. All keys that a
    /// scenario writes stay in the first region. If `bench.regions` is above 1, the other regions are created
    /// empty.
    pub fn start(bench: &Bench, programs: Programs, directory: &Path) -> Result<Cluster> {
        let cluster = Cluster::start_with(bench, programs, directory, ONE_REGION)?;
        tokio::task::block_in_place(|| Handle::current().block_on(cluster.split_into(bench.region_count)))?;
        Ok(cluster)
    }

    /// Starts a cluster of `programs` in `directory`, with `config` as the stores' configuration file.
    pub fn start_with(bench: &Bench, programs: Programs, directory: &Path, config: &str) -> Result<Cluster> {
        let file = directory.join("store.toml");
        std::fs::write(&file, config).with_context(|| format!("cannot write {}", file.display()))?;
        let file = file.display().to_string();
        let (progress, logs) = (bench.progress.clone(), bench.logs.save_on_drop(directory));
        progress.step("starting a scheduler and three stores");
        let processes =
            LocalCluster::start(programs, directory, STORES, &["--loglevel", "info", "--config", &file])?;
        Ok(Cluster { processes, progress, _logs: logs, _directory: None })
    }

    /// Splits a new cluster's only region into `count` regions, and waits until their leaders are spread
    /// evenly over the stores. The split keys sort after all printable keys, so the first region still holds
    /// the scenario's data.
    pub async fn split_into(&self, count: u64) -> Result<()> {
        // A split at a key that is not encoded would make the cluster reject transactions.
        let boundary = |n: u64| encode_key(format!("\x7f{n:04}").as_bytes()).into();
        let keys: Vec<Bytes> = (1..count).map(boundary).collect();
        let mut regions = Regions::new(Pd::connect(&self.scheduler_address()).await?, TIMEOUT);
        regions.split(&keys).await?;
        let started_at = Instant::now();
        loop {
            let infos = regions.list().await?;
            let leader_count = |id: u64| {
                infos.iter().filter(|info| info.leader.is_some_and(|peer| peer.store_id == id)).count() as u64
            };
            let balanced_range = count / STORES as u64..=count.div_ceil(STORES as u64);
            if (1..=STORES as u64).all(|id| balanced_range.contains(&leader_count(id))) {
                return Ok(());
            }
            if started_at.elapsed() > TIMEOUT {
                bail!("the balancer has not spread the leaders within {TIMEOUT:?}");
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Starts one more store.
    pub fn add_store(&mut self) -> Result<()> {
        self.processes.add_store().map(drop)
    }

    /// Returns the store at the zero-based `index`.
    pub fn store(&self, index: usize) -> &LocalStore {
        &self.processes.stores()[index]
    }

    /// Address of the scheduler.
    pub fn scheduler_address(&self) -> String {
        self.processes.scheduler.to_string()
    }

    /// Returns the process id of the store at the zero-based `index`.
    pub fn pid(&self, index: usize) -> Result<u32> {
        self.store(index).pid().with_context(|| format!("store {} is not running", index + 1))
    }

    /// Returns the data directory of the store at the zero-based `index`.
    pub fn path(&self, index: usize) -> &Path {
        &self.store(index).path
    }

    /// Kills the store at the zero-based `index` with SIGKILL.
    pub fn kill(&mut self, index: usize) -> Result<()> {
        self.processes.kill_store(index)
    }

    /// Stops the store at the zero-based `index` with SIGTERM. Returns whether it exited
    /// successfully, and how long that took.
    pub fn stop(&mut self, index: usize) -> Result<(bool, Duration)> {
        let signalled_at = Instant::now();
        let status = self.processes.stop_store(index)?;
        Ok((status.success(), signalled_at.elapsed()))
    }

    /// Restarts the store at `index`. Returns how long the store took until it served requests.
    pub fn restart(&mut self, index: usize) -> Result<Duration> {
        self.processes.start_store(index)
    }

    /// Describes the stores that have exited by themselves. Returns an empty string if none has.
    pub fn describe_exited_stores(&mut self) -> Result<String> {
        let mut exited = Vec::new();
        for index in 0..STORES {
            if let Some(status) = self.processes.store_exit_status(index)? {
                exited.push(format!("store {} exited with {status}", index + 1));
            }
        }
        Ok(exited.join(", "))
    }

    /// Returns a new client of the cluster, which finds the current leader by itself.
    pub async fn client(&self, options: Options) -> Result<Client> {
        Ok(Client::connect(&self.scheduler_address(), options).await?)
    }

    /// Returns the index of the store that leads the first region. The scheduler's information may be stale,
    /// so this waits until the store that it names responds and has the highest term of all stores.
    pub async fn leader(&self) -> Result<usize> {
        let (started_at, mut pd) = (Instant::now(), Pd::connect(&self.scheduler_address()).await?);
        while started_at.elapsed() < TIMEOUT {
            let info = pd.region_at(b"").await?;
            let terms: Vec<_> = (0..STORES).map(|index| self.term_in(index, info.region.id).ok()).collect();
            let is_current =
                |index: &usize| terms[*index].is_some() && terms.iter().max() == Some(&terms[*index]);
            if let Some(index) = info.leader.map(|leader| leader.store_id as usize - 1).filter(is_current) {
                return Ok(index);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        bail!("no leader was elected within {TIMEOUT:?}")
    }

    /// Returns the Raft term of the first region's leader.
    pub async fn term(&self) -> Result<u64> {
        let region_id = Pd::connect(&self.scheduler_address()).await?.region_at(b"").await?.region.id;
        self.term_in(self.leader().await?, region_id)
    }

    fn term_in(&self, index: usize, region_id: u64) -> Result<u64> {
        self.store(index).metric_sum(&format!("tinykv_raft_term{{region=\"{region_id}\"}}"))
    }

    /// Opens a connection to the store at `index`, for requests without retries.
    pub async fn connect_directly(&self, index: usize) -> Result<DirectClient> {
        let region = Pd::connect(&self.scheduler_address()).await?.region_at(b"").await?.region;
        DirectClient::connect(&self.store(index).addr.to_string(), &region, index as u64 + 1).await
    }

    /// Opens a connection to the store that leads the first region, for requests without retries.
    pub async fn direct_to_leader(&self) -> Result<DirectClient> {
        self.connect_directly(self.leader().await?).await
    }

    /// Waits until all stores have reached the leader's current applied index. The cluster must be otherwise
    /// idle.
    pub async fn wait_until_caught_up(&self) -> Result<()> {
        self.progress.step("waiting until all stores have caught up");
        let target_index = self.store(self.leader().await?).applied_index_sum()?;
        let started_at = Instant::now();
        let is_behind = |index: usize| {
            self.store(index).applied_index_sum().map_or(true, |applied| applied < target_index)
        };
        while (0..STORES).any(is_behind) {
            if started_at.elapsed() > TIMEOUT {
                bail!(
                    "a store has not applied log entry {target_index}, the leader's applied index, within \
                     {TIMEOUT:?}"
                );
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Starts measuring the memory growth of all stores.
    pub fn track_memory_growth(&self) -> Result<Vec<MemoryGrowth>> {
        (0..STORES).map(|index| MemoryGrowth::start(self.pid(index)?)).collect()
    }
}

/// Returns the largest memory growth of any store, in MB.
pub fn max_growth_mb(growth: &[MemoryGrowth]) -> Result<f64> {
    let bytes = growth.iter().map(MemoryGrowth::bytes).collect::<Result<Vec<_>>>()?;
    Ok(megabytes(bytes.into_iter().max().unwrap_or(0)))
}

/// Mounts a disk of `mib` MiB at `path`. If that fails, records `requirement` as skipped and returns
/// `None`, except in CI, where the failure is an error.
pub fn mount_or_skip(path: &Path, mib: u64, rows: &mut Rows, requirement: &str) -> Result<Option<SmallDisk>> {
    match SmallDisk::mount(path, mib) {
        Err(error) if launcher::is_ci() => Err(error),
        mounted => Ok(mounted.map_err(|error| rows.skip(requirement, format!("{error:#}"))).ok()),
    }
}

/// Sleeps for `time`, and shows `reason` and the duration in the progress display.
pub async fn pause(progress: &Progress, reason: &str, time: Duration) {
    progress.step(format!("{reason}, {} s", time.as_secs_f64().round()));
    tokio::time::sleep(time).await;
}
