//! The background workers of a store, which run the tasks that read or write a lot of data.
//!
//! | file | worker | task |
//! |---|---|---|
//! | `snapshot.rs` | snapshot | generates snapshots, deletes their files, and scans regions |
//! | `survey.rs` | | computes a region's checksum, size and split keys |
//! | `region.rs` | region | installs snapshots, and deletes ranges that no region holds |
//! | `replace.rs` | | replaces a region's data with that of a snapshot |
//! | `raftlog_gc.rs` | raftlog-gc | deletes compacted log entries |
//! | `delete_range.rs` | | deletes a key range in small batches |
//!
//! Each worker has its own queue and thread, so one region's snapshot can be generated while another's is
//! installed.
//!
//! If the storage engine fails, the worker stops the store. An error that affects only one snapshot is
//! logged, and Raft later requests another snapshot.

mod delete_range;
mod raftlog_gc;
mod region;
mod replace;
mod snapshot;
mod survey;

pub use raftlog_gc::RaftLogGcRunner;
pub use region::RegionRunner;
pub use snapshot::SnapshotRunner;

use super::RegionId;
use super::context::Mailboxes;
use super::msg::{CasualMsg, PeerMsg};

/// Notifies a region's peer that a task which it requested has finished.
fn wake(mailboxes: &dyn Mailboxes, region_id: RegionId, message: CasualMsg) {
    // A failed send is harmless: a peer with a full mailbox is polled anyway, and a destroyed peer needs no
    // notice.
    let _ = mailboxes.send_peer(region_id, PeerMsg::CasualMsg(message));
}
