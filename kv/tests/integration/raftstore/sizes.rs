//! Tests that a leader reports the correct size of its region, even if the region receives no further writes.

use std::sync::Arc;

use kv::config::{RaftStoreConfig, ReadMode};
use kv::engine::Cf;
use kv::raftstore::command::AdminCommand;
use kv::service::KvService;
use kv::storage::Modify;
use proto::kvrpcpb::RawDeleteRangeRequest;

use crate::raftstore::common::{Cluster, RecordingScheduler, config, delete, slot};

const KEYS: u64 = 40;
const VALUE_BYTES: u64 = 50_000;

/// Returns three configurations: the default one, one without automatic splits, and one in which a region
/// hibernates before its size is first measured.
fn configs() -> [RaftStoreConfig; 3] {
    let usual = config(ReadMode::Index);
    [
        RaftStoreConfig { region_bytes_max: 0, ..usual.clone() },
        RaftStoreConfig { hibernate_ticks: 5, ..usual.clone() },
        usual,
    ]
}

/// Writes about 2 MB, and waits until the leader includes them in the region's reported size. Returns the
/// cluster and the leader's store.
fn cluster_with_data(config: RaftStoreConfig) -> (Cluster, u64) {
    let mut cluster = Cluster::new(3, config);
    cluster.placement = Arc::new(RecordingScheduler::default());
    (1..=3).for_each(|id| cluster.restart(id));
    let leader = cluster.elect();
    let value = "v".repeat(VALUE_BYTES as usize);
    (0..KEYS).for_each(|n| cluster.must_put(leader, &format!("k{n}"), &value));
    cluster.until("the size is reported", |cluster| size(cluster, leader) >= KEYS * VALUE_BYTES);
    (cluster, leader)
}

fn size(cluster: &Cluster, store_id: u64) -> u64 {
    cluster.status(store_id).unwrap().approximate_bytes
}

#[test]
fn the_size_of_an_idle_region_falls_after_deletions() {
    let range = Modify::DeleteRange { cf: Cf::Default, start: "k".into(), end: "l".into() };
    let one_by_one: Vec<Modify> = (0..KEYS).map(|n| delete(&format!("k{n}"))).collect();
    for config in configs() {
        for deletions in [vec![range.clone()], one_by_one.clone()] {
            let (mut cluster, leader) = cluster_with_data(config.clone());
            cluster.write(leader, deletions);
            cluster.until("the region is reported as empty", |cluster| size(cluster, leader) == 1);
        }
    }
}

/// Deletes `start..end` through the store's service, which deletes the keys that a scan finds.
fn delete_range(cluster: &mut Cluster, leader: u64, start: &str, end: &str) {
    let request = RawDeleteRangeRequest {
        context: Some(cluster.context(leader)),
        start_key: start.to_owned().into(),
        end_key: end.to_owned().into(),
        ..RawDeleteRangeRequest::default()
    };
    let (response, callback) = slot();
    KvService::new(Arc::new(cluster.storage(leader))).raw_delete_range(request, Box::new(callback));
    assert_eq!(cluster.wait_for("the range is deleted", &response).unwrap(), Default::default());
}

#[test]
fn region_size_reflects_small_deletions() {
    for config in configs() {
        let (mut cluster, leader) = cluster_with_data(config);
        for (start, end, remaining_keys) in [("k1", "k2", 29), ("k5", "k6", 28), ("k2", "k4", 6)] {
            delete_range(&mut cluster, leader, start, end);
            cluster.until("the size falls", |cluster| size(cluster, leader) / VALUE_BYTES == remaining_keys);
        }
        cluster.write(leader, vec![delete("k0")]);
        cluster.until("a small region's size falls", |cluster| size(cluster, leader) / VALUE_BYTES == 5);
    }
}

#[test]
fn a_region_is_not_scanned_until_its_range_deletions_have_ended() {
    let (mut cluster, leader) =
        cluster_with_data(RaftStoreConfig { split_check_ticks: 4, ..config(ReadMode::Index) });
    for n in 10..22 {
        delete_range(&mut cluster, leader, &format!("k{n}"), &format!("k{n}!"));
        cluster.tick();
        assert_eq!(size(&cluster, leader) / VALUE_BYTES, KEYS, "after the deletion of k{n}");
    }
    cluster.until("the size falls", |cluster| size(cluster, leader) / VALUE_BYTES == KEYS - 12);
}

#[test]
fn returning_leader_reports_the_size_after_deletions_under_another_leader() {
    let (mut cluster, first) = cluster_with_data(config(ReadMode::Index));
    let second = first % 3 + 1;
    let transfer = |cluster: &mut Cluster, store_id: u64| {
        let status = cluster.status(store_id).unwrap();
        cluster.admin(status.region.id, AdminCommand::TransferLeader { to: status.peer }).unwrap();
        cluster.until("the leader changes", |cluster| cluster.leader() == Some(store_id));
    };
    transfer(&mut cluster, second);
    delete_range(&mut cluster, second, "k", "l");
    transfer(&mut cluster, first);
    cluster.until("the region is reported as empty", |cluster| size(cluster, first) == 1);
}

#[test]
fn a_new_leader_measures_an_idle_region() {
    for config in configs() {
        let (mut cluster, leader) = cluster_with_data(config);
        (1..=3).for_each(|id| cluster.stop(id));
        (1..=3).filter(|id| *id != leader).for_each(|id| cluster.start(id));
        let next = cluster.elect();
        cluster.until("the size is reported", |cluster| size(cluster, next) >= KEYS * VALUE_BYTES);
    }
}
