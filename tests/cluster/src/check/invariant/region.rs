//! Checks two rules about regions, which failure reports call S4 and S6. The regions of a store must not
//! overlap. A region must have the same key range and the same peers wherever it has the same epoch.

use proto::metapb::Region;

use super::super::history::format_bytes;
use super::super::rules::{DISJOINT, EPOCH};
use super::super::words::describe_members;
use super::super::world::World;
use super::super::{Verdict, ensure};
use super::RegionWrite;

/// Checks a region's metadata after a store has rewritten it. The region must not overlap another region on
/// that store. Its key range and peers must equal those that any store has recorded for the same epoch.
pub fn check_region_write(world: &mut World, case: &RegionWrite<'_>) -> Verdict {
    let RegionWrite { store, region_id, old, new, .. } = *case;
    let Some(region) = new.live_region().filter(|_| !new.has_same_region(old)) else { return Ok(()) };
    if region.peers.is_empty() {
        // An uninitialized region has no range.
        return Ok(());
    }
    let others = world.store(store).kv.states.iter().filter(|(other, _)| **other != region_id);
    let overlap = others
        .filter_map(|(_, states)| states.live_region())
        .find(|other| !other.peers.is_empty() && overlaps(region, other));
    ensure(overlap.is_none(), &DISJOINT, store, || {
        let other = overlap.cloned().unwrap_or_default();
        format!(
            "Store {store} holds region {region_id} ({}) and region {} ({}), which have keys in common",
            describe_range(region),
            other.id,
            describe_range(&other)
        )
    })?;
    let Some(group) = world.history.regions.get_mut(&region_id) else { return Ok(()) };
    let other = group.record_epoch(region);
    ensure(other.is_none(), &EPOCH, store, || {
        let (other, epoch) = (other.unwrap_or_default(), region.region_epoch.unwrap_or_default());
        format!(
            "Store {store} writes region {region_id} at conf_ver {} and version {} with the range {} and the \
             members {}. But the same epoch was seen earlier with the range {} and the members {}",
            epoch.conf_ver,
            epoch.version,
            describe_range(region),
            describe_members(region),
            describe_range(&other),
            describe_members(&other)
        )
    })
}

fn overlaps(a: &Region, b: &Region) -> bool {
    let begins_before_end = |a: &Region, b: &Region| b.end_key.is_empty() || a.start_key < b.end_key;
    begins_before_end(a, b) && begins_before_end(b, a)
}

fn describe_range(region: &Region) -> String {
    let bound =
        |key: &[u8], unbounded: &str| if key.is_empty() { unbounded.to_owned() } else { format_bytes(key) };
    format!("{} to {}", bound(&region.start_key, "the start"), bound(&region.end_key, "the end"))
}
