//! `make bench-requests`: counts the allocations and instructions of one request, summed over three stores.
//!
//! The counts cover everything from the key-value service down to the engine, but neither gRPC nor the
//! kernel. To count instructions, the program runs itself under valgrind, with the name of one case as its
//! argument.

#[path = "../../src/allocator.rs"]
mod allocator;
mod cluster;
mod transfers;

use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use kv::client::Call;
use proto::kvrpcpb::*;

use cluster::Cluster;

const CASES: [&str; 6] = [
    "put",
    "put, 64 in flight",
    "get",
    "read of ten keys",
    "transfer, 64 in flight",
    "cross-transfer, 64 in flight",
];
/// The number of stored keys, which all fit into the engine's memtables.
const KEYS: u64 = 2_000;
/// The number of measured requests.
const REQUESTS: u64 = 640;

fn main() -> Result<()> {
    if let Some(case) = std::env::args().nth(1) {
        return run(&case).map(drop);
    }
    println!("| request | allocations | instructions |\n|---|--:|--:|");
    for case in CASES {
        let allocations = run(case)? as f64 / REQUESTS as f64;
        println!("| {case} | {allocations:.1} | {} |", count_instructions(case)? / REQUESTS);
    }
    Ok(())
}

/// Runs one case on a new cluster, and returns the allocations of all its measured requests.
fn run(case: &str) -> Result<u64> {
    let dir = tempfile::tempdir()?;
    let (cluster, value) = (&mut Cluster::start(dir.path())?, Bytes::from(vec![7; 128]));
    // Consecutive numbers give keys that are far apart.
    let key = |number: u64| Bytes::from(format!("key-{:08}", number * 811 % KEYS));
    let put = |number| RawPutRequest { key: key(number), value: value.clone(), ..Default::default() };
    cluster.call(0, (0..KEYS).map(put).collect(), 64)?;
    match case {
        "put" => measure(cluster, put, 1, |response| response.error.is_empty()),
        "put, 64 in flight" => measure(cluster, put, 64, |response| response.error.is_empty()),
        "get" => {
            let get = |number| RawGetRequest { key: key(number), ..Default::default() };
            measure(cluster, get, 1, |response| response.value == value)
        }
        "read of ten keys" => {
            let mutation =
                |number| Mutation { key: key(number), value: value.slice(..8), ..Default::default() };
            let (mutations, keys) = ((0..KEYS).map(mutation).collect(), (0..KEYS).map(key).collect());
            let prewrite =
                PrewriteRequest { mutations, primary_lock: key(0), start_version: 1, ..Default::default() };
            cluster.call(0, vec![prewrite], 1)?;
            cluster.call(
                0,
                vec![CommitRequest { keys, start_version: 1, commit_version: 2, context: None }],
                1,
            )?;
            let read = |number: u64| {
                let mut keys: Vec<Bytes> = (10 * number..).take(10).map(key).collect();
                keys.sort();
                BatchGetRequest { keys, version: 3, context: None }
            };
            measure(cluster, read, 1, |response| {
                response.pairs.iter().filter(|pair| pair.value.len() == 8).count() == 10
            })
        }
        "transfer, 64 in flight" => measure_transfers(cluster, false),
        "cross-transfer, 64 in flight" => measure_transfers(cluster, true),
        _ => bail!("there is no case {case:?}: choose one of {CASES:?}"),
    }
}

/// Sends the requests twice, and returns the allocations of the second time.
fn measure<C: Call>(
    cluster: &mut Cluster,
    request: impl Fn(u64) -> C,
    in_flight: usize,
    is_expected: impl Fn(&C::Answer) -> bool,
) -> Result<u64> {
    let requests: Vec<C> = (0..REQUESTS).map(request).collect();
    cluster.call(0, requests.clone(), in_flight)?;
    let before = allocator::calls();
    let responses = counted(|| cluster.call(0, requests, in_flight))?;
    ensure!(responses.iter().all(is_expected), "a response is wrong");
    Ok(allocator::calls() - before)
}

/// Runs the transfers twice, and returns the allocations of the second time.
fn measure_transfers(cluster: &mut Cluster, crosses_regions: bool) -> Result<u64> {
    let accounts = transfers::accounts(REQUESTS, crosses_regions);
    transfers::run(cluster, &accounts)?;
    let before = allocator::calls();
    counted(|| transfers::run(cluster, &accounts))?;
    Ok(allocator::calls() - before)
}

/// The only function whose instructions valgrind counts.
#[inline(never)]
fn counted<T>(work: impl FnOnce() -> T) -> T {
    std::hint::black_box(work())
}

fn count_instructions(case: &str) -> Result<u64> {
    let dir = tempfile::tempdir()?;
    let mut valgrind = Command::new("valgrind");
    valgrind.args(["--tool=callgrind", "--toggle-collect=bench_requests::counted*"]);
    let output = valgrind.arg(std::env::current_exe()?).arg(case).current_dir(&dir).output();
    let output = output.context("cannot run valgrind, which counts the instructions: install it")?;
    let log = String::from_utf8_lossy(&output.stderr);
    let count = log.lines().find_map(|line| line.split_once("Collected : ")?.1.trim().parse().ok());
    count
        .filter(|count| output.status.success() && *count > 0)
        .with_context(|| format!("valgrind has failed:\n{log}"))
}
