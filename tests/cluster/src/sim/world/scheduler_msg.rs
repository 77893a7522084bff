//! Messages to and from the simulated scheduler.

use bytes::Bytes;
use kv::raftstore::command::Split;
use proto::metapb::{Peer, Region, RegionEpoch};
use scheduler::operator::Instruction;
use scheduler::regions::RegionInfo;

/// A store between one start and the next crash or stop (an *incarnation*). Messages for an earlier
/// incarnation are dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Process {
    /// The index of the store in the simulation's list of stores.
    pub store: usize,
    /// The store's incarnation: the number of times that it has been started.
    pub life: u64,
}

/// A message to or from the scheduler.
#[derive(Clone, Debug)]
pub enum SchedulerMsg {
    /// A region heartbeat from a leader.
    Heartbeat {
        /// The leader's store.
        from: Process,
        /// The region's state, with its leader and term.
        info: RegionInfo,
    },
    /// A store heartbeat.
    Alive {
        /// The id of the store.
        store_id: u64,
    },
    /// An instruction from the scheduler to a region's leader.
    Instruct {
        /// The leader's store.
        to: Process,
        /// The region to change.
        region: Region,
        /// The region's leader.
        leader: Peer,
        /// The membership change or leader transfer to perform.
        instruction: Instruction,
    },
    /// A request for the ids needed to split a region that has grown too large.
    AskSplit {
        /// The store that asks for the split ids. A `Process` identifies a store from one start until its
        /// next crash or stop.
        from: Process,
        /// The region to split.
        region: Region,
        /// The region's leader.
        leader: Peer,
        /// The split keys.
        keys: Vec<Bytes>,
    },
    /// The response to `AskSplit`, with the new ids.
    SplitIds {
        /// The store that receives the new ids. It is the one that asked the scheduler for them.
        to: Process,
        /// The region to split.
        region: Region,
        /// The region's leader.
        leader: Peer,
        /// The split keys, with the ids of the new regions and peers.
        split: Split,
    },
    /// A query from a peer whether it is still a member of its region.
    IsMember {
        /// The peer's store.
        from: Process,
        /// The id of the peer's region.
        region_id: u64,
        /// The peer that asks the scheduler whether it is still a member of its region.
        peer: Peer,
    },
    /// The response to `IsMember` if the peer has been removed.
    Gone {
        /// The peer's store.
        to: Process,
        /// The id of the peer's region.
        region_id: u64,
        /// The id of the removed peer.
        peer_id: u64,
        /// The region epoch as of which the scheduler knows that the removed peer is no longer a member.
        since: RegionEpoch,
    },
    /// A transaction client's request for a timestamp.
    Now {
        /// The index of the transaction client in the simulation's list of transaction clients.
        txn_client: usize,
        /// The client's sequence number for this request, which the response repeats.
        request_seq: u64,
    },
    /// The scheduler's response to a transaction client that has asked for a new timestamp.
    Timestamp {
        /// The index of the transaction client in the simulation's list of transaction clients.
        txn_client: usize,
        /// The sequence number of the client's request that this message responds to.
        request_seq: u64,
        /// The new timestamp. It is greater than every timestamp that the scheduler has issued before.
        ts: u64,
    },
    /// A store's request for the timestamp of a one-phase commit.
    AskCommitTs {
        /// The store that asks for the commit timestamp. A `Process` identifies a store from one start until
        /// its next crash or stop.
        from: Process,
        /// The id that the store has given to this request for a commit timestamp. The scheduler's response
        /// repeats it.
        request: u64,
    },
    /// The result of a store's request for a commit timestamp (`AskCommitTs`): either the scheduler's
    /// response, or a notice that the request has timed out.
    CommitTs {
        /// The store that receives this response. It is the one that asked for the commit timestamp.
        to: Process,
        /// The id of the store's request for a commit timestamp. The store uses it to match this response to
        /// that request.
        request: u64,
        /// The commit timestamp that the store asked for, or `None` if the store's request has timed out. It
        /// is greater than every timestamp that the scheduler has issued before.
        ts: Option<u64>,
    },
    /// A transaction client's lookup of the region that holds a key.
    Find {
        /// The index of the transaction client in the simulation's list of transaction clients.
        txn_client: usize,
        /// The client's sequence number for this request, which the response repeats.
        request_seq: u64,
        /// The key to look up.
        key: Bytes,
    },
    /// The response to a transaction client's region lookup (`Find`).
    Found {
        /// The index of the transaction client in the simulation's list of transaction clients.
        txn_client: usize,
        /// The sequence number of the client's request that this message responds to.
        request_seq: u64,
        /// The region and its leader, if the scheduler knows one.
        info: Option<RegionInfo>,
    },
    /// A request from a non-transactional client that asks the scheduler which region holds `key`. For a
    /// reverse scan, the client sets `below`, and gets the region that holds the keys immediately before
    /// `key`.
    Where {
        /// The index of the client in the simulation's list of clients.
        client: usize,
        /// The key to look up.
        key: Bytes,
        /// Whether to look up the keys just below `key`, for a reverse scan.
        below: bool,
    },
    /// The scheduler's response to a client of the raw (non-transactional) API that has asked which region
    /// holds a key.
    There {
        /// The index of the client in the simulation's list of clients.
        client: usize,
        /// The region and its leader, if the scheduler knows one.
        info: Option<RegionInfo>,
    },
}
