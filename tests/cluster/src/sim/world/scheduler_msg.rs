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
        /// The requesting store.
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
        /// The store that sent the request.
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
        /// The peer that asks.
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
        /// An epoch of the region in which the peer is not a member.
        since: RegionEpoch,
    },
    /// A transaction client's request for a timestamp.
    Now {
        /// The index of the transaction client in the simulation's list of transaction clients.
        txn_client: usize,
        /// The client's sequence number for this request, which the response repeats.
        wish: u64,
    },
    /// The response to `Now`, with the timestamp.
    Timestamp {
        /// The index of the transaction client in the simulation's list of transaction clients.
        txn_client: usize,
        /// The sequence number of the client's request that this message responds to.
        wish: u64,
        /// A timestamp greater than all earlier ones.
        ts: u64,
    },
    /// A store's request for the timestamp of a one-phase commit.
    AskCommitTs {
        /// The requesting store.
        from: Process,
        /// The store's sequence number for this request.
        request: u64,
    },
    /// The result of a store's request for a commit timestamp (`AskCommitTs`): either the scheduler's
    /// response, or a notice that the request has timed out.
    CommitTs {
        /// The store that sent the request.
        to: Process,
        /// The store's sequence number for the request.
        request: u64,
        /// The commit timestamp, which is greater than all timestamps issued before. `None` if the request
        /// has timed out.
        ts: Option<u64>,
    },
    /// A transaction client's lookup of the region that holds a key.
    Find {
        /// The index of the transaction client in the simulation's list of transaction clients.
        txn_client: usize,
        /// The client's sequence number for this request, which the response repeats.
        wish: u64,
        /// The key to look up.
        key: Bytes,
    },
    /// The response to a transaction client's region lookup (`Find`).
    Found {
        /// The index of the transaction client in the simulation's list of transaction clients.
        txn_client: usize,
        /// The sequence number of the client's request that this message responds to.
        wish: u64,
        /// The region and its leader, if the scheduler knows one.
        info: Option<RegionInfo>,
    },
    /// A raw client's lookup of the region that holds a key, or the keys just below it.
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
