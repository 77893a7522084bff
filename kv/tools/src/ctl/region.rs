//! The subcommands of `tinykv-ctl region`.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use clap::Subcommand;
use client::pd::{Pd, RegionInfo};
use runtime::text::parse;

use crate::outcome::of_scheduler_change;
use crate::regions::Regions;
use crate::show::Printer;

/// The command-line arguments of `tinykv-ctl region`.
#[derive(clap::Args)]
pub(super) struct Args {
    /// Print the region that holds this key; the same as `region show KEY`
    #[arg(default_value = "")]
    key: String,
    /// Print the region with this id; the same as `region show --id ID`
    #[arg(long, conflicts_with = "key")]
    id: Option<u64>,
    #[command(subcommand)]
    command: Option<RegionCommand>,
}

#[derive(Subcommand)]
enum RegionCommand {
    /// Print all regions in key order
    List {
        /// Print only the regions that are not healthy, the worst first
        #[arg(long)]
        unhealthy: bool,
    },
    /// Print the region that holds a key, or that has an id
    Show {
        /// The key
        #[arg(default_value = "")]
        key: String,
        /// The region's id, instead of a key
        #[arg(long, conflicts_with_all = ["key", "raw", "txn"])]
        id: Option<u64>,
        #[command(flatten)]
        kind: KeyKind,
    },
    /// Print the region that holds a key, like `region show`; exists for compatibility with TiKV's pd-ctl
    #[command(hide = true)]
    Key {
        /// The key whose region is printed. If it is omitted, the word "key" itself is looked up
        #[arg(default_value = "key")]
        key: String,
        #[command(flatten)]
        kind: KeyKind,
    },
    /// Split a region at one or more keys
    Split {
        /// The split keys; each becomes the start key of a region
        #[arg(required = true)]
        keys: Vec<String>,
        #[command(flatten)]
        kind: KeyKind,
    },
    /// Transfer the leadership of a region to another store
    Transfer {
        /// The region's id
        region: u64,
        /// Id of the target store, which must have a peer of the region
        store: u64,
    },
    /// Move a region to the least loaded stores
    Scatter {
        /// The region's id
        region: u64,
    },
    /// Add a peer of a region on another store
    AddPeer {
        /// The region's id
        region: u64,
        /// The store's id
        store: u64,
        /// Add a learner, which replicates all data but does not vote
        #[arg(long)]
        learner: bool,
    },
    /// Remove a region's peer from a store, and delete its data there
    RemovePeer {
        /// The region's id
        region: u64,
        /// The store's id
        store: u64,
    },
}

/// The flags `--raw` and `--txn`, which say whether the keys on the command line are raw or transactional. A
/// transactional key must be encoded before it can be compared with region boundaries.
#[derive(clap::Args, Default)]
struct KeyKind {
    /// Treat the keys as raw keys
    #[arg(long, conflicts_with = "txn")]
    raw: bool,
    /// Treat the keys as transactional keys
    #[arg(long)]
    txn: bool,
}

impl KeyKind {
    fn key(&self, text: &str) -> Result<Vec<u8>> {
        let key = parse(text)?;
        Ok(if self.txn && !key.is_empty() { kv::codec::encode_key(&key) } else { key })
    }
}

pub(super) async fn run<W: Write>(
    Args { key, id, command }: Args,
    pd: &mut Pd,
    timeout: Duration,
    printer: &mut Printer<W>,
) -> Result<()> {
    ensure!(
        (key.is_empty() && id.is_none()) || command.is_none(),
        "`region` takes a key, --id or a subcommand, but only one of them"
    );
    let mut regions = Regions::new(pd.clone(), timeout);
    let changed = match command.unwrap_or(RegionCommand::Show { key, id, kind: KeyKind::default() }) {
        RegionCommand::List { unhealthy: false } => return print(&regions.list().await?, pd, printer).await,
        RegionCommand::List { unhealthy: true } => return print_unhealthy(pd, printer).await,
        RegionCommand::Show { id: Some(id), .. } => return print(&[pd.region(id).await?], pd, printer).await,
        RegionCommand::Show { key, kind, .. } | RegionCommand::Key { key, kind } => {
            let info = pd.region_at(&kind.key(&key)?).await?;
            print(&[info], pd, printer).await?;
            if !kind.raw && !kind.txn && key.parse::<u64>().is_ok() {
                eprintln!(
                    "tinykv-ctl: hint: this is the region that holds the key \"{key}\". For the region with that id, \
                     run `tinykv-ctl region show --id {key}`"
                );
            }
            return Ok(());
        }
        RegionCommand::Split { keys, kind } => {
            if !kind.raw && !kind.txn {
                bail!(
                    "give --txn or --raw to say whether the split keys are transactional or raw. A split at \
                     a raw key cannot be undone, and the cluster then rejects transactions: use --txn if in \
                     doubt. Transactions need every region boundary to be an encoded key"
                );
            }
            let keys = keys.iter().map(|key| Ok(kind.key(key)?.into())).collect::<Result<Vec<_>>>()?;
            let parts = regions.split(&keys).await.map_err(|error| regions.explain(error))?;
            let parts: Vec<String> = parts.iter().map(|part| part.id.to_string()).collect();
            format!("split into regions {}", parts.join(" and "))
        }
        RegionCommand::Transfer { region, store } => {
            regions.transfer_leader(region, store).await.map_err(|error| regions.explain(error))?;
            format!("region {region} is led by store {store}")
        }
        RegionCommand::Scatter { region } => {
            pd.scatter(region).await.map_err(of_scheduler_change)?;
            format!(
                "region {region} is being scattered to the least loaded stores: `tinykv-ctl operators` \
                 shows the progress"
            )
        }
        RegionCommand::AddPeer { region, store, learner } => {
            regions.add_peer(region, store, learner).await.map_err(|error| regions.explain(error))?;
            format!("region {region} has a peer on store {store}, which is receiving the data")
        }
        RegionCommand::RemovePeer { region, store } => {
            regions.remove_peer(region, store).await.map_err(|error| regions.explain(error))?;
            format!("region {region} no longer has a peer on store {store}")
        }
    };
    Ok(printer.done(&changed)?)
}

/// Prints `regions`, each with its health problems.
async fn print<W: Write>(regions: &[RegionInfo], pd: &mut Pd, printer: &mut Printer<W>) -> Result<()> {
    let health = pd.health(u32::MAX).await?;
    let unhealthy: BTreeMap<u64, _> =
        health.unhealthy_regions.iter().map(|region| (region.id, region)).collect();
    Ok(regions.iter().try_for_each(|info| printer.region(info, unhealthy.get(&info.region.id).copied()))?)
}

/// Prints the unhealthy regions, the worst first.
async fn print_unhealthy<W: Write>(pd: &mut Pd, printer: &mut Printer<W>) -> Result<()> {
    let unhealthy = pd.health(u32::MAX).await?.unhealthy_regions;
    let regions_by_id: BTreeMap<u64, _> =
        pd.all_regions().await?.into_iter().map(|info| (info.region.id, info)).collect();
    let mut found = unhealthy.iter().filter_map(|health| Some((regions_by_id.get(&health.id)?, health)));
    Ok(found.try_for_each(|(info, health)| printer.region(info, Some(health)))?)
}
