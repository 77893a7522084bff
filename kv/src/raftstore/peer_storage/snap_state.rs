//! Whether a peer is generating or applying a snapshot.

use std::sync::Arc;
use std::sync::mpsc::Receiver;

use proto::eraftpb::Snapshot;

use crate::raftstore::msg::GenSnapTask;
use crate::raftstore::task::Job;

/// What a peer has to do with snapshots at the moment.
///
/// ```text
///            Raft asks for one                    a Ready brings one           it is in place
///  Relax ─────────────────────► Generating   any ──────────────────► Applying ───────────────► Relax
///    ▲          taken           │  ▲    │                                │ cancelled
///    └──────────────────────────┘  └────┘                                └──► ApplyAborted
///                            failed: another attempt
/// ```
#[derive(Debug, Default)]
pub(super) enum SnapState {
    /// Nothing.
    #[default]
    Relax,
    /// It waits for one that it can send.
    Generating(Attempt),
    /// It waits until the data of one that it received is in place.
    Applying(Arc<Job>),
    /// It was told to stop installing one, because it goes away.
    ApplyAborted,
}

/// An attempt at a snapshot to be sent.
#[derive(Debug)]
pub(super) struct Attempt {
    /// 1 for the first since the last one that gave a snapshot.
    pub(super) number: u32,
    /// Until the apply side has it: the request.
    pub(super) request: Option<GenSnapTask>,
    /// Where the snapshot comes; closed if it will not.
    pub(super) snapshot: Receiver<Snapshot>,
}
