//! Evidence of whole clusters ([`harness::evidence`]). A store answers little, and does much: so every call that it makes to its seams is
//! written down, as a *deed*. A judge has no stores. It makes the same calls in their place, to its own disks, network and checks.

use std::cell::Cell;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use bytes::Bytes;
use harness::answer::Answer as Written;
use harness::answers;
use harness::evidence::{self, Mode};
use kv::engine::{Cf, Op, WriteBatch};
use kv::raftstore::command::{Cut, Split};
use kv::raftstore::context::{PeerStatus, StoreEvent};
use kv::raftstore::msg::{CmdResult, RegionSnapshot};
use kv::raftstore::system::OpenRound;
use proto::eraftpb::ConfChangeType;
use proto::metapb::{Peer, Region, RegionEpoch};
use proto::raft_cmdpb::{RaftCmdRequest, RaftCmdResponse};
use proto::raft_serverpb::{RaftApplyState, RaftMessage};
use raft::{LogId, Role, Status};
use scheduler::operator::Instruction;
use scheduler::regions::RegionInfo;

use super::request::{Refusal, Reply};
use super::scheduler::{Process, Word};
use crate::check::history::Answer;
use crate::check::observe::{CommandId, Db, FileEvent, SnapshotFile};
use crate::disk::Image;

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

/// Whose answers these are.
pub enum OfCluster {}

/// What can be written down.
pub trait Evidence: Written<OfCluster> {}

impl<T: Written<OfCluster>> Evidence for T {}

thread_local! {
    /// Whether a store is at work whose deeds are written down. What one does while it is taken down concerns nobody.
    static IS_WATCHED: Cell<bool> = const { Cell::new(false) };
}

/// What code under test answers to `ask`, where it has no seams to call.
pub fn answer<T: Evidence>(ask: impl FnOnce() -> T) -> T {
    evidence::answer(ask, T::write, T::read)
}

/// What a store answers to `ask`. A judge does not ask: it has `repeat` do what the store did until it answered, or panicked.
pub fn witness<T: Evidence>(ask: impl FnOnce() -> T, repeat: &dyn Fn(Deed)) -> T {
    if evidence::mode() == Mode::Read {
        std::iter::from_fn(|| answer(|| None)).for_each(repeat);
    }
    answer(|| {
        let _watch = (evidence::mode() == Mode::Written).then(Watch::begin);
        ask()
    })
}

/// A store calls one of its seams.
pub fn note(deed: impl FnOnce() -> Deed) {
    if IS_WATCHED.get() {
        write(Some(deed()));
    }
}

/// `None` follows the last one.
fn write(deed: Option<Deed>) {
    answer(|| deed);
}

/// Deeds are written down until this goes, by a panic, too.
struct Watch;

impl Watch {
    fn begin() -> Watch {
        IS_WATCHED.set(true);
        Watch
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        IS_WATCHED.set(false);
        write(None);
    }
}

answers! { OfCluster, messages: Peer Region RegionEpoch RaftApplyState RaftCmdRequest RaftCmdResponse RaftMessage }

answers! { OfCluster, structs:
    LogId { term index }
    Status { id term vote role leader_id commit applied first_index last transferee }
    PeerStatus { region peer raft apply_state applying_snapshot pending down approximate_bytes }
    CmdResult { response snapshot }
    View { pairs region term applied_index }
    SnapshotFile { region_id term index received }
    RegionInfo { region leader term pending down bytes }
    Process { store life }
    Split { cuts right_derive }
    Cut { key region_id peer_ids }
}

answers! { OfCluster, enums:
    Deed {
        0 Write(db batch) 1 Sync(db) 2 Grow(bytes) 3 Change 4 File(file event) 5 Send(message) 6 Tell(event) 7 Show(peer)
        8 ComeBy(place) 9 AskSplit(region leader keys) 10 Validate(region peer) 11 Command(request) 12 Result(id result)
        13 Answer(attempt reply) 14 Serve(slot answer)
    }
    Db { 0 Raft 1 Kv }
    Cf { 0 Default 1 Lock 2 Write 3 Raft }
    Op { 0 Put { cf key value } 1 Delete { cf key } }
    FileEvent { 0 Opened 1 Closed 2 Deleted }
    Role { 0 Follower 1 PreCandidate 2 Candidate 3 Leader }
    OpenRound { 0 Raft(poller) 1 Apply(poller) }
    Reply { 0 Answer(answer) 1 Refused(refusal) 2 Open(why) 3 Broken }
    Answer { 0 Value(value) 1 Done 2 Swapped { done previous } 3 Pairs(pairs) }
    Refusal { 0 NotLeader(leader) 1 Epoch(regions) 2 Busy 3 Other(why) }
    ConfChangeType { 0 AddNode 1 RemoveNode 2 AddLearnerNode }
    Instruction { 0 ChangePeer(how peer) 1 TransferLeader(to) }
    StoreEvent {
        0 PeerStarted { region_id peer_id }
        1 PeerDestroyed { region_id peer_id }
        2 ReplicaDiffers { region_id peer_id index }
        3 Deserted { region_id }
        4 RegionSplit { region_id parts }
        5 RoleChanged { region_id peer_id term role leader_id }
        6 SnapshotGenerated { region_id index }
        7 SnapshotInstalled { region_id index }
        8 LogCompacted { region_id index }
        9 Fatal { reason }
    }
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

impl Written<OfCluster> for WriteBatch {
    fn write(&self, out: &mut Vec<u8>) {
        self.ops().to_vec().write(out);
    }

    fn read(from: &mut &[u8]) -> Option<WriteBatch> {
        let mut batch = WriteBatch::new();
        for op in Vec::<Op>::read(from)? {
            match op {
                Op::Put { cf, key, value } => batch.put(cf, key, value),
                Op::Delete { cf, key } => batch.delete(cf, key),
            }
        }
        Some(batch)
    }
}

/// A [`RegionSnapshot`], by what it shows of its region.
struct View {
    pairs: WriteBatch,
    region: Arc<Region>,
    term: u64,
    applied_index: u64,
}

impl Written<OfCluster> for RegionSnapshot {
    fn write(&self, out: &mut Vec<u8>) {
        let RegionSnapshot { snapshot, region, term, applied_index } = self.clone();
        let end = if region.end_key.is_empty() { Unbounded } else { Excluded(&region.end_key[..]) };
        let mut pairs = WriteBatch::new();
        for cf in Cf::DATA {
            let Ok(range) = snapshot.range(cf, Included(&region.start_key[..]), end) else { continue };
            range.flatten().for_each(|(key, value)| pairs.put(cf, key, value));
        }
        View { pairs, region, term, applied_index }.write(out);
    }

    fn read(from: &mut &[u8]) -> Option<RegionSnapshot> {
        let View { pairs, region, term, applied_index } = View::read(from)?;
        let mut image = Image::default();
        image.write(&pairs);
        Some(RegionSnapshot { snapshot: Arc::new(image), region, term, applied_index })
    }
}
