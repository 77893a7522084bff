//! Idle regions sleep: no ticks, no heartbeats, until something needs them. A store may hold thousands of regions of which a few are
//! in use.
//!
//! A leader that was quiet for `hibernate_ticks` asks the others to sleep, and sleeps when all of them do ([`Peer::maybe_hibernate`]).
//! Whatever comes for a peer wakes it up, a tick apart ([`crate::raftstore::fsm::peer`]): a command, a message of another peer, the
//! store's wish to hand over.
//!
//! A peer that was removed while it slept, and was cut off, hears of it from nobody, even if it led. So all ask the scheduler now and then,
//! without waking up ([`Peer::ask_in_sleep`]).
//!
//! # Why that is safe
//! Raft's time stands still for a sleeping peer. Its promises last longer then, and it elects nobody. What a leader was promised ends by
//! the clock ([`crate::raftstore::lease`]), whether it hears ticks or not.
//!
//! # If the leader is gone
//! The first command wakes up the peer that it comes to, which campaigns if it hears nothing for an
//! election timeout; that wakes up the others, and the leader, if it lives. A peer without a vote cannot campaign: when it has started
//! and nobody tells it who leads, it wakes them up with a word of its own ([`Peer::maybe_wake_leader`]).
//!
//! But no command may ever come, and only a leader has a lost replica made anew. So every `leader_missing_ticks`, at the *roll call* of its
//! store, a sleeping leader asks the others to sleep on; and a follower that misses that for long wakes up by itself.

use proto::raft_serverpb::{ExtraMessage, ExtraMessageType, RaftMessage};
use raft::ProgressState;

use crate::raftstore::context::StoreContext;
use crate::raftstore::peer::Peer;

impl Peer {
    /// A tick has passed: if nothing has happened for long, the leader asks the others to sleep. Returns whether Raft is to hear the
    /// tick: a leader that has asked keeps silent.
    pub fn maybe_hibernate(&mut self, ctx: &StoreContext) -> bool {
        if ctx.config.hibernate_ticks == 0 {
            return true;
        }
        let is_quiet = self.is_leader()
            && self.is_quiet()
            && self.all_hold_the_log()
            && !self.has_log_to_compact(ctx)
            && self.split_keys().is_empty();
        if self.hibernation.on_tick(is_quiet, ctx.config.hibernate_ticks) {
            if self.others().is_empty() {
                self.hibernation.sleep();
            }
            self.ask_to_sleep(ctx);
        }
        !self.hibernation.is_asking()
    }

    /// A tick has passed: a peer that may not campaign, and knows no leader, asks for one from time to time.
    pub fn maybe_wake_leader(&self, ctx: &StoreContext) {
        let is_time = self.ticker.now().is_multiple_of(u64::from(ctx.config.raft_election_timeout_ticks));
        let is_lost = self.peer().is_learner() && self.leader_id() == raft::NONE;
        if ctx.config.hibernate_ticks > 0 && is_lost && is_time {
            self.others().into_iter().for_each(|id| self.say(ctx, id, ExtraMessageType::MsgRegionWakeUp, 0));
        }
    }

    /// Time has passed that this peer has slept through. It may have been removed meanwhile, or have lost its leader.
    pub fn ask_in_sleep(&mut self, ctx: &StoreContext) {
        if !self.hibernation.is_asleep() || !self.is_alive() {
            return;
        }
        ctx.placement.validate_peer(self.region().clone(), self.peer());
        if self.is_leader() { self.ask_to_sleep(ctx) } else { self.hibernation.on_roll_call() }
    }

    fn ask_to_sleep(&self, ctx: &StoreContext) {
        let index = self.raft_group.last_index();
        self.others()
            .into_iter()
            .for_each(|id| self.say(ctx, id, ExtraMessageType::MsgHibernateRequest, index));
    }

    /// The leader wants this peer to sleep, as the log ends at `index`. It does if it sees no reason to be awake.
    pub fn on_hibernate_request(&mut self, ctx: &StoreContext, from: u64, index: u64) {
        if self.leader_id() == from && self.is_quiet() && self.raft_group.last_index() == index {
            self.hibernation.sleep();
            self.say(ctx, from, ExtraMessageType::MsgHibernateResponse, index);
        }
    }

    /// Another peer sleeps, and its log ends at `index`.
    pub fn on_hibernate_response(&mut self, from: u64, index: u64) {
        if self.is_leader() && self.is_quiet() && self.raft_group.last_index() == index {
            let others = self.others();
            if self.hibernation.on_asleep(from, others) {
                log::debug!("{} sleeps", self.tag());
            }
        }
    }

    /// Whether nothing waits for anything here, and all that is in the log is applied.
    fn is_quiet(&self) -> bool {
        let (raft, last) = (&self.raft_group, self.raft_group.last_index());
        let is_applied = raft.commit_index() == last && self.get_store().applied_index() == last;
        let nothing_waits = self.apply_proposals.is_empty()
            && self.pending_reads.is_empty()
            && self.quorum_probes.pending.is_none()
            && !self.is_checking_consistency();
        let stays = raft.transferee() == raft::NONE;
        self.is_alive() && !self.has_incoming_snapshot() && is_applied && nothing_waits && stays
    }

    fn all_hold_the_log(&self) -> bool {
        let last = self.raft_group.last_index();
        self.others().into_iter().all(|id| {
            let known = self.raft_group.progress(id);
            known.is_some_and(|known| known.matched == last && known.state == ProgressState::Replicate)
        })
    }

    fn others(&self) -> Vec<u64> {
        self.region().peers.iter().map(|peer| peer.id).filter(|id| *id != self.peer_id()).collect()
    }

    fn say(&self, ctx: &StoreContext, to: u64, kind: ExtraMessageType, index: u64) {
        let Some(to_peer) = self.get_peer_from_cache(to) else { return };
        let extra_msg = Some(ExtraMessage { r#type: kind.into(), index });
        ctx.transport.send(RaftMessage { extra_msg, ..self.envelope_to(ctx, to_peer) });
    }
}
