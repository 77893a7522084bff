//! Checks that a committed entry is durable on a majority (rule R12 in failure reports).

use ::kv::raftstore::StoreId;
use proto::eraftpb::{Entry, EntryType};
use proto::metapb::Region;
use raft_tests::check::rules::COMMITTED_DURABLE;

use super::super::words::describe_members;
use super::super::world::World;
use super::super::{Verdict, ensure};

/// Checks that a committed `entry` is durable on a majority of the region's voters. It is called when the
/// first store applies the entry, and `store` is that store.
///
/// A majority of either the current or the previous membership is accepted. The leader may have committed the
/// entry before it applied the latest membership change. It cannot be two changes behind, because it proposes
/// a change only after applying the one before.
///
/// The log of a destroyed peer cannot be inspected, so such a peer is assumed to have held every entry.
pub fn check_durable_on_quorum(world: &World, store: StoreId, region_id: u64, entry: &Entry) -> Verdict {
    let (index, term) = (entry.index, entry.term);
    let group = &world.history.regions[&region_id];
    let has_entry = |store: StoreId| {
        world.history.destroyed_peers.contains_key(&(store, region_id))
            || world.stores.get(&store).is_some_and(|view| view.holds_durably(region_id, index, Some(term)))
    };
    let holders = |region: &Region| -> Vec<StoreId> {
        let voters = region.peers.iter().filter(|peer| !peer.is_learner());
        voters.map(|peer| peer.store_id).filter(|&store| has_entry(store)).collect()
    };
    let is_majority = |region: &Region| {
        let voters = region.peers.iter().filter(|peer| !peer.is_learner()).count();
        holders(region).len() * 2 > voters
    };
    let region = group.region();
    // The checker's copy of the region may not yet include a membership change that is being applied.
    let is_committed = region.peers.is_empty()
        || is_majority(region)
        || entry.entry_type() == EntryType::EntryConfChange
        || group.region_before_last_conf_change().is_some_and(is_majority);
    ensure(is_committed, &COMMITTED_DURABLE, store, || {
        format!(
            "Store {store} applies entry {index} (term {term}) of region {region_id} before a majority holds \
             it. The members are {}, and of the voters only those on the stores {:?} hold it durably",
            describe_members(region),
            holders(region)
        )
    })
}
