//! The events of the Raft group simulation.

use harness::links::Report;

/// A scheduled simulation event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// A peer's timer ticks. Each tick schedules the next, even while the peer is down.
    Tick {
        /// Position of the peer in the list of nodes, which is its id minus one.
        node: usize,
    },
    /// A message arrives.
    Deliver {
        /// Slot of the message in the network.
        slot: usize,
    },
    /// A slow sync is done.
    DiskDone {
        /// Position of the peer in the list of nodes, which is its id minus one.
        node: usize,
        /// The incarnation of the peer that started the sync.
        life: u64,
    },
    /// A slow apply is done.
    ApplyDone {
        /// Position of the peer in the list of nodes, which is its id minus one.
        node: usize,
        /// The incarnation of the peer that started the apply.
        life: u64,
    },
    /// The transport reports the outcome of a message to its sender.
    Report {
        /// Position of the sender.
        node: usize,
        /// The incarnation of the sender that sent the message.
        life: u64,
        /// Id of the message's receiver.
        to: u64,
        /// The message's outcome.
        what: Report,
    },
    /// A fault of the plan begins.
    Fault {
        /// The fault's position in the plan.
        index: usize,
    },
    /// A fault ends.
    End {
        /// The fault that ends.
        what: End,
    },
    /// An operation of the plan is due, for the `attempt`th time.
    Operation {
        /// The operation's position in the plan.
        index: usize,
        /// Number of earlier attempts.
        attempt: u32,
    },
    /// The phase driver inspects the group.
    Watch,
    /// A peer that was removed from the group is destroyed.
    Destroy {
        /// Position of the peer in the list of nodes, which is its id minus one.
        node: usize,
    },
}

/// The end of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// A crashed peer restarts.
    Crash {
        /// Position of the peer in the list of nodes, which is its id minus one.
        node: usize,
        /// The incarnation of the peer that crashed.
        life: u64,
    },
    /// A paused peer resumes.
    Pause {
        /// Position of the peer in the list of nodes, which is its id minus one.
        node: usize,
    },
    /// The links that a fault has cut are restored.
    Cut {
        /// The fault's position in the plan.
        index: usize,
    },
}
