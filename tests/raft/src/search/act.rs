//! The steps, such as delivering a message or crashing a peer, that a search over event orders can take.

/// One step in a test that explores different orders of events in a Raft group. It is an action at one peer,
/// and optionally a crash while the peer handles that action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// What happens to the simulated Raft group in this step, such as a message delivery or an election
    /// timeout.
    pub act: Act,
    /// An optional crash during this step. The step's action may make a peer produce a `Ready`. This field
    /// says at which point in handling that `Ready` the peer crashes. `None` means that it does not crash.
    pub fuse: Option<CrashBefore>,
}

/// An action that a test can take when it explores orders of events in a Raft group. In variants such as
/// `Propose(u64)`, the number is the id of the affected peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    /// The message identified by `key` is delivered. If `again` is set, a duplicate stays in the network.
    Deliver {
        /// A hash of the message's contents, which identifies the message to deliver. Unlike a position in a
        /// queue, it stays valid when a failing run is shrunk by removing other steps.
        key: u64,
        /// Whether a duplicate of the message stays in the network.
        again: bool,
    },
    /// The network drops the in-flight message that `key` identifies.
    Lose {
        /// Identifies the in-flight message to drop, by a hash of its contents.
        key: u64,
    },
    /// The peer is told to campaign.
    Campaign(u64),
    /// A heartbeat interval passes at a leader.
    Beat(u64),
    /// More than two election timeouts pass on a leader's clock, so any leader transfer in progress must time
    /// out. The field is the leader's peer id.
    Wait(u64),
    /// A client proposes a command.
    Propose(u64),
    /// The peer's disk stalls, so that its writes stay unsynced and its messages unsent.
    Hold(u64),
    /// The peer's stalled disk recovers. The peer syncs, sends its messages and continues.
    Release(u64),
    /// The peer's state machine starts to lag, or catches up if it was lagging.
    Lag(u64),
    /// A peer crashes and restarts from its disk.
    Crash {
        /// Id of the peer that crashes.
        node: u64,
        /// Maximum number of the peer's unsynced writes that are still on its disk after the crash. The rest
        /// are lost.
        keep: u8,
    },
    /// The peer compacts its log up to its applied index.
    Compact(u64),
    /// A peer is asked to transfer leadership.
    Transfer {
        /// The peer that receives the request.
        at: u64,
        /// The transfer target.
        to: u64,
    },
    /// A peer is asked to propose a membership change.
    Change {
        /// The peer that receives the request.
        at: u64,
        /// The change's `proto::eraftpb::ConfChangeType`, as a number.
        kind: i32,
        /// The peer to add or remove.
        node: u64,
    },
    /// The transport reports the outcome of a snapshot to its sender.
    Report {
        /// The snapshot's sender.
        at: u64,
        /// The snapshot's receiver.
        peer: u64,
        /// Whether the snapshot transfer failed.
        failed: bool,
    },
}

/// The point at which a peer crashes while it handles a `Ready`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashBefore {
    /// The peer crashes before it has written any part of the `Ready` to disk.
    Write,
    /// The peer crashes after writing but before the sync. The field is the number of writes that survive.
    Sync(u8),
    /// The peer crashes after the sync, before it has sent anything.
    Send,
    /// The peer crashes after sending, before it has applied anything.
    Apply,
}
