//! Checks each write of a store to its Raft log database (raftdb). Each rule is listed with the code under
//! which failure reports name it:
//!
//! - R3: two logs with the same term at some index are identical up to that index (Log Matching).
//! - R5: no applied entry is overwritten.
//! - R6, R7: the term and the commit index never decrease.
//! - S3: the log has no gaps, and reaches its recorded last index.
//! - S16: log compaction deletes an entry only after the truncated index that covers it is durable.

use ::kv::raftstore::StoreId;
use ::raft::Index;
use proto::eraftpb::{Entry, HardState};
use raft_tests::check::rules::{
    COMMIT_MONOTONIC, LOG_MATCHING, ONE_VOTE, STATE_MACHINE_SAFETY, TERM_MONOTONIC,
};
use raft_tests::disk::chain;

use super::super::mirror::kv::RegionStates;
use super::super::mirror::raft::{Change, RegionLog};
use super::super::rules::{LOG_GC, RESTARTABLE};
use super::super::world::World;
use super::super::{Verdict, ensure};

/// Checks a `change` that `store` has written to a region's Raft log and Raft state. For example, the term
/// and the commit index must not decrease, the log must have no gaps, and no entry that is still needed may
/// be deleted.
///
/// Also stores with each new entry in `change` a hash of the log up to that entry, so that the logs of
/// different stores can be compared.
pub fn check_log_write(world: &mut World, store: StoreId, region_id: u64, change: &mut Change) -> Verdict {
    let view = world.stores.entry(store).or_default();
    let states = view.kv.states.get(&region_id).cloned().unwrap_or_default();
    let durable = view.durable_kv.get(&region_id).cloned().unwrap_or_default();
    let group = view.raft.entry(region_id).or_default();
    let old = group.hard_state();
    group.apply(change);
    if change.state.is_some() && !change.written.is_empty() {
        let tail = group.log.range(group.last_index() + 1..);
        world.history.leaked_entries.extend(tail.map(|(&index, _)| (store, region_id, index)));
    }
    if !states.is_tombstone() {
        check_hard_state(store, region_id, old, group, &states)?;
        check_deleted_entries(store, region_id, change, group, &durable)?;
        check_log_reaches_last_index(store, region_id, group, &states)?;
    }
    check_written_entries(world, store, region_id, change, &states)
}

fn check_hard_state(
    store: StoreId,
    region_id: u64,
    old: HardState,
    group: &RegionLog,
    states: &RegionStates,
) -> Verdict {
    let Some(new) = group.state.map(|state| state.hard_state.unwrap_or_default()) else { return Ok(()) };
    let report = || {
        format!("the term of region {region_id} on store {store} goes back from {} to {}", old.term, new.term)
    };
    ensure(new.term >= old.term, &TERM_MONOTONIC, store, report)?;
    let keeps_vote = new.term > old.term || old.vote == 0 || new.vote == old.vote;
    ensure(keeps_vote, &ONE_VOTE, store, || {
        format!(
            "Store {store} changes its vote of region {region_id} within term {}: it now votes for store {} \
             instead of store {}",
            new.term,
            states.store_of(new.vote),
            states.store_of(old.vote)
        )
    })?;
    ensure(new.commit >= old.commit, &COMMIT_MONOTONIC, store, || {
        format!(
            "the commit index of region {region_id} on store {store} goes back from {} to {}",
            old.commit, new.commit
        )
    })
}

/// Checks that a store deletes no log entry that it still needs. Each deleted entry must be beyond the log's
/// new last index, or at or below the truncated index in `durable`, the kvdb metadata that would survive a
/// power loss.
fn check_deleted_entries(
    store: StoreId,
    region_id: u64,
    change: &Change,
    group: &RegionLog,
    durable: &RegionStates,
) -> Verdict {
    let truncated = durable.truncated_id().index;
    let is_kept = |&&index: &&Index| index > truncated && index <= group.last_index();
    let premature = change.deleted.iter().find(is_kept);
    ensure(premature.is_none() || durable.is_tombstone(), &LOG_GC, store, || {
        format!(
            "Store {store} deletes entry {} of region {region_id} too early: the durable truncated index in \
             its kvdb is only {truncated}, and the durable applied index is {}",
            premature.copied().unwrap_or_default(),
            durable.applied_index()
        )
    })
}

/// Checks that a store's log holds an entry at its recorded last index, and does not end before the applied
/// index.
fn check_log_reaches_last_index(
    store: StoreId,
    region_id: u64,
    group: &RegionLog,
    states: &RegionStates,
) -> Verdict {
    let (last, truncated) = (group.last_index(), states.truncated_id().index);
    ensure(last <= truncated || group.log.contains_key(&last), &RESTARTABLE, store, || {
        format!(
            "Store {store} records that the log of region {region_id} ends at index {last}, but holds no \
             such entry: its highest stored entry is {} (0 means none)",
            group.log.keys().next_back().copied().unwrap_or_default()
        )
    })?;
    let applied = states.applied_index();
    // An uninitialized peer may persist a vote while the split that initializes it is being applied.
    let is_new_peer = last == 0 && applied == truncated;
    let is_leftover = group.state.is_none() || !states.is_normal() || is_new_peer;
    ensure(is_leftover || last >= applied, &RESTARTABLE, store, || {
        format!(
            "Store {store} shortens the log of region {region_id} to index {last}, but has applied up to \
             {applied}"
        )
    })
}

fn check_written_entries(
    world: &mut World,
    store: StoreId,
    region_id: u64,
    change: &mut Change,
    states: &RegionStates,
) -> Verdict {
    let view = world.stores.entry(store).or_default();
    let group = view.raft.entry(region_id).or_default();
    let history = world.history.regions.get_mut(&region_id);
    let (Some(first), Some(last)) = (change.written.first(), change.written.last()) else { return Ok(()) };
    let (first, last) = (first.entry.index, last.entry.index);
    let truncated = states.truncated_id();
    let is_contiguous = |index: Index| index <= truncated.index + 1 || group.log.contains_key(&(index - 1));
    let hole = change.written.iter().map(|slot| slot.entry.index).find(|&index| !is_contiguous(index));
    ensure(hole.is_none(), &RESTARTABLE, store, || {
        let index = hole.unwrap_or_default();
        format!(
            "Store {store} writes entry {index} of region {region_id}, but holds no entry {} before it, so \
             the log has a gap",
            index - 1
        )
    })?;
    let Some(history) = history else { return Ok(()) };
    // Digests are chained, so the entries after the new ones need new digests too.
    // A log that a snapshot has replaced may still be on disk.
    let is_replaced = |entry: &Entry| entry.index == truncated.index && entry.term != truncated.term;
    let mut before = match group.log.get(&(first - 1)).filter(|slot| !is_replaced(&slot.entry)) {
        Some(slot) => slot.prefix_digest,
        None => {
            let previous_chain = history.committed_entry(first - 1).and_then(|entry| entry.chain);
            previous_chain.or_else(|| history.prefix_digest(first - 1, truncated.term))
        }
    };
    let end = group.last_index().max(last);
    for (&index, slot) in group.log.range_mut(first..=end) {
        before = before.map(|before| chain(before, &slot.entry));
        if index > last && slot.prefix_digest == before {
            break;
        }
        slot.prefix_digest = before;
        let term = slot.entry.term;
        let agrees = before.is_none_or(|chain| history.record_prefix_digest(index, term, chain));
        ensure(agrees, &LOG_MATCHING, store, || {
            format!(
                "Store {store} and another store both hold the entry at index {index} of term {term} of \
                 region {region_id}, but their logs differ at or before that entry"
            )
        })?;
        let committed =
            history.committed_entry(index).filter(|_| index <= states.applied_index() && states.is_normal());
        ensure(committed.is_none_or(|entry| entry.term == term), &STATE_MACHINE_SAFETY, store, || {
            let committed_term = committed.map_or(0, |entry| entry.term);
            format!(
                "Store {store} writes an entry of term {term} at index {index} of region {region_id}, but at \
                 that index it has already applied an entry of term {committed_term}"
            )
        })?;
    }
    for slot in &mut change.written {
        slot.prefix_digest = group.log.get(&slot.entry.index).and_then(|slot| slot.prefix_digest);
    }
    Ok(())
}
