//! Destroys a peer that is no longer a member of its region.
//!
//! # Causes
//! - The peer has applied its own removal ([`super::change_peer`]).
//! - Another peer sends it a tombstone message, because it was offline when it was removed ([`super::step`]).
//! - A message arrives for a newer peer of the same region on this store.
//! - The peer has had no leader for a long time, and the scheduler reports that it is not a member.
//!
//! # Two phases
//! 1. The apply FSM is stopped, because it may be writing the region's data. Its pending commands are
//!    completed with *outcome unknown*: they are in the log, and the other peers may still commit them.
//! 2. When the apply FSM has stopped and no snapshot is being installed, the peer's states are replaced by a
//!    *tombstone*. It records the region as the peer last knew it, the peer itself, and its applied index.
//!    The tombstone prevents later messages from recreating the peer, which would have forgotten its votes
//!    and the entries that it acknowledged.
//!
//! The region worker deletes the data in the background. No other region can write to the range before that:
//! its data could only arrive through a task of the same worker, which runs tasks in order.

use proto::metapb::Region;
use proto::raft_serverpb::RaftTruncatedState;

use crate::engine::Cf;
use crate::raftstore::context::{StoreContext, StoreEvent};
use crate::raftstore::error::{Error, Result};
use crate::raftstore::meta::region::tombstone;
use crate::raftstore::meta::{keys, states};
use crate::raftstore::msg::ApplyMsg;
use crate::raftstore::peer::Peer;
use crate::raftstore::peer_storage::{RoundWrites, clear_ended};
use crate::raftstore::task::RegionTask;

impl Peer {
    /// Starts the shutdown of a peer that has applied its own removal. The peer sends its remaining messages,
    /// and is then destroyed.
    pub fn mark_pending_remove(&mut self) {
        self.life.mark_removed();
    }

    /// Starts the first phase of destroying this peer. The peer stops taking part in Raft, rejects its
    /// pending reads, and asks its apply FSM to stop.
    pub fn begin_destroy(&mut self, ctx: &StoreContext) {
        if self.life.has_begun_destroy() || !ctx.lock_meta().newcomers.try_begin_destroy(self.region_id()) {
            return;
        }
        log::info!("{} is being destroyed, because it was removed from the region", self.tag());
        self.life.begin_destroy();
        self.stop_serving(ctx);
        self.mut_store().cancel_applying_snap();
        if ctx.mailboxes.force_send_apply(self.region_id(), ApplyMsg::Destroy).is_err() {
            // The store is stopping, or the apply FSM does not exist.
            self.on_apply_destroyed(ctx);
        }
        self.wake(ctx);
    }

    /// Stops this peer from serving requests: revokes its lease and rejects its pending reads. Also passes
    /// the callbacks of newly proposed commands to the apply FSM, which completes them when it stops.
    pub(super) fn stop_serving(&mut self, ctx: &StoreContext) {
        self.lease.revoke(ctx, self.region_id());
        let not_found = Error::RegionNotFound(self.region_id());
        for read in self.pending_reads.take_all() {
            self.refuse(read.callback, &not_found);
        }
        self.send_proposals(ctx);
    }

    /// Starts to destroy a peer that has applied its own removal, once Raft has nothing left to send or
    /// persist.
    pub fn destroy_if_removed(&mut self, ctx: &StoreContext) {
        if self.life.is_pending_remove() && !self.raft_group.has_ready() {
            self.begin_destroy(ctx);
        }
    }

    /// Handles the apply FSM's confirmation that it has stopped.
    pub fn on_apply_destroyed(&mut self, ctx: &StoreContext) {
        log::info!("{} applies no more log entries: it is being destroyed or halted", self.tag());
        self.life.on_apply_stopped();
        if self.life.is_halted() {
            self.finish_halt(ctx);
        }
    }

    /// Performs the second step of destroying this peer, after its apply FSM has been asked to stop.
    ///
    /// The function does nothing while the apply FSM or a snapshot installation can still touch the region's
    /// data. Once both have stopped, it adds two changes to `writes`: the deletion of the peer's persisted
    /// states, and a tombstone that records the destruction.
    ///
    /// Returns `true` if the peer is halted or being destroyed, in which case the caller must not process its
    /// `Ready`.
    ///
    /// # Crash
    /// The tombstone is fsynced to kvdb before the log is deleted from raftdb. If the store crashes in
    /// between, the next start finds the tombstone and deletes the log. That start also deletes the region's
    /// data, which no longer belongs to any region.
    pub fn collect_destroy_writes(&mut self, ctx: &StoreContext, writes: &mut RoundWrites) -> bool {
        if self.life.handles_ready() {
            return false;
        }
        // The region worker or the apply FSM wakes this peer when it has stopped.
        if !self.life.can_write_tombstone() || !self.mut_store().cancel_applying_snap() {
            return true;
        }
        let applied = match self.delete_persisted_states(ctx, writes) {
            Ok(applied) => applied,
            Err(error) => {
                ctx.fatal.stop(format!("{} cannot delete its persisted state: {error}", self.tag()));
                return true;
            }
        };
        let tombstone = tombstone(Region::clone(self.region()), self.peer(), applied);
        writes.kv.put_msg(Cf::Raft, keys::region_state_key(self.region_id()), &tombstone);
        self.life.on_tombstone_queued();
        true
    }

    /// Adds the deletion of the peer's log and persisted states to `writes`, but keeps its term and vote.
    /// Returns the index and term of the last applied entry.
    fn delete_persisted_states(
        &self,
        ctx: &StoreContext,
        writes: &mut RoundWrites,
    ) -> Result<Option<RaftTruncatedState>> {
        let applied = states::last_applied(&ctx.engines, self.region_id())?;
        clear_ended(&ctx.engines, self.region_id(), writes)?;
        Ok(applied)
    }

    /// Performs the last step of destroying this peer, once its tombstone is durable. Schedules the deletion
    /// of the region's data, and then releases the key range for other regions. Does nothing for a peer that
    /// is running normally.
    ///
    /// Returns whether the peer is out of service, because it is halted or being destroyed. If so, the caller
    /// must not process the peer's `Ready`.
    pub fn finish_destroy(&mut self, ctx: &StoreContext) -> bool {
        if self.life.handles_ready() {
            return false;
        }
        // This must run only once. Another region may take the range while messages still arrive for this
        // peer.
        if self.life.maybe_finish_destroy() {
            let (region_id, peer_id) = (self.region_id(), self.peer_id());
            if self.get_store().is_initialized() {
                let region = self.region();
                let (start_key, end_key) = (region.start_key.clone(), region.end_key.clone());
                self.get_store().schedule(RegionTask::Destroy { region_id, start_key, end_key });
            }
            ctx.lock_meta().remove_region(region_id);
            self.incoming_snapshots.discard_to(u64::MAX);
            // This also covers a snapshot that was being installed when the store started, for which the peer
            // holds no pin.
            ctx.snap_manager.forget_region(region_id);
            ctx.observer.on_event(StoreEvent::PeerDestroyed { region_id, peer_id });
        }
        true
    }
}
