//! Checks that a message is sent only after the state that it depends on is durable (Raft paper, figure 2).
//! Failure reports call these rules R9, R10 and R11.
//!
//! Only some messages depend on that state: granted votes, acknowledgements of entries, a leader's messages,
//! and vote requests that cite an entry which is not durable. A crash cannot make any other message untrue.
//!
//! A peer that has persisted a higher term may still send messages of an earlier term. Even after a crash, the
//! peer can never return to that earlier term, so it cannot contradict those messages.

use ::kv::raftstore::StoreId;
use proto::eraftpb::{Message, MessageType};
use proto::raft_serverpb::RaftMessage;
use raft_tests::check::rules::{ENTRIES_DURABLE, TERM_DURABLE, VOTE_DURABLE};

use super::super::words;
use super::super::world::{StoreView, World};
use super::super::{Verdict, ensure};

/// Checks that the term, vote and entries on which the message `sent` depends are durable on `store`.
pub fn check_durable_before_send(world: &mut World, store: StoreId, sent: &RaftMessage) -> Verdict {
    use MessageType::*;
    let (region_id, view) = (sent.region_id, world.store(store));
    let Some(message) = &sent.message else { return Ok(()) };
    let kind = message.msg_type();
    let depends_on_disk = match kind {
        MsgRequestVoteResponse | MsgAppendResponse => !message.reject,
        MsgAppend | MsgHeartbeat | MsgSnapshot | MsgTimeoutNow => true,
        MsgRequestVote => !view.holds_durably(region_id, message.index, Some(message.log_term)),
        _ => false,
    };
    if !depends_on_disk {
        return Ok(());
    }
    let disk = view.durable_raft.get(&region_id).map(|group| group.hard_state()).unwrap_or_default();
    ensure(disk.term >= message.term, &TERM_DURABLE, store, || {
        format!(
            "Store {store} sends {}, but the durable term of region {region_id} in its raftdb is {}",
            words::message(sent),
            disk.term
        )
    })?;
    if disk.term > message.term {
        return Ok(());
    }
    let needed = match kind {
        MsgRequestVoteResponse => message.to,
        MsgAppend | MsgHeartbeat | MsgSnapshot | MsgTimeoutNow => message.from,
        _ => disk.vote,
    };
    ensure(disk.vote == needed, &VOTE_DURABLE, store, || {
        format!(
            "Store {store} sends {}, which depends on its vote for store {}. But the durable vote of region \
             {region_id} in its raftdb is for store {} (0 means no vote)",
            words::message(sent),
            view.region_states(region_id).store_of(needed),
            view.region_states(region_id).store_of(disk.vote)
        )
    })?;
    if kind == MsgAppendResponse {
        return check_entries_are_durable(view, store, sent, message);
    }
    Ok(())
}

fn check_entries_are_durable(
    view: &StoreView,
    store: StoreId,
    sent: &RaftMessage,
    message: &Message,
) -> Verdict {
    let region_id = sent.region_id;
    // Compare with the entry that the peer holds now: within one term, a log never loses an acknowledged
    // entry.
    let seen = view.raft.get(&region_id).and_then(|group| group.term(message.index));
    let holds = message.index == 0 || view.holds_durably(region_id, message.index, seen);
    ensure(holds, &ENTRIES_DURABLE, store, || {
        let written = seen.map_or("is not written to raftdb".to_owned(), |term| {
            format!("is written to raftdb with term {term}, but not synced")
        });
        format!(
            "Store {store} sends {}, but entry {} of region {region_id} {written}: {}",
            words::message(sent),
            message.index,
            view.describe_durable(region_id, message.index)
        )
    })
}
