//! Tests a region whose leader or followers have almost no free disk space. Whether writes are rejected
//! depends on which of its stores are full. Reads, elections and moving the region to other stores must keep
//! working.

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::sync::Arc;

use kv::config::{RaftStoreConfig, ReadMode};
use kv::engine::{Cf, Engine, MemEngine, WriteBatch};
use kv::raftstore::meta::states::load_raft_state;
use kv::snap::{self, MemFiles, SnapFile, SnapFiles, SnapKey, SnapManager};
use kv::storage::{Error, Modify};
use kv::txn::mvcc::{Kind, Lock, Write};
use proto::eraftpb::ConfChangeType;
use proto::errorpb;
use proto::metapb::Peer;

use crate::raftstore::common::{Cluster, REGION, config, delete, first_region, put, take};

const RESERVE: u64 = 1000;
/// An amount of free disk space, in bytes, that makes a store report `AlmostFull`. It is one byte less than
/// the configured `disk_reserve_bytes`. The next constant, `FULL`, is just below the `AlreadyFull` threshold.
const ALMOST_FULL: Option<u64> = Some(RESERVE - 1);
const FULL: Option<u64> = Some(RESERVE / 2 - 1);

fn with_reserve(read_mode: ReadMode) -> RaftStoreConfig {
    RaftStoreConfig { disk_reserve_bytes: RESERVE, ..config(read_mode) }
}

/// Starts a cluster and writes some data. Returns the cluster, the leader's store and the other stores.
fn start(config: RaftStoreConfig) -> (Cluster, u64, Vec<u64>) {
    let (cluster, leader) = Cluster::with_data(3, config);
    let others = (1..=3).filter(|id| *id != leader).collect();
    (cluster, leader, others)
}

/// Sets the free disk space of store `id`. During the next ticks, each store measures its free disk space,
/// and followers report it to their leader when they respond to its Raft heartbeats.
fn set_free(cluster: &mut Cluster, id: u64, bytes: Option<u64>) {
    cluster.nodes[&id].files.set_free_bytes(bytes);
}

/// Sends a write to store `id`, and returns the error with which it is immediately rejected.
fn write_rejection(cluster: &mut Cluster, id: u64) -> errorpb::Error {
    let slot = cluster.put(id, "more", "x");
    cluster.settle();
    match take(&slot) {
        Err(Error::Region(error)) => *error,
        other => panic!("{other:?}"),
    }
}

fn last_index(cluster: &Cluster, id: u64) -> u64 {
    load_raft_state(&*cluster.nodes[&id].engines.raft, REGION).unwrap().unwrap().last_index
}

#[test]
fn writes_are_rejected_but_reads_succeed_while_most_followers_are_full() {
    for mode in [ReadMode::Log, ReadMode::Index] {
        let (mut cluster, leader, others) = start(with_reserve(mode));
        let term = cluster.status(leader).unwrap().raft.term;
        set_free(&mut cluster, others[0], ALMOST_FULL);
        cluster.ticks(5);
        cluster.must_put(leader, "b", "one of three is no harm");
        set_free(&mut cluster, others[1], ALMOST_FULL);
        cluster.ticks(5);
        let error = write_rejection(&mut cluster, leader);
        assert!(error.message.contains("`tinykv-ctl status`"), "{error:?}");
        assert_eq!(error.disk_full.unwrap().store_id, others);
        assert_eq!(cluster.must_get(leader, "a").unwrap(), "1");
        cluster.ticks(50);
        assert_eq!(cluster.leader(), Some(leader));
        assert_eq!(cluster.status(leader).unwrap().raft.term, term, "nobody is elected");
        assert!(cluster.nodes.values().all(|node| !node.store.as_ref().unwrap().is_stopped()));

        set_free(&mut cluster, others[0], None);
        cluster.ticks(5);
        cluster.must_put(leader, "c", "by itself");
    }
}

#[test]
fn unresponsive_follower_does_not_count_as_having_disk_space() {
    let (mut cluster, leader, others) = start(with_reserve(ReadMode::Log));
    cluster.stop(others[0]);
    set_free(&mut cluster, others[1], ALMOST_FULL);
    cluster.ticks(30);
    assert_eq!(write_rejection(&mut cluster, leader).disk_full.unwrap().store_id, [others[1]]);
    cluster.start(others[0]);
    cluster.ticks(10);
    let leader = cluster.elect();
    cluster.must_put(leader, "b", "2");
}

#[test]
fn full_follower_drops_entries_without_blocking_writes_and_catches_up() {
    let (mut cluster, leader, others) = start(with_reserve(ReadMode::Log));
    let full = others[0];
    cluster.ticks(5);
    let term = cluster.status(leader).unwrap().raft.term;
    set_free(&mut cluster, full, FULL);
    cluster.ticks(3);
    let last = last_index(&cluster, full);
    for i in 0..20 {
        cluster.must_put(leader, &format!("k{i}"), "x");
    }
    cluster.ticks(50);
    assert_eq!(last_index(&cluster, full), last, "it has taken entries");
    assert_eq!(cluster.on_disk(full, "k0"), None);
    let status = cluster.status(full).unwrap().raft;
    assert_eq!((status.term, status.role), (term, raft::Role::Follower), "it hears the leader");
    set_free(&mut cluster, full, None);
    cluster.until("it has caught up", |cluster| cluster.on_disk(full, "k19").is_some());
    assert_eq!(cluster.leader(), Some(leader));
}

#[test]
fn follower_with_a_full_disk_still_votes() {
    let (mut cluster, leader, others) = start(with_reserve(ReadMode::Log));
    set_free(&mut cluster, others[0], FULL);
    cluster.ticks(3);
    cluster.must_put(leader, "b", "2");
    cluster.stop(leader);
    cluster.until("another one leads", |cluster| cluster.leader() == Some(others[1]));
    assert_eq!(write_rejection(&mut cluster, others[1]).disk_full.unwrap().store_id, [others[0]]);
}

#[test]
fn full_follower_rejects_snapshots_and_keeps_no_file() {
    let mut config = with_reserve(ReadMode::Log);
    (config.raft_log_gc_count_limit, config.raft_log_gc_threshold) = (20, 10);
    // The disk has enough space for the snapshot file itself, but not for the reserve.
    config.disk_reserve_bytes = 1 << 30;
    let (mut cluster, leader, others) = start(config);
    let full = others[0];
    cluster.partitioned.insert(full);
    for i in 0..60 {
        cluster.must_put(leader, &format!("k{i}"), "x");
    }
    cluster.until("the log is compacted", |cluster| cluster.truncated(leader) > 30);
    set_free(&mut cluster, full, Some((1 << 29) - 1));
    cluster.tick();
    cluster.partitioned.clear();
    cluster.ticks(60);
    assert_eq!(cluster.snapshots_delivered, 0, "it is refused before its first byte");
    assert_eq!(cluster.on_disk(full, "k59"), None);
    assert_eq!(kv::snap::SnapFiles::list(&cluster.nodes[&full].files).unwrap(), []);
    set_free(&mut cluster, full, None);
    cluster.until("it has caught up", |cluster| cluster.on_disk(full, "k59").is_some());
}

#[test]
fn almost_full_leader_transfers_leadership_to_a_peer_with_space() {
    let (mut cluster, leader, others) = start(with_reserve(ReadMode::Log));
    cluster.ticks(5);
    set_free(&mut cluster, leader, ALMOST_FULL);
    set_free(&mut cluster, others[0], ALMOST_FULL);
    cluster.until("one with room leads", |cluster| cluster.leader() == Some(others[1]));
    // Only one of the three stores has free space now, which is not a majority.
    let error = write_rejection(&mut cluster, others[1]).disk_full.unwrap();
    assert_eq!(error.store_id.len(), 2, "{error:?}");
    set_free(&mut cluster, others[0], None);
    cluster.ticks(5);
    cluster.must_put(others[1], "b", "2");
    cluster.ticks(5);
    assert_eq!(cluster.on_disk(leader, "b").unwrap(), "2", "almost full, it goes on as a follower");
}

#[test]
fn leader_rechecks_disk_space_after_a_large_write_without_a_tick() {
    let mut cluster = Cluster::new(1, with_reserve(ReadMode::Log));
    cluster.settle();
    cluster.must_put(1, "a", "1");
    set_free(&mut cluster, 1, ALMOST_FULL);
    let big = cluster.put(1, "b", &"x".repeat(100));
    cluster.settle();
    take(&big).unwrap();
    assert_eq!(write_rejection(&mut cluster, 1).disk_full.unwrap().store_id, [1]);
}

/// A simulated disk of a fixed size that holds only snapshot files.
struct FixedSizeDisk {
    files: MemFiles,
    bytes: u64,
}

impl SnapFiles for FixedSizeDisk {
    fn create(&self, name: &str) -> io::Result<Box<dyn SnapFile>> {
        self.files.create(name)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn Read + Send>> {
        self.files.open(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.files.rename(from, to)
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        self.files.delete(name)
    }

    fn list(&self) -> io::Result<Vec<(String, u64)>> {
        self.files.list()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        Ok(self.bytes.saturating_sub(self.list()?.iter().map(|(_, bytes)| bytes).sum()))
    }
}

/// Checks that generating or receiving a snapshot fails before its file fills the disk, because a database
/// write on a full disk stops the store.
#[test]
fn snapshots_cannot_use_the_disk_reserve() {
    const MIB: usize = 1 << 20;
    let data = MemEngine::new();
    let mut batch = WriteBatch::new();
    (0..12).for_each(|key| batch.put(Cf::Default, format!("{key:02}"), vec![7; MIB]));
    data.write(batch).unwrap();
    let (region, key) = (first_region(1), SnapKey { region_id: REGION, term: 5, index: 9 });
    let config = RaftStoreConfig { disk_reserve_bytes: 8 * MIB as u64, ..config(ReadMode::Log) };
    let open_with_mib = |mib: usize| {
        let disk = Arc::new(FixedSizeDisk { files: MemFiles::default(), bytes: (mib * MIB) as u64 });
        let snaps = SnapManager::open(disk.clone(), config.snap_limits(), &BTreeSet::new()).unwrap();
        (disk, snaps)
    };
    let (disk, snaps) = open_with_mib(13);
    let error = snaps.build(&key, &region, &data).unwrap_err();
    assert!(matches!(error, snap::Error::NoSpace { free, .. } if free > 2 * MIB as u64), "{error}");
    assert_eq!(disk.list().unwrap(), [], "what was made of it stays");
    let error = snaps.admit(&key, 5 * MIB as u64).map(drop).unwrap_err();
    assert!(matches!(error, snap::Error::NoSpace { .. }), "{error}");
    snaps.admit(&key, 4 * MIB as u64).map(drop).unwrap();
    open_with_mib(17).1.build(&key, &region, &data).unwrap();
}

#[test]
fn a_region_whose_disks_are_full_can_still_move_away() {
    let (mut cluster, _, others) = start(with_reserve(ReadMode::Log));
    others.iter().for_each(|id| set_free(&mut cluster, *id, FULL));
    cluster.ticks(3);
    cluster.add_store(4);
    cluster.must_change(REGION, ConfChangeType::AddLearnerNode, Peer::learner(40, 4));
    cluster.until("it has the data", |cluster| cluster.on_disk(4, "a").is_some());
}

#[test]
fn deletions_are_accepted_until_half_of_the_reserve_is_used() {
    let (mut cluster, leader, others) = start(with_reserve(ReadMode::Log));
    (1..=3).for_each(|id| set_free(&mut cluster, id, ALMOST_FULL));
    cluster.ticks(30);
    let leader = cluster.leader().unwrap_or(leader);
    assert!(write_rejection(&mut cluster, leader).disk_full.is_some());
    let write = |cluster: &mut Cluster, modifies: Vec<Modify>| {
        let slot = cluster.write(leader, modifies);
        cluster.settle();
        take(&slot).is_ok()
    };
    let record = |cf, value| Modify::Put { cf, key: "t".into(), value };
    let lock = |kind| Lock { primary: "t".into(), ts: 1, ttl_ms: 1, kind, short_value: None }.encode();
    let commit = record(Cf::Write, Write { kind: Kind::Put, start_ts: 1, short_value: None }.encode());
    for (modifies, is_accepted) in [
        (vec![delete("a")], true),
        (vec![delete("a"), put("b", "2")], false),
        (vec![record(Cf::Lock, lock(Kind::Delete))], true),
        (vec![record(Cf::Lock, lock(Kind::Lock))], true),
        (vec![record(Cf::Lock, lock(Kind::Put))], false),
        (vec![record(Cf::Write, Write::rollback(1).encode())], true),
        (vec![commit.clone()], false),
        (vec![commit, Modify::Delete { cf: Cf::Lock, key: "t".into() }], true),
    ] {
        assert_eq!(write(&mut cluster, modifies.clone()), is_accepted, "{modifies:?}");
    }
    cluster.ticks(5);
    assert!(others.iter().all(|id| cluster.on_disk(*id, "a").is_none()));
    (1..=3).filter(|id| *id != leader).for_each(|id| set_free(&mut cluster, id, FULL));
    cluster.ticks(5);
    assert!(!write(&mut cluster, vec![delete("a")]), "no follower would accept the entry");
}

#[test]
fn a_full_follower_that_lags_deletes_its_data_when_it_is_removed() {
    let (mut cluster, leader, others) = start(with_reserve(ReadMode::Log));
    cluster.ticks(3);
    set_free(&mut cluster, others[0], FULL);
    cluster.ticks(3);
    // The follower drops this entry, so it never receives the one that removes it.
    cluster.must_put(leader, "b", "2");
    assert!(cluster.on_disk(others[0], "a").is_some());
    let peer = cluster.status(others[0]).unwrap().peer;
    cluster.must_change(REGION, ConfChangeType::RemoveNode, peer);
    cluster.until("its data is deleted", |cluster| cluster.on_disk(others[0], "a").is_none());
}
