//! `tinykv-ctl` backs up a gigabyte and restores it into a new cluster, in bounded memory.
//!
//! Half of the data is transactional and half is raw. Regions split at their default size. `SCALE=0.1` gives
//! the figures for 100 MB.

use std::ops::Range;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use client::{Client, Options};
use kv::client::{Link, Transaction};
use launcher::usage::peak_memory_bytes;
use proto::kvrpcpb::{KvPair, RawBatchPutRequest};
use tokio::task::JoinSet;

use crate::bench::{Bench, Cluster};
use crate::figures::megabytes;
use crate::load::{key, prefix_end, value};
use crate::table::Rows;

/// The number of keys of each kind in the data that is backed up. The scenario writes this many raw keys and
/// this many transactional keys.
const KEYS: u64 = 500_000;
const VALUE_BYTES: usize = 1000;
const RAW: &str = "raw/";
const TXN: &str = "txn/";
/// The number of keys per request while loading and comparing data.
const BATCH_KEYS: u64 = 800;
const WORKERS: u64 = 4;
/// The limit on the peak memory of `tinykv-ctl`, in MB. It does not depend on the amount of data.
const MEMORY_MB_MAX: f64 = 100.0;
const TIMEOUT: Duration = Duration::from_secs(120);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

pub async fn run(bench: &Bench, rows: &mut Rows) -> Result<()> {
    let keys = bench.scaled_count(KEYS);
    let size = format!("{:.0} MB", megabytes(2 * keys * VALUE_BYTES as u64));
    let backup = bench.create_temp_dir()?;
    {
        let directory = bench.create_temp_dir()?;
        let source = Cluster::start_with(bench, bench.programs.clone(), directory.path(), "")?;
        bench.progress.step(format!("loading {size}"));
        for_each_batch(&source, keys, load_batch).await?;
        let copied = measure_command(bench, rows, &source, "backup", backup.path(), &size).await?;
        rows.check("the backup has every key once", format!("{copied} keys"), copied == 2 * keys);
    }
    let directory = bench.create_temp_dir()?;
    let target = Cluster::start_with(bench, bench.programs.clone(), directory.path(), "")?;
    measure_command(bench, rows, &target, "restore", backup.path(), &size).await?;
    bench.progress.step("comparing the contents");
    let difference = for_each_batch(&target, keys, verify_batch).await.err();
    rows.check_no_violations(
        "every key has its value",
        &difference.map_or(String::new(), |error| format!("{error:#}")),
    );
    Ok(())
}

/// Runs `tinykv-ctl backup` or `tinykv-ctl restore` on `directory`, as `command` selects. Returns the number
/// of keys that the program reports.
///
/// The program's duration and peak memory are added to the result table `rows`. `size` is the amount of data
/// as text, for the labels in that table.
async fn measure_command(
    bench: &Bench,
    rows: &mut Rows,
    cluster: &Cluster,
    command: &str,
    directory: &Path,
    size: &str,
) -> Result<u64> {
    bench.progress.step(format!("tinykv-ctl {command}"));
    let program = bench.programs.store.with_file_name("tinykv-ctl");
    let mut ctl = Command::new(&program);
    ctl.args([
        "--json",
        "--scheduler",
        &cluster.scheduler_address(),
        "--timeout",
        &TIMEOUT.as_secs().to_string(),
    ]);
    ctl.arg(command).arg(directory).stdout(Stdio::piped());
    let started_at = Instant::now();
    let mut child = ctl.spawn().with_context(|| format!("cannot start {}", program.display()))?;
    let mut memory = 0;
    while child.try_wait()?.is_none() {
        // The kernel keeps the high-water mark, but only as long as the process runs.
        memory = peak_memory_bytes(child.id()).unwrap_or(memory);
        tokio::time::sleep(SAMPLE_INTERVAL).await;
    }
    let (time, output) = (started_at.elapsed(), child.wait_with_output()?);
    ensure!(output.status.success(), "tinykv-ctl {command} failed with {}", output.status);
    rows.check(format!("{command} of {size} succeeds"), format!("{:.1} s", time.as_secs_f64()), true);
    rows.check_at_most(
        &format!("{command}: peak memory of tinykv-ctl"),
        MEMORY_MB_MAX,
        megabytes(memory),
        "MB",
    );
    let summary: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    let count = |field: &str| {
        summary[field]
            .as_u64()
            .with_context(|| format!("the JSON output of tinykv-ctl has no count `{field}`: {summary}"))
    };
    Ok(count("txn_keys")? + count("raw_keys")?)
}

/// Divides the key numbers `0..keys` into batches, and calls `process_batch` on each batch with a client of
/// `cluster`. Several batches run concurrently.
async fn for_each_batch<F>(
    cluster: &Cluster,
    keys: u64,
    process_batch: fn(Client, Range<u64>) -> F,
) -> Result<()>
where
    F: Future<Output = Result<Client>> + Send + 'static,
{
    let options =
        Options { timeout: TIMEOUT, attempt_timeout: Duration::from_secs(10), ..Options::default() };
    let mut workers: JoinSet<Result<()>> = JoinSet::new();
    for worker in 0..WORKERS {
        let (mut client, progress) = (cluster.client(options).await?, cluster.progress.clone());
        workers.spawn(async move {
            for first in (worker * BATCH_KEYS..keys).step_by((WORKERS * BATCH_KEYS) as usize) {
                client = process_batch(client, first..keys.min(first + BATCH_KEYS)).await?;
                progress.detail(format!("{} %", 100 * first / keys));
            }
            Ok(())
        });
    }
    workers.join_all().await.into_iter().collect()
}

fn pairs(prefix: &str, numbers: Range<u64>) -> Vec<(Bytes, Bytes)> {
    let seed = |number: u64| 2 * number + u64::from(prefix == TXN);
    numbers.map(|number| (key(prefix, number), value(2 * seed(number), VALUE_BYTES))).collect()
}

async fn load_batch(mut client: Client, numbers: Range<u64>) -> Result<Client> {
    let mut txn = Transaction::begin(&mut client).await?;
    for (key, value) in pairs(TXN, numbers.clone()) {
        txn.put(key, value);
    }
    txn.commit().await?.commit_secondaries(&mut client).await;
    let (mut remaining, mut attempts) = (&pairs(RAW, numbers)[..], 0);
    while let Some((first, _)) = remaining.first() {
        let region_end = client.region_end(first).await.unwrap_or_default();
        let count = remaining.partition_point(|(key, _)| region_end.is_empty() || *key < region_end);
        let pairs = remaining[..count].iter().cloned().map(|(key, value)| KvPair { key, value, error: None });
        match client.send(first, RawBatchPutRequest { pairs: pairs.collect(), ..Default::default() }).await {
            Ok(response) => {
                ensure!(response.error.is_empty(), "cannot load raw data: {}", response.error);
                remaining = &remaining[count..];
            }
            Err(error) => {
                ensure!(client.rest(attempts).await, "cannot load raw data: {}", error.why);
                attempts += 1;
            }
        }
    }
    Ok(client)
}

async fn verify_batch(mut client: Client, numbers: Range<u64>) -> Result<Client> {
    let expected = pairs(RAW, numbers.clone());
    let found = client.scan("default", &expected[0].0, &prefix_end(RAW), expected.len() as u32).await?;
    ensure!(found == expected, "the raw keys with the numbers {numbers:?} do not have the expected values");
    let (keys, values): (Vec<_>, Vec<_>) = pairs(TXN, numbers.clone()).into_iter().unzip();
    let found = Transaction::begin(&mut client).await?.get_all(&keys).await?;
    ensure!(
        found.into_iter().eq(values.into_iter().map(Some)),
        "the transactional keys with the numbers {numbers:?} do not have the expected values"
    );
    Ok(client)
}
