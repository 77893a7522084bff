//! The commands that list and decommission stores, and list the operators that move regions between them.

use std::io::Write;

use anyhow::Result;
use client::pd::{self, Pd};
use kv::txn::time::physical_ms;

use crate::show::{Printer, Share};

#[derive(clap::Subcommand)]
pub(super) enum Command {
    /// Print the stores of the cluster
    Stores,
    /// Decommission a store: move its regions to other stores, then mark it as a tombstone
    Leave {
        /// The store's id
        store: u64,
    },
    /// Cancel the decommissioning of a store
    Stay {
        /// The store's id
        store: u64,
    },
    /// Print the scheduler's running and recently finished operators, which move peers and leaders
    Operators,
}

pub(super) async fn run<W: Write>(command: Command, pd: &mut Pd, printer: &mut Printer<W>) -> Result<()> {
    match command {
        Command::Stores => {
            let regions = match pd.all_regions().await {
                // No region exists until enough stores have registered.
                Err(pd::Error::NotYet(_)) => Vec::new(),
                regions => regions?,
            };
            let stores = pd.stores().await?;
            // Heartbeat ages use the scheduler's clock, which may differ from this machine's.
            let now_ms = physical_ms(pd.timestamp().await?);
            for store in stores {
                printer.store(&store, now_ms, Share::of(store.id, &regions))?;
            }
        }
        Command::Leave { store } => {
            pd.set_leaving(store, true).await?;
            printer.done(&format!("store {store} leaves: `tinykv-ctl stores` shows when it has gone"))?;
        }
        Command::Stay { store } => {
            pd.set_leaving(store, false).await?;
            printer.done(&format!("store {store} stays"))?;
        }
        Command::Operators => {
            let operators = pd.operators().await?;
            for operator in operators.under_way.iter().chain(&operators.ended) {
                printer.operator(operator)?;
            }
        }
    }
    Ok(())
}
