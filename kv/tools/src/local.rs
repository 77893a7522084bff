//! A cluster of processes on this machine, which the demo, the playground and tests can inspect and kill.

mod programs;
mod schedulers;
mod store;
mod supervised;

use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use launcher::{Process, free_addresses};
use runtime::program::SERVING;

pub use programs::{Programs, Scheduler};
use schedulers::Schedulers;
pub use store::{LocalStore, http_get};
pub(crate) use supervised::Exit;

/// A scheduler and stores. Dropping it kills all of them.
pub struct LocalCluster {
    programs: Programs,
    dir: PathBuf,
    /// The scheduler's address, or a comma-separated list if there are several.
    pub scheduler: String,
    schedulers: Schedulers,
    stores: Vec<LocalStore>,
    flags: Vec<String>,
}

impl LocalCluster {
    /// Starts a scheduler and `count` stores in `dir` on free ports, and passes `flags` to each store.
    /// Returns when all stores serve requests.
    ///
    /// # Errors
    /// A program cannot be started, or does not begin to serve in time.
    pub fn start(programs: Programs, dir: &Path, count: usize, flags: &[&str]) -> Result<LocalCluster> {
        let ports = free_addresses(2 * count)?;
        let stores = ports.chunks(2).enumerate().map(|(index, ports)| LocalStore::new(dir, index, ports));
        let schedulers = Schedulers::start(&programs.scheduler, dir, count)?;
        let mut cluster = LocalCluster {
            programs,
            dir: dir.to_owned(),
            scheduler: schedulers.addresses(),
            schedulers,
            stores: stores.collect(),
            flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
        };
        for index in 0..count {
            cluster.spawn_store(index)?;
            // The store has registered once it reports that it is waiting for the first region's other
            // stores.
            let waiting = format!("{} of ", index + 1);
            cluster.wait_for_health(index, |health| health.contains(&waiting) || is_serving(health))?;
        }
        for index in 0..count {
            cluster.wait_for_health(index, is_serving)?;
        }
        Ok(cluster)
    }

    /// Returns the cluster's stores. The other methods take an index into this slice.
    pub fn stores(&self) -> &[LocalStore] {
        &self.stores
    }

    /// Returns the index of the store that listens on `addr`.
    pub fn index_of(&self, addr: &str) -> Option<usize> {
        self.stores.iter().position(|store| store.addr.to_string() == addr)
    }

    /// Kills the scheduler at `address` with SIGKILL.
    ///
    /// # Errors
    /// No scheduler of this cluster is running at that address.
    pub fn kill_scheduler(&mut self, address: &str) -> Result<()> {
        self.schedulers.kill(address)
    }

    /// Starts an additional store, and returns its index.
    ///
    /// # Errors
    /// The store cannot be started, or does not begin to serve in time.
    pub fn add_store(&mut self) -> Result<usize> {
        let (index, ports) = (self.stores.len(), free_addresses(2)?);
        self.stores.push(LocalStore::new(&self.dir, index, &ports));
        self.start_store(index)?;
        Ok(index)
    }

    /// Starts the store with this index, and returns how long it took until it served.
    ///
    /// # Errors
    /// The store does not begin to serve in time.
    pub fn start_store(&mut self, index: usize) -> Result<Duration> {
        let started = Instant::now();
        self.spawn_store(index)?;
        self.wait_for_health(index, is_serving)?;
        Ok(started.elapsed())
    }

    /// Kills the store with this index with SIGKILL.
    ///
    /// # Errors
    /// The store is not running.
    pub fn kill_store(&mut self, index: usize) -> Result<()> {
        self.take_process(index).map(drop)
    }

    /// Sends SIGTERM to the store with this index, and returns its exit status.
    ///
    /// # Errors
    /// The store is not running, or does not exit in time.
    pub fn stop_store(&mut self, index: usize) -> Result<ExitStatus> {
        let process = self.stores[index].process.as_mut();
        process.with_context(|| format!("store {} is not running", index + 1))?.terminate()
    }

    /// Returns the exit status of the store with this index, if it was started and has exited by
    /// itself.
    ///
    /// # Errors
    /// The process's status cannot be queried.
    pub fn store_exit_status(&mut self, index: usize) -> Result<Option<ExitStatus>> {
        let process = self.stores[index].process.as_mut();
        Ok(process.map(|process| process.child.try_wait()).transpose()?.flatten())
    }

    fn spawn_store(&mut self, index: usize) -> Result<()> {
        let process = Process::spawn(&mut self.store_command(index), &self.log_path(Some(index)))?;
        self.stores[index].process = Some(process);
        Ok(())
    }

    fn store_command(&self, index: usize) -> Command {
        let store = &self.stores[index];
        let mut command = Command::new(&self.programs.store);
        command.arg("--addr").arg(store.addr.to_string());
        command.arg("--status-addr").arg(store.status_addr.to_string());
        command.arg("--path").arg(&store.path);
        command.arg("--scheduler").arg(&self.scheduler);
        command.args(&self.flags);
        command
    }

    fn wait_for_health(&mut self, index: usize, is_ready: impl Fn(&str) -> bool) -> Result<()> {
        let mut process = self.take_process(index)?;
        let store = &mut self.stores[index];
        let health = process.wait_for("the store to serve", |_| store.health().filter(|text| is_ready(text)));
        store.process = Some(process);
        health.map(drop)
    }

    fn take_process(&mut self, index: usize) -> Result<Process> {
        self.stores[index].process.take().with_context(|| format!("store {} is not running", index + 1))
    }
}

fn is_serving(health: &str) -> bool {
    health == SERVING
}
