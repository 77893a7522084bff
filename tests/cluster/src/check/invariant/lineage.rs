//! Checks that each membership change and split has a safe result, and that a region's metadata is the same on
//! all stores. Failure reports call this rule S17.

use ::kv::raftstore::StoreId;
use proto::eraftpb::{Entry, EntryType};
use proto::metapb::Region;
use proto::raft_cmdpb::RaftCmdRequest;

use super::super::ghost::ClusterHistory;
use super::super::lineage::{AdminOutcome, RegionCommand};
use super::super::mirror::kv::region_in;
use super::super::rules::{LINEAGE, SAME_DATA};
use super::super::words::describe_region;
use super::super::world::World;
use super::super::{Verdict, Violation, ensure};
use super::{RegionWrite, data};

/// Returns the result of `request`, the region's next command, in a batch that writes the regions `written`.
/// Returns `None` if the command does not change the region.
pub fn find_outcome(
    history: &ClusterHistory,
    region_id: u64,
    request: &RaftCmdRequest,
    written: &[Region],
) -> Option<AdminOutcome> {
    let group = &history.regions[&region_id];
    let is_new = |region: &&Region| match region.id == region_id {
        true => !group.has_region_since(0, region),
        false => !history.regions.contains_key(&region.id),
    };
    RegionCommand::of(request)?.find_outcome(group.region(), &Vec::from_iter(written.iter().filter(is_new)))
}

/// Checks and records the result of a membership change or split that `store` is the first to apply. `written`
/// holds the regions in its batch. Returns whether the command has taken effect.
pub fn record_outcome(
    world: &mut World,
    store: StoreId,
    region_id: u64,
    (entry, request): (&Entry, &RaftCmdRequest),
    written: &[Region],
) -> Result<bool, Violation> {
    let Some(command) = RegionCommand::of(request) else { return Ok(false) };
    let index = entry.index;
    let is_hidden =
        matches!(command, RegionCommand::ChangePeer(_)) && entry.entry_type() != EntryType::EntryConfChange;
    ensure(!is_hidden, &LINEAGE, store, || {
        format!(
            "Entry {index} of region {region_id} holds a membership change, but is not an EntryConfChange. Raft \
             cannot keep such changes from overlapping, so the members can never change safely"
        )
    })?;
    let Some(outcome) = find_outcome(&world.history, region_id, request, written) else { return Ok(false) };
    let group = world.history.regions.get_mut(&region_id).expect("the region of an applied entry is known");
    let fault = command.find_fault(group.region(), &outcome);
    ensure(fault.is_none(), &LINEAGE, store, || {
        let parts = std::iter::once(&outcome.region).chain(&outcome.new_regions);
        format!(
            "Store {store} applies entry {index} to {}, and writes {}. {}",
            describe_region(group.region()),
            Vec::from_iter(parts.map(describe_region)).join("; "),
            fault.unwrap_or_default()
        )
    })?;
    let parts = group.apply_admin_command(index, outcome);
    world.history.regions.extend(parts.into_iter().map(|part| (part.region().id, part)));
    Ok(true)
}

/// Checks a region's metadata after a batch that rewrites it or moves the applied index.
pub fn check_written_region(world: &mut World, case: &RegionWrite<'_>) -> Verdict {
    let RegionWrite { region_id, old, new, .. } = *case;
    let Some(group) = world.history.regions.get_mut(&region_id) else { return Ok(()) };
    if new.has_same_region(old) && new.applied_index() == old.applied_index() {
        return Ok(());
    }
    if group.log().is_empty() && group.origin.is_none() {
        // This is the region's initial state from before the checker started.
        new.live_region().into_iter().for_each(|region| group.set_region(group.base_index, region.clone()));
        return Ok(());
    }
    check_region_matches_log(world, case)
}

/// Checks that a region's metadata is the result of its log, as of the applied index or of a later one.
pub fn check_region_matches_log(world: &World, case: &RegionWrite<'_>) -> Verdict {
    let RegionWrite { store, region_id, new, .. } = *case;
    let region = new.region.as_ref().and_then(|state| region_in(state, store));
    let Some((group, region)) = world.history.regions.get(&region_id).zip(region) else { return Ok(()) };
    let applied = new.applied_index();
    ensure(group.has_region_since(applied, &region), &LINEAGE, store, || {
        format!(
            "Store {store} has applied up to entry {applied} of region {region_id}, and records the metadata \
             as {}. The log, as it was first applied, gives {} instead",
            describe_region(&region),
            describe_region(group.region_at(applied))
        )
    })
}

/// Checks that a region that a split or a bootstrap has just created on a store starts with the right metadata
/// and data. Regions that are created from a snapshot are checked elsewhere.
pub fn check_new_region(world: &mut World, case: &RegionWrite<'_>) -> Verdict {
    let RegionWrite { store, region_id, new, .. } = *case;
    if world.history.regions[&region_id].origin.is_some() {
        check_region_matches_log(world, case)?;
    }
    let Some(mismatch) = data::find_wrong_key(world, store, region_id, new.applied_index()) else {
        return Ok(());
    };
    ensure(false, &SAME_DATA, store, || {
        format!(
            "Store {store} created region {region_id} by a split, but its data differs from the parent \
             region's data in that range: {}",
            mismatch.description
        )
    })
}
