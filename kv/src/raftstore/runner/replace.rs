//! Replaces a region's data with that of a snapshot, and writes only the differences. A replica that was
//! offline briefly already has most of the data.

use std::ops::Bound;

use bytes::Bytes;
use proto::metapb::Region;

use crate::engine::{Cf, Engine, WriteBatch};
use crate::raftstore::meta::region::{check_key_in_region, end_bound};
use crate::raftstore::{Error, Result};
use crate::snap::Block;

/// Size in bytes at which the accumulated changes from a snapshot are written to the engine as one batch.
const BATCH_BYTES: usize = 64 << 10;

/// Merges a snapshot file into a region's data. It iterates over both in the order of the file: by column
/// family, then by key. It deletes keys that the file lacks, and writes keys that are missing or have a
/// different value. It holds only one block of the file and one write batch in memory.
///
/// # Crash
///
/// Batches are written without an fsync, so a crash may leave the data partly replaced. Repeating the whole
/// replacement is safe, because afterwards every key in the range matches the file.
pub(super) struct Replacement<'a, G: Fn() -> bool> {
    kvdb: &'a dyn Engine,
    region: &'a Region,
    /// Returns whether to continue overwriting the region's data with the snapshot. It is called before each
    /// batch is written, and `false` cancels the installation.
    should_continue: G,
    /// The index in `Cf::DATA` of the column family whose data is being replaced.
    cf_index: usize,
    /// The position that the snapshot installation has reached in the current column family. The region's
    /// keys before this bound have already been replaced with the snapshot's data.
    lower: Bound<Bytes>,
    batch: WriteBatch,
}

impl<'a, G: Fn() -> bool> Replacement<'a, G> {
    /// Prepares to replace the data of `region` in `kvdb` with the data of a snapshot, starting at the
    /// region's first key. The callback `should_continue` is called before each batch is written, and cancels
    /// the work by returning `false`.
    pub(super) fn new(kvdb: &'a dyn Engine, region: &'a Region, should_continue: G) -> Replacement<'a, G> {
        let lower = Bound::Included(region.start_key.clone());
        Replacement { kvdb, region, should_continue, cf_index: 0, lower, batch: WriteBatch::new() }
    }

    /// Makes the region's data match the snapshot file up to the last key of `block`, which is the file's
    /// next block. Returns `false` if the snapshot installation was cancelled.
    ///
    /// # Errors
    /// `Corrupt` if a key is out of order, or is outside the region, where it would overwrite another
    /// region's data. Also fails if the storage engine fails.
    pub(super) fn take(&mut self, block: Block) -> Result<bool> {
        let cf_index = Cf::DATA.iter().position(|cf| *cf == block.cf).unwrap_or(0);
        while self.cf_index < cf_index {
            if !self.finish_cf()? {
                return Ok(false);
            }
        }
        self.check(&block)?;
        let Some((last, _)) = block.pairs.last() else { return Ok(true) };
        let last = last.clone();
        let lower = std::mem::replace(&mut self.lower, Bound::Excluded(last.clone()));
        self.replace_range((as_slice(&lower), Bound::Included(&last)), block.pairs)
    }

    /// Deletes the region's remaining keys after the file's last block. Returns `false` if the replacement
    /// was cancelled.
    ///
    /// # Errors
    /// Fails if the storage engine fails.
    pub(super) fn finish(mut self) -> Result<bool> {
        while self.cf_index < Cf::DATA.len() {
            if !self.finish_cf()? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Finishes installing the snapshot's data in the current column family, and moves on to the next one.
    /// The region may still have old keys beyond the snapshot's last key in this column family. This function
    /// deletes them. Returns `false` if the installation was cancelled.
    fn finish_cf(&mut self) -> Result<bool> {
        let start = Bound::Included(self.region.start_key.clone());
        let (lower, region) = (std::mem::replace(&mut self.lower, start), self.region);
        let should_continue =
            self.replace_range((as_slice(&lower), end_bound(&region.end_key)), Vec::new())?;
        self.cf_index += 1;
        Ok(should_continue)
    }

    /// Installs one part of a snapshot in the current column family. Writes and deletes keys until the range
    /// from `lower` to `upper` holds exactly the pairs in `wanted`. Returns `false` if the snapshot
    /// installation was cancelled.
    fn replace_range(
        &mut self,
        (lower, upper): (Bound<&[u8]>, Bound<&[u8]>),
        wanted: Vec<(Bytes, Bytes)>,
    ) -> Result<bool> {
        let (kvdb, cf) = (self.kvdb, Cf::DATA[self.cf_index]);
        let mut found = kvdb.range(cf, lower, upper)?.peekable();
        for (key, value) in wanted {
            let mut is_present = false;
            while let Some(pair) =
                found.next_if(|pair| pair.as_ref().map_or(true, |(stored_key, _)| *stored_key <= key))
            {
                let (stored_key, old) = pair?;
                if stored_key == key {
                    is_present = old == value;
                } else if !self.delete(cf, stored_key)? {
                    return Ok(false);
                }
            }
            if !is_present {
                self.batch.put(cf, key, value);
                if !self.write_if_full()? {
                    return Ok(false);
                }
            }
        }
        for pair in found {
            if !self.delete(cf, pair?.0)? {
                return Ok(false);
            }
        }
        // Write after each block, so that a cancellation takes effect within one block.
        self.write()
    }

    fn delete(&mut self, cf: Cf, key: Bytes) -> Result<bool> {
        self.batch.delete(cf, key);
        self.write_if_full()
    }

    fn write_if_full(&mut self) -> Result<bool> {
        if self.batch.bytes() < BATCH_BYTES { Ok(true) } else { self.write() }
    }

    fn write(&mut self) -> Result<bool> {
        if !(self.should_continue)() {
            return Ok(false);
        }
        if !self.batch.is_empty() {
            self.kvdb.write(std::mem::take(&mut self.batch))?;
        }
        Ok(true)
    }

    fn check(&self, block: &Block) -> Result<()> {
        let mut previous_key = match &self.lower {
            Bound::Excluded(last) => Some(last),
            Bound::Included(_) | Bound::Unbounded => None,
        };
        for (key, _) in &block.pairs {
            check_key_in_region(key, self.region).map_err(|_| {
                Error::Corrupt(format!(
                    "the snapshot file contains the key {key:?}, which is outside the region's range"
                ))
            })?;
            if let Some(previous_key) = previous_key.filter(|previous_key| *previous_key >= key) {
                return Err(Error::Corrupt(format!(
                    "the keys in the snapshot file are out of order: {key:?} follows {previous_key:?}"
                )));
            }
            previous_key = Some(key);
        }
        Ok(())
    }
}

fn as_slice(bound: &Bound<Bytes>) -> Bound<&[u8]> {
    bound.as_ref().map(|key| &key[..])
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;
    use crate::engine::{Iter, MemEngine, Op, Read, Result as EngineResult, Snapshot};

    /// An engine that records every batch that is written to it.
    #[derive(Default)]
    struct RecordingEngine {
        engine: MemEngine,
        batches: Mutex<Vec<WriteBatch>>,
    }

    impl Read for RecordingEngine {
        fn get(&self, cf: Cf, key: &[u8]) -> EngineResult<Option<Bytes>> {
            self.engine.get(cf, key)
        }

        fn range(&self, cf: Cf, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> EngineResult<Iter<'_>> {
            self.engine.range(cf, lower, upper)
        }
    }

    impl Engine for RecordingEngine {
        fn write(&self, batch: WriteBatch) -> EngineResult<()> {
            self.batches.lock().unwrap().push(batch.clone());
            self.engine.write(batch)
        }

        fn sync(&self) -> EngineResult<()> {
            Ok(())
        }

        fn snapshot(&self) -> Snapshot {
            self.engine.snapshot()
        }
    }

    type Pair = (Cf, &'static str, &'static str);

    fn region() -> Region {
        Region { start_key: "b".into(), end_key: "y".into(), ..Region::default() }
    }

    fn engine(pairs: &[Pair]) -> RecordingEngine {
        let engine = RecordingEngine::default();
        let mut batch = WriteBatch::new();
        pairs.iter().for_each(|(cf, key, value)| batch.put(*cf, *key, *value));
        engine.engine.write(batch).unwrap();
        engine
    }

    fn block(cf: Cf, pairs: &[(&'static str, &'static str)]) -> Block {
        Block { cf, pairs: pairs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect() }
    }

    fn all(engine: &RecordingEngine) -> Vec<String> {
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        let mut all = Vec::new();
        for cf in Cf::DATA {
            for pair in engine.range(cf, Bound::Unbounded, Bound::Unbounded).unwrap() {
                let (key, value) = pair.unwrap();
                all.push(format!("{} {}={}", cf.name(), text(&key), text(&value)));
            }
        }
        all
    }

    fn replace(engine: &RecordingEngine, blocks: Vec<Block>) -> Result<bool> {
        let region = region();
        let mut replacement = Replacement::new(engine, &region, || true);
        for block in blocks {
            replacement.take(block)?;
        }
        replacement.finish()
    }

    #[test]
    fn only_changed_keys_are_written() {
        let engine = engine(&[
            (Cf::Default, "a", "others"),
            (Cf::Default, "c", "same"),
            (Cf::Default, "d", "gone"),
            (Cf::Default, "e", "old"),
            (Cf::Default, "z", "others"),
            (Cf::Lock, "c", "gone"),
            (Cf::Write, "x", "gone"),
            (Cf::Write, "y", "others"),
        ]);
        let blocks = vec![
            block(Cf::Default, &[("b", "new"), ("c", "same")]),
            block(Cf::Default, &[("e", "new"), ("f", "new")]),
            block(Cf::Write, &[("c", "new")]),
        ];
        assert!(replace(&engine, blocks).unwrap());
        let expected = [
            "default a=others",
            "default b=new",
            "default c=same",
            "default e=new",
            "default f=new",
            "default z=others",
            "write c=new",
            "write y=others",
        ];
        assert_eq!(all(&engine), expected);
        let batches = engine.batches.lock().unwrap();
        let key = |op: &Op| match op {
            Op::Put { key, .. } | Op::Delete { key, .. } => String::from_utf8(key.to_vec()).unwrap(),
        };
        let written: Vec<String> = batches.iter().flat_map(|batch| batch.ops().iter().map(key)).collect();
        assert_eq!(written.concat(), "bdefccx");
    }

    #[test]
    fn empty_snapshot_deletes_all_region_data() {
        let engine = engine(&[(Cf::Default, "b", "1"), (Cf::Lock, "c", "1"), (Cf::Write, "xx", "1")]);
        assert!(replace(&engine, Vec::new()).unwrap());
        assert!(all(&engine).is_empty());
    }

    #[test]
    fn batches_are_bounded_and_cancellation_is_checked_before_each() {
        const KEYS: usize = 20_000;
        let region = region();
        for batches_max in [0, 1, 3, usize::MAX] {
            let engine = RecordingEngine::default();
            let mut old = WriteBatch::new();
            (0..KEYS).for_each(|n| old.put(Cf::Default, format!("c{n:09}"), "1"));
            engine.engine.write(old).unwrap();
            let should_continue = || engine.batches.lock().unwrap().len() < batches_max;
            let done = Replacement::new(&engine, &region, should_continue).finish().unwrap();
            assert_eq!(done, batches_max == usize::MAX);
            let batches = engine.batches.lock().unwrap();
            assert!(batches.iter().all(|batch| batch.bytes() < BATCH_BYTES + 100));
            let deleted: usize = batches.iter().map(|batch| batch.ops().len()).sum();
            assert_eq!(all(&engine).len(), KEYS - deleted);
            assert!(done || batches.len() <= batches_max);
        }
    }

    #[test]
    fn out_of_range_or_unsorted_keys_are_rejected() {
        // `written_keys` is the number of keys that earlier, valid blocks have written before the error.
        for (written_keys, blocks) in [
            (0, vec![block(Cf::Default, &[("a", "1")])]),
            (0, vec![block(Cf::Default, &[("c", "1"), ("y", "1")])]),
            (0, vec![block(Cf::Default, &[("d", "1"), ("c", "1")])]),
            (1, vec![block(Cf::Default, &[("d", "1")]), block(Cf::Default, &[("d", "1")])]),
        ] {
            let engine = engine(&[(Cf::Default, "a", "1"), (Cf::Default, "y", "1")]);
            assert!(matches!(replace(&engine, blocks), Err(Error::Corrupt(_))));
            assert_eq!(all(&engine).len(), 2 + written_keys);
        }
    }
}
