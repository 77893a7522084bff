//! Whether a peer is generating or applying a snapshot.

use std::sync::Arc;
use std::sync::mpsc::Receiver;

use proto::eraftpb::Snapshot;

use crate::raftstore::msg::GenSnapTask;
use crate::raftstore::task::Job;

/// Whether a peer is generating a snapshot, installing one, or doing neither (`Relax`).
///
/// | from | to | when |
/// |---|---|---|
/// | `Relax` | `Generating` | Raft asks for a snapshot to send |
/// | `Generating` | `Generating` | the generation failed, and is retried |
/// | `Generating` | `Relax` | Raft has fetched the generated snapshot |
/// | any state | `Applying` | a `Ready` contains a received snapshot |
/// | `Applying` | `Relax` | the snapshot's data is installed |
/// | `Applying` | `ApplyAborted` | the installation was cancelled |
#[derive(Debug, Default)]
pub(super) enum SnapState {
    /// No snapshot is being generated or installed.
    #[default]
    Relax,
    /// The peer is waiting for a snapshot to be generated, in order to send it.
    Generating(Attempt),
    /// The peer is waiting for the region worker to install a received snapshot.
    Applying(Arc<Job>),
    /// The installation was cancelled, because the peer is being destroyed.
    ApplyAborted,
}

/// One attempt to generate a snapshot.
#[derive(Debug)]
pub(super) struct Attempt {
    /// The number of this attempt to generate a snapshot, counted from 1 since the last successful one.
    pub(super) number: u32,
    /// The request that asks the apply FSM to generate the snapshot, or `None` once it has been sent.
    pub(super) request: Option<GenSnapTask>,
    /// The channel on which the snapshot arrives. It is closed if generation fails.
    pub(super) snapshot: Receiver<Snapshot>,
}
