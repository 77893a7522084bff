//! Unit tests of the Raft half of part 2c: snapshots.

pub mod behind;
pub mod installing;
pub mod meanwhile;
pub mod sending;
