//! What happens in a world of stores.

use harness::links::Report;
use kv::raftstore::system::OpenRound;

/// Something that is going to happen. Stores, clients and the like are told by their positions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// A store's clock ticks. One chain of ticks per store, which goes on while the store is down.
    Tick {
        /// Which.
        store: usize,
    },
    /// A store does some of what it has to do.
    Work {
        /// Which.
        store: usize,
        /// Life of the store in which it was due.
        life: u64,
        /// What.
        duty: Duty,
    },
    /// Something arrives at a store.
    Deliver {
        /// Slot of the message in the network.
        slot: usize,
    },
    /// The next piece of a snapshot arrives.
    Piece {
        /// The transfer that it belongs to.
        transfer: usize,
    },
    /// The transport tells a sender how a message fared.
    Report {
        /// The sender.
        store: usize,
        /// Life of the sender.
        life: u64,
        /// Region of the message.
        region: u64,
        /// Peer that the message was for.
        peer: u64,
        /// What became of it.
        what: Report,
    },
    /// A client takes up its next request, or the one at hand again.
    Ask {
        /// Which.
        client: usize,
    },
    /// A request arrives at a store.
    Arrive {
        /// Which.
        attempt: usize,
    },
    /// An answer arrives at a client.
    Answer {
        /// Which.
        attempt: usize,
    },
    /// Something happens to a client that has transactions.
    Teller {
        /// Which.
        teller: usize,
        /// What.
        what: Bell,
    },
    /// A client has waited long enough.
    Timeout {
        /// Which.
        client: usize,
        /// The request that it was waiting for.
        request: u64,
    },
    /// A fault of the plan begins.
    Fault {
        /// Its place in the plan.
        index: usize,
    },
    /// A fault ends.
    End(End),
    /// A round of a store's poller goes into its second half.
    Finish {
        /// Which.
        store: usize,
        /// Life of the store in which it began.
        life: u64,
        /// The round.
        round: OpenRound,
    },
    /// Somebody asks for something that is no request of a client.
    Operation {
        /// Its place in the plan.
        index: usize,
    },
    /// A demand of the plan is due.
    Demand {
        /// Its place in the plan.
        index: usize,
    },
    /// What stores hold is weighed.
    Weigh,
    /// A word to the scheduler, or from it, arrives.
    Word {
        /// Which.
        slot: usize,
    },
    /// The leaders on a store tell the scheduler of their regions.
    Heartbeat {
        /// Which store.
        store: usize,
    },
    /// The acts look at the cluster.
    Watch,
}

/// What a store has to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Duty {
    /// Peers and the store itself handle their messages.
    Raft,
    /// Committed entries are applied.
    Apply,
    /// The worker that makes snapshots runs a task.
    Snapshot,
    /// The worker that installs them, and clears ranges, runs a task.
    Region,
    /// The worker that deletes log entries runs the tasks that wait.
    RaftLogGc,
}

impl Duty {
    /// All of them.
    pub const ALL: [Duty; 5] = [Duty::Raft, Duty::Apply, Duty::Snapshot, Duty::Region, Duty::RaftLogGc];
}

/// What happens to a client that has transactions. Its wishes are numbered: what concerns an earlier one comes too late.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bell {
    /// It is time for its next transaction.
    Next,
    /// Its request arrives at a store.
    Arrive {
        /// Where the request is kept.
        slot: usize,
    },
    /// An answer arrives.
    Answer {
        /// Where the request was kept.
        slot: usize,
    },
    /// It has rested.
    Rested {
        /// Since this wish.
        wish: u64,
    },
    /// It has waited long enough.
    Timeout {
        /// For this wish.
        wish: u64,
    },
    /// What it has done about the safe point reaches a store.
    SafePoint {
        /// Position of the store.
        store: usize,
    },
}

/// What ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// A store that is down starts again.
    Down {
        /// Which.
        store: usize,
        /// Life that ended.
        life: u64,
    },
    /// A stopped store goes on.
    Pause {
        /// Which.
        store: usize,
    },
    /// A cut of the plan is mended.
    Cut {
        /// Place of the fault in the plan.
        index: usize,
    },
    /// A clogged store gets its messages.
    Clog {
        /// Which.
        store: usize,
    },
    /// The disk of a store is as fast as ever.
    SlowDisk {
        /// Which.
        store: usize,
    },
    /// A store applies as fast as ever.
    SlowApply {
        /// Which.
        store: usize,
    },
    /// Messages of the past come again as seldom as ever.
    Strays,
    /// Somebody makes room on the disk of a store.
    FullDisk {
        /// Which.
        store: usize,
    },
}
