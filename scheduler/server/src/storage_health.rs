//! The scheduler's view of its own storage: whether it is stalled, slow or nearly full.

use std::time::{Duration, Instant};

use runtime::page::{age, size};

/// The interval at which the writer thread tests the disk, so that an idle scheduler notices its failure too.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_secs(3);
/// The duration of a write from which the stores' heartbeats, which may wait for two writes, can time out.
const SLOW: Duration = Duration::from_secs(1);
/// The duration of a write from which the scheduler is stalled.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The error of a scheduler that is stalled.
pub(crate) const STALLED: &str = "The scheduler is stalled: a write of its state has not returned for 5 s, so \
    transactions fail. Check the scheduler's disk or etcd. The stores need no repair.";
/// The free disk space below which the scheduler warns, in bytes. Its journal can grow by this much.
const FREE_BYTES_MIN: u64 = 64 << 20;

/// The measurements of the thread that writes the scheduler's state.
#[derive(Clone, Copy, Default)]
pub(crate) struct StorageHealth {
    /// The start of the write in progress.
    pub(crate) writing_since: Option<Instant>,
    /// The duration of the last completed write.
    pub(crate) last_write: Duration,
    /// The free disk space in bytes, if the state is in a directory.
    pub(crate) free_bytes: Option<u64>,
}

impl StorageHealth {
    pub(crate) fn is_stalled(&self) -> bool {
        self.current_write() >= STALL_TIMEOUT
    }

    /// Returns for how long the write in progress has held up requests, if that is long enough to lose
    /// heartbeats.
    pub(crate) fn delay(&self) -> Option<Duration> {
        Some(self.current_write()).filter(|time| *time >= SLOW)
    }

    /// Returns the duration of the last write, or of the one in progress if that is longer.
    pub(crate) fn latency(&self) -> Duration {
        self.current_write().max(self.last_write)
    }

    /// Returns the worst problem of the storage, and its remedy.
    pub(crate) fn problem(&self) -> Option<String> {
        if self.is_stalled() {
            return Some(STALLED.to_owned());
        }
        if let Some(free) = self.free_bytes.filter(|free| *free < FREE_BYTES_MIN) {
            let free = size(free.max(1));
            return Some(format!(
                "The scheduler's disk has only {free} free. Free some space, or it will exit."
            ));
        }
        (self.latency() >= SLOW).then(|| {
            format!("The scheduler needs {} to write its state. Check its disk or etcd.", age(self.latency()))
        })
    }

    fn current_write(&self) -> Duration {
        self.writing_since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn storage_health_reports_stalls_slow_writes_and_low_space() {
        let healthy = StorageHealth { free_bytes: Some(FREE_BYTES_MIN), ..StorageHealth::default() };
        assert_eq!(healthy.problem(), None);
        for (health, text) in [
            (StorageHealth { writing_since: Some(Instant::now() - STALL_TIMEOUT), ..healthy }, "is stalled"),
            (StorageHealth { last_write: 2 * SLOW, ..healthy }, "needs 2 s"),
            (StorageHealth { free_bytes: Some(0), ..healthy }, "Free some space"),
        ] {
            assert!(health.problem().unwrap().contains(text), "{:?}", health.problem());
        }
    }
}
