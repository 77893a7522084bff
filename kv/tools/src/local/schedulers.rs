//! The schedulers of a local cluster: either one that keeps its state in a directory, or three that share an
//! etcd.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use launcher::{Etcd, Process, free_addresses};

use super::programs::Scheduler;

/// The number of schedulers in a cluster that uses etcd.
const SCHEDULERS_WITH_ETCD: usize = 3;

/// The scheduler processes of a local cluster. Dropping this value kills them.
pub(super) struct Schedulers {
    addresses: Vec<SocketAddr>,
    pub(super) processes: Vec<Option<Process>>,
    _etcd: Option<Etcd>,
}

impl Schedulers {
    /// Starts the scheduler processes of a local cluster, and waits until they accept connections.
    /// `scheduler` says whether to start one, three with etcd, or none because one is already running.
    /// `replicas` is the number of replicas per region.
    pub(super) fn start(scheduler: &Scheduler, dir: &Path, replicas: usize) -> Result<Schedulers> {
        let (program, count) = match scheduler {
            Scheduler::At(address) => {
                return Ok(Schedulers { addresses: vec![*address], processes: Vec::new(), _etcd: None });
            }
            Scheduler::Program(program) => (program, 1),
            Scheduler::Elected(program) => (program, SCHEDULERS_WITH_ETCD),
        };
        let addresses = free_addresses(count)?;
        let etcd = (count > 1).then(|| Etcd::start(dir)).transpose()?;
        let mut processes = Vec::new();
        for (index, address) in addresses.iter().enumerate() {
            let mut command = command(program, dir, *address, replicas, etcd.as_ref());
            let mut process = Process::spawn(&mut command, &log_path(dir, index))?;
            process.wait_for_port(*address)?;
            processes.push(Some(process));
        }
        Ok(Schedulers { addresses, processes, _etcd: etcd })
    }

    /// Takes ownership of the running `process` of a cluster's only scheduler, which listens on `address`.
    pub(super) fn single(address: SocketAddr, process: Process) -> Schedulers {
        Schedulers { addresses: vec![address], processes: vec![Some(process)], _etcd: None }
    }

    /// Returns the schedulers' addresses as a comma-separated list, for `--scheduler`.
    pub(super) fn addresses(&self) -> String {
        self.addresses.iter().map(SocketAddr::to_string).collect::<Vec<String>>().join(",")
    }

    /// Kills the scheduler at `address` with SIGKILL.
    pub(super) fn kill(&mut self, address: &str) -> Result<()> {
        let index = self.addresses.iter().position(|known| known.to_string() == address);
        let process = index.and_then(|index| self.processes.get_mut(index)?.take());
        process.map(drop).with_context(|| format!("this cluster has no scheduler at {address}"))
    }
}

/// Returns the command that starts a scheduler, with its state in `etcd` or else in `dir`.
pub(super) fn command(
    program: &Path,
    dir: &Path,
    address: SocketAddr,
    replicas: usize,
    etcd: Option<&Etcd>,
) -> Command {
    let mut command = Command::new(program);
    command.arg("--addr").arg(address.to_string()).arg("--replicas").arg(replicas.to_string());
    match etcd {
        Some(etcd) => command.arg("--etcd").arg(&etcd.url),
        None => command.arg("--path").arg(dir.join("scheduler")),
    };
    command
}

/// Returns the log file of the scheduler with this index.
pub(super) fn log_path(dir: &Path, index: usize) -> PathBuf {
    dir.join(format!("scheduler{}.log", index + 1))
}
