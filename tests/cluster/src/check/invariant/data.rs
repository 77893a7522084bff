//! Compares a store's data with the result of the log (rules S1, S2 and S7).
//!
//! Data may be ahead of the applied index, because replaying a put or a deletion after a crash does no harm.
//! So a key is right if it has its value as of the applied index, or a value that a later entry gives it.

use ::kv::raftstore::StoreId;
use ::raft::Index;
use proto::raft_cmdpb::RaftCmdRequest;

use super::super::history::DataKey;
use super::super::model::{Digest, decode_command, written_digest};
use super::super::rules::{APPLY_ATOMIC, CHECKED_AT_APPLY, SAME_DATA};
use super::super::world::World;
use super::super::{Verdict, ensure};
use super::RegionWrite;

/// The number of entries by which the applied index in kvdb may lag at the end of a run.
const UNRECORDED_ENTRIES_MAX: Index = 100;

/// A key whose value the log does not explain.
pub struct WrongKey {
    key: DataKey,
    found: Option<Digest>,
    /// The expected and the actual value, formatted for a report.
    pub description: String,
}

/// Returns the first wrong key of a region on `store`, if the store has applied the log up to `index`. First
/// adopts the decisions that the data shows.
pub fn find_wrong_key(world: &mut World, store: StoreId, region_id: u64, index: Index) -> Option<WrongKey> {
    let kv = &world.stores[&store].kv;
    if world.history.regions.get(&region_id)?.digest_at(index)? == kv.region_digest(region_id) {
        return None;
    }
    let (region, pairs) = (kv.states.get(&region_id)?.live_region()?.clone(), kv.pair_digests_of(region_id));
    let unexplained = |world: &World| {
        let keys = world.history.regions[&region_id].model.differing_keys(index, &region, &pairs);
        let keys = keys.into_iter().map(|key| (pairs.get(&key).copied(), key));
        Vec::from_iter(keys.filter(|(found, key)| !is_written_later(world, (region_id, index), key, *found)))
    };
    for (found, key) in unexplained(world) {
        world.history.adopt_value(region_id, index, &key, found);
    }
    let (found, key) = unexplained(world).into_iter().next()?;
    let description = world.history.regions[&region_id].model.describe_key(index, &key, found);
    Some(WrongKey { key, found, description })
}

/// Returns whether an entry after `index` may give `key` the digest `found`. The entries that no store has
/// recorded as applied count too: if one of them is overwritten, a later comparison fails.
fn is_written_later(
    world: &World,
    (region_id, index): (u64, Index),
    key: &DataKey,
    found: Option<Digest>,
) -> bool {
    let group = &world.history.regions[&region_id];
    let writes = |request: &RaftCmdRequest| written_digest(request, key) == Some(found);
    let committed = (index + 1..=group.commit()).filter_map(|index| group.committed_entry(index));
    let logs = world.stores.values().filter_map(|view| view.raft.get(&region_id));
    let stored = logs.flat_map(|log| log.entries_after(group.commit()));
    committed
        .filter(|entry| entry.is_effective || entry.is_assumed)
        .flat_map(|entry| &entry.request)
        .any(writes)
        || stored.filter_map(decode_command).any(|request| writes(&request))
}

/// Checks a region's data after a batch that changes it or moves the applied index.
pub fn check_region_data(world: &mut World, case: &RegionWrite<'_>) -> Verdict {
    let RegionWrite { store, region_id, old, new, writes_data, .. } = *case;
    let (from, to) = (old.applied_index(), new.applied_index());
    let Some(mismatch) = find_wrong_key(world, store, region_id, to) else { return Ok(()) };
    let group = &world.history.regions[&region_id];
    let digest = world.stores[&store].kv.region_digest(region_id);
    let entries =
        if from + 1 == to { format!("entry {to}") } else { format!("entries {} to {to}", from + 1) };
    let head = format!("Store {store} applies {entries} of region {region_id}");
    // A deletion does not identify its entry.
    let rejected = world.history.regions.values().flat_map(|group| group.log()).rfind(|entry| {
        let written = entry.request.as_ref().and_then(|request| written_digest(request, &mismatch.key));
        !entry.is_effective && mismatch.found.is_some() && written == Some(mismatch.found)
    });
    let cause = "an entry was skipped, or its changes are in a later batch";
    let (rule, seen) = if let Some(entry) = rejected {
        let reason = "its keys are outside the region, or its client or another store has seen it rejected";
        let (index, region_id) = (entry.index, entry.region_id);
        (
            &CHECKED_AT_APPLY,
            format!("Store {store} executes entry {index} of region {region_id}, although {reason}"),
        )
    } else if to <= from {
        let action = format!("changes data of region {region_id} at the applied index {to}");
        (&SAME_DATA, format!("Store {store} {action}, and no later entry accounts for the change"))
    } else if !writes_data {
        (&APPLY_ATOMIC, format!("{head} without writing any of their changes ({cause})"))
    } else if let Some(index) = (from..to).rev().find(|&index| group.digest_at(index) == Some(digest)) {
        (&APPLY_ATOMIC, format!("{head}, but its data only reflects the log up to index {index} ({cause})"))
    } else {
        (&SAME_DATA, format!("{head}, and the region's data does not match the log at index {to}"))
    };
    ensure(false, rule, store, || format!("{seen}: {}", mismatch.description))
}

/// Checks, at the end of a run, that the applied index in kvdb has kept up with each peer.
pub fn check_applied_indexes_recorded(world: &World) -> Verdict {
    for (&store, view) in world.stores.iter().filter(|(_, view)| view.is_running) {
        for (&region_id, status) in &view.peer_statuses {
            let states = view.region_states(region_id);
            let recorded = states.applied_index();
            let is_recent = !states.is_normal() || status.applied <= recorded + UNRECORDED_ENTRIES_MAX;
            ensure(is_recent, &APPLY_ATOMIC, store, || {
                format!(
                    "Store {store} has applied up to entry {} of region {region_id}, but the applied index in \
                     its kvdb is still {recorded}. The log cannot be deleted, and each restart replays it",
                    status.applied
                )
            })?;
        }
    }
    Ok(())
}
