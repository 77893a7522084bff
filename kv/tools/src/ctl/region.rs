//! The subcommands of `tinykv-ctl region`.

use std::io::Write;

use anyhow::{Result, bail, ensure};
use clap::Subcommand;
use client::pd::Pd;
use runtime::text::parse;

use crate::regions::Regions;
use crate::show::Printer;

#[derive(Subcommand)]
pub(super) enum RegionCommand {
    /// Print all regions in key order
    List,
    /// Print the region that holds a key
    Show {
        /// The key
        #[arg(default_value = "")]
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

impl RegionCommand {
    /// Returns `command`, or `show` for `key` if there is none.
    pub(super) fn or_show(command: Option<RegionCommand>, key: String) -> Result<RegionCommand> {
        ensure!(key.is_empty() || command.is_none(), "`region` takes a key or a subcommand, not both");
        Ok(command.unwrap_or(RegionCommand::Show { key, kind: KeyKind::default() }))
    }
}

/// Flags that say how to interpret keys. Region boundaries hold transactional keys in encoded form.
#[derive(clap::Args, Default)]
pub(super) struct KeyKind {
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
