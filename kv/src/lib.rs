//! The TinyKV store: everything between a client's request and the bytes on disk, for one node of the
//! cluster.
//!
//! | layer | modules | responsibility |
//! |---|---|---|
//! | data on disk | [`engine`], [`codec`] | column families, atomic batches, durability; the encoding of transactional keys |
//! | execution | [`clock`], [`worker`], [`batch`], [`watchdog`] | scheduling work: on threads in production, step by step in the simulation |
//! | replication | [`raftstore`], [`snap`] | regions, peers, Raft logs, snapshots |
//! | storage | [`modify`], [`storage`] | reads and writes, on a single engine or through Raft |
//! | transactions | [`txn`] | MVCC versions and locks, and the commands of two-phase commit |
//! | requests | [`service`] | validating client requests, ordering them with latches, and limiting their memory |
//! | client | [`client`] | the client side of transactions, routing and retries, over any transport |
//!
//! This crate never opens a socket, reads the system clock or sleeps. The network is a
//! [`raftstore::context::Transport`], time is ticks and a [`clock::Clock`], and the disk is an
//! [`engine::Engine`]. The same code therefore runs in the server (package `tinykv-server`) and in the
//! deterministic simulation (package `cluster-tests`).

pub mod batch;
pub mod client;
pub mod clock;
pub mod codec;
pub mod config;
pub mod engine;
pub mod limits;
pub mod modify;
pub mod raftstore;
pub mod service;
pub mod snap;
pub mod storage;
mod sync;
pub mod txn;
pub mod watchdog;
pub mod worker;
