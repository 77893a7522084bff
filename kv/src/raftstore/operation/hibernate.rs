//! Hibernation: idle regions stop their ticks and heartbeats until they are needed again. This matters
//! because a store may hold thousands of regions, of which only a few are in use.
//!
//! A leader that has been idle for `hibernate_ticks` asks the other peers to hibernate, and hibernates itself
//! when all of them have confirmed ([`Peer::maybe_hibernate`]). Almost any message except a tick wakes a peer
//! up (`Peer::wake_from_hibernation`), for example a command, a Raft message, or the request to transfer
//! leadership before a shutdown. A follower that wakes up also wakes its leader, whose
//! silence it would otherwise take for a failure.
//!
//! A hibernating peer, even a former leader, that was removed during a network partition is not notified by
//! any other peer. So hibernating leaders, and followers whose leader is silent, periodically ask the
//! scheduler whether they are still members, without waking up ([`Peer::on_hibernation_check`]).
//!
//! # Safety
//! Raft's logical clock stops in a hibernating peer. So the peer starts no election, and the period in which
//! it ignores vote requests only gets longer. A leader's lease expires by the real clock
//! ([`crate::raftstore::peer::lease`]), whether or not the leader receives ticks. The first read after a
//! hibernation therefore waits for a round of heartbeats (`Peer::waits_for_lease`).
//!
//! # Leader failure
//! A hibernating follower cannot notice that its leader has failed. So the scheduler tells the stores which
//! keys have no working leader, whatever the cause, and they wake their peers
//! ([`RaftRouter::wake_if_leaderless`](crate::raftstore::system::RaftRouter::wake_if_leaderless)). A client's
//! request or a broken connection to the leader's store often wakes a peer sooner.
//!
//! A peer that then gets no message from a leader for an election timeout campaigns, which wakes the others.
//! A learner cannot campaign. If it knows no leader, it sends wake-up messages instead
//! ([`Peer::maybe_wake_leader`]).

use proto::raft_serverpb::{ExtraMessage, ExtraMessageType, RaftMessage};
use raft::ProgressState;

use crate::raftstore::context::StoreContext;
use crate::raftstore::msg::{CasualMsg, PeerMsg};
use crate::raftstore::peer::Peer;
use crate::raftstore::peer::hibernation::Hibernation;
use crate::raftstore::peer_message::PeerContent;

impl Peer {
    /// Advances the hibernation state by one tick. A leader that has been idle for long enough asks the other
    /// peers to hibernate. Returns whether Raft should be ticked. The result is `false` while the leader
    /// waits for their responses, because a tick could send heartbeats, which would wake them.
    pub fn maybe_hibernate(&mut self, ctx: &StoreContext) -> bool {
        if ctx.config.hibernate_ticks == 0 {
            return true;
        }
        let is_idle = self.is_leader()
            && self.is_idle()
            && self.are_followers_caught_up()
            && !self.has_log_to_compact(ctx)
            && !self.has_idle_log_to_compact(ctx)
            && !self.size.is_being_measured()
            && self.split_keys().is_empty()
            // Only heartbeat responses tell a leader that its followers have free disk space again.
            && self.check_room(ctx).is_ok();
        // A leader sends no heartbeats while it waits for confirmations. It must stop waiting before a
        // follower that is still awake times out.
        let wait_ticks = (ctx.config.raft_election_timeout_ticks / 3).min(ctx.config.hibernate_ticks);
        let limit = if self.hibernation.is_awaiting_confirmations() {
            wait_ticks
        } else {
            ctx.config.hibernate_ticks
        };
        if self.hibernation.on_tick(is_idle, limit) {
            // A hibernating region runs no split check, so it must not leave one undone.
            if self.start_size_check(ctx) {
                self.hibernation = Hibernation::default();
                return true;
            }
            if self.other_peer_ids().is_empty() {
                self.hibernation.sleep();
            }
            self.send_hibernate_requests(ctx);
        }
        !self.hibernation.is_awaiting_confirmations()
    }

    /// Wakes the region's other peers, which may be hibernating, if this peer is a learner that knows no
    /// leader. A learner cannot start an election to get their attention. Called on each tick, and sends its
    /// wake-up messages once per election timeout.
    pub fn maybe_wake_leader(&self, ctx: &StoreContext) {
        let is_due = self.ticker.now().is_multiple_of(u64::from(ctx.config.raft_election_timeout_ticks));
        let is_lost = self.peer().is_learner() && self.leader_id() == raft::NONE;
        if ctx.config.hibernate_ticks > 0 && is_lost && is_due {
            self.other_peer_ids()
                .into_iter()
                .for_each(|id| self.send_extra_message(ctx, id, ExtraMessageType::MsgRegionWakeUp, 0));
        }
    }

    /// Ends this peer's hibernation if `message` needs it awake. A follower then wakes its leader too, unless
    /// the message is from the leader.
    pub(crate) fn wake_from_hibernation(&mut self, ctx: &StoreContext, message: &PeerMsg) {
        let sender = match message {
            // A tick may have been queued before the peer started to hibernate.
            PeerMsg::Tick | PeerMsg::CasualMsg(CasualMsg::HibernationCheck) => return,
            PeerMsg::RaftMessage(message) => match message.content {
                PeerContent::HibernateResponse { .. } => return,
                _ => message.from.id,
            },
            _ => raft::NONE,
        };
        if !self.hibernation.wake() {
            return;
        }
        log::debug!("{} wakes up from hibernation", self.tag());
        if !self.is_leader() && self.leader_id() != sender {
            self.send_extra_message(ctx, self.leader_id(), ExtraMessageType::MsgRegionWakeUp, 0);
        }
    }

    /// Returns whether the queued reads must wait until heartbeats have renewed the leader's lease, and sends
    /// these heartbeats when the wait begins.
    ///
    /// This matters after hibernation. Raft measures the lease in ticks, and a hibernating leader gets no
    /// ticks. So Raft can consider the lease valid although it has expired in real time.
    ///
    /// [`Peer::ask_read_index`] would then have to send the reads through the Raft log. That costs an fsync,
    /// and fails on a full disk. Waiting for a renewed lease avoids this. If no quorum responds to the
    /// heartbeats, the wait ends when the lease has expired in ticks too.
    pub(crate) fn waits_for_lease(&mut self, ctx: &StoreContext) -> bool {
        let has_expired = |peer: &Peer| {
            ctx.config.hibernate_ticks > 0
                && !peer.pending_reads.is_empty()
                && peer.is_alive()
                && peer.lease.has_expired_by_clock(peer.raft_group.lease_age(), ctx.clock.now())
        };
        if !self.lease.is_renewing && has_expired(self) {
            // A heartbeat renews the lease from the time of the tick before it, so it must follow a new tick.
            for _ in 0..ctx.config.raft_heartbeat_ticks {
                self.lease.on_tick(ctx.clock.now());
                self.raft_group.tick();
            }
        }
        self.lease.is_renewing = has_expired(self);
        self.lease.is_renewing
    }

    /// Runs the periodic check of a hibernating peer, which detects that the peer was removed from its
    /// region.
    ///
    /// - A leader asks the scheduler whether it is still a member. It also repeats its hibernate request to
    ///   the followers, which shows them that it is alive.
    /// - A follower that has not received that request since the previous check asks the scheduler whether it
    ///   is still a member.
    pub fn on_hibernation_check(&mut self, ctx: &StoreContext) {
        if !self.hibernation.is_asleep() || !self.is_alive() {
            return;
        }
        if self.is_leader() || self.hibernation.has_missed_leader() {
            ctx.placement.validate_peer(self.region().clone(), self.peer());
        }
        if self.is_leader() {
            self.send_hibernate_requests(ctx)
        } else {
            self.hibernation.on_liveness_check()
        }
    }

    fn send_hibernate_requests(&self, ctx: &StoreContext) {
        let index = self.raft_group.last_index();
        self.other_peer_ids()
            .into_iter()
            .for_each(|id| self.send_extra_message(ctx, id, ExtraMessageType::MsgHibernateRequest, index));
    }

    /// Handles the hibernate request of the leader `from`, whose log ends at `index`. This peer hibernates
    /// and confirms if its store allows hibernation, it is idle, and its log ends at the same index.
    pub fn on_hibernate_request(&mut self, ctx: &StoreContext, from: u64, index: u64) {
        let is_allowed = ctx.config.hibernate_ticks > 0 && self.leader_id() == from;
        if is_allowed && self.is_idle() && self.raft_group.last_index() == index {
            self.hibernation.sleep();
            self.send_extra_message(ctx, from, ExtraMessageType::MsgHibernateResponse, index);
        }
    }

    /// Handles the confirmation that peer `from` hibernates with its log ending at `index`. The leader
    /// hibernates once all other peers have confirmed.
    pub fn on_hibernate_response(&mut self, from: u64, index: u64) {
        if self.is_leader() && self.is_idle() && self.raft_group.last_index() == index {
            let follower_ids = self.other_peer_ids();
            if self.hibernation.on_follower_hibernated(from, follower_ids) {
                log::debug!("{} hibernates", self.tag());
            }
        }
    }

    /// Returns whether this peer is idle: its whole log is applied, and no request, snapshot or leader
    /// transfer is pending.
    fn is_idle(&self) -> bool {
        let (raft, last) = (&self.raft_group, self.raft_group.last_index());
        let is_applied = raft.commit_index() == last && self.get_store().applied_index() == last;
        let has_no_pending_work = self.apply_proposals.is_empty()
            && self.pending_reads.is_empty()
            && !self.quorum_probes.is_waiting()
            && !self.is_checking_consistency();
        let is_not_transferring = raft.transferee() == raft::NONE;
        self.is_alive()
            && !self.has_incoming_snapshot()
            && is_applied
            && has_no_pending_work
            && is_not_transferring
    }

    fn are_followers_caught_up(&self) -> bool {
        let last = self.raft_group.last_index();
        self.other_peer_ids().into_iter().all(|id| {
            let progress = self.raft_group.progress(id);
            progress.is_some_and(|progress| {
                progress.matched == last && progress.state == ProgressState::Replicate
            })
        })
    }

    fn other_peer_ids(&self) -> Vec<u64> {
        self.region().peers.iter().map(|peer| peer.id).filter(|id| *id != self.peer_id()).collect()
    }

    fn send_extra_message(&self, ctx: &StoreContext, to: u64, kind: ExtraMessageType, index: u64) {
        let Some(to_peer) = self.get_peer_from_cache(to) else { return };
        let extra_msg = Some(ExtraMessage { r#type: kind.into(), index });
        ctx.transport.send(RaftMessage { extra_msg, ..self.envelope_to(ctx, to_peer) });
    }
}
