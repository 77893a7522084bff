//! The replica checker. It keeps the configured number of replicas of each region on live stores.

use proto::metapb::Peer;

use crate::operator::{Step, replace};
use crate::plans::PendingLoads;
use crate::regions::RegionInfo;
use crate::running::Placement;
use crate::space::{fits, fits_with_margin};
use crate::view::View;

/// Returns whether the region has a *lost* peer: one whose store is dead or being decommissioned.
pub fn has_lost_peer(view: View<'_>, info: &RegionInfo) -> bool {
    info.region.peers.iter().any(|peer| !view.is_alive(peer.store_id))
}

/// Returns the steps that repair a region's replicas, or `None` if no repair is needed or possible now. A
/// repair brings the region back to the configured number of voters, all on live stores.
///
/// The table shows the steps for each state of the region. "Enough", "too few" and "too many" compare with
/// the configured number of voters. A peer counts as *lost* if its store is down or is being decommissioned.
///
/// | state of the region | steps |
/// |---|---|
/// | a lost peer, and enough other voters | remove the lost peer; but if it is a healthy voter on a store that is being decommissioned, and another voter has failed, remove the failed voter instead |
/// | too few voters on live stores | promote a learner that has caught up, or add and promote a new peer; then remove a lost peer |
/// | too many voters | remove one |
/// | enough voters, and a learner from an unfinished move | remove the learner |
/// | too few voters, and a learner on a store that is nearly full or has stopped working | remove the learner, so that another store is tried |
pub fn check(
    view: View<'_>,
    placement: &Placement,
    info: &RegionInfo,
    new_id: &mut dyn FnMut() -> u64,
) -> Option<Vec<Step>> {
    let is_on_live_store = |peer: &&Peer| view.is_alive(peer.store_id);
    let peers = &info.region.peers;
    let lost = peers.iter().find(|peer| !is_on_live_store(peer)).copied();
    let learner = peers.iter().filter(is_on_live_store).find(|peer| peer.is_learner()).copied();
    let voters = peers.iter().filter(is_on_live_store).filter(|peer| !peer.is_learner()).count();
    let mut steps = Vec::new();
    if voters < view.replicas {
        match learner {
            Some(learner) if !info.is_fit(&learner) || !view.is_working(learner.store_id) => {
                // Remove a learner that may never catch up, so that another store can be chosen.
                let is_replaceable =
                    !view.is_working(learner.store_id) && repair_target(view, placement, info).is_some();
                let should_remove = !view.has_free_space(learner.store_id) || is_replaceable;
                return should_remove.then(|| vec![Step::RemovePeer(learner)]);
            }
            Some(learner) => steps.push(Step::Promote(learner)),
            None => {
                let new = Peer::voter(new_id(), repair_target(view, placement, info)?);
                steps.extend([Step::AddLearner(new), Step::Promote(new)]);
            }
        }
    }
    // The peer on a store that is being decommissioned may be more useful than a voter on a silent store.
    let is_useful = |lost: &Peer| !lost.is_learner() && info.is_fit(lost) && view.is_connected(lost.store_id);
    let has_failed = |peer: &&Peer| !peer.is_learner() && !view.is_working(peer.store_id);
    let failed = peers.iter().filter(is_on_live_store).find(has_failed).copied();
    if let Some(failed) = failed.filter(|_| steps.is_empty() && lost.as_ref().is_some_and(is_useful)) {
        return Some(vec![Step::RemovePeer(failed)]);
    }
    let is_spare = |peer: &Peer| voters > view.replicas || (peer.is_learner() && voters == view.replicas);
    if let Some(removed) = lost.or_else(|| peer_to_remove(view, info).copied().filter(is_spare)) {
        steps.push(Step::RemovePeer(removed));
    }
    (!steps.is_empty()).then_some(steps)
}

/// Returns the steps that move the peer `old` to another store, or `None` if no suitable store has enough
/// disk space. After receiving the replica, the store must still have 1.5 times its reserve free. The reserve
/// is the disk space that a store must always keep free. `new_id` allocates the new peer's id.
pub(crate) fn relocate(
    view: View<'_>,
    placement: &Placement,
    info: &RegionInfo,
    old: Peer,
    new_id: &mut dyn FnMut() -> u64,
) -> Option<Vec<Step>> {
    let plans = placement.plans(view);
    let target = least_loaded(view, &plans, info, |id| fits_with_margin(view, &plans, id, info.bytes))?;
    Some(replace(old, Peer::voter(new_id(), target)))
}

/// Returns the id of the store on which to create a missing replica of the region, or `None` if no store can
/// take it.
///
/// Each store has a reserve of disk space that it must keep free. The first choice is a store that would
/// still have 1.5 times that reserve after receiving the replica. If there is none, a store that would keep
/// just the reserve is accepted.
fn repair_target(view: View<'_>, placement: &Placement, info: &RegionInfo) -> Option<u64> {
    let plans = placement.plans(view);
    least_loaded(view, &plans, info, |id| fits_with_margin(view, &plans, id, info.bytes))
        .or_else(|| least_loaded(view, &plans, info, |id| fits(view, &plans, id, info.bytes)))
}

/// Returns the least loaded store that may receive a new peer of the region, and for which `has_space` holds.
fn least_loaded(
    view: View<'_>,
    plans: &PendingLoads,
    info: &RegionInfo,
    has_space: impl Fn(u64) -> bool,
) -> Option<u64> {
    let is_eligible = |id: &u64| {
        !info.has_peer_on(*id) && view.accepts_regions(*id) && plans.repairs(*id) < view.options.repairs_max
    };
    view.stores
        .keys()
        .copied()
        .filter(|id| is_eligible(id) && has_space(*id))
        .min_by_key(|id| plans.weight(*id))
}

/// Returns the best peer to remove, never the leader. A learner comes first, then an unhealthy peer, and then
/// the peer on the most loaded store.
fn peer_to_remove<'a>(view: View<'_>, info: &'a RegionInfo) -> Option<&'a Peer> {
    let leads = |peer: &Peer| info.leader.is_some_and(|leader| leader.id == peer.id);
    let others = info.region.peers.iter().filter(|peer| !leads(peer));
    others.max_by_key(|peer| {
        let is_unhealthy = !view.accepts_leaders(peer.store_id) || !info.is_fit(peer);
        (peer.is_learner(), !view.is_working(peer.store_id), is_unhealthy, view.load(peer.store_id).weight)
    })
}
