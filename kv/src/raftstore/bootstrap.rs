//! Initializes a new store and a new cluster. Each step is idempotent, so it can be repeated after a crash.
//!
//! ```text
//! bootstrap_store     writes the store's identity (cluster id, store id) and format version
//! bootstrap_region    writes the first region
//! ```
//!
//! The scheduler allocates the ids and the first region, and the server requests them. All stores that start
//! a cluster together get the same region, with one peer per store, at the index and term
//! [`super::RAFT_INIT_LOG_INDEX`]. To Raft, they look like peers whose logs agree up to that index.

use std::ops::Bound;

use proto::metapb::Region;
use proto::raft_serverpb::{PeerState, RegionLocalState, StoreIdent};

use super::StoreId;
use super::error::{Error, Result};
use super::meta::{keys, states};
use super::peer_storage::{write_initial_apply_state, write_initial_raft_state};
use crate::engine::{self, AFTER_DAMAGE, Cf, Engine, Engines, Read, WriteBatch};

/// The version of the raftstore's on-disk format. A store does not open data with a newer version. Version 2
/// adds the records of [`super::restore_guard`], which detect a directory that was restored from an old copy.
/// That module upgrades a store of version 1 when it starts.
pub const FORMAT_VERSION: u32 = 2;

/// Loads and validates the store's cluster id and store id. Returns `None` if both databases are empty.
///
/// # Errors
/// - [`Error::Corrupt`] if the two databases belong to different stores or hold data without an identity, or
///   if one of them has been lost.
/// - [`engine::Error::NewerFormat`] if a newer release wrote them.
/// - Any error of the storage engine.
pub fn check_store_ident(engines: &Engines) -> Result<Option<StoreIdent>> {
    let in_raftdb = load_ident(&*engines.raft, "raftdb", &[Cf::Raft])?;
    let in_kvdb = load_ident(&*engines.kv, "kvdb", &Cf::ALL)?;
    match (in_raftdb, in_kvdb) {
        (Some(raft), Some(kv)) if raft != kv => Err(Error::Corrupt(format!(
            "the two databases belong to different stores: raftdb to {}, and kvdb to {}",
            describe_ident(&raft),
            describe_ident(&kv)
        ))),
        // The identity is written to raftdb first, so this store has since lost its votes and its log.
        (None, Some(kv)) => Err(Error::Corrupt(format!(
            "kvdb (the data) belongs to {}, but raftdb is empty, so the Raft logs are lost; {AFTER_DAMAGE}",
            describe_ident(&kv)
        ))),
        (Some(raft), None) if has_more_than_ident(&*engines.raft)? => Err(Error::Corrupt(format!(
            "raftdb (the Raft logs) belongs to {}, but kvdb is empty, so the data is lost; {AFTER_DAMAGE}",
            describe_ident(&raft)
        ))),
        // If only raftdb has the identity, the bootstrap was interrupted between its two writes.
        (raft, _) => Ok(raft),
    }
}

/// Writes the store's cluster id and store id to both databases. Does nothing if they are already there.
///
/// # Crash
/// Writes and fsyncs raftdb first, then kvdb. If a crash leaves the identity only in raftdb,
/// [`check_store_ident`] still returns it, and repeating this call completes the bootstrap.
///
/// # Errors
/// [`Error::Corrupt`] if the databases have another identity, or hold data without one. Also fails if the
/// storage engine fails.
pub fn bootstrap_store(engines: &Engines, cluster_id: u64, store_id: StoreId) -> Result<()> {
    let ident = StoreIdent { cluster_id, store_id };
    if let Some(found) = check_store_ident(engines)?
        && found != ident
    {
        return Err(Error::Corrupt(format!(
            "the data directory belongs to {}, but was opened as {}",
            describe_ident(&found),
            describe_ident(&ident)
        )));
    }
    for db in [&engines.raft, &engines.kv] {
        if states::load_store_ident(&**db)?.is_none() {
            let mut batch = WriteBatch::new();
            batch.put_msg(Cf::Raft, keys::store_ident_key(), &ident);
            batch.put(Cf::Raft, keys::format_version_key(), states::encode_format_version(FORMAT_VERSION));
            write_and_sync(&**db, batch)?;
        }
    }
    Ok(())
}

/// Writes the cluster's first region to this store, with its initial Raft state and apply state. Does nothing
/// if the region already exists here, because it may have been serving for a long time.
///
/// # Crash
/// Writes and fsyncs raftdb first, then kvdb. The region exists only once kvdb has its state, and by then its
/// Raft state is durable. A Raft state without a region is ignored, and the next call overwrites it.
///
/// # Errors
/// Fails if the storage engine fails.
pub fn bootstrap_region(engines: &Engines, region: &Region) -> Result<()> {
    if states::load_region_state(&*engines.kv, region.id)?.is_some() {
        return Ok(());
    }
    let mut raft = WriteBatch::new();
    write_initial_raft_state(&mut raft, region.id);
    write_and_sync(&*engines.raft, raft)?;

    let mut kv = WriteBatch::new();
    let state = RegionLocalState {
        state: PeerState::Normal.into(),
        region: Some(region.clone()),
        ..RegionLocalState::default()
    };
    kv.put_msg(Cf::Raft, keys::region_state_key(region.id), &state);
    write_initial_apply_state(&mut kv, region.id);
    Ok(write_and_sync(&*engines.kv, kv)?)
}

fn load_ident(db: &dyn Engine, name: &str, cfs: &[Cf]) -> Result<Option<StoreIdent>> {
    let Some(ident) = states::load_store_ident(db)? else {
        if is_empty(db, cfs)? {
            return Ok(None);
        }
        return Err(Error::Corrupt(format!(
            "the database {name} contains data, but no store identity (store id and cluster id)"
        )));
    };
    match states::load_format_version(db)? {
        Some(1..=FORMAT_VERSION) => Ok(Some(ident)),
        None | Some(0) => {
            Err(Error::Corrupt(format!("the database {name} has a store identity, but no format version")))
        }
        Some(found) => {
            Err(engine::Error::NewerFormat { path: name.into(), found, known: FORMAT_VERSION }.into())
        }
    }
}

/// Returns whether raftdb holds any key besides the store's identity and format version, which
/// [`bootstrap_store`] writes.
fn has_more_than_ident(raftdb: &dyn Read) -> engine::Result<bool> {
    for pair in raftdb.range(Cf::Raft, Bound::Unbounded, Bound::Unbounded)? {
        if ![keys::store_ident_key(), keys::format_version_key()].contains(&pair?.0) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn is_empty(db: &dyn Read, cfs: &[Cf]) -> engine::Result<bool> {
    for &cf in cfs {
        if let Some(pair) = db.range(cf, Bound::Unbounded, Bound::Unbounded)?.next() {
            pair?;
            return Ok(false);
        }
    }
    Ok(true)
}

fn describe_ident(ident: &StoreIdent) -> String {
    format!("store {} in cluster {}", ident.store_id, ident.cluster_id)
}

fn write_and_sync(db: &dyn Engine, batch: WriteBatch) -> engine::Result<()> {
    db.write(batch)?;
    db.sync()
}
