//! What a simulated store does to its surroundings, and how that is written down for a judge ([`crate::witness`]).

use std::sync::Arc;

use bytes::Bytes;
use harness::answers;
use kv::engine::WriteBatch;
use kv::raftstore::context::{PeerStatus, StoreEvent};
use kv::raftstore::msg::CmdResult;
use proto::metapb::{Peer, Region};
use proto::raft_cmdpb::RaftCmdRequest;
use proto::raft_serverpb::RaftMessage;

use super::reply::Reply;
use super::word::{Process, Word};
use crate::check::history::Answer;
use crate::check::observe::{CommandId, Db, FileEvent, SnapshotFile};
use crate::witness::OfCluster;

/// A call of a store to its seams.
#[expect(clippy::large_enum_variant, reason = "there is one at a time")]
pub enum Deed {
    /// It writes to a database.
    Write(Db, WriteBatch),
    /// It syncs one.
    Sync(Db),
    /// It wants room for so many bytes of a file.
    Grow(u64),
    /// It changes a file.
    Change,
    /// It opens, closes or deletes a snapshot.
    File(SnapshotFile, FileEvent),
    /// It sends a message.
    Send(RaftMessage),
    /// It tells of an event.
    Tell(StoreEvent),
    /// It shows a peer.
    Show(PeerStatus),
    /// It comes by a named place.
    ComeBy(&'static str),
    /// It asks the scheduler for a split.
    AskSplit(Arc<Region>, Peer, Vec<Bytes>),
    /// It asks the scheduler whether a peer is a member.
    Validate(Arc<Region>, Peer),
    /// It takes a command.
    Command(RaftCmdRequest),
    /// It answers one, or drops it.
    Result(CommandId, Option<CmdResult>),
    /// It answers an attempt of a client.
    Answer(usize, Reply),
    /// It answers a request of a transaction.
    Serve(usize, Result<Bytes, Reply>),
}

answers! { OfCluster, structs:
    SnapshotFile { region_id term index received }
    Process { store life }
}

answers! { OfCluster, enums:
    Deed {
        0 Write(db batch) 1 Sync(db) 2 Grow(bytes) 3 Change 4 File(file event) 5 Send(message) 6 Tell(event) 7 Show(peer)
        8 ComeBy(place) 9 AskSplit(region leader keys) 10 Validate(region peer) 11 Command(request) 12 Result(id result)
        13 Answer(attempt reply) 14 Serve(slot answer)
    }
    Db { 0 Raft 1 Kv }
    FileEvent { 0 Opened 1 Closed 2 Deleted }
    Reply { 0 Answer(answer) 1 RegionError(error) 2 Unreachable 3 Open(why) 4 Broken }
    Answer { 0 Value(value) 1 Done 2 Swapped { done previous } 3 Pairs(pairs) }
    Word {
        0 Heartbeat { from info }
        1 Alive { store_id }
        2 Instruct { to region leader instruction }
        3 AskSplit { from region leader keys }
        4 SplitIds { to region leader split }
        5 IsMember { from region_id peer }
        6 Gone { to region_id peer_id since }
        7 Now { teller wish }
        8 Timestamp { teller wish ts }
        9 Find { teller wish key }
        10 Found { teller wish info }
        11 Where { client key below }
        12 There { client info }
    }
}
