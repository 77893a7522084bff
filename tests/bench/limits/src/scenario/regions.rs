//! Measures many regions on three stores with default settings: the cost of a request, the cost of idle
//! regions, and the effect of splits on other clients.
//!
//! The scenario `regions` ([`run`]) goes up to 1,000 regions. The scenario `idle-regions` ([`run_idle`])
//! waits for the periodic consistency checks to begin, and then goes up to 10,000 regions.
//!
//! Requests to different regions cannot be batched into the same Raft messages, so they cost more than
//! requests to one region. The bound is on their messages, which vary much less than their CPU time.
//!
//! A chart of the request costs is written next to the programs, as `bench-regions.svg`.

use std::collections::BTreeSet;
use std::fmt::{self, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use client::pd::Pd;
use client::{Client, Options};
use launcher::usage::{cpu_time, resident_bytes};
use tokio::task::JoinSet;
use tools::regions::Regions;

use crate::bench::{Bench, Cluster, STORES, pause};
use crate::figures::{megabytes, milliseconds};
use crate::load::{key, prefix_end, value};
use crate::paced::{OpenLoopClients, PROBE_PREFIX, PROBES};
use crate::table::Rows;

/// The prefix of the keys that are spread over many regions.
const PREFIX: &str = "r/";
/// The prefix of the keys that all stay in one region. They are the baseline for an equally large set of keys
/// that is spread over many regions.
const UNSPLIT_PREFIX: &str = "one/";
/// The numbers of regions at which request costs are measured.
const COUNTS: [u64; 4] = [1, 10, 100, 1000];
/// The number of concurrent clients.
const CLIENTS: usize = 64;
/// The total number of keys in all regions.
const KEYS: u64 = 10_000;
/// The duration of each measurement.
const MEASURE_DURATION: Duration = Duration::from_secs(6);
/// The maximum number of Raft messages per put. A put that shares no message needs four, and heartbeats add
/// about two. Sending each new commit index at once would add another four.
const MESSAGES_PER_PUT_MAX: f64 = 7.0;
/// The maximum factor by which idle regions may raise the CPU time of a request to another region.
const IDLE_COST_FACTOR_MAX: f64 = 1.7;
/// The measurements of idle clusters, each as (number of regions, maximum CPU usage of a store in percent of
/// one core).
const IDLE_CPU_LIMITS: [(u64, f64); 2] = [(1000, 1.5), (10_000, 5.0)];
/// How long the stores get to compact their databases after a load, before they count as idle. It spans four
/// of the compactor's passes.
const COMPACTION: Duration = Duration::from_secs(40);
/// How long the resource usage of an idle cluster is measured. It spans two rounds of region heartbeats.
const IDLE_DURATION: Duration = Duration::from_secs(20);
/// How long the scenario waits after starting the stores, so that their periodic consistency checks have
/// begun.
const CONSISTENCY_CHECK_DELAY: Duration = Duration::from_secs(320);
/// The rate of Raft messages per second below which nearly all regions are taken to be hibernating. A region
/// that is not hibernating causes 20 messages per second.
const SETTLED_MESSAGES_MAX: f64 = 300.0;
/// The time within which a restarted store must serve requests again, in seconds. It applies to the largest
/// cluster measured, which has 10,000 idle regions.
const START_MAX_S: f64 = 10.0;
/// The limit on the 99th percentile of request latency during splits, in milliseconds.
const SPLIT_P99_MS: f64 = 200.0;
/// The maximum number of split keys in one request.
const SPLIT_KEYS_MAX: usize = 500;
/// The timeout for regions to split and elect leaders, and for the balancer to spread the leaders.
const TIMEOUT: Duration = Duration::from_secs(300);

pub async fn run(bench: &Bench, rows: &mut Rows) -> Result<()> {
    let directory = bench.create_temp_dir()?;
    let mut cluster = Cluster::start_with(bench, bench.programs.clone(), directory.path(), "")?;
    measure_during_splits(&cluster, rows).await?;
    let mut costs = Vec::new();
    for count in BTreeSet::from(COUNTS.map(|count| bench.scaled_count(count))) {
        split_into(&cluster, PREFIX, count).await?;
        let measured = Costs::measure(&cluster, PREFIX).await?;
        let Costs { put, get } = measured;
        rows.check(format!("CPU cost of a put and a get in {count} regions"), format!("{put}; {get}"), true);
        let description = format!("Raft messages per put in {count} regions");
        rows.check_at_most(&description, MESSAGES_PER_PUT_MAX, put.messages, "messages");
        costs.push((count, measured));
    }
    draw_chart(&costs)?;
    wait_until_quiet(&cluster).await?;
    pause(&cluster.progress, "waiting for the compactions to end", COMPACTION).await;
    let (count, percent_max) = IDLE_CPU_LIMITS[0];
    check_idle_cpu(&cluster, (bench.scaled_count(count), percent_max), rows).await?;
    rows.check_no_violations("no store has stopped", &cluster.describe_exited_stores()?);
    Ok(())
}

pub async fn run_idle(bench: &Bench, rows: &mut Rows) -> Result<()> {
    let directory = bench.create_temp_dir()?;
    let mut cluster = Cluster::start_with(bench, bench.programs.clone(), directory.path(), "")?;
    let started = Instant::now();
    let baseline = Costs::measure(&cluster, UNSPLIT_PREFIX).await?;
    for (count, percent_max) in IDLE_CPU_LIMITS {
        let count = bench.scaled_count(count);
        split_into(&cluster, PREFIX, count).await?;
        let time_left =
            bench.scaled_duration(CONSISTENCY_CHECK_DELAY, Duration::ZERO).saturating_sub(started.elapsed());
        pause(&cluster.progress, "waiting for the consistency checks to begin", time_left).await;
        check_idle_cpu(&cluster, (count, percent_max), rows).await?;
        let with_idle = Costs::measure(&cluster, UNSPLIT_PREFIX).await?;
        for (request, baseline, with_idle) in
            [("put", baseline.put, with_idle.put), ("get", baseline.get, with_idle.get)]
        {
            let description =
                format!("CPU cost of a {request} beside {count} idle regions, relative to {baseline}");
            rows.check_at_most(
                &description,
                IDLE_COST_FACTOR_MAX,
                with_idle.cpu_micros / baseline.cpu_micros,
                "times",
            );
        }
    }
    let restart_time = measure_restart(&mut cluster).await?;
    rows.check_at_most(
        &format!("restart time of a store with {} regions", bench.scaled_count(IDLE_CPU_LIMITS[1].0)),
        START_MAX_S,
        restart_time,
        "s",
    );
    rows.check_no_violations("no store has stopped", &cluster.describe_exited_stores()?);
    Ok(())
}

/// Measures the latency of reads and writes while their region is split repeatedly.
async fn measure_during_splits(cluster: &Cluster, rows: &mut Rows) -> Result<()> {
    // Wait for the first election, so that it does not distort the baseline.
    cluster.client(Options::default()).await?.get("", PROBE_PREFIX.as_bytes()).await?;
    let probes = OpenLoopClients::start(cluster, &PROBES).await?;
    pause(&cluster.progress, "measuring requests without splits", MEASURE_DURATION).await;
    let from = probes.now();
    cluster.progress.step("splitting the regions under load");
    let mut regions = regions(cluster).await?;
    for n in (50..1000).step_by(50) {
        regions.split(&[key(PROBE_PREFIX, n)]).await?;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let to = probes.now();
    let samples = probes.stop().await;
    let (before, during) = (samples.between(Duration::ZERO, from), samples.between(from, to));
    let description =
        format!("p99 latency of requests while regions split ({:.0} ms before the splits)", before.p99_ms());
    rows.check_at_most(&description, SPLIT_P99_MS, during.p99_ms(), "ms");
    during.check_none_failed(rows, "no request fails during the splits", "requests");
    Ok(())
}

async fn regions(cluster: &Cluster) -> Result<Regions> {
    Ok(Regions::new(Pd::connect(&cluster.scheduler_address()).await?, TIMEOUT))
}

/// Splits regions until the keys that start with `prefix` are spread evenly over `count` regions. Then
/// waits until all regions have leaders and the cluster has settled.
async fn split_into(cluster: &Cluster, prefix: &str, count: u64) -> Result<()> {
    cluster.progress.step(format!("splitting into {count} regions"));
    let mut regions = regions(cluster).await?;
    let started_at = Instant::now();
    let split_keys = (0..count).map(|n| key(prefix, n * KEYS / count.min(KEYS)));
    let infos = regions.list().await?;
    let is_boundary = |key: &Bytes| infos.iter().any(|info| info.region.start_key == key);
    let missing: Vec<Bytes> = split_keys.filter(|key| !is_boundary(key)).collect();
    let mut remaining = &missing[..];
    while let Some(first) = remaining.first() {
        // Take the keys that lie in the first key's region, up to the limit for one request.
        let end = regions.at(first).await?.region.end_key;
        let batch_len =
            remaining.iter().take_while(|key| end.is_empty() || **key < end).count().min(SPLIT_KEYS_MAX);
        regions.split(&remaining[..batch_len]).await?;
        remaining = &remaining[batch_len..];
        cluster.progress.detail(format!("{} splits left", remaining.len()));
    }
    while regions.list().await?.iter().any(|info| info.leader.is_none()) {
        if started_at.elapsed() > TIMEOUT {
            bail!("some of {count} regions have no leader within {TIMEOUT:?}");
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    wait_until_quiet(cluster).await
}

/// The resources that all stores together have used.
#[derive(Clone, Copy)]
struct Cost {
    /// CPU time, in microseconds.
    cpu_micros: f64,
    /// The number of Raft messages that the stores sent. It is fractional when it is an average per client
    /// request.
    messages: f64,
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.0} µs and {:.1} Raft messages", self.cpu_micros, self.messages)
    }
}

/// The CPU time and Raft messages that one put and one get cost.
#[derive(Clone, Copy)]
struct Costs {
    put: Cost,
    get: Cost,
}

impl Costs {
    /// Measures the stores' average CPU time and number of Raft messages per put and per get. The requests
    /// use the keys that start with `prefix`.
    async fn measure(cluster: &Cluster, prefix: &'static str) -> Result<Costs> {
        Ok(Costs {
            put: measure_cost(cluster, prefix, true).await?,
            get: measure_cost(cluster, prefix, false).await?,
        })
    }
}

async fn measure_cost(cluster: &Cluster, prefix: &'static str, is_put: bool) -> Result<Cost> {
    let mut first = cluster.client(Options::default()).await?;
    // The scan fills the client's region cache, which its clones then use.
    first.scan("", prefix.as_bytes(), &prefix_end(prefix), 10_240).await?;
    cluster.progress.step(if is_put { "puts" } else { "gets" });
    let (stop, completed) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
    let mut clients = JoinSet::new();
    for number in 0..CLIENTS as u64 {
        clients.spawn(run_client(first.clone(), number, prefix, is_put, stop.clone(), completed.clone()));
    }
    tokio::time::sleep(MEASURE_DURATION / 3).await;
    let (count, before) = (completed.load(Ordering::Relaxed), resources_used(cluster)?);
    tokio::time::sleep(MEASURE_DURATION).await;
    let (count, after) = (completed.load(Ordering::Relaxed) - count, resources_used(cluster)?);
    stop.store(true, Ordering::Relaxed);
    while let Some(result) = clients.join_next().await {
        result??;
    }
    let per_request = |total: f64| total / count.max(1) as f64;
    let (micros, messages) =
        (per_request(after.cpu_micros - before.cpu_micros), per_request(after.messages - before.messages));
    cluster.progress.step(format!(
        "{} requests per second, {micros:.0} µs of CPU time each",
        count / MEASURE_DURATION.as_secs()
    ));
    Ok(Cost { cpu_micros: micros, messages })
}

/// Returns the resources that the stores have used since they started.
fn resources_used(cluster: &Cluster) -> Result<Cost> {
    let time = (0..STORES).map(|index| cpu_time(cluster.pid(index)?)).sum::<Result<Duration>>()?;
    let sent = (0..STORES).map(|index| cluster.store(index).metric_sum("tinykv_raft_messages_sent_total"));
    Ok(Cost { cpu_micros: time.as_secs_f64() * 1e6, messages: sent.sum::<Result<u64>>()? as f64 })
}

async fn run_client(
    mut client: Client,
    number: u64,
    prefix: &'static str,
    is_put: bool,
    stop: Arc<AtomicBool>,
    completed: Arc<AtomicU64>,
) -> Result<()> {
    for iteration in 0_u64.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let key = key(prefix, (iteration * CLIENTS as u64 + number).wrapping_mul(7919) % KEYS);
        if is_put {
            client.put("", &key, &value(iteration, 64)).await?;
        } else {
            client.get("", &key).await?;
        }
        completed.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}

/// Waits until the balancer has stopped moving leaders, and nearly all regions hibernate.
async fn wait_until_quiet(cluster: &Cluster) -> Result<()> {
    const POLL_INTERVAL: Duration = Duration::from_secs(2);
    cluster.progress.step("waiting for the balancer to finish, and for the regions to hibernate");
    let (started_at, mut before) = (Instant::now(), resources_used(cluster)?.messages);
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let sent = resources_used(cluster)?.messages;
        let rate = (sent - std::mem::replace(&mut before, sent)) / POLL_INTERVAL.as_secs_f64();
        if rate < SETTLED_MESSAGES_MAX {
            return Ok(());
        }
        if started_at.elapsed() > TIMEOUT {
            bail!("the idle stores still send {rate:.0} Raft messages per second after {TIMEOUT:?}");
        }
        cluster.progress.detail(format!("{rate:.0} Raft messages per second"));
    }
}

/// Measures each store's CPU usage while the cluster gets no requests. Checks that it is at most
/// `percent_max` percent of one core. `count` is the number of regions in the cluster, and is used to label
/// the results in `rows`.
async fn check_idle_cpu(cluster: &Cluster, (count, percent_max): (u64, f64), rows: &mut Rows) -> Result<()> {
    let before = (0..STORES).map(|index| cpu_time(cluster.pid(index)?)).collect::<Result<Vec<Duration>>>()?;
    pause(&cluster.progress, &format!("{count} idle regions"), IDLE_DURATION).await;
    let mut highest_percent = 0.0_f64;
    for (index, before) in before.into_iter().enumerate() {
        highest_percent = highest_percent
            .max((cpu_time(cluster.pid(index)?)? - before).as_secs_f64() / IDLE_DURATION.as_secs_f64());
    }
    let description = format!("{count} idle regions: CPU usage of a store");
    rows.check_at_most(&description, percent_max, highest_percent * 100.0, "%");
    let memory = megabytes(resident_bytes(cluster.pid(0)?)?);
    rows.check(format!("{count} idle regions: memory of a store"), format!("{memory:.0} MB"), true);
    Ok(())
}

async fn measure_restart(cluster: &mut Cluster) -> Result<f64> {
    cluster.progress.step("killing and restarting a store");
    cluster.kill(0)?;
    Ok(milliseconds(cluster.restart(0)?) / 1000.0)
}

/// Draws a bar chart of the microseconds per put and per get, by the number of regions.
fn draw_chart(costs: &[(u64, Costs)]) -> Result<()> {
    let highest =
        costs.iter().flat_map(|(_, costs)| [costs.put.cpu_micros, costs.get.cpu_micros]).fold(1.0, f64::max);
    let mut bars = String::new();
    for (n, (count, Costs { put, get })) in costs.iter().enumerate() {
        let left = 60 + n * 130;
        for (index, micros, colour) in [(0, put.cpu_micros, "#3b6ea8"), (45, get.cpu_micros, "#c9822b")] {
            let height = micros / highest * 160.0;
            let (x, y) = (left + index, 200.0 - height);
            writeln!(bars, r#"<rect x="{x}" y="{y:.0}" width="40" height="{height:.0}" fill="{colour}"/>"#)?;
            writeln!(bars, r#"<text x="{}" y="{:.0}">{micros:.0}</text>"#, x + 20, y - 6.0)?;
        }
        writeln!(
            bars,
            r#"<text x="{}" y="222">{count} region{}</text>"#,
            left + 42,
            if *count == 1 { "" } else { "s" }
        )?;
    }
    let svg = format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 600 270" font-family="sans-serif" font-size="13" text-anchor="middle">
<rect width="600" height="270" fill="white"/>
{bars}<text x="300" y="252">CPU time of three stores for a put (blue) and a get (orange), in µs, {CLIENTS} clients</text>
</svg>
"#
    );
    let path = std::env::current_exe()?.with_file_name("bench-regions.svg");
    std::fs::write(&path, svg).with_context(|| format!("cannot write {}", path.display()))?;
    println!("  the chart is in {}", path.display());
    Ok(())
}
