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
const AWAY: Duration = Duration::from_secs(30);

/// The time within which the follower must catch up, in seconds.
const CAUGHT_UP_SECONDS: f64 = 120.0;
/// The limit on each store's peak memory while the follower catches up, in MB.
const MEMORY_MB: f64 = 600.0;
/// The limit on the size of the follower's directory, as a multiple of the size of the data.
const DIRECTORY_TIMES_DATA: f64 = 3.0;
/// The fraction of the target write rate that must be achieved while the follower is down or catching up. See
/// "Check resource limits" in `docs/src/HACKING.md`.
const WRITTEN_SHARE: f64 = 0.6;

/// The maximum time to wait for the follower to catch up.
const GIVE_UP: Duration = Duration::from_secs(180);
/// The interval between checks whether the follower has caught up.
const LOOK_AGAIN: Duration = Duration::from_millis(500);

/// The kind of the follower's outage.
#[derive(Clone, Copy, PartialEq)]
enum Absence {
    Killed,
    Stopped,
}

pub async fn run(bench: &Bench, rows: &mut Rows) -> Result<()> {
    let mut cluster = bench.start_cluster()?;
    let keys = bench.scaled_count(REGION_BYTES / VALUE_BYTES as u64);
    load::fill(&cluster, PREFIX, keys, VALUE_BYTES).await?;
    cluster.wait_until_caught_up().await?;
    let every = VALUE_BYTES as f64 * WRITERS as f64 / (WRITTEN_MB_PER_SECOND * 1e6);
    let pace = Pace {
        clients: WRITERS,
        interval: Duration::from_secs_f64(every),
        is_put: true,
        prefix: PREFIX,
        key_count: keys,
        value_bytes: VALUE_BYTES,
    };
    for absence in [Absence::Killed, Absence::Stopped] {
        let writers = OpenLoopClients::start(&cluster, &[pace]).await?;
        let came_back = check_follower_returns(&mut cluster, absence, keys * VALUE_BYTES as u64, rows).await;
        let time = writers.now();
        let written = megabytes(writers.stop().await.between(Duration::ZERO, time).bytes_written());
        came_back?;
        rows.check_at_least(
            &format!("{}: write rate during outage and catch-up", absence.name()),
            WRITTEN_MB_PER_SECOND * WRITTEN_SHARE,
            written / time.as_secs_f64(),
            "MB/s",
        );
        cluster.wait_until_caught_up().await?;
    }
    Ok(())
}

async fn check_follower_returns(
    cluster: &mut Cluster,
    absence: Absence,
    data: u64,
    rows: &mut Rows,
) -> Result<()> {
    let leader = cluster.leader().await?;
    let follower = (leader + 1) % STORES;
    let name = absence.name();
    match absence {
        Absence::Killed => cluster.kill(follower)?,
        Absence::Stopped => signal(cluster.pid(follower)?, Signal::STOP)?,
    }
    for place in (0..STORES).filter(|place| *place != follower) {
        reset_peak_memory(cluster.pid(place)?)?;
    }
    pause(&cluster.progress, &format!("a follower is {name}"), AWAY).await;
    let began = Instant::now();
    match absence {
        Absence::Killed => drop(cluster.restart(follower)?),
        Absence::Stopped => {
            reset_peak_memory(cluster.pid(follower)?)?;
            signal(cluster.pid(follower)?, Signal::CONT)?;
        }
    }
    let (took, directory) = wait_for_catch_up(cluster, follower, began).await?;
    let times = directory as f64 / data as f64;
    rows.check_at_most(&format!("{name}: time to catch up"), CAUGHT_UP_SECONDS, took.as_secs_f64(), "s");
    let own = megabytes(peak_memory_bytes(cluster.pid(follower)?)?);
    rows.check_at_most(&format!("{name}: peak memory of the follower"), MEMORY_MB, own, "MB");
    let mut others = 0.0_f64;
    for place in (0..STORES).filter(|place| *place != follower) {
        others = others.max(megabytes(peak_memory_bytes(cluster.pid(place)?)?));
    }
    rows.check_at_most(&format!("{name}: peak memory of the other stores"), MEMORY_MB, others, "MB");
    rows.check_at_most(
        &format!("{name}: size of the follower's directory"),
        DIRECTORY_TIMES_DATA,
        times,
        "times the data",
    );
    Ok(())
}

/// Waits until the follower has caught up, by polling the applied indexes of the follower and the leader. The
/// follower has caught up when it reaches the index that the leader had one poll earlier. Returns how long
/// that took, and the peak size of the follower's directory.
async fn wait_for_catch_up(
    cluster: &mut Cluster,
    follower: usize,
    began: Instant,
) -> Result<(Duration, u64)> {
    cluster.progress.step("the follower has returned");
    let (mut goal, mut largest) = (u64::MAX, 0);
    loop {
        largest = largest.max(disk::used(cluster.path(follower)));
        let ended = cluster.describe_exited_stores()?;
        ensure!(ended.is_empty(), "{ended}");
        // A busy store may not return its metrics in time.
        let has = cluster.store(follower).applied_index_sum().unwrap_or(0);
        let took = began.elapsed();
        if has >= goal || took > GIVE_UP {
            return Ok((took, largest));
        }
        let Ok(applied) = cluster.store(cluster.leader().await?).applied_index_sum() else {
            // The leader is too busy to respond. Its earlier index would be too easy a goal to reach.
            goal = u64::MAX;
            continue;
        };
        goal = applied;
        let occupied = megabytes(largest);
        cluster.progress.detail(format!(
            "the follower is {} entries behind; its directory peaked at {occupied:.0} MB",
            goal.saturating_sub(has)
        ));
        tokio::time::sleep(LOOK_AGAIN).await;
    }
}

impl Absence {
    fn name(self) -> &'static str {
        match self {
            Absence::Killed => "killed",
            Absence::Stopped => "stopped",
        }
    }
}
