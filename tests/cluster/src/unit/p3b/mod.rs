//! Unit tests of part 3b: membership changes, splits, leader transfers, and messages from removed peers.

mod errors;
pub mod filter;
mod identity;
mod late;
pub mod members;
pub mod modes;
mod power_loss;
mod proposals;
pub mod skipped_parts;
pub mod split;
pub mod stale_peers;
pub mod tables;
pub mod transfer;
pub mod whole;
