//! Halting a replica whose data failed the consistency check ([`super::consistency`]).
//!
//! 1. The peer stops serving and stops taking part in Raft. If it was the leader, the others elect a new one.
//! 2. Its apply FSM ends, so that nothing else writes the region's state.
//! 3. The peer marks that state as corrupt and syncs it. A marked peer is also halted after a restart.
//! 4. Only then does it report the halt.
//!
//! The data stays on disk for inspection until the peer is removed from its region.

use proto::raft_serverpb::RegionLocalState;

use crate::engine::{self, Cf, Engine, WriteBatch};
use crate::raftstore::RegionId;
use crate::raftstore::context::{StoreContext, StoreEvent};
use crate::raftstore::meta::{keys, states};
use crate::raftstore::msg::ApplyMsg;
use crate::raftstore::peer::Peer;

/// Sets or clears the corruption mark of a region's replica, durably. No FSM may be writing the region's
/// state.
///
/// # Errors
/// Fails if the storage engine fails.
pub fn set_corruption_mark(kv: &dyn Engine, region_id: RegionId, is_corrupt: bool) -> engine::Result<()> {
    let Some(state) = states::load_region_state(kv, region_id)? else { return Ok(()) };
    let mut batch = WriteBatch::new();
    let state = RegionLocalState { differs: is_corrupt, ..state };
    batch.put_msg(Cf::Raft, keys::region_state_key(region_id), &state);
    kv.write(batch)?;
    kv.sync()
}

impl Peer {
    /// Begins to take this replica out of service, because its checksum at entry `index` differs from that of
    /// the majority of the voters.
    pub(super) fn halt(&mut self, ctx: &StoreContext, index: u64) {
        self.life.halt();
        self.unreported_halt = Some(index);
        self.stop_serving(ctx);
        ctx.lock_meta().set_leader(self.region_id(), raft::NONE);
        if ctx.mailboxes.force_send_apply(self.region_id(), ApplyMsg::Destroy).is_err() {
            log::debug!("{} cannot send to its apply FSM, which has stopped", self.tag());
        }
    }

    /// Finishes taking this replica out of service, if it has failed a consistency check: durably marks this
    /// replica as corrupt, and then reports it to the observer. Called when the replica's apply FSM has
    /// stopped.
    pub(super) fn finish_halt(&mut self, ctx: &StoreContext) {
        let Some(index) = self.unreported_halt.take() else { return };
        let (region_id, peer_id) = (self.region_id(), self.peer_id());
        if let Err(error) = set_corruption_mark(&*ctx.engines.kv, region_id, true) {
            return ctx.fatal.stop(format!("{} cannot be marked as corrupt: {error}", self.tag()));
        }
        self.report_halted(ctx);
        self.report_changed_status(ctx);
        ctx.observer.on_event(StoreEvent::ReplicaDiffers { region_id, peer_id, index });
    }

    /// Reports that this replica is out of service after a failed consistency check, and what the
    /// administrator should do.
    pub(super) fn report_halted(&self, ctx: &StoreContext) {
        ctx.observer.on_peer_halted(self.peer_id());
        log::error!(
            "replica {} is halted, because its data failed a consistency check. Replace it with `tinykv-ctl \
             region remove-peer {} {}` (the arguments are the region id and the store id); if the region has \
             no quorum, see docs/src/consistency-check.md",
            self.tag(),
            self.region_id(),
            ctx.store_id
        );
    }
}
