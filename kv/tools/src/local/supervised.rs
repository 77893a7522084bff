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
use launcher::{Process, Signal};
use runtime::program::STOP_ON_STDIN_EOF;

use super::schedulers::{self, Schedulers};
use super::{LocalCluster, LocalStore, Programs, Scheduler};

/// A server process that has exited.
pub(crate) struct Exit {
    /// The index of the store, or `None` for the scheduler.
    pub(crate) index: Option<usize>,
    pub(crate) status: ExitStatus,
    pub(crate) log: PathBuf,
}

impl LocalCluster {
    /// Creates a local cluster in `dir`, and starts only its scheduler, at the address `scheduler`. The
    /// caller starts the stores later.
    ///
    /// `stores` lists the address and the status address of each store, and `flags` is passed to each store.
    /// `replicas` is the number of replicas per region. It is ignored if `dir` already holds a cluster.
    pub(crate) fn supervise(
        programs: Programs,
        dir: &Path,
        (scheduler, stores): (SocketAddr, &[[SocketAddr; 2]]),
        replicas: usize,
        flags: Vec<String>,
    ) -> Result<LocalCluster> {
        let Scheduler::Program(program) = &programs.scheduler else {
            bail!(
                "cannot start the local cluster: this mode must start exactly one scheduler itself, and \
                 supports neither etcd nor a scheduler that is already running"
            );
        };
        let process = spawn(
            schedulers::command(program, dir, scheduler, replicas, None),
            &schedulers::log_path(dir, 0),
        )?;
        let stores = stores.iter().enumerate().map(|(index, ports)| LocalStore::new(dir, index, ports));
        Ok(LocalCluster {
            programs,
            dir: dir.to_owned(),
            scheduler: scheduler.to_string(),
            schedulers: Schedulers::single(scheduler, process),
            stores: stores.collect(),
            flags,
        })
    }

    /// Starts the store with this index, and does not wait until it serves.
    pub(crate) fn supervise_store(&mut self, index: usize) -> Result<()> {
        let mut command = self.store_command(index);
        // The flag overrides an advertised address in a configuration file that all stores share.
        command.arg("--advertise-addr").arg(self.stores[index].addr.to_string());
        self.stores[index].process = Some(spawn(command, &self.log_path(Some(index)))?);
        Ok(())
    }

    /// Returns the scheduler's process id while it runs.
    pub(crate) fn scheduler_pid(&self) -> Option<u32> {
        self.schedulers.processes.iter().flatten().map(Process::id).next()
    }

    /// Returns the log file of the store with this index, or of the scheduler if `index` is `None`.
    pub(crate) fn log_path(&self, index: Option<usize>) -> PathBuf {
        index.map_or(schedulers::log_path(&self.dir, 0), |index| {
            self.dir.join(format!("store{}.log", index + 1))
        })
    }

    /// Returns the servers that have exited since the last call.
    pub(crate) fn take_exits(&mut self) -> Result<Vec<Exit>> {
        let schedulers = self.schedulers.processes.iter_mut().map(|process| (None, process));
        let stores = self.stores.iter_mut().map(|store| (Some(store.number - 1), &mut store.process));
        let mut exited = Vec::new();
        for (index, slot) in schedulers.chain(stores) {
            if let Some(status) = slot.as_mut().map(|process| process.child.try_wait()).transpose()?.flatten()
            {
                *slot = None;
                exited.push((index, status));
            }
        }
        Ok(exited
            .into_iter()
            .map(|(index, status)| Exit { index, status, log: self.log_path(index) })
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

fn spawn(mut command: Command, log: &Path) -> Result<Process> {
    command.process_group(0).env(STOP_ON_STDIN_EOF, "1");
    Process::spawn_with(&mut command, log, |command| command.stdin(Stdio::piped()))
}

fn terminate(process: &Process) -> Result<()> {
    process.signal(Signal::TERM)
}
