//! The storage interface that request handlers use: snapshots to read from, and atomic batches of changes to
//! write.
//!
//! There are two implementations. [`StandaloneStorage`] uses a single engine without Raft, and is built in
//! part 1 of the course. The `raft` module sends every request through the raftstore. Results are delivered
//! by callback, because a store's threads must never block on a request.

pub mod raft;
pub mod region_reader;
mod standalone;

pub use standalone::{StandaloneReader, StandaloneStorage};

use std::ops::Bound;

use bytes::Bytes;
use proto::errorpb;
use proto::kvrpcpb::Context;

use crate::engine::{self, Cf, Iter};
pub use crate::modify::Modify;

/// The keys from `start` (inclusive) to `end` (exclusive). An empty `end` means unbounded, so the default
/// range contains all keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyRange {
    /// Start key (inclusive).
    pub start: Bytes,
    /// End key (exclusive). Empty means unbounded.
    pub end: Bytes,
}

impl KeyRange {
    /// Returns whether `key` is in the range.
    pub fn contains(&self, key: &[u8]) -> bool {
        key >= &self.start[..] && (self.end.is_empty() || key < &self.end[..])
    }

    /// Returns whether the range contains no keys, because `start` is not before a bounded `end`.
    pub fn is_empty(&self) -> bool {
        !self.end.is_empty() && self.start >= self.end
    }

    /// Returns whether the two ranges have a key in common.
    pub fn overlaps(&self, other: &KeyRange) -> bool {
        let starts_before_end = |a: &KeyRange, b: &KeyRange| b.end.is_empty() || a.start < b.end;
        !self.is_empty()
            && !other.is_empty()
            && starts_before_end(self, other)
            && starts_before_end(other, self)
    }

    /// Returns whether this range contains every key of `other`.
    pub fn covers(&self, other: &KeyRange) -> bool {
        let covers_end = self.end.is_empty() || (!other.end.is_empty() && other.end <= self.end);
        other.is_empty() || (self.start <= other.start && covers_end)
    }

    /// Returns the range as a pair of `Bound`s. Check [`KeyRange::is_empty`] first, because `BTreeMap::range`
    /// panics if the start is after the end.
    pub fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        let end = if self.end.is_empty() { Bound::Unbounded } else { Bound::Excluded(&self.end[..]) };
        (Bound::Included(&self.start[..]), end)
    }
}

/// The reason why a storage request failed.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Error {
    /// A region error: the client should retry, possibly on another region or store. It is returned in the
    /// response's `region_error` field.
    #[error("{}", .0.message)]
    Region(Box<errorpb::Error>),
    /// The request is invalid, and retrying it will not help.
    #[error("{0}")]
    Invalid(String),
    /// The response would exceed the size limit. A smaller request of the same kind would succeed.
    #[error("{0}")]
    TooLarge(String),
    /// The engine failed; the store is about to stop.
    #[error("{0}")]
    Engine(String),
    /// The outcome is unknown: the store has lost track of the request, which may have taken effect or may
    /// still do so.
    #[error("the outcome of the request is unknown: {0}")]
    Undetermined(String),
}

impl From<engine::Error> for Error {
    fn from(error: engine::Error) -> Error {
        match error {
            engine::Error::InvalidKey { .. } => Error::Invalid(error.to_string()),
            _ => Error::Engine(error.to_string()),
        }
    }
}

impl From<errorpb::Error> for Error {
    /// Converts a protobuf `errorpb::Error` to a storage error. If it has only a message text, it becomes
    /// [`Error::Invalid`]. If any other field is set, such as `not_leader`, it becomes a region error, which
    /// the client's region cache handles.
    fn from(error: errorpb::Error) -> Error {
        let message_only = errorpb::Error { message: error.message.clone(), ..errorpb::Error::default() };
        if message_only == error { Error::Invalid(error.message) } else { Error::Region(Box::new(error)) }
    }
}

/// The result of a storage call.
pub type Result<T> = std::result::Result<T, Error>;

/// A reader of a consistent, point-in-time snapshot.
pub trait Reader: Send {
    /// Returns the value of `key` in the column family `cf`, or `None` if the key does not exist.
    ///
    /// # Errors
    /// [`Error::Region`] if `key` is outside the reader's region.
    fn get_cf(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>>;

    /// Returns an iterator over the pairs from `start` (inclusive) to `end` (exclusive), limited to the
    /// reader's region. An empty bound means the region's bound. Use `.rev()` to scan backwards.
    ///
    /// # Errors
    /// Returns an error if the engine fails to read.
    fn scan_cf(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<Iter<'_>>;

    /// Returns the Raft term in which the snapshot was taken, or 0 for a storage without Raft.
    fn term(&self) -> u64;
}

/// A callback that receives the result of a request. It is called exactly once.
pub type Callback<T> = Box<dyn FnOnce(Result<T>) + Send>;

/// The storage that client requests read and write, either standalone or replicated through Raft.
pub trait Storage: Send + Sync {
    /// Passes `callback` a reader that sees every write acknowledged before this call.
    fn async_snapshot(&self, context: &Context, callback: Callback<Box<dyn Reader>>);

    /// Returns a reader at once, which is stale if this store has lost the leadership without knowing it. The
    /// caller must later succeed in a write or a snapshot of the reader's term, before it reveals what it has read.
    /// Returns `None` if the caller must use [`Storage::async_snapshot`].
    fn unconfirmed_snapshot(&self, _context: &Context) -> Option<Box<dyn Reader>> {
        None
    }

    /// Applies `modifies` atomically, and then calls `callback`. If `guard_term` is not 0, the write fails
    /// with `StaleCommand` unless it is proposed in exactly that Raft term.
    fn async_write(&self, context: &Context, guard_term: u64, modifies: Vec<Modify>, callback: Callback<()>);

    /// Returns the key range of the region in `context`, as an early check before a write queues for its
    /// latches. Uses only local state, which may be stale: a deposed leader can pass this check, and
    /// [`Storage::async_write`] then rejects the write.
    ///
    /// # Errors
    /// [`Error::Region`] if the write is already known to fail on this store.
    fn writable_range(&self, context: &Context) -> Result<KeyRange>;
}
