//! MVCC garbage collection: finds the old versions that no transaction can read any more.

use bytes::Bytes;

use crate::codec::{encoded_len, split_version};
use crate::engine::Cf;
use crate::storage::{Modify, Result};
use crate::txn::mvcc::{Kind, MvccReader, Write, not_of_a_transaction};

/// Limits on the work that one call of [`collect_garbage`] does.
#[derive(Clone, Copy, Debug)]
pub struct GarbageMax {
    /// Maximum number of write records that one garbage collection scan examines before it stops. Must be at
    /// least 2.
    pub looks: usize,
    /// A limit on the number of records that one garbage collection scan selects for deletion. The scan stops
    /// when it reaches this limit.
    pub removals: usize,
    /// A limit on the total size of the deletions that one garbage collection scan produces, in bytes
    /// ([`Modify::bytes`]). It ensures that the deletions fit into one Raft entry. The first deletion is
    /// always allowed, even if it exceeds the limit.
    pub bytes: u64,
}

/// Finds the versions that no transaction with a start timestamp of `safe_point` or later can read. The scan
/// begins at `start`, which is an encoded key or a position that an earlier call has returned. Returns the
/// deletions, and the position at which to resume if the scan stopped at a limit in `max`.
///
/// For each key, all versions newer than the safe point are kept. So is the newest put or delete at or before
/// the safe point, if it is a put:
///
/// ```text
///                       safe point
///   put@2   delete@4   put@5 │ put@8     delete@3  put@1 │      delete@3 │ lock@2
///     ✗        ✗         ✓   │   ✓          ✗        ✗   │         ✗     │    ✗       ✗: removed
/// ```
///
/// Every transaction that started at or before the safe point must already be committed or rolled back on all
/// of its keys, because resolving a leftover lock needs the write records that are deleted here.
///
/// # Errors
/// Returns an error if reading from storage fails, or if a record was not written by a transaction.
pub fn collect_garbage(
    reader: MvccReader<'_>,
    start: &[u8],
    safe_point: u64,
    max: GarbageMax,
) -> Result<(Vec<Modify>, Option<Bytes>)> {
    let (mut garbage, start) = Garbage::resume(reader, start)?;
    for (examined, record) in reader.raw().scan_cf(Cf::Write, start, b"")?.enumerate() {
        let (version, record) = record?;
        let (encoded, commit_ts) = split_version(&version).ok_or_else(|| not_of_a_transaction(&version))?;
        if encoded != &garbage.key[..] {
            garbage.start_key(version.slice(..encoded.len()));
        }
        let is_enough = garbage.removals.len() >= max.removals || garbage.bytes >= max.bytes;
        if examined >= max.looks || is_enough {
            let position = garbage.position(&version);
            return Ok((garbage.removals, Some(position)));
        }
        if commit_ts <= safe_point {
            garbage.visit_version(version, commit_ts, Write::decode(record)?);
        }
    }
    garbage.start_key(Bytes::new());
    Ok((garbage.removals, None))
}

/// The state of one garbage collection scan.
#[derive(Default)]
struct Garbage {
    removals: Vec<Modify>,
    /// The size in bytes that the deletions found so far (`removals`) take in a Raft entry.
    bytes: u64,
    /// The encoded key whose versions are being examined.
    key: Bytes,
    /// The commit timestamp of the current key's newest put or delete at or before the GC safe point, or
    /// `None` if the scan has not found one yet. That record determines the key's value at the safe point.
    decided_at: Option<u64>,
    /// The key's delete record, if the key is deleted at the safe point. Removing this record would expose
    /// older versions, so it is removed only after all of them.
    deletion: Option<Bytes>,
}

impl Garbage {
    /// Encodes a resume position, so that a later garbage collection scan can continue where this one stops.
    ///
    /// The position has up to two parts:
    ///
    /// 1. `next`, the key of the first write record that this scan has not examined.
    /// 2. `decided_at`, if it is known. This is the commit timestamp of the current key's newest put or
    ///    delete at or before the safe point.
    ///
    /// The second part saves the later scan from searching for that put or delete again. The search would be
    /// slow, because the engine would step over the tombstones of all versions that were removed so far.
    fn position(&self, next: &[u8]) -> Bytes {
        let decided_at = self.decided_at.map(|commit_ts| (!commit_ts).to_be_bytes());
        [next, decided_at.as_ref().map_or(&[], |bytes| &bytes[..])].concat().into()
    }

    /// Restores the state of a garbage collection scan from a `position` that [`Garbage::position`] returned.
    /// Also returns the key at which the scan continues.
    fn resume<'a>(reader: MvccReader<'_>, position: &'a [u8]) -> Result<(Garbage, &'a [u8])> {
        let mut garbage = Garbage::default();
        let Some(length) = encoded_len(position) else { return Ok((garbage, position)) };
        let (key, timestamps) = position.split_at(length);
        let ([next, decided_at], []) = timestamps.as_chunks::<8>() else { return Ok((garbage, position)) };
        garbage.start_key(Bytes::copy_from_slice(key));
        let version = [key, decided_at].concat();
        // The record is missing if another scan has removed it. That scan removes the older versions too.
        if let Some(record) = reader.raw().get_cf(Cf::Write, &version)? {
            garbage.visit_version(version.into(), !u64::from_be_bytes(*decided_at), Write::decode(record)?);
        }
        Ok((garbage, &position[..length + next.len()]))
    }

    fn remove(&mut self, cf: Cf, key: Bytes) {
        let removal = Modify::Delete { cf, key };
        self.bytes += removal.bytes();
        self.removals.push(removal);
    }

    /// Moves the garbage collection scan on to `key`. If the previous key was deleted as of the safe point,
    /// its tombstone (the write record of that delete) is removed now, after all its older versions.
    fn start_key(&mut self, key: Bytes) {
        if let Some(key) = self.deletion.take() {
            self.remove(Cf::Write, key);
        }
        (self.key, self.decided_at) = (key, None);
    }

    /// Decides whether `write`, the current key's next older write record, is garbage, and if so selects it
    /// for deletion. `version` is the key under which the record is stored. Its `commit_ts` is at or before
    /// the GC safe point.
    fn visit_version(&mut self, version: Bytes, commit_ts: u64, write: Write) {
        let is_newest_visible = self.decided_at.is_none() && matches!(write.kind, Kind::Put | Kind::Delete);
        if is_newest_visible {
            self.decided_at = Some(commit_ts);
        }
        if is_newest_visible && write.kind == Kind::Put {
            return;
        }
        if is_newest_visible {
            self.deletion = Some(version);
            return;
        }
        if write.kind == Kind::Put && write.short_value.is_none() {
            let value = [&self.key[..], &(!write.start_ts).to_be_bytes()].concat();
            self.remove(Cf::Default, value.into());
        }
        self.remove(Cf::Write, version);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use proptest::prelude::*;

    use super::super::get;
    use super::*;
    use crate::codec::{decode_key, encode_version};
    use crate::engine::{MemEngine, Read as _};
    use crate::storage::StandaloneStorage;
    use crate::txn::mvcc::MvccTxn;

    /// Upper bound on the timestamps in a generated history.
    const END: u64 = 40;

    fn key(number: u8) -> Bytes {
        Bytes::copy_from_slice(&[b'k', number])
    }

    /// Generates a history of writes as (key, kind, whether the value is long). The transaction at index `n`
    /// starts at `2n + 1` and commits at `2n + 2`.
    fn history() -> impl Strategy<Value = Vec<(u8, Kind, bool)>> {
        let kinds = prop_oneof![
            4 => Just(Kind::Put), 2 => Just(Kind::Delete), 1 => Just(Kind::Lock), 1 => Just(Kind::Rollback)
        ];
        prop::collection::vec((0u8..3, kinds, any::<bool>()), 0..END as usize / 2)
    }

    fn write(storage: &StandaloneStorage, history: &[(u8, Kind, bool)]) {
        for (n, (number, kind, is_long)) in history.iter().enumerate() {
            let (key, start_ts) = (key(*number), 2 * n as u64 + 1);
            let reader = storage.reader();
            let mut txn = MvccTxn::new(MvccReader::new(&reader), start_ts);
            let value = Bytes::from(format!("by {start_ts}"));
            let is_put = *kind == Kind::Put;
            if is_put && *is_long {
                txn.put_value(&key, value.clone());
            }
            let short_value = (is_put && !is_long).then_some(value);
            let commit_ts = if *kind == Kind::Rollback { start_ts } else { start_ts + 1 };
            txn.put_write(&key, commit_ts, &Write { kind: *kind, start_ts, short_value });
            storage.write(txn.into_modifies()).unwrap();
        }
    }

    /// Returns the value of every key at every timestamp from `safe_point` on.
    fn visible_values(storage: &StandaloneStorage, safe_point: u64) -> Vec<Option<Bytes>> {
        let reader = storage.reader();
        let reads_at = |ts| (0..3).map(move |number| (number, ts));
        let reads = (safe_point..=END + 1).flat_map(reads_at);
        reads.map(|(number, ts)| get(MvccReader::new(&reader), &key(number), ts).unwrap()).collect()
    }

    proptest! {
        #[test]
        fn gc_changes_no_read_at_or_after_the_safe_point(
            history in history(), safe_point in 0..END, looks in 2usize..9, removals in 1usize..5
        ) {
            let engine = MemEngine::new();
            let storage = StandaloneStorage::new(Arc::new(engine.clone()));
            write(&storage, &history);
            let before = visible_values(&storage, safe_point);
            let mut next = Some(Bytes::new());
            for _ in 0..10 * END {
                let Some(start) = next.take() else { break };
                let reader = storage.reader();
                let max = GarbageMax { looks, removals, bytes: 50 * looks as u64 };
                let (modifies, rest) =
                    collect_garbage(MvccReader::new(&reader), &start, safe_point, max).unwrap();
                next = rest;
                storage.write(modifies).unwrap();
                // Check after every batch, because clients can read between batches.
                prop_assert_eq!(&visible_values(&storage, safe_point), &before);
            }
            prop_assert_eq!(next, None, "garbage collection must terminate");
            check_remaining_versions(&engine, safe_point)?;
        }
    }

    /// Verifies that each key has at most one version at or before the safe point, that this version is a
    /// put, and that no value is left without its write record.
    fn check_remaining_versions(
        engine: &MemEngine,
        safe_point: u64,
    ) -> std::result::Result<(), TestCaseError> {
        let unbounded = std::ops::Bound::Unbounded;
        let (mut old, mut values) = (BTreeSet::new(), BTreeSet::new());
        for pair in engine.range(Cf::Write, unbounded, unbounded).unwrap() {
            let (version, record) = pair.unwrap();
            let (encoded, commit_ts) = split_version(&version).unwrap();
            let write = Write::decode(record).unwrap();
            if write.kind == Kind::Put && write.short_value.is_none() {
                values.insert(encode_version(&decode_key(encoded).unwrap(), write.start_ts));
            }
            if commit_ts <= safe_point {
                prop_assert_eq!(write.kind, Kind::Put);
                prop_assert!(old.insert(encoded.to_vec()), "two old versions of {:?}", encoded);
            }
        }
        let stored_values =
            engine.range(Cf::Default, unbounded, unbounded).unwrap().map(|pair| pair.unwrap().0.to_vec());
        prop_assert_eq!(stored_values.collect::<BTreeSet<_>>(), values);
        Ok(())
    }
}
