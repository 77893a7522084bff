//! The logic of a client, without I/O or clocks.
//!
//! | file | contents |
//! |---|---|
//! | `call.rs` | the table of the requests that go to a region |
//! | `link.rs` | the interface to the network, the timestamp oracle and the clock |
//! | `region_cache.rs`, `failure.rs` | routing a request to a leader, and learning from a failed attempt |
//! | `retry.rs` | when to retry, and the backoff |
//! | `transaction.rs`, `transaction/commit.rs` | a transaction's reads and writes, and its two-phase commit |
//! | `transaction/one_phase.rs` | committing a transaction inside one region with a single request |
//! | `transaction/pessimistic.rs` | locking keys before the commit |
//! | `batch.rs`, `locks.rs`, `error.rs` | sending keys to their regions in batches, resolving locks, and the errors |
//!
//! The same code runs over gRPC (`tinykv-client`) and in the simulator, where every step can fail.

mod batch;
mod call;
mod error;
mod failure;
mod link;
mod locks;
mod region_cache;
mod retry;
mod transaction;

pub use call::Call;
pub use error::{Error, Result};
pub use failure::Failure;
pub use link::{Link, RpcError};
pub use locks::{resolve_all, resolve_lock, resolve_locks, scan_locks};
pub use region_cache::{CachePolicy, RegionCache, Route};
pub use retry::{Retry, backoff};
pub use transaction::{Committed, Transaction};
