//! Checks that the latency of a transactional read depends on what it returns, and not on the amount of MVCC
//! history (old versions, locks, rollback records, deleted keys) that is stored on or near those keys.
//!
//! Each kind of history is written into two key ranges, and the second gets ten times as much. The reads ask
//! for up to three keys in the middle of a range. They alternate between the two ranges, so that a slow
//! period of the machine affects both. The median latencies of the two ranges are then compared.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use bytes::Bytes;
use client::{Client, Options};
use kv::client::{Call, Link};
use kv::codec::encode_key;
use proto::kvrpcpb::*;
use tokio::task::JoinSet;

use crate::bench::Bench;
use crate::figures::{milliseconds, quantile};
use crate::load;
use crate::table::Rows;

/// The number of extra MVCC write records, such as old versions, on each key that is read. The scenario
/// compares reads in two key ranges. The first range uses this number, and the second uses `HISTORY_FACTOR`
/// times as many.
const RECORDS: u64 = 1_000;
/// The number of locked, committed or deleted keys on each side of the keys that are read. The scenario
/// compares reads in two key ranges. The first range uses this number, and the second uses `HISTORY_FACTOR`
/// times as many.
const KEYS: u64 = 2_000;
/// How many times more MVCC history (old versions, locks and so on) the second key range gets than the first.
const HISTORY_FACTOR: u64 = 10;
/// The maximum factor by which a read may slow down if its key range has `HISTORY_FACTOR` times as much MVCC
/// history (old versions, locks and so on).
const SLOWDOWN_MAX: f64 = 2.0;

/// The number of keys that the scenario reads when it measures latency. These keys are in the middle of each
/// test key range.
const RESULT_KEYS: u64 = 3;
/// The number of times that each read is measured.
const ROUNDS: usize = 101;
/// The maximum number of keys in one transaction while the test data is written.
const TXN_KEYS: usize = 2_000;
/// The TTL of all locks, which must outlast the scenario.
const LOCK_TTL_MS: u64 = 3_600_000;

/// The kinds of MVCC history, such as old versions or rollback records, with which the scenario fills a key
/// range. A read does not return this data, but may be slowed down by it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum History {
    OlderVersions,
    NewerVersions,
    LockRecords,
    RollbackRecords,
    Locks,
    /// Neighbouring keys that were each committed once. Each commit deleted a lock, which left a tombstone in
    /// the column family `lock`.
    CommittedKeys,
    DeletedKeys,
}

const HISTORIES: [(History, &str); 7] = [
    (History::OlderVersions, "older versions"),
    (History::NewerVersions, "newer versions"),
    (History::LockRecords, "lock records"),
    (History::RollbackRecords, "rollback records"),
    (History::Locks, "locks of other keys"),
    (History::CommittedKeys, "committed other keys"),
    (History::DeletedKeys, "deleted other keys"),
];

/// A kind of read request whose latency is measured.
#[derive(Clone, Copy)]
enum Read {
    Get,
    Scan { limit: u32, reverse: bool },
}

const READS: [(Read, &str); 4] = [
    (Read::Get, "get"),
    (Read::Scan { limit: 1, reverse: false }, "scan of one key"),
    (Read::Scan { limit: RESULT_KEYS as u32, reverse: false }, "scan"),
    (Read::Scan { limit: RESULT_KEYS as u32, reverse: true }, "reverse scan"),
];

/// A key range that is filled with one kind of MVCC history, such as old versions. The keys that the scenario
/// reads start with `<prefix>m`. The keys before them start with `<prefix>a`, and the keys after them with
/// `<prefix>z`.
struct Range {
    prefix: String,
    /// The timestamp at which the range is read.
    ts: u64,
}

pub async fn run(bench: &Bench, rows: &mut Rows) -> Result<()> {
    let mut cluster = bench.start_cluster()?;
    let mut client = cluster.client(Options::default()).await?;
    cluster.progress.step("writing the histories");
    let mut writers = JoinSet::new();
    for (history, _) in HISTORIES {
        for factor in [1, HISTORY_FACTOR] {
            let sizes = (bench.scaled_count(RECORDS) * factor, bench.scaled_count(KEYS) * factor);
            writers.spawn(write(client.clone(), format!("{history:?}/{factor:02}/"), history, sizes));
        }
    }
    let mut ranges = writers.join_all().await.into_iter().collect::<Result<Vec<Range>>>()?;
    ranges.sort_by(|a, b| a.prefix.cmp(&b.prefix));
    cluster.wait_until_caught_up().await?;

    for (history, name) in HISTORIES {
        cluster.progress.step(format!("reading after {name}"));
        let prefix = format!("{history:?}/");
        let pair: Vec<&Range> = ranges.iter().filter(|range| range.prefix.starts_with(&prefix)).collect();
        let mut worst = (0.0, String::new());
        for (read, read_name) in READS {
            let (mut short, mut long) = (Vec::new(), Vec::new());
            for _ in 0..ROUNDS {
                short.push(measure_latency(&mut client, pair[0], read).await?);
                long.push(measure_latency(&mut client, pair[1], read).await?);
            }
            let [short, long] = [short, long].map(|times| milliseconds(quantile(times, 0.5)));
            if long / short > worst.0 {
                worst = (long / short, format!("{read_name}: {short:.2} ms, then {long:.2} ms"));
            }
        }
        let requirement =
            format!("slowdown of any read with {HISTORY_FACTOR} times the {name}: at most {SLOWDOWN_MAX}");
        rows.check(requirement, format!("{:.2} ({})", worst.0, worst.1), worst.0 <= SLOWDOWN_MAX);
    }
    rows.check_no_violations("no store has stopped", &cluster.describe_exited_stores()?);
    Ok(())
}

/// Writes the test data of the key range under `prefix`. It first writes the keys that the scenario will
/// read. It then adds the MVCC data that `history` selects, in one of two ways:
///
/// - Versions, lock records and rollback records are added to the keys that will be read, `records` per key.
/// - The other kinds use neighbouring keys, `keys` of them on each side.
async fn write(
    mut client: Client,
    prefix: String,
    history: History,
    (records, keys): (u64, u64),
) -> Result<Range> {
    let keys_with_letter = |letter: char, count: u64| -> Vec<Bytes> {
        (0..count).map(|number| load::key(&format!("{prefix}{letter}"), number)).collect()
    };
    let (result, neighbours) = (
        keys_with_letter('m', RESULT_KEYS),
        [keys_with_letter('a', keys), keys_with_letter('z', keys)].concat(),
    );
    run_transaction(&mut client, Op::Put, &result).await?;
    let before = client.pd().timestamp().await?;
    let (ops, keys) = match history {
        History::OlderVersions | History::NewerVersions => (vec![Op::Put; records as usize], result),
        History::LockRecords => (vec![Op::Lock; records as usize], result),
        History::RollbackRecords => (vec![Op::Rollback; records as usize], result),
        History::Locks | History::CommittedKeys => (vec![Op::Put], neighbours),
        History::DeletedKeys => (vec![Op::Put, Op::Del], neighbours),
    };
    for op in ops {
        for keys in keys.chunks(TXN_KEYS) {
            if history == History::Locks {
                prewrite(&mut client, op, keys).await?;
            } else {
                run_transaction(&mut client, op, keys).await?;
            }
        }
    }
    let ts = if history == History::NewerVersions { before } else { client.pd().timestamp().await? };
    Ok(Range { prefix, ts })
}

/// Starts a transaction that prewrites `op` on `keys`, and returns its start timestamp.
async fn prewrite(client: &mut Client, op: Op, keys: &[Bytes]) -> Result<u64> {
    let start_version = client.pd().timestamp().await?;
    let request = PrewriteRequest {
        mutations: keys
            .iter()
            .map(|key| Mutation { op: op.into(), key: key.clone(), value: "v".into() })
            .collect(),
        primary_lock: keys[0].clone(),
        start_version,
        lock_ttl: LOCK_TTL_MS,
        ..Default::default()
    };
    let errors = send(client, request).await?.errors;
    ensure!(errors.is_empty(), "a prewrite failed: {:?}", errors.first());
    Ok(start_version)
}

/// Runs a transaction that leaves an MVCC write record of the kind `op` on each of `keys`. The transaction
/// prewrites the keys, and then commits or rolls back. Like any real transaction, it therefore also leaves a
/// tombstone in the storage engine for each lock that it removes.
async fn run_transaction(client: &mut Client, op: Op, keys: &[Bytes]) -> Result<()> {
    let start_version = prewrite(client, if op == Op::Rollback { Op::Put } else { op }, keys).await?;
    let keys = keys.to_vec();
    let error = if op == Op::Rollback {
        send(client, BatchRollbackRequest { start_version, keys, context: None }).await?.error
    } else {
        let commit_version = client.pd().timestamp().await?;
        send(client, CommitRequest { start_version, keys, commit_version, ..Default::default() }).await?.error
    };
    ensure!(error.is_none(), "a transaction failed: {error:?}");
    Ok(())
}

/// Sends the get or scan `read` for the keys in the middle of `range`, checks the response, and returns the
/// latency. A scan has no end key, so only its limit stops it before the neighbouring keys.
async fn measure_latency(client: &mut Client, range: &Range, read: Read) -> Result<Duration> {
    let (result, version, started_at) = (format!("{}m", range.prefix), range.ts, Instant::now());
    match read {
        Read::Get => {
            let response =
                send(client, GetRequest { key: load::key(&result, 0), version, ..Default::default() })
                    .await?;
            ensure!(response.value == "v", "a get in {result} returned {response:?}");
        }
        Read::Scan { limit, reverse } => {
            let start_key = load::key(&result, if reverse { RESULT_KEYS } else { 0 });
            let request = ScanRequest { start_key, limit, reverse, version, ..Default::default() };
            let pairs = send(client, request).await?.pairs;
            let found =
                pairs.iter().filter(|pair| pair.key.starts_with(result.as_bytes()) && pair.value == "v");
            ensure!(found.count() == limit as usize, "a scan of {result} returned {pairs:?}");
        }
    }
    Ok(started_at.elapsed())
}

/// Sends an idempotent request to the first region, which holds all keys, and retries it until the timeout.
async fn send<C: Call>(client: &mut Client, request: C) -> Result<C::Answer> {
    let mut attempts = 0;
    loop {
        match Link::send(client, &encode_key(b""), request.clone()).await {
            Ok(response) => return Ok(response),
            Err(error) if error.is_refused || !client.rest(attempts).await => return Err(anyhow!(error.why)),
            Err(_) => attempts += 1,
        }
    }
}
