//! `tinyscheduler-server`: the scheduler of a cluster.

use std::process::ExitCode;

use anyhow::Result;
use runtime::address;
use runtime::program::{self, Signals};
use scheduler_server::flags::{Flags, NAME};
use scheduler_server::rebuild;
use scheduler_server::server::{self, Options};

/// The exit status for invalid flags. Restarting with the same flags would fail again.
const MISUSED: u8 = 2;

fn main() -> ExitCode {
    let flags = cli::parse::<Flags>();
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
    flags.warnings().iter().for_each(|warning| log::warn!("{warning}"));
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let ended = runtime.block_on(run(flags.options(), flags.rebuild));
    // A task that is blocked on the disk must not keep the process alive.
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
