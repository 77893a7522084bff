//! Tests snapshots from generation to installation on real stores, with a fault at each step.

use std::collections::BTreeMap;
use std::ops::Bound;

use crate::raftstore::common::{Cluster, config, delete, take};
use bytes::Bytes;
use kv::config::{RaftStoreConfig, ReadMode};
use kv::engine::Cf;
use kv::raftstore::context::StoreEvent;
use kv::raftstore::meta::states;
use kv::raftstore::system::Job;
use kv::snap::SnapFiles;
use proto::raft_serverpb::PeerState;

/// Returns a configuration that compacts the log early, even if a follower still needs the entries.
fn small_log_config() -> RaftStoreConfig {
    RaftStoreConfig { raft_log_gc_count_limit: 40, ..config(ReadMode::Log) }
}

/// Creates a cluster in which `lagging` stores are partitioned and need a snapshot. Returns the cluster, the
/// leader and those stores.
fn with_stragglers(stores: u64, lagging: usize, config: RaftStoreConfig) -> (Cluster, u64, Vec<u64>) {
    let mut cluster = Cluster::new(stores, config);
    let leader = cluster.elect();
    let lagging: Vec<u64> = (1..=stores).filter(|id| *id != leader).take(lagging).collect();
    cluster.must_put(leader, "old", "1");
    cluster.partitioned.extend(&lagging);
    for i in 0..60 {
        cluster.must_put(leader, &format!("k{i}"), "x");
    }
    let slot = cluster.write(leader, vec![delete("old")]);
    cluster.until("the log is compacted, and the delete answered", |cluster| {
        cluster.truncated(leader) > 40 && slot.lock().unwrap().is_some()
    });
    take(&slot).unwrap();
    (cluster, leader, lagging)
}

fn applied(cluster: &Cluster, id: u64) -> u64 {
    cluster.status(id).map_or(0, |peer| peer.apply_state.applied_index)
}

fn data(cluster: &Cluster, id: u64) -> BTreeMap<Bytes, Bytes> {
    let engine = &cluster.nodes[&id].engines.kv;
    engine.range(Cf::Default, Bound::Unbounded, Bound::Unbounded).unwrap().map(Result::unwrap).collect()
}

/// Runs the cluster until all stores have the same applied index, and checks that their data is equal and no
/// snapshot file is in use.
fn converge(cluster: &mut Cluster) {
    cluster.until("all stores have applied the same", |cluster| {
        let ids: Vec<u64> = cluster.nodes.keys().copied().collect();
        let first = applied(cluster, ids[0]);
        first > 60 && ids.iter().all(|id| applied(cluster, *id) == first)
    });
    let ids: Vec<u64> = cluster.nodes.keys().copied().collect();
    for id in &ids {
        assert_eq!(data(cluster, *id), data(cluster, ids[0]), "store {id}");
        let state =
            states::load_region_state(&*cluster.nodes[id].engines.kv, crate::raftstore::common::REGION)
                .unwrap();
        assert_eq!(state.unwrap().state(), PeerState::Normal, "store {id}");
        let store = cluster.nodes[id].store.as_ref().unwrap();
        assert!(!store.is_stopped(), "store {id}");
        let stats = store.snap_manager().stats();
        assert_eq!((stats.sending, stats.receiving), (0, 0), "store {id}");
    }
    let names = |id| cluster.nodes[id].files.list().unwrap().into_iter().map(|(name, _)| name);
    let received = ids.iter().flat_map(names).filter(|name| name.starts_with("rev_"));
    assert_eq!(received.collect::<Vec<_>>(), Vec::<String>::new(), "installed or refused, the file is gone");
}

fn events(cluster: &Cluster, id: u64) -> Vec<StoreEvent> {
    cluster.nodes[&id].observer.events.lock().unwrap().clone()
}

#[test]
fn snapshot_corrupted_in_transit_is_sent_again() {
    let (mut cluster, _, lagging) = with_stragglers(3, 1, small_log_config());
    cluster.snapshots_to_corrupt = 3;
    cluster.partitioned.clear();
    converge(&mut cluster);
    assert_eq!(cluster.snapshots_to_corrupt, 0);
    let installed = |event: &&StoreEvent| matches!(event, StoreEvent::SnapshotInstalled { .. });
    assert_eq!(events(&cluster, lagging[0]).iter().filter(installed).count(), 1);
}

#[test]
fn two_lagging_followers_catch_up_under_a_snapshot_send_limit() {
    for sending in [1, 16] {
        let config = RaftStoreConfig { snap_sending_max: sending, ..small_log_config() };
        let (mut cluster, _, lagging) = with_stragglers(5, 2, config);
        cluster.partitioned.clear();
        converge(&mut cluster);
        for id in lagging {
            assert!(has_installed(&cluster, id), "store {id}");
        }
    }
}

fn jobs(cluster: &mut Cluster, id: u64) -> Vec<Job> {
    cluster.nodes.get_mut(&id).unwrap().store.as_mut().unwrap().jobs()
}

fn has_installed(cluster: &Cluster, id: u64) -> bool {
    events(cluster, id).iter().any(|event| matches!(event, StoreEvent::SnapshotInstalled { .. }))
}

/// Runs and ticks the cluster until store `id` has run `steps` jobs. A job is one poll of the store's FSMs,
/// or one run of a background worker.
fn run_steps(cluster: &mut Cluster, id: u64, steps: usize) {
    let mut taken = 0;
    while taken < steps {
        cluster.tick_only();
        while taken < steps {
            taken += usize::from(!jobs(cluster, id).is_empty());
            if !cluster.step() {
                break;
            }
        }
    }
}

/// Checks that a follower which needs a snapshot catches up even if it crashes at any step. It is killed
/// after each possible number of steps, counted from the end of its partition.
#[test]
fn follower_catches_up_after_a_crash_at_any_snapshot_step() {
    let mut finished = 0;
    for steps in 0..500 {
        let (mut cluster, _, lagging) = with_stragglers(3, 1, small_log_config());
        cluster.partitioned.clear();
        run_steps(&mut cluster, lagging[0], steps);
        finished += usize::from(has_installed(&cluster, lagging[0]));
        cluster.restart(lagging[0]);
        converge(&mut cluster);
        if finished == 3 {
            assert!(steps > 5, "{steps}");
            return;
        }
    }
    panic!("the installation never came to its end");
}

/// Checks that a follower catches up even if the leader crashes just before or just after it generates the
/// snapshot.
#[test]
fn follower_catches_up_after_a_leader_crash_around_snapshot_generation() {
    for generated in [false, true] {
        let (mut cluster, leader, _) = with_stragglers(3, 1, small_log_config());
        cluster.partitioned.clear();
        let has_generated = |cluster: &Cluster| {
            events(cluster, leader).iter().any(|event| matches!(event, StoreEvent::SnapshotGenerated { .. }))
        };
        while !(has_generated(&cluster) || (!generated && jobs(&mut cluster, leader) == [Job::Snapshot])) {
            if !cluster.step() {
                cluster.tick_only();
            }
        }
        assert_eq!(has_generated(&cluster), generated);
        cluster.restart(leader);
        assert_eq!(
            cluster.nodes[&leader].files.list().unwrap(),
            [],
            "a start knows of nobody who waits for it"
        );
        cluster.elect();
        converge(&mut cluster);
    }
}

#[test]
fn unused_snapshot_file_is_deleted_after_keep_ms() {
    let config = RaftStoreConfig { snap_gc_ticks: 5, snap_keep_ms: 1000, ..small_log_config() };
    let (mut cluster, leader, _) = with_stragglers(3, 1, config);
    cluster.partitioned.clear();
    converge(&mut cluster);
    assert_eq!(cluster.nodes[&leader].files.list().unwrap().len(), 1);
    cluster.until("it is stale", |cluster| cluster.nodes[&leader].files.list().unwrap().is_empty());
}

#[test]
fn snapshot_file_is_deleted_when_the_log_is_compacted_past_it() {
    let (mut cluster, leader, _) = with_stragglers(3, 1, small_log_config());
    cluster.partitioned.clear();
    converge(&mut cluster);
    for i in 0..30 {
        cluster.must_put(leader, &format!("more{i}"), "x");
    }
    cluster.until("nobody could go on from it", |cluster| {
        cluster.nodes[&leader].files.list().unwrap().is_empty()
    });
}
