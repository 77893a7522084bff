//! A client for transactions with snapshot isolation, after Google's Percolator. Students design it in part 5
//! of the course.
//!
//! | file | contents |
//! |---|---|
//! | `client.rs` | [`Client`] and [`Transaction`], the interface for applications |
//! | `cluster.rs` | [`Cluster`], the client's only access to the scheduler, the stores and the clock |
//! | `rpc.rs` | the requests that a store accepts |
//! | `error.rs` | the errors that an application sees |

mod client;
mod cluster;
mod error;
mod rpc;

pub use client::{Client, Transaction};
pub use cluster::{Cluster, Route, RpcError, Transport, physical_ms};
pub use error::{Error, Result};
pub use rpc::{Request, Response, Rpc};

// Students may log from the functions that they write.
use log as _;
