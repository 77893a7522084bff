//! The service `controlpb.Deadlocks`, to which stores report the transactions that wait for locks.

use std::sync::PoisonError;
use std::time::{Duration, Instant};

use rpc::controlpb::deadlocks_server::Deadlocks;
use rpc::controlpb::{WaitRequest, WaitResponse};
use tonic::{Request, Response};

use super::{Reply, Service};

#[tonic::async_trait]
impl Deadlocks for Service {
    async fn wait(&self, request: Request<WaitRequest>) -> Reply<WaitResponse> {
        // A cycle is found only if all stores report to the same scheduler.
        self.leadership()?;
        let WaitRequest { waiter, holder, duration_ms } = request.into_inner();
        let mut waits = self.inner.waits.lock().unwrap_or_else(PoisonError::into_inner);
        let is_deadlock =
            waits.record_wait(waiter, holder, Duration::from_millis(duration_ms), Instant::now());
        Ok(Response::new(WaitResponse { is_deadlock }))
    }
}
