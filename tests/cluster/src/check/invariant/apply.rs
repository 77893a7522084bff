//! Checks what a store writes to kvdb when it applies entries:
//!
//! - S1: data and applied index are written together.
//! - S2, S7: the data is exactly the result of the log.
//! - S3: only entries that are durable in raftdb are applied.
//! - R5: all stores apply the same entry at each index.

use std::collections::btree_map::Entry;

use ::kv::raftstore::StoreId;
use ::raft::{Index, LogId};
use prost::Message;
use proto::eraftpb::{ConfChange, EntryType};
use proto::raft_cmdpb::RaftCmdRequest;
use raft_tests::check::rules::{COMMIT_MONOTONIC, STATE_MACHINE_SAFETY};

use super::super::ghost::{CommandOutcome, Committed, RegionHistory};
use super::super::lineage::{apply_admin_request, changes_region};
use super::super::mirror::raft::StoredEntry;
use super::super::observe::stamped;
use super::super::rules::{ANSWER_TRUE, APPLY_ATOMIC, CHECKED_AT_APPLY, LOG_GC, RESTARTABLE, SAME_DATA};
use super::super::world::World;
use super::super::{Rule, Verdict, ensure};
use super::{RegionWrite, lineage, quorum};

/// Checks a kvdb write by which a store applies log entries to a region. Snapshot installations are checked
/// elsewhere.
pub fn check_apply_write(world: &mut World, case: &RegionWrite<'_>) -> Verdict {
    let RegionWrite { store, region_id, old, new, writes_data } = *case;
    // The last entry that a peer applies may be its own removal.
    let is_applied = new.is_normal() || (new.is_tombstone() && old.is_normal());
    if !is_applied || !(old.is_normal() || old.region.is_none()) || new.apply_state.is_none() {
        return Ok(());
    }
    let truncated = new.truncated_id();
    if let Entry::Vacant(place) = world.history.regions.entry(region_id) {
        // This is the first store to have the region.
        place.insert(RegionHistory::new(
            new.applied_index(),
            truncated.term,
            new.live_region().cloned().unwrap_or_default(),
        ));
        return Ok(());
    }
    if !old.is_normal() {
        return lineage::check_new_region(world, case);
    }
    let (from, to) = (old.applied_index(), new.applied_index());
    ensure(to >= from, &COMMIT_MONOTONIC, store, || {
        format!("The applied index of region {region_id} on store {store} goes back from {from} to {to}")
    })?;
    check_truncation(world, case, truncated)?;
    ensure(to > from || !writes_data, &APPLY_ATOMIC, store, || {
        format!(
            "Store {store} changes data of region {region_id} in a batch that leaves the applied index at \
             {from}, so no entry accounts for the change"
        )
    })?;
    for index in from + 1..=to {
        check_applied_entry(world, store, region_id, index)?;
    }
    lineage::check_written_region(world, case)?;
    // The data of a removed peer is deleted separately, so it is not compared.
    if to > from && new.is_normal() { check_region_data(world, case) } else { Ok(()) }
}

/// Checks a log compaction that a kvdb write records. `truncated` is the index and term of the last compacted
/// entry. The index must increase and must not pass the applied index, and the term must be that entry's.
fn check_truncation(world: &World, case: &RegionWrite<'_>, truncated: LogId) -> Verdict {
    let RegionWrite { store, region_id, old, new, .. } = *case;
    let before = old.truncated_id();
    if truncated == before {
        return Ok(());
    }
    let told = |what: &str| {
        format!(
            "Store {store} truncates the log of region {region_id} at index {} of term {} (the previous \
             truncated index was {}), {what}",
            truncated.index, truncated.term, before.index
        )
    };
    ensure(truncated.index > before.index, &LOG_GC, store, || {
        told("which moves the truncated index backwards")
    })?;
    let applied = new.applied_index();
    ensure(truncated.index <= applied, &LOG_GC, store, || {
        told(&format!("but has applied only up to index {applied}"))
    })?;
    let group = &world.history.regions[&region_id];
    let slot = world.stores[&store].raft.get(&region_id).and_then(|group| group.term(truncated.index));
    let term = group.term(truncated.index).or(slot);
    ensure(term.is_none_or(|term| term == truncated.term), &LOG_GC, store, || {
        told(&format!("but the entry at that index has term {}", term.unwrap_or_default()))
    })
}

/// Checks that the entry that `store` has applied at `index` is durable in its raftdb, and is the entry that
/// other stores have applied at that index.
fn check_applied_entry(world: &mut World, store: StoreId, region_id: u64, index: Index) -> Verdict {
    let view = &world.stores[&store];
    let slot = view.raft.get(&region_id).and_then(|group| group.entry_at(index)).cloned();
    let Some(slot) = slot else {
        return Err(super::super::Violation {
            rule: &RESTARTABLE,
            node: store,
            seen: format!(
                "Store {store} applies entry {index} of region {region_id}, but its raftdb holds no such \
                 entry: the log there ends at index {}",
                view.raft.get(&region_id).map_or(0, |group| group.last_index())
            ),
        });
    };
    let term = slot.entry.term;
    ensure(view.holds_durably(region_id, index, Some(term)), &RESTARTABLE, store, || {
        format!(
            "Store {store} records entry {index} (term {term}) of region {region_id} as applied before the \
             entry is durable in raftdb: {}. After a power loss, kvdb could have the applied index while \
             raftdb lacks the entry",
            view.describe_durable(region_id, index)
        )
    })?;
    let Some(committed) = world.history.regions[&region_id].committed_entry(index) else {
        return record_committed_entry(world, store, region_id, slot);
    };
    let same_log = match (committed.chain, slot.prefix_digest) {
        (Some(a), Some(b)) => a == b,
        _ => true,
    };
    ensure(committed.term == term && same_log, &STATE_MACHINE_SAFETY, store, || {
        format!(
            "Store {store} applies an entry of term {term} at index {index} of region {region_id}; another store has applied {} \
             there",
            if committed.term == term {
                "a different entry".to_owned()
            } else {
                format!("one of term {}", committed.term)
            }
        )
    })
}

/// Checks an entry that `store` is the first to apply, and records it as committed.
fn record_committed_entry(world: &mut World, store: StoreId, region_id: u64, slot: StoredEntry) -> Verdict {
    let LogId { index, term } = LogId { index: slot.entry.index, term: slot.entry.term };
    quorum::check_durable_on_quorum(world, store, region_id, &slot.entry)?;
    let commit_term = world.stores[&store].raft.get(&region_id).map_or(term, |group| group.hard_state().term);
    let request = decode_command(&slot.entry);
    let now = world.now;
    let group = world.history.regions.get_mut(&region_id).expect("looked up above");
    let region = group.region().clone();
    let mut is_effective = request.as_ref().is_some_and(|request| group.model.apply(index, request, &region));
    let descent =
        request.as_ref().filter(|_| is_effective).and_then(|request| apply_admin_request(&region, request));
    is_effective &= descent.is_some() || !request.as_ref().is_some_and(changes_region);
    let id = request.as_ref().and_then(stamped);
    let born = descent.map_or(Vec::new(), |descent| group.apply_admin_command(index, descent));
    group.push(Committed {
        region_id,
        index,
        term,
        chain: slot.prefix_digest,
        digest: group.model.digest(),
        at: now,
        commit_term,
        request,
        is_effective,
    });
    lineage::record_split(world, store, (region_id, index), born)?;
    id.filter(|_| is_effective).map_or(Ok(()), |id| check_applied_once(world, store, id, (region_id, index)))
}

fn decode_command(entry: &proto::eraftpb::Entry) -> Option<RaftCmdRequest> {
    let data = match entry.entry_type() {
        EntryType::EntryNormal => entry.data.clone(),
        EntryType::EntryConfChange => ConfChange::decode(entry.data.clone()).ok()?.context,
    };
    if data.is_empty() { None } else { RaftCmdRequest::decode(data).ok() }
}

/// Records that the command `id` takes effect at `place`, which is a region id and a log index. Reports a
/// violation if the command already took effect earlier, or if it is a write that the store has already
/// rejected.
fn check_applied_once(world: &mut World, store: StoreId, id: u64, place: (u64, Index)) -> Verdict {
    let other = world.history.applied_positions.insert(id, place);
    let (region_id, index) = place;
    ensure(other.is_none(), &ANSWER_TRUE, store, || {
        let (_, before) = other.unwrap_or_default();
        format!(
            "A command takes effect at index {index} of region {region_id}, but already took effect at \
             index {before}"
        )
    })?;
    let Some(command) = world.history.commands.get(&id) else { return Ok(()) };
    let (asked, reads) = (command.store, command.is_read_only);
    match &command.outcome {
        Some(CommandOutcome::Refused(error)) if !reads => Err(super::super::Violation {
            rule: &ANSWER_TRUE,
            node: asked,
            seen: format!(
                "Store {asked} rejected a command with \"{error}\", which guarantees that it has no \
                 effect, but it now takes effect at index {index} of region {region_id}"
            ),
        }),
        _ => Ok(()),
    }
}

/// Checks that the region's data equals the result of applying the log.
fn check_region_data(world: &World, case: &RegionWrite<'_>) -> Verdict {
    let RegionWrite { store, region_id, old, new, writes_data } = *case;
    let group = &world.history.regions[&region_id];
    let (from, to) = (old.applied_index(), new.applied_index());
    let found = world.stores[&store].kv.region_digest(region_id);
    let Some(expected) = group.digest_at(to) else { return Ok(()) };
    if found == expected {
        return Ok(());
    }
    let entries =
        if from + 1 == to { format!("entry {to}") } else { format!("entries {} to {to}", from + 1) };
    let head = format!("Store {store} applies {entries} of region {region_id}");
    let is_at = |index: Index| group.digest_at(index) == Some(found);
    let refused = (from + 1..=to).find(|&index| {
        group.committed_entry(index).is_some_and(|entry| entry.request.is_some() && !entry.is_effective)
    });
    let cause = "an entry was skipped, or its changes are in another batch";
    let (rule, seen): (&'static Rule, String) = if !writes_data {
        (&APPLY_ATOMIC, format!("{head} without writing any of their changes ({cause})"))
    } else if let Some(index) = (from..to).rev().find(|&index| is_at(index)) {
        (
            &APPLY_ATOMIC,
            format!("{head}, but the data in the batch only reflects the log up to index {index} ({cause})"),
        )
    } else if let Some(index) = (to + 1..=group.commit()).find(|&index| is_at(index)) {
        (
            &APPLY_ATOMIC,
            format!("{head}, but the data in the batch already reflects the log up to index {index}"),
        )
    } else if let Some(index) = refused {
        let why =
            format!("entry {index} must not take effect, because its epoch or keys do not match the region");
        (&CHECKED_AT_APPLY, format!("{head}, and its data does not match the log; {why}"))
    } else {
        (&SAME_DATA, format!("{head}, and the region's data does not match the log at index {to}"))
    };
    let difference = group.model.describe_difference(to, &world.stores[&store].kv.pair_digests_of(region_id));
    ensure(false, rule, store, || format!("{seen}: {difference}"))
}
