//! The timestamp at which a backup reads, and the hold: a lease at the scheduler that keeps the GC safe point
//! below that timestamp.

use std::time::Duration;

use anyhow::{Result, anyhow};
use client::pd::{self, Pd};

use super::cluster::Cluster;

const RENEW_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// The consistent view of the cluster that a backup reads, identified by a timestamp.
///
/// The backup takes a lease at the scheduler, which keeps garbage collection and range deletions from deleting the
/// versions in this view. Dropping a `Snapshot` does not release the lease, so an interrupted backup can be resumed.
#[derive(Clone, Copy)]
pub(super) struct Snapshot {
    pub ts: u64,
    /// The duration of the backup's lease at the scheduler, counted from its last renewal. While the lease
    /// lasts, the scheduler keeps the GC safe point below the snapshot's timestamp.
    pub ttl: Duration,
}

impl Snapshot {
    /// Allocates a new snapshot timestamp, and holds the GC safe point below it for `ttl`.
    pub async fn take(cluster: &mut Cluster, ttl: Duration) -> Result<Snapshot> {
        // Only a hold stops a range deletion, so one must exist before the timestamp does.
        let earlier = Snapshot::take_and_hold(cluster, RENEW_INTERVAL_MAX).await?;
        let snapshot = Snapshot::take_and_hold(cluster, ttl).await?;
        earlier.release(cluster).await.map(|()| snapshot)
    }

    async fn take_and_hold(cluster: &mut Cluster, ttl: Duration) -> Result<Snapshot> {
        // With a very short `version_life_ms`, the safe point can pass a timestamp before it is held.
        loop {
            let snapshot =
                Snapshot { ts: cluster.call_scheduler(async |pd| pd.timestamp().await).await?, ttl };
            if cluster.call_scheduler(async |pd| snapshot.try_hold(pd).await).await? {
                return Ok(snapshot);
            }
        }
    }

    /// Renews the lease, and fails if it has ended. After a renewal, the snapshot is therefore still intact.
    pub async fn renew(self, cluster: &mut Cluster) -> Result<()> {
        let is_held = cluster.call_scheduler(async |pd| self.try_renew(pd).await).await?;
        if is_held { Ok(()) } else { Err(self.expired_error()) }
    }

    /// Periodically renews the lease. Returns, with an error, only if it has ended.
    pub async fn renew_periodically(self, mut pd: Pd) -> anyhow::Error {
        loop {
            tokio::time::sleep(self.renew_interval()).await;
            // If the scheduler is unavailable, the next renewal may still be in time.
            if let Ok(false) = self.try_renew(&mut pd).await {
                return self.expired_error();
            }
        }
    }

    /// Chooses the error to report for a failed backup. If the lease has ended, that is the likely cause of `error`.
    pub async fn explain_failure(self, pd: &mut Pd, error: anyhow::Error) -> anyhow::Error {
        if let Ok(false) = self.try_renew(pd).await { self.expired_error() } else { error }
    }

    pub async fn release(self, cluster: &mut Cluster) -> Result<()> {
        cluster.call_scheduler(async |pd| pd.hold_safe_point(&self.name(), 0, Duration::ZERO).await).await
    }

    /// Takes the lease. Returns `false` if the safe point has already reached the snapshot's timestamp.
    async fn try_hold(self, pd: &mut Pd) -> pd::Result<bool> {
        match pd.hold_safe_point(&self.name(), self.safe_point_max(), self.ttl).await {
            Err(pd::Error::Refused(_)) if pd.gc_safe_point().await? >= self.ts => Ok(false),
            result => result.map(|()| true),
        }
    }

    /// Renews the lease. Returns `false` if it has ended.
    async fn try_renew(self, pd: &mut Pd) -> pd::Result<bool> {
        match pd.renew_hold(&self.name(), self.safe_point_max(), self.ttl).await {
            Err(pd::Error::Refused(_)) => Ok(false),
            result => result.map(|()| true),
        }
    }

    /// Stores reject a read at the safe point itself, so the safe point must stay strictly below the snapshot.
    fn safe_point_max(self) -> u64 {
        self.ts.saturating_sub(1)
    }

    fn renew_interval(self) -> Duration {
        (self.ttl / 4).min(RENEW_INTERVAL_MAX)
    }

    fn name(self) -> String {
        format!("backup-{}", self.ts)
    }

    fn expired_error(self) -> anyhow::Error {
        anyhow!(
            "the backup cannot be completed, because the cluster no longer keeps its snapshot at the timestamp \
             {}. Delete its directory and start a new backup; a larger --resume-within allows longer \
             interruptions",
            self.ts
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn safe_point_hold_outlasts_two_failed_renewals() {
        for ttl in [1, 8, 3_600].map(Duration::from_secs) {
            assert!(3 * Snapshot { ts: 1, ttl }.renew_interval() < ttl, "{ttl:?}");
        }
    }
}
