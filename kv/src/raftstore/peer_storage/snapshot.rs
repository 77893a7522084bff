//! Snapshots, as the peer that makes or installs one sees them. The work on the data itself is the region worker's.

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
    /// The snapshot that Raft may send, if one has been generated and is still of use. Otherwise asks for one, unless that is
    /// under way: the peer finds the request by [`PeerStorage::take_gen_snap_task`], and hands it to the apply side. If generating
    /// fails, or is forgotten, the channel to the notifier ends, and the next call asks again. A peer that installs one asks for none.
    ///
    /// # Errors
    /// `SnapshotTemporarilyUnavailable`, always but when there is one.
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
                    log::warn!("{}: attempt {} gave no snapshot of use", self.tag, attempt.number);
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

    /// Whether there is a request for a snapshot to be handed to the apply side.
    pub fn wants_snapshot(&self) -> bool {
        matches!(&*self.snap.borrow(), SnapState::Generating(attempt) if attempt.request.is_some())
    }

    /// The request for a snapshot that the peer must hand to the apply side, once.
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

    /// Last entry that the snapshot which is being made will certainly cover; `None` if none is.
    pub fn snapshot_floor(&self) -> Option<u64> {
        matches!(*self.snap.borrow(), SnapState::Generating(_)).then_some(self.snapshot_wanted_at)
    }

    /// Whether a follower can go on from `snapshot`: the log still holds the entries behind it, and it was made by the present
    /// members, as otherwise a new one would not find itself in it.
    fn is_of_use(&self, snapshot: &Snapshot) -> bool {
        let index = snapshot.metadata.as_ref().map_or(0, |meta| meta.index);
        let conf_ver = |region: &proto::metapb::Region| region.region_epoch.map_or(0, |epoch| epoch.conf_ver);
        let region = RaftSnapshotData::decode(&snapshot.data[..]).ok().and_then(|data| data.region);
        index >= self.truncated_index()
            && region.is_some_and(|region| conf_ver(&region) >= conf_ver(&self.region))
    }

    /// Starts to replace the peer by `snapshot`: adds to the round's writes that all its old states and entries go, that the
    /// region is the snapshot's, and is *Applying*, and that the log is deleted up to the snapshot; and puts into `ctx` what the
    /// other states are then, for [`PeerStorage::save_ready_state`] to write. The data follows later, by
    /// [`PeerStorage::post_ready`].
    ///
    /// # Crash
    ///
    /// kvdb is synced before raftdb is written. If the power goes before that sync, nothing has happened: the snapshot was not
    /// acknowledged, and comes again. If it goes between the two, kvdb says *Applying*, while raftdb still has the old log, which
    /// may even end before the applied index. Therefore the Raft state goes into kvdb as well, by itself, without the entries that
    /// may follow in the same `Ready`; the next start takes it in place of the old log if its commit index is the higher one. After
    /// both, the next start finds *Applying*, and puts the data in place again, from the beginning.
    ///
    /// # Errors
    /// [`Error::Invalid`] if this is no snapshot of this region; the engine's.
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
        let invalid = |what: &str| Error::Invalid(format!("{}: snapshot {what}", self.tag));
        let data =
            RaftSnapshotData::decode(&snapshot.data[..]).map_err(|error| invalid(&error.to_string()))?;
        let region = data.region.ok_or_else(|| invalid("without a region"))?;
        if region.id != self.region_id() {
            return Err(invalid(&format!("of region {}", region.id)));
        }
        Ok(region)
    }

    /// Has the region worker put the data of the snapshot in place that kvdb says is *Applying*.
    pub(super) fn schedule_applying_snapshot(&mut self) {
        let job = Arc::new(Job::default());
        *self.snap.get_mut() = SnapState::Applying(Arc::clone(&job));
        self.schedule(RegionTask::Apply { region_id: self.region_id(), job });
    }

    /// Whether a snapshot's data is still being put in place: until then, the peer must neither apply nor tick, nor take another
    /// `Ready`. Notices the end. An attempt that failed has stopped the store, so it goes on for ever.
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

    /// As [`PeerStorage::check_applying_snap`], but as of its last call.
    pub fn is_applying_snapshot(&self) -> bool {
        matches!(*self.snap.borrow(), SnapState::Applying(_))
    }

    /// For a peer that goes away: stops putting a snapshot's data in place. Returns whether nobody touches the data any more; if
    /// not, the peer must wait, and ask again.
    pub fn cancel_applying_snap(&mut self) -> bool {
        if let SnapState::Applying(job) = self.snap.get_mut()
            && !job.cancel()
        {
            return false;
        }
        !self.check_applying_snap()
    }
}
