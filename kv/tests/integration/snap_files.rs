//! Tests snapshot files: their format, corruption, transfer and deletion.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, OnceLock};

use bytes::Bytes;
use kv::clock::Micros;
use kv::engine::{Cf, Engine, MemEngine, WriteBatch};
use kv::snap::{Error, MemFiles, SnapFiles, SnapKey, SnapLimits, SnapManager};
use proptest::prelude::*;
use prost::Message;
use proto::eraftpb::{Snapshot, SnapshotMetadata};
use proto::metapb::Region;
use proto::raft_serverpb::RaftSnapshotData;

const LIMITS: SnapLimits =
    SnapLimits { sending_max: 2, receiving_max: 2, bytes_max: 1 << 20, free_bytes_min: 0 };

/// A test fixture that holds one store's snapshot files.
struct Store {
    files: MemFiles,
    snaps: SnapManager,
}

fn store() -> Store {
    store_with(MemFiles::default(), &[])
}

fn store_with(files: MemFiles, applying: &[SnapKey]) -> Store {
    let applying: BTreeSet<_> = applying.iter().copied().collect();
    let snaps = SnapManager::open(Arc::new(files.clone()), LIMITS, &applying).unwrap();
    Store { files, snaps }
}

impl Store {
    fn names(&self) -> Vec<String> {
        self.files.list().unwrap().into_iter().map(|(name, _)| name).collect()
    }
}

fn key(index: u64) -> SnapKey {
    SnapKey { region_id: 7, term: 2, index }
}

fn region(start: &str, end: &str) -> Region {
    let key = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    Region { id: 7, start_key: key(start), end_key: key(end), ..Region::default() }
}

fn engine(pairs: &[(Cf, &[u8], &[u8])]) -> MemEngine {
    let engine = MemEngine::new();
    let mut batch = WriteBatch::new();
    for (cf, key, value) in pairs {
        batch.put(*cf, key.to_vec(), value.to_vec());
    }
    engine.write(batch).unwrap();
    engine
}

fn small_engine() -> MemEngine {
    engine(&[(Cf::Default, b"a", b"1"), (Cf::Default, b"b", b""), (Cf::Write, b"a\0", b"3")])
}

/// Builds the snapshot of `key` on `store`, and returns its Raft snapshot message.
fn build(store: &Store, key: SnapKey, region: &Region, data: &MemEngine) -> Snapshot {
    let built = store.snaps.build(&key, region, data).unwrap();
    let data = RaftSnapshotData {
        region: Some(region.clone()),
        file_size: built.file_size,
        meta: Some(built.meta),
        ..RaftSnapshotData::default()
    };
    let metadata = SnapshotMetadata { conf_state: None, index: key.index, term: key.term };
    Snapshot { data: data.encode_to_vec().into(), metadata: Some(metadata) }
}

fn bytes_to_send(store: &Store, key: SnapKey) -> Vec<u8> {
    let mut sender = store.snaps.open_for_sending(&key).unwrap();
    let mut bytes = Vec::new();
    while let Some(chunk) = sender.next_chunk(7).unwrap() {
        assert!(chunk.len() <= 7);
        bytes.extend_from_slice(&chunk);
    }
    assert_eq!(bytes.len() as u64, sender.total_bytes());
    bytes
}

fn receive(store: &Store, snapshot: &Snapshot, bytes: &[u8]) -> kv::snap::Result<()> {
    let mut receiver = store.snaps.begin_receiving(snapshot)?;
    for chunk in bytes.chunks(11) {
        receiver.append(chunk)?;
    }
    receiver.finish()
}

type Pairs = Vec<(Cf, Bytes, Bytes)>;

fn read(store: &Store, key: SnapKey) -> kv::snap::Result<Pairs> {
    let mut reader = store.snaps.open_for_applying(&key)?;
    let mut pairs = Vec::new();
    while let Some(block) = reader.next_block()? {
        pairs.extend(block.pairs.into_iter().map(|(key, value)| (block.cf, key, value)));
    }
    assert!(reader.next_block()?.is_none(), "the end stays the end");
    Ok(pairs)
}

fn pairs_of(engine: &MemEngine) -> Pairs {
    use kv::engine::Read;
    use std::ops::Bound::Unbounded;
    let pairs = |cf| engine.range(cf, Unbounded, Unbounded).unwrap().map(move |pair| (cf, pair.unwrap()));
    Cf::DATA.into_iter().flat_map(pairs).map(|(cf, (key, value))| (cf, key, value)).collect()
}

/// Builds a snapshot on one store, transfers it to another, and returns the pairs that are read there.
fn round_trip(region: &Region, data: &MemEngine) -> Pairs {
    let (leader, follower) = (store(), store());
    let snapshot = build(&leader, key(30), region, data);
    receive(&follower, &snapshot, &bytes_to_send(&leader, key(30))).unwrap();
    assert_eq!(follower.names(), ["rev_7_2_30.snap"]);
    read(&follower, key(30)).unwrap()
}

#[test]
fn empty_region_round_trips_as_a_snapshot() {
    assert_eq!(round_trip(&region("", ""), &MemEngine::new()), []);
    assert_eq!(round_trip(&region("x", "y"), &small_engine()), []);
}

#[test]
fn snapshot_contains_exactly_the_regions_data() {
    let data = engine(&[
        (Cf::Default, b"a", b"before"),
        (Cf::Default, b"b", b"first"),
        (Cf::Lock, b"bz", b"in"),
        (Cf::Write, b"c", b"behind"),
        (Cf::Raft, b"bb", b"not for others"),
    ]);
    let value = |text: &'static str| Bytes::from_static(text.as_bytes());
    let expected = [(Cf::Default, value("b"), value("first")), (Cf::Lock, value("bz"), value("in"))];
    assert_eq!(round_trip(&region("b", "c"), &data), expected);
    assert_eq!(round_trip(&region("", ""), &data).len(), 4);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 50, failure_persistence: None, ..ProptestConfig::default() })]

    /// Arbitrary data survives a transfer, across block boundaries and column families.
    #[test]
    fn arbitrary_data_survives_a_snapshot_round_trip(
        pairs in prop::collection::vec(
            (0..3usize, prop::collection::vec(any::<u8>(), 1..20), 0..40_000usize),
            0..20,
        ),
    ) {
        let data = MemEngine::new();
        let mut batch = WriteBatch::new();
        for (cf, key, bytes) in pairs {
            batch.put(Cf::DATA[cf], key, vec![bytes as u8; bytes]);
        }
        data.write(batch).unwrap();
        prop_assert_eq!(round_trip(&region("", ""), &data), pairs_of(&data));
    }
}

#[test]
fn every_flipped_bit_is_detected() {
    let (leader, follower) = (store(), store());
    let snapshot = build(&leader, key(30), &region("", ""), &small_engine());
    let bytes = bytes_to_send(&leader, key(30));
    for bit in 0..bytes.len() * 8 {
        let mut flipped = bytes.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        let error = receive(&follower, &snapshot, &flipped).unwrap_err();
        assert!(matches!(error, Error::Corrupt { .. }), "bit {bit}: {error}");
        assert_eq!(follower.names(), Vec::<String>::new(), "nothing is left of it");
        // Corruption must also be detected if it happens after the file was received.
        follower.files.set_contents("rev_7_2_30.snap", flipped);
        assert!(matches!(read(&follower, key(30)), Err(Error::Corrupt { .. })), "bit {bit}");
        follower.files.delete("rev_7_2_30.snap").unwrap();
    }
}

#[test]
fn truncated_or_extended_file_is_detected() {
    let (leader, follower) = (store(), store());
    let snapshot = build(&leader, key(30), &region("", ""), &small_engine());
    let bytes = bytes_to_send(&leader, key(30));
    for length in 0..bytes.len() {
        assert!(matches!(receive(&follower, &snapshot, &bytes[..length]), Err(Error::Corrupt { .. })));
        follower.files.set_contents("rev_7_2_30.snap", bytes[..length].to_vec());
        assert!(matches!(read(&follower, key(30)), Err(Error::Corrupt { .. })), "{length} bytes");
    }
    let mut data = RaftSnapshotData::decode(&snapshot.data[..]).unwrap();
    data.file_size += 1;
    let message = Snapshot { data: data.encode_to_vec().into(), metadata: snapshot.metadata.clone() };
    let error = receive(&follower, &message, &bytes).unwrap_err().to_string();
    assert!(error.contains("shorter than the snapshot message declares"), "{error}");
    let longer = [&bytes[..], b"x"].concat();
    assert!(matches!(receive(&follower, &snapshot, &longer), Err(Error::Corrupt { .. })));
    follower.files.set_contents("rev_7_2_30.snap", longer);
    assert!(matches!(read(&follower, key(30)), Err(Error::Corrupt { .. })));
}

/// Checks that a snapshot file with a missing or duplicated block is rejected, although each block has a
/// valid checksum.
#[test]
fn missing_or_duplicated_block_is_detected() {
    let (leader, follower) = (store(), store());
    let snapshot = build(&leader, key(30), &region("", ""), &small_engine());
    let bytes = bytes_to_send(&leader, key(30));
    let (header, blocks) = bytes.split_at(36);
    let length = u32::from_be_bytes(blocks[1..5].try_into().unwrap()) as usize;
    let (first, others) = blocks.split_at(9 + length);
    for forged in [[header, others].concat(), [header, first, first, others].concat()] {
        let mut data = RaftSnapshotData::decode(&snapshot.data[..]).unwrap();
        data.file_size = forged.len() as u64;
        let message = Snapshot { data: data.encode_to_vec().into(), metadata: snapshot.metadata.clone() };
        let error = receive(&follower, &message, &forged).unwrap_err().to_string();
        assert!(error.contains("last block do not match its contents"), "{error}");
    }
}

#[test]
fn file_of_another_snapshot_is_rejected() {
    let (leader, follower) = (store(), store());
    let snapshot = build(&leader, key(30), &region("", ""), &small_engine());
    for other in [key(31), SnapKey { term: 3, ..key(30) }, SnapKey { region_id: 8, ..key(30) }] {
        build(&leader, other, &region("", ""), &small_engine());
        let error = receive(&follower, &snapshot, &bytes_to_send(&leader, other)).unwrap_err().to_string();
        assert!(error.contains("region 7 at term 2, index 30"), "{error}");
    }
    // A valid file for the same log position, but with different data than the message describes.
    let forger = store();
    build(
        &forger,
        key(30),
        &region("", ""),
        &engine(&[(Cf::Default, b"a", b"1"), (Cf::Write, b"aa", b"33")]),
    );
    let forged = bytes_to_send(&forger, key(30));
    let mut data = RaftSnapshotData::decode(&snapshot.data[..]).unwrap();
    data.file_size = forged.len() as u64;
    let message = Snapshot { data: data.encode_to_vec().into(), metadata: snapshot.metadata };
    let error = receive(&follower, &message, &forged).unwrap_err().to_string();
    assert!(error.contains("contents do not match the snapshot message"), "{error}");
}

#[test]
fn malformed_snapshot_messages_are_rejected() {
    let follower = store();
    let data = |data: RaftSnapshotData| Bytes::from(data.encode_to_vec());
    let metadata = Some(SnapshotMetadata { conf_state: None, index: 30, term: 2 });
    let no_file = RaftSnapshotData { region: Some(region("", "")), ..RaftSnapshotData::default() };
    for (snapshot, expected_text) in [
        (Snapshot::default(), "no metadata"),
        (Snapshot { data: Bytes::from_static(b"\xff\xff"), metadata: metadata.clone() }, "malformed"),
        (Snapshot { data: data(RaftSnapshotData::default()), metadata: metadata.clone() }, "no region"),
        (Snapshot { data: data(no_file), metadata }, "no metadata for its file"),
    ] {
        let error = follower.snaps.begin_receiving(&snapshot).err().unwrap().to_string();
        assert!(error.contains(expected_text), "{expected_text}: {error}");
    }
}

#[test]
fn existing_snapshot_file_is_reused() {
    let leader = store();
    let first = build(&leader, key(30), &region("", ""), &small_engine());
    // The engine's data has changed, but the existing snapshot at index 30 is reused.
    let rebuilt = build(&leader, key(30), &region("", ""), &MemEngine::new());
    assert_eq!(first, rebuilt);
    leader.files.set_contents("gen_7_2_30.snap", b"damaged".to_vec());
    assert_eq!(
        build(&leader, key(30), &region("", ""), &small_engine()),
        first,
        "it is made anew if it is damaged"
    );
    assert!(bytes_to_send(&leader, key(30)).len() > 7);
}

#[test]
fn older_snapshots_are_deleted_unless_they_are_being_sent() {
    let leader = store();
    for index in [30, 40, 50] {
        build(&leader, key(index), &region("", ""), &small_engine());
        assert_eq!(leader.names(), [format!("gen_7_2_{index}.snap")]);
    }
    let mut sender = leader.snaps.open_for_sending(&key(50)).unwrap();
    let other = SnapKey { region_id: 8, ..key(50) };
    build(&leader, other, &region("", ""), &small_engine());
    build(&leader, key(60), &region("", ""), &small_engine());
    assert_eq!(leader.names(), ["gen_7_2_50.snap", "gen_7_2_60.snap", "gen_8_2_50.snap"]);
    assert!(sender.next_chunk(1000).unwrap().is_some());
    drop(sender);
    build(&leader, key(70), &region("", ""), &small_engine());
    assert_eq!(leader.names(), ["gen_7_2_70.snap", "gen_8_2_50.snap"]);
    assert!(matches!(leader.snaps.open_for_sending(&key(60)), Err(Error::NotFound(_))));
}

#[test]
fn concurrent_sends_and_receives_are_limited() {
    let (leader, follower) = (store(), store());
    let snapshots: Vec<_> = (0..3)
        .map(|number| {
            let key = SnapKey { region_id: 7 + number, ..key(30) };
            let region = Region { id: 7 + number, ..region("", "") };
            (key, build(&leader, key, &region, &small_engine()))
        })
        .collect();
    let mut senders: Vec<_> =
        (0..2).map(|i| leader.snaps.open_for_sending(&snapshots[i].0).unwrap()).collect();
    assert!(matches!(leader.snaps.open_for_sending(&snapshots[2].0), Err(Error::TooMany(2))));
    assert_eq!(leader.snaps.stats().sending, 2);
    senders.pop();
    leader.snaps.open_for_sending(&snapshots[2].0).unwrap();

    let mut receivers: Vec<_> =
        (0..2).map(|i| follower.snaps.begin_receiving(&snapshots[i].1).unwrap()).collect();
    assert!(matches!(follower.snaps.begin_receiving(&snapshots[2].1), Err(Error::TooMany(2))));
    assert!(matches!(follower.snaps.begin_receiving(&snapshots[0].1), Err(Error::InUse(_))));
    assert_eq!(follower.snaps.stats().receiving, 2);
    assert_eq!(follower.names().len(), 2);
    receivers.pop();
    assert_eq!(follower.names().len(), 1, "a receiver that is dropped leaves nothing behind");
    follower.snaps.begin_receiving(&snapshots[2].1).unwrap();
}

#[test]
fn total_size_of_snapshot_files_is_limited() {
    let files = MemFiles::default();
    let limits = SnapLimits { bytes_max: 200, ..LIMITS };
    let snaps = SnapManager::open(Arc::new(files.clone()), limits, &BTreeSet::new()).unwrap();
    let leader = store();
    let snapshot = build(&leader, key(30), &region("", ""), &small_engine());
    let size = snaps.stats().bytes;
    assert_eq!(size, 0);
    let receiver = snaps.begin_receiving(&snapshot).unwrap();
    let other = Region { id: 8, ..region("", "") };
    let other_snapshot = build(&leader, SnapKey { region_id: 8, ..key(30) }, &other, &small_engine());
    assert!(matches!(snaps.begin_receiving(&other_snapshot), Err(Error::Full { max: 200, .. })));
    drop(receiver);
    let bytes = bytes_to_send(&leader, key(30));
    let mut receiver = snaps.begin_receiving(&other_snapshot).unwrap();
    receiver.append(&bytes).unwrap();
    assert!(matches!(receiver.append(b"and more"), Err(Error::Corrupt { .. })), "no more than announced");
}

/// Returns a follower that has received a snapshot file, with the snapshot's message and the file's contents.
fn follower() -> (Store, Snapshot, Vec<u8>) {
    let (leader, follower) = (store(), store());
    let snapshot = build(&leader, key(30), &region("", ""), &small_engine());
    let bytes = bytes_to_send(&leader, key(30));
    receive(&follower, &snapshot, &bytes).unwrap();
    (follower, snapshot, bytes)
}

#[test]
fn pinned_snapshot_file_is_not_deleted() {
    let (follower, snapshot, bytes) = follower();
    assert!(follower.snaps.pin(&key(31)).is_none());
    let pin = follower.snaps.pin(&key(30)).unwrap();
    assert!(matches!(follower.snaps.begin_receiving(&snapshot), Err(Error::InUse(_))));
    let second = follower.snaps.pin(&key(30)).unwrap();
    second.discard();
    assert_eq!(follower.names().len(), 1, "somebody else needs it");
    for millis in [0, 1_000_000] {
        follower.snaps.delete_stale(Micros::default().plus_millis(millis), 1);
    }
    assert_eq!(follower.names().len(), 1);
    drop(pin);
    assert_eq!(follower.names().len(), 1, "dropping a pin deletes nothing: the store may just be going down");
    receive(&follower, &snapshot, &bytes).unwrap();
    let pin = follower.snaps.pin(&key(30)).unwrap();
    pin.discard();
    assert_eq!(follower.names().len(), 0);
    assert!(follower.snaps.pin(&key(30)).is_none());
}

#[test]
fn duplicate_of_a_pinned_snapshot_is_discarded() {
    let (follower, snapshot, bytes) = follower();
    let mut receiver = follower.snaps.begin_receiving(&snapshot).unwrap();
    receiver.append(&bytes).unwrap();
    let pin = follower.snaps.pin(&key(30)).unwrap();
    assert!(matches!(receiver.finish(), Err(Error::InUse(_))));
    assert_eq!(follower.names(), ["rev_7_2_30.snap"]);
    assert_eq!(read(&follower, key(30)).unwrap(), pairs_of(&small_engine()));
    follower.snaps.installed(pin.key());
    assert_eq!(follower.names().len(), 0);
    drop(pin);
    assert_eq!(follower.snaps.stats().files, 0);
}

#[test]
fn startup_keeps_only_snapshots_that_are_being_installed() {
    let (follower, ..) = follower();
    build(&follower, key(20), &region("", ""), &small_engine());
    follower.files.set_contents("rev_7_2_29.snap", b"of an older attempt".to_vec());
    follower.files.set_contents("rev_7_2_31.snap.tmp", b"half".to_vec());
    follower.files.set_contents("readme", b"not ours".to_vec());
    let restarted = store_with(follower.files.clone(), &[key(30), key(99)]);
    assert_eq!(restarted.names(), ["readme", "rev_7_2_30.snap"]);
    for millis in [0, 1_000_000] {
        restarted.snaps.delete_stale(Micros::default().plus_millis(millis), 1);
    }
    assert_eq!(read(&restarted, key(30)).unwrap(), pairs_of(&small_engine()), "kept until it is installed");
    restarted.snaps.installed(&key(30));
    assert_eq!(restarted.names(), ["readme"]);
    let restarted = store_with(follower.files, &[]);
    assert_eq!(restarted.names(), ["readme"]);
}

#[test]
fn snapshot_files_of_a_destroyed_peer_are_deleted() {
    let (follower, ..) = follower();
    for region_id in [7, 8] {
        build(&follower, SnapKey { region_id, ..key(20) }, &region("", ""), &small_engine());
    }
    let _pin = follower.snaps.pin(&key(30)).unwrap();
    let _sender = follower.snaps.open_for_sending(&key(20)).unwrap();
    follower.snaps.forget_region(7);
    assert_eq!(follower.names(), ["gen_7_2_20.snap", "gen_8_2_20.snap"], "one is being sent");
}

/// A fake snapshot directory with limited space. It also checks that the snapshot manager does not hold its
/// mutex while it deletes a file. To do so, each deletion calls the manager's `pin` and `stats`, which need
/// that mutex.
#[derive(Clone, Default)]
struct WatchedFiles {
    files: MemFiles,
    free: Arc<Mutex<Option<u64>>>,
    snaps: Arc<OnceLock<SnapManager>>,
    deleted_names: Arc<Mutex<Vec<String>>>,
}

impl SnapFiles for WatchedFiles {
    fn create(&self, name: &str) -> std::io::Result<Box<dyn kv::snap::SnapFile>> {
        self.files.create(name)
    }

    fn open(&self, name: &str) -> std::io::Result<Box<dyn std::io::Read + Send>> {
        self.files.open(name)
    }

    fn rename(&self, from: &str, to: &str) -> std::io::Result<()> {
        self.files.rename(from, to)
    }

    fn delete(&self, name: &str) -> std::io::Result<()> {
        if let Some(snaps) = self.snaps.get().filter(|_| name.ends_with(".snap")) {
            // A raft poller may make these calls during the deletion. They would deadlock if the lock were
            // held.
            assert!(snaps.pin(&key(30)).is_none(), "{name} can be pinned while it is deleted");
            assert_eq!(snaps.stats().files, 0, "{name} counts while it is deleted");
            self.deleted_names.lock().unwrap().push(name.to_owned());
        }
        self.files.delete(name)
    }

    fn list(&self) -> std::io::Result<Vec<(String, u64)>> {
        self.files.list()
    }

    fn free_bytes(&self) -> std::io::Result<u64> {
        Ok(self.free.lock().unwrap().unwrap_or(u64::MAX))
    }
}

/// Sets up a follower that has received a snapshot at log index 30. Returns the follower's files, its
/// snapshot manager, the snapshot's Raft message, and the contents of the snapshot file.
fn watched_follower() -> (WatchedFiles, SnapManager, Snapshot, Vec<u8>) {
    let leader = store();
    let snapshot = build(&leader, key(30), &region("", ""), &small_engine());
    let bytes = bytes_to_send(&leader, key(30));
    let files = WatchedFiles::default();
    let snaps = SnapManager::open(Arc::new(files.clone()), LIMITS, &BTreeSet::new()).unwrap();
    let mut receiver = snaps.begin_receiving(&snapshot).unwrap();
    receiver.append(&bytes).unwrap();
    receiver.finish().unwrap();
    assert!(files.snaps.set(snaps.clone()).is_ok());
    (files, snaps, snapshot, bytes)
}

#[test]
fn file_deletion_does_not_hold_the_manager_lock() {
    let deletions: [fn(&SnapManager); 4] = [
        |snaps| snaps.installed(&key(30)),
        |snaps| snaps.forget_region(7),
        |snaps| snaps.pin(&key(30)).unwrap().discard(),
        |snaps| {
            snaps.delete_stale(Micros(0), 1);
            snaps.delete_stale(Micros(1_000_000), 1);
        },
    ];
    for delete in deletions {
        let (files, snaps, snapshot, bytes) = watched_follower();
        delete(&snaps);
        assert_eq!(*files.deleted_names.lock().unwrap(), ["rev_7_2_30.snap"]);
        assert_eq!(files.list().unwrap(), [], "it is still there");
        assert_eq!(snaps.stats().bytes, 0);
        let mut receiver = snaps.begin_receiving(&snapshot).unwrap();
        receiver.append(&bytes).unwrap();
        receiver.finish().unwrap();
        assert!(snaps.pin(&key(30)).is_some(), "its name is free again");
    }
}

#[test]
fn snapshot_transfer_reserves_space_before_its_first_byte() {
    let (files, snaps, ..) = watched_follower();
    let other = |index| SnapKey { region_id: 8, ..key(index) };
    *files.free.lock().unwrap() = Some(1000);
    let error = snaps.admit(&other(1), 501).map(drop).unwrap_err();
    assert!(matches!(error, Error::NoSpace { needed: 1002, free: 1000 }), "{error}");
    let first = snaps.admit(&other(1), 300).unwrap();
    assert!(matches!(snaps.admit(&other(1), 1).map(drop), Err(Error::InUse(_))));
    let error = snaps.admit(&other(2), 201).map(drop).unwrap_err();
    assert!(matches!(error, Error::NoSpace { needed: 1002, .. }), "all that come at once count: {error}");
    let second = snaps.admit(&other(2), 200).unwrap();
    assert!(matches!(snaps.admit(&other(3), 0).map(drop), Err(Error::TooMany(2))));
    assert_eq!(snaps.stats().receiving, 2);
    assert_eq!(files.list().unwrap().len(), 1, "a permit has made a file");
    drop((first, second));
    assert_eq!(snaps.stats().receiving, 0, "a permit that is dropped frees its place");
    *files.free.lock().unwrap() = None;
    assert!(matches!(snaps.admit(&other(1), 1 << 20).map(drop), Err(Error::Full { .. })));
}

#[test]
fn latest_snapshot_is_reused_while_it_is_valid() {
    let store = store();
    let left_region = region("", "m");
    assert!(store.snaps.reusable(&left_region, 0).is_none());
    let built = store.snaps.build(&key(30), &left_region, &small_engine()).unwrap();
    assert_eq!(store.snaps.reusable(&left_region, 30), Some((key(30), built)));
    assert_eq!(store.snaps.reusable(&left_region, 31), None, "the log begins behind it");
    assert_eq!(store.snaps.reusable(&region("", ""), 0), None, "the region has changed");
    let mut contents = store.files.contents("gen_7_2_30.snap").unwrap();
    *contents.last_mut().unwrap() ^= 1;
    store.files.set_contents("gen_7_2_30.snap", contents);
    assert_eq!(store.snaps.reusable(&left_region, 0), None, "it is damaged");
    let newer = store.snaps.build(&key(40), &left_region, &small_engine()).unwrap();
    assert_eq!(store.snaps.reusable(&left_region, 0), Some((key(40), newer)));
    store.snaps.forget_region(7);
    assert_eq!(store.snaps.reusable(&left_region, 0), None);
}

#[test]
fn generated_snapshots_are_deleted_when_the_log_is_compacted_past_them() {
    let leader = store();
    for region_id in [7, 8] {
        build(&leader, SnapKey { region_id, ..key(30) }, &region("", ""), &small_engine());
    }
    leader.snaps.delete_compacted(7, 30);
    assert_eq!(leader.names().len(), 2, "entry 31 is there, to go on with");
    let sender = leader.snaps.open_for_sending(&key(30)).unwrap();
    leader.snaps.delete_compacted(7, 31);
    assert_eq!(leader.names().len(), 2, "it is being sent");
    drop(sender);
    leader.snaps.delete_compacted(7, 31);
    assert_eq!(leader.names(), ["gen_8_2_30.snap"]);
    let (follower, ..) = follower();
    follower.snaps.delete_compacted(7, 31);
    assert_eq!(follower.names(), ["rev_7_2_30.snap"], "it is about to be installed");
}

#[test]
fn store_keeps_one_snapshot_per_region() {
    let (leader, follower) = (store(), store());
    let snapshots = [30, 40, 50].map(|index| {
        let snapshot = build(&leader, key(index), &region("", ""), &small_engine());
        (snapshot, bytes_to_send(&leader, key(index)))
    });
    let [(first, first_bytes), (second, second_bytes), (third, _)] = &snapshots;
    build(&follower, key(20), &region("", ""), &small_engine());
    build(&follower, SnapKey { region_id: 8, ..key(20) }, &region("", ""), &small_engine());
    receive(&follower, first, first_bytes).unwrap();
    assert_eq!(follower.names(), ["gen_8_2_20.snap", "rev_7_2_30.snap"], "whoever is sent one does not lead");

    let mut newer = follower.snaps.begin_receiving(second).unwrap();
    assert_eq!(follower.names(), ["gen_8_2_20.snap", "rev_7_2_40.snap.tmp"], "its message came too late");
    assert!(matches!(follower.snaps.begin_receiving(first), Err(Error::InUse(other)) if other == key(40)));
    let newest = follower.snaps.begin_receiving(third).unwrap();
    assert!(
        matches!(newer.append(second_bytes), Err(Error::InUse(_))),
        "another leader has sent a newer one"
    );
    drop((newer, newest));
    assert_eq!(follower.names(), ["gen_8_2_20.snap"]);

    receive(&follower, second, second_bytes).unwrap();
    let pin = follower.snaps.pin(&key(40)).unwrap();
    assert!(matches!(follower.snaps.begin_receiving(third), Err(Error::InUse(other)) if other == key(40)));
    follower.snaps.installed(pin.key());
    follower.snaps.begin_receiving(third).unwrap();
}
