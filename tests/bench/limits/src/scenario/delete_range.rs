//! One request deletes two million keys.
//!
//! Other clients must not be held up, and no store may need memory for all the keys. A second deletion, of
//! fewer keys, has its leader killed partway. It must still delete its whole range and nothing else.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use bytes::Bytes;

use crate::bench::{Bench, Cluster, max_growth_mb, pause};
use crate::direct::{DirectClient, Failure};
use crate::load;
use crate::paced::{OpenLoopClients, PROBE_KEYS, PROBE_PREFIX, PROBES, Pace};
use crate::table::Rows;

/// The number of keys in the scenario's first range deletion, during which other clients measure their
/// latency.
const KEYS: u64 = 2_000_000;
/// How many times fewer keys the scenario's second range deletion removes than its first. The first removes
/// `KEYS` keys. The second removes `KEYS / SECOND_RANGE_DIVISOR` keys, and the leader is killed while it
/// runs.
const SECOND_RANGE_DIVISOR: u64 = 4;
const VALUE_BYTES: usize = 1000;
const FIRST_PREFIX: &str = "range/";
const SECOND_PREFIX: &str = "second/";
/// The prefix of neighbouring keys that must not be deleted.
const KEPT_PREFIX: &str = "kept/";
const KEPT_KEYS: u64 = 10_000;

/// Sets how early the scenario kills the leader during its second range deletion. A value of 8 means that the
/// leader is killed once an eighth of the keys are deleted.
const KILL_POINT_DIVISOR: u64 = 8;

/// The limit on the 99th percentile of other requests' latency during the deletion, in milliseconds. See
/// "Check resource limits" in `docs/src/HACKING.md`.
const P99_MS: f64 = 400.0;
/// The limit on each store's memory growth during the deletion, in MB.
const MEMORY_MB: f64 = 100.0;

/// The number of clients that share each of the workloads `PROBES`. A single client cannot keep up the rate while
/// the cores are busy, and would mostly measure the wait for its own earlier requests.
const CLIENTS: u32 = 5;
/// How long the baseline latency is measured before the deletion.
const BASELINE_DURATION: Duration = Duration::from_secs(5);
/// The timeout of the delete request.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How long the scenario keeps retrying a failed delete-range request before it reports an error.
const DELETE_TIMEOUT: Duration = Duration::from_secs(240);
/// Time between a failure and the next attempt.
const PAUSE: Duration = Duration::from_millis(200);
/// The interval between checks whether it is time to kill the leader.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

pub async fn run(bench: &Bench, rows: &mut Rows) -> Result<()> {
    let mut cluster = bench.start_cluster()?;
    let keys = bench.scaled_count(KEYS);
    load::fill(&cluster, KEPT_PREFIX, KEPT_KEYS, VALUE_BYTES).await?;
    load::fill(&cluster, PROBE_PREFIX, PROBE_KEYS, 64).await?;
    load::fill(&cluster, FIRST_PREFIX, keys, VALUE_BYTES).await?;
    cluster.wait_until_caught_up().await?;
    delete_under_load(&cluster, rows).await?;
    load::fill(&cluster, SECOND_PREFIX, keys / SECOND_RANGE_DIVISOR, VALUE_BYTES).await?;
    cluster.wait_until_caught_up().await?;
    delete_while_killing_leader(
        &mut cluster,
        load::key(SECOND_PREFIX, keys / SECOND_RANGE_DIVISOR / KILL_POINT_DIVISOR),
        rows,
    )
    .await
}

/// Runs the scenario's first range deletion, while other clients send requests and measure their latency.
/// Adds the results to the table `rows`.
async fn delete_under_load(cluster: &Cluster, rows: &mut Rows) -> Result<()> {
    let paces =
        PROBES.map(|pace| Pace { clients: CLIENTS.into(), interval: pace.interval * CLIENTS, ..pace });
    let probes = OpenLoopClients::start(cluster, &paces).await?;
    pause(&cluster.progress, "measuring other requests without a deletion", BASELINE_DURATION).await;
    let growth = cluster.track_memory_growth()?;
    let from = probes.now();
    cluster.progress.step("one request deletes the whole range");
    let deleted = delete(cluster, FIRST_PREFIX).await;
    let to = probes.now();
    let growth_mb = max_growth_mb(&growth);
    let samples = probes.stop().await;
    deleted?;
    let (before, during) = (samples.between(Duration::ZERO, from), samples.between(from, to));
    rows.check("the range is empty afterwards", format!("after {:.1} s", (to - from).as_secs_f64()), true);
    rows.check_at_most(
        &format!("p99 latency of other requests ({:.0} ms before the deletion)", before.p99_ms()),
        P99_MS,
        during.p99_ms(),
        "ms",
    );
    during.check_none_failed(rows, "no other request fails", "requests");
    rows.check_at_most("memory growth of each store", MEMORY_MB, growth_mb?, "MB");
    Ok(())
}

/// Runs the scenario's second range deletion, and kills the leader in the middle of it. `early_key` is a key
/// near the start of the range. The leader is killed as soon as that key has been deleted.
async fn delete_while_killing_leader(cluster: &mut Cluster, early_key: Bytes, rows: &mut Rows) -> Result<()> {
    cluster.progress.step("one request deletes a part of the range, and the leader is killed meanwhile");
    let leader = cluster.leader().await?;
    let mut direct = cluster.connect_directly(leader).await?;
    let mut reader = direct.clone();
    let delete_task = tokio::spawn(async move { send_delete_range(&mut direct, SECOND_PREFIX).await });
    while !delete_task.is_finished() && !reader.get(early_key.clone(), TIMEOUT).await?.is_empty() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    cluster.kill(leader)?;
    let response = delete_task.await?;
    let restart_time = cluster.restart(leader)?;
    rows.check(
        "after kill -9: the cluster serves requests again",
        format!("after {:.1} s", restart_time.as_secs_f64()),
        true,
    );
    let started_at = Instant::now();
    delete(cluster, SECOND_PREFIX).await?;
    let delay_text = format!("{:.1} s later", started_at.elapsed().as_secs_f64());
    let requirement = "after kill -9: the range ends up empty";
    match response {
        Ok(()) => rows.skip(requirement, "the request finished before the kill"),
        Err(error) => rows.check(
            requirement,
            format!("{delay_text} (the interrupted request failed with: {error})"),
            true,
        ),
    }
    cluster.wait_until_caught_up().await?;
    let mut direct = cluster.direct_to_leader().await?;
    let (kept, probes) = (
        load::count_keys(&mut direct, KEPT_PREFIX).await?,
        load::count_keys(&mut direct, PROBE_PREFIX).await?,
    );
    let expected = KEPT_KEYS + PROBE_KEYS;
    rows.check(
        "after kill -9: all other keys remain",
        format!("{} of {expected}", kept + probes),
        kept + probes == expected,
    );
    rows.check_no_violations("no store has stopped", &cluster.describe_exited_stores()?);
    Ok(())
}

/// Deletes the keys under `prefix`, retrying until it succeeds. No other client writes there, so retries are
/// safe.
async fn delete(cluster: &Cluster, prefix: &str) -> Result<()> {
    let started_at = Instant::now();
    while started_at.elapsed() < DELETE_TIMEOUT {
        if let Ok(mut direct) = cluster.direct_to_leader().await {
            let Err(error) = send_delete_range(&mut direct, prefix).await else {
                ensure!(load::is_empty(&mut direct, prefix).await?, "keys with the prefix {prefix} remain");
                return Ok(());
            };
            cluster.progress.detail(error.to_string());
        }
        tokio::time::sleep(PAUSE).await;
    }
    bail!("the keys with the prefix {prefix} were not deleted within {DELETE_TIMEOUT:?}")
}

async fn send_delete_range(direct: &mut DirectClient, prefix: &str) -> Result<(), Failure> {
    direct.delete_range(Bytes::from(prefix.to_owned()), load::prefix_end(prefix), TIMEOUT).await
}
