//! Distributed transactions as in Percolator (Peng and Dabek, OSDI 2010). They provide snapshot isolation
//! across regions, and need only atomic writes within one region and monotonically increasing timestamps.
//!
//! A transaction gets a start timestamp, reads the data that was committed before it, and buffers its writes
//! in the client. The client then runs two-phase commit in three steps, each with one request per region
//! involved:
//!
//! ```text
//!                      prewrite: lock all keys        commit the primary        commit secondaries
//!   client  ───────────────────────┬───────────────────────────┬────────────────────────┬──────────▶
//!                                  │                           │                        │
//!   primary key   value, lock ◀────┤       write record, ◀─────┤                        │
//!                                  │       lock removed        │  COMMIT                │
//!   secondary key value, lock ◀────┘       (points to the      │  POINT                 └─▶ write record, lock removed
//!                                           primary)
//! ```
//!
//! One key, the *primary*, decides the outcome: the transaction is committed as soon as its commit record is
//! written on the primary. A client may therefore crash at any point. Another client that finds a leftover
//! lock checks the primary, and then commits or rolls back the locked key to match.
//!
//! The data is stored in three column families, with keys encoded as in [`crate::codec`]:
//!
//! | column family | key | value | meaning |
//! |---|---|---|---|
//! | `lock` | key | [`mvcc::Lock`] | a transaction has prewritten the key |
//! | `write` | key, commit timestamp | [`mvcc::Write`] | a transaction has committed the key, or was rolled back |
//! | `default` | key, start timestamp | bytes | a value that is too long to inline in the lock and write record |
//!
//! | file | contents |
//! |---|---|
//! | `mvcc/` | access to locks, write records and values: [`mvcc::MvccReader`], [`mvcc::MvccTxn`], [`mvcc::Scanner`] |
//! | `commands/` | one file per request: a pure function from a snapshot to a response and a list of writes |
//! | `pessimistic.rs` | the commands of pessimistic transactions, which lock keys before the prewrite |
//! | `last_change.rs` | pointers that let a read skip many lock and rollback records |
//! | `one_phase.rs` | committing a transaction inside one region with its prewrite |
//! | `error.rs` | the errors of the commands |
//!
//! [`crate::service`] acquires a command's latches and snapshot, and proposes its writes to the Raft log.

pub mod commands;
mod error;
pub mod last_change;
pub mod mvcc;
pub mod one_phase;
pub mod pessimistic;
pub mod time;

pub use error::{Error, Result};
