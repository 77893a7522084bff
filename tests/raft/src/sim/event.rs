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
        /// The number of the slot in which the simulated network stores the message.
        slot: usize,
    },
    /// An fsync that the simulation has delayed completes, so the peer can finish its `Ready`.
    DiskDone {
        /// The peer whose fsync completes, given as its id minus one.
        node: usize,
        /// How many times the peer had started when the fsync began. If it has restarted since, the event is
        /// ignored.
        incarnation: u64,
    },
    /// The delay that simulates a slow state machine is over, so the peer applies its waiting committed
    /// entries.
    ApplyDone {
        /// The peer that applies its entries, given as its id minus one.
        node: usize,
        /// How many times the peer had started when the delay began. If it has restarted since, the event is
        /// ignored.
        incarnation: u64,
    },
    /// The transport reports the outcome of a message to its sender.
    Report {
        /// Position of the sender in the list of nodes, which is its id minus one.
        node: usize,
        /// How many times the sender had started when it sent the message. This tells whether it has
        /// restarted since.
        incarnation: u64,
        /// Id of the message's receiver.
        to: u64,
        /// The message's outcome.
        what: Report,
    },
    /// One of the faults that were generated for the run begins.
    Fault {
        /// The fault's position in the run's list of faults.
        index: usize,
    },
    /// A fault ends.
    End {
        /// The fault that ends.
        what: FaultEnd,
    },
    /// One of the run's client operations is due, as a first try or a retry.
    Operation {
        /// The operation's position in the run's list of client operations.
        index: usize,
        /// How many times the client has already tried this operation without success. It is 0 on the first
        /// try.
        attempt: u32,
    },
    /// The simulation inspects the group, to decide whether the run's next phase can start.
    Watch,
    /// A peer that was removed from the group is destroyed.
    Destroy {
        /// Position of the peer in the list of nodes, which is its id minus one.
        node: usize,
    },
}

/// The end of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultEnd {
    /// The end of a crash fault: the crashed peer restarts.
    Crash {
        /// Position of the peer in the list of nodes, which is its id minus one.
        node: usize,
        /// How many times the peer had started before this crash. If the count has changed since, the peer
        /// has already been restarted, and the simulation does not restart it again.
        incarnation: u64,
    },
    /// The pause of a peer's process ends, so the peer resumes.
    Pause {
        /// Position of the peer in the list of nodes, which is its id minus one.
        node: usize,
    },
    /// The end of a fault that cut network links: those links carry messages again.
    Cut {
        /// The fault's position in the run's list of faults.
        index: usize,
    },
}
