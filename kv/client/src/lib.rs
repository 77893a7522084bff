//! The gRPC client of a TinyKV cluster.
//!
//! | item | purpose |
//! |---|---|
//! | [`Client`] | the connection; it finds regions and leaders, and retries where that is safe |
//! | [`Client::begin`], [`Transaction`] | a transaction |
//! | [`Client::transact`] | a transaction that is retried after a conflict |
//! | [`Client::get`], [`Client::put`], [`Client::scan`] | raw requests, for a cluster without transactions |
//! | [`pd`] | requests to the scheduler, from clients and from stores |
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

mod client;
mod compat;
pub mod pd;

pub use bytes::Bytes;
pub use runtime::tls::Security;

pub use self::client::*;
