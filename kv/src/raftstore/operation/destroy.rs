//! The end of a peer.
//!
//! # How it comes to that
//! - It has applied its own removal ([`super::change_peer`]).
//! - Others tell it that it is no member any more: it was away when it was removed ([`super::step`]).
//! - A message is for a later peer of its region on this store.
//! - Nobody has led it for long, and the scheduler does not know it.
//!
//! # In two phases
//! The apply side goes first: it may be at work on the data. The commands that wait for it hear that their outcome is unknown: they are
//! in the log, and others may still commit them. When it has ended, and no snapshot is being installed, the states are deleted, and a
//! *tombstone* stays in their place: the region as the peer knew it last, the peer itself, and how far it had applied its log. Whoever
//! speaks to this peer does not bring it back; it would have forgotten whom it has voted for, and what it has acknowledged.
//!
//! Its data is deleted in the background. Until that is done nobody else gets the range: the region worker does one task after the
//! other, and data of another region only comes by a task of that worker.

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
    /// This peer has applied its own removal: it says what it has to say still, and then it ends.
    pub fn begin_to_leave(&mut self) {
        self.life.leave();
    }

    /// First phase: this peer is none of its region's members any more. It falls silent, answers what waits, and asks its
    /// apply side to end.
    pub fn begin_destroy(&mut self, ctx: &StoreContext) {
        if self.life.has_begun_to_end() || !ctx.lock_meta().newcomers.begin_end(self.region_id()) {
            return;
        }
        log::info!("{} ends: it is no member any more", self.tag());
        self.life.begin_end();
        self.fall_silent(ctx);
        self.mut_store().cancel_applying_snap();
        if ctx.mailboxes.force_send_apply(self.region_id(), ApplyMsg::Destroy).is_err() {
            // The store stops, or the apply side has never got so far.
            self.on_apply_destroyed(ctx);
        }
        self.wake(ctx);
    }

    /// Nobody reads here any more, and what waits is answered; commands are by the apply side, when that ends.
    pub(super) fn fall_silent(&mut self, ctx: &StoreContext) {
        self.lease.revoke(ctx, self.region_id());
        let gone = Error::RegionNotFound(self.region_id());
        for read in self.pending_reads.take_all() {
            self.refuse(read.callback, &gone);
        }
        self.send_proposals(ctx);
    }

    /// A peer that was removed has said all that it had to.
    pub fn maybe_leave(&mut self, ctx: &StoreContext) {
        if self.life.is_leaving() && !self.raft_group.has_ready() {
            self.begin_destroy(ctx);
        }
    }

    /// The apply side has ended.
    pub fn on_apply_destroyed(&mut self, ctx: &StoreContext) {
        log::info!("{} has no apply side any more", self.tag());
        self.life.on_apply_ended();
        if self.life.is_halted() {
            self.finish_halt(ctx);
        }
    }

    /// Second phase: if nobody touches the data any more, adds to the round's writes that the peer's states go, and that a tombstone
    /// takes their place. Returns whether the peer is ending at all, and takes no part in the round.
    ///
    /// # Crash
    /// kvdb is synced first. If raftdb does not come to forget the log, the next start finds the tombstone, and sees to it; and to the
    /// data, which no region holds then.
    pub fn collect_end(&mut self, ctx: &StoreContext, writes: &mut RoundWrites) -> bool {
        if self.life.speaks() {
            return false;
        }
        // The worker, or the apply side, wakes this peer when it is out of the way.
        if !self.life.may_fade() || !self.mut_store().cancel_applying_snap() {
            return true;
        }
        let applied = match self.forget_states(ctx, writes) {
            Ok(applied) => applied,
            Err(error) => {
                ctx.fatal.stop(format!("{} cannot delete its states: {error}", self.tag()));
                return true;
            }
        };
        let tombstone = tombstone(Region::clone(self.region()), self.peer(), applied);
        writes.kv.put_msg(Cf::Raft, keys::region_state_key(self.region_id()), &tombstone);
        self.life.fade();
        true
    }

    /// Deletes the states, but for what the region was promised. Returns how far the log was applied.
    fn forget_states(
        &self,
        ctx: &StoreContext,
        writes: &mut RoundWrites,
    ) -> Result<Option<RaftTruncatedState>> {
        let applied = states::last_applied(&ctx.engines, self.region_id())?;
        clear_ended(&ctx.engines, self.region_id(), writes)?;
        Ok(applied)
    }

    /// The tombstone is durable: the data goes, and then others may have the range. Returns whether the peer is ending at all.
    pub fn finish_end(&mut self, ctx: &StoreContext) -> bool {
        if self.life.speaks() {
            return false;
        }
        // Once: others may have the range from now on, while messages still come for this peer.
        if self.life.maybe_finish() {
            let (region_id, peer_id) = (self.region_id(), self.peer_id());
            if self.get_store().is_initialized() {
                let region = self.region();
                let (start_key, end_key) = (region.start_key.clone(), region.end_key.clone());
                self.get_store().schedule(RegionTask::Destroy { region_id, start_key, end_key });
            }
            ctx.lock_meta().remove_region(region_id);
            self.incoming_snapshots.discard_to(u64::MAX);
            // One that it was installing when the store started is held by nobody here.
            ctx.snap_manager.forget_region(region_id);
            ctx.observer.on_event(StoreEvent::PeerDestroyed { region_id, peer_id });
        }
        true
    }
}
