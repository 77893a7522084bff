//! Data and leaders spread evenly over the stores.
//!
//! A region moves from a store that bears much to one that bears little, and only if the new one bears no more than the old one even
//! afterwards. So no move is ever taken back for its own sake, and where the stores are as even as regions of their size allow, nothing moves.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use proto::metapb::Peer;

use crate::loads::weight;
use crate::operator::{Kind, Operator, Step, replace};
use crate::placement::{Placement, View};
use crate::plans::Plans;
use crate::regions::RegionInfo;

/// Regions of a store that one look at the balance sees.
const LOOKS_MAX: usize = 50;

/// A move that makes the stores more even; `None` if there is none, or none now.
///
/// It begins at the store that bears most. The region goes to the store that bears least of those that may take regions
/// ([`View::takes_regions`]) and have no peer of it; but only if that one bears no more than the first even afterwards: otherwise the region
/// would come back. If no region of the first store can go anywhere, those of the next one are tried, and so on.
///
/// What stores bear is what they will bear once all is done that is under way ([`Plans::weight`]), and what a region weighs is told by
/// [`weight`]: an empty one weighs something, too. No store takes part in more than `moves_max` moves at a time ([`Plans::moves`]). Regions
/// that are well, and that nobody moves, come from `free`.
///
/// The new peer comes first, and the old one goes last ([`replace`]).
pub fn region(view: View<'_>, placement: &Placement, new_id: &mut dyn FnMut() -> u64) -> Option<Operator> {
    let plans = placement.plans(view);
    let alive: Vec<u64> = view.stores.keys().copied().filter(|id| view.is_alive(*id)).collect();
    let mean = alive.iter().map(|id| plans.weight(*id)).sum::<i64>() / alive.len().max(1) as i64;
    let mut sources = alive.clone();
    sources.retain(|id| plans.moves(*id) < view.options.moves_max);
    sources.sort_by_key(|id| Reverse(plans.weight(*id)));
    let targets: Vec<u64> = sources.iter().copied().rev().filter(|id| view.takes_regions(*id)).collect();
    let heavy = sources.partition_point(|id| plans.weight(*id) > mean);
    let light = targets.partition_point(|id| plans.weight(*id) < mean);
    // What moves across the mean never has to move again on its way to it.
    let best = first_move(view, placement, &plans, (&sources[..heavy], &targets[..light]));
    // Others move only if there is nothing of that kind, and the stores are not nearly even.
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

/// The first region of the first of `sources` that can go to one of `targets`: to the first that has no peer of it, if that one would bear no
/// more than the source afterwards. With the peer that goes, and the store that gets one.
fn first_move<'a>(
    view: View<'a>,
    placement: &'a Placement,
    plans: &Plans,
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

/// Has a store with few leaders lead a region of one with many.
pub fn leader(view: View<'_>, placement: &Placement) -> Option<Operator> {
    let plans = placement.plans(view);
    if plans.transfers() >= view.options.transfers_max {
        return None;
    }
    let mut sources: Vec<u64> = view.stores.keys().copied().collect();
    let heirs = sources.iter().filter(|id| view.takes_leaders(**id));
    let fewest = heirs.map(|id| plans.leaders(*id)).min()?;
    sources.retain(|id| plans.leaders(*id) - fewest >= 2);
    sources.sort_by_key(|id| Reverse(plans.leaders(*id)));
    for source in sources {
        for info in free(view, placement, &view.load(source).leaders) {
            let may_lead = |peer: &&Peer| !peer.is_learner() && view.takes_leaders(peer.store_id);
            let heir =
                info.region.peers.iter().filter(may_lead).min_by_key(|peer| plans.leaders(peer.store_id));
            if let Some(heir) = heir
                && plans.leaders(source) - plans.leaders(heir.store_id) >= 2
            {
                let steps = vec![Step::TransferLeader(*heir)];
                return Some(Operator::new(info, Kind::BalanceLeader, steps, view.now_ms));
            }
        }
    }
    None
}

/// Some of the healthy regions among `ids` that nobody is moving: others with each look, so that all have their turn.
fn free<'a>(
    view: View<'a>,
    placement: &'a Placement,
    ids: &'a BTreeSet<u64>,
) -> impl Iterator<Item = &'a RegionInfo> {
    let highest = ids.last().copied().unwrap_or_default();
    let from = scatter(view.now_ms) % (highest + 1);
    let some = ids.range(from..).chain(ids.range(..from)).take(LOOKS_MAX);
    let free = some.filter(|id| placement.operator(**id).is_none());
    free.filter_map(move |id| view.regions.get(*id)).filter(move |info| info.is_well(view.replicas))
}

/// Spreads numbers that follow each other over all that there are: multiplies by 2⁶⁴ divided by the golden ratio.
fn scatter(number: u64) -> u64 {
    number.wrapping_mul(0x9E37_79B9_7F4A_7C15)
}
