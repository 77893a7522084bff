//! Counts the items of an encoded request, before it is decoded.
//!
//! An empty list item takes two bytes in a request, and up to a hundred in memory. A limit on the size of requests
//! therefore does not bound their memory.

/// The maximum number of items in one message: keys, pairs, mutations, ranges, transactions or log entries.
pub const ITEMS_MAX: usize = 1 << 20;
/// An upper bound on the memory of a decoded item, without its keys and values.
const ITEM_BYTES: usize = 128;

/// A message that a store receives.
pub trait Counted {
    /// Returns the number of items in the message `encoded`. A list of numbers counts one item for each byte.
    fn count_items(encoded: &[u8]) -> usize;
}

/// Returns an upper bound on the memory of the message `encoded` once it is decoded, in bytes.
pub(crate) fn decoded_bytes<T: Counted>(encoded: &[u8]) -> u64 {
    (encoded.len() + ITEM_BYTES * T::count_items(encoded)) as u64
}
