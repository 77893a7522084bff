//! The way of transactions to a cluster: what [`kv::client`] needs, over gRPC.

use std::time::Instant;

use bytes::Bytes;
use kv::client::{Call, Link, Lost};

use super::{Client, Failure, WAIT_MAX, WAIT_MIN};

impl Link for Client {
    async fn timestamp(&mut self) -> Result<u64, Lost> {
        self.pd.timestamp().await.map_err(|error| Lost {
            may_have_effect: false,
            is_refused: false,
            why: error.to_string(),
        })
    }

    async fn region_end(&mut self, key: &[u8]) -> Result<Bytes, Lost> {
        let info = self.region(key).await.map_err(|failure| self.lost(key, failure))?;
        Ok(info.region.end_key)
    }

    async fn send<C: Call>(&mut self, key: &[u8], call: C) -> Result<C::Answer, Lost> {
        self.attempt(key, call).await.map_err(|failure| self.lost(key, failure))
    }

    fn now_ms(&self) -> u64 {
        self.began.elapsed().as_millis() as u64
    }

    async fn rest(&mut self, attempts: u32) -> bool {
        let wait = (WAIT_MIN * 2u32.saturating_pow(attempts)).min(WAIT_MAX);
        // The waits that came before this one, about.
        let waited = WAIT_MIN * 2u32.saturating_pow(attempts.min(5)) + WAIT_MAX * attempts.saturating_sub(5);
        if attempts == 0 {
            self.first_attempt = Instant::now();
        }
        tokio::time::sleep(wait).await;
        // Attempts may take longer than the waits between them.
        waited.max(self.first_attempt.elapsed()) < self.options.timeout
    }
}

impl Client {
    /// Learns from a failure where to go next.
    fn lost(&mut self, key: &[u8], failure: Failure) -> Lost {
        let is_refused = matches!(failure, Failure::Refused(_));
        let (may_have_effect, why) = match failure {
            Failure::Leader(leader) => {
                if !self.follow(key, leader) {
                    self.forget(key);
                }
                (false, "the leader has changed".to_owned())
            }
            Failure::Regions(regions, store_id) => {
                self.forget(key);
                self.learn(regions, store_id);
                (false, "the region has changed".to_owned())
            }
            Failure::Again(why) | Failure::Refused(why) => {
                self.forget(key);
                (false, why)
            }
            Failure::Unknown(why) => {
                self.forget(key);
                (true, why)
            }
        };
        Lost { may_have_effect, is_refused, why }
    }
}
