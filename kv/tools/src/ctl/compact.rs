//! The command that asks stores to return the disk space of deleted data at once.

use std::io::Write;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use client::pd::Pd;
use proto::metapb::StoreState;
use rpc::controlpb::maintenance_client::MaintenanceClient;
use rpc::controlpb::{CompactRequest, CompactResponse};
use runtime::tls::Security;
use serde_json::json;
use tonic::Code;

use crate::show::Printer;

/// The interval of the pings that detect a store that has stopped responding.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);

#[derive(clap::Args)]
pub(super) struct Args {
    /// The ids of the stores; without any, all stores are compacted, one after another
    stores: Vec<u64>,
    /// Compact the store at this address without asking a scheduler, for example a standalone store
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "stores")]
    addr: Option<String>,
}

/// Compacts the selected stores. A store that fails does not keep the others from being compacted. `timeout`
/// limits only the connection attempt, because compacting a large store takes long.
pub(super) async fn run<W: Write>(
    args: Args,
    scheduler: &str,
    security: Security,
    timeout: Duration,
    printer: &mut Printer<W>,
) -> Result<()> {
    let targets = match args.addr {
        Some(address) => vec![(None, address)],
        None => select(&mut Pd::connect_with(scheduler, security.clone()).await?, &args.stores).await?,
    };
    let mut failures = Vec::new();
    for (id, address) in targets {
        let name =
            id.map_or_else(|| format!("the store at {address}"), |id| format!("store {id} at {address}"));
        match compact(&address, &security, timeout).await {
            Ok(response) => {
                let object = json!({
                    "store": id, "address": address,
                    "bytes_before": response.bytes_before, "bytes_after": response.bytes_after,
                    "garbage_bytes": response.garbage_bytes, "missing_bytes": response.missing_bytes,
                });
                printer.print(format!("{name}: {}", describe(&response)), object)?;
            }
            Err(error) => failures.push(format!("cannot compact {name}: {error:#}")),
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

/// Returns the ids and addresses of the stores `ids`, or of all stores if `ids` is empty.
async fn select(pd: &mut Pd, ids: &[u64]) -> Result<Vec<(Option<u64>, String)>> {
    let mut stores = pd.stores().await?;
    stores.retain(|store| store.state() != StoreState::Tombstone);
    if let Some(id) = ids.iter().find(|id| stores.iter().all(|store| store.id != **id)) {
        bail!("the cluster has no store {id}: `tinykv-ctl stores` lists the ids");
    }
    stores.retain(|store| ids.is_empty() || ids.contains(&store.id));
    Ok(stores.into_iter().map(|store| (Some(store.id), store.address)).collect())
}

async fn compact(address: &str, security: &Security, timeout: Duration) -> Result<CompactResponse> {
    let endpoint = security.endpoint(address)?;
    let endpoint = endpoint.connect_timeout(timeout).http2_keep_alive_interval(KEEP_ALIVE_INTERVAL);
    match MaintenanceClient::new(security.connect_lazy(endpoint)).compact(CompactRequest {}).await {
        Ok(response) => Ok(response.into_inner()),
        Err(status) if status.code() == Code::Unimplemented => {
            bail!("the server at that address is not a store")
        }
        Err(status) => bail!("{}", status.message()),
    }
}

fn describe(response: &CompactResponse) -> String {
    let mib = |bytes: u64| bytes.div_ceil(1 << 20);
    let sizes = format!("{} MiB before, {} MiB now", mib(response.bytes_before), mib(response.bytes_after));
    match response.missing_bytes {
        0 => sizes,
        missing => format!("{sizes}; to compact more, it needs another {} MiB of free space", mib(missing)),
    }
}
