//! Tracks failed attempts to reach other stores. This limits how often the store logs such a failure, how
//! often it notifies Raft of it, and how often it retries a snapshot.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use runtime::throttled_log::ThrottledLog;

/// The minimum interval between two notifications to Raft that a peer is unreachable. After each one, the
/// leader has to find out again where the peer's log ends.
const REPORT_EVERY: Duration = Duration::from_millis(100);
/// The initial delay before a failed snapshot is reported to Raft. It doubles with each consecutive failure.
const SNAPSHOT_PAUSE_MIN: Duration = Duration::from_millis(250);
/// The maximum delay before a failed snapshot is reported to Raft.
const SNAPSHOT_PAUSE_MAX: Duration = Duration::from_secs(8);

/// A region, and the Raft id of one of its peers.
pub(super) type PeerKey = (u64, u64);

/// The recent delivery failures, by store and by peer.
#[derive(Default)]
pub(super) struct FailureTracker(Mutex<Failures>);

#[derive(Default)]
struct Failures {
    stores: BTreeMap<u64, ThrottledLog>,
    reported: BTreeMap<PeerKey, Instant>,
    failed_snapshots: BTreeMap<PeerKey, u32>,
}

impl FailureTracker {
    /// Records that a connection to a store broke or could not be opened, and logs that at a limited rate.
    pub(super) fn on_connection_failed(&self, store_id: u64, reason: &str) {
        let mut failures = self.lock();
        let failure_log = failures.stores.entry(store_id).or_default();
        let description = format!("store {store_id} cannot be reached");
        if let Some(line) = failure_log.on_failure(Instant::now(), &description, reason) {
            log::warn!("{line}");
        }
    }

    /// Records that a store accepts messages, and logs the recovery if it was unreachable.
    pub(super) fn on_store_reachable(&self, store_id: u64) {
        let outage = self
            .lock()
            .stores
            .get_mut(&store_id)
            .and_then(|failure_log| failure_log.on_success(Instant::now()));
        if let Some(time) = outage {
            log::info!("store {store_id} is reachable again after an outage of {time}");
        }
    }

    /// Returns whether to report `peer` as unreachable now, which is allowed once per `REPORT_EVERY`.
    pub(super) fn should_report_unreachable(&self, peer: PeerKey, now: Instant) -> bool {
        let mut failures = self.lock();
        let is_due =
            failures.reported.get(&peer).is_none_or(|last| now.duration_since(*last) >= REPORT_EVERY);
        if is_due {
            failures.reported.insert(peer, now);
        }
        is_due
    }

    /// Records a failed snapshot for `peer`. Returns the backoff before reporting it to Raft, which then
    /// retries.
    pub(super) fn on_snapshot_failed(&self, peer: PeerKey) -> Duration {
        let mut tracked = self.lock();
        let failures = tracked.failed_snapshots.entry(peer).or_default();
        *failures = failures.saturating_add(1);
        SNAPSHOT_PAUSE_MIN.saturating_mul(1 << (*failures - 1).min(16)).min(SNAPSHOT_PAUSE_MAX)
    }

    /// Resets the snapshot backoff of `peer` after a successful transfer.
    pub(super) fn on_snapshot_sent(&self, peer: PeerKey) {
        self.lock().failed_snapshots.remove(&peer);
    }

    fn lock(&self) -> MutexGuard<'_, Failures> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_snapshots_back_off_exponentially() {
        let failures = FailureTracker::default();
        let waits: Vec<u64> =
            (0..8).map(|_| failures.on_snapshot_failed((1, 2)).as_millis() as u64).collect();
        assert_eq!(waits, [250, 500, 1000, 2000, 4000, 8000, 8000, 8000]);
        failures.on_snapshot_sent((1, 2));
        assert_eq!(failures.on_snapshot_failed((1, 2)), SNAPSHOT_PAUSE_MIN);
        assert_eq!(failures.on_snapshot_failed((1, 3)), SNAPSHOT_PAUSE_MIN);
    }

    #[test]
    fn unreachable_reports_are_rate_limited_per_peer() {
        let failures = FailureTracker::default();
        let start = Instant::now();
        assert!(failures.should_report_unreachable((1, 2), start));
        assert!(failures.should_report_unreachable((1, 3), start));
        let times = (1..=1000).map(|millis| start + Duration::from_millis(millis));
        assert_eq!(times.filter(|now| failures.should_report_unreachable((1, 2), *now)).count(), 10);
    }
}
