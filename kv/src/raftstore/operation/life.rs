//! The life of a peer: its start, and its base ticks. How it comes into being, and how it ends, stands in [`super::create`] and
//! [`super::destroy`].

use crate::raftstore::context::{StoreContext, StoreEvent};
use crate::raftstore::msg::ApplyMsg;
use crate::raftstore::peer::Peer;
use crate::raftstore::ticker::PeerTick;

/// Election timeouts without a leader after which nobody waits for what was proposed here.
const PATIENCE: u64 = 3;

impl Peer {
    /// The first thing that a peer does.
    pub fn on_start(&mut self, ctx: &StoreContext) {
        let (region_id, peer_id) = (self.region_id(), self.peer_id());
        ctx.observer.on_event(StoreEvent::PeerStarted { region_id, peer_id });
        if self.life.is_halted() {
            self.log_halted(ctx);
        }
        self.ticker.schedule(PeerTick::Raft, &ctx.config);
        let is_alone = self.region().peers.len() == 1 && self.region().peers[0].id == peer_id;
        if is_alone {
            self.campaign();
        }
    }

    /// Campaigns at once. Raft decides whether it may.
    pub fn campaign(&mut self) {
        if self.is_alive()
            && let Err(error) = self.raft_group.campaign()
        {
            log::warn!("{} cannot campaign: {error}", self.tag());
        }
    }

    /// A base tick has passed: does the periodic jobs that are due. None is while a snapshot is on its way in: Raft's log begins
    /// behind its end then, and a campaign would be nonsense.
    pub fn on_base_tick(&mut self, ctx: &StoreContext) {
        if self.life.is_halted() {
            // It is silent: whoever removes it from the region cannot tell it.
            self.ticker.tick_clock();
            self.ask_if_member(ctx);
        }
        if !self.is_alive() {
            return;
        }
        self.maybe_finish_snapshot(ctx);
        if self.has_incoming_snapshot() {
            return;
        }
        self.ticker.tick_clock();
        self.snap_backoff.tick();
        if self.ticker.is_on_tick(PeerTick::Raft) {
            self.ticker.schedule(PeerTick::Raft, &ctx.config);
            if self.maybe_hibernate(ctx) {
                // Both or none: the age of a promise is told in Raft's ticks, and looked up among those of the lease.
                self.lease.on_tick(ctx.clock.now());
                self.raft_group.tick();
            }
            self.maybe_wake_leader(ctx);
            self.leave_full_disk(ctx);
        }
        if self.ticker.is_on_tick(PeerTick::RaftLogGc) {
            self.on_raft_gc_log_tick(ctx);
        }
        if self.ticker.is_on_tick(PeerTick::SplitCheck) {
            self.on_split_check_tick(ctx);
        }
        if self.ticker.is_on_tick(PeerTick::ConsistencyCheck) {
            self.on_consistency_check_tick(ctx);
        }
        self.advance_consistency_check(ctx);
        self.look_for_leader(ctx);
        self.look_for_followers(ctx);
    }

    /// Notes for how long those have been silent whom it leads.
    fn look_for_followers(&mut self, ctx: &StoreContext) {
        let (own, leads) = (self.peer_id(), self.is_leader());
        let members = self.raft_group.storage().region().peers.iter().map(|peer| peer.id);
        self.silences.on_tick(members.filter(|id| leads && *id != own), ctx.config.peer_down_ticks);
    }

    /// Notes whether somebody leads. What Raft believes does not count: who has no vote never doubts its leader.
    fn look_for_leader(&mut self, ctx: &StoreContext) {
        let now = self.ticker.now();
        let patience = PATIENCE * u64::from(ctx.config.raft_election_timeout_ticks);
        if self.is_leader() {
            self.contact.renew(now);
        } else if self.contact.silence(now) == patience {
            self.abandon_proposals(ctx);
        } else {
            self.ask_if_member(ctx);
        }
    }

    /// A peer that has heard no leader for long may have been removed while it was away, and everybody who knows it may be gone as well:
    /// it asks the scheduler.
    fn ask_if_member(&mut self, ctx: &StoreContext) {
        let now = self.ticker.now();
        if self.contact.silence(now) >= u64::from(ctx.config.leader_missing_ticks) {
            self.contact.renew(now);
            log::info!("{} misses a leader, and asks whether it is still a member", self.tag());
            ctx.placement.validate_peer(self.region().clone(), self.peer());
        }
    }

    /// The commands that were proposed here wait for an entry of the next leader, which may not come for as long as a majority is away. They
    /// take room meanwhile that other regions need.
    fn abandon_proposals(&self, ctx: &StoreContext) {
        ctx.observer.on_event(StoreEvent::Deserted { region_id: self.region_id() });
        if ctx.mailboxes.force_send_apply(self.region_id(), ApplyMsg::Abandon).is_err() {
            log::debug!("{} has no apply side any more", self.tag());
        }
    }

    /// Tells the observer what this peer looks like, if that has changed.
    pub fn tell_status(&mut self, ctx: &StoreContext) {
        if let Some(status) = self.take_changed_status() {
            ctx.observer.on_peer(status);
        }
    }
}
