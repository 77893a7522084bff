//! Checks that a region's metadata is the result of applying its log, including for a region created by a
//! split. Failure reports call this rule S17.

use ::kv::raftstore::StoreId;
use ::raft::Index;
use proto::metapb::Region;

use super::super::ghost::RegionHistory;
use super::super::rules::{LINEAGE, SAME_DATA};
use super::super::words::describe_region;
use super::super::world::World;
use super::super::{Verdict, ensure};
use super::RegionWrite;

/// Checks that the region metadata that a batch writes matches the result of applying the committed log.
pub fn check_written_region(world: &mut World, case: &RegionWrite<'_>) -> Verdict {
    let RegionWrite { region_id, old, new, .. } = *case;
    let Some(group) = world.history.regions.get_mut(&region_id) else { return Ok(()) };
    let Some(region) = new.region.as_ref().and_then(|state| state.region.as_ref()) else { return Ok(()) };
    let (from, to) = (old.applied_index(), new.applied_index());
    if to == from {
        // No entry accounts for this change, so it is the region's initial state from before the checker
        // started.
        if !new.has_same_region(old) && group.commit() == to && new.is_normal() {
            group.set_region(to, region.clone());
        }
        return Ok(());
    }
    check_region_matches_log(group, case, region)?;
    // Stores may order the peer list as they like, but the next split assigns peer ids in that order.
    if !new.is_tombstone() && region != group.region() && is_same_region(region, group.region()) {
        group.set_region(group.commit(), region.clone());
    }
    Ok(())
}

/// Checks the region metadata in a snapshot that a store has begun to install. It must equal the metadata
/// that results from applying the region's committed log up to the snapshot's index.
pub fn check_snapshot_region(world: &World, case: &RegionWrite<'_>) -> Verdict {
    let known = world.history.regions.get(&case.region_id).zip(case.new.live_region());
    known.map_or(Ok(()), |(group, region)| check_region_matches_log(group, case, region))
}

fn check_region_matches_log(group: &RegionHistory, case: &RegionWrite<'_>, region: &Region) -> Verdict {
    let RegionWrite { store, region_id, new, .. } = *case;
    let applied = new.applied_index();
    let expected = group.region_at(applied);
    let mut found = region.clone();
    if new.is_tombstone() {
        // A tombstone lists the removed peer in addition to the members.
        found.peers.retain(|peer| peer.store_id != store);
    }
    ensure(is_same_region(&found, expected), &LINEAGE, store, || {
        format!(
            "Store {store} has applied up to entry {applied} of region {region_id}, and records the metadata \
             as {}. Applying the log gives {} instead",
            describe_region(region),
            describe_region(expected)
        )
    })
}

/// Checks that a region that a split or a bootstrap has just created on a store starts with the right data.
/// Regions that are created from a snapshot are checked elsewhere.
pub fn check_new_region(world: &World, case: &RegionWrite<'_>) -> Verdict {
    let RegionWrite { store, region_id, new, .. } = *case;
    let group = &world.history.regions[&region_id];
    let index = new.applied_index();
    let Some(expected) = group.digest_at(index) else { return Ok(()) };
    let found = world.stores[&store].kv.region_digest(region_id);
    ensure(found == expected, &SAME_DATA, store, || {
        format!(
            "Store {store} created region {region_id} by a split, but its data differs from the parent \
             region's data in that range: {}",
            group.model.describe_difference(index, &world.stores[&store].kv.pair_digests_of(region_id))
        )
    })
}

/// Adds the regions that a split creates (`born`) to the checker's records, and checks that their ids are not
/// in use yet. It is called when the first store applies the split. `store` is that store, and `index` is the
/// log index of the split.
pub fn record_split(
    world: &mut World,
    store: StoreId,
    (region_id, index): (u64, Index),
    born: Vec<RegionHistory>,
) -> Verdict {
    for group in born {
        let id = group.region().id;
        let other = world.history.regions.insert(id, group);
        ensure(other.is_none(), &LINEAGE, store, || {
            format!(
                "Entry {index} of region {region_id} splits off region {id}, but a region with that id \
                 already exists"
            )
        })?;
    }
    Ok(())
}

fn is_same_region(a: &Region, b: &Region) -> bool {
    let sorted = |region: &Region| {
        let mut region = region.clone();
        region.peers.sort_unstable_by_key(|peer| peer.id);
        region
    };
    sorted(a) == sorted(b)
}
