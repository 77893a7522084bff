//! The store as a process: gRPC services, streams between stores, status page, configuration.
//!
//! | file | what it tells |
//! |---|---|
//! | [`config`], [`limits`] | what an operator can set; every limit in bytes, in one place |
//! | [`server`], [`stopping`] | what is started in which order, and how it stops |
//! | [`disk`], [`directory`], [`databases`] | where a store's data is, what it is for, and who looks after it |
//! | [`descriptors`] | how many connections and files there may be |
//! | [`backend`] | what is behind the requests: one engine, or the raftstore |
//! | [`node`], [`heartbeat`] | a store of a cluster: identity, first region, raftstore, news for the scheduler |
//! | [`control`], [`regions`] | splits, members and leaders: the store's side, and the operator's |
//! | [`reporter`], [`recovery`] | directories restored from old copies; forced recovery after a lost majority |
//! | [`key_format`] | keeps raw requests and transactions from damaging each other |
//! | [`space`] | room on the disk |
//! | [`garbage`] | old versions of keys, which go after a while |
//! | [`service`] | the service `tikvpb.Tikv`: requests of clients, streams of other stores |
//! | [`transport`] | messages and snapshots to other stores |
//! | [`pd`], [`resolver`] | asking the scheduler |
//! | [`status`], [`metrics`], [`trouble`] | looking at a store from outside; what its log says, and how often |
//! | [`local`] | a cluster of processes on this machine |
//! | [`inspect`] | a stopped store's directory in words |
//! | [`backup`] | backup, restore and verification of all data of a cluster |
//! | [`show`] | what `tinykv-ctl` prints |
//! | [`client`] | a client that follows regions and leaders, with raw requests and transactions |
//! | [`bank`], [`prompt`] | transactions to look at: money that moves, and a prompt |
//!
//! Everything that decides lies in the package `tinykv-kv`; this one only connects it to sockets, files, clocks and signals.

pub mod backend;
pub mod backup;
pub mod bank;
pub mod client;
pub mod clock;
pub mod config;
pub mod control;
pub mod databases;
pub mod descriptors;
pub mod directory;
pub mod disk;
pub mod garbage;
pub mod heartbeat;
pub mod inspect;
pub mod key_format;
pub mod limits;
pub mod local;
pub mod metrics;
pub mod node;
pub mod pd;
pub mod prompt;
pub mod recovery;
pub mod regions;
pub mod reporter;
pub mod resolver;
pub mod server;
pub mod service;
pub mod show;
pub mod space;
pub mod status;
pub mod stopping;
pub mod transport;
pub mod trouble;
