//! Deletes a key range in [batches](super::pieces). Clients can read between any two batches, and the deletion can
//! stop there, so no batch may expose an older value of a key or remove data that a remaining record needs.

use bytes::Bytes;

use super::pieces::{BatchLimits, NextBatch, RangeBatch, in_order};
use crate::codec::{encode_key, encode_version, split_version};
use crate::engine::Cf;
use crate::storage::{KeyRange, Modify, Result};
use crate::txn::mvcc::{Kind, Lock, Write};

/// Returns a function that yields the next batch of deletions for `start..end` on each call. An empty `end`
/// means the end of the region.
pub(super) fn deletions(cf: Cf, mut start: Bytes, end: Bytes, max: BatchLimits) -> NextBatch {
    Box::new(move |reader| {
        let delete = |key, _| vec![Modify::Delete { cf, key }];
        let (batch, last) = first_changes(reader.scan_cf(cf, &start, &end)?, delete, max)?;
        start = [&last[..], &[0]].concat().into();
        Ok(batch)
    })
}

/// Returns a function that yields, batch by batch, the changes that delete every value of the transactional keys in
/// `range`.
///
/// The records of transactions stay, and each put among them becomes a delete with the same timestamps. A record may
/// be the only proof of its transaction's outcome, which locks in other regions and late requests depend on. Garbage
/// collection has resolved all locks up to `safe_point`, so only the records up to there are removed.
///
/// The write records come first, each key's oldest first. The locks follow, because a lock may be the newest version
/// of its key. The last step deletes the values that no record referred to.
pub(super) fn version_deletions(range: KeyRange, safe_point: u64, max: BatchLimits) -> NextBatch {
    let encode = |key: &[u8]| if key.is_empty() { Bytes::new() } else { encode_key(key).into() };
    let bounds = (encode(&range.start), encode(&range.end));
    in_order([
        backwards(Cf::Write, move |key, record| erase_write(key, record, safe_point), bounds.clone(), max),
        backwards(Cf::Lock, erase_lock, bounds.clone(), max),
        deletions(Cf::Default, bounds.0, bounds.1, max),
    ])
}

/// Returns the changes that delete the value of the write record under `key`.
fn erase_write(key: Bytes, record: Bytes, safe_point: u64) -> Vec<Modify> {
    let (Some((encoded, commit_ts)), Ok(write)) = (split_version(&key), Write::decode(record)) else {
        return vec![Modify::Delete { cf: Cf::Write, key }];
    };
    let is_long = write.kind == Kind::Put && write.short_value.is_none();
    let mut changes = Vec::from_iter(is_long.then(|| delete_long_value(encoded, write.start_ts)));
    if commit_ts <= safe_point {
        changes.push(Modify::Delete { cf: Cf::Write, key });
    } else if write.kind == Kind::Put {
        let value = Write { kind: Kind::Delete, short_value: None, ..write }.encode();
        changes.push(Modify::Put { cf: Cf::Write, key, value });
    }
    changes
}

/// Returns the changes that delete the value of the lock under `key`. A primary lock shows that its transaction has not
/// committed, so it is rolled back, and the client learns that its write is gone.
fn erase_lock(key: Bytes, record: Bytes) -> Vec<Modify> {
    let Ok(lock) = Lock::decode(record) else { return vec![Modify::Delete { cf: Cf::Lock, key }] };
    if lock.kind != Kind::Put {
        return Vec::new();
    }
    let mut changes = Vec::from_iter(lock.short_value.is_none().then(|| delete_long_value(&key, lock.ts)));
    if key == encode_key(&lock.primary) {
        let (version, value) =
            (encode_version(&lock.primary, lock.ts).into(), Write::rollback(lock.ts).encode());
        changes.extend([
            Modify::Delete { cf: Cf::Lock, key },
            Modify::Put { cf: Cf::Write, key: version, value },
        ]);
    } else {
        let value = Lock { kind: Kind::Delete, short_value: None, ..lock }.encode();
        changes.push(Modify::Put { cf: Cf::Lock, key, value });
    }
    changes
}

fn delete_long_value(encoded_key: &[u8], start_ts: u64) -> Modify {
    Modify::Delete { cf: Cf::Default, key: [encoded_key, &(!start_ts).to_be_bytes()].concat().into() }
}

/// Returns a function that yields the changes for the pairs of `cf` in `start..end`. It runs backwards, because a key's
/// versions sort from new to old.
fn backwards(
    cf: Cf,
    change: impl Fn(Bytes, Bytes) -> Vec<Modify> + Send + 'static,
    (start, mut end): (Bytes, Bytes),
    max: BatchLimits,
) -> NextBatch {
    Box::new(move |reader| {
        let batch;
        (batch, end) = first_changes(reader.scan_cf(cf, &start, &end)?.rev(), &change, max)?;
        Ok(batch)
    })
}

/// Returns one batch with the changes for the first `pairs`, as many as the limits in `max` allow, and the key of the
/// last of these pairs.
fn first_changes(
    pairs: impl Iterator<Item = crate::engine::Result<(Bytes, Bytes)>>,
    change: impl Fn(Bytes, Bytes) -> Vec<Modify>,
    max: BatchLimits,
) -> Result<(RangeBatch, Bytes)> {
    let (mut modifies, mut bytes, mut last) = (Vec::new(), 0, Bytes::new());
    for (examined, pair) in pairs.enumerate() {
        let (key, value) = pair?;
        bytes += value.len() as u64;
        let changes = change(key.clone(), value);
        bytes += changes.iter().map(Modify::bytes).sum::<u64>();
        if examined > 0 && (examined.max(modifies.len()) >= max.keys || bytes > max.bytes) {
            return Ok((RangeBatch { modifies, is_last: false }, last));
        }
        modifies.extend(changes);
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
