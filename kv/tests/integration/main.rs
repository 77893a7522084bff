//! The integration tests of the store. They are one program, so that they are linked once.

#![allow(clippy::unwrap_used)]

mod client_routing;
mod history;
mod peer_storage;
mod raftstore;
mod snap_files;
mod transactions;
