//! Helpers that build and format Raft messages.

use proto::eraftpb::{
    ConfChange, ConfChangeType, ConfState, Entry, EntryType, Message, MessageType, Snapshot, SnapshotMetadata,
};
use raft::{Index, LogId, PeerId, Term};

pub use crate::check::{describe_entries, describe_message as describe};

/// Returns the log position with this index and term. (0, 0) is the position before the first entry.
pub fn at(index: Index, term: Term) -> LogId {
    LogId { term, index }
}

/// Builds an entry whose data is derived from its index and term.
pub fn entry(index: Index, term: Term) -> Entry {
    let data = format!("{index}@{term}").into_bytes().into();
    Entry { entry_type: EntryType::EntryNormal as i32, term, index, data }
}

/// Builds entries with the given terms, starting at index `first`.
pub fn entries(first: Index, terms: &[Term]) -> Vec<Entry> {
    (first..).zip(terms).map(|(index, &term)| entry(index, term)).collect()
}

/// Returns the index and term of each entry in a log that starts at index 1 and whose entries have the given
/// `terms`.
pub fn ids(terms: &[Term]) -> Vec<LogId> {
    (1..).zip(terms).map(|(index, &term)| at(index, term)).collect()
}

/// Builds a message that has only a type, a sender, a receiver and a term.
pub fn message(msg_type: MessageType, from: PeerId, to: PeerId, term: Term) -> Message {
    Message { msg_type: msg_type as i32, from, to, term, ..Message::default() }
}

/// Builds a local message, which an application passes to its own peer and never sends over the network.
pub fn local(msg_type: MessageType, id: PeerId) -> Message {
    message(msg_type, id, id, 0)
}

/// Builds a vote request from a candidate whose log ends at `last`.
pub fn vote(from: PeerId, to: PeerId, term: Term, last: LogId) -> Message {
    let request = message(MessageType::MsgRequestVote, from, to, term);
    Message { index: last.index, log_term: last.term, ..request }
}

/// Builds a response that grants a vote.
pub fn grant(from: PeerId, to: PeerId, term: Term) -> Message {
    message(MessageType::MsgRequestVoteResponse, from, to, term)
}

/// Builds a response that rejects a vote request.
pub fn refuse(from: PeerId, to: PeerId, term: Term) -> Message {
    Message { reject: true, ..grant(from, to, term) }
}

/// Builds a heartbeat.
pub fn heartbeat(from: PeerId, to: PeerId, term: Term, commit: Index) -> Message {
    Message { commit, ..message(MessageType::MsgHeartbeat, from, to, term) }
}

/// Builds a heartbeat response.
pub fn heartbeat_ok(from: PeerId, to: PeerId, term: Term) -> Message {
    message(MessageType::MsgHeartbeatResponse, from, to, term)
}

/// Builds an append whose entries have the given terms and follow `prev`.
pub fn append(from: PeerId, to: PeerId, term: Term, prev: LogId, terms: &[Term], commit: Index) -> Message {
    let new_entries = entries(prev.index + 1, terms);
    let sent = message(MessageType::MsgAppend, from, to, term);
    Message { index: prev.index, log_term: prev.term, entries: new_entries, commit, ..sent }
}

/// Builds a response that acknowledges the leader's log up to `index`.
pub fn append_ok(from: PeerId, to: PeerId, term: Term, index: Index) -> Message {
    Message { index, ..message(MessageType::MsgAppendResponse, from, to, term) }
}

/// Builds a response in which `from` rejects an append, because it has no matching entry at the append's
/// previous index, `index`. `hint` tells the leader the last entry at which their logs may match.
pub fn append_reject(from: PeerId, to: PeerId, term: Term, index: Index, hint: LogId) -> Message {
    let response = append_ok(from, to, term, index);
    Message { reject: true, reject_hint: hint.index, log_term: hint.term, ..response }
}

/// Builds a snapshot that covers the log up to `at` and has the given membership.
pub fn snapshot_of(at: LogId, members: &ConfState) -> Snapshot {
    let metadata =
        Some(SnapshotMetadata { conf_state: Some(members.clone()), index: at.index, term: at.term });
    Snapshot { data: format!("state {}@{}", at.index, at.term).into_bytes().into(), metadata }
}

/// Builds a `MsgSnapshot` whose snapshot covers the log up to `at`.
pub fn snapshot(from: PeerId, to: PeerId, term: Term, at: LogId, voters: &[PeerId]) -> Message {
    let members = ConfState { voters: voters.to_vec(), learners: Vec::new() };
    Message { snapshot: Some(snapshot_of(at, &members)), ..message(MessageType::MsgSnapshot, from, to, term) }
}

/// Builds a `MsgTransferLeader` that asks peer `to` to transfer leadership to `target`.
pub fn transfer(target: PeerId, to: PeerId, term: Term) -> Message {
    message(MessageType::MsgTransferLeader, target, to, term)
}

/// Builds a `MsgTimeoutNow`, which tells its receiver to campaign immediately.
pub fn timeout_now(from: PeerId, to: PeerId, term: Term) -> Message {
    message(MessageType::MsgTimeoutNow, from, to, term)
}

/// Builds a read index request from `from`. `context` identifies the read.
pub fn read_index(from: PeerId, to: PeerId, term: Term, context: &str) -> Message {
    let entry = Entry { data: context.as_bytes().to_vec().into(), ..Entry::default() };
    Message { entries: vec![entry], ..message(MessageType::MsgReadIndex, from, to, term) }
}

/// Builds a membership change that adds a voter.
pub fn add(node_id: PeerId) -> ConfChange {
    ConfChange { change_type: ConfChangeType::AddNode as i32, node_id, ..ConfChange::default() }
}

/// Builds a membership change that adds a learner.
pub fn add_learner(node_id: PeerId) -> ConfChange {
    ConfChange { change_type: ConfChangeType::AddLearnerNode as i32, ..add(node_id) }
}

/// Builds a membership change that removes a member.
pub fn remove(node_id: PeerId) -> ConfChange {
    ConfChange { change_type: ConfChangeType::RemoveNode as i32, node_id, ..ConfChange::default() }
}

/// Returns the index and term of a message's snapshot, or (0, 0) if it has none.
pub fn snapshot_id(message: &Message) -> LogId {
    let meta = message.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref());
    meta.map_or(at(0, 0), |meta| at(meta.index, meta.term))
}

/// Returns the last index that an append covers: that of its last entry, or its previous index if it is
/// empty.
pub fn end_of(append: &Message) -> Index {
    append.index + append.entries.len() as u64
}

/// Returns whether `message` has type `kind`.
pub fn is(message: &Message, kind: MessageType) -> bool {
    message.msg_type == kind as i32
}

/// Returns the messages of type `kind`.
pub fn of_kind(messages: &[Message], kind: MessageType) -> Vec<&Message> {
    messages.iter().filter(|message| is(message, kind)).collect()
}

/// Formats a membership as `[1, 2, 3]` or `[1, 2, 3] and the learners [4]`.
pub fn describe_members(members: &ConfState) -> String {
    let ConfState { voters, learners } = members;
    if learners.is_empty() {
        format!("{voters:?}")
    } else {
        format!("{voters:?} and the learners {learners:?}")
    }
}

/// Formats a key or a value in quotes. A long one is cut off, and followed by its length.
pub fn describe_data(data: &[u8]) -> String {
    const BYTES_SHOWN: usize = 24;
    match data.len() {
        0..=BYTES_SHOWN => format!("\"{}\"", data.escape_ascii()),
        length => format!("\"{}…\" ({length} bytes)", data[..BYTES_SHOWN].escape_ascii()),
    }
}

/// Formats a log as `[1@1 2@1 3@4]`: the index and term of each entry.
pub fn describe_log(log: &[LogId]) -> String {
    let ids: Vec<String> = log.iter().map(|id| format!("{}@{}", id.index, id.term)).collect();
    format!("[{}]", ids.join(" "))
}

/// Describes the first difference between two logs, which may be in the data of an entry.
pub fn compare_entries(expected: &[Entry], actual: &[Entry]) -> String {
    let common = expected.iter().zip(actual).take_while(|(a, b)| a == b).count();
    let id =
        |entry: Option<&Entry>| entry.map_or("no entry".to_owned(), |at| format!("{}@{}", at.index, at.term));
    match (expected.get(common), actual.get(common)) {
        (None, None) => "the entries are as expected".to_owned(),
        (Some(a), Some(b)) if (a.index, a.term) == (b.index, b.term) => {
            format!("expected {a:?}, but found {b:?}")
        }
        (a, b) => format!("expected {}, but found {}", id(a), id(b)),
    }
}

/// Formats several messages as one line, for failure reports.
pub fn describe_all(messages: &[Message]) -> String {
    if messages.is_empty() {
        return "nothing".to_owned();
    }
    messages.iter().map(describe).collect::<Vec<_>>().join("; ")
}

/// Formats the outcomes of vote requests as a comma-separated list.
pub fn describe_votes(granted: &[bool]) -> String {
    if granted.is_empty() {
        return "none".to_owned();
    }
    granted.iter().map(|granted| if *granted { "granted" } else { "rejected" }).collect::<Vec<_>>().join(", ")
}
