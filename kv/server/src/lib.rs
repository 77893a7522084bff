//! The store as a process: gRPC services, streams between stores, status page, configuration.
//!
//! | file | what it tells |
//! |---|---|
//! | [`config`], [`limits`] | what an operator can set; every limit in bytes, in one place |
//! | [`server`], [`stopping`] | what is started in which order, and how it stops |
//! | [`directory`], [`databases`] | where a store's data is, what it is for, and who looks after it |
//! | [`descriptors`] | how many connections and files there may be |
//! | [`backend`] | what is behind the requests: one engine, or the raftstore |
//! | [`node`], [`heartbeat`] | a store of a cluster: identity, first region, raftstore, news for the scheduler |
//! | [`control`] | splits, membership changes and leadership transfers on request |
//! | [`reporter`], [`recovery`] | directories restored from old copies; forced recovery after a lost majority |
//! | [`key_format`] | keeps raw requests and transactions from damaging each other |
//! | [`space`] | room on the disk |
//! | [`garbage`] | old versions of keys, which go after a while |
//! | [`service`] | the service `tikvpb.Tikv`: requests of clients, streams of other stores |
//! | [`transport`] | messages and snapshots to other stores |
//! | [`resolver`] | the addresses of other stores |
//! | [`status`], [`metrics`], [`trouble`] | looking at a store from outside; what its log says, and how often |
//!
//! Everything that decides lies in the package `tinykv-kv`; this one only connects it to sockets, files, clocks and signals.
//! The client is in `tinykv-client`, and the code of `tinykv-ctl` and `tinykv-demo` is in `tinykv-tools`.

pub mod backend;
pub mod clock;
pub mod config;
pub mod control;
pub mod databases;
pub mod descriptors;
pub mod directory;
pub mod garbage;
pub mod heartbeat;
pub mod key_format;
pub mod limits;
pub mod metrics;
pub mod node;
pub mod recovery;
pub mod reporter;
pub mod resolver;
pub mod server;
pub mod service;
pub mod space;
pub mod status;
pub mod stopping;
pub mod transport;
pub mod trouble;

// Modules that earlier releases had here.
#[doc(hidden)]
pub use {
    ::client::{self, pd},
    runtime::disk,
    tools::{backup, bank, inspect, local, prompt, regions, show},
};
