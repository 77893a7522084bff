//! Scattering moves one region to the least loaded stores immediately. A client that has just split a range
//! into many regions uses it instead of waiting for the balancer.

use proto::metapb::Peer;

use crate::operator::{Step, replace};
use crate::plans::weight;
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
    let plans = placement.plans(view);
    let peers = &info.region.peers;
    // The store's expected load with this region. On a tie, a store that already has a peer wins.
    let burden = |id: u64| {
        let comes = !info.has_peer_on(id);
        (plans.weight(id) + if comes { weight(info) as i64 } else { 0 }, comes)
    };
    let may = |id: &u64| {
        info.has_peer_on(*id)
            || (view.accepts_regions(*id) && fits_with_margin(view, &plans, *id, info.bytes))
    };
    let mut homes: Vec<u64> = view.stores.keys().copied().filter(may).collect();
    homes.sort_by_key(|id| burden(*id));
    homes.truncate(peers.len());
    let goes = peers.iter().filter(|peer| !homes.contains(&peer.store_id));
    let comes = homes.iter().filter(|id| !info.has_peer_on(**id));
    let moves: Vec<(Peer, Peer)> =
        goes.zip(comes).map(|(old, id)| (*old, Peer::voter(new_id(), *id))).collect();
    let stays = peers.iter().filter(|peer| homes.contains(&peer.store_id)).copied();
    let leads = |peer: &Peer| info.leader.is_some_and(|leader| leader.id == peer.id);
    let heirs = stays.chain(moves.iter().map(|(_, new)| *new));
    let heirs = heirs.filter(|peer| leads(peer) || view.accepts_leaders(peer.store_id));
    let heir = heirs.min_by_key(|peer| plans.leaders(peer.store_id) - i64::from(leads(peer)));
    let mut steps: Vec<Step> = moves.into_iter().flat_map(|(old, new)| replace(old, new)).collect();
    steps.extend(heir.filter(|heir| !leads(heir)).map(Step::TransferLeader));
    steps
}
