//! Checks that a removed peer is never recreated (rule S8), and leaves no log entries on its store (rule S9).

use ::kv::raftstore::StoreId;
use proto::eraftpb::MessageType;
use proto::raft_serverpb::RaftMessage;

use super::super::mirror::kv::RegionStates;
use super::super::rules::{DESTROYED, TOMBSTONE};
use super::super::world::World;
use super::super::{Verdict, ensure};
use super::RegionWrite;

/// Checks that a store's write to its key-value database does not bring back a peer that was removed. If the
/// write marks a peer as removed (a tombstone), the checker remembers that peer for later checks.
pub fn check_peer_not_revived(world: &mut World, case: &RegionWrite<'_>) -> Verdict {
    let RegionWrite { store, region_id, old, new, writes_data, .. } = *case;
    let peer_of = |states: &RegionStates| {
        let region = states.region.as_ref().and_then(|state| state.region.as_ref());
        region.and_then(|region| region.peers.iter().find(|peer| peer.store_id == store)).map(|peer| peer.id)
    };
    let tombstone = world.history.tombstones.get(&(store, region_id)).copied();
    if new.is_tombstone() {
        // The region may already be written without the peer that has been removed.
        let peer = peer_of(new).or_else(|| peer_of(old)).unwrap_or_default();
        let peer = peer.max(tombstone.unwrap_or_default());
        world.history.tombstones.insert((store, region_id), peer);
        if new.apply_state.is_none() {
            world.history.destroyed_peers.insert((store, region_id), peer);
        }
        return Ok(());
    }
    let Some(tombstone) = tombstone else { return Ok(()) };
    let is_active = new.live_region().is_some() && (writes_data || old != new);
    let is_newer = peer_of(new).is_some_and(|peer| peer > tombstone);
    ensure(!is_active || is_newer, &TOMBSTONE, store, || {
        format!(
            "Store {store} writes to region {region_id} again, as peer {} (0 means none), although its peer \
             {tombstone} was removed and marked as a tombstone",
            peer_of(new).unwrap_or_default()
        )
    })
}

/// Checks that `message` does not come from a destroyed peer.
pub fn check_sender_not_destroyed(world: &mut World, store: StoreId, message: &RaftMessage) -> Verdict {
    // A removed peer may send messages until its states are deleted: they tell the other peers that its
    // removal is committed.
    let destroyed = world.history.destroyed_peers.get(&(store, message.region_id)).copied();
    let peer = message.from_peer.as_ref().map_or(0, |peer| peer.id);
    ensure(
        is_vote_rejection(message) || destroyed.is_none_or(|destroyed| peer > destroyed || destroyed == 0),
        &TOMBSTONE,
        store,
        || {
            format!(
                "Peer {peer} of region {} sends a message from store {store}, although that store has marked the \
             peer as removed (a tombstone)",
                message.region_id
            )
        },
    )
}

/// Returns whether `message` rejects a vote or pre-vote request. The checker treats these messages specially,
/// because a store may send one even for a peer that it has destroyed. Such a rejection tells the candidate
/// the commit index.
fn is_vote_rejection(message: &RaftMessage) -> bool {
    use MessageType::{MsgRequestPreVoteResponse, MsgRequestVoteResponse};
    message.message.as_ref().is_some_and(|message| {
        message.reject && matches!(message.msg_type(), MsgRequestVoteResponse | MsgRequestPreVoteResponse)
    })
}

/// Checks, at the end of a run, that removed peers have left no log entries.
pub fn check_removed_peers_cleaned_up(world: &mut World) -> Verdict {
    for (&store, view) in world.stores.iter().filter(|(_, view)| view.is_running) {
        let destroyed =
            |region_id: &u64| view.kv.states.get(region_id).is_some_and(|states| states.is_tombstone());
        let is_leaked = |region_id, index| world.history.leaked_entries.contains(&(store, region_id, index));
        let leftover = view.raft.iter().find(|&(&region_id, group)| {
            destroyed(&region_id) && group.log.keys().any(|&index| !is_leaked(region_id, index))
        });
        ensure(leftover.is_none(), &DESTROYED, store, || {
            let (region_id, group) = leftover.expect("a violation implies leftover entries");
            format!(
                "Store {store} still holds {} log entries of region {region_id}, although it has marked the \
                 region as removed (a tombstone)",
                group.log.len()
            )
        })?;
    }
    Ok(())
}
