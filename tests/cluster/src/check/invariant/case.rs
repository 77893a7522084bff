//! Defines `RegionWrite`, which describes what one write to a store's key-value database (kvdb) did to one
//! region. The checker passes it to each function that verifies such writes.

use kv::raftstore::StoreId;
use proto::metapb::Region;

use super::super::mirror::kv::RegionStates;

/// A write for the checker to verify. It describes how one write batch to a store's key-value database (kvdb)
/// changed one region, with the region's metadata before and after.
pub struct RegionWrite<'a> {
    /// The store that wrote the batch.
    pub store: StoreId,
    /// The id of the region.
    pub region_id: u64,
    /// The region's metadata records in kvdb, such as its apply state and region state, before the batch.
    pub old: &'a RegionStates,
    /// The region's metadata, such as its apply state and region state, after the write that is being
    /// checked.
    pub new: &'a RegionStates,
    /// Whether the batch changes the region's data.
    pub writes_data: bool,
    /// The metadata that the batch writes, of this and of other regions, in order.
    pub written_regions: &'a [Region],
}
