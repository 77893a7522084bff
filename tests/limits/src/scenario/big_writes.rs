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
const TIME: Duration = Duration::from_secs(20);
/// The minimum duration of the writes, however much `--scale` shortens the scenario.
const TIME_MIN: Duration = Duration::from_secs(5);
/// The number of equal periods into which the scenario's duration is divided. At least one write must succeed
/// in each.
const PARTS: u32 = 4;
/// How long the cluster is left to settle before and after the scenario's burst of large writes. The Raft
/// term is read after each pause, to check that the burst caused no election.
const SETTLE: Duration = Duration::from_secs(3);
/// The client's timeout for a write.
const TIMEOUT: Duration = Duration::from_secs(10);

pub async fn run(bench: &Bench, rows: &mut Rows) -> Result<()> {
    let mut cluster = bench.start_cluster()?;
    cluster.leader().await?;
    pause(&cluster.progress, "settling", SETTLE).await;
    let before = cluster.term().await?;
    for place in 0..STORES {
        reset_peak_memory(cluster.pid(place)?)?;
    }
    let options = Options { timeout: TIMEOUT, attempt_timeout: TIMEOUT, ..Options::default() };
    let writers = Writers::start(&cluster, WRITERS, VALUE_BYTES, options).await?;
    let time = bench.scaled_duration(TIME, TIME_MIN);
    pause(&cluster.progress, "48 clients write 7 MB each", time).await;
    let end = writers.now();
    cluster.progress.step("waiting for the last writes");
    let account = writers.stop().await;
    pause(&cluster.progress, "settling", SETTLE).await;
    let after = cluster.term().await?;
    rows.check(
        "no new leader is elected",
        if after == before {
            format!("term {before}")
        } else {
            format!("the Raft term rose from {before} to {after}")
        },
        after == before,
    );
    let part = end / PARTS;
    let done = (0..PARTS)
        .map(|n| account.ack_times.iter().filter(|at| (part * n..part * (n + 1)).contains(*at)).count());
    let done: Vec<usize> = done.collect();
    let others = account.unknown_errors.len() + account.rejected_errors.len() + account.failed_errors.len();
    rows.check(
        "writes succeed in each quarter of the run",
        format!("successful writes per quarter: {done:?}; {others} writes failed"),
        done.iter().all(|count| *count > 0),
    );
    let ended = cluster.describe_exited_stores()?;
    if ended.is_empty() {
        let peaks =
            (0..STORES).map(|place| peak_memory_bytes(cluster.pid(place)?)).collect::<Result<Vec<_>>>()?;
        let most = megabytes(peaks.into_iter().max().unwrap_or(0));
        rows.check("no store has stopped", format!("at most {most:.0} MB of memory"), true);
    } else {
        rows.check_no_violations("no store has stopped", &ended);
    }
    Ok(())
}
