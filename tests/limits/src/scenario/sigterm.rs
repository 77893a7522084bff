//! The leader gets SIGTERM while clients write.
//!
//! It must shut down gracefully: transfer leadership, finish requests in flight, and redirect new ones. No
//! write may have an unknown outcome, and another store must take over at once. After a crash, the failover
//! takes a second or two.

use std::time::Duration;

use anyhow::Result;
use client::Options;

use crate::bench::{Bench, pause};
use crate::figures::{longest_gap, milliseconds};
use crate::table::Rows;
use crate::writers::{Writers, most_frequent};

const TIMES: u64 = 8;
const WRITERS: usize = 16;
const VALUE_BYTES: usize = 128;
/// The period after SIGTERM in which the gaps between acknowledged writes are measured.
const LOOK: Duration = Duration::from_secs(4);
/// The pause in which the cluster settles before the next SIGTERM.
const SETTLE: Duration = Duration::from_secs(2);

/// The limit on the gap between two acknowledged writes, in milliseconds.
const GAP_MS: f64 = 500.0;
/// The limit on the time that a store takes to exit after SIGTERM, in seconds. It allows for the shutdown's
/// grace period and for closing the databases.
const ENDED_SECONDS: f64 = 5.0;

pub async fn run(bench: &Bench, rows: &mut Rows) -> Result<()> {
    let mut cluster = bench.start_cluster()?;
    cluster.leader().await?;
    let writers = Writers::start(&cluster, WRITERS, VALUE_BYTES, Options::default()).await?;
    let times = bench.scaled_count(TIMES).max(2);
    let (mut signals, mut slowest, mut clean) = (Vec::new(), Duration::ZERO, 0);
    for number in 1..=times {
        pause(&cluster.progress, "writing", SETTLE).await;
        let leader = cluster.leader().await?;
        cluster.progress.step(format!("SIGTERM {number} of {times}, to store {}", leader + 1));
        signals.push(writers.now());
        let (is_clean, took) = cluster.stop(leader)?;
        (slowest, clean) = (slowest.max(took), clean + u64::from(is_clean));
        tokio::time::sleep(LOOK.saturating_sub(took)).await;
        cluster.restart(leader)?;
        cluster.wait_until_caught_up().await?;
    }
    cluster.progress.step("waiting for the last writes");
    let account = writers.stop().await;
    let gaps = signals.iter().map(|at| longest_gap(&account.ack_times, *at, *at + LOOK));
    let gaps: Vec<f64> = gaps.map(milliseconds).collect();
    let longest = gaps.iter().copied().fold(0.0, f64::max);
    rows.check_at_most("time until writes resume", GAP_MS, longest, "ms");
    let why = most_frequent(&account.unknown_errors);
    rows.check(
        "no write has an unknown outcome",
        format!(
            "{} unknown outcomes and {} acknowledged writes in {times} shutdowns{}",
            account.unknown_errors.len(),
            account.ack_times.len(),
            why.map(|(why, _)| format!(": {why}")).unwrap_or_default()
        ),
        account.unknown_errors.is_empty(),
    );
    let others: Vec<String> = [account.rejected_errors.clone(), account.failed_errors.clone()].concat();
    let why = most_frequent(&others).map(|(why, _)| format!(": {why}")).unwrap_or_default();
    rows.check("no write is rejected", format!("{} rejected{why}", others.len()), others.is_empty());
    rows.check_at_most("time for a store to exit", ENDED_SECONDS, slowest.as_secs_f64(), "s");
    rows.check("a store exits with status 0 after SIGTERM", format!("{clean} of {times}"), clean == times);
    let lost = account.find_lost_writes(&mut cluster.client(Options::default()).await?, VALUE_BYTES).await?;
    rows.check_no_violations("no acknowledged write is lost", &lost);
    Ok(())
}
