//! `tinykv-ctl`: use a cluster by hand, and look into the directory of a stopped store.

use std::io::{self, ErrorKind, Read, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use client::pd::{self, Pd, RegionInfo};
use client::{Client, Options};
use runtime::text::{parse, readable};
use runtime::units::Unit;

use crate::inspect::{clear_corruption_mark, inspect};
use crate::key_format::show_or_set;
use crate::regions::{self, Regions};
use crate::show::{Printer, Share};
use crate::tuning;
use anyhow::{Context, Result, bail};
use clap::{Parser, Subcommand};
use kv::txn::time::physical_ms;

/// Uses a cluster by hand, and looks into stopped stores.
///
/// Keys and values are text; `\xff` stands for a byte that is none. Exit status 0: done, 1: not there, or not as expected, 2: failed.
#[derive(Parser)]
#[command(name = "tinykv-ctl", version, max_term_width = 108)]
struct Flags {
    /// Address of the scheduler; of several, with commas between
    #[arg(long, env = "TINYKV_SCHEDULER", default_value = DEFAULT_SCHEDULER, global = true, help_heading = ASKING)]
    scheduler: String,
    /// Column family: default, lock or write
    #[arg(long, default_value = "default", global = true, help_heading = ASKING)]
    cf: String,
    /// Timeout of one operation: seconds, or a duration such as 2m
    #[arg(
        long, value_name = "DURATION", default_value_t = 15, global = true, help_heading = ASKING,
        allow_hyphen_values = true, value_parser = Unit::Seconds.parser(1..=u64::MAX)
    )]
    timeout: u64,
    /// Print JSON, an object a line
    #[arg(long, global = true, help_heading = ASKING)]
    json: bool,
    #[command(subcommand)]
    command: Command,
}

/// The scheduler's address if neither `--scheduler` nor `TINYKV_SCHEDULER` gives one.
pub(crate) const DEFAULT_SCHEDULER: &str = "127.0.0.1:2379";
/// Heading of options that `inspect` has no use for.
const ASKING: &str = "For commands that ask a cluster";

#[derive(Subcommand)]
enum Command {
    /// Run a persistent cluster on this machine until Ctrl-C
    Playground(crate::playground::Args),
    /// Print the value of a key; exit status 1 if there is none
    Get {
        /// Its name
        key: String,
        /// Print the bytes as they are, and nothing else
        #[arg(long, conflicts_with = "json")]
        raw: bool,
    },
    /// Set a key
    Put {
        /// Its name
        key: String,
        /// Its value; without this: all of standard input, as it is
        value: Option<String>,
    },
    /// Remove a key, if it is there
    Delete {
        /// Its name
        key: String,
    },
    /// Set a key if it has the value that is expected; exit status 1 if not
    Cas {
        /// Its name
        key: String,
        /// Its new value
        value: String,
        /// The value that is expected; without this: none
        #[arg(long)]
        expect: Option<String>,
    },
    /// Print the pairs of a range in order, a line each
    Scan {
        /// First key
        #[arg(default_value = "")]
        start: String,
        /// Key behind the last; empty: to the end
        #[arg(default_value = "")]
        end: String,
        /// Most pairs
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_240))]
        limit: u32,
    },
    /// Use transactions, on a prompt
    Txn,
    /// Print the stores of the cluster
    Stores,
    /// Have a store leave for good: its regions move to others, then it is buried
    Leave {
        /// The store's id
        store: u64,
    },
    /// Have a store stay that was about to leave
    Stay {
        /// The store's id
        store: u64,
    },
    /// Print what the scheduler moves, and what it has moved
    Operators,
    /// Print the scheduler's run-time options, or change one permanently
    Config {
        /// The name of an option; without it, all options are printed
        name: Option<String>,
        /// A number, a duration such as 10m, `on`, `off`, or `default` for the scheduler's value at its start
        #[arg(requires = "name", allow_hyphen_values = true)]
        value: Option<String>,
    },
    /// Print whether the cluster's keys are raw or transactional, or override that
    ///
    /// The first transactional write makes a cluster transactional. The first split at a raw key, or the
    /// first raw write to keys that transactions use, makes it raw. Requests that would damage the other kind
    /// are then rejected. An override converts no data, and reaches all stores in about five seconds.
    KeyFormat {
        /// The format to set
        format: Option<crate::key_format::Choice>,
    },
    /// Look at regions, and change them
    #[command(subcommand)]
    Region(RegionCommand),
    /// Make regions serve again after a majority of their stores is permanently lost; may lose writes
    Recover(crate::recovery::Args),
    #[command(flatten)]
    Backup(crate::backup::Command),
    /// Describe the directory of a stopped store: regions, Raft logs, data, snapshots
    Inspect {
        /// The directory
        path: PathBuf,
        /// Entries to list of each Raft log, from its end
        #[arg(long, default_value_t = 10)]
        entries: u64,
    },
    /// Let a halted replica in a stopped store take part again; only if its data is known to be correct
    Unhalt {
        /// The store's directory
        path: PathBuf,
        /// The region's id
        region: u64,
    },
}

#[derive(Subcommand)]
enum RegionCommand {
    /// Print all regions, by their keys
    List,
    /// Print the region that holds a key
    Show {
        /// The key
        #[arg(default_value = "")]
        key: String,
        #[command(flatten)]
        kind: KeyKind,
    },
    /// Cut a region into parts
    Split {
        /// First key of each part but the first
        #[arg(required = true)]
        keys: Vec<String>,
        #[command(flatten)]
        kind: KeyKind,
    },
    /// Have another store lead a region
    Transfer {
        /// The region's id
        region: u64,
        /// Id of a store that has a peer of it
        store: u64,
    },
    /// Move a region to the stores that have least
    Scatter {
        /// The region's id
        region: u64,
    },
    /// Give a region a peer on another store
    AddPeer {
        /// The region's id
        region: u64,
        /// The store's id
        store: u64,
        /// A peer that gets all data, and does not vote
        #[arg(long)]
        learner: bool,
    },
    /// Take the peer of a region off a store, with its data
    RemovePeer {
        /// The region's id
        region: u64,
        /// The store's id
        store: u64,
    },
}

/// Regions know keys of transactions by their encoding.
#[derive(clap::Args)]
struct KeyKind {
    /// The keys are those of raw requests
    #[arg(long, conflicts_with = "txn")]
    raw: bool,
    /// The keys are those of transactions
    #[arg(long)]
    txn: bool,
}

impl KeyKind {
    fn key(&self, text: &str) -> Result<Vec<u8>> {
        let key = parse(text)?;
        Ok(if self.txn && !key.is_empty() { kv::codec::encode_key(&key) } else { key })
    }
}

/// Runs the program with the arguments of this process.
pub fn main() -> ExitCode {
    let flags = Flags::parse();
    let outcome = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(anyhow::Error::from)
        .and_then(|runtime| runtime.block_on(run(flags)));
    match outcome {
        Ok(code) => code,
        // Whoever reads, `head` for one, has enough.
        Err(error)
            if error
                .downcast_ref::<io::Error>()
                .is_some_and(|error| error.kind() == ErrorKind::BrokenPipe) =>
        {
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("tinykv-ctl: {error:#}");
            ExitCode::from(2)
        }
    }
}

async fn run(flags: Flags) -> Result<ExitCode> {
    let mut printer = Printer::new(std::io::stdout().lock(), flags.json);
    match flags.command {
        Command::Inspect { path, entries } => printer.out().write_all(inspect(&path, entries)?.as_bytes())?,
        Command::Unhalt { path, region } => {
            clear_corruption_mark(&path, region)?;
            printer
                .done(&format!("the replica of region {region} takes part again when the store starts"))?;
        }
        Command::Playground(args) => {
            let usual = std::env::var("TINYKV_SCHEDULER").unwrap_or_else(|_| DEFAULT_SCHEDULER.to_owned());
            if flags.scheduler != usual {
                bail!("a playground starts its own scheduler: use --port instead of --scheduler");
            }
            crate::playground::run(args, &usual, flags.json).await?;
        }
        Command::Backup(command) => {
            let summary =
                command.run(&flags.scheduler, Duration::from_secs(flags.timeout), flags.json).await?;
            writeln!(printer.out(), "{summary}")?;
        }
        command => return run_with_client(Flags { command, ..flags }, printer).await,
    }
    Ok(ExitCode::SUCCESS)
}

async fn run_with_client<W: Write>(flags: Flags, mut printer: Printer<W>) -> Result<ExitCode> {
    let options = Options { timeout: Duration::from_secs(flags.timeout), ..Options::default() };
    let mut client = Client::connect(&flags.scheduler, options).await?;
    let cf = flags.cf.as_str();
    match flags.command {
        Command::Get { key, raw } => match client.get(cf, &parse(&key)?).await? {
            Some(value) if raw => printer.out().write_all(&value)?,
            Some(value) => printer.value(&parse(&key)?, &value)?,
            None => {
                eprintln!("there is no key {key:?}");
                return Ok(ExitCode::FAILURE);
            }
        },
        Command::Put { key, value } => client.put(cf, &parse(&key)?, &value_of(value)?).await?,
        Command::Delete { key } => client.delete(cf, &parse(&key)?).await?,
        Command::Cas { key, value, expect } => {
            let expected = expect.as_deref().map(parse).transpose()?;
            let (done, found) =
                client.compare_and_swap(cf, &parse(&key)?, expected.as_deref(), &parse(&value)?).await?;
            if !done {
                let found = found.map_or("no value".to_owned(), |value| readable(&value));
                eprintln!("not changed: it has {found}");
                return Ok(ExitCode::FAILURE);
            }
        }
        Command::Scan { start, end, limit } => {
            let (first, behind) = (parse(&start)?, parse(&end)?);
            if !behind.is_empty() && behind <= first {
                bail!("no key lies from {start:?} to before {end:?}: turn them round");
            }
            for (key, value) in client.scan(cf, &first, &behind, limit).await? {
                printer.pair(&key, &value)?;
            }
        }
        Command::Txn => crate::prompt::run(&mut client, &mut std::io::stdin().lock(), printer.out()).await?,
        Command::Stores => {
            let regions = Regions::new(client.pd().clone(), Duration::from_secs(flags.timeout)).list().await;
            let regions = match regions {
                // There is none before enough stores have registered.
                Err(regions::Error::Scheduler(pd::Error::NotYet(_))) => Vec::new(),
                regions => regions?,
            };
            print_stores(&mut client, regions, &mut printer).await?;
        }
        Command::Leave { store } => {
            client.pd().set_leaving(store, true).await?;
            printer.done(&format!("store {store} leaves: `tinykv-ctl stores` shows when it has gone"))?;
        }
        Command::Stay { store } => {
            client.pd().set_leaving(store, false).await?;
            printer.done(&format!("store {store} stays"))?;
        }
        Command::Operators => print_operators(client.pd(), &mut printer).await?,
        Command::Config { name, value } => tuning::run(client.pd(), name, value, &mut printer).await?,
        Command::KeyFormat { format } => show_or_set(client.pd(), format, flags.json, printer.out()).await?,
        Command::Region(command) => {
            let regions = Regions::new(client.pd().clone(), Duration::from_secs(flags.timeout));
            run_region(command, client.pd(), regions, &mut printer).await?;
        }
        Command::Recover(args) => {
            crate::recovery::run(&args, client.pd().clone(), &mut io::stdin().lock(), &mut printer).await?;
        }
        Command::Inspect { .. } | Command::Unhalt { .. } | Command::Backup(_) | Command::Playground(_) => {
            bail!("this command is handled without a client")
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn print_stores<W: Write>(
    client: &mut Client,
    regions: Vec<RegionInfo>,
    printer: &mut Printer<W>,
) -> Result<()> {
    let stores = client.pd().stores().await?;
    // By the scheduler's clock, as this machine may have another time.
    let now_ms = physical_ms(client.pd().timestamp().await?);
    for store in stores {
        printer.store(&store, now_ms, Share::of(store.id, &regions))?;
    }
    Ok(())
}

async fn print_operators<W: Write>(pd: &mut Pd, printer: &mut Printer<W>) -> Result<()> {
    let operators = pd.operators().await?;
    for operator in operators.under_way.iter().chain(&operators.ended) {
        printer.operator(operator)?;
    }
    Ok(())
}

async fn run_region<W: Write>(
    command: RegionCommand,
    pd: &mut Pd,
    mut regions: Regions,
    printer: &mut Printer<W>,
) -> Result<()> {
    let changed = match command {
        RegionCommand::List => {
            for info in regions.list().await? {
                printer.region(&info)?;
            }
            return Ok(());
        }
        RegionCommand::Show { key, kind } => {
            return Ok(printer.region(&pd.region_at(&kind.key(&key)?).await?)?);
        }
        RegionCommand::Split { keys, kind } => {
            if !kind.raw && !kind.txn {
                bail!(
                    "give --txn or --raw. A split at a raw key cannot be undone, and rules out transactions: use --txn if in doubt"
                );
            }
            let keys = keys.iter().map(|key| Ok(kind.key(key)?.into())).collect::<Result<Vec<_>>>()?;
            let parts = regions.split(&keys).await?;
            let parts: Vec<String> = parts.iter().map(|part| part.id.to_string()).collect();
            format!("split into regions {}", parts.join(" and "))
        }
        RegionCommand::Transfer { region, store } => {
            regions.transfer_leader(region, store).await?;
            format!("region {region} is led by store {store}")
        }
        RegionCommand::Scatter { region } => {
            pd.scatter(region).await?;
            format!("region {region} moves: `tinykv-ctl operators` shows where")
        }
        RegionCommand::AddPeer { region, store, learner } => {
            regions.add_peer(region, store, learner).await?;
            format!("region {region} has a peer on store {store}, which gets the data now")
        }
        RegionCommand::RemovePeer { region, store } => {
            regions.remove_peer(region, store).await?;
            format!("region {region} has no peer on store {store} any more")
        }
    };
    Ok(printer.done(&changed)?)
}

/// What a key is set to: an argument, or else all of standard input, as it is.
fn value_of(argument: Option<String>) -> Result<Vec<u8>> {
    if let Some(value) = argument {
        return parse(&value);
    }
    let mut value = Vec::new();
    std::io::stdin().lock().read_to_end(&mut value).context("cannot read the value")?;
    Ok(value)
}
