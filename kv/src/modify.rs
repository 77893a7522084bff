//! A single change to the data. Request handlers produce changes, Raft commands carry them, and the store
//! applies them.

use std::fmt;

use bytes::Bytes;
use proto::Shortened;

use crate::engine::Cf;

/// Approximate memory overhead of one change in bytes, excluding its keys and value.
const OVERHEAD_BYTES: usize = 64;

/// One change that a request asks for.
#[derive(Clone, PartialEq, Eq)]
pub enum Modify {
    /// Sets a key.
    Put {
        /// The column family to write to.
        cf: Cf,
        /// The key to set.
        key: Bytes,
        /// The new value.
        value: Bytes,
    },
    /// Removes a key.
    Delete {
        /// The column family to delete from.
        cf: Cf,
        /// The key to delete.
        key: Bytes,
    },
    /// Removes all keys of `start..end`. Removes from `start` to the end of the region if `end` is empty.
    DeleteRange {
        /// The column family to delete from.
        cf: Cf,
        /// Start key (inclusive).
        start: Bytes,
        /// End key (exclusive).
        end: Bytes,
    },
}

impl fmt::Debug for Modify {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Modify::Put { cf, key, value } => f
                .debug_struct("Put")
                .field("cf", cf)
                .field("key", key)
                .field("value", &Shortened(value))
                .finish(),
            Modify::Delete { cf, key } => f.debug_struct("Delete").field("cf", cf).field("key", key).finish(),
            Modify::DeleteRange { cf, start, end } => {
                f.debug_struct("DeleteRange").field("cf", cf).field("start", start).field("end", end).finish()
            }
        }
    }
}

impl Modify {
    /// Returns whether this change deletes a range.
    pub fn is_range(&self) -> bool {
        matches!(self, Modify::DeleteRange { .. })
    }

    /// Returns the approximate memory use of this change, in bytes.
    pub fn bytes(&self) -> u64 {
        let text = match self {
            Modify::Put { key, value, .. } => key.len() + value.len(),
            Modify::Delete { key, .. } => key.len(),
            Modify::DeleteRange { start, end, .. } => start.len() + end.len(),
        };
        (text + OVERHEAD_BYTES) as u64
    }

    /// Returns whether a write with these changes adds no user data, so that a nearly full store may accept
    /// it. That holds for deletions, for the locks of a transaction that deletes, and for the records that
    /// commit or roll back any transaction. Commits and rollbacks must be accepted, because garbage
    /// collection cannot free space while old locks remain.
    pub fn add_no_data(modifies: &[Modify]) -> bool {
        let unlocks = modifies.iter().any(|modify| matches!(modify, Modify::Delete { cf: Cf::Lock, .. }));
        modifies.iter().all(|modify| match modify {
            Modify::Delete { .. } | Modify::DeleteRange { .. } => true,
            Modify::Put { cf: Cf::Write, .. } if unlocks => true,
            // A lock or write record starts with its kind: delete, lock only, or rollback.
            Modify::Put { cf: Cf::Lock | Cf::Write, value, .. } => {
                matches!(value.first(), Some(b'D' | b'L' | b'R'))
            }
            Modify::Put { .. } => false,
        })
    }
}
