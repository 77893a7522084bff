//! The entry cache, which keeps the tail of a Raft log in memory. It lets a peer replicate and apply recent
//! entries without reading the disk.

use std::collections::VecDeque;

use proto::eraftpb::Entry;

use crate::raftstore::cache_budget::CacheBudget;

/// The most recent entries of a Raft log, limited in size by a shared budget. Not persisted.
///
/// Invariant: the cached entries are consecutive, and end with the last entry that was appended.
#[derive(Debug)]
pub(super) struct EntryCache {
    entries: VecDeque<Entry>,
    bytes: u64,
    budget: CacheBudget,
}

/// Estimated memory use of a cached entry apart from its data, in bytes.
const ENTRY_OVERHEAD_BYTES: u64 = 48;

impl EntryCache {
    /// Creates an empty entry cache. `budget` is the memory limit that it shares with the caches of other
    /// peers.
    pub(super) fn new(budget: CacheBudget) -> EntryCache {
        budget.register();
        EntryCache { entries: VecDeque::new(), bytes: 0, budget }
    }

    /// Returns the index of the first cached entry, or `None` if the cache is empty.
    pub(super) fn first_index(&self) -> Option<u64> {
        self.entries.front().map(|entry| entry.index)
    }

    /// Returns the entry at `index`, if it is cached.
    pub(super) fn get(&self, index: u64) -> Option<&Entry> {
        let first = self.first_index()?;
        self.entries.get(usize::try_from(index.checked_sub(first)?).ok()?)
    }

    /// Appends `entries`, which replace all cached entries at or after their first index. Evicts the oldest
    /// entries if the cache exceeds its budget.
    pub(super) fn append(&mut self, entries: &[Entry]) {
        let Some(first) = entries.first() else { return };
        while self.entries.back().is_some_and(|last| last.index >= first.index) {
            self.evict_last();
        }
        // The new entries leave a gap, so the cached ones are no longer the tail of the log.
        if self.entries.back().is_some_and(|last| last.index + 1 < first.index) {
            self.clear();
        }
        for entry in entries {
            self.charge(cost(entry));
            self.entries.push_back(entry.clone());
        }
        while self.bytes > 0 && self.budget.is_exceeded_by(self.bytes) {
            self.evict_first();
        }
    }

    /// Drops the entries below `index`.
    pub(super) fn compact_to(&mut self, index: u64) {
        while self.first_index().is_some_and(|first| first < index) {
            self.evict_first();
        }
    }

    /// Drops all entries.
    pub(super) fn clear(&mut self) {
        self.entries.clear();
        self.release(self.bytes);
    }

    fn charge(&mut self, bytes: u64) {
        self.bytes += bytes;
        self.budget.charge(bytes);
    }

    fn release(&mut self, bytes: u64) {
        self.bytes -= bytes;
        self.budget.release(bytes);
    }

    fn evict_first(&mut self) {
        if let Some(entry) = self.entries.pop_front() {
            self.release(cost(&entry));
        }
    }

    fn evict_last(&mut self) {
        if let Some(entry) = self.entries.pop_back() {
            self.release(cost(&entry));
        }
    }
}

impl Drop for EntryCache {
    fn drop(&mut self) {
        self.clear();
        self.budget.unregister();
    }
}

fn cost(entry: &Entry) -> u64 {
    entry.data.len() as u64 + ENTRY_OVERHEAD_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(index: u64, term: u64, bytes: usize) -> Entry {
        Entry { index, term, data: vec![0; bytes].into(), ..Entry::default() }
    }

    fn ids(cache: &EntryCache) -> Vec<(u64, u64)> {
        let ids: Vec<_> = cache.entries.iter().map(|entry| (entry.index, entry.term)).collect();
        for &(index, term) in &ids {
            assert_eq!(cache.get(index).map(|entry| entry.term), Some(term));
        }
        assert_eq!(cache.bytes, cache.entries.iter().map(cost).sum::<u64>());
        ids
    }

    #[test]
    fn later_entries_replace_a_conflicting_tail() {
        let mut cache = EntryCache::new(CacheBudget::new(10_000));
        cache.append(&[entry(6, 5, 1), entry(7, 5, 1), entry(8, 5, 1)]);
        cache.append(&[entry(7, 6, 1)]);
        assert_eq!(ids(&cache), [(6, 5), (7, 6)]);
        cache.append(&[entry(3, 7, 1)]);
        assert_eq!(ids(&cache), [(3, 7)], "nothing of the old tail is left");
        assert_eq!(cache.get(2), None);
        assert_eq!(cache.get(4), None);
    }

    #[test]
    fn appending_after_a_gap_clears_the_cache() {
        let mut cache = EntryCache::new(CacheBudget::new(10_000));
        cache.append(&[entry(6, 5, 1)]);
        cache.append(&[entry(9, 5, 1)]);
        assert_eq!(ids(&cache), [(9, 5)]);
    }

    #[test]
    fn full_cache_evicts_the_oldest_entries_first() {
        let mut cache = EntryCache::new(CacheBudget::new(3 * (100 + ENTRY_OVERHEAD_BYTES)));
        for index in 1..=5 {
            cache.append(&[entry(index, 1, 100)]);
        }
        assert_eq!(ids(&cache), [(3, 1), (4, 1), (5, 1)]);
        cache.compact_to(5);
        assert_eq!(ids(&cache), [(5, 1)]);
        cache.append(&[entry(6, 1, 10_000)]);
        assert_eq!(ids(&cache), [], "an entry that does not fit is not kept");
        cache.append(&[entry(7, 1, 1)]);
        assert_eq!(ids(&cache), [(7, 1)]);
    }

    #[test]
    fn all_caches_of_a_store_stay_within_its_budget() {
        let budget = CacheBudget::new(100 * (100 + ENTRY_OVERHEAD_BYTES));
        let mut caches: Vec<_> = (0..5).map(|_| EntryCache::new(budget.clone())).collect();
        // The first cache is never compacted, as if one of its region's followers were offline.
        (1..=200).for_each(|index| caches[0].append(&[entry(index, 1, 100)]));
        assert!(caches[0].entries.len() >= 50, "{}", caches[0].entries.len());
        for index in 1..=200 {
            caches.iter_mut().skip(1).for_each(|cache| cache.append(&[entry(index, 1, 100)]));
            assert!(budget.used() <= 100 * (100 + ENTRY_OVERHEAD_BYTES));
        }
        for cache in &caches {
            assert!(cache.entries.len() >= 10, "each has its share: {}", cache.entries.len());
        }
        drop(caches);
        assert_eq!(budget.used(), 0);
        let mut sole_cache = EntryCache::new(budget);
        (1..=200).for_each(|index| sole_cache.append(&[entry(index, 1, 100)]));
        assert_eq!(sole_cache.entries.len(), 100);
    }
}
