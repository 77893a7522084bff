//! Counts the work that regions cause with default settings: while they are idle, when they wake up, and when
//! their store stalls.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use kv::config::{RaftStoreConfig, ReadMode};
use kv::engine::Cf;
use kv::raftstore::command::{AdminCommand, Cut, Split};
use kv::raftstore::meta::region::is_vote_msg;
use proto::raft_serverpb::RaftMessage;

use crate::raftstore::common::{Cluster, REGION, RecordingScheduler, take};

/// Enough ticks for an idle region to hibernate.
const IDLE_TICKS: u64 = 60;

/// Returns how many of the messages that are sent during `action` satisfy `is_counted`.
fn count(
    cluster: &mut Cluster,
    is_counted: fn(&RaftMessage) -> bool,
    action: impl FnOnce(&mut Cluster),
) -> usize {
    let count = Arc::new(AtomicUsize::new(0));
    let counter = count.clone();
    *cluster.network.watch.lock().unwrap() =
        Some(Box::new(move |sent| _ = counter.fetch_add(is_counted(sent).into(), Ordering::Relaxed)));
    action(cluster);
    count.load(Ordering::Relaxed)
}

fn with_leases() -> RaftStoreConfig {
    RaftStoreConfig { read_mode: ReadMode::Lease, ..RaftStoreConfig::default() }
}

fn is_hibernating(cluster: &mut Cluster) -> bool {
    count(cluster, |_| true, |cluster| cluster.ticks(10)) == 0
}

#[test]
fn idle_regions_send_no_messages() {
    let (mut cluster, _) = Cluster::with_data(3, RaftStoreConfig::default());
    for id in 2..12 {
        cluster.split(REGION, &format!("k{id:02}"), id, true).unwrap();
        cluster.elect_in(id);
    }
    cluster.ticks(IDLE_TICKS);
    assert_eq!(count(&mut cluster, |_| true, |cluster| cluster.ticks(1000)), 0);
}

#[test]
fn only_the_leader_of_a_healthy_hibernating_region_queries_the_scheduler() {
    let scheduler = Arc::new(RecordingScheduler::default());
    let mut cluster = Cluster::new(3, RaftStoreConfig { leader_missing_ticks: 100, ..Default::default() });
    cluster.placement = scheduler.clone();
    for id in 1..=3 {
        cluster.restart(id);
        // The stores' liveness checks fall on different ticks, as they do on real machines.
        cluster.tick();
    }
    let leader = cluster.elect();
    cluster.ticks(1000);
    let stores: Vec<u64> = scheduler.0.lock().unwrap().iter().map(|peer| peer.store_id).collect();
    assert_eq!(stores, [leader; 10]);
}

#[test]
fn a_region_in_use_does_not_start_to_hibernate() {
    let (mut cluster, leader) = Cluster::with_data(3, RaftStoreConfig::default());
    let read_on_each_tick = |cluster: &mut Cluster| {
        for _ in 0..200 {
            let read = cluster.read_locally(leader);
            cluster.tick();
            take(&read).unwrap();
        }
    };
    assert_eq!(count(&mut cluster, |sent| sent.extra_msg.is_some(), read_on_each_tick), 0);
}

#[test]
fn the_first_read_after_hibernation_costs_one_round_of_heartbeats() {
    let (mut cluster, leader) = Cluster::with_data(3, with_leases());
    cluster.ticks(IDLE_TICKS);
    assert!(is_hibernating(&mut cluster));
    let last = cluster.status(leader).unwrap().raft.last;
    let read_without_a_tick = |cluster: &mut Cluster| {
        let read = cluster.read_locally(leader);
        cluster.settle();
        assert_eq!(take(&read).unwrap().get_cf(Cf::Default, b"a").unwrap().unwrap(), "1");
    };
    assert_eq!(count(&mut cluster, |_| true, read_without_a_tick), 4);
    assert_eq!(cluster.status(leader).unwrap().raft.last, last, "the read went through the log");
    assert!(take(&cluster.read_locally(leader)).is_ok(), "the next read uses the renewed lease");
}

#[test]
fn a_leader_that_was_replaced_during_its_hibernation_serves_no_read() {
    let (mut cluster, leader) = Cluster::with_data(3, RaftStoreConfig::default());
    cluster.must_get(leader, "a");
    cluster.ticks(IDLE_TICKS);
    (cluster.partitioned, cluster.drops_silently) = ([leader].into(), true);
    for id in (1..=3).filter(|id| *id != leader) {
        cluster.nodes[&id].store.as_ref().unwrap().router().report_store_unreachable(leader);
    }
    let next = cluster.elect();
    cluster.must_put(next, "a", "2");
    let read = cluster.read_locally(leader);
    cluster.until("the read ends", |_| read.lock().unwrap().is_some());
    assert!(take(&read).is_err());
}

#[test]
fn proposed_split_disables_local_reads() {
    let (mut cluster, leader) = Cluster::with_data(3, with_leases());
    cluster.ticks(2);
    cluster.must_get(leader, "a");
    assert!(take(&cluster.read_locally(leader)).is_ok());
    let cuts = vec![Cut { key: "m".into(), region_id: 2, peer_ids: vec![21, 22, 23] }];
    let region = cluster.region(REGION);
    cluster.admin_at(leader, &region, AdminCommand::Split(Split { cuts, right_derive: true }));
    cluster.run_alone(leader);
    assert!(cluster.read_locally(leader).lock().unwrap().is_none(), "the read bypassed the peer");
}

#[test]
fn a_store_with_hibernation_off_keeps_its_regions_awake() {
    let (mut cluster, leader) = Cluster::with_data(3, RaftStoreConfig::default());
    let follower = leader % 3 + 1;
    cluster.config.hibernate_ticks = 0;
    cluster.restart(follower);
    cluster.ticks(IDLE_TICKS);
    assert!(!is_hibernating(&mut cluster));
    let is_vote = |sent: &RaftMessage| sent.message.as_ref().is_some_and(is_vote_msg);
    assert_eq!(count(&mut cluster, is_vote, |cluster| cluster.ticks(300)), 0);
}

#[test]
fn an_idle_region_accepts_its_first_write_after_disk_space_is_freed() {
    let (mut cluster, leader) =
        Cluster::with_data(3, RaftStoreConfig { disk_reserve_bytes: 1000, ..Default::default() });
    for free in [Some(999), None] {
        for id in (1..=3).filter(|id| *id != leader) {
            cluster.nodes[&id].files.set_free_bytes(free);
        }
        cluster.ticks(IDLE_TICKS);
    }
    assert!(is_hibernating(&mut cluster));
    cluster.must_put(leader, "b", "1");
}

#[test]
fn a_stall_of_all_stores_causes_no_election() {
    let (mut cluster, leader) =
        Cluster::with_data(3, RaftStoreConfig { hibernate_ticks: 0, ..Default::default() });
    let term = cluster.status(leader).unwrap().raft.term;
    let queued_max = cluster.config.raft_heartbeat_ticks as usize;
    let stall_repeatedly = |cluster: &mut Cluster| {
        for _ in 0..10 {
            for node in cluster.nodes.values() {
                (0..50).for_each(|_| node.store.as_ref().unwrap().router().tick_bounded(queued_max));
            }
            cluster.settle();
        }
    };
    // After each stall, the leader sends two heartbeats, and gets two responses.
    assert_eq!(count(&mut cluster, |_| true, stall_repeatedly), 10 * 4);
    assert_eq!((cluster.leader(), cluster.status(leader).unwrap().raft.term), (Some(leader), term));
}
