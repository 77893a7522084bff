//! `tinykv-server`: one store of a cluster.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::Parser;
use runtime::program::{self, Signals};
use server::config::Config;

/// A request is taken apart on one thread and dropped on another, which is where the system's allocator is slow. Huge pages
/// stay off (`no_thp`): the kernel would clear two megabytes for each little that a store asks for.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const NAME: &str = "tinykv-server";
/// Exit status if it cannot be started as it was told to: trying again does not help.
const MISUSED: u8 = 2;

/// One store of a cluster. Flags win over the configuration file.
///
/// Ends with status 0 when it was told to stop, 2 if a flag or an option cannot work, and 1 if anything else is amiss.
#[derive(Parser)]
#[command(name = NAME, max_term_width = 108)]
struct Flags {
    /// Configuration file (TOML)
    #[arg(long)]
    config: Option<PathBuf>,
    /// Where to listen for clients and other stores; port 0 lets the system choose
    #[arg(long)]
    addr: Option<String>,
    /// Address that others are told, if it differs from --addr
    #[arg(long)]
    advertise_addr: Option<String>,
    /// Where to listen for metrics and the status page; empty: nowhere
    #[arg(long)]
    status_addr: Option<String>,
    /// Directory of this store
    #[arg(long)]
    path: Option<PathBuf>,
    /// Address of the scheduler; of several, with commas between
    #[arg(long)]
    scheduler: Option<String>,
    /// Without Raft, scheduler and replicas: one engine behind the raw requests
    #[arg(long)]
    standalone: bool,
    /// What to log: error, warn, info, debug or trace
    #[arg(long, env = "LOG_LEVEL")]
    loglevel: Option<String>,
    /// Check all options, print them as a configuration file, and end
    #[arg(long)]
    print_config: bool,
}

impl Flags {
    /// Reads the configuration file, applies the flags to it, starts the log, and checks the result.
    fn config(self) -> Result<Config> {
        let mut config = self.config.as_deref().map_or_else(|| Ok(Config::default()), Config::read)?;
        let server = &mut config.server;
        server.advertise_addr = self.advertise_addr.or(server.advertise_addr.take());
        server.standalone |= self.standalone;
        for (flag, option) in [
            (self.addr, &mut server.addr),
            (self.status_addr, &mut server.status_addr),
            (self.scheduler, &mut server.scheduler),
            (self.loglevel, &mut server.loglevel),
        ] {
            if let Some(value) = flag {
                *option = value;
            }
        }
        if let Some(path) = self.path {
            server.path = path;
        }
        // Warnings come first, because they often explain an error: a forgotten unit makes a limit too small.
        program::init_log(config.server.loglevel.parse().unwrap_or(log::LevelFilter::Info));
        if let Some(file) = &self.config {
            config.warnings().iter().for_each(|warning| log::warn!("{}: {warning}", file.display()));
        }
        config.validate()?;
        Ok(config)
    }
}

fn main() -> ExitCode {
    let flags = cli::parse::<Flags>();
    let print_config = flags.print_config;
    match flags.config() {
        Err(error) => program::end(NAME, Err(error), MISUSED),
        Ok(config) if print_config => program::end(NAME, print(&config), 1),
        Ok(config) => program::end(NAME, serve(config), 1),
    }
}

fn print(config: &Config) -> Result<()> {
    Ok(write!(std::io::stdout(), "{}", toml::to_string(config)?)?)
}

fn serve(config: Config) -> Result<()> {
    let (version, path) = (env!("CARGO_PKG_VERSION"), config.server.path.display());
    log::info!("{NAME} {version}, process {}, in {path}", std::process::id());
    runtime::descriptors::raise_limit();
    program::stop_on_stdin_eof();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let ended = runtime.block_on(run(config));
    // What still waits for a disk, or for a scheduler, must not keep the process.
    runtime.shutdown_background();
    ended
}

async fn run(config: Config) -> Result<()> {
    let mut signals = Signals::new()?;
    // A store that waits for the others of a new cluster can be stopped, too.
    let mut running = tokio::select! {
        started = server::server::start(config) => started?,
        () = signals.stop() => return Ok(()),
    };
    stop_on_panic();
    program::say(&format!("store listens on {}", running.addr));
    if let Some(addr) = running.status_addr {
        program::say(&format!("status page at http://{addr}/"));
    }
    tokio::select! {
        () = signals.stop() => signals.close(running.stop()).await,
        failed = running.failed() => failed,
    }
}

/// A panic is a bug of ours, and whatever it left half done must not be built upon: the process stops, like after a power cut.
/// Not before the databases are open, as reading a damaged one may panic, and is answered with an error.
fn stop_on_panic() {
    let tell = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        tell(panic);
        std::process::abort();
    }));
}
