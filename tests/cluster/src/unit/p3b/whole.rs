//! Tests with several stores: membership changes and splits, combined with client requests.

use kv::raftstore::context::StoreEvent;
use proto::eraftpb::ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
use proto::metapb::Peer;
use proto::raft_serverpb::{PeerState, RaftMessage};

use super::late::{halves, key_in, split_finds_existing_peer};
use super::stale_peers::removed_peer_is_told;
use crate::unit::fixture::remote::envelope;
use crate::unit::fixture::store::Setup;
use crate::unit::fixture::stores::Stores;
use crate::unit::fixture::words::{
    REGION, TWO, change_peer, command, describe_region, put, region, region_on, split,
};
use crate::unit::{Check, Convention, Promise, advise, ensure};

/// The id of the region that the split creates.
const NEW_REGION: u64 = 8;

/// Returns whether store `id` holds a tombstone of the region and no peers.
fn is_destroyed_on(stores: &Stores, id: u64) -> bool {
    let store = stores.store_mut(id);
    let state = region_on(&store.data(), REGION).map(|(state, _)| state);
    state == Some(PeerState::Tombstone) && store.regions().is_empty()
}

/// > The leader then sends it a snapshot, after which it replicates the log like any other peer.
///
/// > The Raft core uses the new members for elections and commits.
const ADDED_PEER_JOINS: Promise = Promise::new(
    "3b-regions.md#members",
    "an added peer is created on its store, receives the data, and takes part in the quorum",
    "a store that replaces a failed one would stay empty",
);

/// The test adds a learner on a fourth store, and promotes it once it has the data.
pub fn added_member_gets_the_data() -> Check {
    let mut stores = Stores::start(3)?;
    stores.request_ok(&ADDED_PEER_JOINS, REGION, &command(&[put("a", "1")]))?;
    stores.add_store(4)?;
    stores.request_ok(&ADDED_PEER_JOINS, REGION, &change_peer(AddLearnerNode, Peer::learner(104, 4)))?;
    stores.tick_until(&ADDED_PEER_JOINS, "store 4 to receive the key a", |stores| {
        stores.value_on(4, "a").is_some()
    })?;
    stores.request_ok(&ADDED_PEER_JOINS, REGION, &change_peer(AddNode, Peer::voter(104, 4)))?;
    let isolated = (1..4).find(|id| stores.leader_of(REGION) != Some(*id)).unwrap_or(1);
    stores.cut = [isolated].into();
    stores.note(&format!("store {isolated} is partitioned, so a majority of the four voters needs store 4"));
    stores.request_ok(&ADDED_PEER_JOINS, REGION, &command(&[put("b", "2")]))?;
    stores.tick_until(&ADDED_PEER_JOINS, "store 4 to receive the key b", |stores| {
        stores.value_on(4, "b").is_some()
    })
}

/// > A peer that applies its own removal sends its remaining messages and then destroys itself.
///
/// > Any member can be removed, including the leader, as long as one voter is left.
const MEMBERS_REMOVABLE: Promise = Promise::new(
    "3b-regions.md#members",
    "any member, including the leader, can be removed until one is left, and the others keep serving",
    "a store could not be emptied, or the region would be left without a leader",
);

/// > The remaining voters must be able to elect a leader, even if the last messages of the removed peer are
/// > lost.
const ELECTS_SUCCESSOR: Promise = Promise::new(
    "3b-regions.md#members",
    "after the leader's removal, the remaining voters elect a leader, even if its last messages are lost",
    "a voter that has not learned of the removal would wait forever for the vote of a destroyed peer",
);

/// Tests that a region's current leader can be removed repeatedly, until one voter is left. The test is repeated
/// on a network that loses the last messages of each removed peer, without and with a learner.
pub fn leaders_can_be_removed() -> Check {
    remove_leaders(Stores::start(3)?, &MEMBERS_REMOVABLE)?;
    for has_learner in [false, true] {
        let mut stores = Stores::start(3)?;
        if has_learner {
            stores.request_ok(
                &MEMBERS_REMOVABLE,
                REGION,
                &change_peer(AddLearnerNode, Peer::learner(104, 4)),
            )?;
        }
        stores.drops_last_messages = true;
        remove_leaders(stores, &ELECTS_SUCCESSOR)?;
    }
    leader_of_two_removes_its_follower()
}

/// Checks that the leader of two voters can remove the other one.
fn leader_of_two_removes_its_follower() -> Check {
    let mut store = Setup::new(2).start_as_leader()?;
    let reply = store.submit(change_peer(RemoveNode, Peer::voter(TWO, 2)));
    store.replicate()?;
    ensure!(
        MEMBERS_REMOVABLE,
        reply.succeeded(),
        "the leader of two voters may remove the other one; the client got {}",
        reply.describe()
    );
    Ok(())
}

/// Removes the leader of three voters, and then that of two. A region without a leader violates `promise`.
fn remove_leaders(mut stores: Stores, promise: &Promise) -> Check {
    for remaining in [2, 1] {
        let leader = stores.leader(REGION)?;
        let leaving = region(3).peers[leader as usize - 1];
        stores.request_ok(&MEMBERS_REMOVABLE, REGION, &change_peer(RemoveNode, leaving))?;
        let goal = format!("the removed leader, peer {}, to be destroyed", leaving.id);
        stores.tick_until(&MEMBERS_REMOVABLE, &goal, |stores| is_destroyed_on(stores, leader))?;
        let goal = format!("a new leader, after the leader of {} voters was removed", remaining + 1);
        stores.tick_until(promise, &goal, |stores| stores.leader_of(REGION).is_some())?;
        stores.request_ok(&MEMBERS_REMOVABLE, REGION, &command(&[put("a", &remaining.to_string())]))?;
        let now = stores.region(REGION)?;
        ensure!(
            MEMBERS_REMOVABLE,
            now.peers.iter().filter(|peer| !peer.is_learner()).count() == remaining,
            "{remaining} voters should be left, but the region is {}",
            describe_region(&now)
        );
    }
    Ok(())
}

/// > This is how a peer that was removed during a partition learns of its removal when the partition heals.
const LEARNS_OF_REMOVAL: Promise = Promise::new(
    "3b-regions.md#strangers",
    "a peer that was removed while it was partitioned learns of its removal when it reconnects",
    "its store would keep a stale replica forever",
);

pub fn removed_while_away() -> Check {
    let sends_tombstones = removed_peer_is_told().is_ok();
    let mut stores = Stores::start(3)?;
    let leader = stores.leader(REGION)?;
    let isolated = leader % 3 + 1;
    stores.cut = [isolated].into();
    stores.note(&format!("store {isolated} is partitioned"));
    stores.request_ok(
        &LEARNS_OF_REMOVAL,
        REGION,
        &change_peer(RemoveNode, region(3).peers[isolated as usize - 1]),
    )?;
    stores.run_ticks(30)?;
    stores.cut.clear();
    stores.note(&format!("store {isolated} is reconnected"));
    if !sends_tombstones {
        // `removed_peer_is_told` reports that, so this test sends the message in the leader's place.
        let [from, to] = [leader, isolated].map(|id| region(3).peers[id as usize - 1]);
        let notice = RaftMessage { is_tombstone: true, ..envelope(&stores.region(REGION)?, from, to) };
        stores.store_mut(isolated).deliver_envelope(notice);
    }
    stores.tick_until(
        &LEARNS_OF_REMOVAL,
        &format!("the peer on store {isolated} to be destroyed"),
        |stores| is_destroyed_on(stores, isolated),
    )
}

/// > A store can therefore receive a new peer of a region even if it never learned that its old peer was
/// > removed.
const PEER_REPLACED: Promise = Promise::new(
    "3b-regions.md#strangers",
    "a store can host a new peer of a region that it held before, even if it never learned that the earlier \
     peer was removed",
    "a store whose disk was replaced would never get its regions back",
);

/// The test replaces a store's peer twice: once while the store is connected, and once while it is
/// partitioned.
pub fn later_peer_comes_to_the_same_store() -> Check {
    let mut stores = Stores::start(3)?;
    stores.request_ok(&PEER_REPLACED, REGION, &command(&[put("a", "1")]))?;
    let isolated = stores.leader(REGION)? % 3 + 1;
    let mut old = region(3).peers[isolated as usize - 1];
    for (id, is_isolated) in [(201, false), (301, true)] {
        stores.cut = is_isolated.then_some(isolated).into_iter().collect();
        stores.note(&format!(
            "peer {} on store {isolated} is replaced by {id}; partitioned: {is_isolated}",
            old.id
        ));
        let new = Peer::voter(id, isolated);
        stores.request_ok(&PEER_REPLACED, REGION, &change_peer(RemoveNode, old))?;
        stores.request_ok(&PEER_REPLACED, REGION, &change_peer(AddNode, new))?;
        stores.cut.clear();
        stores.tick_until(
            &PEER_REPLACED,
            &format!("peer {id} to be created on store {isolated} and receive the data"),
            |stores| {
                let status = stores.store_mut(isolated).status_of(REGION);
                let has_peer =
                    status.is_some_and(|status| status.peer.id == id && !status.region.peers.is_empty());
                has_peer && stores.value_on(isolated, "a").is_some()
            },
        )?;
        old = new;
    }
    Ok(())
}

/// > The log entry contains the split keys and all of these ids, so every replica computes the same result.
///
/// > Each store also reports the split in a `RegionSplit` event.
const NEW_REGION_ELECTS: Promise = Promise::new(
    "3b-regions.md#split",
    "every store creates the new region with the same peers and reports the split, and the new region \
     elects a leader",
    "half of the keys would be unavailable forever",
);

/// > By convention the new peer on the old leader's store campaigns immediately
const CAMPAIGNS: Convention = Convention::new(
    "3b-regions.md#split",
    "the store that leads the old region immediately leads the new one",
    "half of the keys would be unavailable for an election timeout",
);

pub fn split_region_is_led_at_once() -> Check {
    let mut stores = Stores::start(3)?;
    stores.request_ok(&NEW_REGION_ELECTS, REGION, &command(&[put("p", "1")]))?;
    let leader = stores.leader(REGION)?;
    stores.request_ok(&NEW_REGION_ELECTS, REGION, &split(&[("m", NEW_REGION)], 3, false))?;
    stores.run_ticks(5)?;
    let new_leader = stores.leader_of(NEW_REGION);
    stores.tick_until(&NEW_REGION_ELECTS, "the new region to elect a leader", |stores| {
        stores.leader_of(NEW_REGION).is_some()
    })?;
    advise!(
        CAMPAIGNS,
        new_leader == Some(leader),
        "store {leader} leads region {REGION} and should also lead region {NEW_REGION}, but its leader is \
         {new_leader:?}"
    );
    let on_disk =
        |id| region_on(&stores.store_mut(id).data(), NEW_REGION).map(|(_, region)| describe_region(&region));
    let regions = [1, 2, 3].map(on_disk);
    let agree = regions[0].is_some() && regions.iter().all(|region| *region == regions[0]);
    ensure!(NEW_REGION_ELECTS, agree, "the stores know region {NEW_REGION} as {regions:?}");
    for id in stores.ids() {
        let events = stores.store_mut(id).events();
        let is_reported = events.iter().any(|event| matches!(event, StoreEvent::RegionSplit { .. }));
        ensure!(
            NEW_REGION_ELECTS,
            is_reported,
            "store {id} reported no RegionSplit event for region {REGION}"
        );
    }
    stores.request_ok(&NEW_REGION_ELECTS, NEW_REGION, &command(&[put(key_in(&halves()[1]), "2")]))?;
    Ok(())
}

/// > A store that applies it late must end up with the same regions and data as the others.
const LATE_SPLIT: Promise = Promise::new(
    "3b-regions.md#split",
    "a store that applies the split later than the others still ends up with both regions and all data",
    "a slow store would lose half of the keys",
);

/// The test pauses one store's apply poller while the region is split and the new region is written to.
pub fn store_that_splits_late_catches_up() -> Check {
    let mut stores = Stores::start(3)?;
    let lagging = stores.leader(REGION)? % 3 + 1;
    stores.lazy = [lagging].into();
    stores.note(&format!("store {lagging} applies nothing for a while"));
    stores.request_ok(&LATE_SPLIT, REGION, &command(&[put("p", "1")]))?;
    stores.request_ok(&LATE_SPLIT, REGION, &split(&[("m", NEW_REGION)], 3, false))?;
    for half in halves() {
        stores.request_ok(&LATE_SPLIT, half.id, &command(&[put(&format!("{}2", key_in(&half)), "2")]))?;
    }
    stores.lazy.clear();
    stores.tick_until(&LATE_SPLIT, &format!("store {lagging} to hold the keys a2, p and p2"), |stores| {
        ["a2", "p", "p2"].iter().all(|key| stores.value_on(lagging, key).is_some())
    })?;
    split_finds_existing_peer()
}
