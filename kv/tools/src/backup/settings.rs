//! Saves and restores the cluster's settings: the options of `tinykv-ctl config`, and the key format.
//!
//! The scheduler lists its options, so a new option needs no change here.

use anyhow::{Result, ensure};
use client::pd;
use progress::note;
use proto::recoverypb::KeyFormat;

use super::cluster::Cluster;
use super::manifest::{Manifest, Settings};

/// The option for the number of replicas.
const REPLICAS: &str = "replicas";

/// Returns the cluster's settings. An option that only a scheduler's flag has changed is not among them.
pub(super) async fn read(cluster: &mut Cluster) -> Result<Settings> {
    let options = cluster.call_scheduler(async |pd| pd.settings().await).await?;
    let options = options.into_iter().filter(|option| option.is_set);
    let format = set_key_format_if_undecided(cluster, KeyFormat::Undecided).await?;
    Ok(Settings {
        options: options.map(|option| (option.name, option.value)).collect(),
        key_format: format.as_str_name().to_owned(),
    })
}

/// Gives the cluster the backup's key format, or a wider one if the backup's records need that. Fails if the
/// cluster already has a format that does not allow them.
pub(super) async fn restore_key_format(cluster: &mut Cluster, backup: &Manifest) -> Result<()> {
    let needed = match (backup.txn_keys > 0, backup.raw_overlaps_txn) {
        (false, false) => KeyFormat::Undecided,
        (false, true) => KeyFormat::Raw,
        (true, false) => KeyFormat::Transactional,
        (true, true) => KeyFormat::Mixed,
    };
    let allows_records =
        |format| needed == KeyFormat::Undecided || [needed, KeyFormat::Mixed].contains(&format);
    let original = KeyFormat::from_str_name(&backup.settings.key_format).unwrap_or_default();
    let format =
        set_key_format_if_undecided(cluster, if allows_records(original) { original } else { needed })
            .await?;
    ensure!(
        allows_records(format),
        "the backup needs the key format {needed:?}, but the cluster has {format:?}: use a new cluster"
    );
    if original != KeyFormat::Undecided && format != original {
        note(&format!(
            "the key format is {format:?}, and was {original:?} in the original cluster: see `tinykv-ctl \
             key-format --help`"
        ));
    }
    Ok(())
}

/// Sets the backup's options. Prints the command for each one that the cluster cannot take.
pub(super) async fn restore_options(cluster: &mut Cluster, settings: &Settings) -> Result<()> {
    let current = cluster.call_scheduler(async |pd| pd.settings().await).await?;
    let replicas = current.iter().find(|option| option.name == REPLICAS).map_or(0, |option| option.value);
    for (name, &value) in &settings.options {
        let outcome = if name == REPLICAS && value < replicas {
            Err(format!("the cluster has {replicas} replicas, and a restore never removes any"))
        } else {
            let set = async |pd: &mut pd::Pd| match pd.set_option(name, Some(value)).await {
                Err(error @ pd::Error::Refused(_)) => Ok(Err(error.to_string())),
                other => other.map(Ok),
            };
            cluster.call_scheduler(set).await?
        };
        if let Err(reason) = outcome {
            let name = name.escape_debug();
            note(&format!(
                "{name} is not restored ({reason}). To set it, run `tinykv-ctl config {name} {value}`"
            ));
        }
    }
    Ok(())
}

/// Sets the key format if it is undecided, and returns the resulting format.
async fn set_key_format_if_undecided(cluster: &mut Cluster, requested: KeyFormat) -> Result<KeyFormat> {
    cluster.call_scheduler(async |pd| pd.claim_key_format(requested, false).await).await
}
