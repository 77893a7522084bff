//! Conversions between the course's types and those of raft-rs, field by field.

use course::{Config, Error, ProgressState, Role, SoftState, StorageError};
use proto::eraftpb::{ConfChange, ConfState, Entry, HardState, Message, Snapshot, SnapshotMetadata};
use protobuf::ProtobufEnum;
use raft_rs::{self as rs, eraftpb as pb};

/// The end of the range from which raft-rs draws election timeouts. See `Peer::seed_timeout`.
const TICKS_MAX: usize = 1 << 62;

/// As in TiKV, reads are always confirmed by a quorum, and uncommitted entries have no limit. raft-rs has
/// nothing for `max_inflight_bytes`, `inflight_lost_after`, `max_unapplied_bytes` and `is_new`.
pub fn config_to_rs(config: &Config) -> rs::Config {
    rs::Config {
        id: config.id,
        election_tick: config.election_ticks as usize,
        heartbeat_tick: config.heartbeat_ticks as usize,
        max_election_tick: TICKS_MAX,
        applied: config.applied,
        max_size_per_msg: config.max_message_bytes,
        max_inflight_msgs: config.max_inflight_messages,
        max_committed_size_per_ready: config.max_ready_bytes,
        check_quorum: config.check_quorum,
        pre_vote: config.pre_vote,
        skip_bcast_commit: config.lazy_commit,
        ..rs::Config::default()
    }
}

pub fn entry_to_rs(entry: Entry) -> pb::Entry {
    let entry_type = pb::EntryType::from_i32(entry.entry_type).unwrap_or_default();
    pb::Entry { entry_type, term: entry.term, index: entry.index, data: entry.data, ..Default::default() }
}

pub fn entry_from_rs(entry: pb::Entry) -> Entry {
    Entry { entry_type: entry.entry_type.value(), term: entry.term, index: entry.index, data: entry.data }
}

pub fn entries_from_rs(entries: impl IntoIterator<Item = pb::Entry>) -> Vec<Entry> {
    entries.into_iter().map(entry_from_rs).collect()
}

pub fn conf_state_to_rs(members: ConfState) -> pb::ConfState {
    pb::ConfState { voters: members.voters, learners: members.learners, ..Default::default() }
}

pub fn conf_state_from_rs(members: pb::ConfState) -> ConfState {
    ConfState { voters: members.voters, learners: members.learners }
}

pub fn change_to_rs(change: &ConfChange) -> pb::ConfChange {
    pb::ConfChange {
        change_type: pb::ConfChangeType::from_i32(change.change_type).unwrap_or_default(),
        node_id: change.node_id,
        context: change.context.clone(),
        ..Default::default()
    }
}

pub fn snapshot_to_rs(snapshot: Snapshot) -> pb::Snapshot {
    let metadata = snapshot.metadata.map(|meta| pb::SnapshotMetadata {
        conf_state: meta.conf_state.map(conf_state_to_rs).into(),
        index: meta.index,
        term: meta.term,
        ..Default::default()
    });
    pb::Snapshot { data: snapshot.data, metadata: metadata.into(), ..Default::default() }
}

pub fn snapshot_from_rs(snapshot: pb::Snapshot) -> Snapshot {
    let metadata = snapshot.metadata.into_option().map(|meta| SnapshotMetadata {
        conf_state: meta.conf_state.into_option().map(conf_state_from_rs),
        index: meta.index,
        term: meta.term,
    });
    Snapshot { data: snapshot.data, metadata }
}

pub fn hard_state_to_rs(hard: HardState) -> pb::HardState {
    pb::HardState { term: hard.term, vote: hard.vote, commit: hard.commit, ..Default::default() }
}

pub fn hard_state_from_rs(hard: &pb::HardState) -> HardState {
    HardState { term: hard.term, vote: hard.vote, commit: hard.commit }
}

pub fn message_to_rs(message: Message) -> Result<pb::Message, Error> {
    let unknown = Error::Malformed("unknown", "raft-rs has no such type");
    Ok(pb::Message {
        msg_type: pb::MessageType::from_i32(message.msg_type).ok_or(unknown)?,
        to: message.to,
        from: message.from,
        term: message.term,
        log_term: message.log_term,
        index: message.index,
        entries: message.entries.into_iter().map(entry_to_rs).collect(),
        commit: message.commit,
        commit_term: message.commit_term,
        snapshot: message.snapshot.map(snapshot_to_rs).into(),
        reject: message.reject,
        reject_hint: message.reject_hint,
        context: message.context,
        ..Default::default()
    })
}

pub fn message_from_rs(message: pb::Message) -> Message {
    Message {
        msg_type: message.msg_type.value(),
        to: message.to,
        from: message.from,
        term: message.term,
        log_term: message.log_term,
        index: message.index,
        entries: entries_from_rs(message.entries),
        commit: message.commit,
        commit_term: message.commit_term,
        snapshot: message.snapshot.into_option().map(snapshot_from_rs),
        reject: message.reject,
        reject_hint: message.reject_hint,
        context: message.context,
    }
}

pub fn role_to_rs(role: Role) -> rs::StateRole {
    match role {
        Role::Follower => rs::StateRole::Follower,
        Role::PreCandidate => rs::StateRole::PreCandidate,
        Role::Candidate => rs::StateRole::Candidate,
        Role::Leader => rs::StateRole::Leader,
    }
}

pub fn role_from_rs(role: rs::StateRole) -> Role {
    match role {
        rs::StateRole::Follower => Role::Follower,
        rs::StateRole::PreCandidate => Role::PreCandidate,
        rs::StateRole::Candidate => Role::Candidate,
        rs::StateRole::Leader => Role::Leader,
    }
}

pub fn soft_state_from_rs(soft: &rs::SoftState) -> SoftState {
    SoftState { leader_id: soft.leader_id, role: role_from_rs(soft.raft_state) }
}

pub fn progress_from_rs(state: rs::ProgressState) -> ProgressState {
    match state {
        rs::ProgressState::Probe => ProgressState::Probe,
        rs::ProgressState::Replicate => ProgressState::Replicate,
        rs::ProgressState::Snapshot => ProgressState::Snapshot,
    }
}

pub fn error_to_rs(error: Error) -> rs::Error {
    rs::Error::Store(match error {
        Error::Storage(StorageError::Compacted) => rs::StorageError::Compacted,
        Error::Storage(StorageError::Unavailable) => rs::StorageError::Unavailable,
        Error::Storage(StorageError::SnapshotTemporarilyUnavailable) => {
            rs::StorageError::SnapshotTemporarilyUnavailable
        }
        other => rs::StorageError::Other(Box::new(other)),
    })
}

pub fn error_from_rs(error: rs::Error) -> Error {
    match error {
        rs::Error::ProposalDropped => Error::ProposalDropped,
        rs::Error::StepLocalMsg => Error::LocalMessage("local"),
        rs::Error::StepPeerNotFound => Error::Malformed("response", "its sender is not a member"),
        rs::Error::ConfigInvalid(reason) => Error::InvalidConfig(reason),
        rs::Error::Store(rs::StorageError::Compacted) => StorageError::Compacted.into(),
        rs::Error::Store(rs::StorageError::Unavailable) => StorageError::Unavailable.into(),
        other => StorageError::Failed(other.to_string()).into(),
    }
}
