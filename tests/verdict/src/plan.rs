//! The serializable plan of a simulation run: its parameters, faults and client operations. It determines the
//! run completely, so that the run can be replayed, edited and shrunk.

use serde::{Deserialize, Serialize};

use crate::regions::RegionAct;
use crate::store::{ClientRequest, StoreFault, StoreKnobs};
use crate::timed::Timed;
use crate::txn::TxnAct;

/// The format version of the saved simulation runs (plans) that this release writes, and the highest that it
/// reads.
pub const PLAN_VERSION: u32 = 1;

/// Everything that decides one simulated run. The same plan gives the same run, to the byte, for the same
/// code.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    /// The version of the format in which the run is saved.
    pub version: u32,
    /// Test that the run belongs to.
    pub test: String,
    /// Seed of the run's random delays, losses, duplicates and timeouts. Each random value is derived from
    /// this seed and from the decision that it is used for, and not from earlier values. Removing a fault
    /// from the run therefore changes the other random decisions as little as possible.
    pub noise: u64,
    /// The run's parameters, such as the group size, timeouts and message loss rates.
    pub knobs: Knobs,
    /// The faults to inject, sorted by time.
    pub faults: Vec<Timed<Fault>>,
    /// The operations that clients request, sorted by time.
    pub operations: Vec<Timed<Operation>>,
    /// An explicit list of ticks, deliveries, crashes and other steps, produced by shrinking a failing run.
    /// If it is not empty, the run consists of exactly these steps in this order, without timed faults,
    /// operations, ticks or deliveries. A message that no step delivers is lost.
    #[serde(default)]
    pub schedule: Vec<Step>,
}

/// One step of a run that is replayed from an explicit list of steps, such as a tick or a delivery. A step
/// that cannot be taken (the peer is down, no such message) is skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// A peer ticks `times` times.
    Tick {
        /// Id of the affected peer or store.
        node: u64,
        /// Number of ticks.
        times: u32,
    },
    /// A peer's election timer expires.
    Campaign {
        /// Id of the affected peer or store.
        node: u64,
    },
    /// Delivers one message in the replay of a run. The variant's fields describe the message, for example by
    /// its sender and receiver.
    ///
    /// If that message was already delivered, it is delivered again as a duplicate. If no such message was
    /// sent, the replay picks the in-flight message that differs least from the description.
    Deliver {
        /// Sender.
        from: u64,
        /// Receiver.
        to: u64,
        /// `MessageType`, as its number.
        kind: i32,
        /// The message's term.
        term: u64,
        /// The Raft log index in the message's `index` field.
        index: u64,
        /// Number of entries in the message.
        entries: u64,
        /// Whether the message is a rejection.
        reject: bool,
        /// The message's commit index, rejection hint or snapshot index, depending on its type.
        detail: u64,
    },
    /// Commands are proposed to a peer.
    Propose {
        /// The peer that receives the proposals.
        node: u64,
        /// Number of commands.
        count: u64,
    },
    /// A peer is asked to transfer leadership.
    Transfer {
        /// The peer that receives the request.
        node: u64,
        /// The transfer target.
        to: u64,
    },
    /// A membership change is proposed to a peer.
    Change {
        /// The peer that receives the proposal.
        node: u64,
        /// The peer to add or remove.
        peer: u64,
        /// Whether the peer is added. Otherwise it is removed.
        add: bool,
        /// Whether the peer is added as a learner.
        #[serde(default)]
        learner: bool,
    },
    /// A peer's disk stalls: its writes stay unsynced, and its `Ready` waits, until a `Synced` step.
    SlowDisk {
        /// Id of the affected peer or store.
        node: u64,
        /// Number of `Ready`s that the peer still persists normally before its disk stalls.
        after: u32,
    },
    /// A peer's stalled disk completes its fsync, so the peer can finish its `Ready`. This ends a `SlowDisk`
    /// step.
    Synced {
        /// Id of the affected peer or store.
        node: u64,
    },
    /// A peer's state machine stalls, so the peer stops applying committed entries. It resumes when the
    /// replay reaches a `Step::Applied` for that peer.
    SlowApply {
        /// Id of the affected peer or store.
        node: u64,
        /// Number of batches of committed entries that the peer still applies normally before its state
        /// machine stalls.
        after: u32,
    },
    /// A peer's stalled state machine applies its waiting committed entries. This ends a `SlowApply` step.
    Applied {
        /// Id of the affected peer or store.
        node: u64,
    },
    /// A peer crashes.
    Crash {
        /// Id of the affected peer or store.
        node: u64,
        /// Number of the peer's unsynced writes that survive the crash.
        keep: u64,
    },
    /// A peer will crash after `calls` more I/O calls (writes, syncs, sends and applies).
    CrashAtSeam {
        /// Id of the affected peer or store.
        node: u64,
        /// Number of I/O calls that succeed before the crash.
        calls: u64,
        /// Number of the peer's unsynced writes that survive the crash.
        keep: u64,
    },
    /// A peer starts from its disk, for the first time or after a crash.
    Start {
        /// Id of the affected peer or store.
        node: u64,
    },
    /// The transport reports the outcome of a message to its sender.
    Report {
        /// The sender.
        node: u64,
        /// The message's receiver.
        to: u64,
        /// The reported outcome: 0 if the receiver is unreachable, 1 if a snapshot arrived, 2 if a snapshot
        /// was lost.
        what: u8,
    },
    /// A peer that was removed from the group is destroyed.
    Destroy {
        /// Id of the affected peer or store.
        node: u64,
    },
    /// A peer compacts its log up to its applied index.
    Compact {
        /// Id of the affected peer or store.
        node: u64,
    },
    /// A peer's storage starts or stops reporting that it is too busy to provide a snapshot. While it is
    /// busy, Raft's requests for a snapshot fail with a temporary error.
    Busy {
        /// Id of the affected peer or store.
        node: u64,
        /// Whether the peer's storage answers Raft's requests for a snapshot with "temporarily unavailable"
        /// from now on.
        busy: bool,
    },
}

impl Step {
    /// Returns mutable references to the peer ids in this replay step: the peer that executes it, and the
    /// other peer involved, if any, such as a message's sender.
    pub fn peers(&mut self) -> (&mut u64, Option<&mut u64>) {
        match self {
            Step::Deliver { from, to, .. } => (to, Some(from)),
            Step::Transfer { node, to } | Step::Report { node, to, .. } => (node, Some(to)),
            Step::Change { node, peer, .. } => (node, Some(peer)),
            Step::Tick { node, .. }
            | Step::Campaign { node }
            | Step::Propose { node, .. }
            | Step::SlowDisk { node, .. }
            | Step::Synced { node }
            | Step::SlowApply { node, .. }
            | Step::Applied { node }
            | Step::Crash { node, .. }
            | Step::CrashAtSeam { node, .. }
            | Step::Start { node }
            | Step::Destroy { node }
            | Step::Compact { node }
            | Step::Busy { node, .. } => (node, None),
        }
    }
}

/// The settings of a simulated Raft group and its network, chosen at random for each run (swarm testing).
/// Tiny batches and unusual timeouts find more bugs than additional faults do.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Knobs {
    /// Number of peers in the group at the start. Their ids are `1..=nodes`.
    pub nodes: u64,
    /// The time at which fault injection ends, in virtual milliseconds. The rest of the run is fault-free.
    pub chaos_ms: u64,
    /// The minimum election timeout, in ticks. See `raft::Config`.
    pub election_ticks: u32,
    /// Number of ticks between a leader's heartbeats. See `raft::Config`.
    pub heartbeat_ticks: u32,
    /// Limit on the entry data in one message, in bytes. 0 means one entry per message. See `raft::Config`.
    pub max_message_bytes: u64,
    /// Maximum number of appends in flight to one follower. See `raft::Config`.
    pub max_inflight_messages: u64,
    /// Limit on the data in the committed entries of one `Ready`, in bytes. See `raft::Config`.
    pub max_ready_bytes: u64,
    /// Whether all peers tick at the same instant, which exposes election timeouts that are not random.
    pub aligned_ticks: bool,
    /// Length of each peer's tick, in percent of the normal length, in the order of the peers' ids.
    pub tick_percent: Vec<u64>,
    /// Shortest delay of a message, in microseconds.
    pub delay_min_us: u64,
    /// Maximum delay of a message that is not slow, in microseconds.
    pub delay_max_us: u64,
    /// Probability, per million, that a message is slow and takes up to 400 ms.
    pub slow_ppm: u32,
    /// Probability, per million, that a message is lost.
    pub loss_ppm: u32,
    /// Probability, per million, that a message is duplicated.
    pub duplicate_ppm: u32,
    /// Probability, per million, that a `Ready` stays unsynced for up to 30 ms while the peer keeps running.
    pub slow_disk_ppm: u32,
    /// Probability, per million, that applying is delayed by up to 30 ms.
    pub slow_apply_ppm: u32,
    /// A peer compacts its log once it holds this many applied entries. 0 disables compaction.
    pub compact_entries: u64,
    /// Number of the most recently applied entries that a peer keeps in its log when it compacts.
    pub compact_keep: u64,
    /// The term on every disk at the start; 0 for a fresh group.
    #[serde(default)]
    pub start_term: u64,
    /// For each peer, the terms of the log entries on its disk at the start. Empty for a fresh group.
    #[serde(default)]
    pub start_logs: Vec<Vec<u64>>,
    /// Whether peers hold a pre-vote before they increase their terms. See `raft::Config`.
    #[serde(default)]
    pub pre_vote: bool,
    /// Whether a leader steps down if no quorum has responded for an election timeout. See `raft::Config`.
    #[serde(default)]
    pub check_quorum: bool,
    /// Whether reads are served from leases (`raft::ReadMode::Lease`). Graded runs never set this.
    #[serde(default)]
    pub lease_reads: bool,
    /// Additional parameters for clusters of stores.
    #[serde(default)]
    pub store: StoreKnobs,
}

/// A fault that the simulation injects. Peers are numbered from 1.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Fault {
    /// A peer crashes and restarts later. Of its unsynced writes, only a prefix chosen by the seed survives.
    Crash {
        /// Id of the affected peer or store.
        node: u64,
        /// Duration of the fault, in virtual milliseconds.
        down_ms: u64,
    },
    /// A peer crashes after `calls` more of its own I/O calls (writes, syncs, sends and applies).
    CrashAtSeam {
        /// Id of the affected peer or store.
        node: u64,
        /// Number of I/O calls that succeed before the crash.
        calls: u64,
        /// Duration of the fault, in virtual milliseconds.
        down_ms: u64,
    },
    /// The current leader crashes.
    CrashLeader {
        /// Duration of the fault, in virtual milliseconds.
        down_ms: u64,
    },
    /// A peer's process is suspended, and later resumes without noticing.
    Pause {
        /// Id of the affected peer or store.
        node: u64,
        /// Duration of the fault, in virtual milliseconds.
        for_ms: u64,
    },
    /// The network is partitioned into two sides.
    Partition {
        /// The peers on one side of the network partition, as a bit mask in which bit 0 is peer 1. All other
        /// peers are on the other side.
        side: u64,
        /// Duration of the fault, in virtual milliseconds.
        for_ms: u64,
    },
    /// Messages from one peer to another are dropped, but the opposite direction works.
    CutOneWay {
        /// Sender.
        from: u64,
        /// Receiver.
        to: u64,
        /// Duration of the fault, in virtual milliseconds.
        for_ms: u64,
    },
    /// The current leader is cut off from all others.
    IsolateLeader {
        /// Duration of the fault, in virtual milliseconds.
        for_ms: u64,
    },
    /// A peer's election timer expires immediately, as if the peer had received a burst of ticks.
    Campaign {
        /// Id of the affected peer or store.
        node: u64,
    },
    /// A fault that applies only to clusters of stores.
    Store(StoreFault),
}

/// An operation that a client requests.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Operation {
    /// Propose `count` commands at once to the leader, and retry on another peer after a rejection.
    Propose {
        /// Number of commands that the simulated client proposes at once.
        count: u64,
    },
    /// Propose a command to a specific peer, whether or not it is the leader.
    ProposeTo {
        /// The peer that receives the proposal.
        node: u64,
    },
    /// Ask the leader to transfer leadership.
    Transfer {
        /// The transfer target.
        to: u64,
    },
    /// Add a peer as a learner or a voter. If the peer is already a learner, promote it.
    AddNode {
        /// The peer to add.
        node: u64,
    },
    /// Remove a peer.
    RemoveNode {
        /// The peer to remove.
        node: u64,
    },
    /// Ask the leader for a read index. Graded runs never use this.
    ReadIndex,
    /// Send a key-value request. It applies only to clusters of stores, and not to bare Raft groups.
    Client(ClientRequest),
    /// Change one of the cluster's regions.
    Region(RegionAct),
    /// Run a transaction.
    Txn(TxnAct),
}
