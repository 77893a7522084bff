//! Tests that a region without writes does not keep a large log.

use kv::config::{RaftStoreConfig, ReadMode};

use crate::raftstore::common::{Cluster, config};

const IDLE_TICKS: u32 = 20;

fn start(hibernate_ticks: u32) -> (Cluster, u64) {
    let config =
        RaftStoreConfig { raft_log_idle_ticks: IDLE_TICKS, hibernate_ticks, ..config(ReadMode::Index) };
    let mut cluster = Cluster::new(3, config);
    let leader = cluster.elect();
    (cluster, leader)
}

/// Runs `ticks` ticks, and returns the truncated and the last index of the log on store `id`.
fn log_after(cluster: &mut Cluster, ticks: u32, id: u64) -> (u64, u64) {
    cluster.ticks(ticks.into());
    let status = cluster.status(id).unwrap();
    (status.apply_state.truncated_state.unwrap().index, status.raft.last.index)
}

#[test]
fn an_idle_region_compacts_its_whole_log_once_unless_it_is_tiny() {
    for hibernate_ticks in [0, 5] {
        let (mut cluster, leader) = start(hibernate_ticks);
        cluster.must_put(leader, "a", "small");
        let (truncated, _) = log_after(&mut cluster, 0, leader);
        assert_eq!(log_after(&mut cluster, 3 * IDLE_TICKS, leader).0, truncated);
        cluster.must_put(leader, "b", &"x".repeat(100_000));
        let (kept, written) = log_after(&mut cluster, IDLE_TICKS / 2, leader);
        assert_eq!(kept, truncated, "the region is not idle yet");
        for id in 1..=3 {
            assert_eq!(log_after(&mut cluster, 3 * IDLE_TICKS, id), (written, written + 1));
        }
    }
}

#[test]
fn a_follower_that_is_down_delays_the_compaction_and_then_needs_a_snapshot() {
    let (mut cluster, leader) = start(0);
    let down = leader % 3 + 1;
    cluster.stop(down);
    cluster.must_put(leader, "a", &"x".repeat(2 << 20));
    let (truncated, written) = log_after(&mut cluster, 0, leader);
    assert_eq!(log_after(&mut cluster, 10 * IDLE_TICKS, leader).0, truncated);
    assert_eq!(log_after(&mut cluster, 4 * IDLE_TICKS, leader).0, written);
    cluster.start(down);
    cluster.until("it has caught up", |cluster| cluster.on_disk(down, "a").is_some());
}
