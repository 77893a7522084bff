//! Formats the events of a run for the event log and the trace.
//!
//! A run normally records no events. When a report is needed, the run is repeated with a
//! [`Recorder`](harness::record::Recorder), which collects them.

use harness::links::Report;
use harness::plan::fault_in_words;
use harness::{panics, record};
use proto::eraftpb::{Entry, Message, MessageType};
use raft::{Ready, Status, Storage as _};
use verdict::{Event, EventKind, Fault};

use super::World;
use crate::check::{describe_contents, status_changes, with_status};
use crate::host::Host;

/// Maximum number of log entries that the trace viewer shows per peer.
const LOG_SHOWN: u64 = 8;
/// A simulation event that is about to be formatted for the event log and the trace.
#[derive(Clone, Copy, Debug)]
pub enum LoggedEvent<'a> {
    /// A peer started.
    Start,
    /// A peer crashed and lost `lost` unsynced writes.
    Crash { lost: usize },
    /// A peer's logical clock advanced by one tick.
    Tick,
    /// The caller asked for a campaign.
    Campaign,
    /// A peer sent a message. `number` is its sequence number among all messages of the run.
    Send { number: u64, message: &'a Message },
    /// A peer received a message. `number` is its sequence number among all messages of the run.
    Receive { number: u64, message: &'a Message },
    /// A message to peer `to` was lost. `number` is its sequence number among all messages of the run.
    Lose { number: u64, to: u64 },
    /// A client proposed the command with this `number`, and the peer accepted or rejected it.
    Propose { number: u64, accepted: bool },
    /// A client requested a leader transfer.
    Transfer { to: u64 },
    /// A client asked to add or remove `peer`, and the proposal was accepted or rejected.
    Change { peer: u64, add: bool, accepted: bool },
    /// The network told a peer what happened to its message to peer `to`: the receiver was unreachable, or a
    /// snapshot arrived or was lost.
    Report { to: u64, what: Report },
    /// A Ready was written.
    Write(&'a Ready),
    /// The disk was synced.
    Sync,
    /// Entries were applied.
    Apply(&'a [Entry]),
    /// The log was compacted.
    Compact { index: u64 },
    /// A fault began.
    Fault(&'a Fault),
    /// A fault ended.
    Mended(&'a Fault),
    /// A paused peer resumed.
    Resume,
    /// A removed peer was destroyed.
    Destroyed,
    /// All faults end.
    Heal,
}

impl World<'_> {
    /// Returns the current status of peer `i`, or `None` if the run is not being recorded. Call it before
    /// passing the peer a tick or message, so that the event log can show what changed.
    pub fn status_if_recording(&self, i: usize) -> Option<Status> {
        self.recorder.as_ref().and_then(|_| self.nodes[i].status())
    }

    /// Adds the event `logged` at peer `i` to the event log, if the run is being recorded. Pass `usize::MAX` as
    /// `i` for an event that belongs to no peer, such as the end of all faults.
    pub fn log_event(&mut self, i: usize, logged: LoggedEvent<'_>) {
        self.log_input(i, logged, None);
    }

    /// Adds `logged`, an input to peer `i`, to the event log if the run is being recorded. `before` is the
    /// peer's status before the input, so that the log can show what changed.
    pub fn log_input(&mut self, i: usize, logged: LoggedEvent<'_>, before: Option<Status>) {
        let Some(mut recorder) = self.recorder.take() else { return };
        let after = self.nodes.get(i).and_then(|node| node.status());
        let changes = before
            .zip(after)
            .map_or(String::new(), |(before, after)| describe_status_change(&before, &after));
        let changed = !changes.is_empty();
        let (kind, text, is_important) = describe_event(logged, changed);
        let event = self.build_event(i, kind, text + &changes, after);
        recorder.push(event, is_important);
        self.recorder = Some(recorder);
    }

    /// Adds the call that violated a rule or panicked to the recorded events. That call never returned, so it
    /// has no event yet.
    pub fn log_failed_call(&mut self) {
        let call = std::mem::take(&mut self.current_call);
        let Some(i) = (call.node as usize).checked_sub(1) else { return };
        if self.recorder.is_none() {
            return;
        }
        let number = call.message_number;
        match &call.message {
            Some(message) if call.call == "step" => {
                self.log_event(i, LoggedEvent::Receive { number, message })
            }
            _ => match call.call {
                "tick" => self.log_event(i, LoggedEvent::Tick),
                "campaign" => self.log_event(i, LoggedEvent::Campaign),
                _ => {}
            },
        }
        if let Some(recorder) = &mut self.recorder {
            recorder.mark_last_as_state_change();
        }
    }

    fn build_event(&self, i: usize, kind: EventKind, text: String, after: Option<Status>) -> Event {
        let Some(node) = self.nodes.get(i) else { return record::event(self.now, (0, 0), kind, text) };
        let disk = node.host.as_ref().map(Host::disk).or(node.disk.as_ref());
        let durable = disk.map(|disk| disk.durable().last_index());
        let log = last_entries(node, &after.unwrap_or_default());
        Event { durable, log, ..with_status(record::event(self.now, (node.id, 0), kind, text), after) }
    }
}

/// Returns the index and term of the last entries of a running peer's log. Does not query an empty log,
/// because the log is not implemented yet in part 2aa.
fn last_entries(node: &super::node::Node, status: &Status) -> Vec<(u64, u64)> {
    let Some(host) = &node.host else { return Vec::new() };
    if status.last.index == 0 {
        return Vec::new();
    }
    let disk = host.disk();
    let first = status.first_index.max((status.last.index + 1).saturating_sub(LOG_SHOWN));
    // Only the recording makes this call, so a panic in it must not end the run.
    let term_in_log = |index| panics::catch(|| host.core().log_term(index)).ok().flatten();
    let term = |index| term_in_log(index).or_else(|| disk.term(index).ok());
    (first..=status.last.index).filter_map(|index| Some((index, term(index)?))).collect()
}

fn describe_event(logged: LoggedEvent<'_>, changed: bool) -> (EventKind, String, bool) {
    match logged {
        LoggedEvent::Start => (EventKind::Start, "starts".to_owned(), true),
        LoggedEvent::Crash { lost } => {
            (EventKind::Crash, format!("crashes; {lost} unsynced writes are lost"), true)
        }
        LoggedEvent::Tick => (EventKind::Tick, "tick".to_owned(), changed),
        LoggedEvent::Campaign => (EventKind::Tick, "its election timer is forced to expire".to_owned(), true),
        LoggedEvent::Send { number, message } => {
            let kind = EventKind::Send { message: number, to: message.to, name: message_type_name(message) };
            (kind, format!("sends to n{} {}", message.to, describe_contents(message)), true)
        }
        LoggedEvent::Receive { number, message } => {
            let kind =
                EventKind::Receive { message: number, from: message.from, name: message_type_name(message) };
            let is_important = changed || may_change_hidden_state(message);
            (kind, format!("receives from n{} {}", message.from, describe_contents(message)), is_important)
        }
        LoggedEvent::Lose { number, to } => {
            (EventKind::Lose { message: number, to }, "the message is lost".to_owned(), false)
        }
        LoggedEvent::Propose { number, accepted } => {
            let outcome = if accepted { "accepts" } else { "rejects" };
            (EventKind::Client, format!("{outcome} command {number}"), accepted)
        }
        LoggedEvent::Transfer { to } => {
            (EventKind::Client, format!("is asked to transfer leadership to n{to}"), changed)
        }
        LoggedEvent::Change { peer, add, accepted } => {
            let (outcome, verb) =
                (if accepted { "accepts" } else { "rejects" }, if add { "add" } else { "remove" });
            (EventKind::Client, format!("{outcome} the proposal to {verb} n{peer}"), accepted)
        }
        LoggedEvent::Report { to, what: report } => {
            let outcome_text = match report {
                Report::Unreachable => "cannot be reached",
                Report::SnapshotArrived => "received the snapshot",
                Report::SnapshotLost => "did not receive the snapshot",
            };
            (EventKind::Client, format!("learns that n{to} {outcome_text}"), changed)
        }
        LoggedEvent::Write(ready) => (EventKind::Sync, describe_writes(ready), false),
        LoggedEvent::Sync => (EventKind::Sync, "syncs".to_owned(), false),
        LoggedEvent::Apply(entries) => {
            let (first, last) = (&entries[0], &entries[entries.len() - 1]);
            let text = if entries.len() == 1 {
                format!("applies entry {}@{}", first.index, first.term)
            } else {
                format!("applies entries {}@{}..{}@{}", first.index, first.term, last.index, last.term)
            };
            (EventKind::Apply, text, true)
        }
        LoggedEvent::Compact { index } => (EventKind::Sync, format!("compacts its log up to {index}"), true),
        LoggedEvent::Fault(fault) => (EventKind::Fault, fault_in_words(fault), false),
        LoggedEvent::Mended(fault) => {
            (EventKind::Fault, format!("fault ends: {}", fault_in_words(fault)), false)
        }
        LoggedEvent::Resume => (EventKind::Fault, "resumes after a pause".to_owned(), false),
        LoggedEvent::Destroyed => {
            (EventKind::Crash, "is destroyed, because it was removed from the group".to_owned(), true)
        }
        LoggedEvent::Heal => {
            (EventKind::Fault, "all faults end: every peer runs and every message arrives".to_owned(), true)
        }
    }
}

/// Returns whether receiving `message` can change state that the peer's `Status` does not show, such as its
/// count of votes or acknowledgements.
fn may_change_hidden_state(message: &Message) -> bool {
    match message.msg_type() {
        MessageType::MsgRequestVoteResponse | MessageType::MsgRequestPreVoteResponse => true,
        MessageType::MsgAppendResponse | MessageType::MsgSnapshot | MessageType::MsgTimeoutNow => true,
        _ => !message.entries.is_empty(),
    }
}

fn describe_writes(ready: &Ready) -> String {
    let mut parts = Vec::new();
    if let Some(hard_state) = &ready.hard_state {
        parts.push(format!(
            "term {}, vote {}, commit {}",
            hard_state.term, hard_state.vote, hard_state.commit
        ));
    }
    if ready.snapshot.is_some() {
        parts.push("a snapshot".to_owned());
    }
    if let (Some(first), Some(last)) = (ready.entries.first(), ready.entries.last()) {
        parts.push(format!("entries {}@{}..{}@{}", first.index, first.term, last.index, last.term));
    }
    if parts.is_empty() { "writes nothing".to_owned() } else { format!("writes {}", parts.join("; ")) }
}

fn message_type_name(message: &Message) -> String {
    message.msg_type().as_str_name().to_owned()
}

/// Describes the differences between two statuses. Returns an empty string if there are none to show.
fn describe_status_change(before: &Status, after: &Status) -> String {
    let parts = status_changes(before, after, "n");
    if parts.is_empty() { String::new() } else { format!(" ⇒ {}", parts.join(", ")) }
}
