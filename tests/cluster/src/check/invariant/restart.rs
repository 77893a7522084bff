//! Checks a store's databases at start-up, after they may have lost unsynced writes. The Raft log and the
//! applied state must be consistent with each other (rule S3 in failure reports). The data must match the
//! applied index (rule S2).

use ::kv::engine::Read;
use ::kv::raftstore::StoreId;

use super::super::ghost;
use super::super::mirror::kv::{Mirror, States};
use super::super::mirror::raft::{self, Group};
use super::super::rules::{RESTARTABLE, SAME_DATA};
use super::super::world::{Store, World};
use super::super::{Verdict, Violation, ensure};

/// Checks that the two databases of `store` are consistent when it is about to start, possibly after losing
/// unsynced writes. Each region's Raft log must agree with its applied state, and its data must match its
/// applied index.
pub fn on_open(world: &mut World, store: StoreId, raftdb: &dyn Read, kvdb: &dyn Read) -> Verdict {
    let broken = |what: String| Violation {
        rule: &RESTARTABLE,
        node: store,
        seen: format!("Store {store} cannot read its own disk: {what}"),
    };
    let mut groups = raft::load(raftdb).map_err(broken)?;
    let kv = Mirror::load(kvdb).map_err(broken)?;
    // Forget tombstones that were not durable.
    let is_there = |region_id: &u64| kv.states.get(region_id).is_some_and(States::is_tombstone);
    let stays = |&(on, region_id): &(StoreId, u64), _: &mut u64| on != store || is_there(&region_id);
    world.ghost.tombstones.retain(stays);
    world.ghost.buried.retain(stays);
    for (region_id, states) in &kv.states {
        if states.is_tombstone() {
            // After a restart, a removed peer may no longer send its final messages.
            let gone = world.ghost.tombstones.get(&(store, *region_id)).copied();
            world.ghost.buried.extend(gone.map(|peer| ((store, *region_id), peer)));
            continue;
        }
        let group = groups.entry(*region_id).or_default();
        fits(store, *region_id, group, states)?;
        digests(world, *region_id, group, states);
    }
    for (&region_id, states) in &kv.states {
        // The first store to have the region may have been bootstrapped before the checker started.
        let (applied, truncated) = (states.applied(), states.truncated());
        let is_fresh = states.is_normal() && applied == truncated.index && kv.digest(region_id) == 0;
        if let Some(region) = states.held().filter(|_| is_fresh) {
            let first = || ghost::Group::new(applied, truncated.term, region.clone());
            world.ghost.groups.entry(region_id).or_insert_with(first);
        }
        same_data(world, store, region_id, &kv, states)?;
    }
    world.stores.insert(store, Store::started(groups, kv));
    Ok(())
}

fn fits(store: StoreId, region_id: u64, group: &Group, states: &States) -> Verdict {
    let ensure = |holds: bool, seen: &dyn Fn() -> String| {
        ensure(holds, &RESTARTABLE, store, || {
            format!("On the disk of store {store}, {} (region {region_id})", seen())
        })
    };
    if states.is_applying() {
        return ensure(states.snapshot.is_some() && states.apply.is_some(), &|| {
            let missing = if states.apply.is_none() { "apply state" } else { "copy of the Raft state" };
            format!("a snapshot is half installed, but kvdb lacks the {missing} that is needed to finish")
        });
    }
    let (Some(_), true) = (&states.apply, states.is_normal()) else { return Ok(()) };
    let (applied, last, truncated) = (states.applied(), group.last_index(), states.truncated().index);
    // An interrupted bootstrap or split has written only kvdb.
    let is_fresh = last == 0 && applied == truncated;
    ensure(is_fresh || last >= applied, &|| {
        format!("kvdb has applied up to index {applied}, but the log in raftdb ends at index {last}")
    })?;
    ensure(truncated <= applied, &|| {
        format!("the log is truncated at index {truncated}, but applied only up to index {applied}")
    })?;
    let hole = (truncated + 1..=last).find(|&index| group.slot(index).is_none());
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
fn digests(world: &World, region_id: u64, group: &mut Group, states: &States) {
    let Some(ghost) = world.ghost.groups.get(&region_id) else { return };
    let (mut at, truncated) = (0, states.truncated());
    let mut before = None;
    for (&index, slot) in &mut group.log {
        if index != at + 1 {
            before = ghost.committed(index - 1).and_then(|entry| entry.chain);
            before = before.or_else(|| ghost.prefix(index - 1, truncated.term));
        }
        before = before.map(|before| raft_tests::disk::chain(before, &slot.entry));
        (slot.chain, at) = (before, index);
    }
}

fn same_data(world: &World, store: StoreId, region_id: u64, kv: &Mirror, states: &States) -> Verdict {
    let Some(group) = world.ghost.groups.get(&region_id).filter(|_| states.is_normal()) else {
        return Ok(());
    };
    let expected = group.digest_at(states.applied());
    ensure(expected.is_none_or(|expected| expected == kv.digest(region_id)), &SAME_DATA, store, || {
        format!(
            "On the disk of store {store}, the data of region {region_id} does not match the log at its \
             applied index {}: {}",
            states.applied(),
            group.model.describe_difference(states.applied(), &kv.pairs(region_id))
        )
    })
}
