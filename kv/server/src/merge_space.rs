//! Estimates the free disk space that a store's databases need to merge their table files (LSM compaction).

use std::sync::{Arc, Mutex, PoisonError, Weak};

use kv::engine::Engine;
use kv::raftstore::disk::reserve_with_merges;

/// Estimates how much free disk space a store's databases need to merge their table files (LSM compaction).
/// It holds weak references to the databases, so it does not keep them open.
#[derive(Debug, Default)]
pub(crate) struct MergeSpace(Mutex<Vec<Weak<dyn Engine>>>);

impl MergeSpace {
    /// Includes `engine` in the estimate of the disk space that LSM compactions need, for as long as `engine`
    /// is open.
    pub(crate) fn add(&self, engine: &Arc<dyn Engine>) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(Arc::downgrade(engine));
    }

    /// Estimates the free space that the databases need for their next merges, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        let engines = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        engines.iter().filter_map(Weak::upgrade).map(|engine| engine.merge_bytes()).sum()
    }

    /// Returns the free disk space, in bytes, below which the store rejects new data.
    ///
    /// The result is `max(reserve_bytes, reserve_bytes / 2 + m)`, where `m` is the space that the databases'
    /// next compactions need. A `reserve_bytes` of 0 turns the check off, and the result is then 0.
    pub(crate) fn reserve(&self, reserve_bytes: u64) -> u64 {
        reserve_with_merges(reserve_bytes, self.bytes())
    }
}
