//! Tells the parts of a store how much disk space its databases need for their merges.

use std::sync::{Arc, Mutex, PoisonError, Weak};

use kv::engine::Engine;
use kv::raftstore::disk::reserve_with_merges;

/// The open databases of a store. This value does not keep them open.
#[derive(Debug, Default)]
pub(crate) struct MergeSpace(Mutex<Vec<Weak<dyn Engine>>>);

impl MergeSpace {
    /// Counts the merges of `engine` for as long as it is open.
    pub(crate) fn add(&self, engine: &Arc<dyn Engine>) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(Arc::downgrade(engine));
    }

    /// Estimates the free space that the databases need for their next merges, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        let engines = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        engines.iter().filter_map(Weak::upgrade).map(|engine| engine.merge_bytes()).sum()
    }

    /// Returns the free space below which a store with the option `reserve_bytes` rejects new data.
    pub(crate) fn reserve(&self, reserve_bytes: u64) -> u64 {
        reserve_with_merges(reserve_bytes, self.bytes())
    }
}
