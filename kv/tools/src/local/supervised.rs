//! Non-blocking control of a local cluster at fixed addresses, for a caller that supervises it.
//!
//! Each server runs in its own process group, so Ctrl-C in the terminal reaches only the supervisor, which
//! then stops the servers in order. The supervisor holds each server's standard input open. If the supervisor
//! is killed, the pipe closes and the server shuts down.

use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};

use anyhow::{Result, bail};
use runtime::program::STOP_ON_STDIN_EOF;
use rustix::process::{Pid, Signal};

use super::schedulers::{self, Schedulers};
use super::{LocalCluster, LocalStore, Process, Programs, Scheduler, log, page, spawn_logged};

/// The name of the only scheduler, which is also the name of its log.
const SCHEDULER: &str = "scheduler1";

/// A server process that has exited.
pub(crate) struct Exit {
    /// The index of the store, or `None` for the scheduler.
    pub(crate) place: Option<usize>,
    pub(crate) status: ExitStatus,
    pub(crate) log: PathBuf,
}

impl LocalCluster {
    /// Starts a scheduler at `scheduler`, and no store yet. `stores` has each store's address and status
    /// address. `replicas` applies only if `dir` holds no cluster.
    pub(crate) fn supervise(
        programs: Programs,
        dir: &Path,
        (scheduler, stores): (SocketAddr, &[[SocketAddr; 2]]),
        replicas: usize,
        flags: Vec<String>,
    ) -> Result<LocalCluster> {
        let Scheduler::Program(program) = &programs.scheduler else {
            bail!("a supervised cluster starts exactly one scheduler");
        };
        let process = spawn(dir, schedulers::command(program, dir, scheduler, replicas, None), SCHEDULER)?;
        let stores = stores.iter().enumerate().map(|(place, ports)| LocalStore::new(dir, place, ports));
        Ok(LocalCluster {
            programs,
            dir: dir.to_owned(),
            scheduler: scheduler.to_string(),
            schedulers: Schedulers::single(scheduler, process),
            stores: stores.collect(),
            flags,
        })
    }

    /// Starts the store at `place` without waiting for it.
    pub(crate) fn supervise_store(&mut self, place: usize) -> Result<()> {
        let mut command = self.store_command(place);
        // The flag overrides an advertised address in a configuration file that all stores share.
        command.arg("--advertise-addr").arg(self.stores[place].addr.to_string());
        self.stores[place].process = Some(spawn(&self.dir, command, &format!("store{}", place + 1))?);
        Ok(())
    }

    /// Returns the scheduler's process id while it runs.
    pub(crate) fn scheduler_pid(&self) -> Option<u32> {
        self.schedulers.processes.iter().flatten().map(|process| process.0.id()).next()
    }

    /// Returns the log file of the store at `place`, or of the scheduler for `None`.
    pub(crate) fn log_of(&self, place: Option<usize>) -> PathBuf {
        log(&self.dir, &place.map_or(SCHEDULER.to_owned(), |place| format!("store{}", place + 1)))
    }

    /// Returns the servers that have exited since the last call.
    pub(crate) fn take_exits(&mut self) -> Result<Vec<Exit>> {
        let schedulers = self.schedulers.processes.iter_mut().map(|process| (None, process));
        let stores = self.stores.iter_mut().map(|store| (Some(store.number - 1), &mut store.process));
        let mut exited = Vec::new();
        for (place, slot) in schedulers.chain(stores) {
            if let Some(status) = slot.as_mut().map(|process| process.0.try_wait()).transpose()?.flatten() {
                *slot = None;
                exited.push((place, status));
            }
        }
        Ok(exited
            .into_iter()
            .map(|(place, status)| Exit { place, status, log: self.log_of(place) })
            .collect())
    }

    /// Sends SIGTERM to all running stores.
    pub(crate) fn terminate_stores(&self) -> Result<()> {
        self.stores.iter().filter_map(|store| store.process.as_ref()).try_for_each(terminate)
    }

    /// Sends SIGTERM to the scheduler if it runs.
    pub(crate) fn terminate_scheduler(&self) -> Result<()> {
        self.schedulers.processes.iter().flatten().try_for_each(terminate)
    }
}

impl LocalStore {
    /// Returns the text of the store's `/healthz`, or `None` if the store does not respond.
    pub(crate) fn health(&self) -> Option<String> {
        page(self.status_addr, "/healthz").ok().map(|health| health.trim_end().to_owned())
    }
}

fn spawn(dir: &Path, mut command: Command, name: &str) -> Result<Process> {
    command.process_group(0).stdin(Stdio::piped()).env(STOP_ON_STDIN_EOF, "1");
    spawn_logged(dir, command, name)
}

fn terminate(process: &Process) -> Result<()> {
    Ok(rustix::process::kill_process(Pid::from_child(&process.0), Signal::TERM)?)
}
