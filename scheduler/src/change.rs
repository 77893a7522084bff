//! The scheduler's persistent state as keys and values. Only this crate interprets them.
//!
//! | key | value | written when |
//! |---|---|---|
//! | `cluster` | cluster id, replicas | the cluster is created, or its number of replicas changes |
//! | `format` | [`FORMAT_VERSION`]; format 1 has no such key | the cluster is new, or is upgraded |
//! | `ids` | the exclusive upper bound of reserved ids | a block of ids has been used up |
//! | `tso` | the exclusive upper bound of reserved time, in milliseconds | a timestamp reaches the bound; the revision rises; the scheduler stops |
//! | `gc` | safe point of garbage collection | the safe point advances |
//! | `option/…` | a number | an administrator sets that option |
//! | `store/…` | `metapb::Store` | a store registers or moves |
//! | `region/…` | `metapb::Region` | a region's epoch changes |
//! | `hold/…` | a timestamp and an expiry time | a program, such as a backup, asks that garbage collection not pass that timestamp |
//! | `generation/…` | a store's generation: a counter on its disk, by which a store restored from an old copy is detected | the store reports a higher value |
//! | `bootstrapped` | 1, or the revision with which a rebuild ends | the cluster has regions that the scheduler may not know; a rebuild starts or ends |
//! | `key-format` | `recoverypb::KeyFormat` | it is decided |
//! | `updates` | the revision of the decisions that stores keep a copy of | one of them changes |

use crate::error::{Error, Result};

/// A write to the scheduler's persistent state. If a request causes the write, the write must be durable
/// before the response is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The key to write.
    pub key: Vec<u8>,
    /// The new value, or `None` to delete the key.
    pub value: Option<Vec<u8>>,
}

/// A key and its value.
pub type Pair = (Vec<u8>, Vec<u8>);

/// The key under which the cluster's id and number of replicas are stored. A state with only this key is a
/// cluster without stores.
pub const CLUSTER: &[u8] = b"cluster";
/// The version of the format in which this release stores the scheduler's state.
pub const FORMAT_VERSION: u64 = 2;
/// The key under which the format version of the scheduler's state is stored.
pub const FORMAT: &[u8] = b"format";
/// The key of a revision number. Every store keeps a backup of part of the scheduler's state, such as the
/// store list and the options, and this number is the version of that part. The key sorts last, so that if a
/// write is split into several batches, the number is persisted after the state that it describes.
pub(crate) const REVISION: &[u8] = b"updates";
/// The key that is present if the cluster already has regions, so that the first region must not be created
/// again. A value above 1 that also exceeds the stored [`REVISION`] marks an unfinished rebuild. A rebuild
/// therefore ends only when the revision is written, and so after everything that the rebuild has found.
pub(crate) const BOOTSTRAPPED: &[u8] = b"bootstrapped";
/// The key of the setting that says whether the cluster allows raw requests, transactions or both (its key
/// format).
pub(crate) const KEY_FORMAT: &[u8] = b"key-format";
/// The prefix of the keys of holds, which are expiring requests to keep the GC safe point at or below a
/// timestamp.
pub(crate) const HOLD: &[u8] = b"hold/";
/// The prefix of the keys that record the highest generation that each store has reported. A generation is a
/// counter on the store's disk that only increases. A store that reports a lower value than the recorded one
/// must have been restored from an old copy.
pub(crate) const GENERATION: &[u8] = b"generation/";
/// The key under which the upper bound of the reserved ids is stored.
pub(crate) const IDS: &[u8] = b"ids";
/// The key under which the upper bound of the allocated timestamps is stored.
pub(crate) const TSO: &[u8] = b"tso";
/// The key under which the GC safe point is stored.
pub(crate) const GC: &[u8] = b"gc";
/// The prefix of the keys of options.
pub(crate) const OPTION: &[u8] = b"option/";
/// The prefix of the keys of stores.
pub(crate) const STORE: &[u8] = b"store/";
/// The prefix of the keys of regions.
pub(crate) const REGION: &[u8] = b"region/";

impl Change {
    /// Returns whether this change raises the persisted upper bound below which timestamps may be allocated.
    pub fn is_timestamp_bound(&self) -> bool {
        self.key == TSO
    }

    /// Returns whether this write to the scheduler's stored state only records a region heartbeat or a
    /// store's periodic report. Losing such a write in a crash is harmless, because the store sends the data
    /// again.
    pub fn is_from_heartbeat(&self) -> bool {
        self.key.starts_with(REGION) || self.key.starts_with(GENERATION)
    }

    /// Returns whether this change affects state that the stores keep a copy of: the cluster's settings, its
    /// bootstrap flag, the key format, a store or an option.
    pub(crate) fn is_copied_to_stores(&self) -> bool {
        [CLUSTER, BOOTSTRAPPED, KEY_FORMAT, STORE, OPTION].iter().any(|prefix| self.key.starts_with(prefix))
    }

    /// Returns a change that sets `key` to `value`.
    pub(crate) fn put(key: &[u8], value: impl Into<Vec<u8>>) -> Change {
        Change { key: key.to_vec(), value: Some(value.into()) }
    }

    /// Returns a change that sets `key` to a number.
    pub(crate) fn put_number(key: &[u8], value: u64) -> Change {
        Change::put(key, value.to_be_bytes())
    }

    /// Returns a change that sets `key` to two numbers.
    pub(crate) fn put_numbers(key: &[u8], values: [u64; 2]) -> Change {
        Change::put(key, values.map(u64::to_be_bytes).concat())
    }

    /// Returns a change that deletes `key`.
    pub(crate) fn delete(key: Vec<u8>) -> Change {
        Change { key, value: None }
    }
}

/// Returns the key that consists of `prefix` and the big-endian `id`.
pub(crate) fn key_of(prefix: &[u8], id: u64) -> Vec<u8> {
    [prefix, &id.to_be_bytes()].concat()
}

/// Returns the key that consists of `prefix` followed by `name`.
pub(crate) fn named(prefix: &[u8], name: &str) -> Vec<u8> {
    [prefix, name.as_bytes()].concat()
}

/// Returns the format version of stored pairs, without interpreting any other key.
///
/// # Errors
/// [`Error::Corrupt`] if the version is not a number.
pub fn format_of(pairs: &[Pair]) -> Result<u64> {
    pairs.iter().find(|(key, _)| key == FORMAT).map_or(Ok(1), |(key, value)| number(key, value))
}

/// Decodes `value` as two numbers. `key` is used only in the error.
pub(crate) fn numbers(key: &[u8], value: &[u8]) -> Result<[u64; 2]> {
    let (first, second) = value.split_at_checked(8).ok_or_else(|| corrupt(key))?;
    Ok([number(key, first)?, number(key, second)?])
}

/// Decodes `value` as a number. `key` is used only in the error.
pub(crate) fn number(key: &[u8], value: &[u8]) -> Result<u64> {
    let bytes = value.try_into().map_err(|_| corrupt(key))?;
    Ok(u64::from_be_bytes(bytes))
}

/// Returns the error for a value under `key` that cannot be decoded.
pub(crate) fn corrupt(key: &[u8]) -> Error {
    Error::Corrupt(key.escape_ascii().to_string())
}
