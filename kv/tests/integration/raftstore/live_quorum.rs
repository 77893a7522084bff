//! Tests that a membership change is rejected if it would leave no live quorum, and that the region keeps
//! serving.

use kv::config::{RaftStoreConfig, ReadMode};
use kv::raftstore::command::{AdminCommand, ChangePeer};
use proto::eraftpb::ConfChangeType::{self, AddLearnerNode, AddNode, RemoveNode};
use proto::errorpb;
use proto::metapb::Peer;

use crate::raftstore::common::regions::is_retryable;
use crate::raftstore::common::{Cluster, REGION, config, take};

/// Starts a cluster of `voters` stores that hold the region, plus one empty store. Returns the cluster, the
/// leader's store and the followers' stores.
fn start_with(voters: u64, config: RaftStoreConfig) -> (Cluster, u64, Vec<u64>) {
    let (mut cluster, leader) = Cluster::with_data(voters, config);
    cluster.add_store(voters + 1);
    // The transport gives the leader no hint that a store is dead.
    cluster.drops_silently = true;
    (cluster, leader, (1..=voters).filter(|id| *id != leader).collect())
}

fn start(voters: u64) -> (Cluster, u64, Vec<u64>) {
    start_with(voters, config(ReadMode::Index))
}

fn voter(store_id: u64) -> Peer {
    Peer::voter(store_id * 10, store_id)
}

fn change(change_type: ConfChangeType, store_id: u64) -> AdminCommand {
    AdminCommand::ChangePeer(ChangePeer { change_type, peer: voter(store_id) })
}

/// Asserts that a change is rejected, and that the region is unchanged and still takes writes.
fn rejection(cluster: &mut Cluster, change: AdminCommand) -> errorpb::Error {
    let before = cluster.region(REGION);
    let error = cluster.admin(REGION, change).expect_err("the change was accepted");
    cluster.must_put_in(REGION, "b", "2");
    assert_eq!(cluster.region(REGION), before);
    *error
}

fn assert_rejected_for(cluster: &mut Cluster, change: AdminCommand, dead: u64) {
    let error = rejection(cluster, change);
    assert!(error.message.contains(&format!("store {dead} does not respond")), "{error:?}");
    assert!(error.message.contains(&format!("remove-peer {REGION} {dead}")), "{error:?}");
    assert!(!is_retryable(&error), "{error:?}");
}

#[test]
fn only_the_dead_one_of_three_voters_can_be_removed() {
    for ticks_since_death in [0, 5, 400] {
        let (mut cluster, leader, followers) = start(3);
        cluster.stop(followers[0]);
        cluster.ticks(ticks_since_death);
        assert_rejected_for(&mut cluster, change(RemoveNode, followers[1]), followers[0]);
        assert_rejected_for(&mut cluster, change(RemoveNode, leader), followers[0]);
        rejection(&mut cluster, change(AddLearnerNode, followers[1]));
        cluster.admin(REGION, change(RemoveNode, followers[0])).unwrap();
        cluster.must_put_in(REGION, "c", "3");
    }
}

#[test]
fn response_sent_before_a_conf_change_does_not_prove_liveness() {
    let (mut cluster, leader, followers) = start(3);
    let region = cluster.region(REGION);
    cluster.put(leader, "b", "1");
    cluster.run_alone(leader);
    cluster.paused = [leader].into();
    cluster.step();
    // The change enters the leader's mailbox ahead of the follower's last response.
    let response = cluster.admin_at(leader, &region, change(RemoveNode, followers[1]));
    cluster.settle();
    cluster.stop(followers[0]);
    cluster.paused.clear();
    cluster.until("it is answered", |_| response.lock().unwrap().is_some());
    assert!(take(&response).unwrap_err().message.contains("without a live quorum"));
}

#[test]
fn a_healthy_voter_can_be_removed_as_long_as_a_live_majority_remains() {
    let (mut cluster, _, followers) = start(5);
    cluster.stop(followers[0]);
    cluster.admin(REGION, change(RemoveNode, followers[1])).unwrap();
    cluster.admin(REGION, change(RemoveNode, followers[2])).unwrap();
    assert_rejected_for(&mut cluster, change(RemoveNode, followers[3]), followers[0]);
}

#[test]
fn a_new_leader_finds_out_which_voters_are_alive() {
    let (mut cluster, leader, followers) = start(3);
    cluster.stop(leader);
    let next = cluster.elect();
    let other = *followers.iter().find(|id| **id != next).unwrap();
    assert_rejected_for(&mut cluster, change(RemoveNode, other), leader);
    cluster.admin(REGION, change(RemoveNode, leader)).unwrap();
}

#[test]
fn a_hibernating_leader_finds_out_which_voters_are_alive() {
    for is_dead in [false, true] {
        let config = RaftStoreConfig { hibernate_ticks: 5, ..config(ReadMode::Index) };
        let (mut cluster, _, followers) = start_with(3, config);
        cluster.ticks(100);
        if is_dead {
            cluster.stop(followers[0]);
            assert_rejected_for(&mut cluster, change(RemoveNode, followers[1]), followers[0]);
        } else {
            cluster.admin(REGION, change(RemoveNode, followers[1])).unwrap();
        }
    }
}

#[test]
fn a_voter_that_the_quorum_would_need_is_added_only_on_a_live_store() {
    for voters in [1, 3] {
        let (mut cluster, _, followers) = start(voters);
        let new = voters + 1;
        followers.iter().take(1).for_each(|id| cluster.stop(*id));
        cluster.stop(new);
        assert_rejected_for(&mut cluster, change(AddNode, new), new);
        cluster.start(new);
        cluster.admin(REGION, change(AddNode, new)).unwrap();
        cluster.must_put_in(REGION, "c", "3");
    }
}

#[test]
fn a_voter_that_the_quorum_would_need_is_not_added_on_a_full_disk() {
    let (mut cluster, ..) = start(1);
    cluster.config.disk_reserve_bytes = 1 << 20;
    cluster.stop(2);
    cluster.nodes[&2].files.set_free_bytes(Some(0));
    cluster.start(2);
    cluster.tick();
    let error = rejection(&mut cluster, change(AddNode, 2));
    assert!(error.message.contains("the disk of store 2 is almost full"), "{error:?}");
}

#[test]
fn a_dead_learner_that_the_quorum_would_need_is_not_promoted_and_can_be_removed() {
    let (mut cluster, ..) = start(1);
    cluster.must_change(REGION, AddLearnerNode, Peer::learner(20, 2));
    cluster.ticks(50);
    cluster.stop(2);
    assert_rejected_for(&mut cluster, change(AddNode, 2), 2);
    cluster.admin(REGION, change(RemoveNode, 2)).unwrap();
}

#[test]
fn a_voter_counts_only_after_its_snapshot() {
    let (mut cluster, leader, followers) = start(3);
    cluster.makes_no_snapshots = [leader].into();
    cluster.must_change(REGION, AddNode, voter(4));
    cluster.must_change(REGION, RemoveNode, voter(followers[0]));
    let error = rejection(&mut cluster, change(RemoveNode, followers[1]));
    assert!(error.message.contains("store 4 is still catching up") && is_retryable(&error), "{error:?}");
    cluster.makes_no_snapshots.clear();
    cluster.admin(REGION, change(RemoveNode, followers[1])).unwrap();
}

#[test]
fn writes_continue_during_a_probe_and_a_deposed_leader_rejects_the_change() {
    let config = RaftStoreConfig { change_peer_probe_ticks: 1000, ..config(ReadMode::Index) };
    let (mut cluster, leader, followers) = start_with(3, config);
    let region = cluster.region(REGION);
    cluster.stop(followers[0]);
    let response = cluster.admin_at(leader, &region, change(RemoveNode, followers[1]));
    cluster.must_put(leader, "b", "2");
    assert!(cluster.admin(REGION, change(AddLearnerNode, 4)).unwrap_err().server_is_busy.is_some());
    cluster.admin(REGION, AdminCommand::TransferLeader { to: voter(followers[1]) }).unwrap();
    cluster.until("it is answered", |_| response.lock().unwrap().is_some());
    assert!(take(&response).unwrap_err().not_leader.is_some());
}
