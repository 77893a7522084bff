//! The input of the invariants that check a write to kvdb.

use kv::raftstore::StoreId;

use super::super::mirror::kv::States;

/// The effect of one kvdb batch on one region.
pub struct Case<'a> {
    /// The store that wrote the batch.
    pub store: StoreId,
    /// The id of the region.
    pub region_id: u64,
    /// The region's metadata records in kvdb, such as its apply state and region state, before the batch.
    pub old: &'a States,
    /// The region's metadata records in kvdb, such as its apply state and region state, after the batch.
    pub new: &'a States,
    /// Whether the batch changes the region's data.
    pub writes_data: bool,
}
