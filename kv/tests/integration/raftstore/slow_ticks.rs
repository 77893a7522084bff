//! Tests that lightly used regions send fewer heartbeats on a store that has many of them, and stay available.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use kv::config::RaftStoreConfig;
use kv::raftstore::meta::region::is_vote_msg;
use kv::storage::Storage;
use proto::eraftpb::MessageType;
use raft::Role;

use crate::raftstore::common::{Cluster, REGION, slot, take};

/// Returns a cluster with `regions` regions that do not hibernate, and whose stores tick as a server does.
fn cluster(regions: u64) -> Cluster {
    let config =
        RaftStoreConfig { hibernate_ticks: 10_000, raft_log_idle_ticks: 10_000, ..Default::default() };
    let mut cluster = Cluster::with_data(3, config).0;
    for id in 2..=regions {
        cluster.split(REGION, &format!("k{id:03}"), id, true).unwrap();
        cluster.elect_in(id);
    }
    cluster.bounded_ticks = [1, 2, 3].into();
    cluster.ticks(6);
    cluster
}

/// Runs the cluster for 60 ticks, asserts that no peer campaigns, and returns the number of heartbeats.
fn heartbeats(cluster: &mut Cluster) -> usize {
    let count = Arc::new(AtomicUsize::new(0));
    let counter = count.clone();
    *cluster.network.watch.lock().unwrap() = Some(Box::new(move |sent| {
        let message = sent.message.as_ref().unwrap();
        assert!(!is_vote_msg(message), "{sent:?}");
        counter.fetch_add((message.msg_type() == MessageType::MsgHeartbeat).into(), Ordering::Relaxed);
    }));
    cluster.ticks(60);
    *cluster.network.watch.lock().unwrap() = None;
    count.load(Ordering::Relaxed)
}

#[test]
fn few_regions_receive_every_tick() {
    assert_eq!(heartbeats(&mut cluster(3)), 3 * 2 * 30);
}

#[test]
fn many_regions_send_a_third_of_the_heartbeats_and_stay_available() {
    let mut cluster = cluster(64);
    assert_eq!(heartbeats(&mut cluster), 64 * 2 * 10);

    // The leases never lapse, so no read needs the log.
    let leader = cluster.leader().unwrap();
    let last = cluster.status(leader).unwrap().raft.last;
    let region = cluster.region(REGION);
    for _ in 0..20 {
        let (read, callback) = slot();
        cluster.storage(leader).async_snapshot(&cluster.context_of(leader, &region), Box::new(callback));
        cluster.settle();
        take(&read).unwrap();
        cluster.tick();
    }
    assert_eq!(cluster.status(leader).unwrap().raft.last, last);

    // Followers that receive every tick, as those of earlier releases do, keep their leaders too.
    cluster.bounded_ticks = [leader].into();
    heartbeats(&mut cluster);

    cluster.bounded_ticks = [1, 2, 3].into();
    (cluster.partitioned, cluster.drops_silently) = ([leader].into(), true);
    let has_new_leader = |cluster: &Cluster, region_id| {
        (1..=3).any(|id| id != leader && cluster.status_of(id, region_id).unwrap().raft.role == Role::Leader)
    };
    // An election starts within 26 ticks. Some regions need another after a split vote.
    cluster.ticks(27);
    let elected = (1..=64).filter(|region_id| has_new_leader(&cluster, *region_id)).count();
    assert!(elected >= 48, "{elected}");
    cluster.until("all regions have leaders", |cluster| (1..=64).all(|id| has_new_leader(cluster, id)));
}

#[test]
fn other_timers_count_the_skipped_ticks() {
    let mut cluster = cluster(64);
    let leader = cluster.leader().unwrap();
    let threshold = cluster.config.raft_log_gc_threshold;
    for _ in 0..2 {
        let last = cluster.status(leader).unwrap().raft.last.index;
        (0..2 * threshold).for_each(|_| cluster.must_put_in(REGION, "z", "1"));
        cluster.ticks(u64::from(cluster.config.raft_log_gc_ticks) + 10);
        assert!(cluster.truncated(leader) > last);
    }
}
