//! Region metadata: how it is stored on disk, how it is indexed in memory, and how requests are validated
//! with it.
//!
//! | file | content |
//! |---|---|
//! | `keys.rs` | every key that the raftstore writes, in raftdb and kvdb |
//! | `states.rs` | loading and encoding of the values, and the checksum of log entries |
//! | `region.rs` | checks of a region's epoch and key range, and lookup of its peers |
//! | `store_meta.rs` | the in-memory index of all regions on a store and of their key ranges |
//! | `newcomers.rs` | peers that were created on receiving a Raft message, and have no data yet |
//! | `check_budget.rs` | the rate limit of consistency checks, over all regions of a store |

pub mod check_budget;
pub mod keys;
pub mod newcomers;
pub mod region;
pub mod states;
pub mod store_meta;

#[cfg(test)]
mod tests;
