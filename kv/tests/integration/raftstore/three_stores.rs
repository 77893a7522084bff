//! Tests that three stores serve reads and writes, survive restarts and partitions, and bring lagging
//! followers up to date.

use crate::raftstore::common::{Cluster, config, delete, take};
use kv::config::ReadMode;
use kv::storage::Error;

fn value(text: &str) -> Option<bytes::Bytes> {
    Some(bytes::Bytes::copy_from_slice(text.as_bytes()))
}

#[test]
fn three_stores_elect_a_leader_and_serve() {
    for mode in [ReadMode::Log, ReadMode::Index, ReadMode::Lease] {
        let (mut cluster, leader) = Cluster::with_data(3, config(mode));
        cluster.must_put(leader, "b", "2");
        assert_eq!(cluster.must_get(leader, "a"), value("1"), "{mode:?}");
        let slot = cluster.write(leader, vec![delete("a")]);
        cluster.settle();
        take(&slot).unwrap();
        assert_eq!(cluster.must_get(leader, "a"), None);
        assert_eq!(cluster.must_get(leader, "b"), value("2"));
        cluster.ticks(5);
        for id in 1..=3 {
            assert_eq!(cluster.on_disk(id, "b"), value("2"), "store {id}");
            assert_eq!(cluster.on_disk(id, "a"), None, "store {id}");
        }
    }
}

#[test]
fn a_lone_store_leads_at_once() {
    let mut cluster = Cluster::new(1, config(ReadMode::Index));
    cluster.settle();
    assert_eq!(cluster.leader(), Some(1));
    cluster.must_put(1, "a", "1");
    assert_eq!(cluster.must_get(1, "a"), value("1"));
}

#[test]
fn backlog_larger_than_one_ready_is_applied_without_a_tick() {
    let mut cluster = Cluster::new(1, config(ReadMode::Log));
    cluster.settle();
    let big = "x".repeat(7 << 20);
    let slots: Vec<_> = (0..4).map(|i| cluster.put(1, &format!("k{i}"), &big)).collect();
    cluster.settle();
    slots.iter().for_each(|slot| take(slot).unwrap());
}

#[test]
fn apply_result_wakes_the_peer_only_if_a_read_is_waiting() {
    let mut cluster = Cluster::new(1, config(ReadMode::Index));
    cluster.settle();
    let applied = |cluster: &Cluster| cluster.status(1).unwrap().apply_state.applied_index;
    let before = applied(&cluster);
    let slot = cluster.put(1, "a", "1");
    cluster.settle();
    take(&slot).unwrap();
    assert_eq!(applied(&cluster), before, "nobody has woken it up");
    // The write is committed, so the read waits until it is applied. Only a report from the apply FSM can
    // unblock the read.
    let written = cluster.put(1, "a", "2");
    let read = cluster.read(1);
    cluster.settle();
    take(&written).unwrap();
    assert_eq!(take(&read).unwrap().get_cf(kv::engine::Cf::Default, b"a").unwrap(), value("2"));
    let slot = cluster.put(1, "a", "3");
    cluster.settle();
    take(&slot).unwrap();
    cluster.tick();
    assert_eq!(applied(&cluster), before + 3, "it has read what lay there");
}

#[test]
fn follower_rejects_a_write_with_a_leader_hint() {
    let mut cluster = Cluster::new(3, config(ReadMode::Log));
    let leader = cluster.elect();
    cluster.tick();
    let follower = (1..=3).find(|id| *id != leader).unwrap();
    let slot = cluster.put(follower, "a", "1");
    cluster.settle();
    let Err(Error::Region(error)) = take(&slot) else { panic!("a follower took a write") };
    assert_eq!(error.not_leader.unwrap().leader.unwrap().store_id, leader);
}

#[test]
fn all_stores_restart_and_nothing_acknowledged_is_lost() {
    let mut cluster = Cluster::new(3, config(ReadMode::Log));
    for round in 0..3 {
        let leader = cluster.elect();
        for i in 0..20 {
            cluster.must_put(leader, &format!("{round}-{i}"), "x");
        }
        for id in 1..=3 {
            cluster.stop(id);
        }
        for id in 1..=3 {
            cluster.start(id);
        }
    }
    let leader = cluster.elect();
    for round in 0..3 {
        for i in 0..20 {
            assert_eq!(cluster.must_get(leader, &format!("{round}-{i}")), value("x"));
        }
    }
}

#[test]
fn deposed_leader_fails_reads_and_writes_as_stale() {
    let (mut cluster, old) = Cluster::with_data(3, config(ReadMode::Log));
    cluster.partitioned.insert(old);
    let write = cluster.put(old, "a", "old");
    let read = cluster.read(old);
    let new = cluster.elect();
    assert_ne!(old, new);
    cluster.must_put(new, "a", "2");
    assert!(read.lock().unwrap().is_none() && write.lock().unwrap().is_none());

    cluster.partitioned.clear();
    cluster.until("both are answered", |_| read.lock().unwrap().is_some() && write.lock().unwrap().is_some());
    for error in [take(&write).err(), take(&read).err()] {
        let Some(Error::Region(error)) = error else { panic!("{error:?}") };
        assert!(error.stale_command.is_some(), "{error:?}");
    }
    assert_eq!(cluster.must_get(new, "a"), value("2"));
}

/// Checks that a pending write ends with an undetermined outcome once its region has had no leader for a long
/// time. The write's latches and memory must be released, because other regions need them.
#[test]
fn write_ends_as_undetermined_after_a_long_time_without_a_leader() {
    let (mut cluster, leader) = Cluster::with_data(3, config(ReadMode::Index));
    cluster.partitioned = (1..4).collect();
    let (written, read) = (cluster.put(leader, "a", "2"), cluster.read(leader));
    cluster.until("the write is answered", |_| written.lock().unwrap().is_some());
    assert!(matches!(take(&written), Err(kv::storage::Error::Undetermined(_))));
    assert!(take(&read).is_err());
    cluster.partitioned.clear();
    let leader = cluster.elect();
    let value = cluster.must_get(leader, "a");
    assert!(value == self::value("1") || value == self::value("2"), "{value:?}");
}

/// Disconnects a follower, and writes until the leader has compacted the log entries that this follower
/// needs. Returns the store ids of the leader and of the follower.
fn straggler(cluster: &mut Cluster) -> (u64, u64) {
    let leader = cluster.elect();
    let lagging = (1..=3).find(|id| *id != leader).unwrap();
    cluster.must_put(leader, "old", "1");
    cluster.partitioned.insert(lagging);
    for i in 0..60 {
        cluster.must_put(leader, &format!("k{i}"), "x");
    }
    let slot = cluster.write(leader, vec![delete("old")]);
    cluster.settle();
    cluster.until("the log is compacted", |cluster| cluster.truncated(leader) > 40);
    take(&slot).unwrap();
    (leader, lagging)
}

#[test]
fn a_straggler_gets_a_snapshot_and_then_the_log() {
    let mut config = config(ReadMode::Log);
    config.raft_log_gc_count_limit = 40;
    let mut cluster = Cluster::new(3, config);
    let (leader, lagging) = straggler(&mut cluster);
    cluster.partitioned.clear();
    cluster.until("the straggler is up to date", |cluster| is_up_to_date(cluster, lagging, leader));
    assert!(cluster.snapshots_delivered > 0);
    assert_eq!(cluster.on_disk(lagging, "k59"), value("x"));
    assert_eq!(cluster.on_disk(lagging, "old"), None, "what the snapshot does not hold is gone");

    // The follower takes part in Raft again, even after a restart, and can become the leader.
    for id in 1..=3 {
        cluster.stop(id);
    }
    for id in [leader, lagging] {
        cluster.start(id);
    }
    let new = cluster.elect();
    cluster.must_put(new, "more", "y");
    assert_eq!(cluster.must_get(new, "k7"), value("x"));
}

/// Writes far more entries than the log limit, and lets the leader run many log compaction checks.
fn write_many_entries(cluster: &mut Cluster, leader: u64) {
    for i in 0..120 {
        cluster.must_put(leader, &format!("m{i}"), "some ten bytes or more");
        cluster.tick();
    }
}

/// Runs the cluster until a snapshot is delivered to store `id`, and then pauses that store.
fn pause_on_delivery(cluster: &mut Cluster, id: u64) {
    for _ in 0..1000 {
        cluster.tick_only();
        while cluster.step() {
            if cluster.snapshots_delivered > 0 {
                cluster.paused.insert(id);
                return;
            }
        }
    }
    panic!("no snapshot comes");
}

fn is_up_to_date(cluster: &Cluster, id: u64, leader: u64) -> bool {
    let applied = |id| cluster.status(id).unwrap().apply_state.applied_index;
    applied(id) == applied(leader)
}

#[test]
fn entries_after_a_snapshot_are_kept_until_it_is_installed() {
    let mut config = config(ReadMode::Log);
    config.raft_log_gc_count_limit = 40;
    let mut cluster = Cluster::new(3, config);
    let (leader, lagging) = straggler(&mut cluster);
    // Delay first the generation of the snapshot, and then its installation.
    cluster.makes_no_snapshots.insert(leader);
    cluster.partitioned.clear();
    cluster.ticks(20);
    let applied_at_request = cluster.status(leader).unwrap().apply_state.applied_index;
    write_many_entries(&mut cluster, leader);
    assert_eq!(cluster.snapshots_delivered, 0);
    assert!(
        cluster.truncated(leader) <= applied_at_request,
        "the log has moved past the snapshot that is being made"
    );
    cluster.makes_no_snapshots.clear();
    pause_on_delivery(&mut cluster, lagging);
    write_many_entries(&mut cluster, leader);
    cluster.paused.clear();
    cluster.until("the straggler is up to date", |cluster| is_up_to_date(cluster, lagging, leader));
    assert_eq!(cluster.snapshots_delivered, 1, "the log has moved on meanwhile");
    cluster.until("the log is short again", |cluster| {
        cluster.truncated(leader) + 60 > cluster.status(leader).unwrap().apply_state.applied_index
    });
}

#[test]
fn stalled_snapshot_receiver_does_not_block_log_compaction_forever() {
    let mut config = config(ReadMode::Log);
    config.raft_log_gc_count_limit = 40;
    (config.raft_log_gc_bytes_limit, config.raft_log_bytes_max) = (4_000, 8_000);
    let mut cluster = Cluster::new(3, config);
    let (leader, lagging) = straggler(&mut cluster);
    cluster.partitioned.clear();
    pause_on_delivery(&mut cluster, lagging);
    let before = cluster.truncated(leader);
    for _ in 0..5 {
        write_many_entries(&mut cluster, leader);
    }
    assert!(cluster.truncated(leader) > before + 300, "the log is kept");
}

#[test]
fn log_size_limit_triggers_compaction_after_a_restart() {
    let mut config = config(ReadMode::Log);
    config.raft_log_gc_ticks = 1;
    let mut cluster = Cluster::new(3, config);
    let leader = cluster.elect();
    let isolated = (1..=3).find(|id| *id != leader).unwrap();
    cluster.partitioned.insert(isolated);
    for i in 0..60 {
        cluster.must_put(leader, &format!("k{i}"), "some ten bytes or more");
    }
    let before = cluster.truncated(leader);
    for id in 1..=3 {
        cluster.stop(id);
    }
    cluster.config.raft_log_gc_bytes_limit = 1_000;
    for id in 1..=3 {
        cluster.start(id);
    }
    let leader = cluster.elect();
    cluster.until("the log is cut", |cluster| cluster.truncated(leader) > before + 20);
}

#[test]
fn log_compaction_proposals_do_not_pile_up() {
    let mut config = config(ReadMode::Log);
    (config.raft_log_gc_ticks, config.raft_log_gc_threshold) = (1, 3);
    let mut cluster = Cluster::new(3, config);
    let leader = cluster.elect();
    // Entries are replicated but not applied, during many log compaction checks.
    cluster.apply_paused.extend(1..=3);
    let slots: Vec<_> = (0..20).map(|i| cluster.put(leader, &format!("k{i}"), "x")).collect();
    cluster.tick();
    cluster.apply_paused.clear();
    cluster.step();
    cluster.apply_paused.extend(1..=3);
    let before = cluster.status(leader).unwrap().raft.last.index;
    cluster.ticks(30);
    cluster.apply_paused.clear();
    cluster.ticks(30);
    slots.iter().for_each(|slot| take(slot).unwrap());
    let status = cluster.status(leader).unwrap();
    assert!(status.apply_state.truncated_state.unwrap().index > 15);
    assert!(status.raft.last.index <= before + 10, "{} entries more", status.raft.last.index - before);
}

#[test]
fn a_follower_that_was_cut_off_does_not_depose_the_leader() {
    let (mut cluster, leader) = Cluster::with_data(3, config(ReadMode::Index));
    cluster.tick();
    let term = cluster.status(leader).unwrap().raft.term;
    let isolated = (1..=3).find(|id| *id != leader).unwrap();
    cluster.partitioned.insert(isolated);
    // Run long enough for many elections.
    cluster.ticks(200);
    cluster.must_put(leader, "b", "2");
    cluster.partitioned.clear();
    cluster.ticks(100);
    for id in 1..=3 {
        let raft = cluster.status(id).unwrap().raft;
        assert_eq!((raft.term, raft.leader_id), (term, leader * 10), "store {id}");
        assert_eq!(cluster.on_disk(id, "b"), value("2"), "store {id}");
    }
}
