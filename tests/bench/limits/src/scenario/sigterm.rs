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

const ROUNDS: u64 = 8;
const WRITERS: usize = 16;
const VALUE_BYTES: usize = 128;
/// The period after SIGTERM in which the gaps between acknowledged writes are measured.
const MEASURE_DURATION: Duration = Duration::from_secs(4);
/// The pause in which the cluster settles before the next SIGTERM.
const SETTLE_TIME: Duration = Duration::from_secs(2);

/// The limit on the gap between two acknowledged writes, in milliseconds.
const GAP_MS: f64 = 500.0;
/// The limit on the time that a store takes to exit after SIGTERM, in seconds. It allows for the shutdown's
/// grace period and for closing the databases.
const EXIT_SECONDS_MAX: f64 = 5.0;

pub async fn run(bench: &Bench, rows: &mut Rows) -> Result<()> {
    let mut cluster = bench.start_cluster()?;
    cluster.leader().await?;
    let writers = Writers::start(&cluster, WRITERS, VALUE_BYTES, Options::default()).await?;
    let rounds = bench.scaled_count(ROUNDS).max(2);
    let (mut signals, mut slowest, mut clean) = (Vec::new(), Duration::ZERO, 0);
    for number in 1..=rounds {
        pause(&cluster.progress, "writing", SETTLE_TIME).await;
        let leader = cluster.leader().await?;
        cluster.progress.step(format!("SIGTERM {number} of {rounds}, to store {}", leader + 1));
        signals.push(writers.now());
        let (is_clean, elapsed) = cluster.stop(leader)?;
        (slowest, clean) = (slowest.max(elapsed), clean + u64::from(is_clean));
        tokio::time::sleep(MEASURE_DURATION.saturating_sub(elapsed)).await;
        cluster.restart(leader)?;
        cluster.wait_until_caught_up().await?;
    }
    cluster.progress.step("waiting for the last writes");
    let outcomes = writers.stop().await;
    let gaps = signals.iter().map(|at| longest_gap(&outcomes.ack_times, *at, *at + MEASURE_DURATION));
    let gaps: Vec<f64> = gaps.map(milliseconds).collect();
    let longest = gaps.iter().copied().fold(0.0, f64::max);
    rows.check_at_most("time until writes resume", GAP_MS, longest, "ms");
    let reason = most_frequent(&outcomes.unknown_errors);
    rows.check(
        "no write has an unknown outcome",
        format!(
            "{} unknown outcomes and {} acknowledged writes in {rounds} shutdowns{}",
            outcomes.unknown_errors.len(),
            outcomes.ack_times.len(),
            reason.map(|(reason, _)| format!(": {reason}")).unwrap_or_default()
        ),
        outcomes.unknown_errors.is_empty(),
    );
    let other_errors: Vec<String> =
        [outcomes.rejected_errors.clone(), outcomes.failed_errors.clone()].concat();
    let reason = most_frequent(&other_errors).map(|(reason, _)| format!(": {reason}")).unwrap_or_default();
    rows.check(
        "no write is rejected",
        format!("{} rejected{reason}", other_errors.len()),
        other_errors.is_empty(),
    );
    rows.check_at_most("time for a store to exit", EXIT_SECONDS_MAX, slowest.as_secs_f64(), "s");
    rows.check("a store exits with status 0 after SIGTERM", format!("{clean} of {rounds}"), clean == rounds);
    let lost = outcomes.find_lost_writes(&mut cluster.client(Options::default()).await?, VALUE_BYTES).await?;
    rows.check_no_violations("no acknowledged write is lost", &lost);
    Ok(())
}
