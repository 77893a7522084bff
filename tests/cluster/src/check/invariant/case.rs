//! The input of the invariants that check a write to kvdb.

use kv::raftstore::StoreId;

use super::super::mirror::kv::States;

/// What a batch to kvdb means for one region.
pub struct Case<'a> {
    /// Who has written it.
    pub store: StoreId,
    /// Region.
    pub region_id: u64,
    /// States before.
    pub old: &'a States,
    /// States after.
    pub new: &'a States,
    /// Whether it changes data of the region.
    pub writes_data: bool,
}
