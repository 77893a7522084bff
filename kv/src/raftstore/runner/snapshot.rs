//! The snapshot worker, which generates snapshots, deletes unused snapshot files, and scans regions.

use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Mutex};

use prost::Message;
use proto::eraftpb::{Snapshot, SnapshotMetadata};
use proto::metapb::Region;
use proto::raft_serverpb::RaftSnapshotData;

use super::{survey, wake};
use crate::clock::{Clock, ManualClock};
use crate::engine;
use crate::raftstore::context::{Fatal, Mailboxes, Observer, StoreEvent};
use crate::raftstore::meta::store_meta::StoreMeta;
use crate::raftstore::msg::{CasualMsg, SizeFound};
use crate::raftstore::peer_storage::conf_state_of;
use crate::raftstore::task::SnapshotTask;
use crate::snap::{self, Built, SnapKey, SnapManager};
use crate::worker::Runnable;

/// Runs [`SnapshotTask`]s. It only reads engine snapshots and writes files, so it needs no coordination with
/// the region worker. Its cleanup of stale files skips those that are pinned (marked as in use), which
/// includes every file that is being installed.
pub struct SnapshotRunner {
    snaps: SnapManager,
    mailboxes: Arc<dyn Mailboxes>,
    observer: Arc<dyn Observer>,
    fatal: Arc<Fatal>,
    /// The store's metadata, which holds the rate limiter for consistency checks.
    store_meta: Arc<Mutex<StoreMeta>>,
    /// The clock that measures the duration of each checksum computation.
    clock: Arc<dyn Clock>,
}

impl SnapshotRunner {
    /// Creates the snapshot worker's task runner for one store.
    pub fn new(
        snaps: SnapManager,
        mailboxes: Arc<dyn Mailboxes>,
        observer: Arc<dyn Observer>,
        fatal: Arc<Fatal>,
    ) -> SnapshotRunner {
        let (store_meta, clock) = (Arc::default(), Arc::new(ManualClock::default()));
        SnapshotRunner { snaps, mailboxes, observer, fatal, store_meta, clock }
    }

    /// Makes the runner count each checksum computation against the rate limit for consistency checks in
    /// `store_meta`. `clock` measures the duration of the computation.
    pub(crate) fn with_check_budget(
        self,
        store_meta: Arc<Mutex<StoreMeta>>,
        clock: Arc<dyn Clock>,
    ) -> SnapshotRunner {
        SnapshotRunner { store_meta, clock, ..self }
    }

    fn compute_hash(&self, region: &Region, index: u64, data: &dyn engine::Read) {
        let started_at = self.clock.now();
        match survey::checksum(data, region) {
            Ok((hash, bytes)) => {
                let now = self.clock.now();
                let mut meta = self.store_meta.lock().expect("the lock is not poisoned");
                meta.charge_check(region.id, bytes, started_at, now);
                drop(meta);
                wake(&*self.mailboxes, region.id, CasualMsg::HashComputed { index, hash });
            }
            Err(error) => {
                self.fatal.stop(format!("cannot read region {} to compute its checksum: {error}", region.id))
            }
        }
    }

    fn run_split_check(&self, region: &Region, data: &dyn engine::Read, bytes_max: u64, split_bytes: u64) {
        match survey::measure(data, region, bytes_max, split_bytes) {
            Ok((bytes, split_keys)) => {
                let version = region.region_epoch.unwrap_or_default().version;
                let found = Some(SizeFound { version, bytes, split_keys });
                wake(&*self.mailboxes, region.id, CasualMsg::SizeFound(found));
            }
            Err(error) => {
                self.fatal.stop(format!("cannot read region {} to measure its size: {error}", region.id))
            }
        }
    }

    /// Generates a snapshot file from `data`, a consistent view of the engine. `request` says which region
    /// and log position the snapshot is for. If the region's previous snapshot file is still valid, it is
    /// reused instead.
    ///
    /// On success, sends the snapshot's description to the waiting peer through `notifier`. On failure,
    /// closes `notifier` without sending, and the peer retries when Raft next asks for a snapshot. Wakes the
    /// peer in both cases.
    fn generate(&self, request: &SnapshotRequest, data: engine::Snapshot, notifier: SyncSender<Snapshot>) {
        if let Some((key, built)) = self.snaps.reusable(&request.region, request.truncated) {
            // The previous transfer failed, or another follower also needs a snapshot.
            drop(data);
            let _ = notifier.try_send(request.message(&key, built));
            drop(notifier);
            return wake(&*self.mailboxes, key.region_id, CasualMsg::SnapshotGenerated);
        }
        let key = request.key();
        let built = self.snaps.build(&key, &request.region, &*data);
        // Release the engine snapshot early, because it keeps all overwritten versions alive.
        drop(data);
        match built {
            Ok(built) => {
                let (region_id, index) = (key.region_id, key.index);
                self.observer.on_event(StoreEvent::SnapshotGenerated { region_id, index });
                // The send fails if the peer has stepped down or was destroyed, which is harmless.
                let _ = notifier.try_send(request.message(&key, built));
            }
            Err(snap::Error::Engine(error)) => {
                self.fatal.stop(format!("cannot read the data for the snapshot of {key}: {error}"))
            }
            Err(error) => log::warn!("cannot generate the snapshot of {key}: {error}"),
        }
        drop(notifier);
        wake(&*self.mailboxes, key.region_id, CasualMsg::SnapshotGenerated);
    }
}

impl Runnable for SnapshotRunner {
    type Task = SnapshotTask;

    fn run(&mut self, tasks: Vec<SnapshotTask>) {
        for task in tasks {
            if self.fatal.is_stopped() {
                return;
            }
            match task {
                SnapshotTask::Generate { region, apply_state, applied_term, snapshot, notifier } => {
                    let truncated = apply_state.truncated_state.map_or(0, |state| state.index);
                    let index = apply_state.applied_index;
                    let request = SnapshotRequest { region, index, term: applied_term, truncated };
                    self.generate(&request, snapshot, notifier);
                }
                SnapshotTask::ComputeHash { region, index, snapshot } => {
                    self.compute_hash(&region, index, &*snapshot);
                }
                SnapshotTask::MeasureRegion { region, snapshot, bytes_max, split_bytes } => {
                    self.run_split_check(&region, &*snapshot, bytes_max, split_bytes);
                }
                SnapshotTask::DeleteCutOff { region_id, truncated_index } => {
                    self.snaps.delete_compacted(region_id, truncated_index);
                }
                SnapshotTask::DeleteStale { now, keep_ms } => self.snaps.delete_stale(now, keep_ms),
            }
        }
    }
}

/// The region and the applied index and term for which a snapshot is requested.
struct SnapshotRequest {
    region: Arc<Region>,
    index: u64,
    term: u64,
    /// Index of the last compacted log entry.
    truncated: u64,
}

impl SnapshotRequest {
    fn key(&self) -> SnapKey {
        SnapKey { region_id: self.region.id, term: self.term, index: self.index }
    }

    /// Builds the `Snapshot` that Raft sends to a follower. It holds the log position from `key`, the
    /// region's metadata and members, and the size and checksums of the snapshot file from `built`.
    fn message(&self, key: &SnapKey, built: Built) -> Snapshot {
        let data = RaftSnapshotData {
            region: Some(Region::clone(&self.region)),
            file_size: built.file_size,
            meta: Some(built.meta),
            ..RaftSnapshotData::default()
        };
        let metadata = SnapshotMetadata {
            conf_state: Some(conf_state_of(&self.region)),
            index: key.index,
            term: key.term,
        };
        Snapshot { data: data.encode_to_vec().into(), metadata: Some(metadata) }
    }
}
