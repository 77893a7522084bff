//! The invariants that are checked at each side effect of a store, one file per topic.
//!
//! | file | rules |
//! |---|---|
//! | `durable` | R9, R10, R11: state is durable before a message depends on it |
//! | `election` | R1, R4, R14: one leader and one vote per term, and leader completeness |
//! | `log` | R3, R5, R6, R7, S3, S16: writes to raftdb |
//! | `apply` | S3, S16, R5: writes to kvdb when entries are applied |
//! | `data` | S1, S2, S7: the data is the result of the log |
//! | `quorum` | R12: committed entries are durable on a majority |
//! | `lineage` | S17: region metadata follows from the log |
//! | `snapshot` | S10, S16: sending and installing snapshots |
//! | `snapshot_file` | S11: snapshot files are kept while they are needed |
//! | `region` | S4, S6: ranges and epochs |
//! | `life` | S8, S9: removed peers |
//! | `restart` | S2, S3: the databases at start-up |
//! | `answer` | S12 to S15: commands and their responses |
//! | `peer` | R1, R6, R7: the status that peers report |
//! | `membership` | S24: Raft and the region have the same members |
//! | `fail_stop` | S22: no side effects after a disk failure |
//!
//! This file parses write batches, and checks S20 while doing so.

pub mod answer;
pub mod apply;
mod case;
pub mod data;
pub mod durable;
pub mod election;
pub mod fail_stop;
pub mod life;
pub mod lineage;
pub mod log;
pub mod membership;
pub mod peer;
pub mod quorum;
pub mod region;
pub mod restart;
pub mod snapshot;
pub mod snapshot_file;

use std::collections::BTreeSet;

use ::kv::engine::WriteBatch;
use ::kv::raftstore::StoreId;
use proto::raft_serverpb::RaftMessage;

use super::history::{DataKey, format_bytes};
use super::mirror::{Changes, kv, raft};
use super::observe::Db;
use super::rules::OWN_KEYS;
use super::world::World;
use super::{Verdict, ensure};
use case::RegionWrite;

/// Checks a batch that `store` has written to raftdb.
pub fn on_raft_write(world: &mut World, store: StoreId, batch: &WriteBatch) -> Verdict {
    let changes = parse_batch(store, Db::Raft, batch)?;
    let mut changes = ensure_decoded(store, raft::changes_by_region(&changes))?;
    for (&region_id, change) in &mut changes {
        log::check_log_write(world, store, region_id, change)?;
    }
    world.store(store).record_unsynced(changes);
    Ok(())
}

/// Checks a batch that `store` has written to its key-value database (kvdb), and updates the checker's copy
/// of that database. Every key that the batch sets must belong to one of the store's regions. Each affected
/// region must also obey the rules for removed peers, snapshots, key ranges and applied entries.
pub fn on_kv_write(world: &mut World, store: StoreId, batch: &WriteBatch) -> Verdict {
    let batch = parse_batch(store, Db::Kv, batch)?;
    let changes = ensure_decoded(store, kv::changes_by_region(&batch))?;
    let mirror = &mut world.store(store).kv;
    let mut touched: BTreeSet<u64> = BTreeSet::new();
    let before: Vec<Option<u64>> = batch.data.iter().map(|(key, _)| mirror.region_of(key)).collect();
    let mut cases = Vec::new();
    let mut has_moved = false;
    for (&region_id, change) in &changes {
        let old = mirror.states.get(&region_id).cloned().unwrap_or_default();
        let new = change.applied_to(&old);
        has_moved |= !old.has_same_region(&new) && old.live_region() != new.live_region();
        mirror.states.insert(region_id, new.clone());
        cases.push((region_id, old, new));
    }
    for ((key, value), before) in batch.data.iter().zip(before) {
        let region = before.or_else(|| mirror.region_of(key));
        ensure(region.is_some() || value.is_none(), &OWN_KEYS, store, || {
            describe_key_outside_regions(store, key)
        })?;
        touched.extend(region);
    }
    mirror.write(&batch.data);
    if has_moved {
        mirror.recompute_digests();
    }
    for &region_id in touched.iter().filter(|region_id| !changes.contains_key(region_id)) {
        let states = mirror.states.get(&region_id).cloned().unwrap_or_default();
        cases.push((region_id, states.clone(), states));
    }
    let written_regions = &kv::written_regions(&batch, store);
    for (region_id, old, new) in cases {
        let writes_data = touched.contains(&region_id);
        let case = RegionWrite { store, region_id, old: &old, new: &new, writes_data, written_regions };
        life::check_peer_not_revived(world, &case)?;
        snapshot::check_snapshot_write(world, &case)?;
        // Check this before comparing the region with its log: "the epoch was not increased" is the clearer
        // report.
        region::check_region_write(world, &case)?;
        apply::check_apply_write(world, &case)?;
    }
    Ok(())
}

/// Checks a message that `store` sends.
pub fn on_send(world: &mut World, store: StoreId, message: &RaftMessage) -> Verdict {
    fail_stop::check_no_send_after_failure(world, store, message)?;
    // A tombstone message comes from the store, not from a peer, so the rules for peers do not apply.
    if message.is_tombstone {
        return Ok(());
    }
    life::check_sender_not_destroyed(world, store, message)?;
    durable::check_durable_before_send(world, store, message)?;
    election::check_election_rules(world, store, message)?;
    snapshot::check_sent_snapshot(world, store, message)
}

fn parse_batch(store: StoreId, db: Db, batch: &WriteBatch) -> Result<Changes, super::Violation> {
    let changes = Changes::from_batch(db, batch.ops());
    let stray = changes.misplaced_key.as_deref();
    ensure(stray.is_none(), &OWN_KEYS, store, || {
        let key = format_bytes(stray.unwrap_or_default());
        format!(
            "Store {store} writes the key {key} to a column family of {} in which it is never read or deleted",
            db.name()
        )
    })?;
    Ok(changes)
}

fn ensure_decoded<T>(store: StoreId, read: Result<T, String>) -> Result<T, super::Violation> {
    read.map_err(|problem| super::Violation {
        rule: &OWN_KEYS,
        node: store,
        seen: format!("Store {store} writes a record that cannot be decoded: {problem}"),
    })
}

fn describe_key_outside_regions(store: StoreId, key: &DataKey) -> String {
    format!("Store {store} writes the key {key}, which lies in none of its regions")
}
