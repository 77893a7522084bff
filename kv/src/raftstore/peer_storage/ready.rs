//! Adds the writes of one `Ready` to the write batches that all polled peers share, and updates the in-memory
//! states once those writes are durable.

use std::sync::Arc;

use raft::Ready;

use super::{ApplySnapResult, InvokeContext, PeerStorage, RoundWrites};
use crate::raftstore::Result;

impl PeerStorage {
    /// Prepares the disk writes for a `Ready`. They are collected in `writes`, the *round's writes*: write
    /// batches that are shared by all peers that are polled together.
    ///
    /// Adds everything in `ready` that must be persisted to the round's writes. Returns the Raft state and
    /// apply state that the peer will have once these are written. The storage keeps its old states in memory
    /// until [`PeerStorage::post_ready`].
    ///
    /// - The entries of a `Ready` with a snapshot continue the log after that snapshot.
    /// - raftdb ends up with the current Raft state, also after a snapshot, and even if the peer has no log
    ///   or region yet. A `Ready` that changes nothing causes no write.
    /// - With a snapshot, kvdb also gets the apply state, and a copy of the Raft state as of the snapshot.
    ///   Snapshots arrive only from part 2C on.
    ///   Without one, the apply state is not written, because the apply FSM may have stored a newer one.
    /// - The round syncs raftdb exactly if the `Ready` of at least one of its peers requires it.
    ///
    /// # Crash
    ///
    /// All of a peer's writes to raftdb are in one batch, so its entries, hard state and last index are
    /// consistent after any crash. An uninitialized peer has no entries and no region, but it can vote. If
    /// its vote were not persisted, it could vote for another candidate in the same term after a restart.
    ///
    /// # Errors
    /// Fails if the snapshot belongs to another region, or if the engine fails. The store must then stop.
    pub fn save_ready_state(&mut self, ready: &Ready, writes: &mut RoundWrites) -> Result<InvokeContext> {
        let mut ctx = InvokeContext::new(self);
        if let Some(snapshot) = &ready.snapshot {
            self.apply_snapshot(&mut ctx, snapshot, writes)?;
        }
        self.append(&mut ctx, &ready.entries, writes);
        if let Some(hard_state) = ready.hard_state {
            ctx.raft_state.hard_state = Some(hard_state);
        }
        // A snapshot adds a deletion of the Raft state to the batch, so write the state even if it is
        // unchanged.
        if ready.snapshot.is_some() || ctx.raft_state != self.raft_state {
            ctx.save_raft_state_to(&mut writes.raft);
        }
        if ready.snapshot.is_some() {
            ctx.save_snapshot_raft_state_to(&mut writes.kv);
            ctx.save_apply_state_to(&mut writes.kv);
        }
        writes.sync_raft |= ready.must_sync;
        Ok(ctx)
    }

    /// Updates the in-memory Raft state and apply state to those in `ctx`, which have now been written to
    /// disk. After a snapshot, also schedules the deletion of data that the region no longer covers, and then
    /// the installation of the snapshot's data. In that case, returns the old and the new region.
    pub fn post_ready(&mut self, ctx: InvokeContext) -> Option<ApplySnapResult> {
        self.raft_state = ctx.raft_state;
        self.apply_state = ctx.apply_state;
        self.last_term = ctx.last_term;
        let result = ctx.snap_region.map(|region| {
            if self.is_initialized() {
                self.clear_extra_data(&region);
            }
            self.applied_term = self.truncated_term();
            self.schedule_applying_snapshot();
            let region = Arc::new(region);
            let prev_region = std::mem::replace(&mut self.region, region.clone());
            ApplySnapResult { prev_region, region }
        });
        self.check();
        result
    }
}
