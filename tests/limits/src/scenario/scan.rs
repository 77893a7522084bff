//! One request asks for a gigabyte.
//!
//! The scenario tries every way that the protocol allows: a scan, a reverse scan, a batch get, and several
//! scans at once. A store may truncate a response if the client can continue after it, and may reject the
//! request otherwise. It must not hold the whole result in memory. A client that continues must receive all
//! pairs.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use launcher::usage::Growth;
use proto::kvrpcpb::{KvPair, RawScanRequest};

use crate::bench::{Bench, Cluster, most_grown};
use crate::direct::Failure;
use crate::figures::megabytes;
use crate::load;
use crate::table::Rows;

/// The number of keys requested. A scan may ask for at most 10,240 pairs.
const KEYS: u64 = 10_000;
const VALUE_BYTES: usize = 100_000;
const PREFIX: &str = "large/";
/// The number of pairs per response during the warm-up read.
const WARM_UP_PAIRS: u64 = 16;
/// The number of concurrent scans.
const SCANS: usize = 4;

/// The limit on memory growth for all responses together, in MB: twice the default of `answers_bytes_max`, as
/// the configuration reference states.
const MEMORY_MB: f64 = (2 * (64 << 20)) as f64 / 1e6;

/// The timeout of one request.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for reading all pairs.
const GIVE_UP: Duration = Duration::from_secs(180);
/// The pause before looking for a new leader.
const PAUSE: Duration = Duration::from_millis(200);

pub async fn run(bench: &Bench, rows: &mut Rows) -> Result<()> {
    let mut cluster = bench.cluster()?;
    let keys = bench.count(KEYS);
    load::fill(&cluster, PREFIX, keys, VALUE_BYTES).await?;
    cluster.level().await?;
    // Fill the engine's cache first, so that its growth is not attributed to a response.
    cluster.progress.step("reading all data once, in small responses");
    read_all(&cluster, WARM_UP_PAIRS).await?;

    // A trial could reuse memory that an earlier one left in the allocator, so all trials share this
    // baseline.
    let growth = cluster.growth()?;
    let mut direct = cluster.direct_to_leader().await?;
    cluster.progress.step("a scan");
    let answer = in_words(&direct.scan(forward(keys), TIMEOUT).await);
    grown(&format!("memory growth for a scan ({answer})"), MEMORY_MB, &growth, rows)?;

    let mut direct = cluster.direct_to_leader().await?;
    cluster.progress.step("a reverse scan");
    let answer = in_words(&direct.scan(backward(keys), TIMEOUT).await);
    grown(&format!("memory growth for a reverse scan ({answer})"), MEMORY_MB, &growth, rows)?;

    let mut direct = cluster.direct_to_leader().await?;
    cluster.progress.step("a batch get of all keys");
    let named = (0..keys).map(|number| load::key(PREFIX, number)).collect();
    let answer = in_words(&direct.batch_get(named, TIMEOUT).await);
    grown(&format!("memory growth for a batch get ({answer})"), MEMORY_MB, &growth, rows)?;

    cluster.progress.step(format!("{SCANS} scans at once"));
    let answered = at_once(&cluster, keys).await?;
    let what = format!("memory growth for {SCANS} concurrent scans ({answered} succeeded)");
    grown(&what, MEMORY_MB, &growth, rows)?;

    cluster.progress.step("a client that scans page by page");
    let (found, answers) = read_all(&cluster, keys).await?;
    let measured = format!("{found} of {keys} pairs, in {answers} responses");
    rows.check("a paging client reads all data", measured, found == keys);
    grown("memory during paging", MEMORY_MB, &growth, rows)?;
    rows.nothing("no store has stopped", &cluster.ended()?);
    Ok(())
}

/// Checks that no store's peak memory has grown by more than `limit` MB, adds the result to `rows`, and
/// resets the peaks.
fn grown(what: &str, limit: f64, growth: &[Growth], rows: &mut Rows) -> Result<()> {
    rows.at_most(&format!("{what}: growth"), limit, most_grown(growth)?, "MB");
    growth.iter().try_for_each(Growth::again)
}

fn forward(limit: u64) -> RawScanRequest {
    let (start_key, end_key) = (Bytes::from_static(PREFIX.as_bytes()), load::end(PREFIX));
    RawScanRequest { start_key, end_key, limit: limit as u32, ..Default::default() }
}

/// Builds a reverse scan, whose start key is the upper bound.
fn backward(limit: u64) -> RawScanRequest {
    let forward = forward(limit);
    RawScanRequest {
        start_key: forward.end_key.clone(),
        end_key: forward.start_key.clone(),
        reverse: true,
        ..forward
    }
}

/// Summarizes a response. A rejection's text comes from the store, and may be long.
fn in_words(answer: &Result<Vec<KvPair>, Failure>) -> String {
    match answer {
        Ok(pairs) => {
            let bytes: usize = pairs.iter().map(|pair| pair.key.len() + pair.value.len()).sum();
            format!("{:.0} MB received", megabytes(bytes as u64))
        }
        Err(Failure::Status(status)) => format!("{:?}", status.code()),
        Err(_) => "refused".to_owned(),
    }
}

/// Runs several scans concurrently, and returns how many succeeded.
async fn at_once(cluster: &Cluster, keys: u64) -> Result<usize> {
    let direct = cluster.direct_to_leader().await?;
    let mut scans = tokio::task::JoinSet::new();
    for _ in 0..SCANS {
        let mut direct = direct.clone();
        // Keep only the number of pairs, or this process would hold four gigabytes of responses.
        scans.spawn(async move { direct.scan(forward(keys), TIMEOUT).await.map(|pairs| pairs.len()) });
    }
    Ok(scans.join_all().await.into_iter().filter(Result::is_ok).count())
}

/// Reads all pairs, at most `limit` per request. Continues after the last key of each response, and halves
/// the limit after a rejection. Returns the numbers of pairs and of responses.
async fn read_all(cluster: &Cluster, limit: u64) -> Result<(u64, u64)> {
    let mut direct = cluster.direct_to_leader().await?;
    let mut request = forward(limit);
    let (began, mut found, mut answers) = (Instant::now(), 0, 0);
    loop {
        match direct.scan(request.clone(), TIMEOUT).await {
            Ok(pairs) => {
                let Some(last) = pairs.last() else { return Ok((found, answers)) };
                (found, answers) = (found + pairs.len() as u64, answers + 1);
                request.start_key = load::after(&last.key);
            }
            // The leader has changed, so request the rest from the new one.
            Err(why @ Failure::Region(_)) => {
                ensure!(began.elapsed() < GIVE_UP, "cannot read all data within {GIVE_UP:?}: {why}");
                tokio::time::sleep(PAUSE).await;
                direct = cluster.direct_to_leader().await?;
            }
            Err(why) => {
                ensure!(request.limit > 1, "a scan of a single pair was rejected: {why}");
                request.limit /= 2;
            }
        }
    }
}
