//! Scattering moves one region to the least loaded stores immediately. A client that has just split a range
//! into many regions uses it instead of waiting for the balancer.

use proto::metapb::Peer;

use crate::operator::{Step, replace};
use crate::plans::{PendingLoads, weight};
use crate::regions::RegionInfo;
use crate::running::Placement;
use crate::space::fits_with_margin;
use crate::view::View;

/// Returns the steps that move the region to the least loaded stores, and its leader to the one of them with
/// the fewest leaders. The list is empty if the region is already there.
pub fn steps(
    view: View<'_>,
    placement: &Placement,
    info: &RegionInfo,
    new_id: &mut dyn FnMut() -> u64,
) -> Vec<Step> {
    let loads = placement.plans(view);
    let stores = least_loaded_stores(view, &loads, info);
    let (mut peers, leaving): (Vec<Peer>, Vec<Peer>) =
        info.region.peers.iter().partition(|peer| stores.contains(&peer.store_id));
    let targets = stores.iter().filter(|id| !info.has_peer_on(**id));
    let mut steps = Vec::new();
    for (old, &target) in leaving.into_iter().zip(targets) {
        let new = Peer::voter(new_id(), target);
        steps.extend(replace(old, new));
        peers.push(new);
    }
    steps.extend(transfer_target(view, &loads, info, peers).map(Step::TransferLeader));
    steps
}

/// Returns one store for each peer of the region: those whose load is lowest with the region on them. On a tie,
/// a store that already has a peer wins.
fn least_loaded_stores(view: View<'_>, loads: &PendingLoads, info: &RegionInfo) -> Vec<u64> {
    let can_receive = |id: u64| view.accepts_regions(id) && fits_with_margin(view, loads, id, info.bytes);
    let mut stores: Vec<u64> =
        view.stores.keys().copied().filter(|&id| info.has_peer_on(id) || can_receive(id)).collect();
    stores.sort_by_key(|&id| {
        let needs_copy = !info.has_peer_on(id);
        let added_load = if needs_copy { weight(info) as i64 } else { 0 };
        (loads.weight(id) + added_load, needs_copy)
    });
    stores.truncate(info.region.peers.len());
    stores
}

/// Returns the one of `peers` whose store leads the fewest other regions, or `None` if that is the leader.
fn transfer_target(
    view: View<'_>,
    loads: &PendingLoads,
    info: &RegionInfo,
    peers: Vec<Peer>,
) -> Option<Peer> {
    let is_leader = |peer: &Peer| info.leader.is_some_and(|leader| leader.id == peer.id);
    let other_leaders = |peer: &Peer| loads.leaders(peer.store_id) - i64::from(is_leader(peer));
    let eligible = peers.into_iter().filter(|peer| is_leader(peer) || view.accepts_leaders(peer.store_id));
    eligible.min_by_key(other_leaders).filter(|peer| !is_leader(peer))
}
