//! `tinyscheduler-server`: the scheduler of a cluster.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use runtime::mounts::blame_unmounted;
use runtime::program::{self, Signals};
use runtime::tls::Security;
use scheduler_server::flags::{CommandLine, Flags, NAME};
use scheduler_server::rebuild;
use scheduler_server::server::{self, Options};

fn main() -> ExitCode {
    let command_line = cli::parse::<CommandLine>();
    let security = command_line.check().map_err(program::permanent);
    program::exit_server(NAME, security.and_then(|security| serve(command_line.flags, security)))
}

fn serve(flags: Flags, security: Security) -> Result<()> {
    program::init_log(flags.loglevel);
    log::info!("{NAME} {}, process {}", env!("CARGO_PKG_VERSION"), std::process::id());
    runtime::descriptors::raise_limit();
    runtime::disk::create_files_privately();
    program::stop_on_stdin_eof();
    flags.warnings().iter().for_each(|warning| log::warn!("{warning}"));
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let result = runtime.block_on(run(Options { security, ..flags.options() }, flags.rebuild));
    // A task that is blocked on the disk must not keep the process alive.
    runtime.shutdown_background();
    result.map_err(|error| blame_unmounted(error, flags.path.as_slice()))
}

async fn run(mut options: Options, rebuild: Option<String>) -> Result<()> {
    if let Some(source) = rebuild {
        options.rebuild = Some(rebuild::cluster_id_of(&source, &options.security).await?);
    }
    let mut running = server::start(options).await?;
    let mut signals = Signals::new()?;
    program::limit_shutdown(Duration::ZERO)?;
    program::print_line(&format!("scheduler listens on {}", running.addr));
    tokio::select! {
        () = signals.recv() => signals.wait_for_shutdown(running.stop()).await,
        failed = running.failed() => failed,
    }
}
