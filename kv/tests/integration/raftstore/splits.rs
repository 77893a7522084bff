//! Tests region splits on stores that are up to date, on stores that lag, and on stores that join later.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use kv::config::{RaftStoreConfig, ReadMode};
use kv::engine::Cf;
use kv::raftstore::command::{AdminCommand, Cut, Split};
use kv::raftstore::context::{Placement, StoreEvent};
use kv::storage::Storage;
use proto::eraftpb::ConfChangeType::{AddNode, RemoveNode};
use proto::metapb::{Peer, Region};
use proto::raft_serverpb::PeerState;

use crate::raftstore::common::{self, Cluster, REGION, config, put, slot, take};

fn cluster() -> Cluster {
    let mut cluster = Cluster::new(3, config(ReadMode::Index));
    let leader = cluster.elect();
    for key in ["a", "h", "p"] {
        cluster.must_put(leader, key, key);
    }
    cluster
}

fn range(region: &Region) -> String {
    [&region.start_key, &region.end_key].map(|key| String::from_utf8(key.to_vec()).unwrap()).join("-")
}

#[test]
fn both_halves_of_a_split_keep_their_data_and_accept_writes() {
    for right_derive in [false, true] {
        let mut cluster = cluster();
        let response = cluster.split(REGION, "m", 2, right_derive).unwrap();
        assert_eq!(response.splits.unwrap().regions.len(), 2);
        let (old, new) = (cluster.region(REGION), cluster.region(2));
        let ranges = if right_derive { ["m-", "-m"] } else { ["-m", "m-"] };
        assert_eq!([range(&old), range(&new)], ranges);
        assert_eq!(old.region_epoch, new.region_epoch);
        assert_eq!(old.region_epoch.unwrap().version, 2);
        let (left, right) = if right_derive { (2, REGION) } else { (REGION, 2) };
        cluster.must_put_in(left, "b", "2");
        cluster.must_put_in(right, "q", "2");
        cluster.until("all stores hold all of it", |cluster| {
            (1..4).all(|id| ["a", "b", "h", "p", "q"].iter().all(|key| cluster.on_disk(id, key).is_some()))
        });
        for id in 1..4 {
            cluster.restart(id);
        }
        cluster.must_put_in(left, "b", "3");
        cluster.must_put_in(right, "q", "3");
    }
}

#[test]
fn new_region_elects_its_leader_at_once_on_the_parent_leaders_store() {
    let mut cluster = cluster();
    let leader = cluster.elect();
    cluster.split(REGION, "m", 2, false).unwrap();
    // The followers apply the split when the next heartbeat commits it, long before an election timeout.
    cluster.ticks(3);
    assert_eq!(cluster.leader_of(2), Some(leader));
}

#[test]
fn batch_split_creates_more_than_two_regions() {
    let mut cluster = cluster();
    let cut = |key: &'static str, id: u64| Cut {
        key: key.into(),
        region_id: id,
        peer_ids: vec![id * 10 + 1, id * 10 + 2, id * 10 + 3],
    };
    let split = Split { cuts: vec![cut("d", 2), cut("m", 3)], right_derive: true };
    cluster.admin(REGION, AdminCommand::Split(split)).unwrap();
    let ranges = [2, 3, REGION].map(|id| range(&cluster.region(id)));
    assert_eq!(ranges, ["-d", "d-m", "m-"]);
    assert_eq!(cluster.region(3).region_epoch.unwrap().version, 3);
}

#[test]
fn request_with_a_pre_split_epoch_returns_both_regions() {
    let mut cluster = cluster();
    let old = cluster.region(REGION);
    cluster.split(REGION, "m", 2, false).unwrap();
    let leader = cluster.elect_in(REGION);
    let stale_request = cluster.admin_at(leader, &old, AdminCommand::TransferLeader { to: old.peers[0] });
    cluster.settle();
    let current_regions = take(&stale_request).unwrap_err().epoch_not_match.unwrap().current_regions;
    assert_eq!(current_regions.iter().map(|region| region.id).collect::<Vec<u64>>(), [REGION, 2]);
}

#[test]
fn split_key_at_the_boundary_or_outside_the_region_is_rejected() {
    let mut cluster = cluster();
    cluster.split(REGION, "m", 2, false).unwrap();
    for (region, key) in [(REGION, "m"), (REGION, "z"), (2, "m"), (2, "a")] {
        let error = cluster.split(region, key, 3, false).unwrap_err();
        assert!(error.key_not_in_region.is_some(), "{region} at {key}: {error:?}");
    }
    assert_eq!(cluster.region(REGION).region_epoch.unwrap().version, 2);
}

/// A scheduler that was restored from an old copy can allocate an id again. A store that applied such a split
/// would assume that the new region exists already, and would delete the data in its range.
#[test]
fn a_split_that_reuses_the_id_of_another_region_stops_the_store_and_deletes_nothing() {
    let mut cluster = cluster();
    cluster.split(REGION, "m", 2, false).unwrap();
    let (leader, region) = (cluster.elect_in(REGION), cluster.region(REGION));
    let cut = Cut { key: "d".into(), region_id: 2, peer_ids: vec![31, 32, 33] };
    let split = Split { cuts: vec![cut], right_derive: false };
    let _response = cluster.admin_at(leader, &region, AdminCommand::Split(split));
    cluster.ticks(40);
    for id in 1..4 {
        assert!(cluster.on_disk(id, "h").is_some(), "store {id} has deleted the range of the new region");
        assert_eq!(range(&cluster.state_on_disk(id, REGION).unwrap().1), "-m");
    }
    let names_the_cause =
        |event: &StoreEvent| matches!(event, StoreEvent::Fatal { reason } if reason.contains("id twice"));
    assert!(cluster.has_event(leader, names_the_cause));
}

#[test]
fn lagging_store_creates_the_split_peer_without_a_snapshot() {
    let mut cluster = cluster();
    let leader = cluster.elect();
    let lagging = (1..4).find(|id| *id != leader).unwrap();
    cluster.apply_paused = [lagging].into();
    cluster.split(REGION, "m", 2, false).unwrap();
    cluster.must_put_in(2, "q", "2");
    assert!(cluster.status_of(lagging, 2).is_none());
    cluster.apply_paused.clear();
    cluster.until("it has both", |cluster| cluster.on_disk(lagging, "q").is_some());
    assert!(!cluster.has_event(lagging, |event| matches!(event, StoreEvent::SnapshotInstalled { .. })));
}

/// Checks that a split reuses a peer of the new region that already exists on the store:
///
/// 1. The store receives the parent region in a snapshot from before the split.
/// 2. A Raft message for the new region arrives, so the store creates an uninitialized peer for it.
/// 3. The store applies the split, which must initialize that same peer.
#[test]
fn split_initializes_the_peer_that_a_message_created() {
    let mut cluster = cluster();
    cluster.add_store(4);
    let leader = cluster.elect();
    // The snapshot is generated, but is not delivered yet.
    cluster.paused = [4].into();
    cluster.must_change(REGION, AddNode, Peer::voter(40, 4));
    cluster.ticks(20);
    cluster.split(REGION, "m", 2, false).unwrap();
    cluster.must_put_in(2, "q", "2");
    cluster.paused.clear();
    cluster.until("both halves are there", |cluster| {
        ["a", "p", "q"].iter().all(|key| cluster.on_disk(4, key).is_some())
    });
    assert_eq!(cluster.state_on_disk(4, 2).unwrap().0, PeerState::Normal);
    assert!(cluster.leader_of(REGION).is_some(), "store {leader} led before");
}

#[test]
fn a_region_is_removed_from_a_store_while_its_sibling_stays() {
    let mut cluster = cluster();
    cluster.split(REGION, "m", 2, false).unwrap();
    let leader = cluster.elect_in(2);
    let leaving = (1..4).find(|id| *id != leader).unwrap();
    cluster.must_change(2, RemoveNode, Peer::voter(20 + leaving, leaving));
    cluster.until("its data goes", |cluster| cluster.on_disk(leaving, "p").is_none());
    assert!(cluster.on_disk(leaving, "a").is_some() && cluster.on_disk(leaving, "h").is_some());
}

/// A split request to the scheduler: the region, its leader and the split keys.
type SplitRequest = (Arc<Region>, Peer, Vec<Bytes>);

/// A mock scheduler that records split requests.
#[derive(Default)]
struct RecordingScheduler(Mutex<Vec<SplitRequest>>);

impl Placement for RecordingScheduler {
    fn ask_split(&self, region: Arc<Region>, leader: Peer, split_keys: Vec<Bytes>) {
        self.0.lock().unwrap().push((region, leader, split_keys));
    }

    fn validate_peer(&self, _: Arc<Region>, _: Peer) {}
}

#[test]
fn a_region_that_has_grown_too_large_asks_for_a_split() {
    let small = RaftStoreConfig {
        region_bytes_max: 2000,
        region_split_bytes: 1000,
        split_check_ticks: 5,
        ..config(ReadMode::Index)
    };
    let mut cluster = Cluster::new(3, small);
    let scheduler = Arc::new(RecordingScheduler::default());
    cluster.placement = scheduler.clone();
    for id in 1..4 {
        cluster.restart(id);
    }
    let leader = cluster.elect();
    for n in 10..30 {
        cluster.must_put(leader, &format!("k{n}"), &"v".repeat(97));
    }
    cluster.ticks(20);
    assert!(scheduler.0.lock().unwrap().is_empty(), "2000 bytes are not too much");
    cluster.must_put(leader, "k30", &"v".repeat(997));
    cluster.until("it asks", |_| !scheduler.0.lock().unwrap().is_empty());
    let (region, peer, keys) = scheduler.0.lock().unwrap()[0].clone();
    assert_eq!((region.id, peer.store_id), (REGION, cluster.leader_of(REGION).unwrap()));
    assert_eq!(keys, ["k20", "k30"]);
}

#[test]
fn replica_whose_data_differs_from_the_leaders_halts() {
    let config =
        RaftStoreConfig { consistency_check_ticks: 20, leader_missing_ticks: 60, ..config(ReadMode::Index) };
    let mut cluster = Cluster::new(3, config);
    let scheduler = Arc::new(common::RecordingScheduler::default());
    cluster.placement = scheduler.clone();
    let leader = cluster.elect();
    cluster.must_put(leader, "a", "1");
    cluster.ticks(60);
    let differs = |event: &StoreEvent| matches!(event, StoreEvent::ReplicaDiffers { .. });
    assert!((1..4).all(|id| !cluster.has_event(id, differs)));
    let corrupt_store = (1..4).find(|id| *id != leader).unwrap();
    let mut batch = kv::engine::WriteBatch::new();
    batch.put(Cf::Default, "a", "2");
    cluster.nodes[&corrupt_store].engines.kv.write(batch).unwrap();
    cluster.until("it is found", |cluster| cluster.has_event(corrupt_store, differs));
    assert!((1..4).all(|id| id == corrupt_store || !cluster.has_event(id, differs)));
    cluster.must_put_in(REGION, "b", "2");
    cluster.ticks(20);
    assert!(cluster.on_disk(corrupt_store, "b").is_none(), "it takes no part any more");
    cluster.restart(corrupt_store);
    cluster.must_put_in(REGION, "c", "3");
    cluster.ticks(40);
    assert!(cluster.on_disk(corrupt_store, "c").is_none(), "nor after a restart");
    cluster.must_change(REGION, RemoveNode, Peer::voter(corrupt_store * 10, corrupt_store));
    cluster.until("it asks", |_| !scheduler.0.lock().unwrap().is_empty());
    let epoch = cluster.region(REGION).region_epoch.unwrap();
    cluster.nodes[&corrupt_store].store.as_ref().unwrap().router().report_peer_removed(
        REGION,
        corrupt_store * 10,
        epoch,
    );
    cluster.until("it is gone", |cluster| cluster.on_disk(corrupt_store, "a").is_none());
}

/// Checks that concurrent reads and writes, in one region or in several, complete without a tick of the
/// clock. Delivering the Raft messages must be enough, in whichever order the requests arrive.
#[test]
fn no_request_waits_for_a_tick() {
    let mut cluster = cluster();
    cluster.split(REGION, "m", 2, false).unwrap();
    let regions = [cluster.region(REGION), cluster.region(2)];
    cluster.ticks(10);
    let mut rng_state = 1_u64;
    let mut random_below = |bound: u64| {
        rng_state = rng_state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (rng_state >> 33) % bound
    };
    for turn in 0..300 {
        let (mut writes, mut reads) = (Vec::new(), Vec::new());
        for n in 0..=random_below(5) {
            let region = &regions[random_below(2) as usize];
            let leader = cluster.leader_of(region.id).unwrap();
            let (context, storage) = (cluster.context_of(leader, region), cluster.storage(leader));
            let key = if region.id == REGION { "a" } else { "p" };
            if random_below(2) == 0 {
                let (slot, callback) = slot::<kv::storage::Result<()>>();
                storage.async_write(&context, 0, vec![put(key, &format!("{turn}.{n}"))], Box::new(callback));
                writes.push(slot);
            } else {
                let (slot, callback) = slot::<kv::storage::Result<Box<dyn kv::storage::Reader>>>();
                storage.async_snapshot(&context, Box::new(callback));
                reads.push(slot);
            }
            for _ in 0..random_below(12) {
                cluster.step();
            }
        }
        cluster.settle();
        assert!(writes.iter().all(|slot| slot.lock().unwrap().is_some()), "turn {turn}: a write waits");
        assert!(reads.iter().all(|slot| slot.lock().unwrap().is_some()), "turn {turn}: a read waits");
    }
}
