//! Generates, receives and installs region snapshots, for replicas that need entries which have been
//! compacted.
//!
//! # Generating
//! When Raft asks [`PeerStorage`](crate::raftstore::peer_storage::PeerStorage) for a snapshot, the peer sends
//! a task to the apply FSM ([`Peer::send_gen_snap_task`]). The apply FSM takes an engine snapshot at its
//! applied index ([`Apply::handle_snapshot`]), and the snapshot worker writes it to a file. Raft asks again
//! after each heartbeat response, and sends the snapshot once it is ready.
//!
//! # Receiving
//! The transport delivers the Raft message once the whole file has arrived. Before Raft sees the message,
//! [`Peer::admit_snapshot`] checks that no other region on this store overlaps the snapshot's range.
//!
//! # Installing
//! Raft returns the snapshot in a `Ready`. Once the new states are written, the region
//! worker replaces the data. The peer does no other work between [`Peer::on_snapshot_accepted`] and
//! `Peer::on_snapshot_applied`.

use proto::eraftpb::Message;
use proto::metapb::Region;

use crate::raftstore::apply::{Apply, ApplyContext};
use crate::raftstore::context::StoreContext;
use crate::raftstore::error::{Error, Result};
use crate::raftstore::meta::region::find_peer_by_id;
use crate::raftstore::meta::store_meta::RangeClaim;
use crate::raftstore::msg::{ApplyMsg, GenSnapTask, Registration, SignificantMsg};
use crate::raftstore::peer::{Admitted, Peer};
use crate::raftstore::peer_storage::ApplySnapResult;
use crate::raftstore::task::SnapshotTask;
use crate::snap::SnapKey;

impl Peer {
    /// Sends a pending snapshot request to the apply FSM, which knows the applied index of the data. The
    /// request is delayed if the region has just generated a snapshot, or while the disk is almost full.
    pub fn send_gen_snap_task(&mut self, ctx: &StoreContext) {
        if !self.get_store().wants_snapshot()
            || !ctx.disk.has_room()
            || !self.snap_backoff.try_start_attempt()
        {
            return;
        }
        if let Some(task) = self.mut_store().take_gen_snap_task()
            && ctx.mailboxes.force_send_apply(self.region_id(), ApplyMsg::Snapshot(task)).is_err()
        {
            log::debug!("{} cannot generate a snapshot: its apply FSM has stopped", self.tag());
        }
    }

    /// Schedules the deletion of the snapshot files whose index is below `truncated_index`. They are useless,
    /// because the log entries that follow them were compacted, and each takes as much space as the region.
    pub fn forget_snapshots(&self, ctx: &StoreContext, truncated_index: u64) {
        let task = SnapshotTask::DeleteCutOff { region_id: self.region_id(), truncated_index };
        if ctx.schedulers.snapshot.schedule(task).is_err() {
            log::debug!(
                "{} skips deleting its old snapshot files, because the store is stopping",
                self.tag()
            );
        }
    }

    /// Passes a report from the transport to Raft: the outcome of a snapshot transfer, or an unreachable
    /// peer.
    pub fn on_significant_msg(&mut self, message: SignificantMsg) {
        match message {
            SignificantMsg::SnapshotStatus { to_peer_id, status } => {
                self.raft_group.report_snapshot(to_peer_id, status);
            }
            SignificantMsg::Unreachable { to_peer_id } => self.raft_group.report_unreachable(to_peer_id),
        }
    }

    /// Checks whether this peer may install the snapshot in `message`. Returns `None` if the message has no
    /// snapshot.
    ///
    /// The conditions are:
    /// - The snapshot's file has arrived, and the disk is not full.
    /// - The snapshot belongs to this region.
    /// - No other region on this store owns keys in the snapshot's range, or has reserved them for a snapshot
    ///   of its own.
    ///
    /// If they hold, this function reserves the key range, and protects the file from deletion. Otherwise it
    /// deletes the file.
    ///
    /// # Errors
    /// `Invalid` if the message must not be passed to Raft.
    pub fn admit_snapshot(&self, ctx: &StoreContext, message: &Message) -> Result<Option<Admitted>> {
        let Some(snapshot) = &message.snapshot else { return Ok(None) };
        let rejection =
            |reason: String| Error::Invalid(format!("{} rejects a snapshot: {reason}", self.tag()));
        let (key, data) = SnapKey::with_data(snapshot).map_err(|error| rejection(error.to_string()))?;
        let pin = ctx
            .snap_manager
            .pin(&key)
            .ok_or_else(|| rejection("the snapshot's file is not on this store".to_owned()))?;
        let admitted = if ctx.disk.is_full() {
            Err("the disk is full".to_owned())
        } else {
            self.claim_range(ctx, data.region.unwrap_or_default())
        };
        match admitted {
            Ok(claim) => Ok(Some(Admitted::new(pin, claim))),
            Err(reason) => {
                pin.discard();
                Err(rejection(reason))
            }
        }
    }

    /// Reserves the key range of an incoming snapshot's `region` on this store, so that no other region can
    /// take it. Returns the reason if the range cannot be reserved.
    fn claim_range(&self, ctx: &StoreContext, region: Region) -> std::result::Result<RangeClaim, String> {
        if region.id != self.region_id() {
            return Err(format!("the snapshot belongs to region {}", region.id));
        }
        if find_peer_by_id(&region, self.peer_id()).is_none() {
            return Err("this peer is not a member of the snapshot's region".to_owned());
        }
        let region_id = region.id;
        let claim = RangeClaim::new(&ctx.store_meta, region)
            .map_err(|other| format!("the snapshot's key range overlaps region {other}"))?;
        // Check this only after the claim, which keeps a concurrent split from initializing the peer later.
        if ctx.lock_meta().newcomers.is_initialized_by_split(region_id) {
            return Err("a region split has just given this peer its key range and data".to_owned());
        }
        Ok(claim)
    }

    /// Keeps or discards a received `snapshot` after its message has been passed to Raft.
    /// `first_index_before` is the log's first index before that.
    ///
    /// If the first index has changed, Raft has accepted the snapshot, and it is kept for installation.
    /// Otherwise its reserved key range is released and its file is deleted.
    pub fn on_snapshot_stepped(&mut self, snapshot: Admitted, first_index_before: u64) {
        if self.raft_group.first_index() != first_index_before {
            // Keep a list: Raft may accept a newer snapshot before this one is installed, whether or not it
            // is in a `Ready`.
            self.incoming_snapshots.push(snapshot);
        } else {
            snapshot.discard();
        }
    }

    /// Updates the peer after a snapshot has durably replaced its log, while the data is still being
    /// installed.
    pub fn on_snapshot_accepted(&mut self, ctx: &StoreContext, installing: ApplySnapResult) {
        self.publish_region(ctx, installing.region);
        self.size.forget();
        self.handed.restart(self.get_store().applied_index());
    }

    /// Returns whether the installation of a snapshot has just finished. If so, restarts the apply FSM from
    /// the snapshot's state, and sends the Raft messages and committed entries that had to wait for the
    /// installation.
    pub fn maybe_finish_snapshot(&mut self, ctx: &StoreContext) -> bool {
        // A peer that is being destroyed has cancelled the installation. A restart still needs the file until
        // the tombstone is durable.
        let is_finished =
            self.is_alive() && self.work.is_installing() && !self.mut_store().check_applying_snap();
        if is_finished {
            self.incoming_snapshots.discard_to(self.get_store().applied_index());
            self.on_snapshot_applied(ctx);
            self.wake(ctx);
        }
        is_finished
    }

    /// Resumes the peer after a snapshot's data has been durably installed.
    ///
    /// Afterwards Raft and the apply FSM both continue from the snapshot: they count its entries as applied,
    /// and later entries are applied to its region and apply state.
    ///
    /// The installation only delays work. The messages and committed entries that waited for it are
    /// delivered, and the peer can take its next `Ready`. The caller then has the peer polled again, for that
    /// `Ready`. So the work that Raft has gathered meanwhile is done even if no further message or tick
    /// arrives.
    fn on_snapshot_applied(&mut self, ctx: &StoreContext) {
        self.raft_group.advance_apply(self.get_store().applied_index());
        let registration = ApplyMsg::Registration(Box::new(self.registration()));
        if ctx.mailboxes.force_send_apply(self.region_id(), registration).is_err() {
            log::debug!("{} cannot send to its apply FSM, which has stopped", self.tag());
        }
        let held = self.work.take_held();
        self.send_messages(ctx, held.messages);
        self.apply_committed(ctx, held.committed);
    }

    /// Returns the state from which this peer's apply FSM must start.
    pub fn registration(&self) -> Registration {
        let store = self.get_store();
        Registration {
            peer_id: self.peer_id(),
            region: store.region().clone(),
            apply_state: *store.apply_state(),
            applied_term: store.applied_term(),
            term: self.term(),
        }
    }
}

impl Apply {
    /// Asks the snapshot worker to generate a snapshot of the region at the current applied index. The task
    /// carries the term of that entry, and an engine snapshot with the changes of exactly the applied
    /// entries.
    pub fn handle_snapshot(&mut self, ctx: &mut ApplyContext, task: GenSnapTask) {
        // The engine snapshot must match the apply state exactly.
        self.flush(ctx);
        let task = SnapshotTask::Generate {
            region: self.region().clone(),
            apply_state: *self.apply_state(),
            applied_term: self.applied_term(),
            snapshot: ctx.store.engines.kv.snapshot(),
            notifier: task.notifier,
        };
        if ctx.store.schedulers.snapshot.schedule(task).is_err() {
            log::debug!("{} does not generate a snapshot: the store is stopping", self.tag());
        }
    }
}
