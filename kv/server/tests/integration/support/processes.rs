//! Three stores as processes, with a scheduler in this process, operated through `tinykv-ctl`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use client::pd::{Pd, RegionInfo};
use scheduler_server::server as scheduler;
use tempfile::TempDir;
use tokio::task::block_in_place;
use tools::local::LocalCluster;

use super::killing::start_scheduler;
use super::wait::{TIMEOUT, client_options, ctl_timeout};

/// A cluster with one region. Stores are named by their ids, from 1.
pub struct Processes {
    /// The stores.
    pub cluster: LocalCluster,
    /// A client of the scheduler.
    pub pd: Pd,
    /// Id of the region.
    pub region_id: u64,
    _scheduler: scheduler::Running,
    dir: TempDir,
}

impl Processes {
    /// Starts a scheduler and three stores, and writes one test pair: `"key"` with the value `"right"`.
    /// `raftstore` is the text of the `[raftstore]` section of the stores' configuration. The scheduler moves
    /// no replicas.
    pub async fn start(raftstore: &str) -> Processes {
        let dir = tempfile::tempdir().unwrap();
        let placement = scheduler::placement::Options { is_manual: true, ..Default::default() };
        let scheduler = start_scheduler(dir.path(), placement).await;
        let config = write_config(dir.path(), raftstore);
        let flags = ["--config", config.to_str().unwrap()];
        let cluster = super::start_stores(scheduler.addr, dir.path(), 3, &flags);
        let mut client = client::Client::connect(&cluster.scheduler, client_options()).await.unwrap();
        let mut processes =
            Processes { cluster, pd: client.pd().clone(), region_id: 0, _scheduler: scheduler, dir };
        processes.ctl("put key right").unwrap();
        processes.region_id = processes.region().await.region.id;
        processes
    }

    /// Runs `tinykv-ctl` with the words of `args`. Returns its output, or its error message if it fails.
    pub fn ctl(&self, args: &str) -> Result<String, String> {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tinykv-ctl"));
        command.current_dir(self.dir.path());
        command
            .args(["--scheduler", &self.cluster.scheduler, "--timeout", &ctl_timeout()])
            .args(args.split(' '));
        let output = block_in_place(|| command.output()).unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
    }

    /// Returns the region as the scheduler knows it.
    pub async fn region(&mut self) -> RegionInfo {
        self.pd.region_at(b"key").await.unwrap()
    }

    /// Kills a store with SIGKILL.
    pub fn kill(&mut self, store_id: usize) {
        self.cluster.kill_store(store_id - 1).unwrap();
    }

    /// Starts a store that was killed.
    pub fn restart(&mut self, store_id: usize) {
        block_in_place(|| self.cluster.start_store(store_id - 1)).unwrap();
    }

    /// Restarts a store with `raftstore` as the text of the `[raftstore]` section of its configuration.
    pub fn reconfigure(&mut self, store_id: usize, raftstore: &str) {
        write_config(self.dir.path(), raftstore);
        self.kill(store_id);
        self.restart(store_id);
    }

    /// Returns the log of a store, over all of its starts.
    pub fn log(&self, store_id: usize) -> String {
        std::fs::read_to_string(self.dir.path().join(format!("store{store_id}.log"))).unwrap()
    }

    /// Waits until `condition` holds.
    pub fn until(&self, description: &str, condition: impl Fn(&Processes) -> bool) {
        let check = || condition(self).then_some(()).ok_or(());
        let result = block_in_place(|| launcher::retry(TIMEOUT, Duration::from_millis(50), check));
        let logs = || (1..=3).map(|id| self.log(id)).collect::<Vec<_>>().join("\n");
        assert!(result.is_ok(), "timed out waiting until {description}\n{}", logs());
    }
}

/// Writes the stores' configuration file into `dir`, and returns its path. `raftstore` is the TOML text for
/// the file's `[raftstore]` section.
fn write_config(dir: &Path, raftstore: &str) -> PathBuf {
    let path = dir.join("store.toml");
    std::fs::write(&path, format!("[server]\nreserve_bytes = 0\n[raftstore]\n{raftstore}\n")).unwrap();
    path
}
