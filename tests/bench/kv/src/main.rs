//! Benchmarks TinyKV against etcd, with three processes each on the same machine and disk.
//!
//! `make bench-kv` prints a table, and then one line for each of six cases. `ratio put-64 1.8` means that
//! with 64 clients, TinyKV has 1.8 times the put throughput of etcd. Operations that read are measured twice:
//! with ReadIndex, which is the default and how etcd reads (`ours`), and under a lease (`ours-lease`). The lines
//! `ratio-lease` compare the latter with etcd. A line `spread` has the lowest and the highest `ratio` of a
//! single turn.
//!
//! # What is measured
//!
//! Each turn starts a cluster in an empty directory, writes all keys once, and runs six cases: puts and gets,
//! by 1, 64 and 256 clients. A client has one request in flight at a time. Values are 128 bytes, and there
//! are 10,000 keys. The systems alternate, so that a slow period of the machine affects both, and the median
//! over the turns is printed. The disk's raw fsync rate is measured before each turn, because the results
//! depend on it.
//!
//! | column | meaning |
//! |---|---|
//! | ops/s, p50, p99 | throughput, and latency in milliseconds |
//! | cpu us/op | CPU time of the three servers in microseconds (`/proc/<pid>/stat`), without the scheduler and the clients; the most stable figure on a shared machine |
//! | bytes/op | written to the file system by the three processes of the cluster (`/proc/<pid>/io`) |
//! | syncs/op | all flushes of the disk (`/proc/diskstats`); the kernel merges concurrent syncs. `-` where the disk does not count them |
//!
//! `make bench-txn` measures transactions in the same way: transfers inside one region and across two,
//! snapshots of ten accounts, and single-key transactions for comparison with the raw requests. etcd's
//! transactions work as in its own library: they read, and then write if the revisions are unchanged. A
//! transaction that loses a conflict counts only as aborted.
//!
//! `--threads` adds a table with the CPU time of each server's threads (`/proc/<pid>/task/*/schedstat`).
//!
//! # What is fair
//!
//! Both systems run as optimised builds with default settings and three replicas. A majority fsyncs every
//! write before it is acknowledged, and reads are linearizable (TinyKV: read index or lease; etcd: read
//! index). All clients talk to the leader, which is found before the measurement. They use the same number of
//! connections and the same gRPC library, and run in this process on the servers' CPUs. Each system is called
//! as its own clients call it: etcd with one RPC per request, and TinyKV with one `BatchCommands` stream per
//! connection, like TiKV's Go client.
//!
//! | file | what |
//! |---|---|
//! | `cluster.rs` | the traits that both systems implement |
//! | `ours.rs`, `etcd.rs` | the two systems |
//! | `load.rs` | closed-loop clients, latencies |
//! | `disk.rs` | the disk's raw fsync rate and flush count |
//! | `report.rs` | medians, the table, the ratios |
//! | `plot.rs` | the chart of the throughput |

mod cluster;
mod disk;
mod etcd;
mod load;
mod ours;
mod plot;
mod report;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Parser;

use cluster::Cluster;
use load::{Case, Operation};
use report::{Report, System};

/// A fast allocator, because the clients share the CPUs with the servers and should use little of them.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The default numbers of concurrent clients.
const CLIENTS: [usize; 3] = [1, 64, 256];

/// The stores' configuration file for the benchmark runs in which TinyKV reads under a lease. The results
/// call these runs `ours-lease`.
const LEASE_READS: &str = "[raftstore]\nread_mode = \"lease\"\n";

/// Benchmarks TinyKV against etcd.
#[derive(Parser)]
struct Flags {
    /// Directory that holds TinyKV's server programs
    #[arg(long, default_value = "target/release")]
    bin: PathBuf,
    /// Path of the etcd program; by default it is searched for in PATH
    #[arg(long, default_value = "etcd")]
    etcd: PathBuf,
    /// Directory for the data, on the disk to be measured; by default the temporary directory
    #[arg(long)]
    data: Option<PathBuf>,
    /// Number of times to benchmark each system (TinyKV and etcd)
    #[arg(long, default_value_t = 3)]
    turns: usize,
    /// Seconds for which each workload is measured with each number of clients
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// Measure only this system
    #[arg(long, value_enum)]
    only: Option<System>,
    /// Numbers of concurrent clients
    #[arg(long, value_delimiter = ',', default_values_t = CLIENTS)]
    clients: Vec<usize>,
    /// Operations to measure
    #[arg(long, value_enum, value_delimiter = ',', default_values = ["put", "get"])]
    operations: Vec<Operation>,
    /// Print the CPU usage of the servers' threads
    #[arg(long)]
    threads: bool,
    /// File to which a chart of the throughput is written, as SVG
    #[arg(long, default_value = "target/bench/kv.svg")]
    chart: PathBuf,
}

#[tokio::main]
async fn main() -> ExitCode {
    match run(&Flags::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench-kv: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run(flags: &Flags) -> Result<()> {
    let systems: Vec<_> = [System::Ours, System::OursLease, System::Etcd]
        .into_iter()
        .filter(|system| flags.only.is_none_or(|only| only == *system))
        .filter(|system| flags.operations.iter().any(|operation| system.runs(*operation)))
        .collect();
    ensure!(!systems.is_empty(), "ours-lease measures no raw puts: add an operation that reads");
    for system in &systems {
        match system {
            System::Ours | System::OursLease => ours::check(&flags.bin)?,
            System::Etcd => etcd::print_version(&flags.etcd)?,
        }
    }
    let data = flags.data.clone().unwrap_or_else(std::env::temp_dir);
    let mut report = Report::default();
    for turn in 0..flags.turns {
        // Alternate which system runs first.
        let first = turn % systems.len();
        for system in systems[first..].iter().chain(&systems[..first]) {
            let directory = tempfile::Builder::new().prefix("bench-kv-").tempdir_in(&data);
            let directory =
                directory.with_context(|| format!("cannot create a directory in {}", data.display()))?;
            report.disk.push(disk::raw_syncs_per_second(directory.path())?);
            match system {
                System::Ours | System::OursLease => {
                    let config = if *system == System::Ours { "" } else { LEASE_READS };
                    let cluster = ours::TinyKv::start(&flags.bin, directory.path(), config).await?;
                    measure(*system, &cluster, flags, &mut report).await?;
                }
                System::Etcd => {
                    let cluster = etcd::Etcd::start(&flags.etcd, directory.path()).await?;
                    measure(*system, &cluster, flags, &mut report).await?;
                }
            }
        }
    }
    if flags.threads {
        report.print_threads();
    }
    report.print();
    plot::throughput(&report).save(&flags.chart)?;
    eprintln!("the chart is in {}", flags.chart.display());
    Ok(())
}

async fn measure(system: System, cluster: &impl Cluster, flags: &Flags, report: &mut Report) -> Result<()> {
    load::fill(cluster).await?;
    if flags.operations.iter().any(|operation| operation.uses_accounts()) {
        load::open_accounts(cluster, load::account).await?;
    }
    if flags.operations.contains(&Operation::CrossTransfer) {
        cluster.split(load::remote_account(0)).await?;
        load::open_accounts(cluster, load::remote_account).await?;
    }
    for operation in flags.operations.iter().filter(|operation| system.runs(**operation)) {
        for clients in &flags.clients {
            let case = Case { operation: *operation, clients: *clients };
            let sample = load::run(cluster, case, Duration::from_secs_f64(flags.seconds)).await?;
            eprintln!("{:10} {:12} {:8.0} ops/s", system.name(), case.to_string(), sample.ops_per_second());
            report.samples.entry((case, system)).or_default().push(sample);
        }
    }
    Ok(())
}
