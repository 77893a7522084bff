//! Keeps the locks of a running transaction alive.
//!
//! Other clients judge a transaction by the TTL of its primary lock. A short TTL frees the keys soon after a
//! crash, so a live transaction extends it again and again.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kv::codec::encode_key;
use proto::kvrpcpb::TxnHeartBeatRequest;
use tokio::time::sleep;

use super::router::{Router, deadline};

/// The age at which a transaction stops sending heartbeats, so that a forgotten one does not keep its locks
/// forever.
const AGE_MAX: Duration = Duration::from_secs(3600);
/// The pause after a failed heartbeat, and the shortest interval between two heartbeats.
const INTERVAL_MIN: Duration = Duration::from_millis(50);

/// The contents of one transaction's heartbeats.
pub(super) struct Heartbeat {
    pub(super) primary: Bytes,
    pub(super) start_ts: u64,
    /// A time just before the transaction got `start_ts`.
    pub(super) began: Instant,
    /// The time for which the lock outlives each heartbeat.
    pub(super) ttl: Duration,
}

impl Heartbeat {
    /// Returns the time between two heartbeats.
    pub(super) fn interval(&self) -> Duration {
        (self.ttl / 3).max(INTERVAL_MIN)
    }

    /// Sends heartbeats until the future is dropped, the first one after `pause`.
    pub(super) async fn run(&self, router: &Router, mut pause: Duration) -> Infallible {
        while self.began.elapsed() < AGE_MAX {
            sleep(pause).await;
            let request = TxnHeartBeatRequest {
                primary_lock: self.primary.clone(),
                start_version: self.start_ts,
                // A lock's TTL counts from the start timestamp.
                advise_lock_ttl: (self.began.elapsed() + self.ttl.min(AGE_MAX)).as_millis() as u64,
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
