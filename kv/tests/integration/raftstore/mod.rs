//! Integration tests of the raftstore: real stores and apply FSMs on in-memory engines, stepped manually.

mod apply;
mod commands;
mod common;
mod consistency;
mod disks;
mod failures;
mod idle_cost;
mod idle_log;
mod life_of_a_store;
mod limits;
mod live_quorum;
mod members;
mod power;
mod recovery;
mod sick_stores;
mod sizes;
mod sleep;
mod slow_ticks;
mod snapshot_path;
mod splits;
mod store_fsm;
mod three_stores;
