//! The command line of `tinykv-ctl`. Each group of commands has its arguments and its code in a module.

mod compact;
mod keys;
mod locks;
mod output;
mod region;
mod status;
mod stores;
mod tls;

use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail};
use clap::{Parser, Subcommand};
use client::pd::{self, Pd};
use client::{Client, Options};
use runtime::tls::{Expiry, Security};
use runtime::units::Unit;

use crate::accept_loss::accept_loss;
use crate::input::InputLimit;
use crate::inspect::{clear_corruption_mark, inspect};
use crate::key_format::show_or_set;
use crate::owner::keeping_owner;
use crate::show::{Printer, is_broken_pipe};
use crate::{outcome, tuning};
use output::Output;

/// Reads, writes and administers a cluster, and inspects stopped stores.
///
/// Keys and values are text, in which a backslash starts an escape: `\\`, `\n`, `\r`, `\t`, `\'`, `\"`, or a
/// byte such as `\xff`. Exit status: 0 for success, 1 if a key is missing or has an unexpected value, 2 for
/// an error, and 4 if a change may or may not have taken effect. The help of `status` lists its own exit statuses.
#[derive(Parser)]
#[command(name = "tinykv-ctl", max_term_width = 108)]
struct Flags {
    /// Address of the scheduler, or a comma-separated list of addresses
    #[arg(
        long, short = 'u', alias = "pd", env = "TINYKV_SCHEDULER", default_value = DEFAULT_SCHEDULER, global = true,
        help_heading = CONNECTION_HEADING
    )]
    scheduler: String,
    /// Address of a standalone store, for get, put, delete, cas and scan
    #[arg(long, value_name = "ADDRESS", global = true, help_heading = CONNECTION_HEADING)]
    standalone: Option<String>,
    /// Column family: default, lock or write
    #[arg(long, default_value = "default", global = true, help_heading = CONNECTION_HEADING)]
    cf: String,
    /// Timeout of one operation: seconds, or a duration such as 2m
    #[arg(
        long, value_name = "DURATION", default_value_t = 15, global = true, help_heading = CONNECTION_HEADING,
        allow_hyphen_values = true, value_parser = Unit::Seconds.parser(1..=u64::MAX)
    )]
    timeout: u64,
    /// Print JSON, one object per line
    #[arg(long, global = true, help_heading = CONNECTION_HEADING)]
    json: bool,
    #[command(flatten)]
    tls: tls::TlsFlags,
    #[command(subcommand)]
    command: Command,
}

/// The scheduler's address if neither `--scheduler` nor `TINYKV_SCHEDULER` gives one.
pub(crate) const DEFAULT_SCHEDULER: &str = "127.0.0.1:2379";
/// The help heading of the options that offline commands such as `inspect` ignore.
const CONNECTION_HEADING: &str = "For commands that connect to a cluster";

#[derive(Subcommand)]
enum Command {
    /// Run a persistent cluster on this machine until Ctrl-C
    Playground(crate::playground::Args),
    /// Print whether the cluster is healthy, and what is wrong if it is not
    ///
    /// Exit status: 0 if the cluster is healthy, 1 if it is degraded but serves all keys, 3 if some keys are
    /// unavailable, and 2 if the health is unknown, because the scheduler is unreachable or has just started.
    #[command(visible_alias = "health")]
    Status(status::Args),
    #[command(flatten)]
    Key(keys::Command),
    /// Run transactions at a prompt, or from a script on standard input, which fails at its first error
    Txn(InputLimit),
    /// List and resolve the locks of transactions
    #[command(subcommand)]
    Locks(locks::Command),
    #[command(flatten)]
    Store(stores::Command),
    /// Print the scheduler's run-time options, or change one permanently
    Config(tuning::Args),
    /// Print or override the key format: whether the cluster holds raw or transactional keys
    ///
    /// A cluster chooses its format on first use. A transactional write makes it transactional. A split at a
    /// raw key makes it raw, and so does a raw write to keys that transactions would use. The cluster then
    /// rejects requests that would damage data of the chosen format. An override converts no data, and
    /// reaches all stores in about five seconds.
    KeyFormat {
        /// The format to set
        format: Option<crate::key_format::Choice>,
    },
    /// List, split and move regions
    Region(region::Args),
    /// Free the disk space of deleted data now, instead of waiting for the stores to do it
    Compact(compact::Args),
    /// Make regions serve again after a majority of their stores is permanently lost; may lose writes
    Recover(crate::recovery::Args),
    #[command(flatten)]
    Backup(crate::backup::Command),
    /// Describe the directory of a stopped store: regions, Raft logs, data, snapshots
    Inspect {
        /// The store's directory
        path: PathBuf,
        /// Number of most recent entries to print from each Raft log
        #[arg(long, default_value_t = 10)]
        entries: u64,
    },
    /// Let a replica run again after a failed consistency check halted it. Stop the store first, and use this
    /// only if the replica's data is known to be correct
    Unhalt {
        /// The store's directory
        path: PathBuf,
        /// The region's id
        region: u64,
    },
    /// Let a stopped standalone store start without the writes that its journals have lost. Keeps a copy of them
    AcceptLoss {
        /// The store's directory
        path: PathBuf,
    },
}

/// Runs the program with the arguments of this process.
pub fn main() -> ExitCode {
    let mut flags = cli::parse::<Flags>();
    flags.scheduler = flags.standalone.clone().unwrap_or(flags.scheduler);
    runtime::disk::create_files_privately();
    // These commands handle a closed pipe themselves, or must not act unseen.
    let needs_reader = matches!(flags.command, Command::Txn(_) | Command::Recover(_));
    let outcome = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(anyhow::Error::from)
        .and_then(|runtime| runtime.block_on(run(flags)))
        .and_then(|code| Ok(Output { ignores_closed_pipe: true }.flush().map(|()| code)?));
    match outcome {
        Ok(code) => code,
        // The reader of the output, such as `head`, has closed the pipe.
        Err(error) if !needs_reader && is_broken_pipe(&error) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("tinykv-ctl: {error:#}");
            ExitCode::from(if outcome::is_unknown(&error) { 4 } else { 2 })
        }
    }
}

async fn run(flags: Flags) -> Result<ExitCode> {
    // These commands may have work left when they print, or their exit status is their result.
    let ignores_closed_pipe = matches!(
        flags.command,
        Command::Compact(_) | Command::Status(_) | Command::Locks(locks::Command::Resolve { .. })
    );
    let mut printer = Printer::new(Output { ignores_closed_pipe }, flags.json);
    let timeout = Duration::from_secs(flags.timeout);
    let security = || flags.tls.load(&flags.scheduler);
    let options = Options { timeout, ..Options::default() };
    let connect = async || anyhow::Ok(Client::connect_with(&flags.scheduler, options, security()?).await?);
    match flags.command {
        Command::Inspect { path, entries } => {
            printer.out().write_all(keeping_owner(&path, |path| inspect(path, entries))?.as_bytes())?
        }
        Command::Unhalt { path, region } => {
            keeping_owner(&path, |path| clear_corruption_mark(path, region))?;
            printer
                .done(&format!("the replica of region {region} rejoins its region when the store starts"))?;
        }
        Command::AcceptLoss { path } => printer.done(&keeping_owner(&path, accept_loss)?)?,
        Command::Playground(args) => {
            crate::playground::run(args, &playground_scheduler(&flags.scheduler, &security()?)?, flags.json)
                .await?
        }
        Command::Backup(command) => {
            let summary = command.run(&flags.scheduler, security()?, timeout, flags.json).await?;
            writeln!(printer.out(), "{summary}")?;
        }
        Command::Compact(args) => {
            compact::run(args, &flags.scheduler, security()?, timeout, &mut printer).await?
        }
        Command::Status(args) => {
            let security = security()?;
            for problem in security.expiries().iter().filter_map(Expiry::problem) {
                eprintln!("tinykv-ctl: warning about this client: {problem}");
            }
            let pd = Pd::connect_with(&flags.scheduler, security).await.map_err(anyhow::Error::from);
            return status::run(&args, pd, &mut printer).await;
        }
        Command::Key(command) => {
            let mut client =
                connect_raw(&flags.scheduler, flags.standalone.is_some(), options, security()?).await?;
            return keys::run(command, &mut client, &flags.cf, &mut printer).await;
        }
        Command::Txn(limit) => {
            let (client, is_script) = (connect().await?, !io::stdin().is_terminal());
            crate::prompt::run(&client, &mut io::stdin().lock(), limit, printer.out(), is_script).await?
        }
        Command::Store(command) => stores::run(command, connect().await?.pd(), &mut printer).await?,
        Command::Locks(command) => return locks::run(command, &mut connect().await?, &mut printer).await,
        Command::Config(args) => tuning::run(connect().await?.pd(), args, &mut printer).await?,
        Command::KeyFormat { format } => {
            show_or_set(connect().await?.pd(), format, flags.json, printer.out()).await?
        }
        Command::Region(args) => region::run(args, connect().await?.pd(), timeout, &mut printer).await?,
        Command::Recover(args) => {
            let pd = connect().await?.pd().clone();
            crate::recovery::run(&args, pd, &mut io::stdin().lock(), &mut printer).await?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Checks that no flag contradicts a playground, and returns the default address of the scheduler.
fn playground_scheduler(scheduler: &str, security: &Security) -> Result<String> {
    let default_scheduler =
        std::env::var("TINYKV_SCHEDULER").unwrap_or_else(|_| DEFAULT_SCHEDULER.to_owned());
    if scheduler != default_scheduler {
        bail!("a playground starts its own scheduler: use --port instead of --scheduler");
    }
    if security.is_tls() {
        bail!("a playground runs without TLS: omit --cacert, --cert and --key, and unset their variables");
    }
    Ok(default_scheduler)
}

/// Connects for a raw command. `is_standalone` says that the user expects a standalone store at `address`.
async fn connect_raw(
    address: &str,
    is_standalone: bool,
    options: Options,
    security: Security,
) -> Result<Client> {
    match Client::connect_raw(address, options, security).await {
        Err(pd::Error::Unavailable { why, .. }) if is_standalone => {
            bail!("no standalone store responds at {address}: {why}")
        }
        connected => Ok(connected?),
    }
}
