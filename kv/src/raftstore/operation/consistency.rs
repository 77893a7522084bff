//! The consistency check: replicas compare checksums of their data, and those in the minority halt.
//!
//! # Propose
//! When its store's budget allows ([`crate::raftstore::meta::check_budget`]), the leader proposes a *start
//! entry*.
//!
//! # Apply
//! At the start entry, each replica takes a snapshot of its data, and a worker computes the checksum
//! ([`Apply::exec_compute_hash`]).
//!
//! # After apply
//! Each replica reports its checksum to the leader ([`Peer::on_hash_computed`]). If a majority of the voters
//! agrees and another replica differs, the leader proposes a *result entry* with the majority's checksum. A
//! replica that applies it and has a different checksum halts, even if it is the leader
//! ([`Peer::on_verify_hash`]). Without a majority, no replica halts and the leader reports the mismatch.
//!
//! # Entries in old logs
//! A log from release 0.1.0 may hold a `ComputeHash` entry, and a `VerifyHash` entry with its leader's own
//! checksum, which may be the wrong one. Neither has an effect. Both of today's entries are `VerifyHash` entries
//! with another encoding.

use bytes::Bytes;
use prost::Message as _;
use proto::raft_cmdpb::{AdminCmdType, AdminResponse, VerifyHashResponse};
use proto::raft_serverpb::{ChecksumReport, ExtraMessage, ExtraMessageType, RaftMessage};

use crate::raftstore::apply::{Apply, ApplyContext};
use crate::raftstore::cmd_resp;
use crate::raftstore::command::AdminCommand;
use crate::raftstore::context::StoreContext;
use crate::raftstore::error::{Error, Result};
use crate::raftstore::meta::region::find_peer_by_id;
use crate::raftstore::msg::{CasualMsg, ExecResult, PeerMsg, RaftCommand};
use crate::raftstore::peer::Peer;
use crate::raftstore::peer::checksums::{CheckRound, Compared, Tally};
use crate::raftstore::peer_message::{PeerContent, PeerMessage};
use crate::raftstore::task::SnapshotTask;
use crate::raftstore::ticker::PeerTick;

/// The `index` that marks a `VerifyHash` command as the start of a consistency check. No real log reaches
/// this index.
pub(super) const START_MARKER: u64 = u64::MAX;

impl Peer {
    /// Handles the periodic consistency check tick. If this peer is the leader, adds its region to the
    /// store's queue of checks.
    pub fn on_consistency_check_tick(&mut self, ctx: &StoreContext) {
        self.ticker.schedule(PeerTick::ConsistencyCheck, &ctx.config);
        if self.is_leader() {
            let now = ctx.clock.now();
            ctx.lock_meta().checks.request(self.region_id(), now);
        }
    }

    /// Handles a `ComputeHash` command from the store or an administrator. Proposes the entry that starts a
    /// consistency check, and responds without waiting for the check's result.
    pub(crate) fn start_consistency_check(&mut self, ctx: &StoreContext, command: RaftCommand) {
        if !self.is_alive() || !self.is_leader() {
            // The usual checks reject the command, and redirect the client.
            return self.propose_raft_command(ctx, command);
        }
        let start = AdminCommand::VerifyHash { index: START_MARKER, hash: Bytes::new() };
        if self.is_checking_consistency() || !self.try_propose_own(ctx, start) {
            let reason =
                format!("region {} cannot start another consistency check yet: retry", self.region_id());
            return self.refuse(command.callback, &Error::ServerIsBusy(reason));
        }
        let index = self.raft_group.last_index();
        self.check_round = Some(Box::new(CheckRound::new(self.term(), index, self.report_deadline(ctx))));
        let started = cmd_resp::empty_admin(AdminCmdType::ComputeHash);
        command.callback.respond(cmd_resp::new_admin_response(started, self.term()));
    }

    /// Rejects a `VerifyHash` command that was sent to this peer. Only the leader itself may propose one,
    /// because a wrong checksum in it would halt healthy replicas.
    pub(crate) fn reject_verify_hash(&self, command: RaftCommand) {
        let reason = "only a region's leader may propose VerifyHash, because it is an internal step of a \
            consistency check. To start such a check, send ComputeHash";
        self.refuse(command.callback, &Error::Invalid(reason.to_owned()));
    }

    /// Returns whether this peer is a leader that waits for the replicas' checksums in a consistency check.
    pub(super) fn is_checking_consistency(&self) -> bool {
        self.check_round.as_ref().is_some_and(|round| round.term == self.term() && round.deadline.is_some())
    }

    /// Handles this replica's computed checksum at `index`, and reports it to the leader. An empty `hash`
    /// means that the replica skipped the check.
    pub fn on_hash_computed(&mut self, ctx: &StoreContext, index: u64, hash: Bytes) {
        if !hash.is_empty() {
            let compared = self.checksums.set_own(index, hash.clone());
            self.halt_if_different(ctx, compared);
        }
        if !self.is_alive() {
            return;
        }
        let now = ctx.clock.now();
        let wait_ms = ctx.lock_meta().checks.wait_ms(self.region_id(), now);
        let report = ChecksumReport { index, hash, wait_ms };
        if self.is_leader() {
            self.on_checksum_report(ctx, self.peer_id(), report);
        } else if let Some(leader) = self.get_peer_from_cache(self.leader_id()) {
            ctx.transport.send(RaftMessage {
                extra_msg: Some(ExtraMessage { r#type: ExtraMessageType::MsgRegionWakeUp.into(), index: 0 }),
                start_key: report.encode_to_vec().into(),
                ..self.envelope_to(ctx, leader)
            });
        }
    }

    /// Records the checksum that another replica reports in `message`. Does nothing if the message has no
    /// such report, or if its sender is not a member of the region.
    pub(crate) fn take_checksum_report(&mut self, ctx: &StoreContext, message: &PeerMessage) {
        if matches!(message.content, PeerContent::WakeUp)
            && find_peer_by_id(self.region(), message.from.id).is_some()
            && let Ok(report) = ChecksumReport::decode(message.start_key.clone())
        {
            self.on_checksum_report(ctx, message.from.id, report);
        }
    }

    fn on_checksum_report(&mut self, ctx: &StoreContext, peer_id: u64, report: ChecksumReport) {
        let (is_local_peer, deadline) = (peer_id == self.peer_id(), self.report_deadline(ctx));
        let Some(round) = self.check_round.as_mut().filter(|round| round.index == report.index) else {
            return;
        };
        round.record(peer_id, report.hash);
        // The other replicas need about as long as the leader did. A late report reopens the round.
        if is_local_peer || round.deadline.is_none() {
            round.deadline = Some(deadline);
        }
        let not_before = ctx.clock.now().plus_millis(report.wait_ms);
        ctx.lock_meta().checks.postpone(self.region_id(), not_before);
        self.advance_consistency_check(ctx);
    }

    fn report_deadline(&self, ctx: &StoreContext) -> u64 {
        self.ticker.now() + u64::from(ctx.config.peer_down_ticks)
    }

    /// Evaluates the checksums that the replicas have reported to the leader in the current consistency
    /// check.
    ///
    /// If a majority agrees and some replica differs, the leader proposes a log entry with the majority's
    /// checksum. A replica that applies this entry and has another checksum halts. The check ends when all
    /// replicas have reported, or at its deadline.
    ///
    /// Called for each reported checksum, and on each tick of the peer's clock.
    pub(super) fn advance_consistency_check(&mut self, ctx: &StoreContext) {
        let (is_leader, term) = (self.is_alive() && self.is_leader(), self.term());
        let Some(mut round) = self.check_round.take().filter(|round| is_leader && round.term == term) else {
            return;
        };
        if let Some(deadline) = round.deadline {
            let tally = round.tally(self.region());
            let mut is_complete = tally.has_all_reports;
            if let Some(hash) =
                tally.majority.clone().filter(|_| tally.has_mismatch && !round.has_result_entry)
            {
                round.has_result_entry =
                    self.try_propose_own(ctx, AdminCommand::VerifyHash { index: round.index, hash });
                is_complete &= round.has_result_entry;
            }
            if is_complete || self.ticker.now() >= deadline {
                round.deadline = None;
                self.report_check_result(ctx, &round, &tally);
            }
        }
        self.check_round = Some(round);
    }

    fn report_check_result(&self, ctx: &StoreContext, round: &CheckRound, tally: &Tally) {
        let (tag, index, checksums) = (self.tag(), round.index, round.describe(self.region()));
        if tally.majority.is_some() && round.has_all_checksums(self.region()) {
            ctx.observer.on_replicas_compared(self.region_id(), true);
        }
        match (&tally.majority, tally.has_mismatch) {
            (Some(_), false) => log::debug!("{tag} consistency check at entry {index} passed: {checksums}"),
            (Some(_), true) => log::error!(
                "{tag} consistency check at entry {index} failed, and the replicas in the minority will \
                 halt: {checksums}"
            ),
            (None, true) => {
                ctx.stats.on_unresolved_mismatch();
                ctx.observer.on_replicas_compared(self.region_id(), false);
                log::error!(
                    "{tag} consistency check at entry {index} failed, and no majority of the voters agrees: \
                     {checksums}. No replica halts, so reads may return wrong data. Start the missing \
                     stores, or compare the replicas and remove the wrong one; see \
                     docs/src/consistency-check.md"
                );
            }
            (None, false) => log::warn!(
                "{tag} consistency check at entry {index} is inconclusive, because too few voters reported a \
                 checksum: {checksums}. The other voters' stores are down, or have reached their rate limit \
                 for these checks"
            ),
        }
    }

    /// Proposes an admin command that the store itself has issued, and returns whether it was appended to the
    /// log.
    fn try_propose_own(&mut self, ctx: &StoreContext, admin: AdminCommand) -> bool {
        let last_index = self.raft_group.last_index();
        self.propose_own(ctx, admin);
        self.raft_group.last_index() > last_index
    }

    /// Compares this replica's checksum of its data at log index `index` with `hash`, on which a majority of
    /// the voters agrees. The replica halts if they differ.
    pub fn on_verify_hash(&mut self, ctx: &StoreContext, index: u64, hash: Bytes) {
        let compared = self.checksums.set_expected(index, hash);
        self.halt_if_different(ctx, compared);
    }

    /// Invalidates this replica's checksums if a snapshot is replacing its data.
    pub(crate) fn discard_replaced_checksums(&mut self) {
        if self.has_incoming_snapshot() {
            self.checksums.discard_before(self.raft_group.first_index());
        }
    }

    fn halt_if_different(&mut self, ctx: &StoreContext, compared: Compared) {
        // A replica whose data is about to be replaced or deleted need not halt.
        if let Compared::Different { index } = compared
            && self.is_alive()
            && !self.has_incoming_snapshot()
        {
            self.halt(ctx, index);
        }
    }
}

impl Apply {
    /// Schedules the computation of a checksum of the region's data as of the current entry, unless the store
    /// has exceeded its rate limit for consistency checks.
    ///
    /// # Errors
    /// Never fails. It returns a `Result` to match the other admin command handlers.
    pub fn exec_compute_hash(&mut self, ctx: &mut ApplyContext) -> Result<AdminResponse> {
        self.flush(ctx);
        let (store, region, index) = (&ctx.store, self.region().clone(), self.applied_index() + 1);
        let now = store.clock.now();
        let is_admitted = store.lock_meta().checks.admit(now);
        let is_sent = if is_admitted {
            let snapshot = store.engines.kv.snapshot();
            store.schedulers.snapshot.schedule(SnapshotTask::ComputeHash { region, index, snapshot }).is_ok()
        } else {
            let skipped = CasualMsg::HashComputed { index, hash: Bytes::new() };
            store.mailboxes.force_send_peer(region.id, PeerMsg::CasualMsg(skipped)).is_ok()
        };
        if !is_sent {
            log::debug!(
                "replica {} skips computing its checksum for a consistency check, because the store is \
                 stopping",
                self.tag()
            );
        }
        Ok(cmd_resp::empty_admin(AdminCmdType::ComputeHash))
    }

    /// Forwards the majority's checksum `hash` at `index` from a committed `VerifyHash` entry to the peer
    /// FSM, which compares it with its own.
    ///
    /// # Errors
    /// Never fails. It returns a `Result` to match the other admin command handlers.
    pub fn exec_verify_hash(&mut self, index: u64, hash: Bytes) -> Result<AdminResponse> {
        self.push_exec_result(ExecResult::VerifyHash { index, hash });
        let verify_hash = Some(VerifyHashResponse {});
        Ok(AdminResponse { verify_hash, ..cmd_resp::empty_admin(AdminCmdType::VerifyHash) })
    }
}
