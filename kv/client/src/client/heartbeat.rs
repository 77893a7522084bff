//! Keeps the locks of a running transaction alive.
//!
//! Other clients judge a transaction by the TTL of its primary lock. A short TTL frees the keys soon after a
//! crash, so a live transaction extends it again and again.
//!
//! A TTL is measured in the scheduler's timestamps. Those jump forward when the scheduler restarts or its
//! clock is set, so each heartbeat takes the transaction's age from a new timestamp.

use std::time::{Duration, Instant};

use bytes::Bytes;
use kv::codec::encode_key;
use kv::txn::time::physical_ms;
use proto::kvrpcpb::TxnHeartBeatRequest;
use tokio::time::{sleep, timeout};

use super::router::{Router, deadline};

/// The age at which a transaction stops sending heartbeats, so that a forgotten one does not keep its locks
/// forever.
const AGE_MAX: Duration = Duration::from_secs(3600);
/// The pause after a failed heartbeat, and the shortest interval between two heartbeats.
const INTERVAL_MIN: Duration = Duration::from_millis(50);
/// The longest interval between two heartbeats. A jump of the timestamps may use up the rest of the TTL.
const INTERVAL_MAX: Duration = Duration::from_secs(1);

/// The contents of one transaction's heartbeats.
pub(super) struct Heartbeat {
    pub(super) primary: Bytes,
    pub(super) start_ts: u64,
    /// A time just before the transaction got `start_ts`.
    pub(super) started_at: Instant,
    /// The time for which the lock outlives each heartbeat.
    pub(super) ttl: Duration,
}

impl Heartbeat {
    /// Returns the time between two heartbeats.
    pub(super) fn interval(&self) -> Duration {
        (self.ttl / 3).clamp(INTERVAL_MIN, INTERVAL_MAX)
    }

    /// Sends heartbeats until the future is dropped, the first one after `pause`.
    pub(super) async fn run(&self, router: &Router, mut pause: Duration) -> ! {
        let (mut pd, mut skipped) = (router.pd.clone(), Duration::ZERO);
        while self.started_at.elapsed() < AGE_MAX {
            sleep(pause).await;
            // While the scheduler is down, the client's clock keeps the lock alive.
            if let Ok(Ok(now)) = timeout(self.interval() / 2, Box::pin(pd.timestamp())).await {
                let age = Duration::from_millis(physical_ms(now.saturating_sub(self.start_ts)));
                skipped = age.saturating_sub(self.started_at.elapsed());
            }
            let request = TxnHeartBeatRequest {
                primary_lock: self.primary.clone(),
                start_version: self.start_ts,
                // A lock's TTL counts from the start timestamp.
                advise_lock_ttl: (self.started_at.elapsed() + skipped + self.ttl.min(AGE_MAX)).as_millis()
                    as u64,
                context: None,
            };
            // The response does not matter: a missing lock is either not written yet, or fails the commit.
            let sent =
                Box::pin(router.send(&encode_key(&self.primary), request, true, deadline(Duration::ZERO)))
                    .await;
            pause = if sent.is_ok() { self.interval() } else { INTERVAL_MIN };
        }
        std::future::pending().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_are_sent_three_times_per_ttl_and_at_least_once_a_second() {
        for (ttl_ms, interval_ms) in [(300, 100), (3_000, 1_000), (600_000, 1_000)] {
            let (started_at, ttl) = (Instant::now(), Duration::from_millis(ttl_ms));
            let heartbeat = Heartbeat { primary: Bytes::new(), start_ts: 1, started_at, ttl };
            assert_eq!(heartbeat.interval(), Duration::from_millis(interval_ms));
        }
    }
}
