//! A follower returns after an outage, while writes continue.
//!
//! The leader retains less log than is written during the outage, so the follower needs a snapshot of the
//! whole region, and the log keeps growing during the transfer. The follower must still catch up, and neither
//! its memory nor its directory may grow with the time that this takes. The scenario runs twice: with a
//! killed follower, and with a paused one whose connections never broke.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use launcher::usage::{peak_memory_bytes, reset_peak_memory};
use launcher::{Signal, signal};
use runtime::disk;

use crate::bench::{Bench, Cluster, STORES, pause};
use crate::figures::megabytes;
use crate::load;
use crate::paced::{OpenLoopClients, Pace};
use crate::table::Rows;

/// The size of the region, in bytes.
const REGION_BYTES: u64 = 2_000_000_000;
const VALUE_BYTES: usize = 16_000;
const PREFIX: &str = "region/";
/// The total rate of the steady writes, in MB per second.
const WRITTEN_MB_PER_SECOND: f64 = 5.0;
const WRITERS: u64 = 4;
/// The duration of the follower's outage. `--scale` does not shorten it, because the follower must need a
/// snapshot: the 150 MB that are written meanwhile exceed the 64 MiB of log that the leader keeps.
const OUTAGE_DURATION: Duration = Duration::from_secs(30);

/// The time within which the follower must catch up, in seconds.
const CAUGHT_UP_SECONDS: f64 = 120.0;
/// The limit on each store's peak memory while the follower catches up, in MB.
const MEMORY_MB: f64 = 600.0;
/// The limit on the size of the follower's directory, in MB: three times the full region. Like the other limits,
/// it does not shrink with `--scale`, because the log and the journals do not.
const DIRECTORY_MB: f64 = 3.0 * REGION_BYTES as f64 / 1e6;
/// The fraction of the target write rate that must be achieved while the follower is down or catching up.
const WRITE_RATE_FRACTION_MIN: f64 = 0.6;

/// The maximum time to wait for the follower to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(180);
/// The interval between checks whether the follower has caught up.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The kind of the follower's outage.
#[derive(Clone, Copy, PartialEq)]
enum Outage {
    Killed,
    Stopped,
}

pub async fn run(bench: &Bench, rows: &mut Rows) -> Result<()> {
    let mut cluster = bench.start_cluster()?;
    let keys = bench.scaled_count(REGION_BYTES / VALUE_BYTES as u64);
    load::fill(&cluster, PREFIX, keys, VALUE_BYTES).await?;
    cluster.wait_until_caught_up().await?;
    let interval_seconds = VALUE_BYTES as f64 * WRITERS as f64 / (WRITTEN_MB_PER_SECOND * 1e6);
    let pace = Pace {
        clients: WRITERS,
        interval: Duration::from_secs_f64(interval_seconds),
        is_put: true,
        prefix: PREFIX,
        key_count: keys,
        value_bytes: VALUE_BYTES,
    };
    for outage in [Outage::Killed, Outage::Stopped] {
        let writers = OpenLoopClients::start(&cluster, &[pace]).await?;
        let result = check_follower_returns(&mut cluster, outage, rows).await;
        let time = writers.now();
        let written = megabytes(writers.stop().await.between(Duration::ZERO, time).bytes_written());
        result?;
        rows.check_at_least(
            &format!("{}: write rate during outage and catch-up", outage.name()),
            WRITTEN_MB_PER_SECOND * WRITE_RATE_FRACTION_MIN,
            written / time.as_secs_f64(),
            "MB/s",
        );
        cluster.wait_until_caught_up().await?;
    }
    Ok(())
}

async fn check_follower_returns(cluster: &mut Cluster, outage: Outage, rows: &mut Rows) -> Result<()> {
    let leader = cluster.leader().await?;
    let follower = (leader + 1) % STORES;
    let name = outage.name();
    match outage {
        Outage::Killed => cluster.kill(follower)?,
        Outage::Stopped => signal(cluster.pid(follower)?, Signal::STOP)?,
    }
    for index in (0..STORES).filter(|index| *index != follower) {
        reset_peak_memory(cluster.pid(index)?)?;
    }
    pause(&cluster.progress, &format!("a follower is {name}"), OUTAGE_DURATION).await;
    let started_at = Instant::now();
    match outage {
        Outage::Killed => drop(cluster.restart(follower)?),
        Outage::Stopped => {
            reset_peak_memory(cluster.pid(follower)?)?;
            signal(cluster.pid(follower)?, Signal::CONT)?;
        }
    }
    let (elapsed, directory) = wait_for_catch_up(cluster, follower, started_at).await?;
    rows.check_at_most(&format!("{name}: time to catch up"), CAUGHT_UP_SECONDS, elapsed.as_secs_f64(), "s");
    let follower_mb = megabytes(peak_memory_bytes(cluster.pid(follower)?)?);
    rows.check_at_most(&format!("{name}: peak memory of the follower"), MEMORY_MB, follower_mb, "MB");
    let mut others_mb = 0.0_f64;
    for index in (0..STORES).filter(|index| *index != follower) {
        others_mb = others_mb.max(megabytes(peak_memory_bytes(cluster.pid(index)?)?));
    }
    rows.check_at_most(&format!("{name}: peak memory of the other stores"), MEMORY_MB, others_mb, "MB");
    rows.check_at_most(
        &format!("{name}: size of the follower's directory"),
        DIRECTORY_MB,
        megabytes(directory),
        "MB",
    );
    Ok(())
}

/// Waits until the follower has caught up, by polling the applied indexes of the follower and the leader. The
/// follower has caught up when it reaches the index that the leader had one poll earlier. Returns how long
/// that took, and the peak size of the follower's directory.
async fn wait_for_catch_up(
    cluster: &mut Cluster,
    follower: usize,
    started_at: Instant,
) -> Result<(Duration, u64)> {
    cluster.progress.step("the follower has returned");
    let (mut target_index, mut largest) = (u64::MAX, 0);
    loop {
        largest = largest.max(disk::used(cluster.path(follower)));
        let exited = cluster.describe_exited_stores()?;
        ensure!(exited.is_empty(), "{exited}");
        // A busy store may not return its metrics in time.
        let follower_applied = cluster.store(follower).applied_index_sum().unwrap_or(0);
        let elapsed = started_at.elapsed();
        if follower_applied >= target_index || elapsed > CATCH_UP_TIMEOUT {
            return Ok((elapsed, largest));
        }
        let Ok(applied) = cluster.store(cluster.leader().await?).applied_index_sum() else {
            // The leader is too busy to respond. Its earlier index would be too easy a goal to reach.
            target_index = u64::MAX;
            continue;
        };
        target_index = applied;
        let occupied = megabytes(largest);
        cluster.progress.detail(format!(
            "the follower is {} entries behind; its directory peaked at {occupied:.0} MB",
            target_index.saturating_sub(follower_applied)
        ));
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

impl Outage {
    fn name(self) -> &'static str {
        match self {
            Outage::Killed => "killed",
            Outage::Stopped => "stopped",
        }
    }
}
