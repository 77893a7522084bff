//! The transaction commands, one per file. Each is a pure function: it reads from a snapshot and collects the
//! writes that the caller then applies.
//!
//! | file | used by |
//! |---|---|
//! | `get.rs`, `scan.rs` | a client that reads a key or a range of keys |
//! | `prewrite.rs`, `commit.rs` | a client that commits: the first and second phase of two-phase commit |
//! | `rollback.rs` | a client that aborts its transaction |
//! | `check_txn_status.rs` | a client that is blocked by a lock, to learn the outcome of the lock's transaction |
//! | `resolve_lock.rs` | a client that knows that outcome, to commit or roll back the lock that blocks it |
//! | `cleanup.rs` | older clients, instead of `check_txn_status.rs` |
//! | `heartbeat.rs` | a client whose commit takes long, to extend the TTL of its primary lock |
//! | `collect_garbage.rs` | the store itself, to delete old versions |
//!
//! Clients retry requests that got no response, so any command may be duplicated or delayed. A duplicate
//! must have no further effect, even if other transactions have written its keys in between.

mod check_txn_status;
mod cleanup;
mod collect_garbage;
mod commit;
mod get;
mod heartbeat;
mod prewrite;
mod resolve_lock;
mod rollback;
mod scan;

pub use check_txn_status::check_txn_status;
pub use cleanup::cleanup;
pub use collect_garbage::{GarbageMax, collect_garbage};
pub use commit::{commit, commit_key};
pub use get::get;
pub use heartbeat::txn_heart_beat;
pub use prewrite::{prewrite, prewrite_key};
pub use resolve_lock::{resolve_lock, scan_lock};
pub use rollback::{batch_rollback, rollback_key};
pub use scan::scan;
