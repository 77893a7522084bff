//! `tinyscheduler-server`: the scheduler of a cluster.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use clap::Parser;
use runtime::address;
use runtime::program::{self, Signals};
use scheduler::placement;
use scheduler_server::rebuild;
use scheduler_server::server::{self, Options, State};

const NAME: &str = "tinyscheduler-server";
/// Exit status if it cannot be started as it was told to: trying again does not help.
const MISUSED: u8 = 2;

/// Hands out ids and timestamps, and knows where the regions of a cluster are.
///
/// Ends with status 0 when it was told to stop, 2 if a flag cannot work, and 1 if anything else is amiss.
#[derive(Parser)]
#[command(name = NAME, version, max_term_width = 108)]
struct Flags {
    /// Where to listen; port 0 lets the system choose
    #[arg(long, default_value = "127.0.0.1:2379")]
    addr: String,
    /// Address that stores and clients are told, if it differs from --addr
    #[arg(long)]
    advertise_addr: Option<String>,
    /// Directory for cluster id, ids, time, stores and regions
    #[arg(long, required_unless_present = "etcd")]
    path: Option<PathBuf>,
    /// URLs of an etcd, which keeps all that instead, and elects one of several schedulers
    #[arg(long, value_delimiter = ',', value_name = "URL,URL", conflicts_with = "path")]
    etcd: Vec<String>,
    /// Get lost state back from the stores: the address of a running store, or the cluster's id
    #[arg(long, value_name = "STORE_OR_CLUSTER_ID")]
    rebuild: Option<String>,
    /// Peers of each region of a new cluster: so many stores must register before it serves
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=7))]
    replicas: u8,
    /// Seconds of silence after which a store is dead, and may come back at another address
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(5..=3600))]
    store_dead_after: u64,
    /// Seconds of silence after which the replicas of a store are made anew on others
    #[arg(long, default_value_t = 1800, value_parser = clap::value_parser!(u64).range(5..=604_800))]
    replace_after: u64,
    /// Leave regions where they are, unless tinykv-ctl moves them
    #[arg(long)]
    manual: bool,
    /// What to log: error, warn, info, debug or trace
    #[arg(long, env = "LOG_LEVEL", default_value = "info")]
    loglevel: log::LevelFilter,
}

fn main() -> ExitCode {
    let flags = Flags::parse();
    if let Err(why) = address::check_server(&flags.addr, flags.advertise_addr.as_deref()) {
        return program::end(NAME, Err(anyhow::anyhow!(why)), MISUSED);
    }
    program::end(NAME, serve(flags), 1)
}

fn serve(flags: Flags) -> Result<()> {
    program::init_log(flags.loglevel);
    log::info!("{NAME} {}, process {}", env!("CARGO_PKG_VERSION"), std::process::id());
    runtime::descriptors::raise_limit();
    program::stop_on_stdin_eof();
    let options = Options {
        addr: flags.addr,
        advertise_addr: flags.advertise_addr,
        state: flags.path.map_or(State::Etcd(flags.etcd), State::Directory),
        replicas: flags.replicas.into(),
        store_dead_after: Duration::from_secs(flags.store_dead_after),
        placement: placement::Options {
            is_manual: flags.manual,
            down_ms: 1000 * flags.replace_after,
            ..placement::Options::default()
        },
    };
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let ended = runtime.block_on(run(options, flags.rebuild));
    // What still waits for a disk must not keep the process.
    runtime.shutdown_background();
    ended
}

async fn run(options: Options, rebuild: Option<String>) -> Result<()> {
    let mut running = match rebuild {
        Some(source) => server::start_rebuilt(options, rebuild::cluster_id_of(&source).await?).await?,
        None => server::start(options).await?,
    };
    program::say(&format!("scheduler listens on {}", running.addr));
    let mut signals = Signals::new()?;
    tokio::select! {
        () = signals.stop() => signals.close(running.stop()).await,
        failed = running.failed() => failed,
    }
}
