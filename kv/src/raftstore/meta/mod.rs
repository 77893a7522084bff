//! What the raftstore keeps about its regions: under which keys, in which encoding, and the questions asked about a region.
//!
//! | file | what it tells |
//! |---|---|
//! | `keys.rs` | every key that the raftstore writes, in raftdb and kvdb |
//! | `states.rs` | the values: loading, encoding, the checksum of log entries |
//! | `region.rs` | epochs, key ranges, peers of a region |
//! | `store_meta.rs` | which region holds which keys, over all regions of a store |
//! | `newcomers.rs` | peers that a message has created, and that have nothing yet |
//! | `check_budget.rs` | the rate limit of consistency checks, over all regions of a store |

pub mod check_budget;
pub mod keys;
pub mod newcomers;
pub mod region;
pub mod states;
pub mod store_meta;

#[cfg(test)]
mod tests;
