//! The loop of a peer, and the dispatch of its messages. Start reading the raftstore here.
//!
//! A raft poller runs the loop for a batch of peers at a time, so that they share one fsync. In each *round*:
//!
//! 1. Each peer handles its messages ([`PeerFsm::on_msg`]), and adds the writes of its `Ready` to the round's
//!    batches ([`PeerFsm::collect_ready`]).
//! 2. The poller writes the batches, and syncs ([`Peer::end_round`]).
//! 3. Each peer sends its messages, and passes its committed entries to the apply FSM
//!    ([`PeerFsm::post_ready`]).
//!
//! The loop comes first in this file. The methods of [`PeerFsm`] surround it with leases, probes, hibernation and
//! reports, whose handlers are in [`super::operation`].

use proto::eraftpb::MessageType;
use raft::{LogId, ReadState};

use super::command::{AdminCommand, CommandBody};
use super::context::StoreContext;
use super::error::Result;
use super::fsm::peer::PeerFsm;
use super::msg::{ApplyRes, Callback, CasualMsg, PeerMsg, Proposal, RaftCommand};
use super::peer::Peer;
use super::peer_message::{PeerContent, PeerMessage};
use super::peer_storage::RoundWrites;
use super::work::{Held, Writing};
use crate::config::ReadMode;

impl Peer {
    /// Proposes `data`, a command that has passed its checks, as a log entry.
    ///
    /// Afterwards `callback` is in `self.apply_proposals`, with the index and term of exactly that entry. If
    /// Raft rejects the proposal, `callback` has its error instead ([`Peer::proposal_refused`]), and the other
    /// proposals are unaffected.
    pub(super) fn propose_entry(&mut self, data: Vec<u8>, callback: Callback) {
        if let Err(error) = self.raft_group.propose(data) {
            let rejection = self.proposal_refused(error);
            return self.refuse(callback, &rejection);
        }
        // The new entry is now the last one. Its term will show whether another leader has overwritten it.
        let (index, term) = (self.raft_group.last_index(), self.raft_group.term());
        self.apply_proposals.push(Proposal { index, term, callback });
    }

    /// Does the part of a `Ready` that comes before the fsync. It is called once in each round of this peer, and
    /// needs `ctx` only to send messages early.
    ///
    /// If Raft has work, `writes` afterwards hold everything that this peer must persist for it, and `self.work`
    /// holds what the peer needs to finish it. Nothing has taken effect that a power failure before the fsync
    /// would make false: no entry is applied, and no message that depends on `writes` is sent.
    ///
    /// From part 2C on, a snapshot is saved only while the apply FSM is idle ([`Peer::is_apply_idle`]). An entry
    /// that was applied later would overwrite the snapshot's applied index. While a snapshot waits for that, or
    /// is being installed, the peer begins no other `Ready`.
    ///
    /// # Errors
    /// The state cannot be saved. The caller then stops the store.
    pub(super) fn begin_ready(&mut self, ctx: &StoreContext, writes: &mut RoundWrites) -> Result<()> {
        let Some(ready) = self.take_ready() else { return Ok(()) };
        let invoke = self.mut_store().save_ready_state(&ready, writes)?;
        self.work.begin(Writing { ready, invoke });
        // A leader's appends need not wait for its own fsync.
        self.send_ahead(ctx);
        Ok(())
    }

    /// Makes the `writes` of a round durable, and lets each of its `peers` go on ([`PeerFsm::post_ready`]).
    ///
    /// A peer goes on only when a power failure can no longer undo a write that asked for an fsync. Otherwise it
    /// would send a vote or an acknowledgement that it may forget. A round does not write an empty batch, and syncs
    /// raftdb at most once.
    ///
    /// From part 2C on, `writes.kv` may hold the states of a snapshot, for which `writes.raft` deletes the old log.
    /// After a power failure at any moment, a peer must have its old log or those states.
    ///
    /// # Errors
    /// A write or an fsync has failed. No peer has gone on, and the caller stops the store.
    pub fn end_round(ctx: &StoreContext, writes: RoundWrites, peers: &mut [Box<PeerFsm>]) -> Result<()> {
        // The states of a snapshot must be durable before the old log is deleted.
        if !writes.kv.is_empty() {
            ctx.engines.kv.write(writes.kv)?;
            ctx.engines.kv.sync()?;
            ctx.observer.on_fail_point("raft_between_save");
        }
        if !writes.raft.is_empty() {
            ctx.engines.raft.write(writes.raft)?;
        }
        if writes.sync_raft {
            ctx.engines.raft.sync()?;
        }
        for peer in peers {
            peer.post_ready(ctx);
        }
        Ok(())
    }

    /// Does the part of a `Ready` that comes after the fsync. Returns its `read_states`, which the caller
    /// serves, or `None` if the peer has begun no `Ready` in this round.
    ///
    /// Afterwards the peer's storage and Raft both treat the `Ready` as persisted. Its messages have reached the
    /// transport, and its committed entries the apply FSM, each once. Those entries do not count as applied yet.
    ///
    /// From part 2C on, the messages and committed entries of a `Ready` with a snapshot wait in `self.work`
    /// until its data is installed. The installation would wipe out an entry that was applied earlier.
    pub(super) fn finish_ready(&mut self, ctx: &StoreContext) -> Option<Vec<ReadState>> {
        let Writing { mut ready, invoke } = self.work.finish()?;
        let messages = std::mem::take(&mut ready.messages);
        let committed = std::mem::take(&mut ready.committed_entries);
        let read_states = std::mem::take(&mut ready.read_states);
        let snapshot = self.mut_store().post_ready(invoke);
        if snapshot.is_some() {
            self.work.hold(Held { messages, committed });
        } else {
            self.send_messages(ctx, messages);
            self.apply_committed(ctx, committed);
        }
        self.raft_group.advance(ready);
        Some(read_states)
    }
}

/// The total size in bytes of unapplied entries at which the peer asks the apply FSM to report its applied
/// index immediately. Raft stops returning committed entries while too many earlier ones are not known to be
/// applied.
const UNREPORTED_BYTES_MAX: u64 = 1 << 20;

impl PeerFsm {
    /// Dispatches one message from the peer's mailbox to its handler.
    pub fn on_msg(&mut self, ctx: &StoreContext, message: PeerMsg) {
        let peer = &mut self.peer;
        peer.count_skipped_ticks(ctx);
        peer.wake_from_hibernation(ctx, &message);
        match message {
            PeerMsg::RaftCommand(command) => on_command(peer, ctx, *command),
            PeerMsg::RaftMessage(message) => on_peer_message(peer, ctx, *message),
            PeerMsg::Tick => peer.on_base_tick(ctx),
            PeerMsg::ApplyRes(res) => on_apply_report(peer, ctx, *res),
            PeerMsg::SignificantMsg(message) => peer.on_significant_msg(message),
            PeerMsg::CasualMsg(message) => on_casual_msg(peer, ctx, message),
            PeerMsg::Born(region) => peer.initialize_from_split(ctx, &region),
            PeerMsg::Start => peer.on_start(ctx),
            PeerMsg::Noop => {}
        }
    }

    /// Adds the writes of the peer's `Ready` to `writes`. Called each time the peer has been polled and has
    /// handled its messages.
    pub fn collect_ready(&mut self, ctx: &StoreContext, writes: &mut RoundWrites) {
        let peer = &mut self.peer;
        advance_probes(peer, ctx);
        if peer.collect_destroy_writes(ctx, writes) {
            return;
        }
        advance_reads(peer, ctx);
        // The callbacks must reach the apply FSM before the entries that this round may commit.
        peer.send_proposals(ctx);
        self.had_ready = !peer.has_incoming_snapshot() && peer.raft_group.has_ready();
        peer.handle_raft_ready_append(ctx, writes);
        if peer.can_read_log(ctx) && peer.work.is_postponed() {
            peer.handed.want_report();
        }
    }

    /// Finishes the peer's `Ready` and its round. Called for each peer of a round, once the round's writes are
    /// durable.
    pub fn post_ready(&mut self, ctx: &StoreContext) {
        ctx.observer.on_fail_point("raft_after_save");
        let peer = &mut self.peer;
        if peer.finish_destroy(ctx) {
            return;
        }
        peer.post_raft_ready(ctx);
        if self.had_ready {
            schedule_backlog(peer, ctx);
        }
        finish_round(peer, ctx);
    }
}

/// Dispatches a command. Reads, writes, splits and log compactions are proposed at once. The other admin
/// commands need a check first.
fn on_command(peer: &mut Peer, ctx: &StoreContext, command: RaftCommand) {
    peer.hibernation.on_command();
    if let CommandBody::Write(writes) = command.command.body() {
        peer.size.on_proposed(writes, command.guard_term != 0);
    }
    match *command.command.body() {
        CommandBody::Admin(AdminCommand::TransferLeader { to }) => peer.admit_transfer(ctx, command, to),
        CommandBody::Admin(AdminCommand::ChangePeer(change)) => peer.admit_change_peer(ctx, command, change),
        CommandBody::Admin(AdminCommand::ComputeHash) => peer.start_consistency_check(ctx, command),
        CommandBody::Admin(AdminCommand::VerifyHash { .. }) => peer.reject_verify_hash(command),
        _ => peer.propose_raft_command(ctx, command),
    }
}

/// Dispatches a message from another peer of the region. It goes to Raft, unless it belongs to a probe, or
/// the peer declines the leadership or the snapshot that it offers.
fn on_peer_message(peer: &mut Peer, ctx: &StoreContext, message: PeerMessage) {
    check_for_lost_state(ctx, peer, &message);
    peer.take_checksum_report(ctx, &message);
    let is_withheld = peer.take_probe_response(&message)
        || peer.declines_transfer(ctx, &message)
        || peer.would_waste_snapshot(ctx, &message);
    if !is_withheld {
        peer.on_raft_message(ctx, message);
    }
}

/// Dispatches a notification from a worker, the store FSM or the server.
fn on_casual_msg(peer: &mut Peer, ctx: &StoreContext, message: CasualMsg) {
    match message {
        // Raft requests the snapshot again when the follower responds to the next heartbeat.
        CasualMsg::SnapshotGenerated => {}
        CasualMsg::SnapshotApplied => _ = peer.maybe_finish_snapshot(ctx),
        CasualMsg::HandOver => peer.on_shutdown_transfer(ctx),
        CasualMsg::Campaign => peer.campaign(),
        CasualMsg::HibernationCheck => peer.on_hibernation_check(ctx),
        CasualMsg::SizeFound(found) => peer.on_split_check_result(ctx, found),
        CasualMsg::HashComputed { index, hash } => peer.on_hash_computed(ctx, index, hash),
        CasualMsg::Gone { peer_id, since } => peer.on_gone(ctx, peer_id, since),
    }
}

/// Handles a report from the apply FSM. Then updates the entry cache and the size estimates of the log and
/// the region, if the report included a compaction or a split. A leader's first applied entry is published, so
/// that commands can take unconfirmed snapshots.
fn on_apply_report(peer: &mut Peer, ctx: &StoreContext, report: ApplyRes) {
    let version = |peer: &Peer| peer.region().region_epoch.map(|epoch| epoch.version);
    let (old_truncated, old_version) = (peer.get_store().truncated_index(), version(peer));
    let knew_all = peer.knows_all();
    peer.on_apply_res(ctx, report);
    // A store that reads through the log does so before its writes too.
    if !knew_all && peer.knows_all() && peer.is_leader() && ctx.config.read_mode != ReadMode::Log {
        let applied = LogId { term: peer.term(), index: peer.get_store().applied_index() };
        ctx.lock_meta().set_applied_as_leader(peer.region_id(), applied);
    }
    let truncated = peer.get_store().truncated_index();
    if truncated > old_truncated {
        peer.handed.truncate(old_truncated + 1, truncated);
        peer.mut_store().compact_cache_to(truncated + 1);
    }
    if version(peer) != old_version {
        peer.size.forget();
        // The new regions can elect leaders only after a heartbeat has let the followers apply the split.
        peer.tick_rate.require(ctx.config.raft_heartbeat_ticks);
    }
}

/// Continues the membership change and the leader transfer that wait for proof that peers are alive.
fn advance_probes(peer: &mut Peer, ctx: &StoreContext) {
    peer.advance_quorum_probe(ctx);
    peer.advance_transfer_probe(ctx);
}

/// Asks Raft to confirm the queued reads, with the lease or with a read index.
fn advance_reads(peer: &mut Peer, ctx: &StoreContext) {
    if peer.is_splitting() {
        // The lease does not cover the new regions, which can elect leaders before this peer applies the
        // split.
        peer.lease.revoke(ctx, peer.region_id());
    }
    if !peer.waits_for_lease(ctx) {
        peer.ask_read_index(ctx);
    }
}

/// Lets the work that is left after a `Ready` continue without waiting for the next tick or message.
fn schedule_backlog(peer: &mut Peer, ctx: &StoreContext) {
    let applied_index = peer.get_store().applied_index();
    if peer.handed.unapplied_bytes(applied_index) >= UNREPORTED_BYTES_MAX {
        peer.handed.want_report();
    }
    // These reads were waiting for an earlier read index. A peer with another `Ready` has woken itself.
    if peer.pending_reads.needs_read_index(peer.ticker.now()) && !peer.raft_group.has_ready() {
        peer.wake(ctx);
    }
}

/// Sends the requests and reports that have become due in this round.
fn finish_round(peer: &mut Peer, ctx: &StoreContext) {
    peer.discard_replaced_checksums();
    if !peer.is_snapshot_useless(ctx) {
        peer.send_gen_snap_task(ctx);
    }
    peer.ask_for_report(ctx);
    peer.report_changed_status(ctx);
    ctx.observer.on_raft_membership(peer.region_id(), &|| peer.raft_group.conf_state());
    peer.check();
    peer.destroy_if_removed(ctx);
}

/// Tells the store's observer if `message` is a heartbeat that proves a loss of persistent state:
///
/// - This peer leads the same term, so some voter has forgotten its vote.
/// - The commit index is beyond the end of this peer's log. It never exceeds the last index that the follower has
///   acknowledged, so acknowledged entries are missing.
fn check_for_lost_state(ctx: &StoreContext, peer: &Peer, message: &PeerMessage) {
    let PeerContent::Raft(heartbeat) = &message.content else { return };
    if heartbeat.msg_type() != MessageType::MsgHeartbeat
        || message.to.id != peer.peer_id()
        || !peer.is_alive()
    {
        return;
    }
    if peer.is_leader() && heartbeat.term == peer.term() {
        ctx.observer.on_replicas_compared(message.region_id, false);
    }
    let (acknowledged, last) = (heartbeat.commit, peer.raft_group.last_index());
    if acknowledged > last && heartbeat.term >= peer.raft_group.term() {
        let region_id = message.region_id;
        ctx.observer.on_entries_lost(&format!(
            "this store had acknowledged entry {acknowledged} of region {region_id} to the leader, but its \
             log now ends at index {last}"
        ));
    }
}
