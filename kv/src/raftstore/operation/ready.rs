//! What a peer does around the two halves of a `Ready`: it follows role changes, serves confirmed reads, and
//! passes messages to the transport and entries to the apply FSM. [`crate::raftstore::peer_msg_handler`]
//! describes the loop.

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

impl Peer {
    /// Takes the next `Ready`, if one can be processed now (`take_ready`), and adds its writes to `writes`.
    /// The read lease, the leader's timers and the rest of the store follow any change of leader or role.
    ///
    /// This function applies no entries, and sends no messages that depend on `writes`. The `Ready` stays in
    /// progress until they are durable, and [`Peer::post_raft_ready`] finishes it.
    ///
    /// Stops the store if the state cannot be saved, for example because the disk cannot be read.
    pub fn handle_raft_ready_append(&mut self, ctx: &StoreContext, writes: &mut RoundWrites) {
        let soft_state = SoftState { leader_id: self.leader_id(), role: self.raft_group.role() };
        if soft_state != self.soft_state {
            self.soft_state = soft_state;
            self.on_role_changed(ctx, soft_state);
        }
        if let Err(error) = self.begin_ready(ctx, writes) {
            ctx.fatal.stop(format!("{} cannot persist its Raft state: {error}", self.tag()));
        }
    }

    /// Returns the next `Ready`. Returns `None` if there is none, if a snapshot is being installed, or if the
    /// `Ready` has a snapshot that must wait for the apply FSM.
    pub(in crate::raftstore) fn take_ready(&mut self) -> Option<Ready> {
        if self.work.is_installing() {
            return None;
        }
        let next = match self.work.take_postponed() {
            Some(ready) => ready,
            None if self.raft_group.has_ready() => self.raft_group.ready(),
            None => return None,
        };
        if next.snapshot.is_some() && !self.is_apply_idle() {
            // Entries that are still being applied would modify the snapshot's data.
            self.work.postpone(next);
            return None;
        }
        Some(next)
    }

    /// Returns whether all of Raft's reads from the log have succeeded, and stops the store if one has
    /// failed. If the store kept running, a leader with an unreadable log would remain the leader, and its
    /// followers would wait forever for entries.
    pub fn can_read_log(&self, ctx: &StoreContext) -> bool {
        let Some(reason) = self.get_store().take_read_error() else { return true };
        ctx.fatal.stop(format!("{} cannot read its Raft log: {reason}", self.tag()));
        false
    }

    /// Sends a leader's messages before the writes of its `Ready`, if they do not depend on those writes. The
    /// followers then write in parallel with the leader (thesis §10.2.1). In all other cases, the messages
    /// stay in the `Ready` until after the write.
    ///
    /// A leader's messages depend on its term, its vote and its commit index, but not on its own copy of the
    /// new entries. That copy only contributes to a commit when a follower responds, and responses are
    /// handled after the write.
    pub fn send_ahead(&mut self, ctx: &StoreContext) {
        let (is_leader, commit) = (self.is_leader(), self.raft_group.commit_index());
        let durable = self.get_store().raft_state().hard_state.unwrap_or_default();
        let Some(Writing { ready, .. }) = self.work.writing_mut() else { return };
        let has_voted =
            ready.hard_state.is_some_and(|new| (new.term, new.vote) != (durable.term, durable.vote));
        // A sole voter commits entries that are not on any disk yet.
        let commits_unpersisted = ready.entries.first().is_some_and(|first| first.index <= commit);
        if is_leader && !has_voted && !commits_unpersisted {
            let messages = std::mem::take(&mut ready.messages);
            self.send_messages(ctx, messages);
        }
    }

    /// Finishes the `Ready` whose writes have just become durable, if there is one:
    ///
    /// - The peer's storage and Raft both treat its contents as persisted.
    /// - Its remaining messages reach the transport, and its committed entries the apply FSM, each once.
    /// - The reads that it confirms no longer wait for Raft.
    /// - Work that Raft still has is done even if no further message or tick arrives.
    ///
    /// If the `Ready` has a snapshot, the rest of the store must learn of it through
    /// [`Peer::on_snapshot_accepted`]. Its messages and committed entries must wait until the snapshot is
    /// installed, and the peer takes no other `Ready` until then. Snapshots arrive only from part 2C on.
    pub fn post_raft_ready(&mut self, ctx: &StoreContext) {
        let prev_region = self.region().clone();
        let Some(read_states) = self.finish_ready(ctx) else { return };
        if self.get_store().is_applying_snapshot() {
            let region = self.region().clone();
            self.on_snapshot_accepted(
                ctx,
                crate::raftstore::peer_storage::ApplySnapResult { prev_region, region },
            );
        }
        self.on_read_states(ctx, read_states);
        if self.raft_group.has_ready() {
            // More entries were committed than fit into one `Ready`. The next round handles them.
            self.wake(ctx);
        }
    }

    /// Ensures that this peer is polled again.
    pub fn wake(&self, ctx: &StoreContext) {
        if ctx.mailboxes.force_send_peer(self.region_id(), PeerMsg::Noop).is_err() {
            log::debug!("{} cannot schedule itself to run again: it was destroyed", self.tag());
        }
    }

    /// Sends Raft messages to other peers. If one carries a snapshot, records its receiver, so that log
    /// compaction keeps the entries that follow the snapshot.
    ///
    /// Every outgoing message passes through this function. Some messages, such as `MsgTimeoutNow`, let
    /// another peer become the leader at once. So if Raft no longer holds the leader's lease, this function
    /// first stops other threads from serving reads under that lease.
    pub fn send_messages(&mut self, ctx: &StoreContext, messages: Vec<Message>) {
        self.lease.revoke_if_invalid(ctx, self.region_id(), self.raft_group.lease_age());
        if !self.life.handles_ready() {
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

    /// Tells Raft that a snapshot has failed, because it could not be passed to the transport. Raft sends
    /// that peer no appends until it learns the snapshot's outcome.
    fn report_lost_snapshot(&self, ctx: &StoreContext, to_peer_id: u64) {
        let snapshot_failed = SignificantMsg::SnapshotStatus { to_peer_id, status: SnapshotStatus::Failure };
        if ctx.mailboxes.force_send_peer(self.region_id(), PeerMsg::SignificantMsg(snapshot_failed)).is_err()
        {
            log::debug!("{} cannot report a lost snapshot to Raft: the peer was destroyed", self.tag());
        }
    }

    /// Wraps a Raft message for the transport. Returns `None` if the receiver's store is not known.
    fn raft_message(&self, ctx: &StoreContext, message: Message) -> Option<RaftMessage> {
        let region = self.region();
        let Some(to_peer) = self.get_peer_from_cache(message.to) else {
            log::debug!(
                "{} drops a message for peer {}, because it does not know which store that peer is on",
                self.tag(),
                message.to
            );
            return None;
        };
        let mut envelope = RaftMessage {
            region_id: self.region_id(),
            from_peer: Some(self.peer()),
            to_peer: Some(to_peer),
            // An uninitialized peer has no epoch yet.
            region_epoch: Some(region.region_epoch.unwrap_or_default()),
            disk_usage: ctx.disk.usage().into(),
            ..RaftMessage::default()
        };
        if self.get_store().is_initialized() && is_initial_msg(&message) {
            // A store that does not have the peer yet needs the range to decide whether it may create it.
            envelope.start_key = region.start_key.clone();
            envelope.end_key = region.end_key.clone();
        }
        envelope.message = Some(message);
        Some(envelope)
    }

    /// Sends committed entries to the apply FSM, together with the current term. Each entry is sent once, in
    /// order and without gaps. Does nothing if `entries` is empty.
    ///
    /// Also records the entries in `self.handed`, the peer's record of what it has sent to the apply FSM.
    pub fn apply_committed(&mut self, ctx: &StoreContext, entries: Vec<Entry>) {
        if entries.is_empty() {
            return;
        }
        self.handed.push(&entries);
        let apply = ApplyMsg::Apply { term: self.term(), entries };
        if ctx.mailboxes.force_send_apply(self.region_id(), apply).is_err() {
            log::debug!("{} cannot send to its apply FSM, which has stopped", self.tag());
        }
    }

    /// Handles a change of the region's leader or of this peer's Raft role. Revokes this peer's read lease,
    /// and records the new leader in the store's shared metadata. If this peer is now the leader, starts its
    /// timers for log compaction, split checks and consistency checks.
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
