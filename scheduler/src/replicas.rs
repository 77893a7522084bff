//! As many replicas as there should be, where they are safe.

use proto::metapb::Peer;

use crate::operator::Step;
use crate::regions::RegionInfo;
use crate::running::Placement;
use crate::view::View;

/// Whether a peer is on a store that is dead, or leaves.
pub fn has_lost(view: View<'_>, info: &RegionInfo) -> bool {
    info.region.peers.iter().any(|peer| !view.is_alive(peer.store_id))
}

/// Steps for a region that has too few voters, too many, or one where it cannot stay. `None` if all is well, or nothing can be done now.
///
/// | what there is | what is done |
/// |---|---|
/// | a peer that is lost, and enough voters besides | it goes |
/// | too few voters that are safe | a learner that has its data votes, or else a new peer comes; then one that is lost goes |
/// | more voters than there should be | one goes |
/// | a learner, and voters enough | it goes: somebody has left a move half done |
/// | a learner that waits for its data, on a store without room | it goes, and another one comes |
pub fn check(
    view: View<'_>,
    placement: &Placement,
    info: &RegionInfo,
    new_id: &mut dyn FnMut() -> u64,
) -> Option<Vec<Step>> {
    let is_safe = |peer: &&Peer| view.is_alive(peer.store_id);
    let peers = &info.region.peers;
    let lost = peers.iter().find(|peer| !is_safe(peer)).copied();
    let learner = peers.iter().filter(is_safe).find(|peer| peer.is_learner()).copied();
    let voters = peers.iter().filter(is_safe).filter(|peer| !peer.is_learner()).count();
    let mut steps = Vec::new();
    if voters < view.replicas {
        match learner {
            Some(learner) if !info.is_fit(&learner) => {
                // Its store may have no room for the data: then another one gets a chance.
                return (!view.has_room(learner.store_id)).then(|| vec![Step::RemovePeer(learner)]);
            }
            Some(learner) => steps.push(Step::Promote(learner)),
            None => {
                let new = Peer::voter(new_id(), target(view, placement, info)?);
                steps.extend([Step::AddLearner(new), Step::Promote(new)]);
            }
        }
    }
    let is_spare = |peer: &Peer| voters > view.replicas || (peer.is_learner() && voters == view.replicas);
    if let Some(goes) = lost.or_else(|| heaviest(view, info).copied().filter(is_spare)) {
        steps.push(Step::RemovePeer(goes));
    }
    (!steps.is_empty()).then_some(steps)
}

/// The store that should get a peer of the region: of those that may, the one with the least to bear.
fn target(view: View<'_>, placement: &Placement, info: &RegionInfo) -> Option<u64> {
    let plans = placement.plans(view);
    let may = |id: &u64| {
        !info.has_peer_on(*id) && view.takes_regions(*id) && plans.repairs(*id) < view.options.repairs_max
    };
    view.stores.keys().copied().filter(may).min_by_key(|id| plans.weight(*id))
}

/// Of the peers that do not lead, a learner; or else one whose store was not heard lately, or that is not fit; or else the one whose
/// store bears most.
fn heaviest<'a>(view: View<'_>, info: &'a RegionInfo) -> Option<&'a Peer> {
    let leads = |peer: &Peer| info.leader.is_some_and(|leader| leader.id == peer.id);
    let others = info.region.peers.iter().filter(|peer| !leads(peer));
    others.max_by_key(|peer| {
        let is_in_trouble = !view.takes_leaders(peer.store_id) || !info.is_fit(peer);
        (peer.is_learner(), is_in_trouble, view.load(peer.store_id).weight)
    })
}
