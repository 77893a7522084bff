//! Write batches: lists of changes that an engine applies atomically.

use std::fmt;

use bytes::Bytes;
use prost::Message;
use proto::Shortened;

use super::{Cf, Result, check_key};

/// One operation in a [`WriteBatch`].
#[derive(Clone, PartialEq, Eq)]
pub enum Op {
    /// Sets a key.
    Put {
        /// The column family to write to.
        cf: Cf,
        /// The key to set.
        key: Bytes,
        /// The new value.
        value: Bytes,
    },
    /// Removes a key, if it is there.
    Delete {
        /// The column family to delete from.
        cf: Cf,
        /// The key to delete.
        key: Bytes,
    },
}

impl fmt::Debug for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Op::Put { cf, key, value } => f
                .debug_struct("Put")
                .field("cf", cf)
                .field("key", key)
                .field("value", &Shortened(value))
                .finish(),
            Op::Delete { cf, key } => f.debug_struct("Delete").field("cf", cf).field("key", key).finish(),
        }
    }
}

impl Op {
    /// Returns the column family that this operation changes.
    pub fn cf(&self) -> Cf {
        let (Op::Put { cf, .. } | Op::Delete { cf, .. }) = self;
        *cf
    }
}

/// A list of changes that an engine applies atomically. If a key is changed several times, the last change
/// wins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteBatch {
    ops: Vec<Op>,
    bytes: usize,
}

impl WriteBatch {
    /// Creates an empty batch.
    pub fn new() -> WriteBatch {
        WriteBatch::default()
    }

    /// Sets `key` to `value`.
    pub fn put(&mut self, cf: Cf, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        let (key, value) = (key.into(), value.into());
        self.bytes += key.len() + value.len();
        self.ops.push(Op::Put { cf, key, value });
    }

    /// Sets `key` to the protobuf encoding of `message`.
    pub fn put_msg(&mut self, cf: Cf, key: impl Into<Bytes>, message: &impl Message) {
        self.put(cf, key, message.encode_to_vec());
    }

    /// Removes `key`.
    pub fn delete(&mut self, cf: Cf, key: impl Into<Bytes>) {
        let key = key.into();
        self.bytes += key.len();
        self.ops.push(Op::Delete { cf, key });
    }

    /// Appends all changes of `other` to this batch.
    pub fn append(&mut self, other: WriteBatch) {
        self.bytes += other.bytes;
        self.ops.extend(other.ops);
    }

    /// Returns the batch's operations, in the order in which they were added.
    pub fn ops(&self) -> &[Op] {
        &self.ops
    }

    /// Consumes the batch and returns its operations, in the order in which they were added.
    pub fn into_ops(self) -> Vec<Op> {
        self.ops
    }

    /// Validates the length of every key in the batch. Each engine calls this before it writes anything.
    ///
    /// # Errors
    /// [`super::Error::InvalidKey`] if a key is empty or too long.
    pub fn check_keys(&self) -> Result<()> {
        self.ops.iter().try_for_each(|op| match op {
            Op::Put { key, .. } | Op::Delete { key, .. } => check_key(key),
        })
    }

    /// Returns whether the batch has no operations.
    pub fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }

    /// Returns the total length of all keys and values, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Removes all operations, but keeps the allocated capacity.
    pub fn clear(&mut self) {
        self.ops.clear();
        self.bytes = 0;
    }
}
