//! The commands that list and decommission stores, and that list the schedulers and their operators.

use std::io::Write;

use anyhow::{Result, ensure};
use client::pd::Pd;
use serde_json::json;

use crate::outcome::of_scheduler_change;
use crate::show::Printer;

#[derive(clap::Subcommand)]
pub(super) enum Command {
    /// Print the stores of the cluster, and whether each is up
    Stores,
    /// Print or decommission a store, with the commands of pd-ctl
    Store {
        /// The store's id; without it, all stores are printed
        id: Option<u64>,
        #[command(subcommand)]
        command: Option<StoreCommand>,
    },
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
    /// Let a scheduler that is rebuilding its state serve without the stores that it waits for
    ///
    /// A missing store may be the only one that knows that other stores were declared lost. First make sure
    /// that no store that was ever declared lost is running. The missing stores may return later.
    ConfirmMissing {
        /// Ids of the stores that cannot be started
        #[arg(value_delimiter = ',', value_name = "ID,ID")]
        stores: Vec<u64>,
    },
    /// Print the scheduler's running and recently ended operators, which move peers and leaders
    #[command(visible_alias = "operator")]
    Operators {
        /// The optional word `show`, which is ignored. It lets `operator show` work as in TiKV's pd-ctl
        #[arg(value_parser = ["show"], hide = true)]
        show: Option<String>,
    },
    /// Print the schedulers, and which of them is the leader
    #[command(visible_alias = "member")]
    Schedulers,
}

#[derive(clap::Subcommand)]
pub(super) enum StoreCommand {
    /// Decommission a store; the same as `leave`
    Delete {
        /// The store's id
        store: u64,
    },
    /// Cancel the decommissioning of a store; the same as `stay`
    CancelDelete {
        /// The store's id
        store: u64,
    },
}

pub(super) async fn run<W: Write>(command: Command, pd: &mut Pd, printer: &mut Printer<W>) -> Result<()> {
    match command {
        Command::Stores => list(None, pd, printer).await?,
        Command::Store { id, command: None } => list(id, pd, printer).await?,
        Command::Store { id: Some(id), .. } => {
            anyhow::bail!("the store id {id} must follow the subcommand, as in `store delete {id}`")
        }
        Command::Leave { store } | Command::Store { command: Some(StoreCommand::Delete { store }), .. } => {
            pd.set_leaving(store, true).await.map_err(of_scheduler_change)?;
            printer.done(&format!(
                "store {store} is being decommissioned: `tinykv-ctl stores` lists it until it is empty"
            ))?;
        }
        Command::Stay { store }
        | Command::Store { command: Some(StoreCommand::CancelDelete { store }), .. } => {
            pd.set_leaving(store, false).await.map_err(of_scheduler_change)?;
            printer.done(&format!("store {store} stays in the cluster"))?;
        }
        Command::ConfirmMissing { stores } => {
            let response = pd.confirm_missing(stores).await.map_err(of_scheduler_change)?;
            ensure!(response.waits_for.is_empty(), "{}", response.waits_for);
            printer.done(if response.was_rebuilding {
                "the rebuild has ended, and the scheduler serves again"
            } else {
                "the scheduler is not rebuilding its state, so there is nothing to confirm"
            })?;
        }
        Command::Operators { .. } => {
            let operators = pd.operators().await?;
            for operator in operators.under_way.iter().chain(&operators.ended) {
                printer.operator(operator)?;
            }
        }
        Command::Schedulers => {
            let health = pd.health(0).await?;
            let standbys = health.standbys.iter().map(|address| (address, "standby"));
            for (address, role) in [(&health.scheduler, "leader")].into_iter().chain(standbys) {
                printer.print(
                    format!("scheduler {address}   {role}"),
                    json!({ "scheduler": address, "role": role }),
                )?;
            }
        }
    }
    Ok(())
}

/// Prints the store with the id `store_filter`, or all stores.
async fn list<W: Write>(store_filter: Option<u64>, pd: &mut Pd, printer: &mut Printer<W>) -> Result<()> {
    let mut stores = pd.stores().await?;
    if let Some(id) = store_filter {
        stores.retain(|store| store.id == id);
        ensure!(!stores.is_empty(), "there is no store {id}: `tinykv-ctl stores` lists the stores");
    }
    let health = pd.health(0).await?;
    for store in &stores {
        let health = health.stores.iter().find(|health| health.id == store.id);
        health.into_iter().try_for_each(|health| printer.store(store, health))?;
    }
    Ok(())
}
