//! One `Ready`: what Raft wants written, sent and applied, in the order that no crash can turn into a lie.
//!
//! # Before the write
//! [`Peer::handle_raft_ready_append`] puts the writes into the batches of the round, together with those of all other peers of
//! the round. The poll handler ([`crate::raftstore::fsm::handler`]) writes them at once. A leader's messages may leave while
//! that goes on ([`Peer::send_ahead`]).
//!
//! # After the write
//! [`Peer::post_raft_ready`] sends the messages, hands the committed entries to the apply side, and reports back to Raft.
//!
//! # With a snapshot in it
//! The `Ready` waits until the apply side is idle, since nothing may be applied to data that is being replaced. Once its
//! writes are down, its messages and entries wait until the data of the snapshot is in place ([`super::snapshot`]); until
//! then no other `Ready` is taken.

use proto::eraftpb::{Entry, Message};
use proto::raft_serverpb::RaftMessage;
use raft::{Ready, SnapshotStatus, SoftState};

use crate::raftstore::context::{StoreContext, StoreEvent};
use crate::raftstore::meta::region::is_initial_msg;
use crate::raftstore::msg::{ApplyMsg, PeerMsg, SignificantMsg};
use crate::raftstore::peer::Peer;
use crate::raftstore::peer_storage::RoundWrites;
use crate::raftstore::ticker::PeerTick;
use crate::raftstore::work::{Held, Writing};

/// Raft hands out only so many bytes of entries that it has not heard to be applied: from here on it is to hear at once.
const UNREPORTED_BYTES_MAX: u64 = 1 << 20;

impl Peer {
    /// Takes the next `Ready`, if there is one to be worked on now (`take_ready`), and puts what it wants written into
    /// `writes`. [`Work`](crate::raftstore::work::Work) keeps it for [`Peer::post_raft_ready`], which follows once `writes` are down;
    /// here nothing is sent or applied. `on_role_changed` hears of a changed leader or role.
    ///
    /// The store stops if what is on disk cannot be read.
    pub fn handle_raft_ready_append(&mut self, ctx: &StoreContext, writes: &mut RoundWrites) {
        let Some(ready) = self.take_ready() else { return };
        if let Some(soft_state) = &ready.soft_state {
            self.on_role_changed(ctx, *soft_state);
        }
        match self.mut_store().save_ready_state(&ready, writes) {
            Ok(invoke) => self.work.begin(Writing { ready, invoke }),
            Err(error) => ctx.fatal.stop(format!("{} cannot save its raft state: {error}", self.tag())),
        }
    }

    /// The `Ready` that may be worked on now; `None` if there is none, or if a snapshot is in the way.
    fn take_ready(&mut self) -> Option<Ready> {
        if self.work.is_installing() {
            return None;
        }
        let next = match self.work.take_postponed() {
            Some(ready) => ready,
            None if self.raft_group.has_ready() => self.raft_group.ready(),
            None => return None,
        };
        if next.snapshot.is_some() && !self.is_apply_idle() {
            // Entries that are still being applied would land in the data of the snapshot.
            self.work.postpone(next);
            self.handed.want_report();
            return None;
        }
        Some(next)
    }

    /// Whether Raft could read the log whenever it had to. If not, the store stops: a leader would keep its place, and a follower
    /// wait for ever for entries that cannot be read.
    pub fn can_read_log(&self, ctx: &StoreContext) -> bool {
        let Some(why) = self.get_store().take_unreadable() else { return true };
        ctx.fatal.stop(format!("{} cannot read its log: {why}", self.tag()));
        false
    }

    /// The writes of a `Ready` are collected, but not down: sends its messages already if none of them rests on these writes. Then
    /// the other peers write at the same time as this one (thesis §10.2.1). Otherwise they stay in it, for after the write.
    ///
    /// What a leader says rests on its term, its vote and its commit index. Its new entries are there to be written by others,
    /// too; that it holds them itself counts only with an answer to this message, and answers are heard after the write.
    pub fn send_ahead(&mut self, ctx: &StoreContext) {
        let (leads, commit) = (self.is_leader(), self.raft_group.commit_index());
        let durable = self.get_store().raft_state().hard_state.unwrap_or_default();
        let Some(Writing { ready, .. }) = self.work.writing_mut() else { return };
        let has_voted =
            ready.hard_state.is_some_and(|new| (new.term, new.vote) != (durable.term, durable.vote));
        // A lone voter commits what nobody but itself is about to write.
        let commits_new = ready.entries.first().is_some_and(|first| first.index <= commit);
        if leads && !has_voted && !commits_new {
            let messages = std::mem::take(&mut ready.messages);
            self.send_messages(ctx, messages);
        }
    }

    /// Finishes the `Ready` whose writes were collected, if there is one; they are durable now. The storage takes over what they
    /// say (`post_ready`), the messages still in it go out, the committed entries go to the apply side, Raft hears that the `Ready`
    /// is done, and its reads are served. If Raft has more to do at once, the peer is woken up. So it is if Raft is to be asked
    /// about more reads (`pending_reads.are_to_be_asked`). If Raft has not heard of `UNREPORTED_BYTES_MAX` or more that was handed
    /// out, the peer wants a report of what is applied (`handed.want_report`).
    ///
    /// If the `Ready` has brought a snapshot, [`Peer::on_snapshot_accepted`] hears of it, and `Work` holds messages and
    /// entries back.
    pub fn post_raft_ready(&mut self, ctx: &StoreContext) {
        let Some(Writing { mut ready, invoke }) = self.work.finish() else { return };
        let messages = std::mem::take(&mut ready.messages);
        let committed = std::mem::take(&mut ready.committed_entries);
        let read_states = std::mem::take(&mut ready.read_states);
        if let Some(installing) = self.mut_store().post_ready(invoke) {
            self.on_snapshot_accepted(ctx, installing);
            self.work.hold(Held { messages, committed });
        } else {
            self.send_messages(ctx, messages);
            self.apply_committed(ctx, committed);
        }
        self.raft_group.advance(ready);
        self.on_read_states(ctx, read_states);
        if self.raft_group.unapplied_bytes() >= UNREPORTED_BYTES_MAX {
            self.handed.want_report();
        }
        if self.raft_group.has_ready() || self.pending_reads.are_to_be_asked(self.ticker.now()) {
            // More was committed than one `Ready` takes; or reads have waited for the answer to those before them.
            // The next round goes on with it.
            self.wake(ctx);
        }
    }

    /// Sees to it that this peer is polled again.
    pub fn wake(&self, ctx: &StoreContext) {
        if ctx.mailboxes.force_send_peer(self.region_id(), PeerMsg::Noop).is_err() {
            log::debug!("{} is gone", self.tag());
        }
    }

    /// Sends what Raft says to other peers. Whoever gets a snapshot is catching up from now on.
    ///
    /// All messages of a peer leave here. One of them may end its lease, and then nobody may read under that any more.
    pub fn send_messages(&mut self, ctx: &StoreContext, messages: Vec<Message>) {
        self.lease.revoke_unless_promised(ctx, self.region_id(), self.raft_group.lease_age());
        if !self.life.speaks() {
            return;
        }
        for message in messages {
            let (to_peer_id, is_snapshot) = (message.to, message.snapshot.is_some());
            if let Some(meta) = message.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref()) {
                self.catching_up.sent(self.raft_group.term(), to_peer_id, meta.index);
            }
            match self.raft_message(ctx, message) {
                Some(message) => ctx.transport.send(message),
                None if is_snapshot => self.report_lost_snapshot(ctx, to_peer_id),
                None => {}
            }
        }
    }

    /// A snapshot did not even reach the transport. Raft waits for news of each, and sends that peer nothing else meanwhile.
    fn report_lost_snapshot(&self, ctx: &StoreContext, to_peer_id: u64) {
        let lost = SignificantMsg::SnapshotStatus { to_peer_id, status: SnapshotStatus::Failure };
        if ctx.mailboxes.force_send_peer(self.region_id(), PeerMsg::SignificantMsg(lost)).is_err() {
            log::debug!("{} is gone", self.tag());
        }
    }

    /// The envelope around a message; `None` if nobody knows where its receiver is.
    fn raft_message(&self, ctx: &StoreContext, message: Message) -> Option<RaftMessage> {
        let region = self.region();
        let Some(to_peer) = self.get_peer_from_cache(message.to) else {
            log::debug!("{} does not know where peer {} is", self.tag(), message.to);
            return None;
        };
        let mut envelope = RaftMessage {
            region_id: self.region_id(),
            from_peer: Some(self.peer()),
            to_peer: Some(to_peer),
            // A peer that a message has created knows none yet.
            region_epoch: Some(region.region_epoch.unwrap_or_default()),
            disk_usage: ctx.disk.usage().into(),
            ..RaftMessage::default()
        };
        if self.get_store().is_initialized() && is_initial_msg(&message) {
            // A store without this peer learns from the range whether it may create one.
            envelope.start_key = region.start_key.clone();
            envelope.end_key = region.end_key.clone();
        }
        envelope.message = Some(message);
        Some(envelope)
    }

    /// Hands committed entries, if there are any, to the apply side, with the present term: each once, in order, and without a
    /// gap. [`HandedLog`](crate::raftstore::handed_log::HandedLog) counts them.
    pub fn apply_committed(&mut self, ctx: &StoreContext, entries: Vec<Entry>) {
        if entries.is_empty() {
            return;
        }
        self.handed.push(&entries);
        let apply = ApplyMsg::Apply { term: self.term(), entries };
        if ctx.mailboxes.force_send_apply(self.region_id(), apply).is_err() {
            log::debug!("{} has no apply side any more", self.tag());
        }
    }

    /// Who leads has changed, or what we are.
    fn on_role_changed(&mut self, ctx: &StoreContext, soft_state: SoftState) {
        self.lease.revoke(ctx, self.region_id());
        ctx.lock_meta().set_leader(self.region_id(), soft_state.leader_id);
        if self.is_leader() {
            self.ticker.schedule(PeerTick::RaftLogGc, &ctx.config);
            self.ticker.schedule(PeerTick::SplitCheck, &ctx.config);
            if ctx.config.consistency_check_ticks > 0 {
                self.ticker.schedule(PeerTick::ConsistencyCheck, &ctx.config);
            }
        }
        ctx.observer.on_event(StoreEvent::RoleChanged {
            region_id: self.region_id(),
            peer_id: self.peer_id(),
            term: self.term(),
            role: soft_state.role,
            leader_id: soft_state.leader_id,
        });
    }
}
