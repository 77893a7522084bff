//! One call to one peer, with the peer's state before and after it.

use proto::eraftpb::{Message, MessageType};
use raft::{Index, LogId, Role, Status};

use crate::check::ghost::Ghost;
use crate::check::observe::Change;
use crate::check::peers::Group;
use crate::check::view::View;
use crate::check::{describe_message, describe_status};
use crate::core::{Core, Input};

/// One call to one peer.
pub struct Case<'a> {
    /// The peer.
    pub id: u64,
    /// The call.
    pub input: Input<'a>,
    /// The core answered with an error.
    pub refused: bool,
    /// The peer before.
    pub pre: &'a Status,
    /// The peer after.
    pub post: &'a Status,
    /// The core after.
    pub core: &'a Core,
    /// What is known of the peer: its log as before, what it heard including this call, its group as after.
    pub view: &'a View,
    /// What is known of the group as a whole.
    pub ghost: &'a Ghost,
    /// How its log changed.
    pub change: Change,
    /// Its group before.
    pub pre_group: Group,
}

impl<'a> Case<'a> {
    /// The message, if the call was one.
    pub fn message(&self) -> Option<&'a Message> {
        match self.input {
            Input::Step(message) => Some(message),
            _ => None,
        }
    }

    /// The message, if it was of that kind and of the term that the peer is in afterwards.
    pub fn current(&self, kind: MessageType) -> Option<&'a Message> {
        self.message().filter(|message| message.msg_type() == kind && message.term == self.post.term)
    }

    /// Term of the message; 0 if there was none.
    pub fn message_term(&self) -> u64 {
        self.message().map_or(0, |message| message.term)
    }

    /// The call and both sides of it, in words.
    pub fn tell(&self, what: &str) -> String {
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
            Input::ReportSnapshot(peer, status) => format!("report the status of the snapshot to {peer}: {status:?}"),
            Input::ReportUnreachable(peer) => format!("report that {peer} is unreachable"),
            Input::Ready => "ready".to_owned(),
            Input::Advance => "advance".to_owned(),
            Input::AdvanceApply(index) => format!("advance_apply {index}"),
        };
        format!(
            "{what}. Call: {call}. Before: {}. After: {}",
            describe_status(self.pre),
            describe_status(self.post)
        )
    }

    /// Whether the peer leads after the call, or led the same term until this very call.
    pub fn leads(&self) -> bool {
        let led = self.pre.role == Role::Leader && self.pre.term == self.post.term;
        led || self.post.role == Role::Leader
    }
}

/// Up to where the message of this call proves that the peer's log, after the call, is the leader's; `None` if it does not.
pub fn proved(case: &Case<'_>) -> Option<Index> {
    if case.leads() {
        return None;
    }
    if let Some(message) = case.current(MessageType::MsgAppend) {
        return matched(case, message);
    }
    let snapshot = case.current(MessageType::MsgSnapshot)?.snapshot.as_ref()?;
    let id = crate::disk::snapshot_id(snapshot);
    let restored = case.change == Change::Restored(id);
    (restored || holds(case, id)).then_some(id.index)
}

/// Whether the log held `id` before the call, itself or below its start, or as something committed.
pub fn holds(case: &Case<'_>, id: LogId) -> bool {
    id.index <= case.pre.commit || case.view.log.term(id.index) == Some(id.term)
}

/// As [`proved`], for an append.
fn matched(case: &Case<'_>, append: &Message) -> Option<Index> {
    if !holds(case, LogId { term: append.log_term, index: append.index }) {
        return None;
    }
    let end = append.index + append.entries.len() as u64;
    Some(match conflict(case, append) {
        None => end,
        Some(_) if case.change != Change::None => end.min(case.post.last.index),
        Some(first) => first - 1,
    })
}

/// Index of the first entry of `append` that the log, before the call, did not hold.
pub fn conflict(case: &Case<'_>, append: &Message) -> Option<Index> {
    let new = |entry: &&proto::eraftpb::Entry| {
        entry.index > case.view.log.base() && case.view.log.term(entry.index) != Some(entry.term)
    };
    append.entries.iter().find(new).map(|entry| entry.index)
}
