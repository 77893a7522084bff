//! Exhaustive lists of message types, for tests that check a rule for every type.

use proto::eraftpb::{Message, MessageType};
use raft::{Config, PeerId, Term};

use super::msg::{self, at};

/// The part of the course that introduces a message type. Solutions of earlier parts cannot handle it yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Since {
    /// Part 2aa, leader election.
    Elections,
    /// Part 2ab, log replication.
    Replication,
    /// Part 2c, snapshots.
    Snapshots,
    /// Stands for the message types that part 3a of the course introduces. That part covers leader transfer
    /// and membership change.
    Transfer,
}

/// Returns the part of the course that introduces message type `kind`, or `None` for a local type, which is
/// never sent over the network.
fn introduced_in(kind: MessageType) -> Option<Since> {
    use MessageType::*;
    // The match has no `_` arm, so that a new message type causes a compile error here.
    match kind {
        MsgHup | MsgBeat | MsgPropose | MsgUnreachable | MsgSnapStatus | MsgCheckQuorum => None,
        MsgRequestVote | MsgRequestVoteResponse | MsgRequestPreVote | MsgRequestPreVoteResponse => {
            Some(Since::Elections)
        }
        MsgHeartbeat | MsgHeartbeatResponse | MsgAppendResponse | MsgReadIndex | MsgReadIndexResp => {
            Some(Since::Elections)
        }
        MsgAppend => Some(Since::Replication),
        MsgSnapshot => Some(Since::Snapshots),
        MsgTransferLeader | MsgTimeoutNow => Some(Since::Transfer),
    }
}

/// Returns whether only leaders send messages of type `kind`.
pub fn is_from_leader(kind: MessageType) -> bool {
    matches!(kind, MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot)
}

/// Returns whether only Raft's extensions use messages of type `kind`.
fn is_extension(kind: MessageType) -> bool {
    use MessageType::*;
    matches!(
        kind,
        MsgCheckQuorum | MsgRequestPreVote | MsgRequestPreVoteResponse | MsgReadIndex | MsgReadIndexResp
    )
}

/// Returns the message types that the core under test must know.
fn all_message_types() -> impl Iterator<Item = MessageType> {
    let kinds = (0..64).filter_map(|number| MessageType::try_from(number).ok());
    kinds.filter(|&kind| Config::EXTENSIONS || !is_extension(kind))
}

/// Returns the local message types, which an application passes to its own peer and never sends over the
/// network.
pub fn local() -> impl Iterator<Item = MessageType> {
    all_message_types().filter(|&kind| introduced_in(kind).is_none())
}

/// Returns the message types that are sent over the network.
pub fn network_types() -> impl Iterator<Item = MessageType> {
    all_message_types().filter(|&kind| introduced_in(kind).is_some())
}

/// Returns the network message types that a student's code can handle once it has completed `part` of the
/// course.
pub fn handled_by(part: Since) -> impl Iterator<Item = MessageType> {
    network_types().filter(move |&kind| introduced_in(kind) <= Some(part))
}

/// Builds a message of type `kind` that a correct peer of the group {1, 2, 3} could send in `term`.
pub fn sample(kind: MessageType, from: PeerId, to: PeerId, term: Term) -> Message {
    use MessageType::*;
    match kind {
        MsgAppend => msg::append(from, to, term, at(0, 0), &[], 0),
        MsgSnapshot => msg::snapshot(from, to, term, at(9, 1), &[1, 2, 3]),
        MsgReadIndex | MsgReadIndexResp => {
            Message { msg_type: kind as i32, ..msg::read_index(from, to, term, "a read") }
        }
        // A granted pre-vote carries a future term, whereas a rejection carries its sender's current term.
        MsgRequestPreVoteResponse => Message { reject: true, ..msg::message(kind, from, to, term) },
        _ => msg::message(kind, from, to, term),
    }
}

/// Returns the local message types except `MsgPropose`, which a follower may forward to its leader.
pub fn never_sent() -> impl Iterator<Item = MessageType> {
    local().filter(|&kind| kind != MessageType::MsgPropose)
}
