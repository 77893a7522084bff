//! Dispatches the messages and commands of a peer. Start reading the raftstore here.
//!
//! Each time a peer has messages, a raft poller calls three functions. A put passes through all of them:
//!
//! | function | what it does for a put |
//! |---|---|
//! | [`PeerFsm::on_msg`], for each message | proposes it to Raft |
//! | [`PeerFsm::collect_ready`] | adds its log entry to the poller's write batch, and sends it to the followers |
//! | [`PeerFsm::post_ready`], once the batch is durable | passes it to the apply FSM, in the round in which it is committed |
//!
//! The handlers that these functions call are in [`super::operation`].

use proto::eraftpb::MessageType;
use raft::LogId;

use super::command::{AdminCommand, CommandBody};
use super::context::StoreContext;
use super::fsm::peer::PeerFsm;
use super::msg::{ApplyRes, CasualMsg, PeerMsg, RaftCommand};
use super::peer::Peer;
use super::peer_message::{PeerContent, PeerMessage};
use super::peer_storage::RoundWrites;
use crate::config::ReadMode;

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

    /// Adds the writes of the peer's `Ready` to `writes`, and sends the Raft messages that do not depend on
    /// those writes. Called each time the peer has been polled and has handled its messages.
    pub fn collect_ready(&mut self, ctx: &StoreContext, writes: &mut RoundWrites) {
        let peer = &mut self.peer;
        advance_probes(peer, ctx);
        if peer.collect_destroy_writes(ctx, writes) {
            return;
        }
        advance_reads(peer, ctx);
        // The callbacks must reach the apply FSM before the entries that this round may commit.
        peer.send_proposals(ctx);
        peer.handle_raft_ready_append(ctx, writes);
        if peer.can_read_log(ctx) {
            peer.send_ahead(ctx);
        }
    }

    /// Sends the remaining messages of the peer's `Ready`, and passes its committed entries to the apply FSM.
    /// Called once the writes of that `Ready` are durable.
    pub fn post_ready(&mut self, ctx: &StoreContext) {
        let peer = &mut self.peer;
        if peer.finish_destroy(ctx) {
            return;
        }
        let has_written = peer.work.writing_mut().is_some();
        peer.post_raft_ready(ctx);
        if has_written {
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
