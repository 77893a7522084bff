//! Loads and encodes the values that are stored under the keys of [`super::keys`].
//!
//! Each log entry is stored with its own CRC32 in front of the protobuf message. Raft cannot repair an entry
//! that was acknowledged and is later read back with different contents, so such damage must be detected. The
//! database's own checksums are not trusted with that: one flipped bit in its journal can make it drop
//! fsynced data without reporting an error.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use proto::eraftpb::Entry;
use proto::raft_serverpb::{
    RaftApplyState, RaftLocalState, RaftTruncatedState, RegionLocalState, StoreIdent,
};

use super::keys;
use crate::engine::{Cf, Engines, Error, Read, Result};
use crate::raftstore::RegionId;

/// Length in bytes of the checksum in front of a stored log entry.
const CRC_BYTES: usize = 4;

/// Loads a region's Raft state from raftdb. Returns `None` if it has none.
///
/// # Errors
/// Fails if the storage engine fails, or with [`Error::Corrupt`] if the value cannot be decoded. All `load_*`
/// functions in this module fail in the same way.
pub fn load_raft_state(raftdb: &dyn Read, region_id: RegionId) -> Result<Option<RaftLocalState>> {
    load(raftdb, &keys::raft_state_key(region_id), || format!("raft state of region {region_id}"))
}

/// Loads a region's apply state from kvdb. Returns `None` if it has none.
pub fn load_apply_state(kvdb: &dyn Read, region_id: RegionId) -> Result<Option<RaftApplyState>> {
    load(kvdb, &keys::apply_state_key(region_id), || format!("apply state of region {region_id}"))
}

/// Loads the index and term of a region's last applied entry. Returns `None` if the region has no apply
/// state, or if that entry is missing from its log.
pub fn last_applied(engines: &Engines, region_id: RegionId) -> Result<Option<RaftTruncatedState>> {
    let Some(state) = load_apply_state(&*engines.kv, region_id)? else { return Ok(None) };
    let index = state.applied_index;
    if let Some(truncated) = state.truncated_state.filter(|truncated| truncated.index == index) {
        return Ok(Some(truncated));
    }
    let entry = load_entry(&*engines.raft, region_id, index)?;
    Ok(entry.map(|entry| RaftTruncatedState { index, term: entry.term }))
}

/// Loads a region's `RegionLocalState` from kvdb. Returns `None` if it has none.
pub fn load_region_state(kvdb: &dyn Read, region_id: RegionId) -> Result<Option<RegionLocalState>> {
    load(kvdb, &keys::region_state_key(region_id), || format!("state of region {region_id}"))
}

/// Loads the states of all regions from kvdb, including tombstones, in ascending order of region id.
pub fn load_region_states(kvdb: &dyn Read) -> Result<Vec<RegionLocalState>> {
    let range = keys::region_state_range();
    let mut states = Vec::new();
    let (lower, upper) = (range.start.as_ref(), range.end.as_ref());
    for pair in kvdb.range(Cf::Raft, std::ops::Bound::Included(lower), std::ops::Bound::Excluded(upper))? {
        let (key, value) = pair?;
        let Some(region_id) = keys::decode_region_state_key(&key) else {
            return Err(corrupt(
                format!("the database key {:?}, which is among the keys that hold region metadata", key),
                "the key is not a valid region state key",
            ));
        };
        states.push(decode(value, || format!("state of region {region_id}"))?);
    }
    Ok(states)
}

/// Loads from kvdb the Raft state that was saved when a region began to install a snapshot. Returns `None` if
/// there is none.
pub fn load_snapshot_raft_state(kvdb: &dyn Read, region_id: RegionId) -> Result<Option<RaftLocalState>> {
    let description =
        || format!("Raft state that was saved for the snapshot installation of region {region_id}");
    load(kvdb, &keys::snapshot_raft_state_key(region_id), description)
}

/// Loads the store's cluster id and store id from either database. Returns `None` before the bootstrap.
pub fn load_store_ident(db: &dyn Read) -> Result<Option<StoreIdent>> {
    load(db, &keys::store_ident_key(), || "identity of the store".to_owned())
}

/// Loads the database's format version. Returns `None` if no version has been written.
pub fn load_format_version(db: &dyn Read) -> Result<Option<u32>> {
    let Some(value) = db.get(Cf::Raft, &keys::format_version_key())? else { return Ok(None) };
    match <[u8; 4]>::try_from(value.as_ref()) {
        Ok(bytes) => Ok(Some(u32::from_be_bytes(bytes))),
        Err(_) => Err(corrupt("format version".to_owned(), "the value is not four bytes long")),
    }
}

/// Encodes a format version as four big-endian bytes.
pub fn encode_format_version(version: u32) -> Bytes {
    Bytes::copy_from_slice(&version.to_be_bytes())
}

/// Loads from raftdb the index up to which (inclusive) a region's log entries have been deleted. Returns 0 if
/// none have been deleted.
pub fn load_raft_gc_index(raftdb: &dyn Read, region_id: RegionId) -> Result<u64> {
    let Some(value) = raftdb.get(Cf::Raft, &keys::raft_gc_key(region_id))? else { return Ok(0) };
    match <[u8; 8]>::try_from(value.as_ref()) {
        Ok(bytes) => Ok(u64::from_be_bytes(bytes)),
        Err(_) => Err(corrupt(
            format!("index of the last deleted log entry of region {region_id}"),
            "the value is not eight bytes long",
        )),
    }
}

/// Encodes the index of the last deleted log entry as eight big-endian bytes.
pub fn encode_raft_gc_index(index: u64) -> Bytes {
    Bytes::copy_from_slice(&index.to_be_bytes())
}

/// Encodes a log entry for storage: a CRC32, followed by the protobuf message.
pub fn encode_entry(entry: &Entry) -> Bytes {
    let mut value = BytesMut::with_capacity(CRC_BYTES + entry.encoded_len());
    value.put_u32(0);
    entry.encode(&mut value).expect("encoding into a growable buffer cannot fail");
    let crc = crc32fast::hash(&value[CRC_BYTES..]);
    value[..CRC_BYTES].copy_from_slice(&crc.to_be_bytes());
    value.freeze()
}

/// Decodes a stored log entry and verifies its checksum. The entry shares the memory of `value`.
///
/// # Errors
/// [`Error::Corrupt`], with the region and the index, if `value` is not the output of [`encode_entry`] for an
/// entry at `index`.
pub fn decode_entry(region_id: RegionId, index: u64, value: Bytes) -> Result<Entry> {
    let corrupt_entry =
        |problem: &str| corrupt(format!("raft log of region {region_id}, entry {index}"), problem);
    let Some(crc) = value.first_chunk::<CRC_BYTES>() else {
        return Err(corrupt_entry("the stored entry is too short to hold its checksum"));
    };
    let crc = u32::from_be_bytes(*crc);
    let message = value.slice(CRC_BYTES..);
    if crc32fast::hash(&message) != crc {
        return Err(corrupt_entry("the stored entry's checksum does not match its contents"));
    }
    let entry = Entry::decode(message).map_err(|error| corrupt_entry(&error.to_string()))?;
    if entry.index != index {
        return Err(corrupt_entry(&format!(
            "the stored entry has the index {}, which differs from the index in its key",
            entry.index
        )));
    }
    Ok(entry)
}

/// Loads the log entry at `index` from raftdb. Returns `None` if it does not exist.
pub fn load_entry(raftdb: &dyn Read, region_id: RegionId, index: u64) -> Result<Option<Entry>> {
    match raftdb.get(Cf::Raft, &keys::raft_log_key(region_id, index))? {
        None => Ok(None),
        Some(value) => decode_entry(region_id, index, value).map(Some),
    }
}

fn load<M: Message + Default>(
    db: &dyn Read,
    key: &[u8],
    location: impl FnOnce() -> String,
) -> Result<Option<M>> {
    db.get(Cf::Raft, key)?.map(|value| decode(value, location)).transpose()
}

fn decode<M: Message + Default>(value: Bytes, location: impl FnOnce() -> String) -> Result<M> {
    M::decode(value).map_err(|error| corrupt(location(), &error.to_string()))
}

fn corrupt(location: String, problem: &str) -> Error {
    Error::Corrupt { place: location, what: problem.to_owned() }
}
