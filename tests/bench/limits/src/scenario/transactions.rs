//! One client commits transactions over two regions and over ten, on an otherwise idle cluster.
//!
//! The client prewrites all regions at once, so ten regions must not take five times as long as two.

use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use client::{Client, Options};
use kv::codec::encode_key;
use tools::regions::Regions;

use crate::bench::{Bench, Cluster};
use crate::figures::{milliseconds, quantile};
use crate::load::{key, value};
use crate::table::Rows;

const FEW_REGIONS: usize = 2;
const MANY_REGIONS: usize = 10;
/// The limit on the median latency over many regions, relative to that over few.
const SLOWDOWN_MAX: f64 = 2.0;
/// The number of transactions of each size.
const TRANSACTIONS: u64 = 200;
/// The pause after each transaction, in which its secondary keys are committed.
const PAUSE: Duration = Duration::from_millis(30);
const SPLIT_TIMEOUT: Duration = Duration::from_secs(60);

pub async fn run(bench: &Bench, rows: &mut Rows) -> Result<()> {
    let directory = bench.create_temp_dir()?;
    let cluster = Cluster::start_with(bench, bench.programs.clone(), directory.path(), "")?;
    let mut client = cluster.client(Options::default()).await?;
    let keys: Vec<Bytes> = (0..MANY_REGIONS as u64).map(|n| key("account/", n)).collect();
    let split_keys: Vec<Bytes> = keys[1..].iter().map(|key| encode_key(key).into()).collect();
    Regions::new(client.pd().clone(), SPLIT_TIMEOUT).split(&split_keys).await?;

    cluster.progress.step("committing transactions");
    let (mut few_regions, mut many_regions) = (Vec::new(), Vec::new());
    for _ in 0..TRANSACTIONS {
        few_regions.push(measure_commit(&client, &keys[..FEW_REGIONS]).await?);
        many_regions.push(measure_commit(&client, &keys).await?);
    }
    let [few_regions, many_regions] =
        [few_regions, many_regions].map(|times| milliseconds(quantile(times, 0.5)));
    let description =
        format!("latency over {MANY_REGIONS} regions, relative to {few_regions:.1} ms over {FEW_REGIONS}");
    rows.check_at_most(&description, SLOWDOWN_MAX, many_regions / few_regions, "times");
    Ok(())
}

/// Writes `keys` in one transaction, and returns how long that took.
async fn measure_commit(client: &Client, keys: &[Bytes]) -> Result<Duration> {
    let started_at = Instant::now();
    let mut transaction = client.begin().await?;
    keys.iter().for_each(|key| transaction.put(key.clone(), value(0, 64)));
    transaction.commit().await?;
    let latency = started_at.elapsed();
    tokio::time::sleep(PAUSE).await;
    Ok(latency)
}
