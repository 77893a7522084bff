//! The course's Raft interface, implemented by TiKV's unmodified crate `raft` 0.7 (raft-rs).
//!
//! `lab-staff step raft-rs` puts this crate in the place of `tinykv-raft` and grades it, to check the graded
//! tests against a Raft that was written without them. `losses.toml` lists the tests that it fails.
//!
//! Each public method has the contract of the method with the same name in `tinykv-raft`. Most only convert types
//! and forward the call. A comment that starts with "Adaptation" marks each place that does more.
//!
//! | module | contents |
//! |---|---|
//! | `raft`, `raw_node` | the two interfaces that the tests call |
//! | `peer` | the node of raft-rs behind both |
//! | `cached_storage` | the course's storage, together with the writes in progress |
//! | `copy` | `Clone`, `Hash` and `Debug` for a peer |
//! | `convert` | conversions between the types of the two crates |

mod cached_storage;
mod convert;
mod copy;
mod peer;
mod raft;
mod raw_node;

// Only types and helpers without any of the algorithm come from the course's own core.
pub use course::{
    Brief, Config, Error, Index, InflightMax, LogId, MemStorage, NONE, PeerId, ProgressState, ProgressStatus,
    RaftState, ReadMode, ReadState, Ready, Result, Role, SnapshotStatus, SoftState, Status, Storage,
    StorageError, Term, Ticks, brief, data_bytes, limit_bytes,
};
pub use peer::Peer as RaftLog;
pub use raft::Raft;
pub use raw_node::RawNode;
