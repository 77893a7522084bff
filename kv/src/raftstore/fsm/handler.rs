//! The handlers that the polling threads run for each batch of FSMs: one for Raft, and one for applying
//! entries.

use std::sync::Arc;

use super::apply::{ApplyControl, ApplyFsm, Never};
use super::peer::PeerFsm;
use super::round::RoundBudget;
use super::store::StoreFsm;
use crate::batch::PollHandler;
use crate::clock::Micros;
use crate::raftstore::apply::ApplyContext;
use crate::raftstore::context::StoreContext;
use crate::raftstore::msg::{ApplyMsg, PeerMsg, StoreMsg};
use crate::raftstore::peer::Peer;
use crate::raftstore::peer_storage::RoundWrites;

/// The handler with which a polling thread runs peer FSMs and the store FSM. It collects the `Ready`s of a
/// batch of peers, persists them together, and then lets each peer finish its `Ready`.
pub struct RaftPoller {
    ctx: Arc<StoreContext>,
    writes: RoundWrites,
    budget: RoundBudget,
    round_started_at: Micros,
}

impl RaftPoller {
    /// Creates a raft poll handler for the store of `ctx`.
    pub fn new(ctx: Arc<StoreContext>) -> RaftPoller {
        let budget = RoundBudget::new(ctx.config.raft_round_bytes_max);
        RaftPoller { ctx, writes: RoundWrites::default(), budget, round_started_at: Micros::default() }
    }

    /// Measures how long this thread took to process its latest batch of peers and to persist their writes.
    /// If that took an election timeout or more, logs a warning and marks the store as busy in its
    /// statistics.
    fn check_busy(&self, peers: usize) {
        let election_ms =
            u64::from(self.ctx.config.raft_election_timeout_ticks) * self.ctx.config.raft_base_tick_ms;
        let took_ms = self.ctx.clock.now().since(self.round_started_at) / 1000;
        let is_slow = took_ms >= election_ms;
        if is_slow {
            log::warn!(
                "processing one batch of {peers} peers took {took_ms} ms: the disk is too slow, or the \
                 store is overloaded"
            );
        }
        self.ctx.stats.on_round(is_slow);
    }
}

impl PollHandler<PeerFsm, StoreFsm> for RaftPoller {
    fn begin(&mut self, _batch_size: usize) {
        self.round_started_at = self.ctx.clock.now();
        self.budget.begin();
    }

    fn handle_control(&mut self, store: &mut StoreFsm, messages: &mut Vec<StoreMsg>) {
        for message in messages.drain(..) {
            store.on_msg(&self.ctx, message);
        }
    }

    /// Handles a peer's messages and collects its `Ready`. The peers in a batch share a limit on the bytes
    /// that they handle (`raft_round_bytes_max`). Once it is reached, the remaining messages stay in the
    /// mailbox for the next batch.
    fn handle_normal(&mut self, fsm: &mut PeerFsm, messages: &mut Vec<PeerMsg>) {
        messages.reverse();
        let mut has_taken_data = false;
        while let Some(message) = messages.pop() {
            let bytes = message.bytes();
            if self.ctx.fatal.is_stopped() {
                PeerFsm::refuse(message);
            } else if self.budget.take(fsm.region_id(), bytes, has_taken_data) {
                has_taken_data |= bytes > 0;
                fsm.on_msg(&self.ctx, message);
            } else {
                messages.push(message);
                break;
            }
        }
        messages.reverse();
        if !self.ctx.fatal.is_stopped() {
            fsm.collect_ready(&self.ctx, &mut self.writes);
        }
    }

    fn end(&mut self, fsms: &mut [Box<PeerFsm>]) {
        self.budget.end();
        if self.ctx.fatal.is_stopped() {
            return;
        }
        let writes = std::mem::take(&mut self.writes);
        self.ctx.disk.on_written((writes.kv.bytes() + writes.raft.bytes()) as u64);
        self.ctx.observer.on_fail_point("raft_before_save");
        if let Err(error) = Peer::end_round(&self.ctx, writes, fsms) {
            return self.ctx.fatal.stop(format!("cannot persist Raft state and log entries: {error}"));
        }
        self.check_busy(fsms.len());
    }
}

/// The handler with which a polling thread runs apply FSMs. It applies the committed entries of a batch of
/// regions in one write batch.
pub struct ApplyPoller {
    ctx: ApplyContext,
}

impl ApplyPoller {
    /// Creates an apply poll handler for `store`.
    pub fn new(store: Arc<StoreContext>) -> ApplyPoller {
        ApplyPoller { ctx: ApplyContext::new(store) }
    }
}

impl PollHandler<ApplyFsm, ApplyControl> for ApplyPoller {
    fn begin(&mut self, _batch_size: usize) {}

    fn handle_control(&mut self, _: &mut ApplyControl, messages: &mut Vec<Never>) {
        if let Some(message) = messages.pop() {
            match message {}
        }
    }

    /// Handles an apply FSM's messages. Once the FSM has written `apply_round_bytes_max`, its remaining
    /// messages wait until it is polled again, so that other regions are not starved.
    fn handle_normal(&mut self, fsm: &mut ApplyFsm, messages: &mut Vec<ApplyMsg>) {
        messages.reverse();
        let mut is_over_budget = false;
        while !is_over_budget && let Some(message) = messages.pop() {
            if !self.ctx.store.fatal.is_stopped() {
                fsm.on_msg(&mut self.ctx, message);
            }
            is_over_budget = fsm.apply.written_bytes() >= self.ctx.store.config.apply_round_bytes_max;
        }
        messages.reverse();
        fsm.apply.finish_round(&mut self.ctx);
    }

    fn end(&mut self, _: &mut [Box<ApplyFsm>]) {
        self.ctx.write();
    }
}
