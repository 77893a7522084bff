//! Where the state of the core is kept, whatever that is: a directory ([`crate::disk`]), or etcd ([`crate::etcd`]).

use anyhow::{Result, bail};
use scheduler::Change;
use scheduler::change::{self, FORMAT_VERSION, Pair};
use scheduler::cluster::{Cluster, ClusterConfig};

/// Where the core's changes are made safe.
pub trait Durable: Send {
    /// All that is there.
    ///
    /// # Errors
    /// Of the disk, or of the network.
    fn read(&mut self) -> Result<Vec<Pair>>;

    /// Makes changes safe; no two of them are of one key. When this returns, all of them are. A crash amid it may leave some, new values
    /// before deletions.
    ///
    /// # Errors
    /// Nobody knows then what is there: the caller must stop without answering, and write nothing more.
    fn write(&mut self, changes: Vec<Change>) -> Result<()>;
}

/// The cluster that is kept there; a new one with `config` if there is none. What a cluster was begun with does not change by this.
///
/// # Errors
/// Those of `storage`, or a state that is not a scheduler's.
pub fn load(storage: &mut dyn Durable, config: ClusterConfig) -> Result<Cluster> {
    let mut cluster = read_cluster(storage)?.unwrap_or_else(|| Cluster::new(config));
    cluster.upgrade_format();
    let changes = cluster.take_changes();
    if !changes.is_empty() {
        storage.write(changes)?;
    }
    let replicas = cluster.config().replicas;
    if replicas != config.replicas {
        log::warn!(
            "the cluster keeps {replicas} replicas, whatever --replicas says: `tinykv-ctl config replicas {}` changes that",
            config.replicas
        );
    }
    Ok(cluster)
}

/// Returns the cluster that is stored, if there is one, and changes nothing.
pub(crate) fn read_cluster(storage: &mut dyn Durable) -> Result<Option<Cluster>> {
    let pairs = storage.read()?;
    check_format(change::format_of(&pairs)?)?;
    Ok(Cluster::load(pairs)?)
}

/// Rejects a state that a newer release wrote.
pub(crate) fn check_format(format: u64) -> Result<()> {
    if format > FORMAT_VERSION {
        bail!(
            "the state has format {format}, and this program knows formats up to {FORMAT_VERSION}: use a newer one"
        );
    }
    Ok(())
}
