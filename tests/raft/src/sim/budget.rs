//! Resource limits of a run. They turn a livelock, a message storm or a leak into a clear failure instead of
//! an endless run.

use harness::budget::{Messages, over_events};
use harness::rule::Violation;
use proto::eraftpb::{Message, MessageType};
use raft::Ready;

use super::World;
use super::laws;
use super::stop::Stop;

/// Maximum number of consecutive `Ready`s that a peer may return without getting input or having an entry to
/// apply. Beyond it, the peer counts as looping forever.
const READY_ROUNDS: u32 = 64;
/// The slack in the check for runaway log growth. A log may have one entry per accepted proposal, one per
/// term, and this many more.
const SPARE_ENTRIES: u64 = 16;

/// The resources that a run has used so far.
#[derive(Default)]
pub struct Budget {
    messages: Messages,
    /// A counter that detects a peer that returns `Ready`s forever. It counts the peer's consecutive
    /// `ready`/`advance` cycles. It restarts when the peer gets new input or has an entry to apply.
    ready_rounds: u32,
    /// The names of the non-empty parts of the last few `Ready`s before `ready_rounds` reaches its limit. If
    /// the peer returns `Ready`s in an endless loop, the failure message lists these names.
    recent_ready_parts: Vec<&'static str>,
}

impl World<'_> {
    /// Fails the run if it has handled more simulation events than the limit allows, which indicates a
    /// livelock.
    pub fn check_budget(&self) -> Result<(), Stop> {
        match over_events(self.cost.events, self.now, self.layers.liveness) {
            None => Ok(()),
            Some(seen) => Err(Violation { rule: &laws::L5_EVENTS, node: 0, seen }.into()),
        }
    }

    /// Counts a sent message, and fails the run on a message storm.
    pub fn count_message(&mut self, message: &Message) -> Result<(), Stop> {
        if message.msg_type() == MessageType::MsgAppendResponse {
            self.budget.messages.on_answer(message.from, (!message.reject).then_some(message.index));
        }
        let sent = (message.msg_type().as_str_name(), message.from, message.to);
        match self.budget.messages.spend(self.now, self.nodes.len(), sent) {
            None => Ok(()),
            Some(seen) => Err(Violation { rule: &laws::L5_STORM, node: message.from, seen }.into()),
        }
    }

    /// Counts one `ready`/`advance` cycle of peer `i`. `round` is the number of earlier cycles since its last
    /// input. Fails the run if the peer does not become idle.
    pub fn count_ready(&mut self, i: usize, round: u32, ready: &Ready) -> Result<(), Stop> {
        if round == 0 || !ready.committed_entries.is_empty() {
            self.budget.ready_rounds = 0;
            self.budget.recent_ready_parts.clear();
        }
        self.budget.ready_rounds += 1;
        if self.budget.ready_rounds < READY_ROUNDS - 3 {
            return Ok(());
        }
        let parts = [
            (ready.soft_state.is_some(), "soft_state"),
            (ready.hard_state.is_some(), "hard_state"),
            (ready.snapshot.is_some(), "snapshot"),
            (!ready.entries.is_empty(), "entries"),
            (!ready.messages.is_empty(), "messages"),
            (!ready.read_states.is_empty(), "read_states"),
        ];
        let part_names = parts.iter().filter(|(is_present, _)| *is_present).map(|(_, name)| *name);
        self.budget.recent_ready_parts.extend(part_names);
        if self.budget.ready_rounds < READY_ROUNDS {
            return Ok(());
        }
        self.budget.recent_ready_parts.sort_unstable();
        self.budget.recent_ready_parts.dedup();
        let parts_text = if self.budget.recent_ready_parts.is_empty() {
            "nothing at all".to_owned()
        } else {
            self.budget.recent_ready_parts.join(", ")
        };
        let node = self.nodes[i].id;
        let seen = format!(
            "n{node} is still not idle after {READY_ROUNDS} rounds of the caller's loop without input; \
             the last rounds returned {parts_text}"
        );
        Err(Violation { rule: &laws::L5_READY, node, seen }.into())
    }

    /// Checks that no log is longer than expected: one entry per accepted proposal, one empty entry per term,
    /// and `SPARE_ENTRIES` more.
    pub fn check_log_growth(&self) -> Result<(), Stop> {
        let status =
            self.nodes.iter().filter_map(|node| node.status()).max_by_key(|status| status.last.index);
        let Some(status) = status else { return Ok(()) };
        let proposal_count = self.clients.accepted_count() + self.clients.conf_change_count;
        let terms =
            self.nodes.iter().filter_map(|node| node.status()).map(|status| status.term).max().unwrap_or(0);
        if status.last.index <= proposal_count + terms + SPARE_ENTRIES {
            return Ok(());
        }
        let node = status.id;
        let seen = format!(
            "the log of n{node} ends at index {}, but only {proposal_count} accepted proposals and the empty \
             entries of {terms} terms should be in it",
            status.last.index
        );
        Err(Violation { rule: &laws::L5_LOG, node, seen }.into())
    }
}
