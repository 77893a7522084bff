//! Checks two rules. R5, State Machine Safety: the entry committed at an index is the same on all peers,
//! forever (paper §5.4.3). R12: a committed entry is durable on a majority.
//!
//! An entry counts as committed for the group once a peer *relies* on it, by applying it or by announcing it
//! as committed. Until then, a group of one may still lose it in a crash without any observable effect.

use proto::eraftpb::{Message, MessageType};
use raft::{Index, LogId, Term};

use super::super::ghost::CommittedEntry;
use super::super::rules::{COMMITTED_DURABLE, STATE_MACHINE_SAFETY};
use super::{GroupHistory, PeerView, RuleSettings, Verdict};
use crate::check::peers::PeerSet;
use crate::disk::snapshot_id;

/// Checks that the log of peer `id`, which has just raised its commit index, agrees with the entries that the
/// group has committed.
pub fn check_commit_advance(
    settings: &RuleSettings,
    history: &GroupHistory,
    view: &PeerView,
    id: u64,
) -> Verdict {
    let index = view.now.commit.min(history.commit());
    let Some(committed) = history.committed_entry(index) else { return Ok(()) };
    let term = view.log.term(index);
    let is_compacted = index < view.log.base_index();
    settings.ensure(is_compacted || term == Some(committed.term), &STATE_MACHINE_SAFETY, id, || {
        format!(
            "Peer {id} commits index {index} with an entry of term {}, but the group has committed an entry \
             of term {} there",
            term.unwrap_or_default(),
            committed.term
        )
    })
}

/// Records the commit index in a message that peer `id` sends, and checks that a majority has the entries up
/// to it on disk.
pub fn check_sent_commit_index(
    settings: &RuleSettings,
    history: &mut GroupHistory,
    nodes: &[PeerView],
    id: u64,
    message: &Message,
) -> Verdict {
    let index = match message.msg_type() {
        MessageType::MsgAppend | MessageType::MsgHeartbeat => message.commit,
        MessageType::MsgSnapshot => {
            message.snapshot.as_ref().map_or(0, |snapshot| snapshot_id(snapshot).index)
        }
        _ => 0,
    };
    record_committed_up_to(settings, history, nodes, id, index, message.term)
}

/// Checks that peer `id` may apply the entry whose index and term are in `at`. `digest` is a hash of all
/// entries that the peer has applied, including this entry.
pub fn check_applied_entry(
    settings: &RuleSettings,
    history: &mut GroupHistory,
    nodes: &[PeerView],
    id: u64,
    at: LogId,
    digest: u64,
) -> Verdict {
    record_committed_up_to(settings, history, nodes, id, at.index, nodes[id as usize].now.term)?;
    let Some(committed) = history.committed_entry(at.index) else { return Ok(()) };
    let is_same_entry = committed.term == at.term && committed.prefix_digest == digest;
    settings.ensure(is_same_entry, &STATE_MACHINE_SAFETY, id, || {
        format!(
            "Peer {id} applies an entry of term {} at index {}, but the group has committed {}",
            at.term,
            at.index,
            if committed.term == at.term {
                "different commands up to that index".to_owned()
            } else {
                format!("an entry of term {} there", committed.term)
            }
        )
    })
}

/// Records that the entries of peer `id` up to `index` now count as committed for the whole group, and checks
/// that a majority of the voters has them on disk. `commit_term` is the estimated term in which they were
/// committed.
fn record_committed_up_to(
    settings: &RuleSettings,
    history: &mut GroupHistory,
    nodes: &[PeerView],
    id: u64,
    index: Index,
    commit_term: Term,
) -> Verdict {
    if index <= history.commit() {
        return Ok(());
    }
    let view = &nodes[id as usize];
    for index in history.commit() + 1..=index {
        let (Some(term), Some(chain)) = (view.log.term(index), view.log.prefix_digest(index)) else {
            return Ok(());
        };
        history.record_committed(CommittedEntry { term, prefix_digest: chain, commit_term });
    }
    let at = LogId { term: view.log.term(index).unwrap_or_default(), index };
    let voters = view.commit_voters;
    let holders = voters
        .iter()
        .filter(|&voter| nodes.get(voter as usize).is_some_and(|peer| peer.durable.contains_entry(at)));
    let holders = holders.fold(PeerSet::default(), PeerSet::with);
    settings.ensure(voters.is_empty() || voters.has_majority(holders), &COMMITTED_DURABLE, id, || {
        format!(
            "Peer {id} treats index {index} (term {}) as committed, but of the voters {voters} only \
             {holders} have it on disk",
            at.term
        )
    })
}
