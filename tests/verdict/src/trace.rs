//! The complete record of one run, as input for the trace viewer.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::failure::Finding;

/// The data from which the trace viewer draws a run as a space-time diagram.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Trace {
    /// The diagram's title, which names the test and the seed.
    pub title: String,
    /// Command that replays the run.
    pub replay: String,
    /// The ids of the peers, each of which has a column in the diagram.
    pub nodes: Vec<u64>,
    /// The run's events in time order. An event is identified by its position in this list.
    pub events: Vec<Event>,
    /// The violated rules, if any.
    pub findings: Vec<Finding>,
}

/// One thing that happened at one peer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Event {
    /// The time at which this event happened, in virtual microseconds since the start of the simulation run.
    pub at_us: u64,
    /// Id of the peer at which the event happened, or 0 for the environment.
    pub node: u64,
    /// Id of the region that the event concerns, or 0 if it concerns the whole store. The event's role, term
    /// and log fields describe the store's peer of that region. With 0, they describe its peer of its first
    /// region.
    #[serde(default)]
    pub region: u64,
    /// The kind of event.
    pub kind: EventKind,
    /// A one-line description of the event.
    pub text: String,
    /// The peer's role after the event: `F` (follower), `P` (pre-candidate), `C` (candidate), `L` (leader),
    /// or `-` while it is down.
    pub role: char,
    /// The peer's Raft term just after this trace event.
    pub term: u64,
    /// The candidate that the peer has voted for in its current term, or 0.
    pub vote: u64,
    /// The peer's commit index just after this trace event.
    pub commit: u64,
    /// Index up to which the log is on disk, if that is known.
    pub durable: Option<u64>,
    /// That index for each region, if the event can change all of a store's regions at once.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub durable_by_region: BTreeMap<u64, u64>,
    /// Last index of the log.
    pub last: u64,
    /// The index and term of at most eight entries near the end of the log, oldest first.
    pub log: Vec<(u64, u64)>,
}

/// A request of a transaction, or the end of a transaction. A transaction is named by its formatted start
/// timestamp.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TransactionStep {
    /// The number of the client, counted from 1. It is 0 for a log entry whose request is unknown.
    pub client: u64,
    /// The transaction that the client is running, or an empty string if there is none.
    pub transaction: String,
    /// The transactions that the request names, or whose records it changed.
    pub affected: Vec<String>,
    /// The index of the request's entry in the Raft log of the event's region, or 0 if it has none.
    pub entry: u64,
    /// The records of each key that the request read or wrote.
    pub keys: Vec<KeyRecords>,
}

/// The lock, write records and long values of one key, formatted.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct KeyRecords {
    /// The user key.
    pub key: String,
    /// The records before the request.
    pub before: String,
    /// The records after the request.
    pub after: String,
}

/// The region metadata that a peer holds in memory, and the membership of its Raft core, formatted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PeerMetadata {
    /// The peer's id.
    pub peer: u64,
    /// The region's key range and epoch.
    pub region: String,
    /// The region's members.
    pub members: String,
    /// The voters and learners of the Raft core.
    pub raft: String,
}

/// The kind of an event in a trace.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum EventKind {
    /// The peer started, or started again.
    Start,
    /// The peer crashed.
    Crash,
    /// The peer processed a tick that had an effect.
    Tick,
    /// A store reported an event of its own, or its state changed in a round of one of its threads.
    Report,
    /// The peer sent a message.
    Send {
        /// The message's id within the trace.
        message: u64,
        /// Receiver.
        to: u64,
        /// The message's type, as in `MsgAppend`.
        name: String,
    },
    /// The peer received a message.
    Receive {
        /// The message's id within the trace.
        message: u64,
        /// Sender.
        from: u64,
        /// The message's type, as in `MsgAppend`.
        name: String,
    },
    /// The network lost a message.
    Lose {
        /// The message's id within the trace.
        message: u64,
        /// The peer to which the lost message was addressed.
        to: u64,
    },
    /// A client made a request.
    Client,
    /// A store executed a request of a transaction, or a transaction ended.
    Transaction(Box<TransactionStep>),
    /// The range, epoch or membership that the peer holds in memory changed.
    Metadata(Box<PeerMetadata>),
    /// The disk is synced.
    Sync,
    /// The state machine applied entries.
    Apply,
    /// A fault began or ended.
    Fault,
    /// The code under test printed or logged a line.
    Output,
    /// A rule was violated here. Contains an index into [`Trace::findings`].
    Violation(usize),
}
