//! Limits on a run's events, messages and poller rounds (iterations of a store's processing loop). They turn
//! a livelock or a message storm into a failure instead of an endless run.

use harness::budget::over_events;
use harness::rule::Violation;
use harness::simulation::Wrong;
use proto::eraftpb::MessageType;
use proto::raft_serverpb::RaftMessage;

use crate::sim::World;
use crate::sim::world::laws;

/// The number of consecutive iterations after which a store counts as stuck in a busy loop. The count
/// restarts whenever the store receives input or applies an entry.
///
/// The limit is high because thousands of delayed messages can arrive at once, and an iteration may handle
/// only one of them.
const ROUNDS: u32 = 20_000;
impl World<'_> {
    /// Fails the run if it has processed more simulation events than its limit allows.
    pub fn check_event_limit(&self) -> Result<(), Wrong> {
        match over_events(self.cost.events, self.now, self.layers.liveness) {
            None => Ok(()),
            Some(mut seen) => {
                if let Some(not_converged) = self.why_not_converged() {
                    seen = format!("{seen}; {}", not_converged.explain().2);
                }
                Err(Violation { rule: &laws::ENDS, node: 0, seen }.into())
            }
        }
    }

    /// Counts a message sent by store `i`, and fails the run on a message storm.
    pub fn count_message(&mut self, i: usize, message: &RaftMessage) -> Result<(), Wrong> {
        if let Some(answer) = &message.message
            && answer.msg_type() == MessageType::MsgAppendResponse
        {
            self.messages.on_answer(answer.from, (!answer.reject).then_some(answer.index));
        }
        let kind = message.message.as_ref().map_or("?", |message| message.msg_type().as_str_name());
        let (node, to) = (i as u64 + 1, message.to_peer.as_ref().map_or(0, |peer| peer.store_id));
        match self.messages.spend(self.now, self.stores.len(), (kind, node, to)) {
            None => Ok(()),
            Some(seen) => Err(Violation { rule: &laws::STORM, node, seen }.into()),
        }
    }

    /// Counts one iteration of a poller or worker on store `i`, to detect a busy loop. Fails the run after
    /// more than `ROUNDS` iterations in which the store gets no tick, message or request and applies no
    /// entry.
    pub fn count_poll_round(&mut self, i: usize) -> Result<(), Wrong> {
        let applied = self.applied_index_sum(i);
        if applied != std::mem::replace(&mut self.stores[i].applied_index_sum, applied) {
            self.stores[i].busy_rounds = 0;
        }
        self.stores[i].busy_rounds += 1;
        if self.stores[i].busy_rounds <= ROUNDS {
            return Ok(());
        }
        let node = i as u64 + 1;
        let seen = format!(
            "n{node} does not become idle: since its last tick, message or request, its pollers and workers \
             have run {ROUNDS} times without applying an entry"
        );
        Err(Violation { rule: &laws::RESTS, node, seen }.into())
    }
}
