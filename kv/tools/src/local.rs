//! A cluster of processes on this machine, to be looked at and to be killed: for the demo, the playground and tests.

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

#[doc(hidden)]
pub use launcher::Etcd;
pub use programs::{Programs, Scheduler};
use schedulers::Schedulers;
pub use store::LocalStore;
pub(crate) use supervised::Exit;

/// A scheduler and stores. Dropping it kills all of them.
pub struct LocalCluster {
    programs: Programs,
    dir: PathBuf,
    /// Address of the scheduler; of several, with commas between.
    pub scheduler: String,
    schedulers: Schedulers,
    stores: Vec<LocalStore>,
    flags: Vec<String>,
}

impl LocalCluster {
    /// Starts a scheduler and `count` stores in `dir`, on free ports, each store with `flags` besides. Returns when all serve.
    ///
    /// # Errors
    /// A program that cannot be started, or does not serve.
    pub fn start(programs: Programs, dir: &Path, count: usize, flags: &[&str]) -> Result<LocalCluster> {
        let ports = free_addresses(2 * count)?;
        let stores = ports.chunks(2).enumerate().map(|(place, ports)| LocalStore::new(dir, place, ports));
        let schedulers = Schedulers::start(&programs.scheduler, dir, count)?;
        let mut cluster = LocalCluster {
            programs,
            dir: dir.to_owned(),
            scheduler: schedulers.addresses(),
            schedulers,
            stores: stores.collect(),
            flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
        };
        for place in 0..count {
            cluster.spawn_store(place)?;
            // Registered, and waiting for as many as the first region needs.
            let waiting = format!("{} of ", place + 1);
            cluster.wait_for_health(place, |health| health.contains(&waiting) || is_serving(health))?;
        }
        for place in 0..count {
            cluster.wait_for_health(place, is_serving)?;
        }
        Ok(cluster)
    }

    /// Its stores.
    pub fn stores(&self) -> &[LocalStore] {
        &self.stores
    }

    /// Place of the store that listens there.
    pub fn place_of(&self, addr: &str) -> Option<usize> {
        self.stores.iter().position(|store| store.addr.to_string() == addr)
    }

    /// Kills the scheduler at `address` with SIGKILL.
    ///
    /// # Errors
    /// One that does not run, or is none of ours.
    pub fn kill_scheduler(&mut self, address: &str) -> Result<()> {
        self.schedulers.kill(address)
    }

    /// One more store joins. Returns its place.
    ///
    /// # Errors
    /// A program that cannot be started, or does not serve.
    pub fn add_store(&mut self) -> Result<usize> {
        let (place, ports) = (self.stores.len(), free_addresses(2)?);
        self.stores.push(LocalStore::new(&self.dir, place, &ports));
        self.start_store(place)?;
        Ok(place)
    }

    /// Starts the store at `place`, and returns how long it took until it served.
    ///
    /// # Errors
    /// A store that does not serve within half a minute.
    pub fn start_store(&mut self, place: usize) -> Result<Duration> {
        let started = Instant::now();
        self.spawn_store(place)?;
        self.wait_for_health(place, is_serving)?;
        Ok(started.elapsed())
    }

    /// Kills the store at `place` with SIGKILL.
    ///
    /// # Errors
    /// One that does not run.
    pub fn kill_store(&mut self, place: usize) -> Result<()> {
        self.take_process(place).map(drop)
    }

    /// Asks the store at `place` to end (SIGTERM), and returns how it ended.
    ///
    /// # Errors
    /// One that does not run, or does not end within half a minute.
    pub fn stop_store(&mut self, place: usize) -> Result<ExitStatus> {
        let process = self.stores[place].process.as_mut();
        process.with_context(|| format!("store {} does not run", place + 1))?.terminate()
    }

    /// How the store at `place` ended, if it was started and has ended by itself.
    ///
    /// # Errors
    /// The operating system's.
    pub fn end_of_store(&mut self, place: usize) -> Result<Option<ExitStatus>> {
        let process = self.stores[place].process.as_mut();
        Ok(process.map(|process| process.child.try_wait()).transpose()?.flatten())
    }

    fn spawn_store(&mut self, place: usize) -> Result<()> {
        let process = Process::spawn(&mut self.store_command(place), &self.log_of(Some(place)))?;
        self.stores[place].process = Some(process);
        Ok(())
    }

    fn store_command(&self, place: usize) -> Command {
        let store = &self.stores[place];
        let mut command = Command::new(&self.programs.store);
        command.arg("--addr").arg(store.addr.to_string());
        command.arg("--status-addr").arg(store.status_addr.to_string());
        command.arg("--path").arg(&store.path);
        command.arg("--scheduler").arg(&self.scheduler);
        command.args(&self.flags);
        command
    }

    fn wait_for_health(&mut self, place: usize, is_enough: impl Fn(&str) -> bool) -> Result<()> {
        let mut process = self.take_process(place)?;
        let store = &mut self.stores[place];
        let health =
            process.wait_for("the store to serve", |_| store.health().filter(|text| is_enough(text)));
        store.process = Some(process);
        health.map(drop)
    }

    fn take_process(&mut self, place: usize) -> Result<Process> {
        self.stores[place].process.take().with_context(|| format!("store {} does not run", place + 1))
    }
}

fn is_serving(health: &str) -> bool {
    health == SERVING
}
