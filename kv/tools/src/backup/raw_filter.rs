//! Separates the raw pairs of the column family `default` from the values of transactions.
//!
//! A value belongs to a transaction if a lock or a write record refers to it. Versions sort from new to old,
//! and a transaction commits after it starts, so a write record sorts before the value that it refers to. One
//! scan of the column family `write`, in step with that of `default`, therefore finds nearly all references.

use std::collections::BTreeSet;

use anyhow::Result;
use bytes::Bytes;
use kv::codec::{encode_key, encode_version};
use kv::engine::Cf;
use proto::kvrpcpb::KvPair;

use super::cluster::{Cluster, Scan, successor};
use super::mvcc::{as_lock, as_write, encoded_range, key_of_version};

/// The source of the stored pairs.
pub(super) trait Scanner {
    /// Calls `visit` for each pair of `cf` from `start` (inclusive) to `end` (exclusive), in key order.
    async fn scan(&mut self, cf: Cf, start: &[u8], end: &[u8], visit: impl FnMut(&KvPair)) -> Result<()>;
}

impl Scanner for Cluster {
    async fn scan(&mut self, cf: Cf, start: &[u8], end: &[u8], mut visit: impl FnMut(&KvPair)) -> Result<()> {
        let mut scan = Scan::range(cf, start, end);
        while let Some(page) = scan.next(self).await? {
            page.iter().for_each(&mut visit);
        }
        Ok(())
    }
}

/// A filter for the consecutive pages of one scan of the column family `default`.
#[derive(Default)]
pub(super) struct RawFilter {
    /// The first key of the column family `write` that has not been scanned.
    next_write: Vec<u8>,
    /// The values in later pages to which the scanned write records refer.
    referenced: BTreeSet<Bytes>,
}

impl RawFilter {
    /// Drops the values of transactions from `page`.
    pub async fn retain_raw(&mut self, source: &mut impl Scanner, page: &mut Vec<KvPair>) -> Result<()> {
        let versions = page.iter().filter(|pair| key_of_version(&pair.key).is_some());
        let mut candidates: BTreeSet<Bytes> = versions.map(|pair| pair.key.clone()).collect();
        let first = candidates.first().and_then(|version| key_of_version(version));
        let Some((first, last)) = first.zip(candidates.last().cloned()) else { return Ok(()) };
        let end = successor(&last).unwrap_or_default();
        let start = std::mem::replace(&mut self.next_write, end.to_vec()).max(encode_key(&first));
        candidates.retain(|version| !self.referenced.contains(version));
        self.referenced.retain(|version| *version > last);
        let visit = |pair: &KvPair| match value_of_write(pair) {
            Some(version) if version > last => _ = self.referenced.insert(version),
            Some(version) => _ = candidates.remove(&version),
            None => {}
        };
        source.scan(Cf::Write, &start, &end, visit).await?;
        let raw = confirm_raw(source, candidates).await?;
        page.retain(|pair| raw.contains(&pair.key) || key_of_version(&pair.key).is_none());
        Ok(())
    }
}

/// Returns those keys of `candidates` that are raw. The others belong to transactions that are running, or
/// that have changed since the scan of the write records.
async fn confirm_raw(source: &mut impl Scanner, mut candidates: BTreeSet<Bytes>) -> Result<BTreeSet<Bytes>> {
    let mut raw = BTreeSet::new();
    // The order of the three scans matters. A commit replaces a lock with a write record, so the first two
    // find any reference that lasts. A rollback or GC removes reference and value together, which the third
    // notices.
    for cf in [Cf::Lock, Cf::Write, Cf::Default] {
        let first = candidates.first().and_then(|version| key_of_version(version));
        let last = candidates.last().and_then(|version| key_of_version(version));
        let Some((first, last)) = first.zip(last) else { break };
        let (start, end) = encoded_range(&first, &last);
        let visit = |pair: &KvPair| match cf {
            Cf::Lock => _ = value_of_lock(pair).map(|version| candidates.remove(&version)),
            Cf::Write => _ = value_of_write(pair).map(|version| candidates.remove(&version)),
            _ => raw.extend(candidates.get(&pair.key).cloned()),
        };
        source.scan(cf, &start, &end, visit).await?;
    }
    Ok(raw)
}

/// Returns the key in the column family `default` to which a lock refers.
fn value_of_lock(pair: &KvPair) -> Option<Bytes> {
    as_lock(pair).map(|(key, lock)| encode_version(&key, lock.ts).into())
}

/// Returns the key in the column family `default` to which a write record refers.
fn value_of_write(pair: &KvPair) -> Option<Bytes> {
    as_write(pair).map(|(key, write)| encode_version(&key, write.start_ts).into())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use kv::txn::mvcc::{Kind, Lock, Write};

    use super::*;

    /// Column families in memory, with a count of the pairs that scans have returned.
    #[derive(Default)]
    struct Memory {
        pairs: BTreeMap<(&'static str, Bytes), Bytes>,
        scanned: usize,
    }

    impl Scanner for Memory {
        async fn scan(
            &mut self,
            cf: Cf,
            start: &[u8],
            end: &[u8],
            mut visit: impl FnMut(&KvPair),
        ) -> Result<()> {
            let [start, end] = [start, end].map(|key| (cf.name(), Bytes::copy_from_slice(key)));
            for ((_, key), value) in self.pairs.range(start..end) {
                self.scanned += 1;
                visit(&KvPair { key: key.clone(), value: value.clone(), error: None });
            }
            Ok(())
        }
    }

    impl Memory {
        fn put(&mut self, cf: Cf, key: Vec<u8>, value: Bytes) {
            self.pairs.insert((cf.name(), key.into()), value);
        }

        fn commit(&mut self, key: &[u8], start_ts: u64, commit_ts: u64) {
            let write = Write { kind: Kind::Put, start_ts, short_value: None };
            self.put(Cf::Write, encode_version(key, commit_ts), write.encode());
            self.put(Cf::Default, encode_version(key, start_ts), "value".into());
        }

        /// Filters the column family `default` in pages of ten pairs, and returns the keys that remain.
        async fn raw_keys(&mut self) -> Vec<Bytes> {
            let keys = self.pairs.keys().filter(|(cf, _)| *cf == Cf::Default.name());
            let pairs = Vec::from_iter(keys.map(|(_, key)| KvPair { key: key.clone(), ..KvPair::default() }));
            let (mut filter, mut raw) = (RawFilter::default(), Vec::new());
            for mut page in pairs.chunks(10).map(<[_]>::to_vec) {
                filter.retain_raw(self, &mut page).await.unwrap();
                raw.extend(page.into_iter().map(|pair| pair.key));
            }
            raw
        }
    }

    #[tokio::test]
    async fn each_version_of_a_key_is_scanned_once() {
        // Pessimistic transactions overlap: each starts before several earlier ones commit.
        for duration in [1, 35] {
            let mut memory = Memory::default();
            (1..=1000).for_each(|n| memory.commit(b"hot", 10 * n, 10 * n + duration));
            assert!(memory.raw_keys().await.is_empty());
            assert_eq!(memory.scanned, 1000);
        }
    }

    #[tokio::test]
    async fn raw_pairs_among_versions_are_kept_and_the_value_of_a_lock_is_not() {
        let mut memory = Memory::default();
        (1..=25).for_each(|n| memory.commit(b"hot", 10 * n, 10 * n + 1));
        let lock = Lock { primary: "hot".into(), ts: 5, ttl_ms: 1, kind: Kind::Put, short_value: None };
        memory.put(Cf::Lock, encode_key(b"hot"), lock.encode());
        memory.put(Cf::Default, encode_version(b"hot", lock.ts), "value".into());
        let raw = [b"a".to_vec(), encode_version(b"hot", 125), encode_version(b"other", 7)];
        raw.iter().for_each(|key| memory.put(Cf::Default, key.clone(), "raw".into()));
        assert_eq!(memory.raw_keys().await, raw);
    }
}
