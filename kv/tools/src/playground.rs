//! `tinykv-ctl playground`: a persistent cluster on this machine that runs until it is interrupted.

mod args;
mod directory;
mod ports;
mod supervisor;

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use progress::note;
use proto::metapb::Store;
use runtime::program::print_line;
use serde_json::json;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::local::{LocalCluster, LocalStore, Programs};
pub use args::Args;
use directory::Directory;
use ports::Ports;

/// The number of replicas per region in a new playground cluster. With fewer stores, it has one replica per
/// store.
const REPLICAS: usize = 3;
/// How long a starting playground waits for its ports to become free, if the previous playground was killed.
/// The servers of that playground may still be shutting down.
const ORPHAN_EXIT_TIMEOUT: Duration = Duration::from_secs(15);

/// Runs a playground, which is a local cluster for experiments, until SIGINT, SIGTERM or SIGHUP.
///
/// `ctl_scheduler` is the scheduler address that `tinykv-ctl` connects to by default. It is used only for the
/// instructions that are printed at startup.
///
/// # Errors
/// The flags, the directory or a port cannot be used, or a server that the cluster needs has exited.
pub async fn run(args: Args, ctl_scheduler: &str, is_json: bool) -> Result<()> {
    let programs = Programs::find()?;
    let flags = args.config.as_deref().map(|file| check_config(&programs, file)).transpose()?;
    let directory = Directory::lock(&args.dir.clone().map_or_else(Directory::default_path, Ok)?)?;
    let previous_ports = directory.load()?;
    let ports = free_ports(&Ports::plan(&args, previous_ports.as_ref())?, directory.was_killed)?;
    directory.save(&ports)?;
    if previous_ports.is_none() {
        note(&format!("Creating a new, empty cluster in {}.", directory.path.display()));
    }

    let mut signals = Signals::new()?;
    let stores = ports.store_addrs();
    let (addrs, replicas) = ((ports.scheduler_addr(), &stores[..]), stores.len().min(REPLICAS));
    let mut cluster =
        LocalCluster::supervise(programs, &directory.path, addrs, replicas, flags.unwrap_or_default())?;
    let serve = async {
        let registered = supervisor::start(&mut cluster).await?;
        match is_json {
            true => print_line(&summary_json(&cluster, &registered, &directory.path)),
            false => print_line(&summary(&cluster, &registered, &directory.path, ctl_scheduler)),
        }
        supervisor::watch(&mut cluster).await
    };
    let served = tokio::select! {
        failed = serve => failed,
        () = signals.next() => Ok(()),
    };
    note("Stopping the servers. Press Ctrl-C again to kill them.");
    let stopped = tokio::select! {
        stopped = supervisor::stop(&mut cluster) => stopped,
        _ = signals.interrupt.recv() => bail!("the servers were killed; acknowledged writes are safe"),
    };
    served.and(stopped)?;
    note(&format!("Stopped. The data stays in {}.", directory.path.display()));
    Ok(())
}

/// Runs `tinykv-server` to validate the configuration `file`, and prints its warnings. Returns the flags that
/// pass the file to a store. The check uses placeholder paths and addresses, and opens none of them.
fn check_config(programs: &Programs, file: &Path) -> Result<Vec<String>> {
    let flags =
        vec!["--config".to_owned(), file.to_str().context("the --config path is not UTF-8")?.to_owned()];
    let mut check = Command::new(&programs.store);
    check.args(&flags).args(["--print-config", "--path", "store", "--scheduler", "127.0.0.1:1"]);
    check.args(["--addr", "127.0.0.1:2", "--advertise-addr", "127.0.0.1:2", "--status-addr", ""]);
    let output = check.output().with_context(|| format!("cannot start {}", programs.store.display()))?;
    let messages = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}", messages.trim_start_matches("tinykv-server: ").trim_end());
    ensure!(
        !String::from_utf8_lossy(&output.stdout).lines().any(|line| line == "standalone = true"),
        "{} sets standalone = true, but the stores of a playground form a cluster: remove that line",
        file.display()
    );
    messages.lines().for_each(note);
    Ok(flags)
}

/// Checks that the `planned` ports are free, and picks free ones for those that are still 0. If the previous
/// playground cluster `was_killed`, retries for a while, because its servers may still be exiting.
fn free_ports(planned: &Ports, was_killed: bool) -> Result<Ports> {
    let timeout = if was_killed { ORPHAN_EXIT_TIMEOUT } else { Duration::ZERO };
    launcher::retry(timeout, Duration::from_millis(100), || planned.clone().resolve())
}

/// The signals that stop a playground.
struct Signals {
    interrupt: Signal,
    terminate: Signal,
    /// The handler for SIGHUP. It is `None` under `nohup`, so that the signal stays ignored.
    hangup: Option<Signal>,
}

impl Signals {
    fn new() -> Result<Signals> {
        Ok(Signals {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: (!ignores_hangup()).then(|| signal(SignalKind::hangup())).transpose()?,
        })
    }

    async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            Some(()) = async { self.hangup.as_mut()?.recv().await } => {}
        }
    }
}

/// Returns whether this process was started with SIGHUP ignored. It reads `/proc`, which avoids unsafe code,
/// so the result is always `false` on systems other than Linux.
fn ignores_hangup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).is_some_and(|mask| mask & 1 == 1)
}

/// Returns the id of `store`, by looking up its address in `registered`, the scheduler's list of stores.
fn store_id(store: &LocalStore, registered: &[Store]) -> Option<u64> {
    registered
        .iter()
        .find(|registered| registered.address == store.addr.to_string())
        .map(|registered| registered.id)
}

fn summary(cluster: &LocalCluster, registered: &[Store], dir: &Path, ctl_scheduler: &str) -> String {
    let row = |name: &str, id: &str, addr: &str, page: &str, pid: &str| {
        format!("  {name:<10} {id:<4} {addr:<16} {page:<24} {pid}\n")
    };
    let pid = |pid: Option<u32>| pid.map_or("exited".to_owned(), |pid| pid.to_string());
    let scheduler = &cluster.scheduler;
    let mut table = row("server", "id", "address", "status page", "process");
    table += &row("scheduler", "", scheduler, &format!("http://{scheduler}/"), &pid(cluster.scheduler_pid()));
    for store in cluster.stores() {
        let id = store_id(store, registered).map(|id| id.to_string()).unwrap_or_default();
        let (name, page) = (format!("store{}", store.number), format!("http://{}/", store.status_addr));
        table += &row(&name, &id, &store.addr.to_string(), &page, &pid(store.pid()));
    }
    // The name under which this program was started also works when it is not on the PATH.
    let mut ctl = std::env::args_os().next().unwrap_or_default().to_string_lossy().into_owned();
    if ctl.contains(' ') {
        ctl = format!("'{ctl}'");
    }
    if scheduler != ctl_scheduler {
        ctl += &format!(" --scheduler {scheduler}");
    }
    let dir = dir.display();
    format!(
        "The playground is ready.\n\n{table}\n  data: {dir}\n  logs: {dir}/*.log\n\n\
         Try this in another terminal:\n\n  {ctl} put hello world\n  {ctl} get hello\n\n\
         Ctrl-C stops the cluster and keeps its data."
    )
}

fn summary_json(cluster: &LocalCluster, registered: &[Store], dir: &Path) -> String {
    let stores = cluster.stores().iter().enumerate().map(|(index, store)| {
        json!({
            "id": store_id(store, registered), "address": store.addr, "status_address": store.status_addr,
            "pid": store.pid(), "log": cluster.log_path(Some(index)).to_string_lossy(),
        })
    });
    let scheduler = json!({
        "address": cluster.scheduler, "pid": cluster.scheduler_pid(), "log": cluster.log_path(None).to_string_lossy(),
    });
    json!({ "dir": dir.to_string_lossy(), "scheduler": scheduler, "stores": stores.collect::<Vec<_>>() })
        .to_string()
}
