//! Peers and messages, in words.

use proto::eraftpb::{Entry, Message, MessageType};
use raft::{Role, Status};

use crate::disk::snapshot_id;

/// More entries than these are told by the first and the last.
const ENTRIES_SHOWN: usize = 12;

/// A role in words.
pub fn role_name(role: Role) -> &'static str {
    match role {
        Role::Follower => "follower",
        Role::PreCandidate => "pre-candidate",
        Role::Candidate => "candidate",
        Role::Leader => "leader",
    }
}

/// A peer, in a few words.
pub fn describe_status(status: &Status) -> String {
    let Status { id, term, vote, leader_id, commit, last, .. } = *status;
    let role = role_name(status.role);
    let vote = if vote == 0 { "none".to_owned() } else { vote.to_string() };
    let leader = if leader_id == 0 { "unknown".to_owned() } else { leader_id.to_string() };
    format!(
        "peer {id}: {role} of term {term}, vote {vote}, leader {leader}, commit {commit}, last entry {}@{}",
        last.index, last.term
    )
}

/// A message, in a few words: `MsgAppendResponse 3→1 (term 3, holds all up to 2)`.
pub fn describe_message(message: &Message) -> String {
    let kind = message.msg_type().as_str_name();
    format!("{kind} {}→{} ({})", message.from, message.to, contents(message))
}

/// The same where sender and receiver are known: `MsgAppendResponse (term 3, holds all up to 2)`.
pub fn describe_contents(message: &Message) -> String {
    format!("{} ({})", message.msg_type().as_str_name(), contents(message))
}

fn contents(message: &Message) -> String {
    use MessageType::*;
    let Message { term, index, log_term, commit, reject, .. } = *message;
    match message.msg_type() {
        MsgAppend => {
            let entries = describe_entries(&message.entries);
            format!("term {term}, after {index}@{log_term}: {entries}, commit {commit}")
        }
        MsgAppendResponse if reject => {
            format!("term {term}, rejects entries after {index}, hint {}@{log_term}", message.reject_hint)
        }
        MsgAppendResponse => format!("term {term}, matches up to {index}"),
        MsgRequestVote | MsgRequestPreVote => format!("term {term}, log ends at {index}@{log_term}"),
        MsgRequestVoteResponse | MsgRequestPreVoteResponse => {
            format!("term {term}, {}", if reject { "rejected" } else { "granted" })
        }
        MsgHeartbeat => format!("term {term}, commit {commit}"),
        MsgSnapshot => {
            let at = message.snapshot.as_ref().map(snapshot_id).unwrap_or_default();
            format!("term {term}, at {}@{}", at.index, at.term)
        }
        MsgPropose => format!("{} entries", message.entries.len()),
        _ => format!("term {term}"),
    }
}

/// Entries as `[4@2 5@2]`: index and term of each. Of many, the first and the last.
pub fn describe_entries(entries: &[Entry]) -> String {
    let id = |entry: &Entry| format!("{}@{}", entry.index, entry.term);
    match entries {
        [first, .., last] if entries.len() > ENTRIES_SHOWN => format!("[{} .. {}]", id(first), id(last)),
        _ => format!("[{}]", entries.iter().map(id).collect::<Vec<_>>().join(" ")),
    }
}
