//! Tests that state is durable before the messages that depend on it are sent, and how a store handles a
//! failed write or fsync.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::raftstore::common::traced::{Log, Traced};
use crate::raftstore::common::{Cluster, Network, REGION, config, take};
use kv::config::ReadMode;
use kv::engine::{Cf, Engines, WriteBatch};
use kv::raftstore::context::StoreEvent;
use kv::raftstore::meta::keys::raft_log_key;
use kv::raftstore::meta::states::load_region_state;
use kv::raftstore::system::Job;
use proto::raft_serverpb::PeerState;

/// Creates a cluster whose engines log their operations. Returns it with the log, and with a switch per store
/// that makes its fsyncs fail.
fn traced_cluster(config: kv::config::RaftStoreConfig) -> (Cluster, Log, BTreeMap<u64, Arc<AtomicBool>>) {
    let network = Arc::new(Network::default());
    let log = network.log.clone();
    let mut fail_switches = BTreeMap::new();
    let cluster = Cluster::on(3, config, network, |id| {
        let raft = Traced::new(id, ("raft write", "raft sync"), &log);
        fail_switches.insert(id, raft.fails.clone());
        Engines { raft: Arc::new(raft), kv: Arc::new(Traced::new(id, ("kv write", "kv sync"), &log)) }
    });
    (cluster, log, fail_switches)
}

#[test]
fn only_a_leader_sends_messages_before_its_fsync() {
    let (mut cluster, log, _) = traced_cluster(config(ReadMode::Log));
    let leader = cluster.elect();
    cluster.settle();
    for store in 1..=3 {
        log.take(store);
    }
    let _slots: Vec<_> = (0..5).map(|i| cluster.put(leader, &format!("k{i}"), "x")).collect();
    cluster.run_raft(leader);
    let operations = log.take(leader);
    assert_eq!(
        operations,
        ["send", "send", "raft write", "raft sync"],
        "its appends go ahead of its own write"
    );

    cluster.settle();
    for follower in (1..=3).filter(|id| *id != leader) {
        let operations = log.take(follower);
        let first_send = operations.iter().position(|operation| *operation == "send").unwrap();
        assert_eq!(operations[..first_send], ["raft write", "raft sync"], "{operations:?}");
    }
}

#[test]
fn store_sends_no_messages_after_a_failed_fsync() {
    let (mut cluster, log, fail_switches) = traced_cluster(config(ReadMode::Log));
    let leader = cluster.elect();
    cluster.must_put(leader, "a", "1");
    cluster.tick();
    fail_switches[&leader].store(true, Ordering::SeqCst);
    log.take(leader);
    let write = cluster.put(leader, "a", "2");
    cluster.run_alone(leader);
    cluster.ticks(50);
    let operations = log.take(leader);
    assert_eq!(
        operations,
        ["send", "send", "raft write"],
        "a message left a store that does not know what is on its disk"
    );
    assert!(write.lock().unwrap().as_ref().is_none_or(Result::is_err), "acknowledged, but not durable");
    let node = &cluster.nodes[&leader];
    assert!(node.store.as_ref().unwrap().is_stopped());
    let events = node.observer.events.lock().unwrap().clone();
    assert!(matches!(events.last(), Some(StoreEvent::Fatal { .. })), "{events:?}");

    // The other stores continue without the stopped leader.
    cluster.partitioned.insert(leader);
    let new_leader = cluster.elect();
    cluster.must_put(new_leader, "a", "3");
}

/// Checks that a leader which cannot read a log entry stops its store, so that another peer takes over.
/// Otherwise the follower that needs the entry would wait forever, without any error.
#[test]
fn leader_with_an_unreadable_log_stops_and_is_replaced() {
    let config = kv::config::RaftStoreConfig { entry_cache_bytes_max: 1, ..config(ReadMode::Log) };
    let mut cluster = Cluster::new(3, config);
    let leader = cluster.elect();
    let lagging = (1..=3).find(|id| *id != leader).unwrap();
    cluster.must_put(leader, "a", "1");
    cluster.partitioned.insert(lagging);
    (0..5).for_each(|i| cluster.must_put(leader, &format!("k{i}"), "x"));
    let damaged = cluster.status(leader).unwrap().raft.last.index - 2;
    let mut batch = WriteBatch::new();
    batch.put(Cf::Raft, raft_log_key(REGION, damaged), "no entry");
    cluster.nodes[&leader].engines.raft.write(batch).unwrap();

    cluster.partitioned.clear();
    cluster.until("the leader stops", |cluster| cluster.nodes[&leader].store.as_ref().unwrap().is_stopped());
    let events = cluster.nodes[&leader].observer.events.lock().unwrap().clone();
    let Some(StoreEvent::Fatal { reason }) = events.last() else { panic!("{events:?}") };
    assert!(
        reason.contains("cannot read its Raft log") && reason.contains(&format!("entry {damaged}")),
        "{reason}"
    );
    cluster.partitioned.insert(leader);
    let new_leader = cluster.elect();
    cluster.must_put(new_leader, "b", "2");
    cluster.until("the straggler is up to date", |cluster| cluster.on_disk(lagging, "b").is_some());
}

/// Partitions a follower until it needs a snapshot, lets it receive one, and returns just before the
/// snapshot's data is installed. Returns the store ids of the leader and of that follower.
fn until_installing(cluster: &mut Cluster) -> (u64, u64) {
    let leader = cluster.elect();
    let lagging = (1..=3).find(|id| *id != leader).unwrap();
    cluster.must_put(leader, "old", "1");
    cluster.partitioned.insert(lagging);
    for i in 0..60 {
        cluster.must_put(leader, &format!("k{i}"), "x");
    }
    cluster.until("the log is compacted", |cluster| cluster.truncated(leader) > 40);
    cluster.partitioned.clear();
    for _ in 0..20_000 {
        let store = cluster.nodes.get_mut(&lagging).unwrap().store.as_mut().unwrap();
        let installing = store.jobs().first() == Some(&Job::Region);
        if installing && cluster.status(lagging).unwrap().applying_snapshot {
            return (leader, lagging);
        }
        if !cluster.step() {
            cluster.tick_only();
        }
    }
    panic!("no snapshot came");
}

fn small_log_config() -> kv::config::RaftStoreConfig {
    let mut config = config(ReadMode::Log);
    config.raft_log_gc_count_limit = 40;
    config
}

#[test]
fn snapshot_installation_syncs_kvdb_before_raftdb_and_then_responds() {
    let (mut cluster, log, _) = traced_cluster(small_log_config());
    let (leader, lagging) = until_installing(&mut cluster);
    let operations = log.take(lagging);
    assert!(operations.ends_with(&["kv write", "kv sync", "raft write", "raft sync"]), "{operations:?}");
    assert_eq!(cluster.on_disk(lagging, "k59"), None, "the data is not there yet");
    let applied = cluster.status(leader).unwrap().apply_state.applied_index;
    cluster.until("the straggler is up to date", |cluster| {
        cluster.status(lagging).unwrap().apply_state.applied_index >= applied
            && cluster.on_disk(lagging, "k59").is_some()
    });
    assert!(log.take(lagging).contains(&"send"));
}

#[test]
fn a_peer_does_not_tick_while_it_installs_a_snapshot() {
    let (mut cluster, _, _) = traced_cluster(small_log_config());
    let (_, lagging) = until_installing(&mut cluster);
    let before = cluster.status(lagging).unwrap();
    cluster.partitioned.insert(lagging);
    for _ in 0..50 {
        cluster.tick_only();
        cluster.run_raft(lagging);
    }
    assert_eq!(cluster.status(lagging).unwrap(), before, "it campaigned, or did something else");
    cluster.partitioned.clear();
    cluster.until("the straggler is up to date", |cluster| cluster.on_disk(lagging, "k59").is_some());
}

#[test]
fn snapshot_installation_waits_for_pending_applies() {
    let (mut cluster, _, _) = traced_cluster(small_log_config());
    let leader = cluster.elect();
    let lagging = (1..=3).find(|id| *id != leader).unwrap();
    cluster.must_put(leader, "old", "1");
    cluster.tick();
    cluster.apply_paused.insert(lagging);
    for i in 0..5 {
        cluster.must_put(leader, &format!("late{i}"), "x");
    }
    cluster.until("the entries are handed on", |cluster| {
        cluster.status(lagging).unwrap().raft.commit == cluster.status(leader).unwrap().raft.commit
    });
    cluster.partitioned.insert(lagging);
    for i in 0..60 {
        cluster.must_put(leader, &format!("k{i}"), "x");
    }
    cluster.until("the log is compacted", |cluster| cluster.truncated(leader) > 40);
    cluster.partitioned.clear();
    cluster.until("the snapshot has come", |cluster| cluster.snapshots_delivered > 0);
    cluster.ticks(20);
    assert!(!cluster.status(lagging).unwrap().applying_snapshot);
    assert!(cluster.on_disk(lagging, "k59").is_none());

    cluster.apply_paused.clear();
    cluster.until("the straggler is up to date", |cluster| cluster.on_disk(lagging, "k59").is_some());
    assert!(cluster.on_disk(lagging, "late4").is_some());
}

#[test]
fn interrupted_snapshot_installation_finishes_first_after_a_restart() {
    let (mut cluster, _, _) = traced_cluster(small_log_config());
    let (leader, lagging) = until_installing(&mut cluster);
    cluster.stop(lagging);
    let state = |cluster: &Cluster| {
        load_region_state(&*cluster.nodes[&lagging].engines.kv, 1).unwrap().unwrap().state()
    };
    assert_eq!(state(&cluster), PeerState::Applying);
    cluster.start(lagging);
    let jobs = cluster.nodes.get_mut(&lagging).unwrap().store.as_mut().unwrap().jobs();
    assert!(jobs.contains(&Job::Region), "{jobs:?}");
    cluster.run_alone(lagging);
    assert_eq!(state(&cluster), PeerState::Normal);
    assert!(cluster.nodes[&lagging].engines.kv.get(Cf::Default, b"k40").unwrap().is_some());

    cluster.must_put(leader, "more", "y");
    cluster.until("the straggler follows", |cluster| cluster.on_disk(lagging, "more").is_some());
}

#[test]
fn leader_crash_loses_no_acknowledged_write() {
    let (mut cluster, _, _) = traced_cluster(config(ReadMode::Log));
    for round in 0..10 {
        let leader = cluster.elect();
        let slots: Vec<_> = (0..10).map(|i| (i, cluster.put(leader, &format!("{round}-{i}"), "x"))).collect();
        for _ in 0..=round {
            cluster.step();
        }
        cluster.stop(leader);
        let acknowledged: Vec<i32> = slots
            .iter()
            .filter(|(_, slot)| slot.lock().unwrap().as_ref().is_some_and(Result::is_ok))
            .map(|(i, _)| *i)
            .collect();
        let other = (1..=3).find(|id| *id != leader).unwrap();
        cluster.until("another leader", |cluster| {
            cluster.leader().is_some_and(|new_leader| new_leader != leader)
        });
        let new_leader = cluster.leader().unwrap();
        cluster.must_put(new_leader, "done", "x");
        for i in acknowledged {
            assert!(cluster.must_get(new_leader, &format!("{round}-{i}")).is_some(), "{round}-{i}");
        }
        cluster.start(leader);
        cluster.until("it has caught up", |cluster| {
            let applied = |id| cluster.status(id).map_or(0, |peer| peer.apply_state.applied_index);
            applied(leader) == applied(new_leader) && applied(other) == applied(new_leader)
        });
        for (_, slot) in slots {
            assert!(slot.lock().unwrap().is_some());
        }
    }
    let slot = cluster.put(cluster.leader().unwrap(), "end", "x");
    cluster.settle();
    take(&slot).unwrap();
}
