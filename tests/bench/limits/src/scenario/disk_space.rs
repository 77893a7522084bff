//! Checks that deleting data frees disk space. 400 MB are deleted in each of four ways (point deletes, a
//! range delete, MVCC garbage collection, and moving regions away), and nothing is written afterwards.
//!
//! The store's directory must shrink to a quarter of its peak size within five minutes. Each deletion method
//! is tested on a separate cluster, which has one store with default settings. The scenario fills the four
//! clusters one after another. It then waits for all four directories to shrink at the same time.
//!
//! Finally, a store fills a small disk until it rejects writes. After every second key is deleted, it must
//! accept writes again, although it has much less free space than live data.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use client::{Client, Options};
use kv::client::Transaction;
use runtime::disk;
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tools::local::LocalCluster;
use tools::regions::Regions;

use crate::bench::{Bench, mount_or_skip};
use crate::direct::DirectClient;
use crate::figures::megabytes;
use crate::load;
use crate::logs::SaveLogsOnDrop;
use crate::table::Rows;

const KEYS: u64 = 4000;
const VALUE_BYTES: usize = 100_000;
const PREFIX: &str = "space/";
/// The number of keys in one transaction.
const TXN_KEYS: usize = 10;

/// The size of the disk that is filled, in MiB.
const SMALL_DISK_MIB: u64 = 1200;
/// The timeout of a write to the store whose small disk is being filled, including its retries.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// The time within which a store must free the disk space of deleted data.
const SHRINK_TIMEOUT: Duration = Duration::from_secs(300);
const PEAK_DIVISOR: u64 = 4;

/// The timeout of one operation, including its retries.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(120);
/// The interval between measurements of a directory.
const MEASURE_EVERY: Duration = Duration::from_millis(250);
/// How long a directory must keep its size before that size counts as final.
const STABLE_PERIOD: Duration = Duration::from_secs(30);
/// How long to wait for a store to learn of a new GC safe point.
const SAFE_POINT_DELAY: Duration = Duration::from_secs(12);

/// A way to delete data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DeleteMethod {
    PointDeletes,
    RangeDelete,
    GarbageCollection,
    RegionsMove,
}

impl DeleteMethod {
    fn name(self) -> &'static str {
        match self {
            DeleteMethod::PointDeletes => "point deletes",
            DeleteMethod::RangeDelete => "range delete, then kill -9",
            DeleteMethod::GarbageCollection => "MVCC garbage collection",
            DeleteMethod::RegionsMove => "regions move away",
        }
    }
}

/// A cluster on which one way of deleting data is tested. Fields are dropped in order, so the processes end
/// before their directory is deleted.
struct Trial {
    method: DeleteMethod,
    cluster: LocalCluster,
    client: Client,
    /// The largest size of the first store's directory so far, and the task that measures it.
    peak: (Arc<AtomicU64>, JoinHandle<()>),
    _logs: SaveLogsOnDrop,
    _directory: TempDir,
}

pub async fn run(bench: &Bench, rows: &mut Rows) -> Result<()> {
    let (keys, mut trials) = (bench.scaled_count(KEYS), Vec::new());
    for method in [
        DeleteMethod::RegionsMove,
        DeleteMethod::GarbageCollection,
        DeleteMethod::RangeDelete,
        DeleteMethod::PointDeletes,
    ] {
        bench.progress.step(format!("{}: writing {keys} keys of {VALUE_BYTES} bytes", method.name()));
        let mut trial = Trial::start(bench, method).await?;
        trial.fill(keys).await?;
        trials.push(trial);
    }
    let mut waits = Vec::new();
    for trial in &mut trials {
        bench.progress.step(trial.method.name());
        trial.delete(keys).await?;
        waits.push(tokio::spawn(wait_until_shrunk(trial.path(), trial.peak.0.clone())));
    }
    bench.progress.step("waiting for the directories to shrink");
    for (trial, wait) in trials.iter_mut().zip(waits) {
        let (elapsed, bytes) = wait.await?;
        let (peak, last) = (megabytes(trial.peak.0.load(Ordering::Relaxed)), megabytes(bytes));
        let time_text =
            elapsed.map_or("never".to_owned(), |elapsed| format!("after {:.0} s", elapsed.as_secs_f64()));
        rows.check(
            format!(
                "{}: the directory shrinks below a quarter of its peak within {} s",
                trial.method.name(),
                SHRINK_TIMEOUT.as_secs()
            ),
            format!("{time_text}; peak {peak:.0} MB, finally {last:.0} MB"),
            elapsed.is_some() && trial.cluster.store_exit_status(0)?.is_none(),
        );
    }
    drop(trials);
    check_full_disk_recovery(bench, rows).await
}

/// Checks that a store recovers from a full disk. Fills a small disk and deletes every second key. The store
/// must then accept new keys that amount to a quarter of the original data.
async fn check_full_disk_recovery(bench: &Bench, rows: &mut Rows) -> Result<()> {
    let requirement = "full disk, every second key deleted: new writes of a quarter of the data succeed";
    let directory = bench.create_temp_dir()?;
    let _logs = bench.logs.save_on_drop(directory.path());
    let path = directory.path().join("store1");
    let Some(_disk) = mount_or_skip(&path, SMALL_DISK_MIB, rows, requirement)? else { return Ok(()) };
    let mut cluster = LocalCluster::start(bench.programs.clone(), directory.path(), 1, &[])?;
    let options = Options { timeout: WRITE_TIMEOUT, ..Options::default() };
    let mut client = Client::connect(&cluster.scheduler, options).await?;
    bench.progress.step("filling a small disk");
    let (value, mut keys) = (load::value(1, VALUE_BYTES), 0);
    // Journals and Raft logs shrink while a write is retried, so a rejection counts only if it lasts.
    let mut written_at = Instant::now();
    while written_at.elapsed() < STABLE_PERIOD {
        if client.put("", &load::key(PREFIX, keys), &value).await.is_ok() {
            (keys, written_at) = (keys + 1, Instant::now());
        }
    }
    bench.progress.step("deleting every second key, and writing new ones");
    for number in (0..keys).step_by(2) {
        client.delete("", &load::key(PREFIX, number)).await?;
    }
    let (started_at, mut new_keys) = (Instant::now(), 0);
    while new_keys < keys / 4 && started_at.elapsed() < SHRINK_TIMEOUT {
        new_keys += u64::from(client.put("", &load::key(PREFIX, keys + new_keys), &value).await.is_ok());
    }
    let size = |keys: u64| megabytes(keys * VALUE_BYTES as u64);
    rows.check(
        requirement,
        format!(
            "{:.0} MB filled the disk; after the deletion, {:.0} MB were written in {:.0} s",
            size(keys),
            size(new_keys),
            started_at.elapsed().as_secs_f64()
        ),
        new_keys == keys / 4 && cluster.store_exit_status(0)?.is_none(),
    );
    let mut mismatches = 0;
    for number in 0..keys {
        let expected = (number % 2 == 1).then_some(&value);
        mismatches += u64::from(client.get("", &load::key(PREFIX, number)).await?.as_ref() != expected);
    }
    rows.check(
        "full disk: exactly the keys that were not deleted remain",
        format!("{mismatches} of {keys} keys are not as expected"),
        mismatches == 0,
    );
    Ok(())
}

/// Waits until the directory `path` is below a quarter of its `peak` size and has stopped shrinking. Returns
/// the time that it took to get below a quarter, if that was within `SHRINK_TIMEOUT`, and its final size.
async fn wait_until_shrunk(path: PathBuf, peak: Arc<AtomicU64>) -> (Option<Duration>, u64) {
    let (started_at, mut elapsed) = (Instant::now(), None);
    let (mut bytes, mut changed_at) = (disk::used(&path), Instant::now());
    while started_at.elapsed() < SHRINK_TIMEOUT && (elapsed.is_none() || changed_at.elapsed() < STABLE_PERIOD)
    {
        tokio::time::sleep(MEASURE_EVERY).await;
        let now = disk::used(&path);
        if now.abs_diff(bytes) > 1 << 20 {
            (bytes, changed_at) = (now, Instant::now());
        }
        // A store that grows again has not shrunk yet.
        let is_small = now < peak.load(Ordering::Relaxed) / PEAK_DIVISOR;
        elapsed = elapsed.or(Some(started_at.elapsed())).filter(|_| is_small);
    }
    (elapsed, disk::used(&path))
}

impl Trial {
    async fn start(bench: &Bench, method: DeleteMethod) -> Result<Trial> {
        let directory = bench.create_temp_dir()?;
        let logs = bench.logs.save_on_drop(directory.path());
        let cluster = LocalCluster::start(bench.programs.clone(), directory.path(), 1, &[])?;
        let client =
            Client::connect(&cluster.scheduler, Options { timeout: OPERATION_TIMEOUT, ..Options::default() })
                .await?;
        let (path, peak) = (cluster.stores()[0].path.clone(), Arc::new(AtomicU64::new(0)));
        let shared_peak = peak.clone();
        let measure_task = tokio::spawn(async move {
            loop {
                shared_peak.fetch_max(disk::used(&path), Ordering::Relaxed);
                tokio::time::sleep(MEASURE_EVERY).await;
            }
        });
        Ok(Trial { method, cluster, client, peak: (peak, measure_task), _logs: logs, _directory: directory })
    }

    fn path(&self) -> PathBuf {
        self.cluster.stores()[0].path.clone()
    }

    async fn fill(&mut self, keys: u64) -> Result<()> {
        // The databases do not compress, so all keys can have the same value.
        let value = load::value(1, VALUE_BYTES);
        if self.method == DeleteMethod::GarbageCollection {
            return self.write_in_transactions(keys, Some(value)).await;
        }
        for number in 0..keys {
            self.client.put("", &load::key(PREFIX, number), &value).await?;
        }
        Ok(())
    }

    /// Writes `value` to the keys numbered `0..keys`, or deletes them if `value` is `None`. Each transaction
    /// covers `TXN_KEYS` keys.
    async fn write_in_transactions(&mut self, keys: u64, value: Option<Bytes>) -> Result<()> {
        for first in (0..keys).step_by(TXN_KEYS) {
            let mut txn = Transaction::begin(&mut self.client).await?;
            txn.set_lock_ttl(OPERATION_TIMEOUT.as_millis() as u64);
            for key in (first..keys).take(TXN_KEYS).map(|number| load::key(PREFIX, number)) {
                match &value {
                    Some(value) => txn.put(key, value.clone()),
                    None => txn.delete(key),
                }
            }
            txn.commit().await?.commit_secondaries(&mut self.client).await;
        }
        Ok(())
    }

    async fn delete(&mut self, keys: u64) -> Result<()> {
        match self.method {
            DeleteMethod::PointDeletes => {
                for number in 0..keys {
                    self.client.delete("", &load::key(PREFIX, number)).await?;
                }
                Ok(())
            }
            DeleteMethod::RangeDelete => self.delete_range_and_restart().await,
            DeleteMethod::GarbageCollection => self.delete_and_expire(keys).await,
            DeleteMethod::RegionsMove => self.move_regions().await,
        }
    }

    async fn delete_range_and_restart(&mut self) -> Result<()> {
        let (started_at, address) = (Instant::now(), self.cluster.stores()[0].addr.to_string());
        let mut is_deleted = false;
        while !is_deleted {
            ensure!(
                started_at.elapsed() < OPERATION_TIMEOUT,
                "the range is not deleted within {OPERATION_TIMEOUT:?}"
            );
            // A request fails if its region has just been split.
            is_deleted = true;
            for info in self.client.pd().all_regions().await? {
                let (start, end) = (info.region.start_key.clone(), info.region.end_key.clone());
                let mut direct = DirectClient::connect(&address, &info.region, 1).await?;
                is_deleted &= direct.delete_range(start, end, OPERATION_TIMEOUT).await.is_ok();
            }
        }
        self.cluster.kill_store(0)?;
        self.cluster.start_store(0).map(drop)
    }

    /// Deletes the keys, and advances the GC safe point instead of waiting for `version_life_ms`. The safe
    /// point is advanced twice, because a store collects garbage only up to the previous safe point.
    async fn delete_and_expire(&mut self, keys: u64) -> Result<()> {
        self.write_in_transactions(keys, None).await?;
        for pause in [SAFE_POINT_DELAY, Duration::ZERO] {
            let now = self.client.pd().timestamp().await?;
            self.client.pd().update_gc_safe_point(now).await?;
            tokio::time::sleep(pause).await;
        }
        Ok(())
    }

    /// Moves all regions to a second store, while the scheduler's automatic rebalancing is turned off.
    async fn move_regions(&mut self) -> Result<()> {
        let pd = self.client.pd();
        pd.set_option("manual", Some(1)).await?;
        self.cluster.add_store()?;
        let target = pd.stores().await?.iter().map(|store| store.id).max().unwrap_or_default();
        let mut regions = Regions::new(pd.clone(), OPERATION_TIMEOUT);
        for info in regions.list().await? {
            regions.add_peer(info.region.id, target, true).await?;
            regions.add_peer(info.region.id, target, false).await?;
            regions.transfer_leader(info.region.id, target).await?;
            regions.remove_peer(info.region.id, 1).await?;
        }
        Ok(())
    }
}

impl Drop for Trial {
    fn drop(&mut self) {
        self.peak.1.abort();
    }
}
