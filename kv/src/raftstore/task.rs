//! The tasks of a store's background workers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::mpsc::SyncSender;

use bytes::Bytes;
use proto::eraftpb::Snapshot;
use proto::metapb;
use proto::raft_serverpb::RaftApplyState;

use super::RegionId;
use crate::clock::Micros;
use crate::engine;

/// A task for the snapshot worker, which scans engine snapshots of regions and manages snapshot files.
pub enum SnapshotTask {
    /// Write a region's data to a snapshot file.
    Generate {
        /// The region's metadata as of `snapshot`.
        region: Arc<metapb::Region>,
        /// The region's apply state as of `snapshot`.
        apply_state: RaftApplyState,
        /// Term of the entry applied last.
        applied_term: u64,
        /// The engine snapshot to read the data from.
        snapshot: engine::Snapshot,
        /// The channel for the generated Raft snapshot. It is closed without a value if generation fails.
        notifier: SyncSender<Snapshot>,
    },
    /// Compute the checksum of a region's data.
    ComputeHash {
        /// The region's metadata as of `snapshot`.
        region: Arc<metapb::Region>,
        /// The log index at which `snapshot` was taken.
        index: u64,
        /// The engine snapshot to read the data from.
        snapshot: engine::Snapshot,
    },
    /// Compute a region's size, and its split keys if it is too large.
    MeasureRegion {
        /// The region to measure.
        region: Arc<metapb::Region>,
        /// The engine snapshot to read the data from.
        snapshot: engine::Snapshot,
        /// The size in bytes above which the region should be split.
        bytes_max: u64,
        /// The target size in bytes of each region after the split.
        split_bytes: u64,
    },
    /// Delete the snapshot files that this store has generated for a region at an index below
    /// `truncated_index`. A follower could not catch up from them, because the log entries that follow them
    /// were compacted.
    DeleteCutOff {
        /// Id of the region whose log was compacted.
        region_id: RegionId,
        /// Index of the last compacted entry.
        truncated_index: u64,
    },
    /// Delete snapshot files that have been unused for too long.
    DeleteStale {
        /// The current time.
        now: Micros,
        /// How long a snapshot file may stay unused before it is deleted, in milliseconds.
        keep_ms: u64,
    },
}

impl std::fmt::Debug for SnapshotTask {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            SnapshotTask::Generate { region, .. } => write!(f, "Generate(region {})", region.id),
            SnapshotTask::ComputeHash { region, .. } => write!(f, "ComputeHash(region {})", region.id),
            SnapshotTask::MeasureRegion { region, .. } => write!(f, "MeasureRegion(region {})", region.id),
            SnapshotTask::DeleteCutOff { region_id, .. } => write!(f, "DeleteCutOff(region {region_id})"),
            SnapshotTask::DeleteStale { .. } => f.write_str("DeleteStale"),
        }
    }
}

/// A task for the region worker, which replaces or deletes user data. Tasks run strictly in order, so a range
/// that one region gave up is deleted before another region's data is written there.
#[derive(Debug)]
pub enum RegionTask {
    /// Install the snapshot of a region whose `RegionLocalState` is *Applying*, replacing the region's data.
    Apply {
        /// Id of the region that installs the snapshot.
        region_id: RegionId,
        /// The handle that the peer and the worker share for this snapshot installation. The peer uses it to
        /// see whether the installation has finished, and to cancel it.
        job: Arc<Job>,
    },
    /// Delete all data of `start_key..end_key`, which no region of this store holds any more.
    Destroy {
        /// Id of the region that held the range, or 0 if it is unknown.
        region_id: RegionId,
        /// Start key of the range (inclusive).
        start_key: Bytes,
        /// End key of the range (exclusive). Empty means no upper bound.
        end_key: Bytes,
    },
}

/// The progress of a cancellable job, such as a snapshot installation.
///
/// ```text
///                start                finish
///   Pending ────────────► Running ────────────► Finished
///      │ cancel              │ │      fail
///      │              cancel │ └──────────────► Failed
///      ▼                     ▼
///   Cancelled ◄──────── Cancelling
///               worker
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum JobStatus {
    /// The worker has not started the job yet.
    Pending,
    /// The worker is running the job.
    Running,
    /// The job's owner has cancelled it, but the worker has not stopped yet.
    Cancelling,
    /// The job was cancelled, and the worker will not touch it again.
    Cancelled,
    /// The job is complete, and its result is durable.
    Finished,
    /// The background worker could not complete the job, such as installing a snapshot, and has stopped the
    /// store with a fatal error.
    Failed,
}

/// The [`JobStatus`] of one job, shared between the worker that runs the job and the peer that owns it.
#[derive(Debug)]
pub struct Job(AtomicU8);

impl Default for Job {
    fn default() -> Job {
        Job(AtomicU8::new(JobStatus::Pending as u8))
    }
}

impl Job {
    const ALL: [JobStatus; 6] = [
        JobStatus::Pending,
        JobStatus::Running,
        JobStatus::Cancelling,
        JobStatus::Cancelled,
        JobStatus::Finished,
        JobStatus::Failed,
    ];

    /// Returns the job's current status.
    pub fn status(&self) -> JobStatus {
        Job::ALL[usize::from(self.0.load(Ordering::Acquire))]
    }

    /// Marks the job as running. Called by the worker. Returns `false` if the job was cancelled and must not
    /// run.
    pub fn start(&self) -> bool {
        self.compare_and_set(JobStatus::Pending, JobStatus::Running)
    }

    /// Cancels the job. Called by its owner. Returns `true` if the worker will not touch the job again, and
    /// `false` if the worker is still running it and will stop soon.
    pub fn cancel(&self) -> bool {
        let was_pending = self.compare_and_set(JobStatus::Pending, JobStatus::Cancelled);
        was_pending || (!self.compare_and_set(JobStatus::Running, JobStatus::Cancelling) && self.is_over())
    }

    /// Returns whether the owner has cancelled the running job, so that the worker should stop.
    pub fn is_cancelling(&self) -> bool {
        self.status() == JobStatus::Cancelling
    }

    /// Records the job's `result`. Called by the worker. If the owner has cancelled the job, the status
    /// becomes `Cancelled` regardless of `result`.
    pub fn end(&self, result: JobStatus) {
        if !self.compare_and_set(JobStatus::Running, result) {
            self.compare_and_set(JobStatus::Cancelling, JobStatus::Cancelled);
        }
    }

    /// Returns whether the job is finished, failed or cancelled, so that the worker will not touch it again.
    pub fn is_over(&self) -> bool {
        matches!(self.status(), JobStatus::Cancelled | JobStatus::Finished | JobStatus::Failed)
    }

    fn compare_and_set(&self, from: JobStatus, to: JobStatus) -> bool {
        self.0.compare_exchange(from as u8, to as u8, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }
}

/// A task for the raftlog-gc worker: delete a region's compacted log entries. The worker fsyncs kvdb first,
/// because the Raft log is the write-ahead log of kvdb.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftLogGcTask {
    /// Id of the region whose entries are deleted.
    pub region_id: RegionId,
    /// Index of the first log entry to keep. The worker may keep more: it deletes an entry only if kvdb
    /// durably records that the log is truncated up to that entry.
    pub end_index: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pending_job_is_cancelled_immediately() {
        let job = Job::default();
        assert_eq!(job.status(), JobStatus::Pending);
        assert!(job.cancel());
        assert!(!job.start(), "the worker must not touch it");
        assert_eq!(job.status(), JobStatus::Cancelled);
        assert!(job.cancel(), "asking again changes nothing");
    }

    #[test]
    fn running_job_is_cancelled_when_its_worker_ends_it() {
        for result in [JobStatus::Finished, JobStatus::Cancelled, JobStatus::Failed] {
            let job = Job::default();
            assert!(job.start());
            assert!(!job.cancel(), "the worker is still at it");
            assert!(job.is_cancelling());
            assert!(!job.cancel());
            job.end(result);
            assert_eq!(job.status(), JobStatus::Cancelled, "whatever came of it");
            assert!(job.cancel());
        }
    }

    #[test]
    fn cancelling_an_ended_job_keeps_its_status() {
        for result in [JobStatus::Finished, JobStatus::Failed] {
            let job = Job::default();
            assert!(job.start());
            job.end(result);
            assert!(job.cancel(), "nobody touches it");
            assert_eq!(job.status(), result);
            assert!(!job.start());
            assert!(job.is_over());
        }
    }
}
