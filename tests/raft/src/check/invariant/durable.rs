//! R9, R10, R11: a message is sent only after the state that it depends on is durable (paper, figure 2).
//!
//! A peer that has persisted a higher term may still send messages of an earlier term. It can never act in
//! that term again, so those messages stay true.

use proto::eraftpb::{Message, MessageType};
use raft::LogId;

use super::super::describe_message;
use super::super::rules::{ENTRIES_DURABLE, TERM_DURABLE, VOTE_DURABLE};
use super::{PeerView, RuleSettings, Verdict};

/// Checks that the state on which `message` depends is durable when peer `id` sends it.
pub fn check_durable_before_send(
    settings: &RuleSettings,
    view: &PeerView,
    id: u64,
    message: &Message,
) -> Verdict {
    use MessageType::*;
    let kind = message.msg_type();
    if matches!(kind, MsgRequestPreVote | MsgRequestPreVoteResponse | MsgTransferLeader | MsgReadIndex) {
        return Ok(());
    }
    let disk = view.durable.hard_state;
    settings.ensure(disk.term >= message.term, &TERM_DURABLE, id, || {
        format!("Peer {id} sends {}, but the term on its disk is {}", describe_message(message), disk.term)
    })?;
    if disk.term > message.term {
        return Ok(());
    }
    let required_vote = match kind {
        MsgRequestVoteResponse if !message.reject => message.to,
        MsgAppend | MsgHeartbeat | MsgSnapshot | MsgTimeoutNow => id,
        _ => disk.vote,
    };
    settings.ensure(disk.vote == required_vote, &VOTE_DURABLE, id, || {
        format!(
            "Peer {id} sends {}, which depends on its vote for {required_vote}, but the vote on its disk is \
             {} (0: none)",
            describe_message(message),
            disk.vote
        )
    })?;
    if kind != MsgAppendResponse || message.reject || message.index == 0 {
        return Ok(());
    }
    let acks = &view.ready_record.acks;
    let Some(&(.., term)) =
        acks.iter().find(|&&(term, index, _)| (term, index) == (message.term, message.index))
    else {
        return Ok(());
    };
    settings.ensure(
        view.durable.contains_entry(LogId { term, index: message.index }),
        &ENTRIES_DURABLE,
        id,
        || {
            let disk_text = match view.durable.term(message.index) {
                Some(other) => format!("has an entry of term {other} at that index"),
                None => format!("ends at index {}", view.durable.last_index()),
            };
            format!(
                "Peer {id} sends {}, but its disk does not hold that entry of term {term}: the log on disk \
             {disk_text}",
                describe_message(message)
            )
        },
    )
}
