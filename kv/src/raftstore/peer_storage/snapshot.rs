//! The peer storage's part in generating and installing snapshots. Background workers read and write the data
//! itself.

use std::sync::Arc;
use std::sync::mpsc::{TryRecvError, sync_channel};

use prost::Message;
use proto::eraftpb::Snapshot;
use proto::raft_serverpb::{PeerState, RaftSnapshotData, RaftTruncatedState, RegionLocalState};
use raft::StorageError;

use super::snap_state::{Attempt, SnapState};
use super::{InvokeContext, PeerStorage, RoundWrites};
use crate::engine::Cf;
use crate::raftstore::meta::{keys, states};
use crate::raftstore::msg::GenSnapTask;
use crate::raftstore::task::{Job, JobStatus, RegionTask};
use crate::raftstore::{Error, Result};

impl PeerStorage {
    /// Returns the generated snapshot, if one is ready and still usable (`is_of_use`). That ends the request,
    /// so each snapshot is returned only once. Never blocks.
    ///
    /// After a call that returns no snapshot, exactly one request is in progress, which
    /// [`PeerStorage::take_gen_snap_task`] hands out once. A request that failed, was dropped or produced an
    /// unusable snapshot is no longer in progress. The exception is a peer that is installing a snapshot, or
    /// whose installation was aborted: it makes no request.
    ///
    /// # Errors
    /// `SnapshotTemporarilyUnavailable` whenever there is no snapshot to return.
    pub(super) fn generated_snapshot(&self) -> raft::Result<Snapshot> {
        let unavailable = || Err(StorageError::SnapshotTemporarilyUnavailable.into());
        let state = &mut *self.snap.borrow_mut();
        let failed = match state {
            SnapState::Applying(_) | SnapState::ApplyAborted => return unavailable(),
            SnapState::Generating(attempt) => match attempt.snapshot.try_recv() {
                Err(TryRecvError::Empty) => return unavailable(),
                Ok(snapshot) if self.is_of_use(&snapshot) => {
                    *state = SnapState::Relax;
                    return Ok(snapshot);
                }
                Ok(_) | Err(TryRecvError::Disconnected) => {
                    log::warn!("{}: snapshot attempt {} failed or is outdated", self.tag, attempt.number);
                    attempt.number
                }
            },
            SnapState::Relax => 0,
        };
        let (notifier, snapshot) = sync_channel(1);
        let request = Some(GenSnapTask { region_id: self.region_id(), notifier });
        *state = SnapState::Generating(Attempt { number: failed + 1, request, snapshot });
        unavailable()
    }

    /// Returns whether a snapshot request is waiting to be sent to the apply FSM.
    pub fn wants_snapshot(&self) -> bool {
        matches!(&*self.snap.borrow(), SnapState::Generating(attempt) if attempt.request.is_some())
    }

    /// Takes the pending snapshot request, which the caller must send to the apply FSM.
    pub fn take_gen_snap_task(&mut self) -> Option<GenSnapTask> {
        let task = match self.snap.get_mut() {
            SnapState::Generating(attempt) => attempt.request.take(),
            SnapState::Relax | SnapState::Applying(_) | SnapState::ApplyAborted => None,
        };
        if task.is_some() {
            self.snapshot_wanted_at = self.applied_index();
        }
        task
    }

    /// Returns a lower bound on the index of the snapshot that is being generated, or `None` if there is
    /// none.
    pub fn snapshot_floor(&self) -> Option<u64> {
        matches!(*self.snap.borrow(), SnapState::Generating(_)).then_some(self.snapshot_wanted_at)
    }

    /// Returns whether a follower can use `snapshot`. The log must still have the entries after it. Its
    /// membership must also be current, because a new peer rejects a snapshot that does not list it.
    fn is_of_use(&self, snapshot: &Snapshot) -> bool {
        let index = snapshot.metadata.as_ref().map_or(0, |meta| meta.index);
        let conf_ver = |region: &proto::metapb::Region| region.region_epoch.map_or(0, |epoch| epoch.conf_ver);
        let region = RaftSnapshotData::decode(&snapshot.data[..]).ok().and_then(|data| data.region);
        index >= self.truncated_index()
            && region.is_some_and(|region| conf_ver(&region) >= conf_ver(&self.region))
    }

    /// Starts to install `snapshot`. This function only prepares the changes to the metadata, and does not
    /// touch the region's data. It adds the changes to `writes`, the write batches that are shared by all
    /// peers that are polled together:
    ///
    /// - Nothing remains of the peer's old states and log entries, on disk or in the entry cache, except
    ///   its term and vote.
    /// - The region state becomes *Applying*, with the snapshot's region.
    /// - The deleted index in raftdb shows that the log on disk starts right after the snapshot.
    ///
    /// Afterwards `ctx` describes a peer of the snapshot's region that has committed, applied and compacted
    /// its whole log, which ends with the snapshot's last entry. The caller persists the states in `ctx`.
    /// [`PeerStorage::post_ready`] later schedules the installation of the data.
    ///
    /// # Crash
    ///
    /// kvdb is synced before raftdb is written. Recovery depends on when the power fails:
    ///
    /// - Before kvdb is synced, nothing has changed. The snapshot was not acknowledged, so the leader sends
    ///   it again.
    /// - Between the two writes, kvdb says *Applying*, but raftdb has the old log, which may end before the
    ///   applied index. For this case, kvdb also gets a copy of the Raft state as of the snapshot, without
    ///   any later entries of the same `Ready`. The next startup uses that copy instead of the old log if its
    ///   commit index is higher.
    /// - After both writes, the next startup finds *Applying*, and installs the data again from the
    ///   beginning.
    ///
    /// # Errors
    /// [`Error::Invalid`] if `snapshot` is not a valid snapshot of this region, or an error from the engine.
    pub fn apply_snapshot(
        &mut self,
        ctx: &mut InvokeContext,
        snapshot: &Snapshot,
        writes: &mut RoundWrites,
    ) -> Result<()> {
        let region = self.region_of(snapshot)?;
        let meta = snapshot.metadata.clone().unwrap_or_default();
        self.clear_meta(writes)?;

        let region_id = self.region_id();
        let applying = RegionLocalState {
            state: PeerState::Applying.into(),
            region: Some(region.clone()),
            ..RegionLocalState::default()
        };
        writes.kv.put_msg(Cf::Raft, keys::region_state_key(region_id), &applying);
        // Nothing below the snapshot will ever be on disk.
        let deleted = states::encode_raft_gc_index(meta.index);
        writes.raft.put(Cf::Raft, keys::raft_gc_key(region_id), deleted);

        ctx.raft_state.last_index = meta.index;
        let hard_state = ctx.raft_state.hard_state.get_or_insert_default();
        hard_state.commit = hard_state.commit.max(meta.index);
        ctx.last_term = meta.term;
        ctx.apply_state.applied_index = meta.index;
        ctx.apply_state.truncated_state = Some(RaftTruncatedState { index: meta.index, term: meta.term });
        ctx.snap_region = Some(region);
        Ok(())
    }

    fn region_of(&self, snapshot: &Snapshot) -> Result<proto::metapb::Region> {
        let invalid = |problem: &str| Error::Invalid(format!("{}: invalid snapshot: {problem}", self.tag));
        let data =
            RaftSnapshotData::decode(&snapshot.data[..]).map_err(|error| invalid(&error.to_string()))?;
        let region = data.region.ok_or_else(|| invalid("the snapshot contains no region"))?;
        if region.id != self.region_id() {
            return Err(invalid(&format!("the snapshot belongs to region {}", region.id)));
        }
        Ok(region)
    }

    /// Asks the region worker to install the data of the snapshot that kvdb records as *Applying*.
    pub(super) fn schedule_applying_snapshot(&mut self) {
        let job = Arc::new(Job::default());
        *self.snap.get_mut() = SnapState::Applying(Arc::clone(&job));
        self.schedule(RegionTask::Apply { region_id: self.region_id(), job });
    }

    /// Polls the installation job, and returns whether it is still in progress. While it is, the peer must
    /// not apply entries, tick, or take another `Ready`. A failed installation has stopped the store, and
    /// counts as in progress forever.
    pub fn check_applying_snap(&mut self) -> bool {
        let state = self.snap.get_mut();
        let SnapState::Applying(job) = state else { return false };
        *state = match job.status() {
            JobStatus::Finished => SnapState::Relax,
            JobStatus::Cancelled => SnapState::ApplyAborted,
            JobStatus::Pending | JobStatus::Running | JobStatus::Cancelling | JobStatus::Failed => {
                return true;
            }
        };
        false
    }

    /// Returns whether a snapshot is being installed, as of the last call of
    /// [`PeerStorage::check_applying_snap`].
    pub fn is_applying_snapshot(&self) -> bool {
        matches!(*self.snap.borrow(), SnapState::Applying(_))
    }

    /// Cancels the snapshot installation of a peer that is being destroyed. Returns whether the worker has
    /// stopped changing the data. If it has not, the peer must call this again later.
    pub fn cancel_applying_snap(&mut self) -> bool {
        if let SnapState::Applying(job) = self.snap.get_mut()
            && !job.cancel()
        {
            return false;
        }
        !self.check_applying_snap()
    }
}
