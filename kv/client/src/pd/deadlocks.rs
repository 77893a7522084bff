//! Requests to the scheduler's service `controlpb.Deadlocks`.

use std::time::Duration;

use rpc::controlpb::WaitRequest;
use rpc::controlpb::deadlocks_client::DeadlocksClient;

use super::{Pd, Result};

impl Pd {
    /// Reports to the scheduler's deadlock detector that the transaction `waiter` will wait up to `duration`
    /// for a lock of the transaction `holder`. Both are start timestamps. Returns whether this wait would be
    /// a deadlock. A duration of zero reports that the wait has ended.
    ///
    /// # Errors
    /// See [`Error`](super::Error).
    pub async fn report_wait(&mut self, waiter: u64, holder: u64, duration: Duration) -> Result<bool> {
        let request = WaitRequest { waiter, holder, duration_ms: duration.as_millis() as u64 };
        let response = DeadlocksClient::new(self.leader.channel().await).wait(request).await;
        Ok(self.received(response)?.is_deadlock)
    }
}
