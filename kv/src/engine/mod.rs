//! Ordered key-value engines with column families, in which a store keeps its data.
//!
//! # Durability contract
//!
//! Every engine provides the following guarantees, and the raftstore relies on no others. The conformance
//! suite checks that the engines provide them, and the simulated disk checks that the raftstore needs no
//! more.
//!
//! 1. **Atomic.** A [`WriteBatch`] is visible and durable as a whole or not at all, across all column
//!    families.
//! 2. **Ordered.** A crash or power loss loses only a suffix of whole batches: if a batch survives, so does
//!    every batch written before it to the same engine.
//! 3. **Durable after sync.** Everything written before a successful [`Engine::sync`] survives a power loss.
//! 4. **Visible after write.** After [`Engine::write`] returns, every later read on any thread sees the
//!    batch. The batch also survives a process crash, but not necessarily a power loss.
//! 5. **Independent.** The two engines of a store lose their suffixes independently of each other.
//! 6. **Stable snapshots.** A [`Snapshot`] shows exactly the batches written before it was taken, until it is
//!    dropped.
//! 7. **Fail-stop.** After `write` or `sync` has returned an error, every later call fails too. The state on
//!    disk is then unknown, so the store must stop without sending another message or response.
//! 8. **Last write wins.** If a batch has several operations on one key, the last one takes effect.
//!
//! Keys are 1 to [`KEY_BYTES_MAX`] bytes long; an empty key is [`Error::InvalidKey`]. Values may be empty.

mod cf;
#[cfg(any(test, feature = "testkit"))]
pub mod conformance;
mod directory;
mod error;
mod fjall;
mod key;
mod memory;
#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "a test may take an I/O error for an absent file")]
pub(crate) mod tests;
mod write_batch;

pub use cf::Cf;
pub use error::{AFTER_DAMAGE, Error, Result};
pub use fjall::{CompactionPolicy, CompactionReport, Compactor, FjallEngine, FjallOptions};
pub use key::{KEY_BYTES_MAX, check_key};
pub use memory::MemEngine;
pub use write_batch::{Op, WriteBatch};

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

/// An iterator over the pairs of a range, in key order. Use `.rev()` to scan backwards.
pub type Iter<'a> = Box<dyn DoubleEndedIterator<Item = Result<(Bytes, Bytes)>> + Send + 'a>;

/// Read access to an engine's current state, or to a [`Snapshot`]. Once a read of the engine has seen one
/// change of a batch, every later read of the engine sees the whole batch.
pub trait Read: Send + Sync {
    /// Returns the value of `key` in the column family `cf`, or `None` if the key does not exist.
    ///
    /// # Errors
    /// Returns an error if the key is invalid, the read fails, or a block is corrupt.
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>>;

    /// Returns an iterator over the pairs whose keys are between the bounds. On an engine, the iterator sees
    /// a snapshot taken at this call.
    ///
    /// # Errors
    /// Returns an error if the engine cannot be read. Errors during the scan are returned by the iterator.
    fn range(&self, cf: Cf, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> Result<Iter<'_>>;
}

/// A consistent view of all column families. Pins old versions on disk: drop it as soon as it has been read.
pub type Snapshot = Arc<dyn Read>;

/// A storage engine that fulfils the module's durability contract. All threads of a store share it.
pub trait Engine: Read {
    /// Writes a batch atomically and makes it visible, without an fsync (guarantees 1, 2 and 4 of the
    /// module's durability contract). An empty batch is a no-op.
    ///
    /// # Errors
    /// After [`Error::InvalidKey`], nothing was written and the engine remains usable. After any other error,
    /// all later calls fail (guarantee 7).
    fn write(&self, batch: WriteBatch) -> Result<()>;

    /// Makes all earlier writes durable, so that they survive a power loss (guarantee 3 of the module's
    /// durability contract).
    ///
    /// # Errors
    /// Returns an error if the fsync fails. All later calls then fail too (guarantee 7).
    fn sync(&self) -> Result<()>;

    /// Returns a consistent snapshot of the current state, which later writes do not change (guarantee 6 of
    /// the module's durability contract).
    fn snapshot(&self) -> Snapshot;

    /// Checks that the engine has not failed. An engine's background threads can fail between calls, and a
    /// write that waits for them would then block forever, so the engine's owner must call this periodically.
    /// Blocks while a sync is in progress.
    ///
    /// # Errors
    /// A background failure that has not been reported yet. After an earlier failure, [`Error::Poisoned`],
    /// because an engine that has failed once fails every later call.
    fn check_health(&self) -> Result<()> {
        Ok(())
    }

    /// Estimates the free disk space, in bytes, that the engine needs for the merges of its files that
    /// further writes may soon start. The engine fails if such a merge fills the disk.
    fn merge_bytes(&self) -> u64 {
        0
    }
}

/// The two databases of a store.
#[derive(Clone)]
pub struct Engines {
    /// The engine for Raft logs and `RaftLocalState`s, all in [`Cf::Raft`].
    pub raft: Arc<dyn Engine>,
    /// The engine for user data. It also holds the region states and apply states, in [`Cf::Raft`].
    pub kv: Arc<dyn Engine>,
}

/// Returns whether the range is empty because `lower` is after `upper`, or equal to it with one of them
/// excluded.
pub fn is_empty_range(lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> bool {
    match (lower, upper) {
        (Bound::Unbounded, _) | (_, Bound::Unbounded) => false,
        (Bound::Included(lower), Bound::Included(upper)) => lower > upper,
        (
            Bound::Included(lower) | Bound::Excluded(lower),
            Bound::Included(upper) | Bound::Excluded(upper),
        ) => lower >= upper,
    }
}
