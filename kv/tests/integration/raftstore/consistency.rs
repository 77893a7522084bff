//! Tests the consistency check: replicas whose checksum is in the minority halt, and no others do.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use kv::config::{RaftStoreConfig, ReadMode};
use kv::engine::{Cf, WriteBatch};
use kv::raftstore::command::{AdminCommand, Command, CommandBody};
use kv::raftstore::context::StoreEvent;
use kv::raftstore::meta::states;
use kv::raftstore::peer_message::PeerMessage;
use prost::Message as _;
use proto::eraftpb::ConfChangeType::AddLearnerNode;
use proto::eraftpb::{Entry, Message, MessageType};
use proto::metapb::Peer;
use proto::raft_cmdpb::{AdminCmdType, RaftCmdRequest, RaftRequestHeader};
use proto::raft_serverpb::RaftMessage;
use raft::Role;

use crate::raftstore::common::{Cluster, REGION, config, take};

fn config_with_checks(read_mode: ReadMode) -> RaftStoreConfig {
    RaftStoreConfig {
        consistency_check_ticks: 20,
        consistency_check_bytes_per_second: 0,
        peer_down_ticks: 30,
        ..config(read_mode)
    }
}

/// Starts a cluster in which the key `a` has the value 1 on every store. Returns the cluster, the leader's
/// store and the other stores.
fn start(stores: u64, config: RaftStoreConfig) -> (Cluster, u64, Vec<u64>) {
    let (mut cluster, leader) = Cluster::with_data(stores, config);
    cluster.until("all have the data", |cluster| (1..=stores).all(|id| cluster.on_disk(id, "a").is_some()));
    (cluster, leader, (1..=stores).filter(|id| *id != leader).collect())
}

/// Sets the key `a` to `value` on store `id` only, bypassing Raft.
fn corrupt(cluster: &Cluster, id: u64, value: &str) {
    let mut batch = WriteBatch::new();
    batch.put(Cf::Default, "a", value.to_owned());
    cluster.nodes[&id].engines.kv.write(batch).unwrap();
}

fn halted(cluster: &Cluster) -> Vec<u64> {
    let differs = |event: &StoreEvent| matches!(event, StoreEvent::ReplicaDiffers { .. });
    cluster.nodes.keys().copied().filter(|id| cluster.has_event(*id, differs)).collect()
}

/// Asserts that the replicas on `stores` halt because they fail a consistency check, and that no other
/// replica halts during the next 200 ticks.
fn assert_halts(cluster: &mut Cluster, stores: &[u64]) {
    cluster.until("enough replicas halt", |cluster| halted(cluster).len() >= stores.len());
    cluster.ticks(200);
    let mut expected = stores.to_vec();
    expected.sort_unstable();
    assert_eq!(halted(cluster), expected);
}

fn unresolved_mismatches(cluster: &Cluster, id: u64) -> u64 {
    cluster.nodes[&id].store.as_ref().unwrap().stats().unresolved_mismatches()
}

/// Records the admin commands that leaders append, by region and index.
fn watch_admin_entries(cluster: &Cluster) -> Arc<Mutex<BTreeMap<(u64, u64), RaftCmdRequest>>> {
    let entries = Arc::new(Mutex::new(BTreeMap::new()));
    let seen = entries.clone();
    *cluster.network.watch.lock().unwrap() = Some(Box::new(move |message| {
        for entry in message.message.iter().flat_map(|message| &message.entries) {
            let request = RaftCmdRequest::decode(entry.data.clone()).unwrap_or_default();
            if request.admin_request.is_some() {
                seen.lock().unwrap().insert((message.region_id, entry.index), request);
            }
        }
    }));
    entries
}

#[test]
fn a_corrupt_leader_halts_and_the_healthy_followers_take_over() {
    for read_mode in [ReadMode::Log, ReadMode::Index, ReadMode::Lease] {
        let (mut cluster, leader, _) = start(3, config_with_checks(read_mode));
        corrupt(&cluster, leader, "wrong");
        cluster.must_get(leader, "a");
        cluster.until("a replica halts", |cluster| !halted(cluster).is_empty());
        assert_eq!(halted(&cluster), [leader]);
        assert_eq!(cluster.status(leader).unwrap().raft.role, Role::Follower);
        let read = cluster.read_locally(leader);
        cluster.settle();
        assert!(take(&read).is_err(), "{read_mode:?}: the halted leader still serves reads");
        let next = cluster.elect();
        assert_eq!(cluster.must_get(next, "a").unwrap(), "1");
        cluster.must_put(next, "b", "2");
        assert_halts(&mut cluster, &[leader]);
    }
}

#[test]
fn two_of_five_replicas_halt_whether_or_not_they_agree_with_each_other() {
    for other in ["wrong", "also wrong"] {
        let (mut cluster, leader, followers) = start(5, config_with_checks(ReadMode::Index));
        corrupt(&cluster, leader, "wrong");
        corrupt(&cluster, followers[0], other);
        assert_halts(&mut cluster, &[leader, followers[0]]);
        cluster.must_put_in(REGION, "b", "2");
    }
}

#[test]
fn without_a_majority_no_replica_halts_and_the_mismatch_is_reported() {
    for stores in [2, 3] {
        let (mut cluster, leader, followers) = start(stores, config_with_checks(ReadMode::Index));
        followers.iter().for_each(|id| corrupt(&cluster, *id, &format!("wrong on {id}")));
        assert_halts(&mut cluster, &[]);
        assert!(unresolved_mismatches(&cluster, leader) > 0);
        cluster.must_put(leader, "b", "2");
    }
}

#[test]
fn checksum_tie_is_resolved_when_the_absent_replica_returns() {
    let (mut cluster, leader, followers) = start(3, config_with_checks(ReadMode::Index));
    cluster.stop(followers[0]);
    corrupt(&cluster, leader, "wrong");
    assert_halts(&mut cluster, &[]);
    assert!(unresolved_mismatches(&cluster, leader) > 0);
    cluster.start(followers[0]);
    assert_halts(&mut cluster, &[leader]);
}

#[test]
fn corrupt_learner_halts_but_its_checksum_does_not_count() {
    for is_voter_corrupt in [false, true] {
        let (mut cluster, _, followers) = start(2, config_with_checks(ReadMode::Index));
        cluster.add_store(3);
        cluster.must_change(REGION, AddLearnerNode, Peer::learner(30, 3));
        cluster.until("the learner has the data", |cluster| cluster.on_disk(3, "a").is_some());
        corrupt(&cluster, 3, "wrong");
        if is_voter_corrupt {
            corrupt(&cluster, followers[0], "wrong");
        }
        assert_halts(&mut cluster, if is_voter_corrupt { &[] } else { &[3] });
    }
}

#[test]
fn replica_halt_is_reported_only_after_it_is_persisted() {
    let (mut cluster, _, followers) = start(3, config_with_checks(ReadMode::Index));
    corrupt(&cluster, followers[0], "wrong");
    for _ in 0..10_000 {
        if !cluster.step() {
            cluster.tick_only();
        }
        if !halted(&cluster).is_empty() {
            break;
        }
    }
    let state = states::load_region_state(&*cluster.nodes[&followers[0]].engines.kv, REGION).unwrap();
    assert!(state.unwrap().differs);
}

#[test]
fn a_hibernating_region_is_checked_and_hibernates_again() {
    let config = RaftStoreConfig {
        hibernate_ticks: 5,
        consistency_check_ticks: 200,
        ..config_with_checks(ReadMode::Index)
    };
    let (mut cluster, leader, _) = start(3, config);
    cluster.ticks(300);
    *cluster.network.watch.lock().unwrap() = Some(Box::new(|message| panic!("it is awake: {message:?}")));
    cluster.ticks(20);
    *cluster.network.watch.lock().unwrap() = None;
    corrupt(&cluster, leader, "wrong");
    assert_halts(&mut cluster, &[leader]);
    let next = cluster.elect();
    assert_eq!(cluster.must_get(next, "a").unwrap(), "1");
}

#[test]
fn consistency_check_is_enabled_by_default() {
    let (mut cluster, leader, _) = start(3, config(ReadMode::Index));
    corrupt(&cluster, leader, "wrong");
    cluster.ticks(RaftStoreConfig::default().consistency_check_ticks.into());
    assert_halts(&mut cluster, &[leader]);
}

/// Checks that every region gets consistency checks, and that no store exceeds its limit on the bytes checked
/// per second.
///
/// The cluster has three stores and six regions, and each store leads two of them. One check of a region
/// counts as 5 MiB, and the limit is 10 MiB per second.
#[test]
fn all_regions_are_checked_within_the_budget_of_each_store() {
    let limited = RaftStoreConfig {
        consistency_check_bytes_per_second: 10 << 20,
        ..config_with_checks(ReadMode::Index)
    };
    let (mut cluster, ..) = start(3, limited);
    for id in 2..=6 {
        cluster.split(REGION, &format!("k{id}"), id, true).unwrap();
    }
    for id in 1..=6 {
        let region = cluster.region(id);
        cluster.must_put_in(
            id,
            &format!("{}0", String::from_utf8_lossy(&region.start_key)),
            &"v".repeat(1 << 20),
        );
        let to = *region.peers.iter().find(|peer| peer.store_id == id % 3 + 1).unwrap();
        cluster.admin(id, AdminCommand::TransferLeader { to }).unwrap();
    }
    cluster.ticks(300);
    let entries = watch_admin_entries(&cluster);
    // The budget of 15 seconds allows 30 checks. Each store may have started one more ahead of its budget.
    cluster.ticks(1500);
    let mut checks = BTreeMap::<u64, u64>::new();
    for ((region_id, _), request) in entries.lock().unwrap().iter() {
        let is_check = request.admin_request.as_ref().unwrap().cmd_type() == AdminCmdType::VerifyHash;
        *checks.entry(*region_id).or_default() += u64::from(is_check);
    }
    assert!(checks.values().sum::<u64>() <= 33, "{checks:?}");
    assert!(checks.len() == 6 && checks.values().all(|count| *count >= 3), "{checks:?}");
}

#[test]
fn the_checksum_of_an_older_leader_halts_no_follower() {
    let (mut cluster, leader, followers) = start(3, config(ReadMode::Index));
    cluster.stop(leader);
    let status = cluster.status(followers[0]).unwrap();
    let (last, term, from) = (status.raft.last, status.raft.term, Peer::voter(leader * 10, leader));
    let header = RaftRequestHeader { region_id: REGION, peer: Some(from), ..RaftRequestHeader::default() };
    let entry = |index, admin| {
        let data = Command::new(header.clone(), CommandBody::Admin(admin)).unwrap().encode().into();
        Entry { index, term, data, ..Entry::default() }
    };
    let verify = AdminCommand::VerifyHash { index: last.index + 1, hash: "wrong".into() };
    let append = Message {
        msg_type: MessageType::MsgAppend.into(),
        from: from.id,
        to: status.peer.id,
        term,
        log_term: last.term,
        index: last.index,
        commit: last.index + 2,
        entries: vec![entry(last.index + 1, AdminCommand::ComputeHash), entry(last.index + 2, verify)],
        ..Message::default()
    };
    let message = RaftMessage {
        region_id: REGION,
        from_peer: Some(from),
        to_peer: Some(status.peer),
        region_epoch: status.region.region_epoch,
        message: Some(append),
        ..RaftMessage::default()
    };
    let router = cluster.nodes[&followers[0]].store.as_ref().unwrap().router();
    router.send_raft_message(PeerMessage::parse(message, followers[0]).unwrap());
    assert_halts(&mut cluster, &[]);
    assert!(cluster.status(followers[0]).unwrap().apply_state.applied_index >= last.index + 2);
}

#[test]
fn client_cannot_propose_verify_hash() {
    let (mut cluster, leader, _) = start(3, config(ReadMode::Index));
    cluster.admin(REGION, AdminCommand::ComputeHash).unwrap();
    let index = cluster.status(leader).unwrap().raft.last.index;
    let error = cluster.admin(REGION, AdminCommand::VerifyHash { index, hash: "wrong".into() }).unwrap_err();
    assert!(error.message.contains("only a region's leader may propose VerifyHash"), "{error:?}");
    assert_halts(&mut cluster, &[]);
}
