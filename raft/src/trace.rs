//! One-line formatting of messages, entries and states, for traces, golden scripts and error messages.
//!
//! ```text
//! n1@2 → n2 MsgAppend base=5@2 [6@2 7@2] commit=4
//! ```
//!
//! In this example, peer 1 (in term 2) sends peer 2 the entries 6 and 7 of term 2, which follow entry 5 of
//! term 2.

use std::fmt::{Display, Formatter, Result};

use prost::Message as _;
use proto::eraftpb::{
    ConfChange, ConfChangeType, ConfState, Entry, EntryType, HardState, Message, MessageType, Snapshot,
};

use crate::status::{ProgressState, ProgressStatus, Role, Status};
use crate::storage::position;
use crate::types::{LogId, NONE, PeerId};

/// Shows a value as one line of text.
#[derive(Clone, Copy, Debug)]
pub struct Brief<'a, T: ?Sized>(&'a T);

/// Wraps `value` so that `{}` formats it on one line.
pub fn brief<T: ?Sized>(value: &T) -> Brief<'_, T> {
    Brief(value)
}

/// Formats the id as `index@term`.
impl Display for LogId {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        write!(f, "{}@{}", self.index, self.term)
    }
}

impl Display for Role {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.write_str(match self {
            Role::Follower => "follower",
            Role::PreCandidate => "pre-candidate",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
        })
    }
}

impl Display for ProgressState {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.write_str(match self {
            ProgressState::Probe => "probe",
            ProgressState::Replicate => "replicate",
            ProgressState::Snapshot => "snapshot",
        })
    }
}

/// Formats the sender, the term, the receiver, the type, and the fields that this type uses.
impl Display for Brief<'_, Message> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let message = self.0;
        let kind = message.msg_type();
        write!(f, "n{}@{} → n{} {}", message.from, message.term, message.to, kind.as_str_name())?;
        write_message_fields(f, message)
    }
}

fn write_message_fields(f: &mut Formatter<'_>, message: &Message) -> Result {
    use MessageType::*;
    let log_id = LogId { term: message.log_term, index: message.index };
    match message.msg_type() {
        MsgAppend => {
            write!(f, " base={log_id} [")?;
            for (i, entry) in message.entries.iter().enumerate() {
                let space = if i == 0 { "" } else { " " };
                write!(f, "{space}{}", entry_id(entry))?;
            }
            write!(f, "] commit={}", message.commit)
        }
        MsgAppendResponse if message.reject => {
            let hint = LogId { term: message.log_term, index: message.reject_hint };
            write!(f, " rejected={} hint={hint}", message.index)
        }
        MsgAppendResponse => write!(f, " match={}", message.index),
        MsgRequestVote | MsgRequestPreVote => {
            write!(f, " last={log_id}")?;
            write_commit_info(f, message)?;
            if message.context.is_empty() { Ok(()) } else { write!(f, " {}", message.context.escape_ascii()) }
        }
        MsgRequestVoteResponse | MsgRequestPreVoteResponse => {
            f.write_str(if message.reject { " refused" } else { " granted" })?;
            write_commit_info(f, message)
        }
        MsgSnapshot => write!(f, " {}", brief(&message.snapshot.clone().unwrap_or_default())),
        MsgHeartbeat => {
            write!(f, " commit={}", message.commit)?;
            write_heartbeat_context(f, message)
        }
        MsgHeartbeatResponse => write_heartbeat_context(f, message),
        MsgReadIndex | MsgReadIndexResp => {
            if message.msg_type() == MsgReadIndexResp {
                write!(f, " index={}", message.index)?;
            }
            message.entries.iter().try_for_each(|entry| write!(f, " read={}", entry.data.escape_ascii()))
        }
        MsgPropose => message.entries.iter().try_for_each(|entry| write!(f, " {}", brief(entry))),
        MsgSnapStatus if message.reject => f.write_str(" failed"),
        MsgHup | MsgBeat | MsgUnreachable | MsgSnapStatus | MsgCheckQuorum | MsgTransferLeader
        | MsgTimeoutNow => Ok(()),
    }
}

/// Writes the sender's last committed entry as `commit=index@term`, if the vote request or rejection
/// `message` carries it.
fn write_commit_info(f: &mut Formatter<'_>, message: &Message) -> Result {
    let committed = LogId { term: message.commit_term, index: message.commit };
    if committed.term == 0 { Ok(()) } else { write!(f, " commit={committed}") }
}

/// Writes a heartbeat's context, if any: a lease timestamp of four bytes, a pending read's sequence number of
/// eight bytes, or both.
fn write_heartbeat_context(f: &mut Formatter<'_>, message: &Message) -> Result {
    let mut rest = message.context.as_ref();
    if let Some((stamp, read)) = rest.split_first_chunk()
        && matches!(read.len(), 0 | 8)
    {
        write!(f, " lease={}", u32::from_be_bytes(*stamp))?;
        rest = read;
    }
    match rest.first_chunk() {
        Some(round) if rest.len() == 8 => write!(f, " round={}", u64::from_be_bytes(*round)),
        _ if rest.is_empty() => Ok(()),
        _ => write!(f, " context={}", rest.escape_ascii()),
    }
}

/// Formats the entry as `index@term`, followed by its command or membership change.
impl Display for Brief<'_, Entry> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let entry = self.0;
        write!(f, "{}", entry_id(entry))?;
        match (entry.entry_type(), ConfChange::decode(entry.data.clone())) {
            (EntryType::EntryConfChange, Ok(change)) => write!(f, " {}", brief(&change)),
            (EntryType::EntryConfChange, Err(_)) => f.write_str(" (undecodable change)"),
            (EntryType::EntryNormal, _) if entry.data.is_empty() => Ok(()),
            (EntryType::EntryNormal, _) => write!(f, " {}", entry.data.escape_ascii()),
        }
    }
}

/// Formats the entries with their contents, in brackets.
impl Display for Brief<'_, [Entry]> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.write_str("[")?;
        for (i, entry) in self.0.iter().enumerate() {
            let comma = if i == 0 { "" } else { ", " };
            write!(f, "{comma}{}", brief(entry))?;
        }
        f.write_str("]")
    }
}

impl Display for Brief<'_, ConfChange> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let verb = match self.0.change_type() {
            ConfChangeType::AddNode => "add",
            ConfChangeType::RemoveNode => "remove",
            ConfChangeType::AddLearnerNode => "learner",
        };
        write!(f, "{verb} n{}", self.0.node_id)
    }
}

/// Formats the voters, and the learners if there are any.
impl Display for Brief<'_, ConfState> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        write!(f, "voters={}", peer_list(&self.0.voters))?;
        if self.0.learners.is_empty() {
            Ok(())
        } else {
            write!(f, " learners={}", peer_list(&self.0.learners))
        }
    }
}

impl Display for Brief<'_, Snapshot> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let conf_state =
            self.0.metadata.as_ref().and_then(|meta| meta.conf_state.clone()).unwrap_or_default();
        write!(f, "snapshot={} {}", position(self.0), brief(&conf_state))
    }
}

impl Display for Brief<'_, HardState> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        write!(f, "term={} vote={} commit={}", self.0.term, peer(self.0.vote), self.0.commit)
    }
}

/// Formats the peer's id, term and role, and the indexes of its log.
impl Display for Status {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        write!(f, "n{}@{} {}", self.id, self.term, self.role)?;
        if self.role == Role::Follower {
            write!(f, " of {}", peer(self.leader_id))?;
        }
        write!(f, " vote={} first={} last={}", peer(self.vote), self.first_index, self.last)?;
        write!(f, " commit={} applied={}", self.commit, self.applied)?;
        if self.transferee == NONE { Ok(()) } else { write!(f, " transferee={}", peer(self.transferee)) }
    }
}

impl Display for ProgressStatus {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let paused = if self.paused { " paused" } else { "" };
        write!(f, "{} match={} next={}{paused}", self.state, self.matched, self.next)
    }
}

fn entry_id(entry: &Entry) -> LogId {
    LogId { term: entry.term, index: entry.index }
}

/// Formats a peer id as `n1`, or as `none`.
fn peer(id: PeerId) -> String {
    if id == NONE { "none".to_owned() } else { format!("n{id}") }
}

/// Formats a list of peer ids as `{n1 n2}`.
fn peer_list(ids: &[PeerId]) -> String {
    let names: Vec<String> = ids.iter().map(|&id| peer(id)).collect();
    format!("{{{}}}", names.join(" "))
}
