//! Scans all data of a region to compute its checksum, or its size and split keys.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Bound;

use bytes::Bytes;
use proto::metapb::Region;

use crate::codec::encoded_len;
use crate::engine::{Cf, Iter, Read, Result};
use crate::raftstore::meta::region::end_bound;

fn pairs_of<'a>(data: &'a dyn Read, region: &Region, cf: Cf) -> Result<Iter<'a>> {
    data.range(cf, Bound::Included(&region.start_key[..]), end_bound(&region.end_key))
}

/// Calls `visit` for each key and value of a region, in key order across all data column families.
fn for_each_pair(data: &dyn Read, region: &Region, mut visit: impl FnMut(Bytes, &[u8])) -> Result<()> {
    let mut cf_iters = Vec::new();
    // A min-heap of the next pair from each column family, with that family's position in `cf_iters`.
    let mut heads = BinaryHeap::new();
    for (cf_index, cf) in Cf::DATA.into_iter().enumerate() {
        let mut pairs = pairs_of(data, region, cf)?;
        heads.extend(pairs.next().transpose()?.map(|(key, value)| Reverse((key, cf_index, value))));
        cf_iters.push(pairs);
    }
    while let Some(Reverse((key, cf_index, value))) = heads.pop() {
        visit(key, &value);
        heads.extend(
            cf_iters[cf_index].next().transpose()?.map(|(key, value)| Reverse((key, cf_index, value))),
        );
    }
    Ok(())
}

/// Returns a checksum of all keys and values of a region, and their size in bytes.
///
/// # Errors
/// Fails if the storage engine fails.
pub(super) fn checksum(data: &dyn Read, region: &Region) -> Result<(Bytes, u64)> {
    let (mut hasher, mut bytes) = (crc32fast::Hasher::new(), 0);
    for cf in Cf::DATA {
        for pair in pairs_of(data, region, cf)? {
            let (key, value) = pair?;
            bytes += (key.len() + value.len()) as u64;
            for part in [cf.name().as_bytes(), &key, &value] {
                // Hash the length too, so that moving a byte from a key to its value changes the checksum.
                hasher.update(&(part.len() as u64).to_be_bytes());
                hasher.update(part);
            }
        }
    }
    Ok((Bytes::copy_from_slice(&hasher.finalize().to_be_bytes()), bytes))
}

/// Returns the total size in bytes of a region's keys and values, and its split keys. There are split keys
/// only if the size exceeds `bytes_max`. They divide the region into parts of about `split_bytes`, and the
/// last part has at least half that size.
///
/// # Errors
/// Fails if the storage engine fails.
pub(super) fn measure(
    data: &dyn Read,
    region: &Region,
    bytes_max: u64,
    split_bytes: u64,
) -> Result<(u64, Vec<Bytes>)> {
    let (mut bytes, mut part_bytes, mut split_points) = (0, 0, Vec::<(Bytes, u64)>::new());
    for_each_pair(data, region, |key, value| {
        let key_and_value = (key.len() + value.len()) as u64;
        if part_bytes >= split_bytes {
            let split_key = strip_timestamp(&key);
            if split_key > region.start_key {
                split_points.push((split_key, bytes));
            }
            part_bytes = 0;
        }
        part_bytes += key_and_value;
        bytes += key_and_value;
    })?;
    if bytes <= bytes_max {
        return Ok((bytes, Vec::new()));
    }
    if split_points.last().is_some_and(|(_, bytes_before)| bytes - bytes_before < split_bytes / 2) {
        split_points.pop();
    }
    let mut keys: Vec<Bytes> = split_points.into_iter().map(|(key, _)| key).collect();
    keys.sort();
    keys.dedup();
    Ok((bytes, keys))
}

/// Strips the MVCC timestamp from `key`, so that a split never separates the versions of one key. Returns
/// `key` unchanged if it does not look like an encoded key with a timestamp.
fn strip_timestamp(key: &Bytes) -> Bytes {
    match encoded_len(key) {
        Some(end) if key.len() == end + VERSION_BYTES => key.slice(..end),
        _ => key.clone(),
    }
}

/// Length in bytes of the MVCC timestamp that follows an encoded key.
const VERSION_BYTES: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::encode_key;
    use crate::engine::{Engine, MemEngine, WriteBatch};

    fn engine(pairs: &[(Cf, &str, usize)]) -> MemEngine {
        let engine = MemEngine::new();
        let mut batch = WriteBatch::new();
        pairs.iter().for_each(|(cf, key, bytes)| batch.put(*cf, (*key).to_owned(), vec![7; *bytes]));
        engine.write(batch).unwrap();
        engine
    }

    fn region(start: &'static str, end: &'static str) -> Region {
        Region { start_key: start.into(), end_key: end.into(), ..Region::default() }
    }

    #[test]
    fn checksum_covers_exactly_the_data_of_the_region() {
        let pairs = [(Cf::Default, "b", 3), (Cf::Write, "c", 3)];
        let sum = |pairs: &[_]| checksum(&engine(pairs), &region("b", "m")).unwrap().0;
        let baseline = sum(&pairs);
        assert_eq!(sum(&[pairs[0], pairs[1], (Cf::Default, "m", 1), (Cf::Lock, "a", 1)]), baseline);
        for other in [
            &pairs[..1],
            &[pairs[0], (Cf::Write, "c", 4)],
            &[pairs[0], (Cf::Lock, "c", 3)],
            &[pairs[0], (Cf::Write, "d", 3)],
        ] {
            assert_ne!(sum(other), baseline, "{other:?}");
        }
    }

    #[test]
    fn large_region_is_split_into_parts_of_similar_size() {
        let pairs: Vec<(Cf, String, usize)> = (10..50).map(|n| (Cf::Default, format!("k{n}"), 97)).collect();
        let pairs: Vec<(Cf, &str, usize)> =
            pairs.iter().map(|(cf, key, bytes)| (*cf, &key[..], *bytes)).collect();
        let split_keys = |max, split| {
            let (bytes, keys) = measure(&engine(&pairs), &region("", ""), max, split).unwrap();
            assert_eq!(bytes, 4000);
            keys.iter().map(|key| String::from_utf8(key.to_vec()).unwrap()).collect::<Vec<String>>().join(" ")
        };
        assert_eq!(split_keys(4000, 1000), "");
        assert_eq!(split_keys(3999, 1000), "k20 k30 k40");
        assert_eq!(split_keys(3000, 1800), "k28", "what is left is no part of its own");
        assert_eq!(split_keys(3000, 9000), "", "nothing can be gained");
    }

    #[test]
    fn all_column_families_count_towards_the_split_size() {
        let pairs = ["a", "b", "c", "d"].map(|key| [(Cf::Default, key, 99), (Cf::Write, key, 99)]);
        let found = measure(&engine(pairs.as_flattened()), &region("", ""), 600, 400).unwrap();
        assert_eq!(found, (800, vec!["c".into()]));
    }

    #[test]
    fn split_key_never_separates_versions_of_a_key() {
        for key in [&b""[..], b"a", b"12345678", b"123456789012345", b"\xff\xff"] {
            let encoded = encode_key(key);
            let with_version = Bytes::from([&encoded[..], &42u64.to_be_bytes()].concat());
            assert_eq!(strip_timestamp(&with_version), encoded, "{key:?}");
            assert_eq!(strip_timestamp(&Bytes::from(encoded.clone())), encoded, "a lock has no version");
        }
        for plain in [&b""[..], b"k", b"a key that nobody has encoded, which is long enough"] {
            assert_eq!(strip_timestamp(&Bytes::copy_from_slice(plain)), plain);
        }
    }
}
