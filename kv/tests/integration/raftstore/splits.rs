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
fn both_halves_go_on_with_their_keys_and_their_data() {
    for right_derive in [false, true] {
        let mut cluster = cluster();
        let told = cluster.split(REGION, "m", 2, right_derive).unwrap();
        assert_eq!(told.splits.unwrap().regions.len(), 2);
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
fn the_new_region_is_led_at_once_from_where_the_old_one_is() {
    let mut cluster = cluster();
    let leader = cluster.elect();
    cluster.split(REGION, "m", 2, false).unwrap();
    // The followers apply the split when the next heartbeat commits it, long before an election timeout.
    cluster.ticks(3);
    assert_eq!(cluster.leader_of(2), Some(leader));
}

#[test]
fn a_region_may_become_more_than_two() {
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
fn whoever_knows_the_old_region_learns_both() {
    let mut cluster = cluster();
    let old = cluster.region(REGION);
    cluster.split(REGION, "m", 2, false).unwrap();
    let leader = cluster.elect_in(REGION);
    let late = cluster.admin_at(leader, &old, AdminCommand::TransferLeader { to: old.peers[0] });
    cluster.settle();
    let told = take(&late).unwrap_err().epoch_not_match.unwrap().current_regions;
    assert_eq!(told.iter().map(|region| region.id).collect::<Vec<u64>>(), [REGION, 2]);
}

#[test]
fn a_key_that_leaves_nothing_on_one_side_splits_nothing() {
    let mut cluster = cluster();
    cluster.split(REGION, "m", 2, false).unwrap();
    for (region, key) in [(REGION, "m"), (REGION, "z"), (2, "m"), (2, "a")] {
        let refused = cluster.split(region, key, 3, false).unwrap_err();
        assert!(refused.key_not_in_region.is_some(), "{region} at {key}: {refused:?}");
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
fn a_store_that_applies_late_takes_its_new_peer_over_when_it_gets_there() {
    let mut cluster = cluster();
    let leader = cluster.elect();
    let late = (1..4).find(|id| *id != leader).unwrap();
    cluster.lazy = [late].into();
    cluster.split(REGION, "m", 2, false).unwrap();
    cluster.must_put_in(2, "q", "2");
    assert!(cluster.status_of(late, 2).is_none());
    cluster.lazy.clear();
    cluster.until("it has both", |cluster| cluster.on_disk(late, "q").is_some());
    assert!(!cluster.has_event(late, |event| matches!(event, StoreEvent::SnapshotInstalled { .. })));
}

/// Checks that a split reuses a peer of the new region that already exists on the store:
///
/// 1. The store receives the parent region in a snapshot from before the split.
/// 2. A Raft message for the new region arrives, so the store creates an uninitialized peer for it.
/// 3. The store applies the split, which must initialize that same peer.
#[test]
fn a_peer_that_a_message_has_created_is_the_one_that_the_split_creates() {
    let mut cluster = cluster();
    cluster.add_store(4);
    let leader = cluster.elect();
    // The snapshot is generated, but is not delivered yet.
    cluster.asleep = [4].into();
    cluster.must_change(REGION, AddNode, Peer::voter(40, 4));
    cluster.ticks(20);
    cluster.split(REGION, "m", 2, false).unwrap();
    cluster.must_put_in(2, "q", "2");
    cluster.asleep.clear();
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
type Question = (Arc<Region>, Peer, Vec<Bytes>);

/// A mock scheduler that records split requests.
#[derive(Default)]
struct Asked(Mutex<Vec<Question>>);

impl Placement for Asked {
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
    let asked = Arc::new(Asked::default());
    cluster.placement = asked.clone();
    for id in 1..4 {
        cluster.restart(id);
    }
    let leader = cluster.elect();
    for n in 10..30 {
        cluster.must_put(leader, &format!("k{n}"), &"v".repeat(97));
    }
    cluster.ticks(20);
    assert!(asked.0.lock().unwrap().is_empty(), "2000 bytes are not too much");
    cluster.must_put(leader, "k30", &"v".repeat(997));
    cluster.until("it asks", |_| !asked.0.lock().unwrap().is_empty());
    let (region, peer, keys) = asked.0.lock().unwrap()[0].clone();
    assert_eq!((region.id, peer.store_id), (REGION, cluster.leader_of(REGION).unwrap()));
    assert_eq!(keys, ["k20", "k30"]);
}

#[test]
fn a_replica_with_other_data_than_its_leader_stops() {
    let checked =
        RaftStoreConfig { consistency_check_ticks: 20, leader_missing_ticks: 60, ..config(ReadMode::Index) };
    let mut cluster = Cluster::new(3, checked);
    let asked = Arc::new(common::Asked::default());
    cluster.placement = asked.clone();
    let leader = cluster.elect();
    cluster.must_put(leader, "a", "1");
    cluster.ticks(60);
    let differs = |event: &StoreEvent| matches!(event, StoreEvent::ReplicaDiffers { .. });
    assert!((1..4).all(|id| !cluster.has_event(id, differs)));
    let wrong = (1..4).find(|id| *id != leader).unwrap();
    let mut batch = kv::engine::WriteBatch::new();
    batch.put(Cf::Default, "a", "2");
    cluster.nodes[&wrong].engines.kv.write(batch).unwrap();
    cluster.until("it is found", |cluster| cluster.has_event(wrong, differs));
    assert!((1..4).all(|id| id == wrong || !cluster.has_event(id, differs)));
    cluster.must_put_in(REGION, "b", "2");
    cluster.ticks(20);
    assert!(cluster.on_disk(wrong, "b").is_none(), "it takes no part any more");
    cluster.restart(wrong);
    cluster.must_put_in(REGION, "c", "3");
    cluster.ticks(40);
    assert!(cluster.on_disk(wrong, "c").is_none(), "nor after a restart");
    cluster.must_change(REGION, RemoveNode, Peer::voter(wrong * 10, wrong));
    cluster.until("it asks", |_| !asked.0.lock().unwrap().is_empty());
    let epoch = cluster.region(REGION).region_epoch.unwrap();
    cluster.nodes[&wrong].store.as_ref().unwrap().router().report_peer_removed(REGION, wrong * 10, epoch);
    cluster.until("it is gone", |cluster| cluster.on_disk(wrong, "a").is_none());
}

/// Checks that concurrent reads and writes, in one region or in several, complete without a tick of the
/// clock. Delivering the Raft messages must be enough, in whichever order the requests arrive.
#[test]
fn no_request_waits_for_a_tick() {
    let mut cluster = cluster();
    cluster.split(REGION, "m", 2, false).unwrap();
    let regions = [cluster.region(REGION), cluster.region(2)];
    cluster.ticks(10);
    let mut draws = 1_u64;
    let mut draw = |below: u64| {
        draws = draws.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (draws >> 33) % below
    };
    for turn in 0..300 {
        let (mut writes, mut reads) = (Vec::new(), Vec::new());
        for n in 0..=draw(5) {
            let region = &regions[draw(2) as usize];
            let leader = cluster.leader_of(region.id).unwrap();
            let (context, storage) = (cluster.context_of(leader, region), cluster.storage(leader));
            let key = if region.id == REGION { "a" } else { "p" };
            if draw(2) == 0 {
                let (slot, callback) = slot::<kv::storage::Result<()>>();
                storage.async_write(&context, 0, vec![put(key, &format!("{turn}.{n}"))], Box::new(callback));
                writes.push(slot);
            } else {
                let (slot, callback) = slot::<kv::storage::Result<Box<dyn kv::storage::Reader>>>();
                storage.async_snapshot(&context, Box::new(callback));
                reads.push(slot);
            }
            for _ in 0..draw(12) {
                cluster.step();
            }
        }
        cluster.settle();
        assert!(writes.iter().all(|slot| slot.lock().unwrap().is_some()), "turn {turn}: a write waits");
        assert!(reads.iter().all(|slot| slot.lock().unwrap().is_some()), "turn {turn}: a read waits");
    }
}
