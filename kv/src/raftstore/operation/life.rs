//! Starts a peer and runs its periodic jobs on each base tick. See [`super::create`] and [`super::destroy`]
//! for the creation and destruction of peers.

use crate::raftstore::context::{StoreContext, StoreEvent};
use crate::raftstore::msg::ApplyMsg;
use crate::raftstore::peer::Peer;
use crate::raftstore::ticker::PeerTick;

/// Number of election timeouts without a leader after which pending proposals are completed with *outcome
/// unknown*.
const ABANDON_AFTER_ELECTIONS: u64 = 3;

impl Peer {
    /// Handles a peer's first message: starts its Raft timer, and campaigns at once if it is the region's
    /// only member.
    pub fn on_start(&mut self, ctx: &StoreContext) {
        let (region_id, peer_id) = (self.region_id(), self.peer_id());
        ctx.observer.on_event(StoreEvent::PeerStarted { region_id, peer_id });
        if self.life.is_halted() {
            self.report_halted(ctx);
        }
        self.ticker.schedule(PeerTick::Raft, &ctx.config);
        let is_sole_member = self.region().peers.len() == 1 && self.region().peers[0].id == peer_id;
        if is_sole_member {
            self.campaign();
        }
    }

    /// Asks Raft to start an election now. Raft decides whether this peer may campaign.
    pub fn campaign(&mut self) {
        if self.is_alive()
            && let Err(error) = self.raft_group.campaign()
        {
            log::warn!("{} cannot campaign: {error}", self.tag());
        }
    }

    /// Advances the peer's clock by one tick (sent every `raft_base_tick_ms`), and runs the periodic jobs
    /// that are due.
    ///
    /// No job runs while a snapshot is being installed. During that time, the peer's Raft state already
    /// reflects the snapshot but its data does not, so the peer must not start an election.
    pub fn on_base_tick(&mut self, ctx: &StoreContext) {
        self.tick_rate.on_tick();
        self.advance_timers(ctx, true);
    }

    /// Advances the peer's timers by one tick, including Raft's if `ticks_raft` is set.
    pub(super) fn advance_timers(&mut self, ctx: &StoreContext, ticks_raft: bool) {
        if self.life.is_halted() {
            // A halted peer takes no part in Raft, so it learns of its removal only from the scheduler.
            self.ticker.tick_clock();
            self.maybe_validate_membership(ctx);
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
        if ticks_raft && self.ticker.is_on_tick(PeerTick::Raft) {
            self.ticker.schedule(PeerTick::Raft, &ctx.config);
            if self.maybe_hibernate(ctx) {
                // The lease and Raft must be ticked together. Raft reports the lease's age in ticks, and the
                // lease converts that age to a time with its own record of the ticks.
                self.lease.on_tick(ctx.clock.now());
                self.raft_group.tick();
            }
            self.maybe_wake_leader(ctx);
            self.transfer_leader_if_disk_full(ctx);
        }
        if self.ticker.is_on_tick(PeerTick::RaftLogGc) {
            self.on_raft_gc_log_tick(ctx);
            self.maybe_compact_idle_log(ctx);
        }
        if self.ticker.is_on_tick(PeerTick::SplitCheck) {
            self.on_split_check_tick(ctx);
        }
        if self.ticker.is_on_tick(PeerTick::ConsistencyCheck) {
            self.on_consistency_check_tick(ctx);
        }
        self.advance_consistency_check(ctx);
        self.sample_commit_index(ctx);
        self.check_leader_missing(ctx);
        self.check_down_followers(ctx);
    }

    /// Advances the timers with which a leader detects followers that are down.
    fn check_down_followers(&mut self, ctx: &StoreContext) {
        let (local_id, is_leader) = (self.peer_id(), self.is_leader());
        let members = self.raft_group.storage().region().peers.iter().map(|peer| peer.id);
        self.silences.on_tick(members.filter(|id| is_leader && *id != local_id), ctx.config.peer_down_ticks);
    }

    /// Checks for how long this peer has not heard from a leader. After `ABANDON_AFTER_ELECTIONS` election timeouts, it
    /// gives up on its pending proposals. After `leader_missing_ticks`, it asks the scheduler whether it is
    /// still a member.
    ///
    /// Raft's leader id cannot show that the leader is missing, because a learner has no election timeout and
    /// so never forgets its leader.
    fn check_leader_missing(&mut self, ctx: &StoreContext) {
        let now = self.ticker.now();
        let abandon_ticks = ABANDON_AFTER_ELECTIONS * u64::from(ctx.config.raft_election_timeout_ticks);
        if self.is_leader() {
            self.contact.renew(now);
            // Without check-quorum, a leader that was removed during a partition never steps down.
            if !raft::Config::EXTENSIONS && now.is_multiple_of(u64::from(ctx.config.leader_missing_ticks)) {
                ctx.placement.validate_peer(self.region().clone(), self.peer());
            }
        } else if self.contact.ticks_without_leader(now) == abandon_ticks {
            self.abandon_proposals(ctx);
        } else {
            self.maybe_validate_membership(ctx);
        }
    }

    /// Asks the scheduler whether this peer is still a member of its region, if it has had no leader for
    /// `leader_missing_ticks`. The peer may have been removed while it was offline. If all peers that it
    /// knows have been removed too, only the scheduler can tell it so.
    fn maybe_validate_membership(&mut self, ctx: &StoreContext) {
        let now = self.ticker.now();
        if self.contact.ticks_without_leader(now) >= u64::from(ctx.config.leader_missing_ticks) {
            self.contact.renew(now);
            log::info!(
                "replica {} has not heard from a leader, and asks the scheduler whether it has been removed \
                 from its region",
                self.tag()
            );
            ctx.placement.validate_peer(self.region().clone(), self.peer());
        }
    }

    /// Tells the apply FSM to give up on all pending proposals, and to tell their clients that the outcome is
    /// unknown. Otherwise the proposals would wait for the next leader, which cannot be elected while a
    /// majority is down. Meanwhile they would hold memory that other regions need.
    fn abandon_proposals(&self, ctx: &StoreContext) {
        ctx.observer.on_event(StoreEvent::LeaderMissing { region_id: self.region_id() });
        if ctx.mailboxes.force_send_apply(self.region_id(), ApplyMsg::Abandon).is_err() {
            log::debug!("{} cannot send to its apply FSM, which has stopped", self.tag());
        }
    }

    /// Reports this peer's status to the observer, if it has changed.
    pub fn report_changed_status(&mut self, ctx: &StoreContext) {
        if let Some(status) = self.take_changed_status() {
            ctx.observer.on_peer(status);
        }
    }
}
