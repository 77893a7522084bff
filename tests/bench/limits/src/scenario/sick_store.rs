//! One of three stores is killed, stopped or frozen, or its disk fills up, while clients write to all of
//! thirty regions.
//!
//! The settings are the defaults, so the balancer is active. A region that keeps its leader must reject no
//! write. A region that loses its leader must serve again within the time allowed for an election or a leader
//! transfer. Each region has its own writer, which talks to the stores directly, so that no retry hides a
//! rejection. In the full-disk case, a fourth store joins at the end, and must take over all replicas from
//! the store whose disk is full.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use client::pd::{Pd, RegionInfo};
use launcher::{Signal, SmallDisk};

use tokio::task::JoinSet;

use crate::bench::{Bench, Cluster, STORES, mount_or_skip, pause};
use crate::direct::{DirectClient, Failure};
use crate::figures::longest_gap;
use crate::table::Rows;

const REGIONS: u64 = 30;
/// The zero-based index of the store that is killed, stopped, frozen or runs out of disk space.
const FAULTY_STORE: usize = STORES - 1;
/// The two sizes, in MiB, of the disk that the scenario makes full by shrinking it. The disk starts at the
/// first size and is shrunk to the second. The second is below the 256 MiB that a store keeps free by
/// default, so the store then treats its disk as full.
const DISK_MIB: [u64; 2] = [1000, 100];
/// The pause between two writes to one region.
const WRITE_INTERVAL: Duration = Duration::from_millis(100);
/// The timeout of one write. A writer needs this long to notice a frozen store.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long writes to the regions are observed during a fault. It exceeds the time after which the scheduler
/// notices a store that sends no heartbeats.
const FAULT_DURATION: Duration = Duration::from_secs(30);
/// The time for which the scenario waits for replicas to move.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The limit, in seconds, on how long a region may be unavailable after its leader has disappeared. An
/// election takes up to two seconds, and a split vote adds up to two more.
const ELECTION_S: f64 = 4.5;
/// The longest time, in seconds, that a region may be unavailable during a leader transfer. A longer outage
/// fails the scenario.
const TRANSFER_S: f64 = 1.0;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    Killed,
    Stopped,
    Frozen,
    Full,
}

/// The outcomes of the writes that one client sent to one region while a store was faulty.
#[derive(Default)]
struct Record {
    /// The time of each acknowledged write.
    ack_times: Vec<Duration>,
    /// The indexes of the stores that acknowledged writes, in order and without consecutive repetitions.
    leaders: Vec<usize>,
    /// The number of writes that failed.
    failed_count: usize,
}

pub async fn run(bench: &Bench, rows: &mut Rows) -> Result<()> {
    use Fault::{Frozen, Full, Killed, Stopped};
    for (name, fault) in [("killed", Killed), ("stopped", Stopped), ("frozen", Frozen), ("disk full", Full)] {
        let directory = bench.create_temp_dir()?;
        let path = directory.path().join(format!("store{}", FAULTY_STORE + 1));
        let requirement = "disk full: regions stay writable";
        let disk = if fault == Full { mount_or_skip(&path, DISK_MIB[0], rows, requirement)? } else { None };
        if fault == Full && disk.is_none() {
            continue;
        }
        let mut cluster = Cluster::start_with(bench, bench.programs.clone(), directory.path(), "")?;
        cluster.split_into(REGIONS).await?;
        let (records, duration) = write_during_fault(bench, &mut cluster, fault, disk.as_ref()).await?;
        report(rows, name, fault, &records, duration);
        if fault == Full {
            replace_store(&mut cluster, rows).await?;
        }
    }
    Ok(())
}

/// Injects `fault` while clients write to every region. Returns the results of each region's writer, and the
/// duration of the writing.
async fn write_during_fault(
    bench: &Bench,
    cluster: &mut Cluster,
    fault: Fault,
    disk: Option<&SmallDisk>,
) -> Result<(Vec<Record>, Duration)> {
    let (regions, mut targets) =
        (Pd::connect(&cluster.scheduler_address()).await?.all_regions().await?, Vec::new());
    for info in regions {
        let mut stores = Vec::new();
        for index in 0..STORES {
            let address = cluster.store(index).addr.to_string();
            stores.push(DirectClient::connect(&address, &info.region, index as u64 + 1).await?);
        }
        targets.push((stores, info));
    }
    let (started_at, should_stop, mut writers) =
        (Instant::now(), Arc::new(AtomicBool::new(false)), JoinSet::new());
    for (stores, info) in targets {
        writers.spawn(write(stores, info, started_at, should_stop.clone()));
    }
    pause(&cluster.progress, "writing", Duration::from_secs(2)).await;
    match fault {
        Fault::Killed => cluster.kill(FAULTY_STORE)?,
        Fault::Stopped => _ = tokio::task::block_in_place(|| cluster.stop(FAULTY_STORE))?,
        Fault::Frozen => launcher::signal(cluster.pid(FAULTY_STORE)?, Signal::STOP)?,
        Fault::Full => disk.map_or(Ok(()), |disk| disk.resize(DISK_MIB[1]))?,
    }
    pause(
        &cluster.progress,
        "writing while one store is faulty",
        bench.scaled_duration(FAULT_DURATION, Duration::from_secs(8)),
    )
    .await;
    should_stop.store(true, Ordering::Relaxed);
    let duration = started_at.elapsed();
    Ok((writers.join_all().await, duration))
}

/// Writes to the region `info` until the flag `should_stop` is set, and returns the outcomes, timed from
/// `started_at`. After a failed write, it tries the leader that the error names, or else the next store.
async fn write(
    mut stores: Vec<DirectClient>,
    info: RegionInfo,
    started_at: Instant,
    should_stop: Arc<AtomicBool>,
) -> Record {
    let key = Bytes::from([&info.region.start_key[..], b"+"].concat());
    let (mut index, mut record) =
        (info.leader.map_or(0, |leader| leader.store_id as usize - 1), Record::default());
    let mut has_timed_out = [false; STORES];
    while !should_stop.load(Ordering::Relaxed) {
        match stores[index].put(key.clone(), Bytes::from_static(b"value"), WRITE_TIMEOUT).await {
            Ok(()) => {
                record.ack_times.push(started_at.elapsed());
                record.leaders.extend((record.leaders.last() != Some(&index)).then_some(index));
                has_timed_out = [false; STORES];
                tokio::time::sleep(WRITE_INTERVAL).await;
            }
            Err(failure) => {
                record.failed_count += 1;
                has_timed_out[index] |= matches!(failure, Failure::Status(_));
                let leader_hint = match failure {
                    Failure::Region(error) => error.not_leader.and_then(|redirect| redirect.leader),
                    _ => None,
                };
                let others = (1..=STORES).map(|step| (index + step) % STORES);
                let mut choices =
                    leader_hint.map(|leader| leader.store_id as usize - 1).into_iter().chain(others);
                index = choices.find(|index| !has_timed_out[*index]).unwrap_or_else(|| {
                    has_timed_out = [false; STORES];
                    index
                });
                tokio::time::sleep(WRITE_INTERVAL / 5).await;
            }
        }
    }
    record
}

fn report(rows: &mut Rows, name: &str, fault: Fault, records: &[Record], duration: Duration) {
    let outage = |record: &Record| longest_gap(&record.ack_times, Duration::ZERO, duration).as_secs_f64();
    let (led_by_faulty, others): (Vec<&Record>, Vec<&Record>) =
        records.iter().partition(|record| record.leaders.first().is_none_or(|index| *index == FAULTY_STORE));
    let (same_leader, moved_leader): (Vec<&Record>, Vec<&Record>) =
        others.into_iter().partition(|record| record.leaders.len() == 1);
    let failed: usize = same_leader.iter().map(|record| record.failed_count).sum();
    let written: usize = same_leader.iter().map(|record| record.ack_times.len()).sum();
    rows.check(
        format!("{name}: regions that keep their leader reject no write"),
        format!("{failed} of {} writes failed, in {} regions", failed + written, same_leader.len()),
        failed == 0 && !same_leader.is_empty(),
    );
    let limit = if matches!(fault, Fault::Killed | Fault::Frozen) { ELECTION_S } else { TRANSFER_S };
    for (description, records, limit) in
        [("that it led", led_by_faulty, limit), ("that the balancer moves", moved_leader, TRANSFER_S)]
    {
        if let Some(longest) = records.iter().copied().map(outage).reduce(f64::max) {
            rows.check_at_most(
                &format!("{name}: longest outage of the {} regions {description}", records.len()),
                limit,
                longest,
                "s",
            );
        }
    }
}

/// Adds a store, and waits until it has taken over all replicas of the store whose disk is full.
async fn replace_store(cluster: &mut Cluster, rows: &mut Rows) -> Result<()> {
    cluster.progress.step("a fourth store joins");
    cluster.add_store()?;
    let started_at = Instant::now();
    let is_on_faulty_store =
        |info: &RegionInfo| info.region.peers.iter().any(|peer| peer.store_id == FAULTY_STORE as u64 + 1);
    let mut pd = Pd::connect(&cluster.scheduler_address()).await?;
    while pd.all_regions().await?.iter().any(is_on_faulty_store) && started_at.elapsed() < TIMEOUT {
        tokio::time::sleep(WRITE_INTERVAL).await;
    }
    let description = "disk full: time to move all of the store's replicas to a new store";
    rows.check_at_most(description, TIMEOUT.as_secs_f64() / 2.0, started_at.elapsed().as_secs_f64(), "s");
    rows.check_no_violations("disk full: no store has stopped", &cluster.describe_exited_stores()?);
    Ok(())
}
