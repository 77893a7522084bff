//! What a store promises about memory, disks and outages, shown on processes: a scheduler and three stores on this machine.
//!
//! `make limits` runs nine scenarios, says every few seconds what it is doing, and ends with a table: *scenario, what must
//! hold, what was measured, ok?* The exit status is 1 if a row does not hold.
//!
//! | scenario | what happens |
//! |---|---|
//! | `catch-up` | a follower of a region of 2 GB is away for half a minute under steady writes: killed, then stopped and continued |
//! | `delete-range` | one request deletes two million keys; then again, and the leader is killed meanwhile |
//! | `scan` | one request asks for a gigabyte, in every way that the protocol has |
//! | `big-writes` | 48 clients write 7 MB each, again and again |
//! | `sigterm` | the leader is told to end under 16 writers, eight times |
//! | `full-disk` | the disks of both followers fill up |
//! | `idle-connections` | more clients than the process may have descriptors, and all of them idle |
//! | `absent-client` | clients vanish without a word amid what they were doing |
//! | `regions` | one region becomes ten thousand, at work and idle |
//! | `backup` | only with `ONLY=backup`: `tinykv-ctl` backs up 1 GB and restores it into a new cluster |
//!
//! # How it measures
//!
//! Everything is seen from outside. Memory is the kernel's: the mark of the highest resident size (`VmHWM`) is taken back when a
//! scenario begins its critical part, so that no peak is missed between two samples. The size of a directory is what it
//! occupies, without the holes of its files. Roles, terms and log positions come from `/metrics` of the stores. Clients that probe
//! send by the clock and count from the moment a request was due: a store that stops for a second spoils all requests
//! of that second, not one.
//!
//! The limits are those of a machine with two cores and a solid-state disk, nearly quiet, and of the whole size. `--scale`
//! makes data and times smaller and leaves the limits as they are: good for a first look, and no proof.
//!
//! | file | what |
//! |---|---|
//! | `scenario/*.rs` | one scenario each, with its figures at the top |
//! | `bench.rs` | a cluster for one scenario, its figures and its processes |
//! | `direct.rs` | requests to one store, whose answers are not repeated |
//! | `load.rs` | keys and values, and many of them at once |
//! | `paced.rs` | clients that send by the clock |
//! | `writers.rs` | clients that write as fast as they are answered, and keep account of every outcome |
//! | `logs.rs` | the servers' own words, kept if a row does not hold |
//! | `figures.rs` | quantiles and gaps |
//! | `table.rs` | rows, and how they are printed |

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
use clap::Parser;
use progress::Progress;
use tokio::signal::unix::{SignalKind, signal};
use tools::local::Programs;

use bench::Bench;
use logs::Logs;
use scenario::Scenario;
use table::Rows;

/// The clients share processors with the servers, and are to take as little of them as they can.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// What a store promises about memory, disks and outages, shown on processes.
#[derive(Parser)]
struct Flags {
    /// Run only these scenarios
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Scenario>,
    /// Make data and times so many times as large; the limits stay
    #[arg(long, default_value_t = 1.0)]
    scale: f64,
    /// Where the data goes: a directory with 20 GB of room; the temporary directory unless given
    #[arg(long)]
    data: Option<PathBuf>,
}

#[tokio::main]
async fn main() -> ExitCode {
    let flags = cli::parse::<Flags>();
    // Whoever stops this program, stops its cluster: that must not outlive it, and neither may a disk stay mounted.
    let outcome = tokio::select! {
        outcome = run(flags) => outcome,
        error = stopped() => Err(error),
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

/// Returns when somebody wants this program to end.
async fn stopped() -> anyhow::Error {
    let Ok(mut terminate) = signal(SignalKind::terminate()) else { return std::future::pending().await };
    tokio::select! {
        _ = tokio::signal::ctrl_c() => anyhow!("stopped by Ctrl-C"),
        _ = terminate.recv() => anyhow!("stopped by SIGTERM"),
    }
}

/// Runs what was asked for. Returns whether all rows hold.
async fn run(flags: Flags) -> Result<bool> {
    ensure!(flags.scale > 0.0 && flags.scale <= 1.0, "--scale is above 0, and at most 1");
    let data = flags.data.unwrap_or_else(std::env::temp_dir);
    let data = data.canonicalize().with_context(|| format!("there is no {}", data.display()))?;
    let (programs, progress) = (Programs::beside()?, Progress::new("starting", 0));
    let scenarios = if flags.only.is_empty() { Scenario::by_default() } else { flags.only };
    let (mut rows, mut kept) = (Rows::default(), Vec::new());
    for scenario in scenarios {
        rows.begin(scenario.name());
        progress.step(scenario.name());
        let bench = Bench {
            programs: programs.clone(),
            data: data.clone(),
            scale: flags.scale,
            progress: progress.clone(),
            logs: Logs::begin(&data, scenario.name())?,
        };
        if let Err(error) = scenario.run(&bench, &mut rows).await {
            rows.check("it runs to its end", format!("{error:#}"), false);
        }
        if !rows.scenario_holds() {
            kept.push(format!("the logs of {} are in {}", scenario.name(), bench.logs.keep().display()));
        }
    }
    progress.finish();
    println!("\n{rows}");
    kept.iter().for_each(|place| println!("{place}"));
    if flags.scale < 1.0 {
        println!("\nData and times were {} of the whole: this proves nothing yet.", flags.scale);
    }
    Ok(rows.hold())
}
