//! Deletes a key range in [batches](super::pieces). Clients can read between any two batches, and the deletion can
//! stop there, so no batch may expose an older value of a key or remove data that a remaining record needs.

use bytes::Bytes;

use super::lock_batches::lock_batches;
use super::pieces::{BatchLimits, NextBatch, RangeBatch, in_order};
use crate::codec::{encode_key, split_version};
use crate::engine::Cf;
use crate::storage::{KeyRange, Modify, Result};
use crate::txn;
use crate::txn::commands::resolve_lock;
use crate::txn::mvcc::{Kind, Lock, MvccTxn, Write};

/// Returns a function that yields the next batch of deletions for `start..end` on each call. An empty `end`
/// means the end of the region.
pub(super) fn deletions(cf: Cf, mut start: Bytes, end: Bytes, max: BatchLimits) -> NextBatch {
    Box::new(move |reader| {
        let (batch, last) = first_deletions(reader.scan_cf(cf, &start, &end)?, cf, |_, _| None, max)?;
        start = [&last[..], &[0]].concat().into();
        Ok(batch)
    })
}

/// Returns a function that yields, batch by batch, the deletions of all locks and versions of the
/// transactional keys in `range`. It takes these steps:
///
/// 1. It commits the locks of each transaction that has committed a primary key in the range. Without the primary
///    key's write record, a reader would roll them back. The server does the same in the other regions.
/// 2. It deletes the write records, each key's oldest first.
/// 3. It deletes the locks, each of which may be the newest version of its key.
/// 4. It deletes the values that no record referred to. The others were deleted together with their records.
pub(super) fn version_deletions(range: KeyRange, max: BatchLimits) -> NextBatch {
    let encode = |key: &[u8]| if key.is_empty() { Bytes::new() } else { encode_key(key).into() };
    let (start, end) = (encode(&range.start), encode(&range.end));
    let commit = move |txn: &mut MvccTxn<'_>, key: Bytes, lock: &Lock| {
        // A reader finds no write record of a key in another region.
        if range.contains(&lock.primary)
            && lock.for_update_ts().is_none()
            && let Some((commit_ts, outcome)) = txn.reader.current_write(&lock.primary, lock.ts)?
            && outcome.kind != Kind::Rollback
        {
            resolve_lock(txn, &[key], commit_ts)?;
        }
        txn::Result::Ok(())
    };
    in_order([
        lock_batches(commit, max),
        record_deletions(Cf::Write, value_of_write, (start.clone(), end.clone()), max),
        record_deletions(Cf::Lock, value_of_lock, (start.clone(), end.clone()), max),
        deletions(Cf::Default, start, end, max),
    ])
}

/// A function that takes a stored pair, and returns the key in `default` of the long value that it refers to.
type ValueOf = fn(&[u8], Bytes) -> Option<Bytes>;

fn value_of_write(key: &[u8], record: Bytes) -> Option<Bytes> {
    let Write { kind: Kind::Put, start_ts, short_value: None } = Write::decode(record).ok()? else {
        return None;
    };
    Some([split_version(key)?.0, &(!start_ts).to_be_bytes()].concat().into())
}

fn value_of_lock(key: &[u8], record: Bytes) -> Option<Bytes> {
    let Lock { kind: Kind::Put, ts, short_value: None, .. } = Lock::decode(record).ok()? else { return None };
    Some([key, &(!ts).to_be_bytes()].concat().into())
}

/// Works like [`deletions`], but also deletes the records' values. It runs backwards, because a key's versions sort
/// from new to old.
fn record_deletions(
    cf: Cf,
    value_of: ValueOf,
    (start, mut end): (Bytes, Bytes),
    max: BatchLimits,
) -> NextBatch {
    Box::new(move |reader| {
        let batch;
        (batch, end) = first_deletions(reader.scan_cf(cf, &start, &end)?.rev(), cf, value_of, max)?;
        Ok(batch)
    })
}

/// Returns one batch that deletes the first `pairs`, as many as the limits in `max` allow, and the last key that it
/// deletes.
fn first_deletions(
    pairs: impl Iterator<Item = crate::engine::Result<(Bytes, Bytes)>>,
    cf: Cf,
    value_of: ValueOf,
    max: BatchLimits,
) -> Result<(RangeBatch, Bytes)> {
    let (mut modifies, mut bytes, mut last) = (Vec::new(), 0, Bytes::new());
    for pair in pairs {
        let (key, value) = pair?;
        bytes += value.len() as u64;
        let deletion = Modify::Delete { cf, key: key.clone() };
        let long_value = value_of(&key, value).map(|key| Modify::Delete { cf: Cf::Default, key });
        bytes += deletion.bytes() + long_value.as_ref().map_or(0, Modify::bytes);
        if !modifies.is_empty() && (modifies.len() >= max.keys || bytes > max.bytes) {
            return Ok((RangeBatch { modifies, is_last: false }, last));
        }
        modifies.extend([deletion].into_iter().chain(long_value));
        last = key;
    }
    Ok((RangeBatch { modifies, is_last: true }, last))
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
    use crate::storage::{Callback, Error, Reader, StandaloneStorage, Storage};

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
