//! Range scans whose cost depends on the size of their result, and not on how often the keys in or near the
//! range were written.
//!
//! A [`Scanner`] steps over every write record, and looks ahead for the next lock. Both can take long. A key
//! may have thousands of versions, and each commit leaves a tombstone in the `lock` column family, which the
//! engine has to step over on its way to the next lock.
//!
//! A scan avoids both costs by cutting its range into *segments*. It reads each segment in two steps:
//!
//! 1. A scanner reads all keys except the last. Its range ends there, so it cannot look far ahead for locks.
//! 2. [`get`] reads the last key, the *boundary key*. It seeks to the right version, and skips the others.
//!
//! A segment ends at a key with many versions, or at the last key that the result may need:
//!
//! ```text
//!   write    a@9  b@7 b@4 │ c@900 c@899 … c@1 │ d@5 │ e@6 │ f@8  g@2 …      limit 5
//!            Scanner      │ get               │ Sc. │ get │ not read
//! ```

use bytes::Bytes;

use super::get::get;
use crate::codec::{decode_key, encode_key, split_version};
use crate::engine::Cf;
use crate::txn::Result;
use crate::txn::mvcc::{Direction, MvccReader, Scanner, not_of_a_transaction};

/// The maximum number of one key's write records that a scan steps over one by one. Beyond this number, a
/// seek past the remaining records is cheaper.
const STEPS_MAX: usize = 16;
/// The maximum number of keys with write records in one segment of a scan's range. A segment is read twice,
/// once to find its end and once for its values, so it should fit into the engine's cache.
const SEGMENT_KEYS_MAX: usize = 1_024;

/// Returns a lazy iterator over the first `limit` items that a [`Scanner`] with the same arguments yields.
pub fn scan<'a>(
    reader: MvccReader<'a>,
    (start, end): (&[u8], &[u8]),
    direction: Direction,
    ts: u64,
    limit: usize,
) -> impl Iterator<Item = Result<(Bytes, Bytes)>> + use<'a> {
    let remaining_range = Some((start.to_vec(), end.to_vec()));
    Scan {
        reader,
        direction,
        ts,
        limit,
        returned: 0,
        examined: 0,
        scanner: None,
        boundary: None,
        remaining_range,
    }
}

/// The state of a scan that reads its range in consecutive parts, called *segments*.
///
/// A segment ends at a *boundary key*: a key with many versions, or the last key that the result may need.
/// `scanner` steps through the keys before it. The boundary key itself is read with a seek, which is faster
/// than stepping over its versions. The scan then takes the next segment from `remaining_range`, the rest of
/// the range.
struct Scan<'a> {
    reader: MvccReader<'a>,
    direction: Direction,
    ts: u64,
    limit: usize,
    /// The number of items that the scan has yielded.
    returned: usize,
    /// The number of keys that the scan has come across in the `write` column family so far, whether or not
    /// they have a visible value. It includes all keys of the segment that is being read.
    examined: usize,
    /// The scanner for the current segment, which is the part of the range that is being read. It stops
    /// before the segment's last key, `boundary`, which is read separately with a seek.
    scanner: Option<Scanner<'a>>,
    /// The last key of the part of the range that is being read. The scan reads this key with a seek, after
    /// `scanner` has finished. It is `None` once the key has been read, and in the final part of the range.
    boundary: Option<Vec<u8>>,
    /// The rest of the scan's range, beyond the part that is being read: its start (inclusive) and end
    /// (exclusive), as user keys. An empty bound means unbounded.
    remaining_range: Option<(Vec<u8>, Vec<u8>)>,
}

impl Scan<'_> {
    fn next_pair(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        loop {
            if let Some(pair) = self.scanner.as_mut().and_then(Iterator::next) {
                return pair.map(Some);
            }
            self.scanner = None;
            if let Some(key) = self.boundary.take()
                && let Some(value) = get(self.reader, &key, self.ts)?
            {
                return Ok(Some((key.into(), value)));
            }
            let Some((start, end)) = self.remaining_range.take() else { return Ok(None) };
            self.begin_segment(start, end)?;
        }
    }

    /// Starts the next segment of the scan. Cuts it from the unread range `start..end`: from the front, or
    /// from the back in a reverse scan. Keeps the rest of the range in `remaining_range`.
    fn begin_segment(&mut self, start: Vec<u8>, end: Vec<u8>) -> Result<()> {
        self.boundary = self.find_boundary(&start, &end)?;
        let (segment, remaining_range) = match &self.boundary {
            None => (Some((start, end)), None),
            Some(key) => {
                let successor = [key, &[0][..]].concat();
                let below = (start < *key).then(|| (start, key.clone()));
                let above = (end.is_empty() || successor < end).then_some((successor, end));
                if self.direction == Direction::Forward { (below, above) } else { (above, below) }
            }
        };
        if let Some((start, end)) = segment {
            self.scanner = Some(Scanner::new(self.reader, (&start, &end), self.direction, self.ts)?);
        }
        self.remaining_range = remaining_range;
        Ok(())
    }

    /// Returns the key at which the next segment of the unread range `start..end` ends, or `None` if that
    /// segment covers the whole range.
    fn find_boundary(&mut self, start: &[u8], end: &[u8]) -> Result<Option<Vec<u8>>> {
        // Segments grow in a long run of keys without a value, so that such a key costs a step and no seek.
        let skipped = self.examined.saturating_sub(self.returned);
        let last = self.examined + (self.limit - self.returned).max(skipped).min(SEGMENT_KEYS_MAX);
        let encode = |key: &[u8]| if key.is_empty() { Vec::new() } else { encode_key(key) };
        let mut records = self.reader.raw().scan_cf(Cf::Write, &encode(start), &encode(end))?;
        let is_forward = self.direction == Direction::Forward;
        let (mut key, mut steps) = (Vec::new(), 0);
        while let Some(record) = if is_forward { records.next() } else { records.next_back() } {
            let (version, _) = record?;
            let (encoded, _) = split_version(&version).ok_or_else(|| not_of_a_transaction(&version))?;
            if encoded != key {
                encoded.clone_into(&mut key);
                (self.examined, steps) = (self.examined + 1, 0);
            }
            steps += 1;
            if self.examined == last || steps > STEPS_MAX {
                return Ok(Some(decode_key(&key).ok_or_else(|| not_of_a_transaction(&version))?));
            }
        }
        Ok(None)
    }
}

impl Iterator for Scan<'_> {
    type Item = Result<(Bytes, Bytes)>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.returned == self.limit {
            return None;
        }
        let item = self.next_pair().transpose()?;
        self.returned += 1;
        Some(item)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::prelude::*;

    use super::*;
    use crate::engine::MemEngine;
    use crate::storage::StandaloneStorage;
    use crate::txn::mvcc::{Kind, Lock, MvccTxn, Write};

    /// Generates keys of `length_min` to 3 bytes, each byte between 0 and 2. So one key often directly
    /// follows another in key order.
    fn keys(length_min: usize) -> impl Strategy<Value = Vec<u8>> {
        prop::collection::vec(0u8..3, length_min..4)
    }

    /// Generates the kinds of a key's write records from the oldest to the newest, and the start timestamp of
    /// its lock.
    fn histories() -> impl Strategy<Value = (Vec<Kind>, Option<u64>)> {
        let kinds = || prop::sample::select(&[Kind::Put, Kind::Delete, Kind::Lock, Kind::Rollback][..]);
        let records = prop_oneof![
            3 => prop::collection::vec(kinds(), 0..3), 1 => prop::collection::vec(kinds(), 0..2 * STEPS_MAX)
        ];
        (records, prop::option::weighted(0.3, 1u64..40))
    }

    proptest! {
        #[test]
        fn a_scan_in_segments_yields_the_same_as_one_scanner(
            stored in prop::collection::btree_map(keys(1), histories(), 0..16),
            (start, end) in (keys(0), keys(0)), is_forward: bool, ts in 1u64..40, limit in 0usize..12
        ) {
            let storage = StandaloneStorage::new(Arc::new(MemEngine::new()));
            let empty = storage.reader();
            let mut txn = MvccTxn::new(MvccReader::new(&empty), 1);
            for (key, (kinds, lock_ts)) in &stored {
                for (start_ts, kind) in (1..).zip(kinds) {
                    let short_value = Some(format!("{key:?} by {start_ts}").into());
                    txn.put_write(key, start_ts + 1, &Write { kind: *kind, start_ts, short_value });
                }
                if let Some(ts) = *lock_ts {
                    let (primary, kind) = (Bytes::new(), Kind::Delete);
                    txn.put_lock(key, &Lock { primary, ts, ttl_ms: 1, kind, short_value: None });
                }
            }
            storage.write(txn.into_modifies()).unwrap();
            let snapshot = storage.reader();
            let (reader, range) = (MvccReader::new(&snapshot), (&start[..], &end[..]));
            let direction = if is_forward { Direction::Forward } else { Direction::Backward };
            let expected: Vec<_> = Scanner::new(reader, range, direction, ts).unwrap().take(limit).collect();
            prop_assert_eq!(scan(reader, range, direction, ts, limit).collect::<Vec<_>>(), expected);
        }
    }
}
