//! Groups the keys of a transaction into requests.

use bytes::Bytes;

use crate::codec::encode_key;

/// Maximum total length of the keys and values in one request, in bytes. The first pair is allowed regardless
/// of its length.
const REQUEST_BYTES_MAX: usize = 1 << 20;
/// Maximum number of keys in one request. A limit on the request's bytes alone is not enough, because the
/// store writes a lock and a write record for each key, which take more space than the key.
pub(super) const REQUEST_KEYS_MAX: usize = 4096;

/// Returns how many keys from the start of `keys` fit into one request. The result is at least 1.
///
/// The request goes to the region of `keys[0]`, and `end` is that region's end key. `more` returns the extra
/// bytes that the request carries for a key, such as its value. Counting also stops at a key that sorts
/// before `keys[0]`, because that key may be in an earlier region.
pub(super) fn group(keys: &[Bytes], end: &[u8], more: impl Fn(&Bytes) -> usize) -> usize {
    let mut bytes = 0;
    let fits = |key: &&Bytes| {
        bytes += key.len() + more(key);
        bytes <= REQUEST_BYTES_MAX && **key >= keys[0] && (end.is_empty() || encode_key(key)[..] < *end)
    };
    keys.iter().take(REQUEST_KEYS_MAX).take_while(fits).count().max(1)
}
