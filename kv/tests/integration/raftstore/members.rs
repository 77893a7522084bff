//! Tests membership changes: peers that are added, removed, notified of their removal, replaced, or created
//! by a Raft message.

use std::sync::Arc;

use kv::config::{RaftStoreConfig, ReadMode};
use kv::raftstore::command::{AdminCommand, ChangePeer};
use kv::raftstore::context::StoreEvent;
use kv::raftstore::meta::states;
use kv::raftstore::peer_message::PeerMessage;
use proto::eraftpb::ConfChangeType::{self, AddLearnerNode, AddNode, RemoveNode};
use proto::eraftpb::{Message, MessageType};
use proto::metapb::{Peer, RegionEpoch};
use proto::raft_serverpb::{PeerState, RaftMessage};
use raft::Role;

use crate::raftstore::common::{Cluster, REGION, RecordingScheduler, config};

/// Returns a cluster with some data, in which three stores hold the region and a fourth is empty.
fn four_stores() -> Cluster {
    let mut cluster = Cluster::new(3, config(ReadMode::Index));
    cluster.add_store(4);
    let leader = cluster.elect();
    cluster.must_put(leader, "a", "1");
    cluster
}

fn is_destroyed(cluster: &Cluster, id: u64) -> bool {
    let tombstone = cluster.state_on_disk(id, REGION).is_some_and(|(state, _)| state == PeerState::Tombstone);
    let router = cluster.nodes[&id].store.as_ref().unwrap().router();
    tombstone && cluster.status(id).is_none() && router.regions().is_empty()
}

#[test]
fn added_peer_receives_the_data_and_counts_towards_the_quorum() {
    let mut cluster = four_stores();
    cluster.must_change(REGION, AddNode, Peer::voter(40, 4));
    cluster.until("the data is there", |cluster| cluster.on_disk(4, "a").is_some());
    let region = cluster.region(REGION);
    assert_eq!((region.peers.len(), region.region_epoch.unwrap().conf_ver), (4, 2));
    // Two of four voters are not a majority.
    let leader = cluster.leader_of(REGION).unwrap();
    cluster.partitioned = (1..4).filter(|id| *id != leader).take(1).collect();
    cluster.must_put_in(REGION, "b", "2");
    cluster.until("it holds what was written since", |cluster| cluster.on_disk(4, "b").is_some());
    cluster.restart(4);
    cluster.until("it is a member after a restart", |cluster| {
        cluster.status(4).is_some_and(|peer| peer.raft.role == Role::Follower && peer.raft.leader_id != 0)
    });
}

#[test]
fn removed_peer_is_destroyed_with_its_data() {
    let mut cluster = four_stores();
    let leader = cluster.elect();
    let leaving = (1..4).find(|id| *id != leader).unwrap();
    cluster.must_change(REGION, RemoveNode, Peer::voter(leaving * 10, leaving));
    cluster.until("it is gone", |cluster| {
        is_destroyed(cluster, leaving) && cluster.on_disk(leaving, "a").is_none()
    });
    assert!(cluster.has_event(leaving, |event| matches!(event, StoreEvent::PeerDestroyed { .. })));
    cluster.must_put_in(REGION, "b", "2");
    cluster.restart(leaving);
    cluster.ticks(50);
    assert!(is_destroyed(&cluster, leaving), "it does not come back");
}

#[test]
fn partitioned_peer_learns_of_its_removal_after_reconnecting() {
    let mut cluster = four_stores();
    let leader = cluster.elect();
    let isolated = (1..4).find(|id| *id != leader).unwrap();
    cluster.partitioned = [isolated].into();
    cluster.must_change(REGION, RemoveNode, Peer::voter(isolated * 10, isolated));
    cluster.ticks(50);
    assert!(!is_destroyed(&cluster, isolated));
    cluster.partitioned.clear();
    cluster.until("it is told", |cluster| is_destroyed(cluster, isolated));
}

#[test]
fn store_can_host_a_new_peer_of_a_region_it_was_removed_from() {
    let mut cluster = four_stores();
    let leader = cluster.elect();
    let store_id = (1..4).find(|id| *id != leader).unwrap();
    for (is_partitioned, id) in [(false, 50), (true, 60)] {
        let old = cluster.region(REGION).peers.into_iter().find(|peer| peer.store_id == store_id).unwrap();
        cluster.partitioned = is_partitioned.then_some(store_id).into_iter().collect();
        cluster.must_change(REGION, RemoveNode, old);
        cluster.must_change(REGION, AddNode, Peer::voter(id, store_id));
        cluster.partitioned.clear();
        cluster.until("the new peer is there", |cluster| {
            let status = cluster.status(store_id);
            status.is_some_and(|peer| peer.peer.id == id && !peer.region.peers.is_empty())
        });
        cluster.until("with the data", |cluster| cluster.on_disk(store_id, "a").is_some());
    }
}

#[test]
fn region_stays_available_after_its_leader_removes_itself() {
    let mut cluster = four_stores();
    let leader = cluster.elect();
    cluster.must_change(REGION, RemoveNode, Peer::voter(leader * 10, leader));
    cluster.until("it is gone", |cluster| is_destroyed(cluster, leader));
    cluster.must_put_in(REGION, "b", "2");
    let region = cluster.region(REGION);
    assert!(region.peers.iter().all(|peer| peer.store_id != leader) && region.peers.len() == 2);
}

#[test]
fn write_committed_after_its_leaders_removal_is_reported_as_undetermined() {
    let mut cluster = four_stores();
    let region = cluster.region(REGION);
    let leader = cluster.elect();
    let removal = change(RemoveNode, Peer::voter(leader * 10, leader));
    let removed = cluster.admin_at(leader, &region, removal);
    // The leader proposes the removal once the others have responded to its probe.
    let last_index = |cluster: &Cluster| cluster.status(leader).unwrap().raft.last.index;
    let before = last_index(&cluster);
    while last_index(&cluster) == before {
        assert!(cluster.step(), "the removal is never proposed");
    }
    let write = cluster.put(leader, "behind", "1");
    cluster.until("it is gone", |cluster| is_destroyed(cluster, leader));
    assert!(crate::raftstore::common::take(&removed).is_ok());
    let next = cluster.elect();
    cluster.must_put_in(REGION, "b", "2");
    assert!(cluster.on_disk(next, "behind").is_some(), "it was in the log of the others");
    let result = crate::raftstore::common::take(&write);
    assert!(matches!(result, Err(kv::storage::Error::Undetermined(_))), "{result:?}");
}

#[test]
fn two_member_region_shrinks_to_one_by_removing_leader_or_follower() {
    for removes_leader in [false, true] {
        let mut cluster = four_stores();
        let leader = cluster.elect();
        let others: Vec<u64> = (1..4).filter(|id| *id != leader).collect();
        cluster.must_change(REGION, RemoveNode, Peer::voter(others[0] * 10, others[0]));
        let leaving = if removes_leader { cluster.elect() } else { others[1] };
        cluster.must_change(REGION, RemoveNode, Peer::voter(leaving * 10, leaving));
        cluster.until("it is gone", |cluster| is_destroyed(cluster, leaving));
        cluster.must_put_in(REGION, "b", "2");
        let region = cluster.region(REGION);
        let last = region.peers[0];
        assert_eq!(region.peers.len(), 1);
        let error = cluster.admin(REGION, change(RemoveNode, last)).unwrap_err();
        assert!(error.message.contains("last voter"), "{error:?}");
    }
}

fn change(change_type: ConfChangeType, peer: Peer) -> AdminCommand {
    AdminCommand::ChangePeer(ChangePeer { change_type, peer })
}

#[test]
fn a_learner_gets_the_data_and_counts_when_it_is_promoted() {
    let mut cluster = four_stores();
    cluster.must_change(REGION, AddLearnerNode, Peer::learner(40, 4));
    cluster.until("the data is there", |cluster| cluster.on_disk(4, "a").is_some());
    let voters =
        |cluster: &mut Cluster| cluster.region(REGION).peers.iter().filter(|peer| !peer.is_learner()).count();
    assert_eq!(voters(&mut cluster), 3);
    let error = cluster.admin(REGION, AdminCommand::TransferLeader { to: Peer::learner(40, 4) }).unwrap_err();
    assert!(error.message.contains("not a voter"), "{error:?}");
    cluster.must_change(REGION, AddNode, Peer::voter(40, 4));
    assert_eq!(voters(&mut cluster), 4);
    cluster.until("it knows", |cluster| cluster.status(4).is_some_and(|peer| !peer.peer.is_learner()));
}

#[test]
fn repeated_conf_change_is_rejected_as_already_applied() {
    let mut cluster = four_stores();
    let region = cluster.region(REGION);
    let leader = cluster.leader_of(REGION).unwrap();
    cluster.must_change(REGION, AddNode, Peer::voter(40, 4));
    let error = cluster.admin(REGION, change(AddNode, Peer::voter(40, 4))).unwrap_err();
    assert!(error.message.contains("already a member"), "{error:?}");
    let stale_change = cluster.admin_at(leader, &region, change(AddNode, Peer::voter(50, 4)));
    cluster.settle();
    let stale_change = crate::raftstore::common::take(&stale_change).unwrap_err().epoch_not_match.unwrap();
    assert_eq!(
        stale_change.current_regions[0].peers.len(),
        4,
        "whoever knows old members learns the new ones"
    );
}

#[test]
fn concurrent_conf_change_is_rejected_as_busy() {
    let mut cluster = four_stores();
    cluster.add_store(5);
    let region = cluster.region(REGION);
    let leader = cluster.leader_of(REGION).unwrap();
    let first = cluster.admin_at(leader, &region, change(AddNode, Peer::voter(40, 4)));
    let second = cluster.admin_at(leader, &region, change(AddNode, Peer::voter(50, 5)));
    cluster.settle();
    assert!(crate::raftstore::common::take(&first).is_ok());
    assert!(crate::raftstore::common::take(&second).unwrap_err().server_is_busy.is_some());
}

/// Adds a peer with the id `id` on store 4. The peer stays uninitialized, because no store generates a
/// snapshot for it.
fn add_uninitialized_peer(cluster: &mut Cluster, id: u64) {
    cluster.makes_no_snapshots = (1..4).collect();
    cluster.must_change(REGION, AddNode, Peer::voter(id, 4));
    cluster.until("the new peer waits", |cluster| cluster.status(4).is_some_and(|peer| peer.peer.id == id));
    assert!(cluster.status(4).unwrap().region.peers.is_empty());
}

fn vote_on_disk(cluster: &Cluster, id: u64) -> (u64, u64) {
    let state = states::load_raft_state(&*cluster.nodes[&id].engines.raft, REGION).unwrap();
    state.and_then(|state| state.hard_state).map_or((0, 0), |state| (state.term, state.vote))
}

#[test]
fn uninitialized_peer_keeps_its_vote_across_a_restart() {
    let mut cluster = four_stores();
    cluster.must_change(REGION, AddNode, Peer::voter(40, 4));
    cluster.until("the data is there", |cluster| cluster.on_disk(4, "a").is_some());
    cluster.must_change(REGION, RemoveNode, Peer::voter(40, 4));
    cluster.until("it is gone", |cluster| is_destroyed(cluster, 4));
    add_uninitialized_peer(&mut cluster, 50);
    let leader = cluster.leader_of(REGION).unwrap();
    cluster.partitioned = [leader].into();
    cluster.until("it has voted", |cluster| vote_on_disk(cluster, 4).1 != 0);
    let voted = vote_on_disk(&cluster, 4);
    cluster.restart(4);
    assert_eq!(vote_on_disk(&cluster, 4), voted);
}

/// Checks that destroying an older peer keeps the persisted vote of a newer peer of the same region. The
/// newer peer votes, the store restarts, and the first message to arrive is for the older peer.
#[test]
fn destroying_an_older_peer_keeps_the_vote_of_a_newer_one() {
    let mut cluster = four_stores();
    add_uninitialized_peer(&mut cluster, 50);
    let leader = cluster.leader_of(REGION).unwrap();
    cluster.partitioned = [leader].into();
    cluster.until("it has voted", |cluster| vote_on_disk(cluster, 4).1 != 0);
    let (term, vote) = vote_on_disk(&cluster, 4);
    cluster.stop(4);
    cluster.partitioned = [4].into();
    cluster.start(4);
    for id in [45, 50] {
        let heartbeat = Message {
            msg_type: MessageType::MsgHeartbeat.into(),
            from: 10,
            to: id,
            term,
            ..Message::default()
        };
        let raft_message = RaftMessage {
            region_id: REGION,
            from_peer: Some(Peer::voter(10, 1)),
            to_peer: Some(Peer::voter(id, 4)),
            region_epoch: cluster.region(REGION).region_epoch,
            message: Some(heartbeat),
            ..RaftMessage::default()
        };
        cluster.until("the peer is there", |cluster| {
            let router = cluster.nodes[&4].store.as_ref().unwrap().router();
            router.send_raft_message(PeerMessage::parse(raft_message.clone(), 4).unwrap());
            cluster.status(4).is_some_and(|peer| peer.peer.id == id)
        });
    }
    assert_eq!(vote_on_disk(&cluster, 4), (term, vote));
}

#[test]
fn new_peer_ignores_a_removal_notice_with_an_older_epoch() {
    let mut cluster = four_stores();
    add_uninitialized_peer(&mut cluster, 40);
    let old_epoch = RegionEpoch { conf_ver: 1, version: 1 };
    cluster.nodes[&4].store.as_ref().unwrap().router().report_peer_removed(REGION, 40, old_epoch);
    cluster.ticks(20);
    assert!(!is_destroyed(&cluster, 4));
    cluster.makes_no_snapshots.clear();
    cluster.until("the data is there", |cluster| cluster.on_disk(4, "a").is_some());
}

#[test]
fn store_of_a_removed_peer_sends_no_tombstone_to_a_current_member() {
    let mut cluster = four_stores();
    cluster.add_store(5);
    let leader = cluster.elect();
    let isolated = (1..4).find(|id| *id != leader).unwrap();
    cluster.partitioned = [isolated].into();
    for id in [5, 4] {
        cluster.must_change(REGION, AddNode, Peer::voter(id * 10, id));
        cluster.until("the data is there", |cluster| cluster.on_disk(id, "a").is_some());
    }
    // Store 4 is partitioned during the removal, so it still lists the removed peer as a member.
    cluster.partitioned = [isolated, 4].into();
    cluster.must_change(REGION, RemoveNode, Peer::voter(isolated * 10, isolated));
    cluster.partitioned = [4].into();
    cluster.until("it is told", |cluster| is_destroyed(cluster, isolated));
    cluster.partitioned = [1, 2, 3, 5].into_iter().filter(|id| *id != isolated).collect();
    cluster.ticks(100);
    assert!(!is_destroyed(&cluster, 4), "it is a member, and asks a store that is none for its vote");
}

/// Checks that a region can be removed from a store and then added to it again. The store destroys the old
/// peer when it receives a tombstone message, and must then create the new peer.
///
/// The tombstone message carries the region's latest epoch, which already includes the new peer. The store
/// must not conclude from this epoch that the new peer was removed too.
#[test]
fn new_peer_is_created_after_its_predecessor_gets_a_tombstone_message() {
    let mut cluster = four_stores();
    let leader = cluster.elect();
    let isolated = (1..4).find(|id| *id != leader).unwrap();
    let old = Peer::voter(isolated * 10, isolated);
    cluster.partitioned = [isolated].into();
    cluster.must_change(REGION, RemoveNode, old);
    cluster.must_change(REGION, AddNode, Peer::voter(60, isolated));
    let tombstone = RaftMessage {
        region_id: REGION,
        from_peer: Some(Peer::voter(leader * 10, leader)),
        to_peer: Some(old),
        region_epoch: cluster.region(REGION).region_epoch,
        is_tombstone: true,
        ..RaftMessage::default()
    };
    let router = cluster.nodes[&isolated].store.as_ref().unwrap().router();
    router.send_raft_message(PeerMessage::parse(tombstone, isolated).unwrap());
    cluster.until("the old one is gone", |cluster| is_destroyed(cluster, isolated));
    cluster.partitioned.clear();
    cluster.until("the new one is there", |cluster| {
        cluster.status(isolated).is_some_and(|peer| peer.peer.id == 60)
    });
    cluster.until("with the data", |cluster| cluster.on_disk(isolated, "a").is_some());
}

/// Checks that an uninitialized peer asks the scheduler whether it is still a member once its leader is
/// silent. Like a learner, such a peer has no election timeout in Raft, so the raftstore must notice that the
/// leader's messages have stopped.
#[test]
fn uninitialized_peer_validates_its_membership_when_its_leader_is_silent() {
    let config = RaftStoreConfig { leader_missing_ticks: 60, ..config(ReadMode::Index) };
    let mut cluster = Cluster::new(3, config);
    let scheduler = Arc::new(RecordingScheduler::default());
    cluster.placement = scheduler.clone();
    cluster.add_store(4);
    add_uninitialized_peer(&mut cluster, 40);
    cluster.ticks(100);
    assert!(scheduler.0.lock().unwrap().is_empty(), "its leader speaks to it");
    cluster.partitioned = [4].into();
    cluster.must_change(REGION, RemoveNode, Peer::voter(40, 4));
    cluster.partitioned.clear();
    cluster.until("it asks", |_| scheduler.0.lock().unwrap().contains(&Peer::voter(40, 4)));
}

/// Runs the cluster in single steps, with a tick whenever it is idle, and stops as soon as `done` returns
/// `true`.
fn step_until(cluster: &mut Cluster, done: impl Fn(&Cluster) -> bool) {
    for _ in 0..10_000 {
        if done(cluster) {
            return;
        }
        if !cluster.step() {
            cluster.tick_only();
        }
    }
    panic!("it never comes to that");
}

/// Checks that a peer becomes the leader when a tombstone message tells it that it is its region's only
/// remaining voter. The region starts with the peers A and B:
///
/// 1. A is the leader, and proposes to remove B.
/// 2. A stops before it can commit the removal, and restarts as a follower.
/// 3. B is elected with A's vote, commits its own removal and is destroyed. Its last messages to A are lost.
/// 4. A still believes that it needs B's vote. The tombstone message from B's store corrects that.
#[test]
fn last_voter_becomes_leader_after_a_tombstone_message() {
    let mut cluster = Cluster::new(2, config(ReadMode::Log));
    let remaining_store = cluster.elect();
    let removed_store = 3 - remaining_store;
    let region = cluster.region(REGION);
    let removed_peer = *region.peers.iter().find(|peer| peer.store_id == removed_store).unwrap();
    let last = |cluster: &Cluster, id: u64| cluster.status(id).map_or(0, |peer| peer.raft.last.index);
    let before = last(&cluster, remaining_store);
    drop(cluster.admin_at(
        remaining_store,
        &region,
        AdminCommand::ChangePeer(ChangePeer { change_type: RemoveNode, peer: removed_peer }),
    ));
    step_until(&mut cluster, |cluster| last(cluster, removed_store) > before);
    cluster.stop(remaining_store);
    cluster.ticks(30);
    cluster.start(remaining_store);
    let leads =
        |cluster: &Cluster, id: u64| cluster.status(id).is_some_and(|peer| peer.raft.role == Role::Leader);
    step_until(&mut cluster, |cluster| leads(cluster, removed_store));
    step_until(&mut cluster, |cluster| last(cluster, remaining_store) == before + 2);
    cluster.partitioned = [remaining_store].into();
    cluster.until("it has gone", |cluster| is_destroyed(cluster, removed_store));
    cluster.partitioned.clear();
    cluster.until("the other leads", |cluster| leads(cluster, remaining_store));
    assert_eq!(cluster.region(REGION).peers.len(), 1);
    cluster.must_put(remaining_store, "a", "1");
}

#[test]
fn leader_reports_a_silent_follower_as_down() {
    let mut cluster = Cluster::new(3, RaftStoreConfig { peer_down_ticks: 30, ..config(ReadMode::Index) });
    let leader = cluster.elect();
    let isolated = (1..4).find(|id| *id != leader).unwrap();
    let down_after = |cluster: &mut Cluster, ticks| {
        cluster.ticks(ticks);
        assert!(cluster.status(isolated).unwrap().down.is_empty(), "a follower misses nobody");
        cluster.status(leader).unwrap().down
    };
    assert!(down_after(&mut cluster, 40).is_empty());
    cluster.partitioned = [isolated].into();
    assert!(down_after(&mut cluster, 25).is_empty());
    assert_eq!(down_after(&mut cluster, 10), [cluster.status(isolated).unwrap().peer.id]);
    cluster.partitioned.clear();
    assert!(down_after(&mut cluster, 5).is_empty());
}
