//! The classes of messages, and helpers that build and check them.

use proto::eraftpb::{Entry, Message, MessageType};

use crate::error::{Error, Result};
use crate::types::{LogId, PeerId};

/// How the rules for terms treat a type of message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// It comes from the application, and has no term.
    Local,
    /// It is rejected if its term is stale.
    Request,
    /// It is dropped if its term is stale.
    Response,
}

/// Returns the class of `message`, or `Malformed` if its type is unknown.
pub(crate) fn classify(message: &Message) -> Result<Class> {
    use MessageType::*;
    let Ok(kind) = MessageType::try_from(message.msg_type) else {
        return Err(Error::Malformed("unknown", "there is no such message type"));
    };
    Ok(match kind {
        MsgHup | MsgBeat | MsgPropose | MsgUnreachable | MsgSnapStatus | MsgCheckQuorum => Class::Local,
        MsgAppend | MsgHeartbeat | MsgSnapshot | MsgRequestVote | MsgRequestPreVote | MsgReadIndex
        | MsgTransferLeader | MsgTimeoutNow => Class::Request,
        MsgAppendResponse
        | MsgHeartbeatResponse
        | MsgRequestVoteResponse
        | MsgRequestPreVoteResponse
        | MsgReadIndexResp => Class::Response,
    })
}

/// Returns the error that says `why` no correct peer could have sent `message`.
pub(crate) fn malformed(message: &Message, why: &'static str) -> Error {
    Error::Malformed(message.msg_type().as_str_name(), why)
}

/// Returns a message of type `kind` for `to`. The sender fills in its id and term.
pub(crate) fn addressed(kind: MessageType, to: PeerId) -> Message {
    Message { msg_type: kind.into(), to, ..Message::default() }
}

/// Returns the log position in the fields `index` and `log_term`.
pub(crate) fn log_position(message: &Message) -> LogId {
    LogId { term: message.log_term, index: message.index }
}

pub(crate) fn entry_id(entry: &Entry) -> LogId {
    LogId { term: entry.term, index: entry.index }
}

/// Returns whether the entries of `append` could follow its base in the log of its sender.
pub(crate) fn is_log_segment(append: &Message) -> bool {
    let end = append.entries.iter().try_fold(log_position(append), |before, entry| {
        let follows = before.index.checked_add(1) == Some(entry.index) && before.term <= entry.term;
        follows.then(|| entry_id(entry))
    });
    end.is_some_and(|end| end.term <= append.term)
}
