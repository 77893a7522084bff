//! Tests that idle regions hibernate, and that they wake up when they are needed.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use kv::config::{RaftStoreConfig, ReadMode};
use kv::engine::Cf;
use kv::raftstore::meta::region::is_vote_msg;
use proto::eraftpb::ConfChangeType::{AddLearnerNode, RemoveNode};
use proto::metapb::{Peer, Region};
use raft::Role;

use crate::raftstore::common::{Cluster, REGION, RecordingScheduler, config};

fn cluster(read_mode: ReadMode) -> Cluster {
    Cluster::with_data(3, RaftStoreConfig { hibernate_ticks: 5, ..config(read_mode) }).0
}

/// Runs the cluster for four ticks, which is longer than the heartbeat interval. Returns `true` if no peer
/// sent any message in that time.
fn is_hibernating(cluster: &mut Cluster) -> bool {
    let message_count = Arc::new(AtomicUsize::new(0));
    let counter = message_count.clone();
    *cluster.network.watch.lock().unwrap() = Some(Box::new(move |_| {
        counter.fetch_add(1, Ordering::Relaxed);
    }));
    cluster.ticks(4);
    message_count.load(Ordering::Relaxed) == 0
}

fn wait_for_hibernation(cluster: &mut Cluster) {
    for _ in 0..100 {
        if is_hibernating(cluster) {
            return;
        }
    }
    panic!("the region never sleeps");
}

#[test]
fn idle_region_hibernates_and_wakes_for_requests() {
    for read_mode in [ReadMode::Log, ReadMode::Index, ReadMode::Lease] {
        let mut cluster = cluster(read_mode);
        let leader = cluster.elect();
        for n in 0..3 {
            wait_for_hibernation(&mut cluster);
            cluster.advance_clock(100_000);
            assert_eq!(cluster.must_get(leader, "a").unwrap(), if n == 0 { "1" } else { "2" });
            wait_for_hibernation(&mut cluster);
            cluster.must_put(leader, "a", "2");
        }
        assert_eq!(cluster.leader(), Some(leader), "nobody else had a reason to lead");
    }
}

#[test]
fn request_triggers_an_election_after_a_hibernating_leader_dies() {
    let mut cluster = cluster(ReadMode::Index);
    let leader = cluster.elect();
    wait_for_hibernation(&mut cluster);
    cluster.stop(leader);
    assert!(is_hibernating(&mut cluster), "nobody has noticed");
    let other = (1..4).find(|id| *id != leader).unwrap();
    // The follower rejects the write, wakes up, and detects that its leader is down.
    drop(cluster.put(other, "b", "1"));
    cluster.until("another leads", |cluster| cluster.leader().is_some_and(|next| next != leader));
    let next = cluster.leader().unwrap();
    cluster.must_put(next, "b", "2");
}

#[test]
fn region_hibernates_until_the_scheduler_reports_it_leaderless() {
    let config = RaftStoreConfig { hibernate_ticks: 5, leader_missing_ticks: 30, ..config(ReadMode::Index) };
    let mut cluster = Cluster::new(3, config);
    let leader = cluster.elect();
    wait_for_hibernation(&mut cluster);
    *cluster.network.watch.lock().unwrap() =
        Some(Box::new(|sent| assert_eq!(sent.message, None, "Raft is awake")));
    cluster.ticks(200);
    *cluster.network.watch.lock().unwrap() = None;
    cluster.stop(leader);
    let follower = (1..4).find(|id| *id != leader).unwrap();
    let router = cluster.nodes[&follower].store.as_ref().unwrap().router();
    let region = Region { id: REGION, start_key: "c".into(), end_key: "m".into(), ..Region::default() };
    router.wake_if_leaderless(&region, &[("".into(), "c".into()), ("m".into(), "".into())]);
    assert!(is_hibernating(&mut cluster), "only its neighbours have no leader");
    router.wake_if_leaderless(&region, &[("".into(), "b".into()), ("k".into(), "".into())]);
    cluster.until("another leads", |cluster| cluster.leader().is_some_and(|next| next != leader));
}

#[test]
fn region_with_a_partitioned_member_does_not_hibernate() {
    let mut cluster = cluster(ReadMode::Index);
    let leader = cluster.elect();
    let isolated = (1..4).find(|id| *id != leader).unwrap();
    cluster.partitioned = [isolated].into();
    cluster.must_put(leader, "b", "1");
    assert!(!(0..100).any(|_| is_hibernating(&mut cluster)));
    cluster.partitioned.clear();
    cluster.until("it catches up", |cluster| cluster.on_disk(isolated, "b").is_some());
    wait_for_hibernation(&mut cluster);
    assert!(
        cluster
            .nodes
            .values()
            .all(|node| { kv::engine::Read::get(&*node.engines.kv, Cf::Default, b"b").unwrap().is_some() })
    );
}

#[test]
fn learner_restarted_in_a_hibernating_region_finds_the_leader() {
    let mut cluster = cluster(ReadMode::Lease);
    cluster.add_store(4);
    cluster.must_change(REGION, AddLearnerNode, Peer::learner(40, 4));
    cluster.until("it has the data", |cluster| cluster.on_disk(4, "a").is_some());
    wait_for_hibernation(&mut cluster);
    cluster.restart(4);
    cluster.until("it follows", |cluster| {
        cluster.status(4).is_some_and(|peer| peer.raft.leader_id != raft::NONE)
    });
    wait_for_hibernation(&mut cluster);
}

#[test]
fn removed_hibernating_peer_is_destroyed() {
    let scheduler = Arc::new(RecordingScheduler::default());
    let config = RaftStoreConfig { hibernate_ticks: 5, leader_missing_ticks: 200, ..config(ReadMode::Index) };
    let mut cluster = Cluster::new(3, config);
    cluster.placement = scheduler.clone();
    (1..4).for_each(|id| cluster.restart(id));
    let leader = cluster.elect();
    wait_for_hibernation(&mut cluster);
    let isolated = (1..4).find(|id| *id != leader).unwrap();
    cluster.partitioned = [isolated].into();
    let peer = cluster.status(isolated).unwrap().peer;
    cluster.must_change(REGION, RemoveNode, peer);
    cluster.until("it asks", |_| scheduler.0.lock().unwrap().contains(&peer));
    assert!(cluster.status(isolated).is_some());
    let epoch = cluster.region(REGION).region_epoch.unwrap();
    cluster.nodes[&isolated].store.as_ref().unwrap().router().report_peer_removed(REGION, peer.id, epoch);
    cluster.until("it goes", |cluster| cluster.status(isolated).is_none());
}

/// Checks that a leader serves no stale lease read while it waits for responses to its hibernate request. The
/// leader is partitioned after the request, and waits long enough for the other peers to elect a new leader.
#[test]
fn hibernate_request_does_not_extend_the_leaders_lease() {
    for cut_after in 0..30 {
        let config = RaftStoreConfig { hibernate_ticks: 20, ..config(ReadMode::Lease) };
        let mut cluster = Cluster::new(3, config);
        let leader = cluster.elect();
        cluster.must_put(leader, "a", "old");
        let read = |cluster: &mut Cluster| {
            let slot = cluster.read_locally(leader);
            cluster.settle();
            let result = slot.lock().unwrap().take();
            result.and_then(Result::ok).and_then(|reader| reader.get_cf(Cf::Default, b"a").unwrap())
        };
        cluster.ticks(cut_after);
        (cluster.partitioned, cluster.drops_silently) = ([leader].into(), true);
        let new_leader = |cluster: &Cluster| {
            let leads = |id: &u64| cluster.status(*id).is_some_and(|peer| peer.raft.role == Role::Leader);
            (1..4).filter(|id| *id != leader).find(leads)
        };
        for _ in 0..60 {
            cluster.tick();
            if new_leader(&cluster).is_some() {
                break;
            }
        }
        // The other peers may have started to hibernate before the partition, in which case they elect no
        // leader.
        let Some(next) = new_leader(&cluster) else { continue };
        cluster.must_put(next, "a", "new");
        let read_value = read(&mut cluster);
        assert!(
            read_value.is_none_or(|value| value == "new"),
            "cut off after {cut_after} ticks, it answers of old"
        );
    }
}

/// Runs the cluster for 400 ticks, and asserts that no peer requests a vote.
fn assert_no_campaign(cluster: &mut Cluster) {
    *cluster.network.watch.lock().unwrap() = Some(Box::new(|sent| {
        assert!(!sent.message.as_ref().is_some_and(is_vote_msg), "a follower campaigns: {sent:?}");
    }));
    cluster.ticks(400);
}

#[test]
fn followers_do_not_campaign_while_a_hibernate_request_is_pending() {
    let mut cluster = Cluster::new(3, RaftStoreConfig { hibernate_ticks: 100, ..config(ReadMode::Index) });
    let leader = cluster.elect();
    // This follower holds the whole log but has not applied it, so it stays awake and expects heartbeats.
    cluster.apply_paused.insert((1..=3).find(|id| *id != leader).unwrap());
    cluster.must_put(leader, "a", "1");
    assert_no_campaign(&mut cluster);
}

#[test]
fn followers_woken_by_an_unreachable_store_wake_their_leader() {
    let mut cluster = Cluster::new(5, RaftStoreConfig { hibernate_ticks: 5, ..config(ReadMode::Index) });
    let leader = cluster.elect();
    wait_for_hibernation(&mut cluster);
    let mut followers = (1..=5).filter(|id| *id != leader);
    let dead = followers.next().unwrap();
    cluster.stop(dead);
    for id in followers {
        cluster.nodes[&id].store.as_ref().unwrap().router().report_store_unreachable(dead);
    }
    assert_no_campaign(&mut cluster);
}
