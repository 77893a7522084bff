//! The store as a process: gRPC services, streams between stores, status page, configuration.
//!
//! | module | purpose |
//! |---|---|
//! | [`config`], `limits` | the options, and a list of all byte limits |
//! | [`server`], [`stopping`] | the order of start-up and graceful shutdown |
//! | `directory`, `databases` | checks the data directory; opens and monitors the databases |
//! | `failure` | which errors need an administrator |
//! | `descriptors` | limits on connections and open files |
//! | `backend` | the storage that serves requests: a standalone engine, or the raftstore |
//! | `node`, `heartbeat` | bootstrap of a store in a cluster; heartbeats to the scheduler |
//! | `control` | splits, membership changes and leadership transfers on request |
//! | `reporter`, `recovery` | directories restored from old copies; forced recovery after a lost majority |
//! | `key_format` | keeps raw requests and transactions from damaging each other |
//! | `space` | rejects writes when the disk is nearly full |
//! | `stall` | takes the store out of its cluster while a thread makes no progress |
//! | `conditions` | watches for an expired certificate and an unfinished restore |
//! | `restore_gate` | rejects clients during a restore |
//! | `internal_client` | the client for the store's own requests |
//! | `compaction` | returns the disk space of deleted data |
//! | `garbage` | garbage collection of old MVCC versions |
//! | [`service`] | the service `tikvpb.Tikv`: requests of clients, streams of other stores |
//! | [`transport`] | messages and snapshots to other stores |
//! | [`resolver`] | the addresses of other stores |
//! | `status`, [`metrics`] | the status page and the metrics |
//!
//! The store's logic is in the package `tinykv-kv`. This package connects it to sockets, files, clocks and
//! signals. The client is in `tinykv-client`, and the code of `tinykv-ctl` and `tinykv-demo` is in
//! `tinykv-tools`.

mod backend;
mod clock;
mod compaction;
mod conditions;
pub mod config;
mod control;
mod databases;
mod descriptors;
mod directory;
mod failure;
mod garbage;
mod heartbeat;
mod internal_client;
mod key_format;
mod limits;
mod merge_space;
pub mod metrics;
mod node;
mod periodic;
mod recovery;
mod reporter;
pub mod resolver;
mod restore_gate;
pub mod server;
pub mod service;
mod space;
mod stall;
mod status;
pub mod stopping;
pub mod transport;
