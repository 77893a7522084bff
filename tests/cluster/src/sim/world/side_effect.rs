//! The side effects of a simulated store, and their serialization. They are recorded so that the grader can
//! verify a run by replaying it without the code under test ([`crate::witness`]).

use std::sync::Arc;

use bytes::Bytes;
use harness::answers;
use kv::engine::WriteBatch;
use kv::raftstore::context::{PeerStatus, StoreEvent};
use kv::raftstore::msg::CmdResult;
use proto::eraftpb::ConfState;
use proto::metapb::{Peer, Region};
use proto::raft_cmdpb::RaftCmdRequest;
use proto::raft_serverpb::RaftMessage;

use super::reply::Reply;
use super::scheduler_msg::{Process, SchedulerMsg};
use crate::check::history::Answer;
use crate::check::observe::{CommandId, Db, FileEvent, SnapshotFile};
use crate::witness::OfCluster;

/// An action of a simulated store that is visible outside it, such as a disk write or a sent message. The
/// grader records these actions, so that it can repeat a run without the student's code.
#[expect(clippy::large_enum_variant, reason = "only one value exists at a time")]
pub enum SideEffect {
    /// The store writes a batch to a database.
    Write(Db, WriteBatch),
    /// The store syncs a database.
    Sync(Db),
    /// The store requests disk space for this many bytes of a file.
    Grow(u64),
    /// The store modifies a file.
    Change,
    /// The store opens, closes or deletes a snapshot file.
    File(SnapshotFile, FileEvent),
    /// The store sends a Raft message.
    Send(RaftMessage),
    /// The store reports an event.
    Tell(StoreEvent),
    /// The store reports a peer's status.
    Show(PeerStatus),
    /// The store reports the voters and learners of the Raft core of its peer of this region.
    Membership(u64, ConfState),
    /// The store passes a named fail point.
    ComeBy(&'static str),
    /// The store asks the scheduler for a split.
    AskSplit(Arc<Region>, Peer, Vec<Bytes>),
    /// The store sends the scheduler a request that asks whether this peer is still a member of this region.
    Validate(Arc<Region>, Peer),
    /// The store asks the scheduler for the timestamp of a one-phase commit. The value is the request's
    /// sequence number.
    AskTimestamp(u64),
    /// The store receives a command.
    Command(RaftCmdRequest),
    /// The store responds to a command, or drops its callback (`None`).
    Result(CommandId, Option<CmdResult>),
    /// The store responds to a non-transactional request, such as a get or a put. The fields are the id under
    /// which the client sent the request, and the response.
    Answer(usize, Reply),
    /// The store responds to a transaction's RPC. The first field identifies the RPC among those in flight.
    /// The second is the encoded response, or the failure.
    Serve(usize, Result<Bytes, Reply>),
}

answers! { OfCluster, structs:
    SnapshotFile { region_id term index received }
    Process { store life }
}

answers! { OfCluster, enums:
    SideEffect {
        0 Write(db batch) 1 Sync(db) 2 Grow(bytes) 3 Change 4 File(file event) 5 Send(message) 6 Tell(event) 7 Show(peer)
        8 ComeBy(place) 9 AskSplit(region leader keys) 10 Validate(region peer) 11 Command(request) 12 Result(id result)
        13 Answer(attempt reply) 14 Serve(slot answer) 15 AskTimestamp(request) 16 Membership(region membership)
    }
    Db { 0 Raft 1 Kv }
    FileEvent { 0 Opened 1 Closed 2 Deleted }
    Reply { 0 Answer(answer) 1 RegionError(error) 2 Unreachable 3 Open(why) 4 Broken }
    Answer { 0 Value(value) 1 Done 2 Swapped { done previous } 3 Pairs(pairs) }
    SchedulerMsg {
        0 Heartbeat { from info }
        1 Alive { store_id }
        2 Instruct { to region leader instruction }
        3 AskSplit { from region leader keys }
        4 SplitIds { to region leader split }
        5 IsMember { from region_id peer }
        6 Gone { to region_id peer_id since }
        7 Now { txn_client request_seq }
        8 Timestamp { txn_client request_seq ts }
        9 Find { txn_client request_seq key }
        10 Found { txn_client request_seq info }
        11 Where { client key below }
        12 There { client info }
        13 AskCommitTs { from request }
        14 CommitTs { to request ts }
    }
}
