//! The events of a cluster simulation.

use harness::links::Report;
use kv::raftstore::system::OpenRound;

/// An event in the simulation's queue. Stores and clients are identified by their zero-based positions in the
/// run's lists of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// A store's clock ticks. Each tick schedules the next one, even while the store is down.
    Tick {
        /// The index of the store in the simulation's list of stores.
        store: usize,
    },
    /// A store runs one iteration (*round*) of its Raft or apply poller, or one task of a background worker.
    Work {
        /// The index of the store in the simulation's list of stores.
        store: usize,
        /// How often the store had been started when this event was queued. If the store has restarted since,
        /// the event is ignored.
        life: u64,
        /// The poller or worker to run.
        duty: Duty,
    },
    /// A Raft message arrives at a store.
    Deliver {
        /// The index of the message in the network's table of messages in flight.
        slot: usize,
    },
    /// The next chunk of a snapshot arrives.
    Piece {
        /// The number of the snapshot transfer.
        transfer: usize,
    },
    /// The transport reports the outcome of a message to its sender.
    Report {
        /// The index of the sending store in the simulation's list of stores.
        store: usize,
        /// The store's incarnation (start count) when it sent the message.
        life: u64,
        /// The id of the region to which the Raft message belongs.
        region: u64,
        /// The id of the peer to which the Raft message was addressed.
        peer: u64,
        /// What happened to the Raft message that the store sent: the receiver was unreachable, or the
        /// snapshot arrived, or the snapshot was lost.
        what: Report,
    },
    /// A client starts its next request, or retries the current one.
    Ask {
        /// The index of the client in the simulation's list of clients.
        client: usize,
    },
    /// A request arrives at a store.
    Arrive {
        /// The id of the attempt, which is one try of a client's request.
        attempt: usize,
    },
    /// A response arrives at a client.
    Answer {
        /// The id of the attempt, which is one try of a client's request.
        attempt: usize,
    },
    /// A simulated transaction client has something to handle, such as a response, a timeout or the start of
    /// its next transaction.
    TxnClient {
        /// The index of the transaction client in the simulation's list of transaction clients.
        txn_client: usize,
        /// The event that happens to the client, such as the arrival of a response or a timeout.
        what: TxnClientEvent,
    },
    /// A client's request times out.
    Timeout {
        /// The index of the client in the simulation's list of clients.
        client: usize,
        /// The sequence number of the request among this client's requests.
        request: u64,
    },
    /// A scheduled fault begins.
    Fault {
        /// The index of the fault in the run's list of scheduled faults.
        index: usize,
    },
    /// A fault ends.
    End(End),
    /// A poller that was suspended in the middle of an iteration (*round*) finishes it.
    Finish {
        /// The index of the store in the simulation's list of stores.
        store: usize,
        /// How often the store had been started when its poller began the iteration that this event finishes.
        /// If the store has restarted since, the event is ignored.
        life: u64,
        /// A poller iteration that the simulation has paused halfway. The poller has handled its messages,
        /// but has not yet written the resulting batches to disk.
        round: OpenRound,
    },
    /// A scheduled admin operation is due, such as a split or leader transfer.
    Operation {
        /// The index of the operation in the run's list of scheduled operations.
        index: usize,
    },
    /// It is time to check one of the run's liveness requirements, for example that clients are still being
    /// served.
    Demand {
        /// The index of the requirement in the run's list of liveness requirements.
        index: usize,
    },
    /// A periodic event at which the simulation measures the memory and disk usage of all stores.
    Weigh,
    /// A message to or from the scheduler arrives.
    SchedulerMsg {
        /// The index of the arriving message in `Scheduler::in_flight`, which holds all messages in flight to
        /// and from the scheduler.
        slot: usize,
    },
    /// The leaders on a store send region heartbeats to the scheduler.
    Heartbeat {
        /// The index of the store in the simulation's list of stores.
        store: usize,
    },
    /// A periodic check of whether the cluster makes progress. It also starts the run's next phase when that
    /// is due, for example the fault-free phase after the faults.
    Watch,
}

/// A poller or worker of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Duty {
    /// The Raft poller, in which peers and the store FSM handle their messages.
    Raft,
    /// The apply poller, which applies committed entries.
    Apply,
    /// The worker that generates snapshots.
    Snapshot,
    /// The worker that installs snapshots and deletes ranges.
    Region,
    /// The worker that deletes compacted log entries.
    RaftLogGc,
}

impl Duty {
    /// All pollers and workers.
    pub const ALL: [Duty; 5] = [Duty::Raft, Duty::Apply, Duty::Snapshot, Duty::Region, Duty::RaftLogGc];
}

/// An event for a simulated transaction client, such as a response or a timeout. The client gives each
/// request and each backoff a sequence number, stored in the fields named `wish`. That number lets it ignore
/// a late event for a request or backoff that is already over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TxnClientEvent {
    /// The client may start its next transaction.
    Next,
    /// The client's request arrives at a store.
    Arrive {
        /// The index of the request in the table of transaction requests in flight.
        slot: usize,
    },
    /// A response arrives at the client.
    Answer {
        /// The index of the arriving response in `TxnClients::in_flight`, which holds all transaction requests
        /// and responses in flight.
        slot: usize,
    },
    /// The client's backoff has ended.
    Rested {
        /// The sequence number that the client gave to the backoff that has ended. The client ignores this
        /// notification if it is no longer waiting for that backoff.
        wish: u64,
    },
    /// The request that the client is waiting for times out.
    Timeout {
        /// The client's sequence number for the request. The event is ignored if the client has moved on.
        wish: u64,
    },
    /// A store learns of the GC safe point that the client advanced.
    SafePoint {
        /// The index of the store in the simulation's list of stores.
        store: usize,
    },
}

/// The end of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// Ends the downtime of a crashed or stopped store, by restarting it.
    Down {
        /// The index of the store in the simulation's list of stores.
        store: usize,
        /// The store's incarnation (start count) when it crashed.
        life: u64,
    },
    /// A paused store resumes.
    Pause {
        /// The index of the store in the simulation's list of stores.
        store: usize,
    },
    /// Ends a network partition, by reconnecting the links that were cut.
    Cut {
        /// The index of the partition in the run's list of scheduled faults.
        index: usize,
    },
    /// The end of a fault that held back the messages to and from a store. The messages are released.
    Clog {
        /// The index of the store in the simulation's list of stores.
        store: usize,
    },
    /// The end of a slow-disk fault: the store's disk returns to normal speed.
    SlowDisk {
        /// The index of the store in the simulation's list of stores.
        store: usize,
    },
    /// Ends the fault that slowed down a store's applying of committed entries.
    SlowApply {
        /// The index of the store in the simulation's list of stores.
        store: usize,
    },
    /// Ends the fault that made the network deliver extra duplicates of old messages.
    Strays,
    /// Space is freed on a store's full disk.
    FullDisk {
        /// The index of the store in the simulation's list of stores.
        store: usize,
    },
}
