//! Human-readable descriptions of peers and messages.

use proto::eraftpb::{Entry, Message, MessageType};
use raft::{Index, LogId, Role, Status, Term};

use crate::disk::snapshot_id;

/// Maximum number of log entries that a failure message lists in full. A longer list is shortened to its
/// first and last entry.
const ENTRIES_SHOWN: usize = 12;

/// Returns the lowercase name of a role.
pub fn role_name(role: Role) -> &'static str {
    match role {
        Role::Follower => "follower",
        Role::PreCandidate => "pre-candidate",
        Role::Candidate => "candidate",
        Role::Leader => "leader",
    }
}

/// Formats a peer's status as one line.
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

/// Formats a message, as in `MsgAppendResponse 3→1 (term 3, matches up to 2)`.
pub fn describe_message(message: &Message) -> String {
    let kind = message.msg_type().as_str_name();
    format!("{kind} {}→{} ({})", message.from, message.to, format_fields(message))
}

/// Formats a message without its sender and receiver, as in `MsgAppendResponse (term 3, matches up to 2)`.
pub fn describe_contents(message: &Message) -> String {
    format!("{} ({})", message.msg_type().as_str_name(), format_fields(message))
}

fn format_fields(message: &Message) -> String {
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

/// Formats entries by index and term, as in `[4@2 5@2]`. A long list shows only the first and last.
pub fn describe_entries(entries: &[Entry]) -> String {
    let id = |entry: &Entry| format!("{}@{}", entry.index, entry.term);
    match entries {
        [first, .., last] if entries.len() > ENTRIES_SHOWN => format!("[{} .. {}]", id(first), id(last)),
        _ => format!("[{}]", entries.iter().map(id).collect::<Vec<_>>().join(" ")),
    }
}

/// Formats what a log holds at `index`, given the `term` that it returns for that index.
pub(super) fn describe_entry(index: Index, term: Option<Term>) -> String {
    term.map_or(format!("no entry at index {index}"), |term| format!("the entry {index}@{term}"))
}

/// Describes why a snapshot at `id` does not hold the committed entries. `term` is the term of the committed
/// entry at its index.
pub(super) fn describe_invalid_snapshot(id: LogId, term: Term) -> String {
    if term == id.term {
        "has data that differs from the result of the committed entries up to its index".to_owned()
    } else {
        format!("has the wrong term: the committed entry at its index has term {term}")
    }
}
