//! Checks a store's databases at start-up, after they may have lost unsynced writes. The Raft log and the
//! applied state must be consistent with each other (rule S3 in failure reports). The data must match the
//! applied index (rule S2).

use ::kv::engine::Read;
use ::kv::raftstore::StoreId;

use super::super::ghost;
use super::super::mirror::kv::{RegionStates, ShadowKvdb};
use super::super::mirror::raft::{self, RegionLog};
use super::super::rules::{RESTARTABLE, SAME_DATA};
use super::super::world::{StoreView, World};
use super::super::{Verdict, Violation, ensure};
use super::data;

/// Checks that the two databases of `store` are consistent when it is about to start, possibly after losing
/// unsynced writes. Each region's Raft log must agree with its applied state, and its data must match its
/// applied index.
pub fn check_recovered_store(
    world: &mut World,
    store: StoreId,
    raftdb: &dyn Read,
    kvdb: &dyn Read,
) -> Verdict {
    let broken = |problem: String| Violation {
        rule: &RESTARTABLE,
        node: store,
        seen: format!("Store {store} cannot read its own disk: {problem}"),
    };
    let mut groups = raft::load(raftdb).map_err(broken)?;
    let kv = ShadowKvdb::load(kvdb).map_err(broken)?;
    // Forget tombstones that were not durable.
    let has_tombstone = |region_id: &u64| kv.states.get(region_id).is_some_and(RegionStates::is_tombstone);
    let is_kept =
        |&(store_id, region_id): &(StoreId, u64), _: &mut u64| store_id != store || has_tombstone(&region_id);
    world.history.tombstones.retain(is_kept);
    world.history.destroyed_peers.retain(is_kept);
    for (region_id, states) in &kv.states {
        if states.is_tombstone() {
            // After a restart, a removed peer may no longer send its final messages.
            let tombstone = world.history.tombstones.get(&(store, *region_id)).copied();
            world.history.destroyed_peers.extend(tombstone.map(|peer| ((store, *region_id), peer)));
            continue;
        }
        let group = groups.entry(*region_id).or_default();
        check_states_agree(store, *region_id, group, states)?;
        compute_prefix_digests(world, *region_id, group, states);
    }
    for (&region_id, states) in &kv.states {
        // The first store to have the region may have been bootstrapped before the checker started.
        let (applied, truncated) = (states.applied_index(), states.truncated_id());
        let is_fresh = states.is_normal() && applied == truncated.index && kv.region_digest(region_id) == 0;
        if let Some(region) = states.live_region().filter(|_| is_fresh) {
            let first = || ghost::RegionHistory::new(applied, truncated.term, region.clone());
            world.history.regions.entry(region_id).or_insert_with(first);
        }
    }
    let states = kv.states.clone();
    world.stores.insert(store, StoreView::started(groups, kv));
    let mut complete = states.iter().filter(|(_, states)| states.is_normal());
    complete.try_for_each(|(&region_id, states)| check_recovered_data(world, store, region_id, states))
}

fn check_states_agree(store: StoreId, region_id: u64, group: &RegionLog, states: &RegionStates) -> Verdict {
    let ensure = |holds: bool, seen: &dyn Fn() -> String| {
        ensure(holds, &RESTARTABLE, store, || {
            format!("On the disk of store {store}, {} (region {region_id})", seen())
        })
    };
    if states.is_applying() {
        return ensure(states.snapshot_raft_state.is_some() && states.apply_state.is_some(), &|| {
            let missing = if states.apply_state.is_none() { "apply state" } else { "copy of the Raft state" };
            format!("a snapshot is half installed, but kvdb lacks the {missing} that is needed to finish")
        });
    }
    let (Some(_), true) = (&states.apply_state, states.is_normal()) else { return Ok(()) };
    let (applied, last, truncated) =
        (states.applied_index(), group.last_index(), states.truncated_id().index);
    // An interrupted bootstrap or split has written only kvdb.
    let is_fresh = last == 0 && applied == truncated;
    ensure(is_fresh || last >= applied, &|| {
        format!("kvdb has applied up to index {applied}, but the log in raftdb ends at index {last}")
    })?;
    ensure(truncated <= applied, &|| {
        format!("the log is truncated at index {truncated}, but applied only up to index {applied}")
    })?;
    let hole = (truncated + 1..=last).find(|&index| group.entry_at(index).is_none());
    ensure(hole.is_none(), &|| {
        let index = hole.unwrap_or_default();
        format!(
            "the log is truncated at index {truncated} and ends at index {last}, but entry {index} in \
             between is missing"
        )
    })?;
    let commit = group.hard_state().commit;
    ensure(is_fresh || commit <= last, &|| {
        format!("the commit index is {commit}, but the log ends at index {last}")
    })
}

/// Computes, for each entry in a restarted store's log, the digest of the log up to that entry.
fn compute_prefix_digests(world: &World, region_id: u64, group: &mut RegionLog, states: &RegionStates) {
    let Some(history) = world.history.regions.get(&region_id) else { return };
    let (mut at, truncated) = (0, states.truncated_id());
    let mut before = None;
    for (&index, slot) in &mut group.log {
        if index != at + 1 || index == truncated.index + 1 {
            before = history.committed_entry(index - 1).and_then(|entry| entry.chain);
            before = before.or_else(|| history.prefix_digest(index - 1, truncated.term));
        }
        before = before.map(|before| raft_tests::disk::chain(before, &slot.entry));
        (slot.prefix_digest, at) = (before, index);
    }
}

fn check_recovered_data(world: &mut World, store: StoreId, region_id: u64, states: &RegionStates) -> Verdict {
    let applied = states.applied_index();
    let Some(mismatch) = data::find_wrong_key(world, store, region_id, applied) else { return Ok(()) };
    ensure(false, &SAME_DATA, store, || {
        format!(
            "On the disk of store {store}, the data of region {region_id} does not match the log at its \
             applied index {applied}: {}",
            mismatch.description
        )
    })
}
