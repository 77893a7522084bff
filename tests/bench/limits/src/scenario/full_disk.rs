//! The disks of both followers fill up.
//!
//! The leader has free space and its followers do not. Writes must be rejected promptly and with a clear
//! error, before a follower's disk is completely full and forces it to stop. Reads must continue, and writes
//! must resume once there is space again.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use client::Options;
use launcher::SmallDisk;
use runtime::disk;

use crate::bench::{Bench, Cluster, STORES, mount_or_skip, pause};
use crate::figures::{megabytes, milliseconds};
use crate::load::{key, value};
use crate::paced::{OpenLoopClients, PROBES};
use crate::table::Rows;
use crate::writers::{Writers, most_frequent};

/// The initial size of each follower's disk, in MiB.
const DISK_MIB: u64 = 420;
/// The size of each follower's disk after it is enlarged, in MiB.
const LARGER_DISK_MIB: u64 = 1500;
const WRITERS: usize = 8;
const VALUE_BYTES: usize = 64_000;
/// If this much time passes without a successful write, the scenario considers the followers' disks full and
/// stops writing.
const REJECTION_PERIOD: Duration = Duration::from_secs(8);
/// The maximum time spent writing to fill the followers' disks.
const FILL_TIMEOUT: Duration = Duration::from_secs(120);
/// The client's timeout for a write, including its retries.
const TIMEOUT: Duration = Duration::from_secs(3);
/// How long reads are measured while writes are rejected.
const READ_DURATION: Duration = Duration::from_secs(10);
/// The maximum number of times that the scenario kills the leader in order to get the first store elected.
/// The scenario fills the disks of the other two stores, so those two must be the followers.
const KILLS_MAX: usize = 20;

/// The time within which a write must be rejected while the disks are full, in milliseconds.
const REJECTION_MS_MAX: f64 = 1000.0;
/// The number of writes that are sent while the disks are full. All must be rejected.
const REJECTED_WRITES: u64 = 20;
/// The limit on the 99th percentile of read latency while the disks are full, in milliseconds.
const READ_P99_MS: f64 = 200.0;
/// The time within which writes must resume after space is freed.
const RESUME_TIMEOUT: Duration = Duration::from_secs(30);

pub async fn run(bench: &Bench, rows: &mut Rows) -> Result<()> {
    let directory = bench.create_temp_dir()?;
    let mut disks = Vec::new();
    for index in 1..STORES {
        let path = directory.path().join(format!("store{}", index + 1));
        let requirement = "writes are rejected, reads succeed, no store stops";
        let Some(disk) = mount_or_skip(&path, DISK_MIB, rows, requirement)? else { return Ok(()) };
        disks.push(disk);
    }
    // The cluster is dropped before the disks, and the disks before their directory.
    let mut cluster = Cluster::start(bench, bench.programs.clone(), directory.path())?;
    fill_up(&mut cluster, &disks, rows).await
}

async fn fill_up(cluster: &mut Cluster, disks: &[SmallDisk], rows: &mut Rows) -> Result<()> {
    make_first_store_leader(cluster).await?;
    write_until_rejected(cluster, rows).await?;
    check_rejections_and_reads(cluster, rows).await?;
    rows.check_no_violations("no store has stopped", &cluster.describe_exited_stores()?);
    for disk in disks {
        disk.resize(LARGER_DISK_MIB)?;
    }
    cluster.progress.step("disk space is freed");
    let started_at = Instant::now();
    let mut has_resumed = false;
    while !has_resumed && started_at.elapsed() < RESUME_TIMEOUT {
        // With several regions, the balancer moves leaders to the stores that have space again.
        let mut direct = cluster.direct_to_leader().await?;
        has_resumed =
            direct.put(Bytes::from_static(b"back"), Bytes::from_static(b"again"), TIMEOUT).await.is_ok();
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    rows.check(
        format!("after space is freed, writes resume within {} s", RESUME_TIMEOUT.as_secs()),
        if has_resumed {
            format!("after {:.1} s", started_at.elapsed().as_secs_f64())
        } else {
            "writes did not resume".to_owned()
        },
        has_resumed,
    );
    Ok(())
}

/// Makes the first store the leader. The scenario fills the disks of the other two stores, so those two must
/// be the followers.
///
/// The function kills and restarts the current leader until the first store happens to win an election. It
/// does not stop the leader gracefully, because the resulting change of leader would not last.
async fn make_first_store_leader(cluster: &mut Cluster) -> Result<()> {
    for _ in 0..KILLS_MAX {
        let leader = cluster.leader().await?;
        if leader == 0 {
            return cluster.wait_until_caught_up().await;
        }
        cluster.progress.step("moving leadership to another store");
        cluster.kill(leader)?;
        cluster.leader().await?;
        cluster.restart(leader)?;
        cluster.wait_until_caught_up().await?;
    }
    ensure!(cluster.leader().await? == 0, "the store with the large disk did not become leader");
    Ok(())
}

async fn write_until_rejected(cluster: &Cluster, rows: &mut Rows) -> Result<()> {
    cluster.progress.step("the disks of the followers fill up");
    let options = Options { timeout: TIMEOUT, ..Options::default() };
    let writers = Writers::start(cluster, WRITERS, VALUE_BYTES, options).await?;
    let (started_at, mut progress_at, mut last_count) = (Instant::now(), Instant::now(), 0);
    while progress_at.elapsed() < REJECTION_PERIOD && started_at.elapsed() < FILL_TIMEOUT {
        tokio::time::sleep(Duration::from_millis(100)).await;
        let (acknowledged, failed) = writers.counts();
        if acknowledged > last_count {
            (last_count, progress_at) = (acknowledged, Instant::now());
        }
        let occupied = megabytes(disk::used(cluster.path(1)));
        let written = megabytes((acknowledged * VALUE_BYTES) as u64);
        cluster.progress.detail(format!(
            "{written:.0} MB written, {occupied:.0} MB used on a follower's disk, {failed} writes rejected"
        ));
    }
    let is_rejected = progress_at.elapsed() >= REJECTION_PERIOD;
    let outcomes = writers.stop().await;
    let reason = most_frequent(&outcomes.failed_errors).map(|(reason, _)| reason).unwrap_or_default();
    rows.check(
        "writes are eventually rejected",
        format!("{} failed: {reason}", outcomes.failed_errors.len()),
        is_rejected,
    );
    let reason =
        most_frequent(&outcomes.unknown_errors).map(|(reason, _)| format!(": {reason}")).unwrap_or_default();
    rows.check(
        "no write has an unknown outcome",
        format!("{}{reason}", outcomes.unknown_errors.len()),
        outcomes.unknown_errors.is_empty(),
    );
    Ok(())
}

async fn check_rejections_and_reads(cluster: &mut Cluster, rows: &mut Rows) -> Result<()> {
    cluster.progress.step("sending writes one at a time");
    // This store should be the leader, and it is the only one with free space.
    let mut direct = cluster.connect_directly(0).await?;
    let (mut rejected, mut slowest, mut other_errors) = (0, Duration::ZERO, Vec::new());
    for number in 0..REJECTED_WRITES {
        // Three errors of another kind are enough for the report.
        if other_errors.len() >= 3 {
            break;
        }
        let sent_at = Instant::now();
        match direct.put(key("more/", number), value(number, VALUE_BYTES), TIMEOUT).await {
            Err(reason) if reason.is_full_or_busy() => rejected += 1,
            Err(reason) => other_errors.push(reason.to_string()),
            Ok(()) => other_errors.push("the write succeeded".to_owned()),
        }
        slowest = slowest.max(sent_at.elapsed());
    }
    let reason = most_frequent(&other_errors).map(|(reason, _)| format!("; {reason}")).unwrap_or_default();
    rows.check(
        "a write is rejected with DiskFull or ServerIsBusy",
        format!("{rejected} of {REJECTED_WRITES}{reason}"),
        rejected == REJECTED_WRITES,
    );
    rows.check_at_most(
        "longest response time of a write while the disks are full",
        REJECTION_MS_MAX,
        milliseconds(slowest),
        "ms",
    );
    let reads = OpenLoopClients::start(cluster, &PROBES[1..]).await?;
    pause(&cluster.progress, "reads", READ_DURATION).await;
    let samples = reads.stop().await;
    samples.check_none_failed(rows, "reads keep succeeding", "reads");
    rows.check_at_most("p99 of reads", READ_P99_MS, samples.p99_ms(), "ms");
    Ok(())
}
