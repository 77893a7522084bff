//! TiKV's memcomparable encoding of transactional keys. It preserves the order of keys, even when a timestamp
//! is appended.
//!
//! | item | encoding |
//! |---|---|
//! | a key | [`encode_key`] |
//! | a version of a key | the encoded key, then the timestamp, inverted and big-endian, so that newer versions sort first |
//!
//! A key is split into groups of eight bytes, and the last group is padded with zeros. Each group is followed
//! by a marker byte: 255 minus the number of padding bytes. As a result, no encoded key is a prefix of
//! another.

/// Number of key bytes between two marker bytes in the memcomparable encoding.
const GROUP_BYTES: usize = 8;

/// Returns the memcomparable encoding of `key`.
pub fn encode_key(key: &[u8]) -> Vec<u8> {
    encode_with_spare(key, 0)
}

/// Encodes `key` into a buffer that can take `spare_bytes` more bytes without a reallocation.
fn encode_with_spare(key: &[u8], spare_bytes: usize) -> Vec<u8> {
    let mut encoded = Vec::with_capacity((key.len() / GROUP_BYTES + 1) * (GROUP_BYTES + 1) + spare_bytes);
    // If the key's length is a multiple of 8, the last group is all padding.
    for start in (0..=key.len()).step_by(GROUP_BYTES) {
        let group = &key[start..key.len().min(start + GROUP_BYTES)];
        let padding = GROUP_BYTES - group.len();
        encoded.extend_from_slice(group);
        encoded.resize(encoded.len() + padding, 0);
        encoded.push(u8::MAX - padding as u8);
    }
    encoded
}

/// Returns the length of the encoded key at the start of `bytes`, or `None` if `bytes` does not start with
/// one.
pub fn encoded_len(bytes: &[u8]) -> Option<usize> {
    for (n, group) in bytes.as_chunks::<{ GROUP_BYTES + 1 }>().0.iter().enumerate() {
        let padding = usize::from(u8::MAX - group[GROUP_BYTES]);
        if padding == 0 {
            continue;
        }
        let zeros = group.get(GROUP_BYTES.checked_sub(padding)?..GROUP_BYTES)?;
        return zeros.iter().all(|byte| *byte == 0).then_some((n + 1) * (GROUP_BYTES + 1));
    }
    None
}

/// Decodes a key. Returns `None` unless `encoded` is exactly one encoded key, without a timestamp or other
/// suffix.
pub fn decode_key(encoded: &[u8]) -> Option<Vec<u8>> {
    if encoded_len(encoded) != Some(encoded.len()) {
        return None;
    }
    let mut key = Vec::with_capacity(encoded.len());
    for group in encoded.as_chunks::<{ GROUP_BYTES + 1 }>().0 {
        let padding = usize::from(u8::MAX - group[GROUP_BYTES]);
        key.extend_from_slice(&group[..GROUP_BYTES - padding]);
    }
    Some(key)
}

/// Returns the smallest user key whose memcomparable encoding sorts at or after `bytes`. If `bytes` is an
/// encoded key, this simply decodes it. Unlike `decode_key`, it accepts any bytes, so a scan can use it to
/// continue at a region boundary.
pub fn first_key_from(mut bytes: &[u8]) -> Vec<u8> {
    let mut key = Vec::new();
    while bytes.get(GROUP_BYTES) == Some(&u8::MAX) {
        key.extend_from_slice(&bytes[..GROUP_BYTES]);
        bytes = &bytes[GROUP_BYTES + 1..];
    }
    // Keys whose last groups have equal bytes differ in their trailing zeros, and sort by their length.
    let group = &bytes[..bytes.len().min(GROUP_BYTES)];
    let without_zeros = group.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    let marker_length =
        bytes.get(GROUP_BYTES).and_then(|marker| GROUP_BYTES.checked_sub(usize::from(u8::MAX - marker)));
    let has_suffix = bytes.len() > GROUP_BYTES + 1;
    let length = marker_length.map_or(0, |length| length + usize::from(has_suffix));
    key.extend_from_slice(&group[..length.max(without_zeros)]);
    key
}

/// Encodes `key` and appends the timestamp `ts`, so that newer versions of a key sort first.
pub fn encode_version(key: &[u8], ts: u64) -> Vec<u8> {
    let mut encoded = encode_with_spare(key, size_of::<u64>());
    encoded.extend_from_slice(&(!ts).to_be_bytes());
    encoded
}

/// Splits an MVCC key into the user key (still encoded) and the timestamp that follows it. Returns `None` if
/// `encoded` does not have that form.
pub fn split_version(encoded: &[u8]) -> Option<(&[u8], u64)> {
    let (key, ts) = encoded.split_at_checked(encoded_len(encoded)?)?;
    Some((key, !u64::from_be_bytes(ts.try_into().ok()?)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn encoding_matches_tikv() {
        assert_eq!(encode_key(b""), [0, 0, 0, 0, 0, 0, 0, 0, 247]);
        assert_eq!(encode_key(b"\x01\x02\x03"), [1, 2, 3, 0, 0, 0, 0, 0, 250]);
        let full_group = [1, 2, 3, 4, 5, 6, 7, 8];
        assert_eq!(encode_key(&full_group), [&full_group[..], &[255, 0, 0, 0, 0, 0, 0, 0, 0, 247]].concat());
    }

    #[test]
    fn invalid_encoding_has_no_length_and_does_not_decode() {
        for invalid in [&b""[..], b"k", b"a key of somebody", &[255; 40], &[0, 0, 0, 0, 0, 0, 0, 0, 246]] {
            assert_eq!(encoded_len(invalid), None, "{invalid:?}");
            assert_eq!((decode_key(invalid), split_version(invalid)), (None, None), "{invalid:?}");
        }
    }

    /// Generates byte strings that consist mostly of the encoding's special cases: padding and marker bytes.
    fn edge_bytes() -> impl Strategy<Value = Vec<u8>> {
        prop::collection::vec(prop_oneof![4 => Just(0u8), 1 => Just(1), 2 => Just(255), 2 => 246u8..], 0..22)
    }

    proptest! {
        #[test]
        fn first_key_from_returns_smallest_key_encoded_at_or_after_the_bytes(
            bytes in edge_bytes(), other in edge_bytes()
        ) {
            let first = first_key_from(&bytes);
            prop_assert!(encode_key(&first) >= bytes);
            let prefixes = (0..first.len()).map(|length| first[..length].to_vec());
            for smaller in prefixes.chain([other.clone()]).filter(|key| *key < first) {
                prop_assert!(encode_key(&smaller) < bytes, "{:?} comes before {:?}", smaller, first);
            }
            prop_assert_eq!(&first_key_from(&encode_key(&other)), &other);
            prop_assert_eq!(first_key_from(&encode_version(&other, 7)), [&other[..], &[0]].concat());
        }

        #[test]
        fn encoding_preserves_key_order_and_is_self_delimiting(a: Vec<u8>, b: Vec<u8>, suffix: Vec<u8>) {
            prop_assert_eq!(encode_key(&a).cmp(&encode_key(&b)), a.cmp(&b));
            let encoded = encode_key(&a);
            prop_assert_eq!(encoded_len(&[&encoded[..], &suffix].concat()), Some(encoded.len()));
            prop_assert_eq!(decode_key(&encoded), Some(a));
        }

        #[test]
        fn versions_of_a_key_sort_contiguously_newest_first(a: Vec<u8>, b: Vec<u8>, older: u64, newer: u64) {
            let (older, newer) = (older.min(newer), older.max(newer));
            prop_assert_eq!(encode_version(&a, newer).cmp(&encode_version(&a, older)), older.cmp(&newer));
            let (key, version) = (encode_key(&a), encode_version(&a, newer));
            prop_assert_eq!(split_version(&version), Some((&key[..], newer)));
            if a != b {
                prop_assert_eq!(encode_version(&a, older).cmp(&encode_version(&b, newer)), a.cmp(&b));
            }
        }
    }
}
