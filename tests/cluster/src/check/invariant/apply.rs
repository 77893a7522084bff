//! Checks what a store writes to kvdb when it applies entries:
//!
//! - S3: only entries that are durable in raftdb are applied.
//! - S16: the truncated state describes the log on disk.
//! - R5: all stores apply the same entry at each index.
//!
//! The first store to apply an entry makes it part of the checker's committed log. A store has applied an entry
//! once its applied index, the metadata of a region or a response shows that.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use ::kv::raftstore::StoreId;
use ::raft::{Index, LogId};
use proto::metapb::Region;
use proto::raft_cmdpb::RaftCmdRequest;
use raft_tests::check::rules::STATE_MACHINE_SAFETY;

use super::super::ghost::{CommandOutcome, Committed, RegionHistory};
use super::super::history::DataKey;
use super::super::lineage::RegionCommand;
use super::super::mirror::raft::StoredEntry;
use super::super::model::{Digest, Execution, decode_command, is_read_only, written_digest};
use super::super::observe::{CommandId, stamped};
use super::super::rules::{ANSWER_TRUE, LOG_GC, RESTARTABLE};
use super::super::world::World;
use super::super::{Verdict, Violation, ensure};
use super::{RegionWrite, data, lineage, quorum};

/// Checks a kvdb write by which a store applies log entries to a region. Snapshot installations are checked
/// elsewhere.
pub fn check_apply_write(world: &mut World, case: &RegionWrite<'_>) -> Verdict {
    let RegionWrite { store, region_id, old, new, writes_data, written_regions } = *case;
    // The last entry that a peer applies may be its own removal.
    let is_applied = new.is_normal() || (new.is_tombstone() && old.is_normal());
    if !is_applied || !(old.is_normal() || old.region.is_none()) || new.apply_state.is_none() {
        return Ok(());
    }
    let truncated = new.truncated_id();
    if let Entry::Vacant(slot) = world.history.regions.entry(region_id) {
        // This is the first store to have the region.
        slot.insert(RegionHistory::new(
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
    if to < from {
        world.store(store).record_applied(region_id, from);
    }
    check_truncation(world, case, truncated)?;
    for index in from + 1..=to {
        check_applied_entry(world, store, (region_id, index), written_regions)?;
    }
    // The metadata may be ahead of the applied index. Its epoch makes the store reject the replayed entry.
    while !written_regions.is_empty()
        && let Some(index) = find_unrecorded(world, store, region_id, |request| {
            lineage::find_outcome(&world.history, region_id, request, written_regions).is_some()
        })
    {
        record_entries_to(world, store, (region_id, index), written_regions)?;
        world.store(store).record_applied(region_id, index);
    }
    lineage::check_written_region(world, case)?;
    // The data of a removed peer is deleted separately, so it is not compared.
    if (to > from || writes_data) && new.is_normal() { data::check_region_data(world, case) } else { Ok(()) }
}

/// Records the entry of the read or write `id`, and all before it, as applied. `store` has reported its success,
/// which may precede the applied index.
pub fn record_answered_entry(world: &mut World, store: StoreId, region_id: u64, id: CommandId) -> Verdict {
    if world.history.applied_positions.contains_key(&id) {
        return Ok(());
    }
    let index = find_unrecorded(world, store, region_id, |request| stamped(request) == Some(id));
    index.map_or(Ok(()), |index| record_entries_to(world, store, (region_id, index), &[]))
}

/// Returns the index of the log that a read of `region` on `store` reflects, and adopts the decisions that the
/// read shows. `found` is its data, which may be ahead of `applied`, the index that the store is known to have
/// applied.
pub fn record_read_entries(
    world: &mut World,
    store: StoreId,
    (region, applied): (&Region, Index),
    found: &BTreeMap<DataKey, Digest>,
) -> Result<Index, Violation> {
    world.history.adopt_data(region, applied, found);
    let (Some(group), Some(log)) =
        (world.history.regions.get(&region.id), world.stores[&store].raft.get(&region.id))
    else {
        return Ok(applied);
    };
    let find_write = |key: DataKey| {
        let writes =
            |request: RaftCmdRequest| written_digest(&request, &key) == Some(found.get(&key).copied());
        Some(log.entries_after(applied).find(|entry| decode_command(entry).is_some_and(writes))?.index)
    };
    let keys = group.model.differing_keys(applied, region, found);
    let index = keys.into_iter().filter_map(find_write).max().unwrap_or(applied);
    record_entries_to(world, store, (region.id, index), &[])?;
    world.history.adopt_data(region, index, found);
    Ok(index)
}

/// Returns the index of the first command in the log on `store` that `is_wanted`, and that no store has
/// applied so far.
fn find_unrecorded(
    world: &World,
    store: StoreId,
    region_id: u64,
    is_wanted: impl Fn(&RaftCmdRequest) -> bool,
) -> Option<Index> {
    let commit = world.history.regions.get(&region_id)?.commit();
    let mut entries = world.stores.get(&store)?.raft.get(&region_id)?.entries_after(commit);
    Some(entries.find(|entry| decode_command(entry).is_some_and(|request| is_wanted(&request)))?.index)
}

fn record_entries_to(world: &mut World, store: StoreId, last: (u64, Index), written: &[Region]) -> Verdict {
    let (region_id, last) = last;
    let first = world.history.regions[&region_id].commit() + 1;
    (first..=last).try_for_each(|index| check_applied_entry(world, store, (region_id, index), written))
}

/// Checks a log compaction that a kvdb write records. `truncated` is the index and term of the last compacted
/// entry. The index must not pass the applied index, the entries after it must still be on disk, and the term
/// must be that entry's.
fn check_truncation(world: &World, case: &RegionWrite<'_>, truncated: LogId) -> Verdict {
    let RegionWrite { store, region_id, old, new, .. } = *case;
    let before = old.truncated_id();
    if truncated == before && truncated.index <= new.applied_index() {
        return Ok(());
    }
    let report = |problem: &str| {
        format!(
            "Store {store} truncates the log of region {region_id} at index {} of term {} (the previous \
             truncated index was {}), {problem}",
            truncated.index, truncated.term, before.index
        )
    };
    let log = world.stores[&store].raft.get(&region_id);
    let has_next = log.is_some_and(|log| log.entry_at(truncated.index + 1).is_some());
    ensure(truncated.index >= before.index || has_next, &LOG_GC, store, || {
        report("but has already deleted the entry after it, so it cannot restart")
    })?;
    let applied = new.applied_index();
    ensure(truncated.index <= applied, &LOG_GC, store, || {
        report(&format!("but has applied only up to index {applied}"))
    })?;
    let group = &world.history.regions[&region_id];
    let slot = log.and_then(|log| log.term(truncated.index));
    let term = group.term(truncated.index).or(slot);
    ensure(term.is_none_or(|term| term == truncated.term), &LOG_GC, store, || {
        report(&format!("but the entry at that index has term {}", term.unwrap_or_default()))
    })
}

/// Checks that the entry that `store` has applied at `index` is durable in its raftdb, and is the entry that
/// other stores have applied at that index. `written` holds the regions in the store's batch.
fn check_applied_entry(
    world: &mut World,
    store: StoreId,
    position: (u64, Index),
    written: &[Region],
) -> Verdict {
    let (region_id, index) = position;
    let view = &world.stores[&store];
    let slot = view.raft.get(&region_id).and_then(|group| group.entry_at(index)).cloned();
    let Some(slot) = slot else {
        return Err(Violation {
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
        return record_committed_entry(world, store, region_id, slot, written);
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
fn record_committed_entry(
    world: &mut World,
    store: StoreId,
    region_id: u64,
    slot: StoredEntry,
    written: &[Region],
) -> Verdict {
    let LogId { index, term } = LogId { index: slot.entry.index, term: slot.entry.term };
    quorum::check_durable_on_quorum(world, store, region_id, &slot.entry)?;
    let commit_term = world.stores[&store].raft.get(&region_id).map_or(term, |group| group.hard_state().term);
    let request = decode_command(&slot.entry);
    let id = request.as_ref().and_then(stamped);
    let outcome = id.and_then(|id| world.history.commands.get(&id)?.outcome.as_ref());
    let region = world.history.regions[&region_id].region().clone();
    let (is_effective, is_assumed) =
        match request.as_ref().map(|request| (request, Execution::of(request, &region))) {
            Some((request, _)) if RegionCommand::of(request).is_some() => {
                (lineage::record_outcome(world, store, region_id, (&slot.entry, request), written)?, false)
            }
            Some((_, Execution::Required)) => (true, false),
            Some((_, Execution::Optional { has_current_version })) => {
                world.history.optional_positions.extend(id.map(|id| (id, (region_id, index))));
                let is_rejected = matches!(outcome, Some(CommandOutcome::Refused(_)));
                (has_current_version && !is_rejected, !is_rejected)
            }
            Some((_, Execution::Forbidden)) | None => (false, false),
        };
    let group = world.history.regions.get_mut(&region_id).expect("looked up above");
    if let Some(request) = request.as_ref().filter(|_| is_effective) {
        group.model.apply(index, request, &region);
    }
    let reads = request.as_ref().is_some_and(is_read_only);
    group.push(Committed {
        region_id,
        index,
        term,
        chain: slot.prefix_digest,
        digest: group.model.digest(),
        at: world.now,
        commit_term,
        request,
        is_effective,
        is_assumed,
    });
    let Some(id) = id.filter(|_| is_effective) else { return Ok(()) };
    if reads {
        world.history.applied_positions.entry(id).or_insert((region_id, index));
        return Ok(());
    }
    check_applied_once(world, store, id, (region_id, index))
}

/// Records that the command `id` takes effect at `position`, which is a region id and a log index. Reports a
/// violation if the command already took effect earlier, or if the store has already rejected it.
fn check_applied_once(world: &mut World, store: StoreId, id: u64, position: (u64, Index)) -> Verdict {
    let other = world.history.applied_positions.insert(id, position);
    let (region_id, index) = position;
    ensure(other.is_none(), &ANSWER_TRUE, store, || {
        let (_, before) = other.unwrap_or_default();
        format!(
            "A command takes effect at index {index} of region {region_id}, but already took effect at \
             index {before}"
        )
    })?;
    let Some(command) = world.history.commands.get(&id) else { return Ok(()) };
    let origin_store = command.store;
    match &command.outcome {
        Some(CommandOutcome::Refused(error)) => Err(Violation {
            rule: &ANSWER_TRUE,
            node: origin_store,
            seen: format!(
                "Store {origin_store} rejected a command with \"{error}\", which guarantees that it has no \
                 effect, but it now takes effect at index {index} of region {region_id}"
            ),
        }),
        _ => Ok(()),
    }
}
