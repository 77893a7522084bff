//! Snapshot files. A leader sends a snapshot of a region to a follower that needs log entries which were
//! already compacted.
//!
//! ```text
//! leader's snapshot worker   build ──► gen_R_T_I.snap ──► open_for_sending ──► chunks ─┐
//!                                                                                     │ network
//! follower's region worker   open_for_applying ◄── rev_R_T_I.snap ◄── begin_receiving ◄┘
//! ```
//!
//! | file | content |
//! |---|---|
//! | `key.rs` | the identity of a snapshot, and the names of its files |
//! | `files.rs` | the file system interface, backed by a directory or by memory |
//! | `format.rs` | the file format, and the detection of corruption |
//! | `message.rs` | the description of a file in a Raft message |
//! | `registry.rs` | which files exist, what uses them, and the limits on transfers and disk space |
//! | `manager.rs` | [`SnapManager`]: building, opening, pinning and deleting files |
//! | `pin.rs` | pins, which keep received files that are still needed |
//! | `transfer.rs` | sending and receiving files in chunks |
//! | `backoff.rs` | the backoff between a region's snapshots |
//!
//! The Raft message contains no user data. Its `RaftSnapshotData` holds the region, the length of the file,
//! and the length and checksum of each column family. The file is transferred separately, and the message is
//! delivered only after the file is complete and durable.
//!
//! # Crash
//!
//! A file gets its final name only after it has been fsynced. At startup, kvdb shows which received files are
//! being installed. All other snapshot files are deleted, because their Raft messages were lost in the
//! restart. Raft requests new snapshots as needed.

mod backoff;
mod error;
mod files;
mod format;
mod key;
mod manager;
mod message;
mod pin;
mod registry;
mod transfer;

pub use backoff::Backoff;
pub use error::{Error, Result};
pub use files::{MemFiles, RealFiles, SnapFile, SnapFiles};
pub use format::{Block, SnapReader};
pub use key::SnapKey;
pub use manager::{Built, SnapManager};
pub use pin::SnapPin;
pub use registry::{SnapLimits, SnapStats};
pub use transfer::{SnapPermit, SnapReceiver, SnapSender};
