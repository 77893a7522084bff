//! The memory limit that the entry caches of all regions on a store share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The number of bytes that all entry caches of a store may hold together. Clones share the same budget.
///
/// Half of the budget is first come, first served, and the other half is divided equally among the caches. So
/// a region that keeps many entries for an offline follower cannot use up the whole budget. If there is only
/// one cache, it may use all of it.
#[derive(Clone, Debug)]
pub struct CacheBudget(Arc<Account>);

#[derive(Debug)]
struct Account {
    bytes_max: u64,
    used: AtomicU64,
    /// Number of Raft entry caches, one per peer, that share the store's memory limit for cached entries.
    caches: AtomicU64,
}

impl CacheBudget {
    /// Creates a budget of `bytes_max` bytes.
    pub fn new(bytes_max: u64) -> CacheBudget {
        CacheBudget(Arc::new(Account { bytes_max, used: AtomicU64::new(0), caches: AtomicU64::new(0) }))
    }

    /// Returns the bytes that all caches currently hold.
    pub fn used(&self) -> u64 {
        self.0.used.load(Ordering::Relaxed)
    }

    /// Registers one more Raft entry cache among those that share the store's memory limit for cached
    /// entries.
    pub(super) fn register(&self) {
        self.0.caches.fetch_add(1, Ordering::Relaxed);
    }

    /// Unregisters an entry cache that no longer shares the budget. It must have released all its bytes.
    pub(super) fn unregister(&self) {
        self.0.caches.fetch_sub(1, Ordering::Relaxed);
    }

    /// Records that a cache has grown by `bytes`.
    pub(super) fn charge(&self, bytes: u64) {
        self.0.used.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Records that a cache has shrunk by `bytes`.
    pub(super) fn release(&self, bytes: u64) {
        self.0.used.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Returns whether one region's cache of log entries must evict entries, because it uses more than its
    /// share of the store's memory budget.
    ///
    /// `bytes` is the size of that cache. The caller must already have added it to the total that the budget
    /// tracks for all caches.
    pub(super) fn is_exceeded_by(&self, bytes: u64) -> bool {
        let (max, caches) = (self.0.bytes_max, self.0.caches.load(Ordering::Relaxed));
        if caches <= 1 {
            return bytes > max;
        }
        self.used() > max / 2 && bytes > max / 2 / caches
    }
}
