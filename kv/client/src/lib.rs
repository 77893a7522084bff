//! The gRPC client of a TinyKV cluster.
//!
//! | item | purpose |
//! |---|---|
//! | [`Client`] | the connection; it finds regions and leaders, and retries where that is safe |
//! | [`Client::begin`], [`Transaction`] | a transaction |
//! | [`Client::in_transaction`] | a transaction that is retried after a conflict |
//! | [`Client::get`], [`Client::put`], [`Client::scan`] | raw requests, for a cluster without transactions |
//! | [`Security`] | the certificates for a cluster that uses TLS |
//!
//! The transaction protocol is in [`kv::client`], so that the simulator can run it too.
//!
//! # Example
//!
//! Start a cluster with `tinykv-ctl playground`, and run this program with
//! `cargo run -p tinykv-client --example transfer`:
//!
//! ```no_run
#![doc = include_str!("../examples/transfer.rs")]
//! ```
//!
//! `examples/job_queue.rs` uses the client in an HTTP handler and in background workers.
//!
//! # Cancellation, runtimes and exit
//!
//! Any future of this crate may be dropped, as by `tokio::time::timeout`, and the client stays usable. A
//! future that is no longer polled, as in a buffered stream, delays only requests for the keys that it has
//! locked.
//!
//! | what is dropped | outcome | its locks |
//! |---|---|---|
//! | a read | no effect | |
//! | a raw write | unknown, and it may still take effect later | |
//! | [`Transaction::get_for_update`] | the transaction may go on | the key may stay locked until it ends, and for one TTL |
//! | a [`Transaction`] | rolled back | released in the background |
//! | [`Transaction::commit`], [`Client::in_transaction`] | unknown: all writes take effect or none | released in the background |
//! | the runtime, or the process | as for each of its futures | expire after one TTL |
//!
//! A client may move between threads and runtimes, and outlive the runtime that created it. A task sends the
//! heartbeats that keep locks alive. If you block its runtime for longer than [the
//! TTL](Transaction::set_lock_ttl), the commit may fail with a conflict.

mod cause;
mod client;
mod keepalive;
pub mod pd;
mod per_runtime;

pub use bytes::Bytes;
pub use runtime::tls::Security;

pub use self::client::*;
