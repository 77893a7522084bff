//! One request asks for a gigabyte.
//!
//! In every way that the protocol has: a scan, a scan backwards, a list of keys, several scans at once. A store may end an
//! answer early where the client can go on behind it, and may refuse where it cannot; what it may not do is to need the
//! memory. A client that goes on gets everything.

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

/// What is asked for. The most pairs that a scan may ask for are 10,240.
const KEYS: u64 = 10_000;
const VALUE_BYTES: usize = 100_000;
const PREFIX: &str = "large/";
/// Pairs of an answer while everything is read once.
const WARM_UP_PAIRS: u64 = 16;
/// Scans at once.
const SCANS: usize = 4;

/// The limit of one answer; several at once may need as many times that.
const MEMORY_MB: f64 = 64.0;

/// Longest wait for an answer.
const PATIENCE: Duration = Duration::from_secs(60);
/// Reading everything takes no longer than this.
const GIVE_UP: Duration = Duration::from_secs(180);
/// Pause before another leader is looked for.
const PAUSE: Duration = Duration::from_millis(200);

pub async fn run(bench: &Bench, rows: &mut Rows) -> Result<()> {
    let mut cluster = bench.cluster()?;
    let keys = bench.count(KEYS);
    load::fill(&cluster, PREFIX, keys, VALUE_BYTES).await?;
    cluster.level().await?;
    // The engine's cache fills up, which is no answer's fault.
    cluster.progress.step("everything is read once, in small answers");
    read_all(&cluster, WARM_UP_PAIRS).await?;

    // Whatever one trial leaves in the allocator, the next one would have for nothing. So all count from here.
    let growth = cluster.growth()?;
    let mut direct = cluster.direct_to_leader().await?;
    cluster.progress.step("a scan");
    let answer = in_words(&direct.scan(forward(keys), PATIENCE).await);
    grown(&format!("a scan ({answer}), memory"), MEMORY_MB, &growth, rows)?;

    let mut direct = cluster.direct_to_leader().await?;
    cluster.progress.step("a scan backwards");
    let answer = in_words(&direct.scan(backward(keys), PATIENCE).await);
    grown(&format!("a scan backwards ({answer}), memory"), MEMORY_MB, &growth, rows)?;

    let mut direct = cluster.direct_to_leader().await?;
    cluster.progress.step("a list of keys");
    let named = (0..keys).map(|number| load::key(PREFIX, number)).collect();
    let answer = in_words(&direct.batch_get(named, PATIENCE).await);
    grown(&format!("a list of keys ({answer}), memory"), MEMORY_MB, &growth, rows)?;

    cluster.progress.step(format!("{SCANS} scans at once"));
    let answered = at_once(&cluster, keys).await?;
    let what = format!("{SCANS} scans at once ({answered} answered), memory");
    grown(&what, MEMORY_MB * SCANS as f64, &growth, rows)?;

    cluster.progress.step("a client that goes on behind every answer");
    let (found, answers) = read_all(&cluster, keys).await?;
    let measured = format!("{found} of {keys} pairs, in {answers} answers");
    rows.check("a client that goes on gets everything", measured, found == keys);
    grown("memory while it goes on", MEMORY_MB, &growth, rows)?;
    rows.nothing("no store has stopped", &cluster.ended()?);
    Ok(())
}

/// Writes down how much larger a store was than at the beginning, and looks anew from here on.
fn grown(what: &str, limit: f64, growth: &[Growth], rows: &mut Rows) -> Result<()> {
    rows.at_most(&format!("{what}: up by"), limit, most_grown(growth)?, "MB");
    growth.iter().try_for_each(Growth::again)
}

fn forward(limit: u64) -> RawScanRequest {
    let (start_key, end_key) = (Bytes::from_static(PREFIX.as_bytes()), load::end(PREFIX));
    RawScanRequest { start_key, end_key, limit: limit as u32, ..Default::default() }
}

/// A scan backwards names its bounds in the order in which it meets them.
fn backward(limit: u64) -> RawScanRequest {
    let forward = forward(limit);
    RawScanRequest {
        start_key: forward.end_key.clone(),
        end_key: forward.start_key.clone(),
        reverse: true,
        ..forward
    }
}

/// What came back. The words of a refusal are the store's, and as long as it likes.
fn in_words(answer: &Result<Vec<KvPair>, Failure>) -> String {
    match answer {
        Ok(pairs) => {
            let bytes: usize = pairs.iter().map(|pair| pair.key.len() + pair.value.len()).sum();
            format!("{:.0} MB came", megabytes(bytes as u64))
        }
        Err(Failure::Status(status)) => format!("{:?}", status.code()),
        Err(_) => "refused".to_owned(),
    }
}

/// Returns how many of them were answered.
async fn at_once(cluster: &Cluster, keys: u64) -> Result<usize> {
    let direct = cluster.direct_to_leader().await?;
    let mut scans = tokio::task::JoinSet::new();
    for _ in 0..SCANS {
        let mut direct = direct.clone();
        // Only how it went is kept: four gigabytes of answers would be ours to hold.
        scans.spawn(async move { direct.scan(forward(keys), PATIENCE).await.map(|pairs| pairs.len()) });
    }
    Ok(scans.join_all().await.into_iter().filter(Result::is_ok).count())
}

/// Reads all pairs, `limit` at a time or as many as come, going on behind the last one of each answer, and asking for half as
/// many after a refusal. Returns how many pairs came, in how many answers.
async fn read_all(cluster: &Cluster, limit: u64) -> Result<(u64, u64)> {
    let mut direct = cluster.direct_to_leader().await?;
    let mut request = forward(limit);
    let (began, mut found, mut answers) = (Instant::now(), 0, 0);
    loop {
        match direct.scan(request.clone(), PATIENCE).await {
            Ok(pairs) => {
                let Some(last) = pairs.last() else { return Ok((found, answers)) };
                (found, answers) = (found + pairs.len() as u64, answers + 1);
                request.start_key = load::after(&last.key);
            }
            // Another store leads: it is asked for the rest.
            Err(why @ Failure::Region(_)) => {
                ensure!(began.elapsed() < GIVE_UP, "not everything can be read within {GIVE_UP:?}: {why}");
                tokio::time::sleep(PAUSE).await;
                direct = cluster.direct_to_leader().await?;
            }
            Err(why) => {
                ensure!(request.limit > 1, "one pair is refused: {why}");
                request.limit /= 2;
            }
        }
    }
}
