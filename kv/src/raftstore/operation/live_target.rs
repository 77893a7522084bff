//! Starts a leader transfer only if its target is able to take over now.
//!
//! # Checking the target
//! A region accepts no writes from the start of a transfer until the target is elected, or until Raft gives
//! up after an election timeout. A transfer to a store that has just died would therefore block a healthy
//! region. So the leader first *probes* the target, as [`super::live_quorum`] does for membership changes,
//! and keeps accepting writes in the meantime.
//!
//! | the target must | because otherwise |
//! |---|---|
//! | respond at most a third of an election timeout after a majority has | it is dead, frozen or slow |
//! | hold all entries that were committed when the probe began | writes would wait while it catches up |
//! | report enough free disk space | it would reject writes, and transfer the leadership again |
//!
//! The time limit starts when a majority has responded, not when the probe is sent. Otherwise a slow leader
//! would see every response as late, and could never transfer its leadership.
//! A follower ignores the probe if its store is stopping, or if it lags in applying its log
//! (`Peer::declines_transfer`). Each probe is one *attempt*. The leader repeats its attempts for
//! `change_peer_probe_ticks`, and then rejects the transfer.
//!
//! A leader whose own store is stopping takes the first voter that qualifies. If none does in one short
//! attempt, it has nothing to lose, and tries them one by one ([`super::hand_over`]).

use proto::disk_usage::DiskUsage;
use proto::eraftpb::MessageType;
use proto::metapb;

use crate::raftstore::context::StoreContext;
use crate::raftstore::error::Error;
use crate::raftstore::msg::RaftCommand;
use crate::raftstore::peer::Peer;
use crate::raftstore::peer::quorum_probe::{Attempt, TransferProbe, is_transfer_context, transfer_context};
use crate::raftstore::peer_message::{PeerContent, PeerMessage};

impl Peer {
    /// Handles a request from a client or the scheduler to transfer the leadership to `to`.
    pub(crate) fn admit_transfer(&mut self, ctx: &StoreContext, command: RaftCommand, to: metapb::Peer) {
        let target = self.other_voters().into_iter().find(|voter| voter.id == to.id);
        let Some(target) = target.filter(|_| self.probes_targets(ctx)) else {
            // The usual checks reject an invalid command.
            return self.propose_raft_command(ctx, command);
        };
        if self.quorum_probes.transfer.is_some() {
            let reason = format!(
                "region {} is checking another leader transfer, and handles only one at a time: retry",
                self.region_id()
            );
            return self.refuse(command.callback, &Error::ServerIsBusy(reason));
        }
        let deadline = self.ticker.now() + u64::from(ctx.config.change_peer_probe_ticks);
        let (term, attempt) = (self.term(), self.new_attempt(ctx.config.raft_election_timeout_ticks.into()));
        let probe = TransferProbe { command: Some(command), targets: vec![target], term, deadline, attempt };
        self.quorum_probes.transfer = Some(Box::new(probe));
    }

    /// Handles the request to give up the leadership because this store is stopping.
    pub(crate) fn on_shutdown_transfer(&mut self, ctx: &StoreContext) {
        if !self.probes_targets(ctx) {
            return self.transfer_leader_for_shutdown();
        }
        let is_probing = self.quorum_probes.transfer.as_ref().is_some_and(|probe| probe.command.is_none());
        if is_probing || self.raft_group.transferee() != raft::NONE {
            return;
        }
        if let Some(command) = self.quorum_probes.transfer.take().and_then(|probe| probe.command) {
            self.refuse(command.callback, &Error::NotLeader { region_id: self.region_id(), leader: None });
        }
        let (term, deadline, attempt) = (self.term(), self.ticker.now(), self.new_attempt(grace_ticks(ctx)));
        let probe = TransferProbe { command: None, targets: self.other_voters(), term, deadline, attempt };
        self.quorum_probes.transfer = Some(Box::new(probe));
    }

    fn other_voters(&self) -> Vec<metapb::Peer> {
        let is_other_voter = |peer: &&metapb::Peer| !peer.is_learner() && peer.id != self.peer_id();
        self.region().peers.iter().filter(is_other_voter).copied().collect()
    }

    fn probes_targets(&self, ctx: &StoreContext) -> bool {
        ctx.config.change_peer_probe_ticks > 0 && self.is_alive() && self.is_leader()
    }

    /// Starts a new attempt to verify that the target of a leader transfer can take over. The target has at
    /// most `ticks` ticks of this peer's clock to respond to a heartbeat and to reach the current commit
    /// index.
    fn new_attempt(&mut self, ticks: u64) -> Attempt {
        self.quorum_probes.started += 1;
        Attempt {
            commit: self.raft_group.commit_index(),
            context: transfer_context(self.term(), self.quorum_probes.started),
            ends_at: self.ticker.now() + ticks,
            ..Attempt::default()
        }
    }

    /// Decides on the leader transfer that the leader is holding back. The leader has sent heartbeats to test
    /// whether the target can take over. If the store is stopping, there may be several possible targets.
    ///
    /// - If a target is alive and up to date, starts the transfer.
    /// - If no target has qualified by the deadline, gives up the transfer.
    /// - Otherwise repeats the heartbeats, once per tick.
    ///
    /// Called each time the peer has handled a batch of messages.
    pub(crate) fn advance_transfer_probe(&mut self, ctx: &StoreContext) {
        let Some(mut probe) = self.quorum_probes.transfer.take() else { return };
        if !self.is_alive() || !self.is_leader() || self.term() != probe.term {
            if let Some(command) = probe.command {
                self.refuse(command.callback, &self.not_leader());
            }
            return;
        }
        let is_eligible = |target: &&metapb::Peer| self.check_target(&probe.attempt, target).is_ok();
        if let Some(target) = probe.targets.iter().find(is_eligible) {
            return match probe.command {
                Some(command) => self.propose_raft_command(ctx, command),
                None => self.transfer_for_shutdown_to(target.id),
            };
        }
        let (now, voters) = (self.ticker.now(), self.other_voters());
        if probe.attempt.responses.len() >= voters.len().div_ceil(2) {
            probe.attempt.ends_at = probe.attempt.ends_at.min(now + grace_ticks(ctx));
        }
        if now >= probe.attempt.ends_at {
            if now >= probe.deadline {
                return self.give_up_transfer(*probe);
            }
            probe.attempt = self.new_attempt(ctx.config.raft_election_timeout_ticks.into());
        }
        let attempt = &mut probe.attempt;
        if attempt.sent_at.replace(now) != Some(now) {
            for voter in voters.iter().filter(|voter| !attempt.responses.contains_key(&voter.id)) {
                self.send_probe(ctx, &attempt.context, *voter);
            }
        }
        self.quorum_probes.transfer = Some(probe);
    }

    fn give_up_transfer(&mut self, probe: TransferProbe) {
        let Some(command) = probe.command else { return self.transfer_leader_for_shutdown() };
        let error = probe.targets.iter().find_map(|target| self.check_target(&probe.attempt, target).err());
        self.refuse(command.callback, &error.unwrap_or(Error::StaleCommand));
    }

    /// Checks that `target` can take over the leadership. `attempt` records the heartbeats that the leader
    /// has sent to find that out. The target must have responded to them, must have free disk space, and must
    /// have all entries that were committed when `attempt` began.
    ///
    /// # Errors
    /// `Invalid` if the target's disk is almost full, and `ServerIsBusy` if waiting may help.
    fn check_target(&self, attempt: &Attempt, target: &metapb::Peer) -> Result<(), Error> {
        let matched = self.raft_group.progress(target.id).map_or(0, |progress| progress.matched);
        let (store_id, region_id) = (target.store_id, self.region_id());
        let describe =
            |reason: &str| format!("store {store_id} cannot lead region {region_id} now: {reason}");
        match attempt.responses.get(&target.id) {
            None => {
                Err(Error::ServerIsBusy(describe("it is down, stopping, slow, or still applying the log")))
            }
            Some(DiskUsage::Normal) if matched >= attempt.commit => Ok(()),
            Some(DiskUsage::Normal) => Err(Error::ServerIsBusy(describe("its peer is still catching up"))),
            Some(_) => Err(Error::Invalid(describe("its disk is almost full. Choose another store"))),
        }
    }

    /// Returns whether this peer must ignore `message`, in order to decline a leader transfer.
    ///
    /// Before a transfer, the leader sends the target a special heartbeat, and proceeds only if the target
    /// responds. The result is `true` for such a heartbeat in these cases:
    /// - This peer's store is stopping, or declines leaders.
    /// - This peer has not applied its own promotion from learner to voter.
    /// - This peer lags in applying committed entries.
    pub(crate) fn declines_transfer(&self, ctx: &StoreContext, message: &PeerMessage) -> bool {
        let PeerContent::Raft(heartbeat) = &message.content else { return false };
        let is_lagging = || self.get_store().applied_index() < self.quorum_probes.commits[0];
        heartbeat.msg_type() == MessageType::MsgHeartbeat
            && is_transfer_context(&heartbeat.context)
            && (ctx.stats.is_stopping()
                || ctx.stats.declines_leaders()
                || self.peer().is_learner()
                || is_lagging())
    }

    /// Records the commit index at regular intervals, so that [`Peer::declines_transfer`] can tell whether
    /// this peer lags in applying its log. Called on each tick.
    pub(crate) fn sample_commit_index(&mut self, ctx: &StoreContext) {
        if self.ticker.now().is_multiple_of(grace_ticks(ctx)) {
            self.quorum_probes.commits = [self.quorum_probes.commits[1], self.raft_group.commit_index()];
        }
    }
}

/// Returns how many ticks the target of a leader transfer may lag, and still be accepted. The allowance
/// applies to two delays:
/// - The time between the majority's responses to a heartbeat and the target's response.
/// - The time that the target takes to apply committed entries.
///
/// The allowance is a third of the election timeout, but at least 2 ticks. A wait of 1 tick could end
/// immediately, if it began just before a tick.
fn grace_ticks(ctx: &StoreContext) -> u64 {
    u64::from(ctx.config.raft_election_timeout_ticks / 3).max(2)
}
