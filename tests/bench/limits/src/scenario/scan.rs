//! Checks that a store's memory stays bounded when one request asks for a gigabyte of data.
//!
//! The scenario asks for the data in every way that the protocol allows: a scan, a reverse scan, a batch get,
//! and several scans at once. A store may truncate a response if the client can continue after it. Otherwise
//! the store may reject the request. It must not hold the whole result in memory. A client that continues
//! must receive all pairs.
//!
//! The official TiKV clients scan with fixed page sizes, so the scenario also reads ordinary data with these
//! page sizes. It does so from one client and from several at once, by separate calls and on `BatchCommands`
//! streams.
//!
//! By default, mimalloc keeps freed memory for a second, which is not memory that a store holds. So the
//! budget is checked with that delay turned off. With the default, memory must only not grow with the data.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;
use launcher::usage::MemoryGrowth;
use proto::kvrpcpb::{KvPair, RawScanRequest};
use tools::local::Programs;

use crate::bench::{Bench, Cluster, max_growth_mb};
use crate::direct::{CommandStream, Failure};
use crate::figures::megabytes;
use crate::load;
use crate::table::Rows;

/// The number of keys requested. A scan may ask for at most 10,240 pairs.
const KEYS: u64 = 10_000;
const VALUE_BYTES: usize = 100_000;
const PREFIX: &str = "large/";
/// The number of key-value pairs per response when the scenario first reads all data to fill the storage
/// engine's cache. This happens before memory is measured.
const WARM_UP_PAIRS: u32 = 16;
/// The number of concurrent scans.
const SCANS: usize = 4;
/// The data sets that are scanned with the fixed page sizes of the official TiKV clients. The `--scale`
/// option does not change their size.
const FIXED_PAGES: [Data; 2] = [
    Data { prefix: "medium/", count: 300, value_bytes: 40 << 10, page_size: Some(256) },
    Data { prefix: "small/", count: 2 * 10_240, value_bytes: 4 << 10, page_size: Some(10_240) },
];

/// The most that a store's memory may grow while it holds responses, in MB. The configuration reference says
/// that responses take up to twice the option `answers_bytes_max`. That option is 64 MiB by default.
const MEMORY_MB: f64 = (2 * (64 << 20)) as f64 / 1e6;
/// The most that five times the data may add with the allocator's defaults, in MB. It is one response.
const EXTRA_MEMORY_MB_MAX: f64 = MEMORY_MB / 2.0;
/// A script that runs the program `store` in its own directory, without the allocator's delay.
const WITHOUT_PURGE_DELAY: &str = "#!/bin/sh\nMIMALLOC_PURGE_DELAY=0 exec \"${0%/*}/store\" \"$@\"\n";

/// The timeout of one request.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for reading all pairs.
const SCAN_TIMEOUT: Duration = Duration::from_secs(180);
/// The pause before a retry.
const PAUSE: Duration = Duration::from_millis(200);

/// A data set to scan: `count` keys under one prefix, and the page size with which clients read them.
#[derive(Clone, Copy)]
struct Data {
    prefix: &'static str,
    count: u64,
    value_bytes: usize,
    /// A fixed number of pairs per request. Without one, a client asks for as many as the store allows.
    page_size: Option<u32>,
}

impl Data {
    /// Builds the scan for the first page.
    fn scan(self) -> RawScanRequest {
        let limit = self.page_size.unwrap_or(self.count as u32);
        RawScanRequest {
            start_key: self.prefix.into(),
            end_key: load::prefix_end(self.prefix),
            limit,
            ..Default::default()
        }
    }
}

/// The way in which a client sends its requests.
#[derive(Clone, Copy, PartialEq)]
enum Transport {
    /// Each request is a gRPC call, as with the official Rust and Python clients.
    Calls,
    /// All requests share a `BatchCommands` stream, as with the official Go client.
    Stream,
}

pub async fn run(bench: &Bench, rows: &mut Rows) -> Result<()> {
    let large =
        Data { prefix: PREFIX, count: bench.scaled_count(KEYS), value_bytes: VALUE_BYTES, page_size: None };
    check_budget(bench, large, rows).await?;
    check_default_allocator(bench, large, rows).await
}

/// Writes `others` and `large`. Fills the engine's cache, so that its growth is not attributed to a response.
async fn prepare(cluster: &Cluster, others: &[Data], large: Data) -> Result<()> {
    for data in others.iter().chain([&large]) {
        load::fill(cluster, data.prefix, data.count, data.value_bytes).await?;
    }
    cluster.wait_until_caught_up().await?;
    cluster.progress.step("reading all data once, in small responses");
    read_all(cluster, Data { page_size: Some(WARM_UP_PAIRS), ..large }, Transport::Calls).await.map(drop)
}

/// Checks that paging through `large` needs about as much memory as paging through a fifth of it. That
/// fifth is not scaled, because it must fill several responses.
async fn check_default_allocator(bench: &Bench, large: Data, rows: &mut Rows) -> Result<()> {
    let (cluster, fifth) =
        (bench.start_cluster()?, Data { prefix: "fifth/", count: large.count.min(KEYS / 5), ..large });
    prepare(&cluster, &[fifth], large).await?;
    let growth = cluster.track_memory_growth()?;
    cluster.progress.step("paging with the allocator's defaults");
    read_all(&cluster, fifth, Transport::Calls).await?;
    let before = max_growth_mb(&growth)?;
    read_all(&cluster, large, Transport::Calls).await?;
    let description = format!(
        "default allocator, {} values after {}: memory growth beyond {before:.0} MB",
        large.count, fifth.count
    );
    rows.check_at_most(&description, EXTRA_MEMORY_MB_MAX, max_growth_mb(&growth)? - before, "MB");
    Ok(())
}

/// Checks that no way of reading `large` and [`FIXED_PAGES`] makes a store hold more than [`MEMORY_MB`].
async fn check_budget(bench: &Bench, large: Data, rows: &mut Rows) -> Result<()> {
    let directory = bench.create_temp_dir()?;
    let store = directory.path().join("store.sh");
    std::os::unix::fs::symlink(bench.programs.store.canonicalize()?, directory.path().join("store"))?;
    fs::write(&store, WITHOUT_PURGE_DELAY)?;
    fs::set_permissions(&store, Permissions::from_mode(0o700))?;
    let mut cluster = Cluster::start(bench, Programs { store, ..bench.programs.clone() }, directory.path())?;
    prepare(&cluster, &FIXED_PAGES, large).await?;

    // A trial could reuse memory that an earlier one left in the allocator, so all trials share this
    // baseline.
    let growth = cluster.track_memory_growth()?;
    let mut direct = cluster.direct_to_leader().await?;
    cluster.progress.step("a scan");
    let response = describe_response(&direct.scan(large.scan(), TIMEOUT).await);
    check_memory_growth(&format!("a scan ({response})"), MEMORY_MB, &growth, rows)?;

    let mut direct = cluster.direct_to_leader().await?;
    cluster.progress.step("a reverse scan");
    let response = describe_response(&direct.scan(reverse_scan_request(large), TIMEOUT).await);
    check_memory_growth(&format!("a reverse scan ({response})"), MEMORY_MB, &growth, rows)?;

    let mut direct = cluster.direct_to_leader().await?;
    cluster.progress.step("a batch get of all keys");
    let keys = (0..large.count).map(|number| load::key(PREFIX, number)).collect();
    let response = describe_response(&direct.batch_get(keys, TIMEOUT).await);
    check_memory_growth(&format!("a batch get ({response})"), MEMORY_MB, &growth, rows)?;

    cluster.progress.step(format!("{SCANS} scans at once"));
    let succeeded = scan_concurrently(&cluster, large).await?;
    let description = format!("{SCANS} concurrent scans ({succeeded} succeeded)");
    check_memory_growth(&description, MEMORY_MB, &growth, rows)?;

    let mut direct = cluster.direct_to_leader().await?;
    cluster.progress.step("a scan without values");
    let pair_count = direct.scan(RawScanRequest { key_only: true, ..large.scan() }, TIMEOUT).await?.len();
    check_memory_growth(
        &format!("a scan without values ({pair_count} keys received)"),
        MEMORY_MB,
        &growth,
        rows,
    )?;

    for transport in [Transport::Calls, Transport::Stream] {
        check_paged_scans(&cluster, large, (1, transport), &growth, rows).await?;
        for data in FIXED_PAGES {
            check_paged_scans(&cluster, data, (1, transport), &growth, rows).await?;
            check_paged_scans(&cluster, data, (SCANS, transport), &growth, rows).await?;
        }
    }
    rows.check_no_violations("no store has stopped", &cluster.describe_exited_stores()?);
    Ok(())
}

/// Checks that no store's peak memory has grown by more than `limit` MB, adds the result to `rows`, and
/// resets the peaks.
fn check_memory_growth(
    description: &str,
    limit: f64,
    growth: &[MemoryGrowth],
    rows: &mut Rows,
) -> Result<()> {
    rows.check_at_most(&format!("{description}: memory growth"), limit, max_growth_mb(growth)?, "MB");
    growth.iter().try_for_each(MemoryGrowth::reset_peak)
}

/// Builds a request that scans `data` in descending key order. In a reverse scan, the start key is the upper
/// bound.
fn reverse_scan_request(data: Data) -> RawScanRequest {
    let forward = data.scan();
    RawScanRequest {
        start_key: forward.end_key.clone(),
        end_key: forward.start_key.clone(),
        reverse: true,
        ..forward
    }
}

/// Summarizes a response for the result table, as the megabytes received or the kind of error. The store's
/// error text is left out, because it may be long.
fn describe_response(response: &Result<Vec<KvPair>, Failure>) -> String {
    match response {
        Ok(pairs) => {
            let bytes: usize = pairs.iter().map(|pair| pair.key.len() + pair.value.len()).sum();
            format!("{:.0} MB received", megabytes(bytes as u64))
        }
        Err(Failure::Status(status)) => format!("{:?}", status.code()),
        Err(_) => "refused".to_owned(),
    }
}

/// Sends `SCANS` concurrent scans of `data` to the leader, and returns how many succeeded.
async fn scan_concurrently(cluster: &Cluster, data: Data) -> Result<usize> {
    let direct = cluster.direct_to_leader().await?;
    let mut scans = tokio::task::JoinSet::new();
    for _ in 0..SCANS {
        let mut direct = direct.clone();
        // Keep only the number of pairs, or this process would hold four gigabytes of responses.
        scans.spawn(async move { direct.scan(data.scan(), TIMEOUT).await.map(|pairs| pairs.len()) });
    }
    Ok(scans.join_all().await.into_iter().filter(Result::is_ok).count())
}

/// Lets `clients` clients scan all of `data`, page by page and at the same time. Checks that each receives
/// every pair, and that the stores' memory growth, which `growth` tracks, stays within its limit. Adds the
/// results to `rows`.
async fn check_paged_scans(
    cluster: &Cluster,
    data: Data,
    (clients, transport): (usize, Transport),
    growth: &[MemoryGrowth],
    rows: &mut Rows,
) -> Result<()> {
    let Data { count, value_bytes, .. } = data;
    let clients_text = if clients == 1 { "1 client".to_owned() } else { format!("{clients} clients") };
    let transport_text = match transport {
        Transport::Calls => "by separate calls",
        Transport::Stream => "on a stream",
    };
    let description = format!("{count} values of {value_bytes} bytes, {clients_text} {transport_text}");
    cluster.progress.step(format!("paging through {description}"));
    let read = try_join_all((0..clients).map(|_| read_all(cluster, data, transport))).await?;
    let pair_count = read.iter().map(|read| read.pairs).min().unwrap_or(0);
    let responses: u64 = read.iter().map(|read| read.responses).sum();
    let measured = format!("{pair_count} pairs, {responses} responses");
    rows.check(format!("{description}: all are read"), measured, read.iter().all(|read| read.pairs == count));
    check_memory_growth(&description, MEMORY_MB, growth, rows)
}

/// The numbers of key-value pairs and of responses that one client received while it scanned a whole data set
/// page by page.
#[derive(Default)]
struct ScanCounts {
    pairs: u64,
    responses: u64,
    /// The client's `BatchCommands` stream, if it uses one. The stream stays open until all clients are done.
    /// If the store keeps memory for open streams, the measurement therefore includes that memory.
    stream: Option<CommandStream>,
}

/// Scans the whole data set `data`, page by page. Each request continues after the last key of the previous
/// response, and is retried while the store is busy. If the store rejects a page, the page size is halved. If
/// `data` has a fixed page size, a rejection is an error instead.
async fn read_all(cluster: &Cluster, data: Data, transport: Transport) -> Result<ScanCounts> {
    let mut direct = cluster.direct_to_leader().await?;
    let mut request = data.scan();
    let (started_at, mut read) = (Instant::now(), ScanCounts::default());
    loop {
        if transport == Transport::Stream && read.stream.is_none() {
            read.stream = Some(direct.open_batch_stream().await?);
        }
        let response = match &mut read.stream {
            Some(stream) => stream.scan(request.clone(), TIMEOUT).await,
            None => direct.scan(request.clone(), TIMEOUT).await,
        };
        match response {
            Ok(pairs) => {
                let Some(last) = pairs.last() else { return Ok(read) };
                (read.pairs, read.responses) = (read.pairs + pairs.len() as u64, read.responses + 1);
                request.start_key = load::next_key(&last.key);
            }
            Err(error @ Failure::Region(_)) => {
                ensure!(
                    started_at.elapsed() < SCAN_TIMEOUT,
                    "cannot read all data within {SCAN_TIMEOUT:?}: {error}"
                );
                tokio::time::sleep(PAUSE).await;
                if !error.is_full_or_busy() {
                    // The leader has changed, so request the rest from the new one.
                    (direct, read.stream) = (cluster.direct_to_leader().await?, None);
                }
            }
            Err(error) => {
                let limit = request.limit;
                ensure!(
                    data.page_size.is_none() && limit > 1,
                    "a scan of {limit} pairs was rejected: {error}"
                );
                request.limit /= 2;
            }
        }
    }
}
