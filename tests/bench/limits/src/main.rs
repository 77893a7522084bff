//! Checks a store's guarantees about memory, disk space and outages, on a scheduler and three store
//! processes.
//!
//! `make limits` runs the scenarios below, and reports its progress every few seconds. It ends with a table
//! that has a row for each check: scenario, requirement, measurement and result. The exit status is 1 if a
//! check fails.
//!
//! | scenario | what happens |
//! |---|---|
//! | `catch-up` | a follower of a 2 GB region is down for 30 s under steady writes: first killed, then paused |
//! | `delete-range` | one request deletes two million keys; a second deletion has its leader killed |
//! | `scan` | one request asks for a gigabyte, in every way that the protocol allows; clients read in pages |
//! | `history` | reads run after short and long histories of versions, locks and deleted keys |
//! | `big-writes` | 48 clients repeatedly write 7 MB each |
//! | `sick-store` | one store is killed, stopped, frozen or full while thirty regions are written |
//! | `regions` | one region is split into a thousand; measured under load and idle |
//! | `idle-regions` | a thousand idle regions during consistency checks; then ten thousand, and a restart |
//! | `transactions` | transactions over two regions and over ten |
//! | `monitoring` | Prometheus watches a healthy cluster of 30 regions; then two stores are killed |
//! | `backup` | `tinykv-ctl` backs up 1 GB and restores it into a new cluster |
//!
//! # How it measures
//!
//! Everything is measured from outside the servers.
//!
//! - Memory is the kernel's peak resident size (`VmHWM`). It is reset when the critical part of a scenario
//!   begins, so no peak is missed between samples.
//! - The size of a directory is its allocated space, without the holes of sparse files.
//! - Roles, terms and log positions come from the stores' `/metrics`.
//! - Probing clients send at a fixed rate, and measure latency from the time at which a request was due. A
//!   stall of one second therefore affects all requests of that second, not just one.
//!
//! The limits assume the full size, and a mostly idle machine with two cores and an SSD. `--scale` shrinks
//! data and durations but not the limits, so a scaled run, such as the one of `make test-full`, is only a smoke
//! test.
//!
//! | file | purpose |
//! |---|---|
//! | `scenario/*.rs` | one scenario each, with its parameters and limits at the top |
//! | `bench.rs` | the cluster of one scenario: its processes and their metrics |
//! | `direct.rs` | requests to one store, without retries |
//! | `load.rs` | generates and loads keys and values |
//! | `paced.rs` | open-loop clients, which send at a fixed rate |
//! | `writers.rs` | closed-loop writers, which record every outcome |
//! | `logs.rs` | saves the server logs if a check fails |
//! | `figures.rs` | quantiles and gaps |
//! | `table.rs` | the table of results |

mod bench;
mod direct;
mod figures;
mod load;
mod logs;
mod paced;
mod scenario;
mod table;
mod writers;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result, anyhow, ensure};
use clap::{Parser, ValueEnum};
use progress::Progress;
use tokio::signal::unix::{SignalKind, signal};
use tools::local::Programs;

use bench::Bench;
use logs::Logs;
use scenario::Scenario;
use table::Rows;

/// A fast allocator, because the clients share the CPUs with the servers and should use little of them.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Checks a store's guarantees about memory, disk space and outages, on real processes.
#[derive(Parser)]
struct Flags {
    /// Run only these scenarios
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Scenario>,
    /// Scale data sizes and durations by this factor; the limits stay the same
    #[arg(long, default_value_t = 1.0)]
    scale: f64,
    /// Total number of regions in the scenarios that normally use one. More regions keep the scheduler's
    /// balancer active
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=1000))]
    regions: u64,
    /// Directory for the data, with 20 GB of free space; by default the temporary directory
    #[arg(long)]
    data: Option<PathBuf>,
}

#[tokio::main]
async fn main() -> ExitCode {
    let flags = cli::parse::<Flags>();
    // A signal must also stop the cluster and unmount its disks.
    let outcome = tokio::select! {
        outcome = run(flags) => outcome,
        error = wait_for_stop_signal() => Err(error),
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(1),
        Err(error) => {
            eprintln!("limits: {error:#}");
            ExitCode::from(2)
        }
    }
}

/// Waits for a signal that stops this program.
async fn wait_for_stop_signal() -> anyhow::Error {
    let Ok(mut terminate) = signal(SignalKind::terminate()) else { return std::future::pending().await };
    tokio::select! {
        _ = tokio::signal::ctrl_c() => anyhow!("stopped by Ctrl-C"),
        _ = terminate.recv() => anyhow!("stopped by SIGTERM"),
    }
}

/// Runs the selected scenarios. Returns whether all checks passed.
async fn run(flags: Flags) -> Result<bool> {
    ensure!(flags.scale > 0.0 && flags.scale <= 1.0, "--scale must be above 0 and at most 1");
    let data = flags.data.unwrap_or_else(std::env::temp_dir);
    let data =
        data.canonicalize().with_context(|| format!("cannot open the data directory {}", data.display()))?;
    let (programs, progress) = (Programs::beside_current_exe()?, Progress::new("starting", 0));
    let scenarios = if flags.only.is_empty() { Scenario::value_variants().to_vec() } else { flags.only };
    let (mut rows, mut kept_logs) = (Rows::default(), Vec::new());
    for scenario in scenarios {
        rows.begin_scenario(&scenario.name());
        progress.step(scenario.name());
        let bench = Bench {
            programs: programs.clone(),
            data_dir: data.clone(),
            scale: flags.scale,
            region_count: flags.regions,
            progress: progress.clone(),
            logs: Logs::begin(&data, &scenario.name())?,
        };
        if let Err(error) = scenario.run(&bench, &mut rows).await {
            rows.check("the scenario runs to completion", format!("{error:#}"), false);
        }
        if !rows.has_scenario_passed() {
            kept_logs.push(format!("the logs of {} are in {}", scenario.name(), bench.logs.keep().display()));
        }
    }
    progress.finish();
    println!("\n{rows}");
    kept_logs.iter().for_each(|index| println!("{index}"));
    if flags.scale < 1.0 {
        println!(
            "\nThis run scaled data sizes and durations by {}, so it does not show that the limits hold at \
             full size.",
            flags.scale
        );
    }
    Ok(rows.all_passed())
}
