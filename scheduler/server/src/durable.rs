//! The interface to the scheduler's persistent state, which is in a directory ([`crate::disk`]) or in etcd
//! ([`crate::etcd`]).

use anyhow::{Result, bail};
use scheduler::Change;
use scheduler::change::{self, FORMAT_VERSION, Pair};
use scheduler::cluster::{Cluster, ClusterConfig};

/// A key-value storage in which the scheduler persists its state.
pub trait Durable: Send {
    /// Reads all keys and values.
    ///
    /// # Errors
    /// Fails on a disk or network error.
    fn read(&mut self) -> Result<Vec<Pair>>;

    /// Persists `changes`, which must have distinct keys. A crash during the call may persist only some of
    /// them. Even then, a deletion is persisted only if all the new values in `changes` are persisted too.
    ///
    /// # Errors
    /// After an error the stored state is unknown. The caller must send no response and write nothing more.
    fn write(&mut self, changes: Vec<Change>) -> Result<()>;

    /// Tests that the local disk still responds, and returns its free space in bytes. Returns `None` if there
    /// is no such disk.
    ///
    /// # Errors
    /// As [`Durable::write`].
    fn probe(&mut self) -> Result<Option<u64>> {
        Ok(None)
    }
}

/// Loads the cluster from `storage`, or creates one with `config` if the storage is empty. `config` never
/// changes an existing cluster.
///
/// # Errors
/// Fails if `storage` fails, or if its contents are not a scheduler's state.
pub fn load(storage: &mut dyn Durable, config: ClusterConfig) -> Result<Cluster> {
    let mut cluster = read_cluster(storage)?.unwrap_or_else(|| {
        log::info!("the scheduler has no state: creating the new, empty cluster {}", config.cluster_id);
        Cluster::new(config)
    });
    cluster.upgrade_format();
    let changes = cluster.take_changes();
    if !changes.is_empty() {
        storage.write(changes)?;
    }
    let replicas = cluster.config().replicas;
    if replicas != config.replicas {
        log::warn!(
            "--replicas is ignored, because the cluster is already configured for {replicas} replicas: \
             change that with `tinykv-ctl config replicas {}`",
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

/// Fails if `format`, the format version of the scheduler's stored state, is newer than this release can
/// read.
pub(crate) fn check_format(format: u64) -> Result<()> {
    if format > FORMAT_VERSION {
        bail!(
            "the scheduler's state has format {format}, and this program knows formats up to \
             {FORMAT_VERSION}: use a newer release"
        );
    }
    Ok(())
}
