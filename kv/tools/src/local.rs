//! A cluster of processes on this machine, to be looked at and to be killed: for the demo, the playground and tests.

mod schedulers;
mod supervised;

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::fs::{Access, access};
use rustix::process::{Pid, Signal};

pub use schedulers::Etcd;
use schedulers::Schedulers;
pub(crate) use supervised::Exit;

/// Longest wait for a process to serve.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// Longest wait for a process that was told to end.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// Wait between looks at a process that starts or ends.
const LOOK_AGAIN: Duration = Duration::from_millis(10);
/// Longest wait for a page.
const PAGE_TIMEOUT: Duration = Duration::from_secs(1);

/// Where the programs are.
#[derive(Clone, Debug)]
pub struct Programs {
    /// `tinykv-server`.
    pub store: PathBuf,
    /// The scheduler.
    pub scheduler: Scheduler,
}

/// The scheduler of a cluster.
#[derive(Clone, Debug)]
pub enum Scheduler {
    /// To be started from this program: `tinyscheduler-server`.
    Program(PathBuf),
    /// Three of that program, which elect one by an etcd. That is started, too.
    Elected(PathBuf),
    /// It runs already, and waits for as many stores as will be started.
    At(SocketAddr),
}

impl Programs {
    /// Those that lie beside the running program.
    ///
    /// # Errors
    /// Programs that have not been built.
    pub fn beside() -> Result<Programs> {
        let own = std::env::current_exe()?;
        let dir = own.parent().context("a program lies in a directory")?;
        let (store, scheduler) = (dir.join("tinykv-server"), dir.join("tinyscheduler-server"));
        for program in [&store, &scheduler] {
            if !program.is_file() {
                bail!(
                    "{} is missing: cargo build -p tinykv-server -p tinyscheduler-server",
                    program.display()
                );
            }
        }
        Ok(Programs { store, scheduler: Scheduler::Program(scheduler) })
    }

    /// Finds each server beside the running program, or else on the `PATH`.
    ///
    /// # Errors
    /// A server is in neither place.
    pub fn find() -> Result<Programs> {
        let own = std::env::current_exe()?;
        let path = std::env::var_os("PATH").unwrap_or_default();
        let find = |name: &str| {
            let on_path = std::env::split_paths(&path).map(|dir| dir.join(name));
            let mut candidates = std::iter::once(own.with_file_name(name)).chain(on_path);
            let is_program = |file: &PathBuf| file.is_file() && access(file, Access::EXEC_OK).is_ok();
            candidates.find(is_program).with_context(|| {
                format!(
                    "cannot find {name} beside {} or on the PATH: install it, or run `make playground` in \
                     a checkout",
                    own.display()
                )
            })
        };
        Ok(Programs {
            store: find("tinykv-server")?,
            scheduler: Scheduler::Program(find("tinyscheduler-server")?),
        })
    }
}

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

/// A store of such a cluster.
pub struct LocalStore {
    /// Its number, from 1. That is also its id if the cluster has started with it: stores are started one after the other.
    pub number: usize,
    /// Where it listens.
    pub addr: SocketAddr,
    /// Where its status page is.
    pub status_addr: SocketAddr,
    /// Its directory.
    pub path: PathBuf,
    process: Option<Process>,
}

/// A process that is killed when this is dropped.
struct Process(Child);

impl Process {
    /// SIGKILL, and waits until it is gone.
    fn kill(mut self) -> Result<()> {
        self.0.kill()?;
        self.0.wait()?;
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Errors mean that it has ended by itself.
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

impl LocalCluster {
    /// Starts a scheduler and `count` stores in `dir`, on free ports, each store with `flags` besides. Returns when all serve.
    ///
    /// # Errors
    /// A program that cannot be started, or does not serve.
    pub fn start(programs: Programs, dir: &Path, count: usize, flags: &[&str]) -> Result<LocalCluster> {
        let ports = free_ports(2 * count)?;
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
        let (place, ports) = (self.stores.len(), free_ports(2)?);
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
        let store = &mut self.stores[place];
        let process = store.process.take();
        process.with_context(|| format!("store {} does not run", store.number))?.kill()
    }

    /// Asks the store at `place` to end (SIGTERM), and returns how it ended.
    ///
    /// # Errors
    /// One that does not run, or does not end within half a minute.
    pub fn stop_store(&mut self, place: usize) -> Result<ExitStatus> {
        let pid = self.stores[place].pid().and_then(|pid| Pid::from_raw(pid as i32));
        let pid = pid.with_context(|| format!("store {} does not run", place + 1))?;
        rustix::process::kill_process(pid, Signal::TERM)?;
        let asked = Instant::now();
        loop {
            if let Some(status) = self.end_of_store(place)? {
                return Ok(status);
            }
            if asked.elapsed() > STOP_TIMEOUT {
                bail!("store {} was told to end, and runs still", place + 1);
            }
            std::thread::sleep(LOOK_AGAIN);
        }
    }

    /// How the store at `place` ended, if it was started and has ended by itself.
    ///
    /// # Errors
    /// The operating system's.
    pub fn end_of_store(&mut self, place: usize) -> Result<Option<ExitStatus>> {
        let process = self.stores[place].process.as_mut();
        Ok(process.map(|process| process.0.try_wait()).transpose()?.flatten())
    }

    fn spawn_store(&mut self, place: usize) -> Result<()> {
        let process = spawn(&self.dir, self.store_command(place), &format!("store{}", place + 1))?;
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
        let started = Instant::now();
        let log = log(&self.dir, &format!("store{}", self.stores[place].number));
        let store = &mut self.stores[place];
        while !page(store.status_addr, "/healthz").is_ok_and(|health| is_enough(&health)) {
            let process = store.process.as_mut().context("it was started")?;
            if let Some(status) = process.0.try_wait()? {
                bail!(
                    "store {} ended with {status}:\n{}",
                    store.number,
                    fs::read_to_string(&log).unwrap_or_default()
                );
            }
            if started.elapsed() > START_TIMEOUT {
                bail!("store {} does not serve; its log is {}", store.number, log.display());
            }
            std::thread::sleep(LOOK_AGAIN);
        }
        Ok(())
    }
}

/// Starts a process with a log of its own.
fn spawn(dir: &Path, mut command: Command, name: &str) -> Result<Process> {
    command.stdin(Stdio::null());
    spawn_logged(dir, command, name)
}

/// Like [`spawn`], but keeps the standard input that `command` has.
fn spawn_logged(dir: &Path, mut command: Command, name: &str) -> Result<Process> {
    let log = File::options().create(true).append(true).open(log(dir, name))?;
    command.stdout(log.try_clone()?).stderr(log);
    let child = command.spawn().with_context(|| format!("cannot start {:?}", command.get_program()))?;
    Ok(Process(child))
}

fn log(dir: &Path, name: &str) -> PathBuf {
    dir.join(format!("{name}.log"))
}

impl LocalStore {
    fn new(dir: &Path, place: usize, ports: &[SocketAddr]) -> LocalStore {
        let number = place + 1;
        let path = dir.join(format!("store{number}"));
        LocalStore { number, addr: ports[0], status_addr: ports[1], path, process: None }
    }

    /// Its process, unless it was killed.
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(|process| process.0.id())
    }

    /// Entries that its regions have applied, all together.
    ///
    /// # Errors
    /// A store that does not answer, or has no region yet.
    pub fn applied(&self) -> Result<u64> {
        self.figure("tinykv_raft_applied")
    }

    /// What its metrics say of `name`, all regions together.
    ///
    /// # Errors
    /// A store that does not answer, or says nothing of that.
    pub fn figure(&self, name: &str) -> Result<u64> {
        let text = page(self.status_addr, "/metrics")?;
        let after = text.lines().filter_map(|line| line.strip_prefix(name));
        let lines = after.filter(|rest| rest.starts_with(['{', ' ']));
        let values: Vec<u64> = lines.filter_map(|line| line.rsplit(' ').next()?.parse().ok()).collect();
        if values.is_empty() {
            bail!("store {} has no {name}", self.number);
        }
        Ok(values.iter().sum())
    }
}

fn is_serving(health: &str) -> bool {
    health.trim_end() == runtime::program::SERVING
}

/// Ports that were free a moment ago, all different.
fn free_ports(count: usize) -> Result<Vec<SocketAddr>> {
    let listeners: Vec<TcpListener> =
        (0..count).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<_, _>>()?;
    Ok(listeners.iter().map(TcpListener::local_addr).collect::<Result<_, _>>()?)
}

/// A page of a status address.
fn page(addr: SocketAddr, path: &str) -> Result<String> {
    let mut socket = TcpStream::connect_timeout(&addr, PAGE_TIMEOUT)?;
    socket.set_read_timeout(Some(PAGE_TIMEOUT))?;
    write!(socket, "GET {path} HTTP/1.1\r\nhost: {addr}\r\nconnection: close\r\n\r\n")?;
    let mut answer = String::new();
    socket.read_to_string(&mut answer)?;
    let (_, body) = answer.split_once("\r\n\r\n").context("it speaks no HTTP")?;
    Ok(body.to_owned())
}
