//! Storage on a single engine, without Raft. Part 1 of the course builds it, and the tests of the request
//! handlers use it.

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use proto::errorpb;
use proto::kvrpcpb::Context;

use super::{Callback, Error, KeyRange, Modify, Reader, Result, Storage};
use crate::engine::{Cf, Engine, Iter, Op, Read, Snapshot, WriteBatch};

/// Storage on a single engine. It has no regions, so it ignores the context of a request.
pub struct StandaloneStorage {
    engine: Arc<dyn Engine>,
}

/// A consistent view of a [`StandaloneStorage`] at one point in time.
pub struct StandaloneReader {
    /// The engine snapshot, which covers all column families.
    snapshot: Snapshot,
}

impl StandaloneStorage {
    /// Creates a storage that keeps its data in `engine`.
    pub fn new(engine: Arc<dyn Engine>) -> StandaloneStorage {
        StandaloneStorage { engine }
    }
}

impl Storage for StandaloneStorage {
    /// Passes `callback` a reader for the current state, before this function returns. The reader's term
    /// is 0.
    fn async_snapshot(&self, _context: &Context, callback: Callback<Box<dyn Reader>>) {
        callback(Ok(Box::new(self.reader())));
    }

    /// Makes all changes in `modifies` durable, and passes `callback` the result before this function
    /// returns. The service takes `guard_term` from a reader, so it always passes 0.
    fn async_write(
        &self,
        _context: &Context,
        guard_term: u64,
        modifies: Vec<Modify>,
        callback: Callback<()>,
    ) {
        callback(check_guard(guard_term).and_then(|()| self.write(modifies)));
    }

    /// Returns the range of all keys.
    fn writable_range(&self, _context: &Context) -> Result<KeyRange> {
        Ok(KeyRange::default())
    }
}

impl StandaloneStorage {
    /// Returns a reader for the current state. Every read through it sees all writes that were acknowledged
    /// before this call, and no later ones. Dropping the reader must release its snapshot, because an open
    /// snapshot keeps old values on disk.
    pub fn reader(&self) -> StandaloneReader {
        // All reads share one snapshot. Reading the engine directly could show only part of a later batch.
        StandaloneReader { snapshot: self.engine.snapshot() }
    }

    /// Makes all changes in `modifies`, in order. The write is atomic: neither a reader nor a crash can
    /// expose some changes without the others. Once this returns `Ok`, the changes survive a power failure.
    ///
    /// # Errors
    /// - [`Error::Invalid`] for a key that the engine does not accept. Nothing is changed.
    /// - [`Error::Engine`] if the engine failed. The changes may or may not be on disk.
    pub fn write(&self, modifies: Vec<Modify>) -> Result<()> {
        let mut batch = WriteBatch::new();
        for modify in modifies {
            match modify {
                Modify::Put { cf, key, value } => batch.put(cf, key, value),
                Modify::Delete { cf, key } => batch.delete(cf, key),
                Modify::DeleteRange { cf, start, end } => {
                    delete_range(&*self.engine, &mut batch, cf, (&start, &end))?;
                }
            }
        }
        // Use one batch, because a crash or a reader could come between two.
        self.engine.write(batch)?;
        // The engine buffers; only a synced batch may be acknowledged.
        Ok(self.engine.sync()?)
    }
}

impl Reader for StandaloneReader {
    /// Returns the value of `key` in `cf`, or `None` if the key does not exist.
    fn get_cf(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.snapshot.get(cf, key)?)
    }

    /// Returns an iterator over the pairs of `cf` from `start` (inclusive) to `end` (exclusive). An empty key
    /// means no bound. The iterator reads lazily.
    fn scan_cf(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<Iter<'_>> {
        // The empty key sorts first, so an empty start needs no special case.
        let upper = if end.is_empty() { Bound::Unbounded } else { Bound::Excluded(end) };
        Ok(self.snapshot.range(cf, Bound::Included(start), upper)?)
    }

    fn term(&self) -> u64 {
        0
    }
}

/// Adds deletions for all keys in `range` to `batch`, including keys that `batch` itself puts. An empty end
/// means no upper bound.
fn delete_range(engine: &dyn Read, batch: &mut WriteBatch, cf: Cf, range: (&[u8], &[u8])) -> Result<()> {
    let (start, end) = range;
    let upper = if end.is_empty() { Bound::Unbounded } else { Bound::Excluded(end) };
    let mut keys: Vec<Bytes> = Vec::new();
    for pair in engine.range(cf, Bound::Included(start), upper)? {
        keys.push(pair?.0);
    }
    keys.extend(batch.ops().iter().filter_map(|op| match op {
        Op::Put { cf: put_cf, key, .. }
            if *put_cf == cf && &key[..] >= start && (end.is_empty() || &key[..] < end) =>
        {
            Some(key.clone())
        }
        _ => None,
    }));
    keys.into_iter().for_each(|key| batch.delete(cf, key));
    Ok(())
}

/// Returns an error if `guard_term` is not 0. A nonzero value asks that a write be applied only in that Raft
/// term, and standalone storage does not use Raft.
fn check_guard(guard_term: u64) -> Result<()> {
    if guard_term == 0 {
        return Ok(());
    }
    Err(Error::Region(Box::new(errorpb::Error {
        message: format!(
            "the write is valid only in Raft term {guard_term}, but standalone storage does not use Raft and \
             has no terms"
        ),
        stale_command: Some(errorpb::StaleCommand {}),
        ..errorpb::Error::default()
    })))
}
