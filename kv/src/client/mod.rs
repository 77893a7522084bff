//! The logic of a client, without I/O or clocks.
//!
//! | file | contents |
//! |---|---|
//! | `call.rs` | the table of the requests that go to a region |
//! | `link.rs` | the interface to the network, the timestamp oracle and the clock |
//! | `retry.rs` | when to retry, and the backoff |
//! | `transaction.rs`, `transaction/commit.rs` | a transaction's reads and writes, and its two-phase commit |
//! | `batch.rs`, `locks.rs`, `error.rs` | grouping keys into requests, resolving locks, and the errors |
//!
//! The same code runs over gRPC (`tinykv-client`) and in the simulator, where every step can fail.

mod batch;
mod call;
mod error;
mod link;
mod locks;
mod retry;
mod transaction;

pub use call::Call;
pub use error::{Error, Result};
pub use link::{Link, Lost};
pub use locks::resolve_locks;
pub use transaction::{Committed, Transaction};
