//! Starts the servers of a playground in order, reports those that exit, and stops them gracefully.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use client::pd::Pd;
use progress::note;
use proto::metapb::Store;
use runtime::program::SERVING;
use rustix::process::Signal;

use crate::local::{Exit, LocalCluster, LocalStore};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The time after which a slow start prints what it is waiting for.
const SLOW_START: Duration = Duration::from_secs(5);
const START_TIMEOUT: Duration = Duration::from_secs(120);
const STOP_TIMEOUT: Duration = Duration::from_secs(60);
/// The number of lines from the end of a server's log that are printed when that server exits.
const LOG_LINES: usize = 10;
/// The number of bytes that are read from the end of a log to find its last [`LOG_LINES`] lines.
const LOG_TAIL_BYTES: u64 = 16 << 10;

/// Starts the stores and waits until they serve requests. Returns the stores that the scheduler knows.
///
/// It is not an error if a store with data from an earlier run exits, because that store may have been
/// decommissioned.
pub(super) async fn start(cluster: &mut LocalCluster) -> Result<Vec<Store>> {
    let mut wait = StartupWait { started_at: Instant::now(), has_reported: false, new_stores: Vec::new() };
    let mut pd = loop {
        match Pd::connect(&cluster.scheduler).await {
            Ok(pd) => break pd,
            Err(_) => wait.poll(cluster, "the scheduler").await?,
        }
    };
    for index in 0..cluster.stores().len() {
        let is_new = !runtime::disk::exists(&cluster.stores()[index].path)?;
        cluster.supervise_store(index)?;
        if is_new {
            // New stores register one at a time, so that the first stores get the ids 1, 2 and 3.
            wait.new_stores.push(index);
            let address = cluster.stores()[index].addr.to_string();
            while !pd.stores().await.is_ok_and(|stores| stores.iter().any(|store| store.address == address)) {
                wait.poll(cluster, &format!("store{} to register", index + 1)).await?;
            }
        }
    }
    loop {
        let unready = running_stores(cluster).find_map(|store| {
            let health = store.health().unwrap_or_else(|| "starting".to_owned());
            (health != SERVING).then(|| format!("store{} ({health})", store.number))
        });
        match unready {
            Some(store) => wait.poll(cluster, &store).await?,
            None => return Ok(pd.stores().await?),
        }
    }
}

/// The state of waiting for a cluster to start.
struct StartupWait {
    started_at: Instant,
    has_reported: bool,
    /// The indexes of the stores that start for the first time.
    new_stores: Vec<usize>,
}

impl StartupWait {
    /// Sleeps for one polling interval while the playground starts up. `description` describes the awaited
    /// event in messages. Fails if a required process has exited, or if the startup has timed out.
    async fn poll(&mut self, cluster: &mut LocalCluster, description: &str) -> Result<()> {
        tokio::time::sleep(POLL_INTERVAL).await;
        check_exits(cluster, &self.new_stores)?;
        if self.started_at.elapsed() > START_TIMEOUT {
            bail!(
                "timed out after {START_TIMEOUT:?} waiting for {description}: see the logs in the data \
                 directory"
            );
        }
        if self.started_at.elapsed() > SLOW_START && !std::mem::replace(&mut self.has_reported, true) {
            note(&format!("Still waiting for {description}."));
        }
        Ok(())
    }
}

/// Reports stores that exit. Returns an error when the scheduler or the last store has exited.
pub(super) async fn watch(cluster: &mut LocalCluster) -> Result<()> {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        check_exits(cluster, &[])?;
    }
}

/// Prints the servers that have exited. Returns an error if the scheduler or one of the `required` stores is
/// among them, or if no store is left running.
fn check_exits(cluster: &mut LocalCluster, required: &[usize]) -> Result<()> {
    let exits = cluster.take_exits()?;
    if exits.is_empty() {
        return Ok(());
    }
    exits.iter().for_each(|exit| note(&describe_exit(exit)));
    if let Some(exit) = exits.iter().find(|exit| exit.index.is_none_or(|index| required.contains(&index))) {
        bail!("the playground cannot run without {}", server_name(exit));
    }
    match running_stores(cluster).count() {
        0 => bail!("all stores have exited"),
        count => note(&format!(
            "{count} of {} stores still run. Restart the playground to start all of them again.",
            cluster.stores().len()
        )),
    }
    Ok(())
}

/// Stops the stores, and then the scheduler. Fails if a server does not exit cleanly.
pub(super) async fn stop(cluster: &mut LocalCluster) -> Result<()> {
    cluster.terminate_stores()?;
    let mut failed = reap(cluster, |cluster| running_stores(cluster).count() == 0).await?;
    cluster.terminate_scheduler()?;
    failed.extend(reap(cluster, |cluster| cluster.scheduler_pid().is_none()).await?);
    failed.iter().for_each(|exit| note(&describe_exit(exit)));
    match failed.first() {
        Some(exit) => bail!("{} did not shut down cleanly; acknowledged writes are safe", server_name(exit)),
        None => Ok(()),
    }
}

/// Waits for servers to exit until `is_done` returns true. Returns the servers that exited with an error
/// status.
async fn reap(cluster: &mut LocalCluster, is_done: fn(&LocalCluster) -> bool) -> Result<Vec<Exit>> {
    let (started_at, mut failed) = (Instant::now(), Vec::new());
    while !is_done(cluster) {
        if started_at.elapsed() > STOP_TIMEOUT {
            bail!("the servers did not stop within {STOP_TIMEOUT:?}, and are killed");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        // A server that is still starting has no signal handler, so SIGTERM ends it without an exit code.
        let is_error =
            |exit: &Exit| !exit.status.success() && exit.status.signal() != Some(Signal::TERM.as_raw());
        failed.extend(cluster.take_exits()?.into_iter().filter(is_error));
    }
    Ok(failed)
}

fn running_stores(cluster: &LocalCluster) -> impl Iterator<Item = &LocalStore> {
    cluster.stores().iter().filter(|store| store.pid().is_some())
}

fn server_name(exit: &Exit) -> String {
    exit.index.map_or("the scheduler".to_owned(), |index| format!("store{}", index + 1))
}

fn describe_exit(exit: &Exit) -> String {
    let tail = log_tail(&exit.log).unwrap_or_else(|error| format!("    (cannot be read: {error})"));
    format!(
        "{} has exited ({}). The end of its log, {}:\n{tail}",
        server_name(exit),
        exit.status,
        exit.log.display()
    )
}

/// Returns the last [`LOG_LINES`] lines of a log, indented.
fn log_tail(log: &Path) -> std::io::Result<String> {
    let (mut file, mut bytes) = (File::open(log)?, Vec::new());
    file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(LOG_TAIL_BYTES)))?;
    file.read_to_end(&mut bytes)?;
    let lines: Vec<String> =
        String::from_utf8_lossy(&bytes).lines().map(|line| format!("    {line}")).collect();
    Ok(lines[lines.len().saturating_sub(LOG_LINES)..].join("\n"))
}
