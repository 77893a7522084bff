//! Finds out whether raw keys were written during a backup, from the stores' counts at its start and its end. A second
//! scan could not tell, because it misses a key that was changed and then changed back.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use futures_util::future::join_all;
use rpc::controlpb::CountRawWritesRequest;
use rpc::controlpb::maintenance_client::MaintenanceClient;
use serde::{Deserialize, Serialize};

use super::cluster::Cluster;

/// The time for which a backup waits for a store's counts.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Whether raw keys were written, or a key range was deleted, while a backup ran.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum RawWrites {
    None,
    /// A store was down or has restarted, or the backup has an earlier format.
    #[default]
    Unknown,
    Some,
}

/// The numbers of raw writes that a store has started and finished in one `run`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Count {
    run: u64,
    started: u64,
    finished: u64,
}

/// The count of each store, by id. It is `None` for a store that has not responded.
pub(super) type Counts = BTreeMap<u64, Option<Count>>;

/// Asks all stores for their counts.
pub(super) async fn count(cluster: &mut Cluster) -> Result<Counts> {
    let stores = cluster.call_scheduler(async |pd| pd.stores().await).await?;
    let security = cluster.client.pd().security();
    let count = async |address: &str| {
        let mut store = MaintenanceClient::new(security.connect_lazy(security.endpoint(address).ok()?));
        let response = tokio::time::timeout(TIMEOUT, store.count_raw_writes(CountRawWritesRequest {})).await;
        let response = response.ok()?.ok()?.into_inner();
        Some(Count { run: response.run, started: response.started, finished: response.finished })
    };
    let counts = join_all(stores.iter().map(|store| count(&store.address))).await;
    Ok(stores.iter().map(|store| store.id).zip(counts).collect())
}

/// Returns whether any store has written between the counts `before` and `after`.
pub(super) fn between(before: &Counts, after: &Counts) -> RawWrites {
    let of_store = |id| match (before.get(id).copied().flatten(), after.get(id).copied().flatten()) {
        (Some(before), Some(after)) if before.run == after.run && before.finished == after.started => {
            RawWrites::None
        }
        (Some(_), Some(after)) if after.started > 0 => RawWrites::Some,
        _ => RawWrites::Unknown,
    };
    before.keys().chain(after.keys()).map(of_store).max().unwrap_or_default()
}
