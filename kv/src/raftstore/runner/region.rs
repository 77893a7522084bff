//! The region worker, which installs the data of snapshots, and deletes key ranges that no region owns any
//! more.

use std::sync::Arc;

use proto::metapb::Region;
use proto::raft_serverpb::{PeerState, RegionLocalState};

use super::delete_range::delete_range;
use super::replace::Replacement;
use super::wake;
use crate::engine::{AFTER_DAMAGE, Cf, Engines, WriteBatch};
use crate::raftstore::context::{Fatal, Mailboxes, Observer, StoreEvent};
use crate::raftstore::meta::{keys, states};
use crate::raftstore::msg::CasualMsg;
use crate::raftstore::peer_storage::applying_snapshot;
use crate::raftstore::task::{Job, JobStatus, RegionTask};
use crate::raftstore::{Error, RegionId, Result};
use crate::snap::{self, SnapKey, SnapManager};
use crate::worker::Runnable;

/// The worker that executes [`RegionTask`]s. It runs them strictly in order, so that a range is cleared
/// before another region puts data into it.
pub struct RegionRunner {
    engines: Engines,
    snaps: SnapManager,
    mailboxes: Arc<dyn Mailboxes>,
    observer: Arc<dyn Observer>,
    fatal: Arc<Fatal>,
}

impl RegionRunner {
    /// Creates the task handler of the region worker, the background thread that installs snapshots and
    /// deletes key ranges.
    pub fn new(
        engines: Engines,
        snaps: SnapManager,
        mailboxes: Arc<dyn Mailboxes>,
        observer: Arc<dyn Observer>,
        fatal: Arc<Fatal>,
    ) -> RegionRunner {
        RegionRunner { engines, snaps, mailboxes, observer, fatal }
    }

    /// Installs a region's pending snapshot, records the outcome in `job`, and notifies the peer.
    fn apply(&self, region_id: RegionId, job: &Job) {
        if job.start() {
            match self.install(region_id, job) {
                Ok(Installed::Now(key)) => {
                    job.end(JobStatus::Finished);
                    // The Normal state is durable, so the file is no longer needed.
                    self.snaps.installed(&key);
                    self.observer.on_event(StoreEvent::SnapshotInstalled { region_id, index: key.index });
                }
                Ok(Installed::Before) => job.end(JobStatus::Finished),
                Ok(Installed::Cancelled) => job.end(JobStatus::Cancelled),
                Err(error) => {
                    job.end(JobStatus::Failed);
                    // Errors for a full disk or a damaged database already say what to do.
                    let advice = match &error {
                        Error::Corrupt(_) => format!("; {AFTER_DAMAGE}"),
                        _ => String::new(),
                    };
                    self.fatal
                        .stop(format!("region {region_id} cannot install its snapshot: {error}{advice}"));
                }
            }
        }
        wake(&*self.mailboxes, region_id, CasualMsg::SnapshotApplied);
    }

    /// Replaces the data of a region in the *Applying* state with its snapshot's data, and sets the state to
    /// *Normal*.
    ///
    /// Does nothing if the region is in another state. If `job` is cancelled before all data is replaced, the
    /// region stays *Applying*.
    ///
    /// # Crash
    ///
    /// After any crash, kvdb is in one of two states:
    ///
    /// - The region is *Applying*, and has the snapshot's copy of the Raft state. The next startup repeats
    ///   the installation from the file.
    /// - The region is *Normal*, with all of the snapshot's data and without that copy.
    ///
    /// The caller deletes the file once this function reports the installation, so the second state must be
    /// durable by then. Unsynced batches survive a power failure in order.
    ///
    /// # Errors
    /// Fails if the engine fails, if the region's states cannot be read, or if the file is missing or
    /// corrupt. The peer has already accepted the snapshot and deleted its log, so it cannot continue without
    /// the file.
    fn install(&self, region_id: RegionId, job: &Job) -> Result<Installed> {
        let kvdb = &*self.engines.kv;
        let state = states::load_region_state(kvdb, region_id)?.unwrap_or_default();
        if state.state() != PeerState::Applying {
            return Ok(Installed::Before);
        }
        let (region, Some(key)) = (state.region.unwrap_or_default(), applying_snapshot(kvdb, region_id)?)
        else {
            return Err(Error::Corrupt(format!(
                "region {region_id} is installing a snapshot (state Applying), but has no apply state"
            )));
        };
        if !self.replace_data(&region, &key, job)? {
            return Ok(Installed::Cancelled);
        }
        let mut batch = WriteBatch::new();
        let normal = RegionLocalState {
            state: PeerState::Normal.into(),
            region: Some(region),
            ..RegionLocalState::default()
        };
        batch.put_msg(Cf::Raft, keys::region_state_key(region_id), &normal);
        batch.delete(Cf::Raft, keys::snapshot_raft_state_key(region_id));
        kvdb.write(batch)?;
        kvdb.sync()?;
        Ok(Installed::Now(key))
    }

    /// Replaces the data in the region's range with the contents of the snapshot file. Returns false if the
    /// job was cancelled.
    fn replace_data(&self, region: &Region, key: &SnapKey, job: &Job) -> Result<bool> {
        let kvdb = &*self.engines.kv;
        // Open the file first, so that no data is deleted if it is missing.
        let mut file = self.snaps.open_for_applying(key).map_err(unusable)?;
        let mut data = Replacement::new(kvdb, region, || !job.is_cancelling());
        while let Some(block) = file.next_block().map_err(unusable)? {
            if !data.take(block)? {
                return Ok(false);
            }
        }
        data.finish()
    }

    fn destroy(&self, region_id: RegionId, start: &bytes::Bytes, end: &bytes::Bytes) {
        if let Err(error) = delete_range(&*self.engines.kv, start, end, || true) {
            self.fatal
                .stop(format!("cannot delete the data in a former key range of region {region_id}: {error}"));
        }
    }
}

impl Runnable for RegionRunner {
    type Task = RegionTask;

    fn run(&mut self, tasks: Vec<RegionTask>) {
        for task in tasks {
            if self.fatal.is_stopped() {
                return;
            }
            match task {
                RegionTask::Apply { region_id, job } => self.apply(region_id, &job),
                RegionTask::Destroy { region_id, start_key, end_key } => {
                    self.destroy(region_id, &start_key, &end_key);
                }
            }
        }
    }
}

/// The outcome of a snapshot installation.
enum Installed {
    /// This task has installed the snapshot with the given key, and the snapshot's data is durable.
    Now(SnapKey),
    /// This task found nothing to install, for example because an earlier task had finished the installation.
    /// The region's state on disk no longer says that a snapshot is being installed (*Applying*).
    Before,
    /// The installation was cancelled.
    Cancelled,
}

fn unusable(error: snap::Error) -> Error {
    Error::Corrupt(error.to_string())
}
