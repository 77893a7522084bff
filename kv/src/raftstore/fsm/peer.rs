//! The peer FSM, which dispatches each of its messages to a handler. The Go version of TinyKV calls this
//! `peer_msg_handler`.

use proto::eraftpb::MessageType;

use crate::batch::Fsm;
use crate::raftstore::RegionId;
use crate::raftstore::command::{AdminCommand, CommandBody};
use crate::raftstore::context::StoreContext;
use crate::raftstore::error::Error;
use crate::raftstore::msg::{ApplyRes, CasualMsg, PeerMsg, RaftCommand};
use crate::raftstore::peer::Peer;
use crate::raftstore::peer_message::{PeerContent, PeerMessage};
use crate::raftstore::peer_storage::RoundWrites;

/// The total size in bytes of unapplied entries at which the peer asks the apply FSM to report its applied
/// index immediately. Raft stops returning committed entries while too many earlier ones are not known to be
/// applied.
const UNREPORTED_BYTES_MAX: u64 = 1 << 20;

/// The FSM that drives Raft for one region's replica. It wraps a [`Peer`] for the batch system.
pub struct PeerFsm {
    /// The state of the peer, whose methods handle the messages.
    pub(super) peer: Peer,
}

impl Fsm for PeerFsm {
    type Message = PeerMsg;

    fn bytes_of(message: &PeerMsg) -> u64 {
        message.bytes()
    }

    fn can_wait(&self, message: &PeerMsg) -> bool {
        match message {
            PeerMsg::RaftCommand(command) => self.peer.gathers_reads(command),
            PeerMsg::RaftMessage(message) => {
                let awaits_heartbeats = self.peer.quorum_probes.is_waiting() || self.peer.lease.is_renewing;
                !awaits_heartbeats && self.peer.expects_nothing_of(message)
            }
            _ => false,
        }
    }

    fn is_asleep(&self) -> bool {
        self.peer.hibernation.is_asleep()
    }

    fn is_stopped(&self) -> bool {
        self.peer.is_destroyed()
    }
}

impl PeerFsm {
    /// Creates the FSM for `peer`.
    pub fn new(peer: Peer) -> PeerFsm {
        PeerFsm { peer }
    }

    /// Returns the id of the peer's region.
    pub fn region_id(&self) -> RegionId {
        self.peer.region_id()
    }

    /// Dispatches one message from the peer's mailbox, such as a Raft message, a client command or a tick, to
    /// its handler. If the peer is hibernating and the message needs it awake, wakes it first.
    pub fn on_msg(&mut self, ctx: &StoreContext, message: PeerMsg) {
        let peer = &mut self.peer;
        if disturbs(&message) && peer.hibernation.wake() {
            log::debug!("{} wakes up from hibernation", peer.tag());
            let sender =
                if let PeerMsg::RaftMessage(message) = &message { message.from.id } else { raft::NONE };
            peer.wake_leader(ctx, sender);
        }
        match message {
            PeerMsg::RaftMessage(message) => {
                check_log_is_complete(ctx, peer, &message);
                peer.take_checksum_report(ctx, &message);
                let is_withheld = peer.take_probe_response(&message)
                    || peer.declines_transfer(ctx, &message)
                    || peer.would_waste_snapshot(ctx, &message);
                if !is_withheld {
                    peer.on_raft_message(ctx, *message);
                }
            }
            PeerMsg::RaftCommand(command) => on_command(peer, ctx, *command),
            PeerMsg::Tick => peer.on_base_tick(ctx),
            PeerMsg::ApplyRes(res) => on_apply_report(peer, ctx, *res),
            PeerMsg::SignificantMsg(message) => peer.on_significant_msg(message),
            PeerMsg::CasualMsg(CasualMsg::SnapshotApplied) => {
                peer.maybe_finish_snapshot(ctx);
            }
            PeerMsg::CasualMsg(CasualMsg::HandOver) => peer.admit_hand_over(ctx),
            PeerMsg::CasualMsg(CasualMsg::Campaign) => peer.campaign(),
            PeerMsg::CasualMsg(CasualMsg::AskInSleep) => peer.ask_in_sleep(ctx),
            PeerMsg::CasualMsg(CasualMsg::SizeFound(found)) => peer.on_size_found(ctx, found),
            PeerMsg::CasualMsg(CasualMsg::HashComputed { index, hash }) => {
                peer.on_hash_computed(ctx, index, hash);
            }
            PeerMsg::CasualMsg(CasualMsg::Gone { peer_id, since }) => peer.on_gone(ctx, peer_id, since),
            PeerMsg::Born(region) => peer.on_born(ctx, &region),
            // Raft requests the snapshot again when the follower responds to the next heartbeat.
            PeerMsg::CasualMsg(CasualMsg::SnapshotGenerated) | PeerMsg::Noop => {}
            PeerMsg::Start => peer.on_start(ctx),
        }
    }

    /// Adds the writes of the peer's `Ready` to `writes`, and sends the Raft messages that do not depend on
    /// those writes. Called each time the peer has been polled and has handled its messages.
    pub fn collect_ready(&mut self, ctx: &StoreContext, writes: &mut RoundWrites) {
        let peer = &mut self.peer;
        peer.advance_quorum_probe(ctx);
        peer.advance_transfer_probe(ctx);
        if peer.collect_end(ctx, writes) {
            return;
        }
        if peer.is_splitting() {
            // The lease does not cover the new regions, which can elect leaders before this peer applies the
            // split.
            peer.lease.revoke(ctx, peer.region_id());
        }
        if !peer.waits_for_lease(ctx) {
            peer.ask_read_index(ctx);
        }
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
        if peer.finish_end(ctx) {
            return;
        }
        let has_written = peer.work.writing_mut().is_some();
        peer.post_raft_ready(ctx);
        if has_written {
            schedule_backlog(peer, ctx);
        }
        peer.discard_replaced_checksums();
        if !peer.is_snapshot_useless(ctx) {
            peer.send_gen_snap_task(ctx);
        }
        peer.ask_for_report(ctx);
        peer.tell_status(ctx);
        ctx.observer.on_raft_membership(peer.region_id(), &|| peer.raft_group.conf_state());
        peer.check();
        peer.maybe_leave(ctx);
    }

    /// Discards a message for a peer whose store has stopped after a fatal error. If the message is a
    /// client's command, the client is told that the outcome is unknown. A stopped store cannot trust its own
    /// state, so it gives no definite response.
    pub fn refuse(message: PeerMsg) {
        if let PeerMsg::RaftCommand(command) = message {
            command.callback.outcome_unknown();
        }
    }
}

/// Lets the work that is left after a `Ready` continue without waiting for the next tick or message.
fn schedule_backlog(peer: &mut Peer, ctx: &StoreContext) {
    let applied_index = peer.get_store().applied_index();
    if peer.handed.unapplied_bytes(applied_index) >= UNREPORTED_BYTES_MAX {
        peer.handed.want_report();
    }
    // These reads were waiting for an earlier read index. A peer with another `Ready` has woken itself.
    if peer.pending_reads.are_to_be_asked(peer.ticker.now()) && !peer.raft_group.has_ready() {
        peer.wake(ctx);
    }
}

/// Handles a report from the apply FSM. Then updates the entry cache and the size estimates of the log and
/// the region, if the report included a compaction or a split.
fn on_apply_report(peer: &mut Peer, ctx: &StoreContext, report: ApplyRes) {
    let version = |peer: &Peer| peer.region().region_epoch.map(|epoch| epoch.version);
    let (old_truncated, old_version) = (peer.get_store().truncated_index(), version(peer));
    peer.on_apply_res(ctx, report);
    let truncated = peer.get_store().truncated_index();
    if truncated > old_truncated {
        peer.handed.truncate(old_truncated + 1, truncated);
        peer.mut_store().compact_cache_to(truncated + 1);
    }
    if version(peer) != old_version {
        peer.size.forget();
    }
}

/// Detects that this peer has lost log entries, and reports that to the store's observer. The commit index in
/// a leader's heartbeat never exceeds the last index that the follower has acknowledged. So if `message` is a
/// heartbeat whose commit index is beyond the end of the peer's log, acknowledged entries are missing.
fn check_log_is_complete(ctx: &StoreContext, peer: &Peer, message: &PeerMessage) {
    let PeerContent::Raft(heartbeat) = &message.content else { return };
    if heartbeat.msg_type() != MessageType::MsgHeartbeat
        || message.to.id != peer.peer_id()
        || !peer.is_alive()
    {
        return;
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

/// Dispatches a command to its handler. Membership changes and consistency check commands have their own
/// handlers, and all other commands are proposed directly.
fn on_command(peer: &mut Peer, ctx: &StoreContext, command: RaftCommand) {
    peer.hibernation.on_command();
    if let CommandBody::Write(writes) = command.command.body() {
        peer.size.on_proposed(writes);
    }
    match *command.command.body() {
        CommandBody::Admin(AdminCommand::TransferLeader { to }) => peer.admit_transfer(ctx, command, to),
        CommandBody::Admin(AdminCommand::ChangePeer(change)) => peer.admit_change_peer(ctx, command, change),
        CommandBody::Admin(AdminCommand::ComputeHash) => peer.start_consistency_check(ctx, command),
        CommandBody::Admin(AdminCommand::VerifyHash { .. }) => peer.reject_verify_hash(command),
        _ => peer.propose_raft_command(ctx, command),
    }
}

/// Returns whether `message` ends a peer's hibernation. Ticks do not, because one may have been queued before
/// the peer started to hibernate.
fn disturbs(message: &PeerMsg) -> bool {
    match message {
        PeerMsg::RaftMessage(message) => !matches!(message.content, PeerContent::HibernateResponse { .. }),
        _ => !matches!(message, PeerMsg::Tick | PeerMsg::CasualMsg(CasualMsg::AskInSleep)),
    }
}

/// Returns the error for a command that could not be delivered: `ServerIsBusy` if the peer's mailbox is full,
/// and otherwise `RegionNotFound`.
pub fn undeliverable(region_id: u64, is_full: bool) -> Error {
    if is_full {
        return Error::ServerIsBusy(format!("the mailbox of region {region_id} is full"));
    }
    Error::RegionNotFound(region_id)
}
