//! Tests how a store detects that the scheduler's data or one of its own databases is older than it should
//! be. Also tests forced recovery, which repairs a region that has lost its quorum.

use kv::config::ReadMode;
use kv::engine::{Cf, WriteBatch};
use kv::raftstore::command::{AdminCommand, ChangePeer, Command, CommandBody, Cut, Split};
use kv::raftstore::forced::Replicas;
use kv::raftstore::meta::keys;
use kv::raftstore::restore_guard::RestoreGuard;
use proto::eraftpb::ConfChangeType::RemoveNode;
use proto::metapb::Peer;
use proto::raft_cmdpb::RaftRequestHeader;
use proto::recoverypb::ForceCommit;

use crate::raftstore::common::{Cluster, REGION, config};

const KEYS: [&str; 3] = ["a", "h", "q"];

fn cluster() -> Cluster {
    let mut config = config(ReadMode::Index);
    config.change_peer_probe_ticks = 0;
    let mut cluster = Cluster::new(3, config);
    let leader = cluster.elect();
    KEYS.iter().for_each(|key| cluster.must_put(leader, key, key));
    cluster
}

fn split_at(key: &'static str, region_id: u64) -> Split {
    let peer_ids = (1..=3).map(|store| 10 * region_id + store).collect();
    Split { cuts: vec![Cut { key: key.into(), region_id, peer_ids }], right_derive: true }
}

#[test]
fn a_split_that_repeats_a_region_id_stops_the_store_and_deletes_nothing() {
    let mut cluster = cluster();
    cluster.split(REGION, "f", 20, true).unwrap();
    let (leader, region) = (cluster.elect_in(REGION), cluster.region(REGION));
    cluster.admin_at(leader, &region, AdminCommand::Split(split_at("p", 20)));
    cluster.ticks(5);
    assert!(cluster.nodes[&leader].store.as_ref().unwrap().is_stopped());
    assert!((1..=3).all(|id| KEYS.iter().all(|key| cluster.on_disk(id, key).is_some())));
}

#[test]
fn leader_admits_only_split_ids_above_its_persisted_maximum() {
    let mut cluster = cluster();
    cluster.split(REGION, "f", 200, true).unwrap();
    let (leader, region) = (cluster.elect_in(REGION), cluster.region(REGION));
    let engines = &cluster.nodes[&leader].engines;
    let mut guard = RestoreGuard::open(engines).unwrap();
    let highest_id = guard.observe(&region);
    assert_eq!(highest_id, 2003);
    assert!(guard.admit_split(&split_at("p", 2003), highest_id).is_err());
    guard.admit_split(&split_at("p", 2004), highest_id).unwrap();
    assert_eq!(RestoreGuard::open(engines).unwrap().observe(&region), 20_043);
}

#[test]
fn kvdb_lacking_a_region_of_raftdb_is_rejected_as_outdated() {
    let mut cluster = cluster();
    cluster.split(REGION, "f", 20, true).unwrap();
    cluster.must_put_in(20, "b", "b");
    let leader = cluster.elect_in(20);
    cluster.stop(leader);
    let engines = &cluster.nodes[&leader].engines;
    RestoreGuard::open(engines).unwrap();
    let mut batch = WriteBatch::new();
    batch.delete(Cf::Raft, keys::region_state_key(20));
    engines.kv.write(batch).unwrap();
    let rejected = RestoreGuard::open(engines).err().unwrap().to_string();
    assert!(rejected.contains("only raftdb has state for region 20"), "{rejected}");
}

#[test]
fn forced_recovery_does_not_commit_the_survivors_own_removal() {
    let mut cluster = cluster();
    let (leader_store, region) = (cluster.elect(), cluster.region(REGION));
    let (leaders, followers): (Vec<Peer>, Vec<Peer>) =
        region.peers.iter().partition(|peer| peer.store_id == leader_store);
    // The leader's removal of a follower reaches only that follower, which is the one that survives.
    let (leader, survivor, other) = (leaders[0], followers[0], followers[1]);
    cluster.stop(other.store_id);
    let removal = |peer| AdminCommand::ChangePeer(ChangePeer { change_type: RemoveNode, peer });
    cluster.admin_at(leader.store_id, &region, removal(survivor));
    cluster.run_raft(leader.store_id);
    cluster.paused.insert(leader.store_id);
    cluster.settle();
    cluster.stop(leader.store_id);

    let node = &cluster.nodes[&survivor.store_id];
    let replicas = Replicas::new(node.engines.clone(), node.store.as_ref().unwrap().local_reader());
    let log_end = cluster.status(survivor.store_id).unwrap().raft.last.index;
    assert_eq!(replicas.list().unwrap()[0].last_index, log_end - 1);
    for peer in [None, Some(leader), Some(other)] {
        let replica = replicas.list().unwrap().remove(0);
        let region_epoch = replica.region.as_ref().unwrap().region_epoch;
        let header =
            RaftRequestHeader { region_id: REGION, peer: Some(survivor), region_epoch, ..Default::default() };
        let command =
            peer.map(|peer| Command::new(header, CommandBody::Admin(removal(peer))).unwrap().to_request());
        replicas
            .commit(&replica, ForceCommit { term: replica.term + 1, leader: Some(other), command })
            .unwrap();
        cluster.settle();
    }
    assert_eq!(cluster.region(REGION).peers, [survivor]);
    assert!(KEYS.iter().all(|key| cluster.must_get(survivor.store_id, key).is_some()));
}
