//! `tinykv-server`: one store of a cluster.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use clap::Parser;
use runtime::mounts::blame_unmounted;
use runtime::program::{self, Signals};
use server::config::Config;

/// The global allocator. Requests are allocated on one thread and freed on another, which the system
/// allocator does slowly. Transparent huge pages are off (`no_thp`), since the kernel would zero 2 MiB for
/// small allocations.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const NAME: &str = "tinykv-server";

/// Runs one store of a cluster. Flags override the configuration file.
///
/// Exit status: 0 after a requested shutdown, 1 for an error that a restart may cure, and 2 for one that
/// needs an administrator, such as an invalid option or the wrong directory.
#[derive(Parser)]
#[command(name = NAME, max_term_width = 108)]
struct Flags {
    /// Configuration file (TOML)
    #[arg(long)]
    config: Option<PathBuf>,
    /// Address to listen on for clients and other stores; port 0 lets the system choose
    #[arg(long)]
    addr: Option<String>,
    /// Address at which clients and other stores reach this store, if it differs from --addr
    #[arg(long)]
    advertise_addr: Option<String>,
    /// Address to listen on for metrics and the status page; empty disables them
    #[arg(long)]
    status_addr: Option<String>,
    /// Data directory of this store
    #[arg(long)]
    path: Option<PathBuf>,
    /// Address of the scheduler, or a comma-separated list of addresses
    #[arg(long)]
    scheduler: Option<String>,
    /// Serve requests from one local engine, without Raft, scheduler or replicas
    #[arg(long)]
    standalone: bool,
    /// PEM file with the trusted CA certificates; with --cert and --key, it turns on mutual TLS
    #[arg(long, value_name = "FILE")]
    cacert: Option<PathBuf>,
    /// PEM file with this store's certificate
    #[arg(long, value_name = "FILE")]
    cert: Option<PathBuf>,
    /// PEM file with the certificate's private key
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// Allow listening beyond loopback without TLS, which gives the whole network full access
    #[arg(long)]
    insecure: bool,
    /// Log level: error, warn, info, debug or trace
    #[arg(long, env = "LOG_LEVEL")]
    loglevel: Option<String>,
    /// Check all options, print them as a configuration file, and exit
    #[arg(long)]
    print_config: bool,
}

impl Flags {
    /// Reads the configuration file, applies the flags to it, starts the log, and checks the result.
    fn config(self) -> Result<Config> {
        let mut config = self.config.as_deref().map_or_else(|| Ok(Config::default()), Config::read)?;
        let (server, tls) = (&mut config.server, &mut config.security);
        server.advertise_addr = self.advertise_addr.or(server.advertise_addr.take());
        server.standalone |= self.standalone;
        tls.insecure |= self.insecure;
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
        for (flag, option) in [
            (self.path, &mut server.path),
            (self.cacert, &mut tls.ca_path),
            (self.cert, &mut tls.cert_path),
            (self.key, &mut tls.key_path),
        ] {
            if let Some(path) = flag {
                *option = path;
            }
        }
        // Warnings come first, because they often explain an error: a forgotten unit makes a limit too small.
        program::init_log(config.server.loglevel.parse().unwrap_or(log::LevelFilter::Info));
        if let Some(path) = &self.config {
            config.warnings().iter().for_each(|warning| log::warn!("{}: {warning}", path.display()));
        }
        if config.raftstore.read_mode == kv::config::ReadMode::Lease {
            log::warn!(
                "with read_mode = \"lease\", a read can be stale if the clock stops; the default is \"index\""
            );
        }
        config.validate()?;
        let security = config.security.load()?;
        for addr in [&config.server.addr, &config.server.status_addr] {
            security.check_exposure(addr, config.security.insecure)?;
        }
        Ok(config)
    }
}

fn main() -> ExitCode {
    let flags = cli::parse::<Flags>();
    let print_config = flags.print_config;
    let outcome = match flags.config() {
        Err(error) => Err(program::permanent(error)),
        Ok(config) if print_config => print(&config),
        Ok(config) => serve(config),
    };
    program::exit_server(NAME, outcome)
}

fn print(config: &Config) -> Result<()> {
    Ok(write!(std::io::stdout(), "{}", toml::to_string(config)?)?)
}

fn serve(config: Config) -> Result<()> {
    let (version, path) = (env!("CARGO_PKG_VERSION"), config.server.path.display());
    log::info!(
        "starting {NAME} version {version} as process {}, with data directory {path}",
        std::process::id()
    );
    runtime::descriptors::raise_limit();
    runtime::disk::create_files_privately();
    program::stop_on_stdin_eof();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let folders = ["kv/data/db", "raft/data/db", "snap"].map(|name| config.server.path.join(name));
    let result = runtime.block_on(run(config)).map_err(|error| blame_unmounted(error, &folders));
    // Tasks that are still blocked on the disk or the scheduler must not delay the exit.
    runtime.shutdown_background();
    result
}

async fn run(config: Config) -> Result<()> {
    let mut signals = Signals::new()?;
    program::limit_shutdown(Duration::from_millis(config.server.shutdown_grace_ms))?;
    // Handle signals during start-up too, which waits for the other stores of a new cluster.
    let mut running = tokio::select! {
        started = server::server::start(config) => started?,
        () = signals.recv() => return Ok(()),
    };
    stop_on_panic();
    program::print_line(&format!("store listens on {}", running.addr));
    if let Some(addr) = running.status_addr {
        program::print_line(&format!("status page at {}://{addr}/", running.board.security.scheme()));
    }
    tokio::select! {
        () = signals.recv() => signals.wait_for_shutdown(running.stop()).await,
        failed = running.failed() => failed,
    }
}

/// Makes any panic abort the process, as a power loss would. A panic is a bug, and the state that it leaves
/// must not be used. Call this only after the databases are open: opening a corrupt database may panic, and
/// that is reported as an error.
fn stop_on_panic() {
    let default_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        default_hook(panic);
        std::process::abort();
    }));
}
