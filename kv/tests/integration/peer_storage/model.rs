//! Test data for one region: its log entries, its snapshots and its expected contents. Each entry sets one
//! known key, so the expected data at any log index can be computed.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kv::engine::{Cf, Engine, MemEngine, Read, WriteBatch};
use kv::raftstore::peer_storage::conf_state_of;
use kv::snap::{SnapKey, SnapLimits, SnapManager};
use prost::Message;
use proto::eraftpb::{Entry, HardState, Snapshot, SnapshotMetadata};
use proto::metapb::{Peer, Region, RegionEpoch};
use proto::raft_serverpb::RaftSnapshotData;

use crate::peer_storage::disk::Disk;

pub const REGION: u64 = 7;

pub fn limits() -> SnapLimits {
    SnapLimits { sending_max: 2, receiving_max: 2, bytes_max: 1 << 20, free_bytes_min: 0 }
}

/// Returns the test region with the range from `start` to `end` and three peers.
pub fn region(start: &str, end: &str) -> Region {
    let key = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    Region {
        id: REGION,
        start_key: key(start),
        end_key: key(end),
        region_epoch: Some(RegionEpoch { conf_ver: 1, version: 1 }),
        peers: [1, 2, 3].map(|id| Peer::voter(id, id)).to_vec(),
    }
}

/// Returns the test region as an uninitialized peer knows it: with only an id.
pub fn unknown_region() -> Region {
    Region { id: REGION, ..Region::default() }
}

pub fn entry(index: u64, term: u64) -> Entry {
    Entry { index, term, data: format!("{index}@{term}").into_bytes().into(), ..Entry::default() }
}

/// Returns the entries `from..=to`, all with `term`.
pub fn entries(from: u64, to: u64, term: u64) -> Vec<Entry> {
    (from..=to).map(|index| entry(index, term)).collect()
}

pub fn hard_state(term: u64, vote: u64, commit: u64) -> HardState {
    HardState { term, vote, commit }
}

/// Returns the column family, key and value that entry `index` writes. The value is the index, so that
/// applying out of order is detected.
pub fn write_of(index: u64) -> (Cf, Bytes, Bytes) {
    let cf = Cf::DATA[(index % 3) as usize];
    let key = format!("{}{}", (b'b' + (index % 11) as u8) as char, index % 5);
    (cf, key.into_bytes().into(), format!("value of {index}").into_bytes().into())
}

type Data = BTreeMap<(Cf, Bytes), Bytes>;

/// Returns the region's expected data after the log is applied up to `index`.
pub fn data_at(index: u64, region: &Region) -> Data {
    let writes = (6..=index).map(write_of);
    let data: Data = writes.map(|(cf, key, value)| ((cf, key), value)).collect();
    data.into_iter().filter(|((_, key), _)| in_region(key, region)).collect()
}

pub fn in_region(key: &[u8], region: &Region) -> bool {
    key >= &region.start_key[..] && (region.end_key.is_empty() || key < &region.end_key[..])
}

/// Returns all user data in `db`.
pub fn data_of(db: &dyn Read) -> Data {
    use std::ops::Bound::Unbounded;
    let pairs = |cf| db.range(cf, Unbounded, Unbounded).unwrap().map(move |pair| (cf, pair.unwrap()));
    Cf::DATA.into_iter().flat_map(pairs).map(|(cf, (key, value))| ((cf, key), value)).collect()
}

/// Returns a leader's engine that has applied the log up to `index`, for a region that covers all keys.
pub fn leader_at(index: u64) -> MemEngine {
    let engine = MemEngine::new();
    let mut batch = WriteBatch::new();
    for (cf, key, value) in (6..=index).map(write_of) {
        batch.put(cf, key, value);
    }
    engine.write(batch).unwrap();
    engine
}

/// Generates a snapshot of `region` at `index` and `term` as a leader would, and returns it with the contents
/// of its file.
pub fn leaders_snapshot(region: &Region, index: u64, term: u64) -> (Snapshot, Vec<u8>) {
    let disk = Disk::new(usize::MAX);
    let snaps = SnapManager::open(Arc::new(disk.files), limits(), &Default::default()).unwrap();
    let key = SnapKey { region_id: region.id, term, index };
    let built = snaps.build(&key, region, &leader_at(index)).unwrap();
    let mut sender = snaps.open_for_sending(&key).unwrap();
    let mut file = Vec::new();
    while let Some(chunk) = sender.next_chunk(100).unwrap() {
        file.extend_from_slice(&chunk);
    }
    assert_eq!(file.len() as u64, built.file_size);
    let data = RaftSnapshotData {
        region: Some(region.clone()),
        file_size: built.file_size,
        meta: Some(built.meta),
        ..RaftSnapshotData::default()
    };
    let metadata = SnapshotMetadata { conf_state: Some(conf_state_of(region)), index, term };
    (Snapshot { data: data.encode_to_vec().into(), metadata: Some(metadata) }, file)
}
