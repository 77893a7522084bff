//! The raftstore as its drivers see it: real stores and apply sides on memory engines, stepped by hand.

// Everything here is test code, helpers included.
#![allow(clippy::unwrap_used)]

mod apply;
mod commands;
mod common;
mod consistency;
// The suite of the peer storage uses more of it.
#[allow(dead_code)]
#[path = "../peer_storage/disk.rs"]
mod disk;
mod disks;
mod failures;
mod life_of_a_store;
mod limits;
mod live_quorum;
mod members;
mod power;
mod recovery;
mod sleep;
mod snapshot_path;
mod splits;
mod store_fsm;
mod three_stores;
