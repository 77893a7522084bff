//! Deletes a key range in [batches](super::pieces). Each batch deletes the first keys that a scan of the
//! remaining range finds.

use bytes::Bytes;

use super::pieces::{BatchLimits, NextBatch, RangeBatch};
use crate::codec::encode_key;
use crate::engine::Cf;
use crate::storage::{Modify, Reader, Result};

/// Returns a function that yields the next batch of deletions for `start..end` on each call. An empty `end`
/// means the end of the region.
pub(super) fn deletions(cf: Cf, mut start: Bytes, end: Bytes, max: BatchLimits) -> NextBatch {
    Box::new(move |reader| {
        let (modifies, next) = next_deletions(reader, cf, (&start, &end), max)?;
        let is_last = next.is_none();
        start = next.unwrap_or_default();
        Ok(RangeBatch { modifies, is_last })
    })
}

/// Returns a function that yields, batch by batch, the deletions of all locks and versions of the
/// transactional keys in `start..end`. The values in the column family `default` are deleted last, so that no
/// remaining lock or write record refers to a deleted value.
pub(super) fn version_deletions(start: &[u8], end: &[u8], max: BatchLimits) -> NextBatch {
    let encode = |key: &[u8]| if key.is_empty() { Bytes::new() } else { encode_key(key).into() };
    let mut remaining = Vec::from(
        [Cf::Lock, Cf::Write, Cf::Default].map(|cf| deletions(cf, encode(start), encode(end), max)),
    );
    Box::new(move |reader| {
        let RangeBatch { modifies, is_last } = remaining[0](reader)?;
        if is_last {
            drop(remaining.remove(0));
        }
        Ok(RangeBatch { modifies, is_last: remaining.is_empty() })
    })
}

/// Returns one batch of deletions for the first keys of `start..end`, as many as the size limits in `max`
/// allow. Also returns the key at which the next batch starts, or `None` if no key remains.
fn next_deletions(
    reader: &dyn Reader,
    cf: Cf,
    (start, end): (&[u8], &[u8]),
    max: BatchLimits,
) -> Result<(Vec<Modify>, Option<Bytes>)> {
    let (mut deletions, mut bytes) = (Vec::new(), 0);
    for pair in reader.scan_cf(cf, start, end)? {
        let (key, value) = pair?;
        let deletion = Modify::Delete { cf, key: key.clone() };
        bytes += deletion.bytes() + value.len() as u64;
        if !deletions.is_empty() && (deletions.len() == max.keys || bytes > max.bytes) {
            return Ok((deletions, Some(key)));
        }
        deletions.push(deletion);
    }
    Ok((deletions, None))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::{Arc, Mutex};

    use proto::errorpb;
    use proto::kvrpcpb::Context;

    use super::super::latches::{LatchLimits, LatchSet, Latches};
    use super::super::pieces::RangeTask;
    use super::*;
    use crate::engine::{Engine as _, MemEngine, Read as _, WriteBatch};
    use crate::storage::{Callback, Error, KeyRange, StandaloneStorage, Storage};

    /// A storage that records the size of each batch, and rejects writes after a set number of batches.
    struct RecordingStorage {
        engine: Arc<MemEngine>,
        batch_sizes: Mutex<Vec<usize>>,
        /// Number of batches that succeed before writes are rejected.
        accepted_batches: usize,
    }

    impl Storage for RecordingStorage {
        fn writable_range(&self, _: &Context) -> Result<KeyRange> {
            Ok(KeyRange::default())
        }

        fn async_snapshot(&self, context: &Context, callback: Callback<Box<dyn Reader>>) {
            StandaloneStorage::new(self.engine.clone()).async_snapshot(context, callback);
        }

        fn async_write(&self, _: &Context, _: u64, modifies: Vec<Modify>, callback: Callback<()>) {
            let is_point_delete = |modify: &Modify| matches!(modify, Modify::Delete { .. });
            assert!(
                modifies.iter().all(is_point_delete),
                "a batch must name its keys, or every replica has to scan for them"
            );
            if self.batch_sizes.lock().unwrap().len() == self.accepted_batches {
                let stale = Some(errorpb::StaleCommand {});
                let error = errorpb::Error { stale_command: stale, ..errorpb::Error::default() };
                return callback(Err(Error::Region(Box::new(error))));
            }
            let before = count(&self.engine);
            StandaloneStorage::new(self.engine.clone()).write(modifies).unwrap();
            self.batch_sizes.lock().unwrap().push(before - count(&self.engine));
            callback(Ok(()));
        }
    }

    fn count(engine: &MemEngine) -> usize {
        let unbounded = std::ops::Bound::Unbounded;
        engine.range(Cf::Default, unbounded, unbounded).unwrap().count()
    }

    type Results = Arc<Mutex<Vec<Result<()>>>>;

    /// Fills the key range `k..l` with test data, and then deletes the range in batches.
    ///
    /// - `keys` is the number of keys to write, and `value` is the size of each value in bytes.
    /// - `accepted_batches` is the number of batches that the storage accepts before it rejects one.
    /// - `continuations_max` is the number of batches after the first that the client waits for before it
    ///   cancels.
    ///
    /// Returns the storage, which records the size of each batch, and the results that the client received.
    fn delete(
        keys: usize,
        value: usize,
        accepted_batches: usize,
        continuations_max: usize,
    ) -> (Arc<RecordingStorage>, Results) {
        let engine = Arc::new(MemEngine::new());
        let mut batch = WriteBatch::new();
        for n in 0..keys {
            batch.put(Cf::Default, format!("k{n:04}"), vec![7; value]);
        }
        batch.put(Cf::Default, "a", "1");
        batch.put(Cf::Default, "l", "1");
        engine.write(batch).unwrap();
        let storage = Arc::new(RecordingStorage { engine, batch_sizes: Mutex::default(), accepted_batches });
        let (latches, results, continuations) = (
            Latches::new(LatchLimits { waiting_max: 1, bytes_max: 1 << 10 }),
            Results::default(),
            AtomicUsize::new(0),
        );
        let (task_storage, task_results) = (storage.clone(), results.clone());
        let range = KeyRange { start: Bytes::from_static(b"k"), end: Bytes::from_static(b"l") };
        latches.acquire(LatchSet::Range(Cf::Default, range), 2, move |guard| {
            let guard = guard.expect("there is room for one");
            let (start, end) = (Bytes::from_static(b"k"), Bytes::from_static(b"l"));
            let deletion = RangeTask {
                storage: task_storage,
                context: Context::default(),
                next_batch: deletions(Cf::Default, start, end, BatchLimits { keys: 10, bytes: 1000 }),
                latches: Some(guard),
                done: Box::new(move |result| task_results.lock().unwrap().push(result)),
                should_continue: Box::new(move || {
                    continuations.fetch_add(1, Ordering::Relaxed) < continuations_max
                }),
            };
            deletion.run();
        });
        assert!(latches.is_empty(), "the latches are let go");
        (storage, results)
    }

    #[test]
    fn range_is_deleted_in_batches_of_bounded_keys_and_bytes() {
        // A deletion takes 69 bytes.
        for (keys, value, expected) in [
            (0, 0, vec![]),
            (10, 0, vec![10]),
            (11, 0, vec![10, 1]),
            (20, 0, vec![10, 10]),
            (5, 431, vec![2, 2, 1]),
            (3, 432, vec![1, 1, 1]),
            (2, 5000, vec![1, 1]),
        ] {
            let (storage, results) = delete(keys, value, usize::MAX, usize::MAX);
            assert_eq!(
                *storage.batch_sizes.lock().unwrap(),
                expected,
                "{keys} keys with values of {value} bytes"
            );
            assert_eq!(*results.lock().unwrap(), [Ok(())]);
            assert_eq!(count(&storage.engine), 2, "what is outside stays");
        }
    }

    #[test]
    fn synchronously_completed_batches_do_not_overflow_the_stack() {
        let run = || {
            let (storage, results) = delete(5_000, 0, usize::MAX, usize::MAX);
            assert_eq!((count(&storage.engine), results.lock().unwrap().len()), (2, 1));
        };
        // If the 500 batches ran recursively, they would overflow this stack.
        std::thread::Builder::new().stack_size(256 << 10).spawn(run).unwrap().join().unwrap();
    }

    #[test]
    fn failed_batch_returns_its_error_and_stops_the_deletion() {
        let (storage, results) = delete(30, 0, 2, usize::MAX);
        assert_eq!(count(&storage.engine), 2 + 10);
        let results = results.lock().unwrap().remove(0);
        let Err(Error::Region(error)) = results else { panic!("{results:?}") };
        assert!(error.stale_command.is_some());
    }

    #[test]
    fn deletion_stops_when_the_client_cancels() {
        let (storage, results) = delete(40, 0, usize::MAX, 1);
        assert_eq!(*storage.batch_sizes.lock().unwrap(), [10, 10]);
        assert!(matches!(results.lock().unwrap()[0], Err(Error::Undetermined(_))));
    }
}
