//! The scheduler of a local cluster: one with a directory, or three on an etcd.

use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, bail};

use super::{LOOK_AGAIN, Process, START_TIMEOUT, Scheduler, free_ports, log, spawn};

/// Schedulers that share an etcd.
const ELECTED: usize = 3;

/// All of them. Dropping it kills them.
pub(super) struct Schedulers {
    addresses: Vec<SocketAddr>,
    pub(super) processes: Vec<Option<Process>>,
    _etcd: Option<Etcd>,
}

impl Schedulers {
    /// Starts what `scheduler` names, for regions of so many replicas. Returns when all listen.
    pub(super) fn start(scheduler: &Scheduler, dir: &Path, replicas: usize) -> Result<Schedulers> {
        let (program, count) = match scheduler {
            Scheduler::At(address) => {
                return Ok(Schedulers { addresses: vec![*address], processes: Vec::new(), _etcd: None });
            }
            Scheduler::Program(program) => (program, 1),
            Scheduler::Elected(program) => (program, ELECTED),
        };
        let addresses = free_ports(count)?;
        let etcd = (count > 1).then(|| Etcd::start(dir)).transpose()?;
        let mut processes = Vec::new();
        for (place, address) in addresses.iter().enumerate() {
            let command = command(program, dir, *address, replicas, etcd.as_ref());
            let name = format!("scheduler{}", place + 1);
            processes.push(Some(spawn(dir, command, &name)?));
            let started = Instant::now();
            while TcpStream::connect(address).is_err() {
                if started.elapsed() > START_TIMEOUT {
                    bail!("the scheduler does not listen; its log is {}", log(dir, &name).display());
                }
                std::thread::sleep(LOOK_AGAIN);
            }
        }
        Ok(Schedulers { addresses, processes, _etcd: etcd })
    }

    /// Takes over one scheduler that is already running.
    pub(super) fn single(address: SocketAddr, process: Process) -> Schedulers {
        Schedulers { addresses: vec![address], processes: vec![Some(process)], _etcd: None }
    }

    /// Where they are, as `--scheduler` wants it.
    pub(super) fn addresses(&self) -> String {
        self.addresses.iter().map(SocketAddr::to_string).collect::<Vec<String>>().join(",")
    }

    /// Kills the one at `address` with SIGKILL.
    pub(super) fn kill(&mut self, address: &str) -> Result<()> {
        let place = self.addresses.iter().position(|own| own.to_string() == address);
        let process = place.and_then(|place| self.processes.get_mut(place)?.take());
        process.with_context(|| format!("no scheduler of ours runs at {address}"))?.kill()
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

/// An etcd with one member. Dropping it kills it.
pub struct Etcd {
    /// Where it answers.
    pub url: String,
    _process: Process,
}

impl Etcd {
    /// Starts it, with its data in `dir`.
    ///
    /// # Errors
    /// There is no such program.
    pub fn start(dir: &Path) -> Result<Etcd> {
        let urls = free_ports(2)?.into_iter().map(|port| format!("http://{port}")).collect::<Vec<String>>();
        let (clients, peers) = (&urls[0], &urls[1]);
        let mut command = Command::new("etcd");
        command.arg("--data-dir").arg(dir.join("etcd"));
        command.args(["--listen-client-urls", clients, "--advertise-client-urls", clients]);
        command.args(["--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers]);
        command.args(["--initial-cluster", &format!("default={peers}"), "--logger", "zap"]);
        let process = spawn(dir, command, "etcd");
        let process = process.context("several schedulers need etcd: install Debian's etcd-server")?;
        Ok(Etcd { url: clients.clone(), _process: process })
    }
}
