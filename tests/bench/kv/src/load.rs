//! Closed-loop benchmark clients, each of which sends its next request when the previous one has completed.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use clap::ValueEnum;
use launcher::usage;
use tokio::task::JoinSet;

use crate::cluster::{Client, Cluster};
use crate::disk;

/// The number of keys for puts and gets.
const KEYS: u64 = 10_000;
/// The number of bank accounts between which `Transfer` transactions move money.
const ACCOUNTS: u64 = 100_000;
/// The number of bank accounts that one transaction creates while the benchmark's data is loaded.
const ACCOUNTS_PER_TXN: usize = 4096;
/// The initial balance of each account.
const BALANCE: &str = "1000";
/// The number of accounts that one `Snapshot` transaction reads.
const SNAPSHOT_KEYS: usize = 10;
/// The length of a value, in bytes.
const VALUE_BYTES: usize = 128;
/// The number of clients that share one connection.
const CLIENTS_PER_CONNECTION: usize = 16;
/// The number of concurrent clients that write the initial keys before the measurement.
const FILLERS: usize = 64;
/// How long each case runs before it is measured.
const WARM_UP: Duration = Duration::from_millis(500);

/// The operations that can be measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Operation {
    /// A raw put.
    Put,
    /// A raw get.
    Get,
    /// A transaction that writes one key. Compared with a raw put, it shows the cost of MVCC versions and
    /// locks.
    TxnPut,
    /// A transaction that reads one key.
    TxnGet,
    /// A transaction that moves money between two of many accounts, which are in one region.
    Transfer,
    /// A transaction that moves money between two accounts in different regions. etcd has no regions, so
    /// there it is an ordinary transfer that merely uses other keys.
    CrossTransfer,
    /// A transaction that reads ten accounts.
    Snapshot,
}

impl Operation {
    /// Returns whether the operation uses the bank accounts of the transaction benchmark, which must then be
    /// created first.
    pub fn uses_accounts(self) -> bool {
        !matches!(self, Operation::Put | Operation::Get)
    }
}

/// A benchmark case: an operation and a number of clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Case {
    /// The operation that each client repeats.
    pub operation: Operation,
    /// The number of concurrent clients.
    pub clients: usize,
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operation = match self.operation {
            Operation::Put => "put",
            Operation::Get => "get",
            Operation::TxnPut => "txn-put",
            Operation::TxnGet => "txn-get",
            Operation::Transfer => "transfer",
            Operation::CrossTransfer => "cross-transfer",
            Operation::Snapshot => "snapshot",
        };
        write!(f, "{operation}-{}", self.clients)
    }
}

/// The measurements of one run of a benchmark case, which is one operation with one number of clients.
pub struct Sample {
    /// The latencies of all completed operations, sorted.
    pub latencies: Vec<Duration>,
    /// The number of transactions aborted by conflicts. They do not count as completed.
    pub aborted: usize,
    /// The duration of the measurement.
    pub elapsed: Duration,
    /// The CPU time that the servers used during the measurement.
    pub cpu_time: Duration,
    /// The CPU time of each server, by thread name.
    pub thread_times: Vec<BTreeMap<String, Duration>>,
    /// The number of bytes that the servers wrote during the measurement.
    pub written_bytes: u64,
    /// The number of disk flushes during the measurement, if the kernel counts them.
    pub flushes: Option<u64>,
}

impl Sample {
    /// Returns the completed operations per second.
    pub fn ops_per_second(&self) -> f64 {
        self.latencies.len() as f64 / self.elapsed.as_secs_f64()
    }

    /// Returns the quantile `q` of the latencies, in milliseconds.
    pub fn latency_ms(&self, q: f64) -> f64 {
        let last = self.latencies.len() - 1;
        self.latencies[(last as f64 * q).round() as usize].as_secs_f64() * 1000.0
    }

    /// Divides `total` by the number of completed operations.
    pub fn per_op(&self, total: f64) -> f64 {
        total / self.latencies.len() as f64
    }
}

/// Preloads the cluster: writes a value for each of the `KEYS` keys that the put and get workloads access.
pub async fn fill(cluster: &impl Cluster) -> Result<()> {
    let clients = clients(cluster, FILLERS).await?;
    let mut tasks = JoinSet::new();
    for (i, mut client) in clients.into_iter().enumerate() {
        tasks.spawn(async move {
            for number in (0..KEYS).skip(i).step_by(FILLERS) {
                client.put(key(number), value(number)).await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(result) = tasks.join_next().await {
        result??;
    }
    Ok(())
}

/// Creates `ACCOUNTS` bank accounts with their initial balance. `name` maps an account's number to its key.
pub async fn open_accounts(cluster: &impl Cluster, name: fn(u64) -> Bytes) -> Result<()> {
    let mut clients = clients(cluster, 1).await?;
    let accounts: Vec<_> = (0..ACCOUNTS).map(|number| (name(number), BALANCE.into())).collect();
    for batch in accounts.chunks(ACCOUNTS_PER_TXN) {
        clients[0].put_all(batch.to_vec()).await?;
    }
    Ok(())
}

/// Flags that tell the clients that the measurement has started, and that it has ended.
struct Phases {
    is_measuring: AtomicBool,
    is_finished: AtomicBool,
}

/// Runs one benchmark case and returns its measurements. Any failed request aborts the case, because the
/// latencies of failed requests would be meaningless.
pub async fn run(cluster: &impl Cluster, case: Case, length: Duration) -> Result<Sample> {
    let phases =
        Arc::new(Phases { is_measuring: AtomicBool::new(false), is_finished: AtomicBool::new(false) });
    let mut tasks = JoinSet::new();
    for (i, client) in clients(cluster, case.clients).await?.into_iter().enumerate() {
        tasks.spawn(run_client(client, case.operation, i as u64, phases.clone()));
    }
    tokio::time::sleep(WARM_UP).await;
    let before = totals(cluster)?;
    let started_at = Instant::now();
    phases.is_measuring.store(true, Ordering::Relaxed);
    tokio::time::sleep(length).await;
    phases.is_finished.store(true, Ordering::Relaxed);
    let elapsed = started_at.elapsed();
    let after = totals(cluster)?;
    let (mut latencies, mut aborted) = (Vec::new(), 0);
    while let Some(result) = tasks.join_next().await {
        let (client_latencies, client_aborts) = result??;
        latencies.extend(client_latencies);
        aborted += client_aborts;
    }
    ensure!(!latencies.is_empty(), "{case}: no request got a response within {length:?}");
    latencies.sort_unstable();
    let flushes = before.flushes.zip(after.flushes).map(|(before, after)| after - before);
    Ok(Sample {
        latencies,
        aborted,
        elapsed,
        cpu_time: after.cpu_time - before.cpu_time,
        thread_times: after
            .thread_times
            .into_iter()
            .zip(&before.thread_times)
            .map(thread_time_deltas)
            .collect(),
        written_bytes: after.written_bytes - before.written_bytes,
        flushes,
    })
}

/// Runs one client, which repeats `operation` until `phases` says that the measurement is over. Returns its
/// latencies during the measurement, and its number of aborted transactions.
async fn run_client(
    mut client: impl Client,
    operation: Operation,
    seed: u64,
    phases: Arc<Phases>,
) -> Result<(Vec<Duration>, usize)> {
    let (mut rng, mut latencies, mut aborted) = (Rng(seed), Vec::new(), 0);
    loop {
        let started_at = Instant::now();
        let is_done = run_operation(&mut client, operation, &mut rng).await?;
        if phases.is_finished.load(Ordering::Relaxed) {
            return Ok((latencies, aborted));
        }
        if phases.is_measuring.load(Ordering::Relaxed) {
            if is_done {
                latencies.push(started_at.elapsed());
            } else {
                aborted += 1;
            }
        }
    }
}

/// Runs one benchmark operation. Returns `false` if a conflict aborted its transaction.
async fn run_operation(client: &mut impl Client, operation: Operation, rng: &mut Rng) -> Result<bool> {
    match operation {
        Operation::Put => {
            let number = rng.below(KEYS);
            client.put(key(number), value(rng.0)).await?;
        }
        Operation::Get => {
            let length = client.get(key(rng.below(KEYS))).await?;
            ensure!(
                length == VALUE_BYTES,
                "read a value of {length} bytes, but {VALUE_BYTES} bytes were \
                 written"
            );
        }
        Operation::TxnPut => {
            let number = rng.below(ACCOUNTS);
            client.put_all(vec![(account(number), BALANCE.into())]).await?;
        }
        Operation::Transfer => {
            let from = rng.below(ACCOUNTS);
            // Choose an account other than `from`.
            let to = (from + 1 + rng.below(ACCOUNTS - 1)) % ACCOUNTS;
            return client.transfer(account(from), account(to)).await;
        }
        Operation::CrossTransfer => {
            let (from, to) = (account(rng.below(ACCOUNTS)), remote_account(rng.below(ACCOUNTS)));
            return client.transfer(from, to).await;
        }
        Operation::TxnGet | Operation::Snapshot => {
            let key_count = if operation == Operation::TxnGet { 1 } else { SNAPSHOT_KEYS };
            let keys = (0..key_count).map(|_| account(rng.below(ACCOUNTS))).collect();
            let found = client.get_all(keys).await?;
            ensure!(found == key_count, "found only {found} of {key_count} accounts");
        }
    }
    Ok(true)
}

/// A small pseudo-random number generator.
struct Rng(u64);

impl Rng {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % limit
    }
}

async fn clients<C: Cluster>(cluster: &C, count: usize) -> Result<Vec<C::Client>> {
    let mut clients = Vec::with_capacity(count);
    while clients.len() < count {
        let client = cluster.client().await?;
        let group_size = CLIENTS_PER_CONNECTION.min(count - clients.len());
        clients.extend(std::iter::repeat_n(client, group_size));
    }
    Ok(clients)
}

fn key(number: u64) -> Bytes {
    format!("key-{number:012}").into()
}

/// Returns the key of the bank account with the given number, for the money transfer benchmarks. All of these
/// keys lie in one region. Cross-region transfers take their other account from a second region.
pub fn account(number: u64) -> Bytes {
    format!("account-{number:06}").into()
}

/// Returns the key of an account in the second region. It sorts after all other keys of the benchmark.
pub fn remote_account(number: u64) -> Bytes {
    format!("remote-{number:06}").into()
}

/// Returns a value that compresses poorly, and is different for each seed.
fn value(seed: u64) -> Bytes {
    let words =
        (0..VALUE_BYTES as u64 / 8).map(|i| (seed ^ i).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29));
    words.flat_map(|word| word.wrapping_mul(0xbf58_476d_1ce4_e5b9).to_le_bytes()).collect()
}

struct Totals {
    cpu_time: Duration,
    thread_times: Vec<BTreeMap<String, Duration>>,
    written_bytes: u64,
    flushes: Option<u64>,
}

fn totals(cluster: &impl Cluster) -> Result<Totals> {
    let pids = || cluster.pids().into_iter();
    let written = pids().map(usage::written_bytes).sum::<Result<u64>>()?;
    let flushes = disk::flushes(cluster.directory());
    let cpu_time = pids().map(usage::cpu_time).sum::<Result<Duration>>()?;
    let thread_times = pids().map(usage::thread_times).collect::<Result<_>>()?;
    Ok(Totals { cpu_time, thread_times, written_bytes: written, flushes })
}

/// Returns the CPU time that a server used between the readings `before` and `after`, by thread name.
fn thread_time_deltas(
    (mut after, before): (BTreeMap<String, Duration>, &BTreeMap<String, Duration>),
) -> BTreeMap<String, Duration> {
    for (name, time) in &mut after {
        *time = time.saturating_sub(before.get(name).copied().unwrap_or_default());
    }
    after
}
