//! Processes a key range in batches. A range can hold any number of keys, and changing them all in
//! one Raft entry would stall the region and fill the memory of every replica.
//!
//! Instead, the store repeats two steps. It scans the next part of the range, and it writes the changes to
//! those keys as one Raft entry. The region serves other requests between batches. An operation that must
//! exclude concurrent writes holds a latch on the whole range until its last batch is written.
//!
//! Each entry lists its keys explicitly, so only this store has to scan. Otherwise all replicas would scan at
//! once, on apply threads that they share with other regions.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

use proto::kvrpcpb::Context;

use super::latches::LatchGuard;
use crate::storage::{Callback, Error, Modify, Reader, Result, Storage};

/// Limits on the size of one batch of changes to a key range. A batch may always hold its first key, even if
/// that exceeds the limit in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchLimits {
    /// Maximum number of keys in a batch.
    pub keys: usize,
    /// Maximum size of a batch, in bytes. It counts both the values that were read to choose the batch's
    /// keys, and the puts and deletes that the batch writes ([`Modify::bytes`]).
    pub bytes: u64,
}

impl BatchLimits {
    /// Returns batch limits that keep each batch within the store's write size limit, `write_bytes_max`.
    pub fn within(write_bytes_max: u64) -> BatchLimits {
        BatchLimits { keys: 4096, bytes: write_bytes_max.min(4 << 20) }
    }
}

/// One batch of changes, which is written as one Raft entry.
pub(super) struct RangeBatch {
    /// The changes to write.
    pub modifies: Vec<Modify>,
    /// Whether this is the final batch of the range.
    pub is_last: bool,
}

/// A function that computes the next batch of an operation on a large key range, such as a range deletion.
/// Each call scans a further part of the range in the given snapshot. It returns the puts and deletes for
/// that part, and the caller writes them.
pub(super) type NextBatch = Box<dyn FnMut(&dyn Reader) -> Result<RangeBatch> + Send>;

/// Returns a function that yields all batches of the first of `steps`, then those of the second, and so on.
pub(super) fn in_order(steps: impl Into<VecDeque<NextBatch>>) -> NextBatch {
    let mut steps = steps.into();
    Box::new(move |reader| {
        loop {
            let RangeBatch { modifies, is_last } = steps[0](reader)?;
            steps.pop_front_if(|_| is_last);
            // A step that had nothing left to write needs no new snapshot for the next one.
            if !is_last || !modifies.is_empty() || steps.is_empty() {
                return Ok(RangeBatch { modifies, is_last: steps.is_empty() });
            }
        }
    })
}

/// An operation on a key range that is carried out batch by batch.
///
/// The operation is not atomic. After any error, including a region error, part of the range may already be
/// processed, and a retry processes the rest. After every batch, each key must read as before the operation or as
/// after it, which `tests/batches.rs` checks.
pub(super) struct RangeTask {
    /// The storage to read and write.
    pub storage: Arc<dyn Storage>,
    /// The request context, which identifies the region.
    pub context: Context,
    /// The function that computes the operation's next batch of puts and deletes. Each call continues the
    /// scan of the key range where the previous call stopped.
    pub next_batch: NextBatch,
    /// The latch that keeps other writes out of the operation's key range until the last batch is written. It
    /// is `None` for an operation that can safely run alongside other writes, such as garbage collection.
    pub latches: Option<LatchGuard>,
    /// The callback that receives the final result.
    pub done: Callback<()>,
    /// A function that returns whether the client is still waiting. It is called between batches, and `false`
    /// stops the operation.
    pub should_continue: Box<dyn Fn() -> bool + Send>,
}

/// Records who must start the next batch of writes to a key range: the loop in `RangeTask::run`, or the
/// callback of the batch that completes. If a batch completes synchronously, the loop must start the next
/// one, because recursion could overflow the stack.
enum Driver {
    /// The loop that starts the write batches is still inside the call that starts the current one. If that
    /// batch completes before the call returns, the loop also starts the next batch.
    Loop,
    /// The current write batch completed synchronously, so the loop that started it must start the next one.
    /// The value is the rest of the operation.
    Done(Box<RangeTask>),
    /// The current write batch is completing asynchronously, and the loop that started it has exited. The
    /// batch's completion callback must therefore start the next batch.
    Callback,
}

impl RangeTask {
    /// Runs the operation to its end. Repeatedly computes a batch of puts and deletes with `self.next_batch`,
    /// and writes it to storage. Finally reports success or the first error to the callback `self.done`.
    pub fn run(self) {
        let mut next = Some(Box::new(self));
        while let Some(task) = next {
            let driver = Arc::new(Mutex::new(Driver::Loop));
            let shared_driver = driver.clone();
            task.run_batch(move |rest| {
                let mut driver = shared_driver.lock().unwrap_or_else(PoisonError::into_inner);
                if matches!(*driver, Driver::Loop) {
                    *driver = Driver::Done(Box::new(rest));
                } else {
                    drop(driver);
                    rest.run();
                }
            });
            let driver = std::mem::replace(
                &mut *driver.lock().unwrap_or_else(PoisonError::into_inner),
                Driver::Callback,
            );
            next = if let Driver::Done(rest) = driver { Some(rest) } else { None };
        }
    }

    /// Carries out one batch of the operation: takes a snapshot, computes the batch's puts and deletes with
    /// `self.next_batch`, and writes them. If more batches must follow, passes the rest of the operation to
    /// `done`.
    fn run_batch(mut self, done: impl FnOnce(RangeTask) + Send + 'static) {
        let (storage, context) = (self.storage.clone(), self.context);
        let callback = move |reader: Result<Box<dyn Reader>>| {
            let found = reader.and_then(|reader| Ok((reader.term(), (self.next_batch)(&*reader)?)));
            match found {
                Ok((term, batch)) => self.write_batch(term, batch, done),
                Err(error) => self.finish(Err(error)),
            }
        };
        storage.async_snapshot(&context, Box::new(callback));
    }

    /// Writes `batch`, one batch of changes that was computed from a snapshot taken in the Raft term `term`.
    /// The write is rejected if the region's term has changed since, because another leader may then have
    /// modified the same keys.
    fn write_batch(self, term: u64, batch: RangeBatch, done: impl FnOnce(RangeTask) + Send + 'static) {
        let RangeBatch { modifies, is_last } = batch;
        let (storage, context) = (self.storage.clone(), self.context);
        let callback: Callback<()> = Box::new(move |result| match result {
            Ok(()) if is_last => self.finish(Ok(())),
            Ok(()) if !(self.should_continue)() => {
                self.finish(Err(Error::Undetermined("the client cancelled the request".to_owned())));
            }
            Ok(()) => done(self),
            Err(error) => self.finish(Err(error)),
        });
        if modifies.is_empty() {
            return callback(Ok(()));
        }
        storage.async_write(&context, term, modifies, callback);
    }

    fn finish(self, result: Result<()>) {
        drop(self.latches);
        (self.done)(result);
    }
}
