//! Human-readable descriptions of peers and messages.

use proto::eraftpb::{Entry, Message, MessageType};
use raft::{Index, LogId, Role, Status, Term};
use verdict::Event;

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

/// Lists the differences between two statuses. The id of a peer is written after `prefix`.
#[cfg(any(feature = "fixtures", feature = "simulations"))]
pub(crate) fn status_changes(before: &Status, after: &Status, prefix: &str) -> Vec<String> {
    let mut parts = Vec::new();
    if before.role != after.role || before.term != after.term {
        parts.push(format!("{} of term {}", role_name(after.role), after.term));
    }
    if after.vote != before.vote && after.vote != 0 {
        parts.push(format!("votes for {prefix}{}", after.vote));
    }
    if after.leader_id != before.leader_id && after.leader_id != 0 && after.leader_id != after.id {
        parts.push(format!("follows {prefix}{}", after.leader_id));
    }
    if after.last != before.last {
        parts.push(format!("log ends at {}@{}", after.last.index, after.last.term));
    }
    if after.first_index != before.first_index {
        parts.push(format!("log starts at {}", after.first_index));
    }
    if after.commit != before.commit {
        parts.push(format!("commit {}", after.commit));
    }
    if after.transferee != before.transferee && after.transferee != 0 {
        parts.push(format!("transfers leadership to {prefix}{}", after.transferee));
    }
    parts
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
            let id = message.snapshot.as_ref().map(snapshot_id).unwrap_or_default();
            format!("term {term}, at {}@{}", id.index, id.term)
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

/// Adds the role, term, vote, commit index and last index of a peer to `event`. `status` is `None` if the
/// peer is down.
pub fn with_status(event: Event, status: Option<Status>) -> Event {
    let Some(Status { role, term, vote, commit, last, .. }) = status else { return event };
    let role = match role {
        Role::Follower => 'F',
        Role::PreCandidate => 'P',
        Role::Candidate => 'C',
        Role::Leader => 'L',
    };
    Event { role, term, vote, commit, last: last.index, ..event }
}
