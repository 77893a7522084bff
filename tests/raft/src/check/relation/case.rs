//! One call to one peer, with the peer's state before and after it.

use proto::eraftpb::{Message, MessageType};
use raft::{Index, LogId, Role, Status};

use crate::check::ghost::GroupHistory;
use crate::check::observe::Change;
use crate::check::peers::Group;
use crate::check::view::PeerView;
use crate::check::{describe_message, describe_status};
use crate::core::{Core, Input};

/// One call to a Raft peer, such as a tick or a delivered message, with the peer's state before and after it.
pub struct Transition<'a> {
    /// The peer's id.
    pub id: u64,
    /// The call that was made to the peer, such as a tick or a delivered message.
    pub input: Input<'a>,
    /// Whether the peer's Raft implementation returned an error from the call.
    pub is_rejected: bool,
    /// The peer's status before the call.
    pub pre: &'a Status,
    /// The peer's status after the call.
    pub post: &'a Status,
    /// The peer's Raft implementation, in its state after the call.
    pub core: &'a Core,
    /// The checker's record of the peer, only partly updated for the call that is being checked:
    ///
    /// - The log is still as it was before the call.
    /// - The membership and the record of received messages are as they are after the call.
    pub view: &'a PeerView,
    /// The checker's history of the whole group.
    pub history: &'a GroupHistory,
    /// The call's effect on the peer's log.
    pub log_change: Change,
    /// The group's voters and learners, as the peer knew them before it handled the input that is being
    /// checked.
    pub pre_group: Group,
}

impl<'a> Transition<'a> {
    /// Returns the received message, if the call delivered one.
    pub fn message(&self) -> Option<&'a Message> {
        match self.input {
            Input::Step(message) => Some(message),
            _ => None,
        }
    }

    /// Returns the message that the peer has just handled, if it has type `kind` and carries the term that
    /// the peer is now in.
    pub fn current_term_message(&self, kind: MessageType) -> Option<&'a Message> {
        self.message().filter(|message| message.msg_type() == kind && message.term == self.post.term)
    }

    /// Returns the term of the Raft message that the peer has just handled. Returns 0 if the peer handled
    /// some other input, such as a tick.
    pub fn message_term(&self) -> u64 {
        self.message().map_or(0, |message| message.term)
    }

    /// Builds a failure message from the description `problem`, the input that the peer was handling, and the
    /// peer's status before and after that input.
    pub fn describe_failure(&self, problem: &str) -> String {
        let call = match self.input {
            Input::Start => "start".to_owned(),
            Input::Tick => "tick".to_owned(),
            Input::Step(message) => describe_message(message),
            Input::Campaign => "campaign".to_owned(),
            Input::Propose(_) => "propose".to_owned(),
            Input::ProposeConfChange(change) => {
                format!("propose {:?} {}", change.change_type(), change.node_id)
            }
            Input::ApplyConfChange(_, change) => {
                format!("apply {:?} {}", change.change_type(), change.node_id)
            }
            Input::TransferLeader(target) => format!("transfer leadership to {target}"),
            Input::ReadIndex(_) => "read_index".to_owned(),
            Input::ReportSnapshot(peer, status) => {
                format!("report the status of the snapshot to {peer}: {status:?}")
            }
            Input::ReportUnreachable(peer) => format!("report that {peer} is unreachable"),
            Input::Ready => "ready".to_owned(),
            Input::Advance => "advance".to_owned(),
            Input::AdvanceApply(index) => format!("advance_apply {index}"),
        };
        format!(
            "{problem}. Call: {call}. Before: {}. After: {}",
            describe_status(self.pre),
            describe_status(self.post)
        )
    }

    /// Returns whether the peer has acted as leader of its current term while handling its latest input, such
    /// as a message or a tick. This is true if it is the leader now. It is also true if that input made it
    /// step down within the same term.
    pub fn acted_as_leader(&self) -> bool {
        let was_leader = self.pre.role == Role::Leader && self.pre.term == self.post.term;
        was_leader || self.post.role == Role::Leader
    }
}

/// Returns the index up to which a follower's log is proven to match the leader's by the append or snapshot
/// that it has just handled. Returns `None` if the input proves no match.
pub fn proven_match_index(case: &Transition<'_>) -> Option<Index> {
    if case.acted_as_leader() {
        return None;
    }
    if let Some(message) = case.current_term_message(MessageType::MsgAppend) {
        return known_match_index(case, message);
    }
    let snapshot = case.current_term_message(MessageType::MsgSnapshot)?.snapshot.as_ref()?;
    let id = crate::disk::snapshot_id(snapshot);
    let restored = case.log_change == Change::Restored(id);
    (restored || had_entry(case, id)).then_some(id.index)
}

/// Returns whether the peer already had the log entry `id` before it handled the input in `case`. At or below
/// the peer's commit index, the answer is always yes. Such entries are the same on all peers, and the peer
/// may have compacted them.
pub fn had_entry(case: &Transition<'_>, id: LogId) -> bool {
    id.index <= case.pre.commit || case.view.log.term(id.index) == Some(id.term)
}

/// Returns the index up to which the follower's log is known to match the leader's after it has handled the
/// message `append`. Returns `None` if the follower lacked the entry that precedes the appended ones.
fn known_match_index(case: &Transition<'_>, append: &Message) -> Option<Index> {
    if !had_entry(case, LogId { term: append.log_term, index: append.index }) {
        return None;
    }
    let end = append.index + append.entries.len() as u64;
    Some(match first_conflict_index(case, append) {
        None => end,
        Some(_) if case.log_change != Change::None => end.min(case.post.last.index),
        Some(first) => first - 1,
    })
}

/// Returns the index of the first entry of `append` that the peer did not have in its log before it received
/// `append`.
pub fn first_conflict_index(case: &Transition<'_>, append: &Message) -> Option<Index> {
    let new = |entry: &&proto::eraftpb::Entry| {
        entry.index > case.view.log.base_index() && case.view.log.term(entry.index) != Some(entry.term)
    };
    append.entries.iter().find(new).map(|entry| entry.index)
}
