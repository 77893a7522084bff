//! The serialization of the store's and the scheduler's types, for the recording from which the grader
//! verifies a test result.

use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use harness::answer::Answer;
use harness::answers;
use harness::exact::Fail;
use kv::engine::{self, Cf, Op, WriteBatch};
use kv::raftstore::Error as StoreError;
use kv::raftstore::command::{Cut, Split};
use kv::raftstore::context::{PeerStatus, StoreEvent};
use kv::raftstore::msg::{CmdResult, RegionSnapshot};
use kv::raftstore::peer_storage::RoundWrites;
use kv::raftstore::system::OpenRound;
use kv::raftstore::task::JobStatus;
use kv::storage::{Error as StorageError, Modify};
use kv::txn::Error as TxnError;
use kv::txn::mvcc::{Kind, Lock, Write};
use proto::eraftpb::{ConfChangeType, ConfState, Entry, HardState, Snapshot};
use proto::errorpb::Error as RegionError;
use proto::kvrpcpb::{
    BatchRollbackResponse, CheckTxnStatusResponse, CommitResponse, GetResponse, KeyError, KvPair,
    PrewriteResponse, RawDeleteResponse, RawGetResponse, RawPutResponse, RawScanResponse,
};
use proto::metapb::{Peer, Region, RegionEpoch};
use proto::raft_cmdpb::{RaftCmdRequest, RaftCmdResponse};
use proto::raft_serverpb::{RaftApplyState, RaftMessage};
use proto::recoverypb::ReportResponse;
use raft::{Error as RaftError, LogId, Role, Status, StorageError as LogError};
use scheduler::operator::{Instruction, Progress};
use scheduler::regions::RegionInfo;

use super::OfCluster;
use crate::disk::{Disk, Image};

answers! { OfCluster, messages:
    Entry HardState Snapshot Peer Region RegionEpoch RegionError RaftApplyState RaftCmdRequest RaftCmdResponse RaftMessage
    KvPair RawDeleteResponse RawGetResponse RawPutResponse RawScanResponse
    KeyError BatchRollbackResponse CheckTxnStatusResponse CommitResponse GetResponse PrewriteResponse
    ReportResponse ConfState
}

answers! { OfCluster, structs:
    LogId { term index }
    Status { id term vote role leader_id commit applied first_index last transferee }
    PeerStatus { region peer raft apply_state applying_snapshot pending down approximate_bytes }
    CmdResult { response snapshot }
    SerializedSnapshot { pairs region term applied_index }
    RoundWrites { kv raft sync_raft }
    RegionInfo { region leader term pending down bytes }
    Split { cuts right_derive }
    Cut { key region_id peer_ids }
    Lock { primary ts ttl_ms kind short_value }
    Write { kind start_ts short_value }
    Disk { synced unsynced_batches }
    Fail { promised seen section why }
}

answers! { OfCluster, enums:
    Cf { 0 Default 1 Lock 2 Write 3 Raft }
    Op { 0 Put { cf key value } 1 Delete { cf key } }
    Modify { 0 Put { cf key value } 1 Delete { cf key } 2 DeleteRange { cf start end } }
    Kind { 0 Put 1 Delete 2 Lock 3 Rollback }
    Role { 0 Follower 1 PreCandidate 2 Candidate 3 Leader }
    OpenRound { 0 Raft(poller) 1 Apply(poller) }
    JobStatus { 0 Pending 1 Running 2 Cancelling 3 Cancelled 4 Finished 5 Failed }
    ConfChangeType { 0 AddNode 1 RemoveNode 2 AddLearnerNode }
    Instruction { 0 ChangePeer(how peer) 1 TransferLeader(to) }
    Progress { 0 Next(instruction) 1 Waits 2 Finished 3 Overtaken }
    StoreEvent {
        0 PeerStarted { region_id peer_id }
        1 PeerDestroyed { region_id peer_id }
        2 ReplicaDiffers { region_id peer_id index }
        3 LeaderMissing { region_id }
        4 RegionSplit { region_id parts }
        5 RoleChanged { region_id peer_id term role leader_id }
        6 SnapshotGenerated { region_id index }
        7 SnapshotInstalled { region_id index }
        8 LogCompacted { region_id index }
        9 Fatal { reason }
    }
    LogError {
        0 Compacted 1 Unavailable 2 SnapshotTemporarilyUnavailable 3 Failed(why)
        _ => LogError::Failed(String::new())
    }
    RaftError {
        0 InvalidConfig(why) 1 ProposalDropped 2 ConfChangePending(index) 3 CorruptState(why) 4 TooMuchUncommitted(bytes)
        5 InvalidConfChange(peer) 6 LocalMessage(kind) 7 Malformed(kind why) 8 Storage(error)
        _ => RaftError::Malformed("", "")
    }
    StoreError {
        0 NotLeader { region_id leader } 1 RegionNotFound(id) 2 KeyNotInRegion { key region } 3 EpochNotMatch(regions) 4 StaleCommand
        5 StoreNotMatch { request actual } 6 ServerIsBusy(why) 7 DiskFull(stores) 8 RaftEntryTooLarge { region_id bytes }
        9 Invalid(why) 10 Raft(error) 11 Engine(error) 12 Corrupt(why) _ => StoreError::Invalid(String::new())
    }
    StorageError {
        0 Region(error) 1 Invalid(why) 2 TooLarge(why) 3 Engine(why) 4 Undetermined(why)
        _ => StorageError::Invalid(String::new())
    }
    TxnError { 0 Storage(error) 1 Key(error) _ => TxnError::Storage(StorageError::Invalid(String::new())) }
}

/// Serializes an engine error as its message, because no test distinguishes the kinds.
impl Answer<OfCluster> for engine::Error {
    fn write(&self, out: &mut Vec<u8>) {
        Answer::<OfCluster>::write(&self.to_string(), out);
    }

    fn read(from: &mut &[u8]) -> Option<engine::Error> {
        Answer::<OfCluster>::read(from).map(engine::Error::Other)
    }
}

impl Answer<OfCluster> for Image {
    fn write(&self, out: &mut Vec<u8>) {
        let mut batch = WriteBatch::new();
        for cf in Cf::ALL {
            self.pairs(cf).for_each(|(key, value)| batch.put(cf, key.clone(), value.clone()));
        }
        batch.write(out);
    }

    fn read(from: &mut &[u8]) -> Option<Image> {
        WriteBatch::read(from).map(|batch| image_of(&batch))
    }
}

fn image_of(pairs: &WriteBatch) -> Image {
    let mut image = Image::default();
    Image::write(&mut image, pairs);
    image
}

impl Answer<OfCluster> for WriteBatch {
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

/// The serialized form of a [`RegionSnapshot`]: only the pairs within its region.
struct SerializedSnapshot {
    pairs: WriteBatch,
    region: Arc<Region>,
    term: u64,
    applied_index: u64,
}

impl Answer<OfCluster> for RegionSnapshot {
    fn write(&self, out: &mut Vec<u8>) {
        let RegionSnapshot { snapshot, region, term, applied_index } = self.clone();
        let end = if region.end_key.is_empty() { Unbounded } else { Excluded(&region.end_key[..]) };
        let mut pairs = WriteBatch::new();
        for cf in Cf::DATA {
            let Ok(range) = snapshot.range(cf, Included(&region.start_key[..]), end) else { continue };
            range.flatten().for_each(|(key, value)| pairs.put(cf, key, value));
        }
        SerializedSnapshot { pairs, region, term, applied_index }.write(out);
    }

    fn read(from: &mut &[u8]) -> Option<RegionSnapshot> {
        let SerializedSnapshot { pairs, region, term, applied_index } = SerializedSnapshot::read(from)?;
        Some(RegionSnapshot { snapshot: Arc::new(image_of(&pairs)), region, term, applied_index })
    }
}
