//! `--rebuild`: recreates the scheduler's lost state for an existing cluster, in a directory or in etcd.
//!
//! Only the cluster's id is needed here. The stores' reports bring back everything else.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use proto::recoverypb::IdentifyRequest;
use rpc::recoverypb::store_recovery_client::StoreRecoveryClient;
use runtime::program::permanent;
use runtime::tls::Security;
use scheduler::Change;
use scheduler::cluster::{Cluster, ClusterConfig};

use crate::durable::{Durable, read_cluster};

/// The timeout for fetching the cluster id from a running store, when `--rebuild` names that store's address.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the cluster id for the value of `--rebuild`. `source` is either the id itself, or the address of a
/// running store, which is then asked for it.
///
/// # Errors
/// `source` is neither an id nor an address, the store does not respond, or the TLS handshake fails.
pub async fn cluster_id_of(source: &str, security: &Security) -> Result<u64> {
    if let Ok(cluster_id @ 1..) = source.parse() {
        return Ok(cluster_id);
    }
    if runtime::address::check_connect(source).is_err() {
        let advice = "give the address of a running store, or the cluster's id";
        return Err(permanent(anyhow!("invalid --rebuild {source:?}: {advice}")));
    }
    let identified = async {
        let mut store = StoreRecoveryClient::new(security.connect(security.endpoint(source)?).await?);
        anyhow::Ok(store.identify(IdentifyRequest {}).await?.into_inner().cluster_id)
    };
    let identified =
        tokio::time::timeout(TIMEOUT, identified).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
    identified.with_context(|| {
        format!(
            "no store of a cluster responds at {source}. A store that waits for the scheduler does not \
             respond yet. In that case, find the cluster id in that store's log, and pass it to --rebuild"
        )
    })
}

/// Prepares `storage` for `--rebuild` by writing an empty scheduler state for the cluster in `config`. If
/// `storage` already holds a state, that state is treated as follows:
///
/// - If it belongs to the same cluster, it is kept. With `may_be_outdated`, the scheduler still waits for all
///   stores, as if it had no state.
/// - If it belongs to another cluster and lists no stores, it is replaced. A scheduler creates such a state
///   when it is restarted on an empty directory.
///
/// # Errors
/// `storage` fails, or holds the state of another cluster that has stores.
pub(crate) fn prepare(storage: &mut dyn Durable, config: ClusterConfig, may_be_outdated: bool) -> Result<()> {
    let (wanted, mut found) = (config.cluster_id, read_cluster(storage)?);
    if let Some(cluster) = found.as_mut().filter(|found| found.config().cluster_id == wanted) {
        if may_be_outdated {
            cluster.start_rebuild();
        }
        let changes = cluster.take_changes();
        return if changes.is_empty() { Ok(()) } else { storage.write(changes) };
    }
    let other = found.map(|found| (found.config().cluster_id, found.stores(true).count()));
    if let Some((cluster_id, stores @ 1..)) = other {
        bail!(
            "the scheduler's existing state belongs to cluster {cluster_id} with {stores} stores, and not \
             to cluster {wanted}: rebuild into an empty directory or etcd. If those stores started \
             empty too, stop them and move their directories away first"
        );
    }
    log::info!("rebuilding the state of cluster {wanted} from the reports of its stores");
    let changes: Vec<Change> = Cluster::rebuilt(config).take_changes();
    storage.write(changes)
}
