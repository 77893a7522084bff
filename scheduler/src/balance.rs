//! The balancer, which spreads data and leaders evenly over the stores.
//!
//! A region moves from a heavily loaded store to a lightly loaded one, and only if the target's load does not
//! exceed the source's afterwards. So a move never causes a move back, and rebalancing stops once the stores
//! are as even as the sizes of the regions allow.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use proto::metapb::Peer;

use crate::operator::{Kind, Operator, Step, replace};
use crate::plans::{PendingLoads, weight};
use crate::regions::RegionInfo;
use crate::running::Placement;
use crate::view::View;

/// The maximum number of a store's regions that one call of the balancer examines.
const SCAN_LIMIT: usize = 50;

/// Returns an operator that moves one replica to a less loaded store, or `None` if no move is worthwhile now.
/// An operator is a step-by-step plan for changing one region, and starts at `view.now_ms`. The *source* is
/// the store that gives up the replica, and the *target* is the store that receives it. The chapter says under
/// *When to move* which moves are required.
///
/// A store's load is the total [`weight`] of its regions once all operators in progress have finished
/// ([`PendingLoads::weight`]). The most loaded source that has a movable region is preferred, and for that region
/// the least loaded target.
///
/// Every move meets these conditions:
/// - The region is healthy and has no operator.
/// - The source is alive. The target can take regions ([`View::accepts_regions`]) and has no peer of this
///   region.
/// - After the move, the target's load does not exceed the source's.
/// - Neither store takes part in more than `moves_max` moves at a time, including this one.
/// - The new peer has an id from `new_id`, and receives its data before the old peer is removed.
pub fn region(view: View<'_>, placement: &Placement, new_id: &mut dyn FnMut() -> u64) -> Option<Operator> {
    let plans = placement.plans(view);
    let alive: Vec<u64> = view.stores.keys().copied().filter(|id| view.is_alive(*id)).collect();
    let mean = alive.iter().map(|id| plans.weight(*id)).sum::<i64>() / alive.len().max(1) as i64;
    let mut sources = alive.clone();
    sources.retain(|id| plans.moves(*id) < view.options.moves_max);
    sources.sort_by_key(|id| Reverse(plans.weight(*id)));
    let targets: Vec<u64> = sources.iter().copied().rev().filter(|id| view.accepts_regions(*id)).collect();
    let heavy = sources.partition_point(|id| plans.weight(*id) > mean);
    let light = targets.partition_point(|id| plans.weight(*id) < mean);
    // Prefer moves from above the mean load to below it: such a region never has to move a second time.
    let best = first_move(view, placement, &plans, (&sources[..heavy], &targets[..light]));
    // Consider other moves only if there is no such move, none is in progress, and the loads are still
    // uneven.
    let peers: usize = alive.iter().map(|id| view.load(*id).regions.len()).sum();
    let region = mean * alive.len() as i64 / peers.max(1) as i64;
    let spread = |full: &u64, empty: &u64| plans.weight(*full) - plans.weight(*empty);
    let is_even =
        sources.first().zip(targets.first()).is_none_or(|(full, empty)| spread(full, empty) < 4 * region);
    let is_idle = alive.iter().all(|id| plans.moves(*id) == 0);
    let any = || first_move(view, placement, &plans, (&sources, &targets));
    let (info, old, target) = if is_idle && !is_even { best.or_else(any)? } else { best? };
    let steps = replace(old, Peer::voter(new_id(), target));
    Some(Operator::new(info, Kind::BalanceRegion, steps, view.now_ms))
}

/// Finds a region to move from one of the stores `sources` to one of the stores `targets`. Both lists are
/// tried in order.
///
/// A region's target is the first store in `targets` that has no peer of it. The region is skipped if the
/// move would leave that target more loaded than the source. Returns the first region that can move, the peer
/// to remove, and the id of the target store.
fn first_move<'a>(
    view: View<'a>,
    placement: &'a Placement,
    plans: &PendingLoads,
    (sources, targets): (&[u64], &[u64]),
) -> Option<(&'a RegionInfo, Peer, u64)> {
    for source in sources {
        for info in free(view, placement, &view.regions.loads().of(*source).regions) {
            let Some(target) = targets.iter().copied().find(|id| !info.has_peer_on(*id)) else { continue };
            let difference = plans.weight(*source) - plans.weight(target);
            let old = info.region.peers.iter().find(|peer| peer.store_id == *source);
            if let Some(old) = old.filter(|_| difference >= 2 * weight(info) as i64) {
                return Some((info, *old, target));
            }
        }
    }
    None
}

/// Returns an operator that transfers one leadership from a store with many leaders to a store with few, or
/// `None` if no transfer is worthwhile now.
pub fn leader(view: View<'_>, placement: &Placement) -> Option<Operator> {
    let plans = placement.plans(view);
    if plans.transfers() >= view.options.transfers_max {
        return None;
    }
    let mut sources: Vec<u64> = view.stores.keys().copied().collect();
    let targets = sources.iter().filter(|id| view.accepts_leaders(**id));
    let fewest = targets.map(|id| plans.leaders(*id)).min()?;
    sources.retain(|id| plans.leaders(*id) - fewest >= 2);
    sources.sort_by_key(|id| Reverse(plans.leaders(*id)));
    for source in sources {
        for info in free(view, placement, &view.load(source).leaders) {
            let may_lead = |peer: &&Peer| !peer.is_learner() && view.accepts_leaders(peer.store_id);
            let target =
                info.region.peers.iter().filter(may_lead).min_by_key(|peer| plans.leaders(peer.store_id));
            if let Some(target) = target
                && plans.leaders(source) - plans.leaders(target.store_id) >= 2
            {
                let steps = vec![Step::TransferLeader(*target)];
                return Some(Operator::new(info, Kind::BalanceLeader, steps, view.now_ms));
            }
        }
    }
    None
}

/// Returns healthy regions among `ids` that have no operator. It examines at most `SCAN_LIMIT` ids, from a
/// starting point that varies with the time, so that every region is eventually considered.
fn free<'a>(
    view: View<'a>,
    placement: &'a Placement,
    ids: &'a BTreeSet<u64>,
) -> impl Iterator<Item = &'a RegionInfo> {
    let highest = ids.last().copied().unwrap_or_default();
    let from = scatter(view.now_ms) % (highest + 1);
    let some = ids.range(from..).chain(ids.range(..from)).take(SCAN_LIMIT);
    let free = some.filter(|id| placement.operator(**id).is_none());
    free.filter_map(move |id| view.regions.get(*id)).filter(move |info| info.is_well(view.replicas))
}

/// Hashes `number`, so that consecutive numbers end up far apart. The factor is 2⁶⁴ divided by the golden
/// ratio (Fibonacci hashing).
fn scatter(number: u64) -> u64 {
    number.wrapping_mul(0x9E37_79B9_7F4A_7C15)
}
