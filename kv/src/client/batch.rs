//! Groups the keys of a transaction into requests.

use bytes::Bytes;

use crate::codec::encode_key;

/// Keys and values of one request, in bytes; one pair always fits.
const REQUEST_BYTES_MAX: usize = 1 << 20;
/// Keys of one request: locks and write records take more than the keys.
pub(super) const REQUEST_KEYS_MAX: usize = 4096;

/// Returns how many leading `keys` fit into one request to the region that ends at `end`, and at least 1.
/// `more` returns the number of bytes that the request carries for a key in addition to the key itself.
pub(super) fn group(keys: &[Bytes], end: &[u8], more: impl Fn(&Bytes) -> usize) -> usize {
    let mut bytes = 0;
    let fits = |key: &&Bytes| {
        bytes += key.len() + more(key);
        bytes <= REQUEST_BYTES_MAX && (end.is_empty() || encode_key(key)[..] < *end)
    };
    keys.iter().take(REQUEST_KEYS_MAX).take_while(fits).count().max(1)
}
