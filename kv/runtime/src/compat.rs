//! The names that earlier releases gave to renamed methods.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::connections::{ConnectionLimit, ConnectionSlot, RequestGuard};
use crate::deadlocks::WaitGraph;
use crate::program::Signals;
use crate::units::Unit;

#[doc(hidden)]
impl ConnectionSlot {
    pub fn begin(self: &Arc<ConnectionSlot>) -> RequestGuard {
        self.begin_request()
    }
}

#[doc(hidden)]
impl ConnectionLimit {
    pub fn taken(&self) -> usize {
        self.open_connections()
    }
}

#[doc(hidden)]
impl WaitGraph {
    pub fn wait(&mut self, waiter: u64, holder: u64, duration: Duration, now: Instant) -> bool {
        self.record_wait(waiter, holder, duration, now)
    }
}

#[doc(hidden)]
impl Signals {
    pub async fn stop(&mut self) {
        self.recv().await
    }

    pub async fn close(&mut self, shutdown: impl Future<Output = Result<()>>) -> Result<()> {
        self.wait_for_shutdown(shutdown).await
    }
}

#[doc(hidden)]
impl Unit {
    pub fn of(name: &str) -> Unit {
        Unit::of_option(name)
    }

    pub fn accepted(self) -> &'static str {
        self.describe_syntax()
    }

    pub fn show(self, value: u64) -> String {
        self.format(value)
    }
}
