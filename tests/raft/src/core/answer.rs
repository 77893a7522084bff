//! Serialization of the return values of the Raft implementation under test, so that a second process can
//! replay them to verify a run.

use harness::answer::Answer;
use harness::{answers, evidence};
use proto::eraftpb::{ConfState, Entry, HardState, Message, Snapshot};
use raft::{
    Error, LogId, ProgressState, ProgressStatus, ReadState, Ready, Role, SoftState, Status, StorageError,
};

/// A marker type that works around Rust's orphan rule: as the type parameter of the serialization trait
/// `Answer`, it lets this package implement that trait for types of other crates.
pub enum OfCore {}

/// Returns the result of `call`, a call to the Raft implementation under test. If this thread records return
/// values, the result is also recorded. If it replays them, the recorded result is returned without calling
/// `call`.
pub fn record_or_replay<T: Answer<OfCore>>(call: impl FnOnce() -> T) -> T {
    evidence::record_or_replay(call, T::write, T::read)
}

answers! { OfCore, messages: ConfState Entry HardState Message Snapshot }

answers! { OfCore, structs:
    LogId { term index }
    SoftState { leader_id role }
    ReadState { index context }
    ProgressStatus { matched next state paused }
    Status { id term vote role leader_id commit applied first_index last transferee }
    Ready { soft_state hard_state snapshot entries must_sync messages committed_entries read_states }
}

answers! { OfCore, enums:
    Role { 0 Follower 1 PreCandidate 2 Candidate 3 Leader }
    ProgressState { 0 Probe 1 Replicate 2 Snapshot _ => ProgressState::Probe }
    StorageError {
        0 Compacted 1 Unavailable 2 SnapshotTemporarilyUnavailable 3 Failed(what)
        _ => StorageError::Failed(String::new())
    }
    Error {
        0 InvalidConfig(what)
        1 ProposalDropped
        2 ConfChangePending(index)
        3 CorruptState(what)
        4 TooMuchUncommitted(bytes)
        5 InvalidConfChange(peer)
        6 LocalMessage(kind)
        7 Malformed(kind why)
        8 Storage(error)
        _ => Error::Malformed("", "")
    }
}
