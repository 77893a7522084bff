//! Many clients repeatedly write large values, and overload the stores.
//!
//! The stores may be slow and may reject writes. But heartbeats must not queue behind entries, so no election
//! may happen, and some writes must succeed throughout.

use std::time::Duration;

use anyhow::Result;
use client::Options;
use launcher::usage::{peak_memory_bytes, reset_peak_memory};

use crate::bench::{Bench, STORES, pause};
use crate::figures::megabytes;
use crate::table::Rows;
use crate::writers::Writers;

const WRITERS: usize = 48;
const VALUE_BYTES: usize = 7_000_000;
const DURATION: Duration = Duration::from_secs(20);
/// The minimum duration of the writes, however much `--scale` shortens the scenario.
const DURATION_MIN: Duration = Duration::from_secs(5);
/// The number of equal periods into which the scenario's duration is divided. At least one write must succeed
/// in each.
const PARTS: u32 = 4;
/// How long the cluster is left to settle before and after the scenario's burst of large writes. The Raft
/// term is read after each pause, to check that the burst caused no election.
const SETTLE_TIME: Duration = Duration::from_secs(3);
/// The client's timeout for a write.
const TIMEOUT: Duration = Duration::from_secs(10);

pub async fn run(bench: &Bench, rows: &mut Rows) -> Result<()> {
    let mut cluster = bench.start_cluster()?;
    cluster.leader().await?;
    pause(&cluster.progress, "settling", SETTLE_TIME).await;
    let term_before = cluster.term().await?;
    for index in 0..STORES {
        reset_peak_memory(cluster.pid(index)?)?;
    }
    let options = Options { timeout: TIMEOUT, attempt_timeout: TIMEOUT, ..Options::default() };
    let writers = Writers::start(&cluster, WRITERS, VALUE_BYTES, options).await?;
    let time = bench.scaled_duration(DURATION, DURATION_MIN);
    pause(&cluster.progress, "48 clients write 7 MB each", time).await;
    let end = writers.now();
    cluster.progress.step("waiting for the last writes");
    let outcomes = writers.stop().await;
    pause(&cluster.progress, "settling", SETTLE_TIME).await;
    let term_after = cluster.term().await?;
    rows.check(
        "no new leader is elected",
        if term_after == term_before {
            format!("term {term_before}")
        } else {
            format!("the Raft term rose from {term_before} to {term_after}")
        },
        term_after == term_before,
    );
    let part = end / PARTS;
    let writes_per_period = (0..PARTS)
        .map(|n| outcomes.ack_times.iter().filter(|at| (part * n..part * (n + 1)).contains(*at)).count());
    let writes_per_period: Vec<usize> = writes_per_period.collect();
    let failures = outcomes.failures;
    rows.check(
        "writes succeed in each quarter of the run",
        format!("successful writes per quarter: {writes_per_period:?}; {failures} writes failed"),
        writes_per_period.iter().all(|count| *count > 0),
    );
    let exited = cluster.describe_exited_stores()?;
    if exited.is_empty() {
        let peaks =
            (0..STORES).map(|index| peak_memory_bytes(cluster.pid(index)?)).collect::<Result<Vec<_>>>()?;
        let peak_mb = megabytes(peaks.into_iter().max().unwrap_or(0));
        rows.check("no store has stopped", format!("at most {peak_mb:.0} MB of memory"), true);
    } else {
        rows.check_no_violations("no store has stopped", &exited);
    }
    Ok(())
}
