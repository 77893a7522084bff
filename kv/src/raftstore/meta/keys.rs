//! Every key that the raftstore writes. All of them live in [`crate::engine::Cf::Raft`], of raftdb or kvdb,
//! so that no user key ever collides with one.
//!
//! | key | bytes | value | database |
//! |---|---|---|---|
//! | [`raft_log_key`] | 01 02 region 01 index | `Entry`, with its CRC32 | raftdb |
//! | [`raft_state_key`] | 01 02 region 02 | `RaftLocalState` | raftdb |
//! | [`apply_state_key`] | 01 02 region 03 | `RaftApplyState` | kvdb |
//! | [`snapshot_raft_state_key`] | 01 02 region 04 | `RaftLocalState` at the snapshot being installed | kvdb |
//! | [`raft_gc_key`] | 01 02 region 05 | log entries are deleted up to this index, inclusive | raftdb |
//! | [`region_state_key`] | 01 03 region 01 | `RegionLocalState` | kvdb |
//! | [`store_ident_key`] | 01 01 | `StoreIdent` | both |
//! | [`format_version_key`] | 01 04 | `u32` | both |
//! | [`store_progress_key`] | 01 05 | `StoreProgress`; in kvdb, only its run | both |
//! | [`scheduler_limits_key`] | 01 06 | `Limits` | raftdb |
//! | [`scheduler_decisions_key`] | 01 07 | `Decisions` | raftdb |
//!
//! Ids and indexes are big-endian, so keys sort in numeric order, and the log entries of a region are
//! adjacent and ordered by index.

use std::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};

use crate::raftstore::RegionId;

/// The prefix byte of every key that the raftstore writes for its own state.
const LOCAL: u8 = 0x01;
/// The second byte of the database keys for a region's Raft log and states. A store of a release before 0.10 may
/// also have the bare key `[LOCAL, REGION_RAFT]`, which nothing reads.
const REGION_RAFT: u8 = 0x02;
/// Second byte of the keys for region states.
const REGION_META: u8 = 0x03;

const STORE_IDENT: [u8; 2] = [LOCAL, 0x01];
const REGION_RAFT_PREFIX: [u8; 2] = [LOCAL, REGION_RAFT];
const FORMAT_VERSION: [u8; 2] = [LOCAL, 0x04];
const STORE_PROGRESS: [u8; 2] = [LOCAL, 0x05];
const SCHEDULER_LIMITS: [u8; 2] = [LOCAL, 0x06];
const SCHEDULER_DECISIONS: [u8; 2] = [LOCAL, 0x07];

const LOG_SUFFIX: u8 = 0x01;
const RAFT_STATE_SUFFIX: u8 = 0x02;
const APPLY_STATE_SUFFIX: u8 = 0x03;
const SNAPSHOT_RAFT_STATE_SUFFIX: u8 = 0x04;
const RAFT_GC_SUFFIX: u8 = 0x05;
const REGION_STATE_SUFFIX: u8 = 0x01;

/// Length of a per-region key: two prefix bytes, the region id and one suffix byte.
const REGION_KEY_BYTES: usize = 2 + 8 + 1;
/// Length of a log key: a per-region key followed by the log index.
const LOG_KEY_BYTES: usize = REGION_KEY_BYTES + 8;

/// Returns the key of the store's identity, which is its cluster id and store id.
pub fn store_ident_key() -> Bytes {
    Bytes::from_static(&STORE_IDENT)
}

/// Returns the key of the database's format version.
pub fn format_version_key() -> Bytes {
    Bytes::from_static(&FORMAT_VERSION)
}

/// Returns the database key under which the store keeps its progress counters. They reveal whether a database
/// was restored from an old copy.
pub fn store_progress_key() -> Bytes {
    Bytes::from_static(&STORE_PROGRESS)
}

/// Returns the database key under which the store keeps upper bounds on the ids and timestamps that the
/// scheduler has allocated.
pub fn scheduler_limits_key() -> Bytes {
    Bytes::from_static(&SCHEDULER_LIMITS)
}

/// Returns the key under which a store keeps a backup of scheduler state. The backup records, for example,
/// which stores have left the cluster permanently.
pub fn scheduler_decisions_key() -> Bytes {
    Bytes::from_static(&SCHEDULER_DECISIONS)
}

/// Returns the key of the entry at `index` in a region's Raft log.
pub fn raft_log_key(region_id: RegionId, index: u64) -> Bytes {
    let mut key = BytesMut::with_capacity(LOG_KEY_BYTES);
    key.put_slice(&REGION_RAFT_PREFIX);
    key.put_u64(region_id);
    key.put_u8(LOG_SUFFIX);
    key.put_u64(index);
    key.freeze()
}

/// Returns the key of a region's Raft state, which is its hard state and last log index.
pub fn raft_state_key(region_id: RegionId) -> Bytes {
    region_key(REGION_RAFT, region_id, RAFT_STATE_SUFFIX)
}

/// Returns the key of a region's apply state, which is its applied index and truncated state.
pub fn apply_state_key(region_id: RegionId) -> Bytes {
    region_key(REGION_RAFT, region_id, APPLY_STATE_SUFFIX)
}

/// Returns the key under which kvdb keeps a copy of a region's Raft state while it installs a snapshot.
pub fn snapshot_raft_state_key(region_id: RegionId) -> Bytes {
    region_key(REGION_RAFT, region_id, SNAPSHOT_RAFT_STATE_SUFFIX)
}

/// Returns the key of the index up to which a region's log entries have been deleted.
pub fn raft_gc_key(region_id: RegionId) -> Bytes {
    region_key(REGION_RAFT, region_id, RAFT_GC_SUFFIX)
}

/// Returns the key of a region's `RegionLocalState`, which is its range, epoch, peers and peer state.
pub fn region_state_key(region_id: RegionId) -> Bytes {
    region_key(REGION_META, region_id, REGION_STATE_SUFFIX)
}

/// Returns the key range that holds the region states of all regions.
pub fn region_state_range() -> Range<Bytes> {
    Bytes::from_static(&[LOCAL, REGION_META])..Bytes::from_static(&[LOCAL, REGION_META + 1])
}

/// Returns the key range that holds a region's log, Raft state and apply state, in either database.
pub fn region_raft_range(region_id: RegionId) -> Range<Bytes> {
    region_key(REGION_RAFT, region_id, 0)..region_key(REGION_RAFT, region_id, u8::MAX)
}

/// Returns the region id in a region state key, or `None` for any other key.
pub fn decode_region_state_key(key: &[u8]) -> Option<RegionId> {
    let rest = key.strip_prefix(&[LOCAL, REGION_META])?;
    let (region_id, suffix) = split_u64(rest)?;
    (suffix == [REGION_STATE_SUFFIX]).then_some(region_id)
}

/// Returns the region id in the key of a region's log entry, Raft state or apply state
/// ([`region_raft_range`]), or `None` for any other key.
pub fn decode_region_raft_key(key: &[u8]) -> Option<RegionId> {
    Some(split_u64(key.strip_prefix(&REGION_RAFT_PREFIX)?)?.0)
}

/// Returns the region id and the index in a log key, or `None` for any other key.
pub fn decode_raft_log_key(key: &[u8]) -> Option<(RegionId, u64)> {
    let rest = key.strip_prefix(&REGION_RAFT_PREFIX)?;
    let (region_id, rest) = split_u64(rest)?;
    let (index, rest) = split_u64(rest.strip_prefix(&[LOG_SUFFIX])?)?;
    rest.is_empty().then_some((region_id, index))
}

fn region_key(kind: u8, region_id: RegionId, suffix: u8) -> Bytes {
    let mut key = BytesMut::with_capacity(REGION_KEY_BYTES);
    key.put_slice(&[LOCAL, kind]);
    key.put_u64(region_id);
    key.put_u8(suffix);
    key.freeze()
}

fn split_u64(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (number, rest) = bytes.split_first_chunk::<8>()?;
    Some((u64::from_be_bytes(*number), rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_the_documented_bytes() {
        let region = [0, 0, 0, 0, 0, 0, 1, 2];
        let expected_key = |prefix: &[u8], suffix: &[u8]| [prefix, &region, suffix].concat();
        let id = 0x0102;
        assert_eq!(raft_log_key(id, 0x0304), expected_key(&[1, 2], &[1, 0, 0, 0, 0, 0, 0, 3, 4]));
        assert_eq!(raft_state_key(id), expected_key(&[1, 2], &[2]));
        assert_eq!(apply_state_key(id), expected_key(&[1, 2], &[3]));
        assert_eq!(snapshot_raft_state_key(id), expected_key(&[1, 2], &[4]));
        assert_eq!(raft_gc_key(id), expected_key(&[1, 2], &[5]));
        assert_eq!(region_state_key(id), expected_key(&[1, 3], &[1]));
        assert_eq!(store_ident_key(), [1, 1].as_slice());
        assert_eq!(format_version_key(), [1, 4].as_slice());
    }

    #[test]
    fn log_keys_sort_by_region_then_index() {
        let ids = [0, 1, 255, 256, u64::from(u32::MAX), u64::MAX];
        let keys: Vec<Bytes> =
            ids.iter().flat_map(|&region| ids.map(|index| raft_log_key(region, index))).collect();
        assert!(keys.is_sorted());
        assert!(keys.iter().all(|key| key.len() == LOG_KEY_BYTES));
    }

    #[test]
    fn a_region_range_holds_exactly_the_keys_of_its_region() {
        for id in [1, 255, 256] {
            let range = region_raft_range(id);
            for key in [raft_log_key(id, 0), raft_log_key(id, u64::MAX), raft_gc_key(id), apply_state_key(id)]
            {
                assert!(range.contains(&key));
            }
            assert!(!range.contains(&raft_log_key(id - 1, u64::MAX)));
            assert!(!range.contains(&raft_state_key(id + 1)));
            assert!(!range.contains(&region_state_key(id)));
            assert!(!range.contains(&Bytes::from_static(&REGION_RAFT_PREFIX)));
            assert!(region_state_range().contains(&region_state_key(id)));
        }
        assert!(!region_state_range().contains(&format_version_key()));
    }

    #[test]
    fn decoding_inverts_encoding_and_rejects_other_keys() {
        assert_eq!(decode_raft_log_key(&raft_log_key(7, 9)), Some((7, 9)));
        assert_eq!(decode_region_state_key(&region_state_key(7)), Some(7));
        for other in [
            raft_state_key(7),
            region_state_key(7),
            store_ident_key(),
            Bytes::from_static(&REGION_RAFT_PREFIX),
        ] {
            assert_eq!(decode_raft_log_key(&other), None);
        }
        let longer = [raft_log_key(7, 9).as_ref(), &[0]].concat();
        assert_eq!(decode_raft_log_key(&longer), None);
        assert_eq!(decode_region_state_key(&raft_state_key(7)), None);
        assert_eq!(decode_region_state_key(&[]), None);
    }
}
