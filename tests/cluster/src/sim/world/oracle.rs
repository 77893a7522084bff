//! The timestamp oracle of a simulated store. For a one-phase commit, the store itself must get a commit
//! timestamp from the scheduler, and this module sends those requests.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};

use kv::service::TimestampOracle;

use super::seam::IoHooks;

type TimestampCallback = Box<dyn FnOnce(Option<u64>) + Send>;

/// A store's timestamp oracle in the simulation. It sends each timestamp request to the simulated scheduler,
/// and keeps the request's callback until the response arrives or the request times out.
pub struct SimOracle {
    io_hooks: IoHooks,
    request_count: AtomicU64,
    callbacks: Mutex<BTreeMap<u64, TimestampCallback>>,
}

impl SimOracle {
    /// Creates the timestamp oracle of one store. It sends its requests through `io_hooks`, that store's
    /// connection to the simulation.
    pub fn new(io_hooks: IoHooks) -> SimOracle {
        SimOracle { io_hooks, request_count: AtomicU64::new(0), callbacks: Mutex::default() }
    }

    /// Completes the timestamp request with the number `request`, by passing `ts` to its callback. `ts` is
    /// `None` if the request has timed out. Does nothing if the request is already complete.
    pub fn respond(&self, request: u64, ts: Option<u64>) {
        let callback = self.lock_callbacks().remove(&request);
        if let Some(callback) = callback {
            callback(ts);
        }
    }

    fn lock_callbacks(&self) -> MutexGuard<'_, BTreeMap<u64, TimestampCallback>> {
        self.callbacks.lock().expect("no code under test runs under this lock")
    }
}

impl TimestampOracle for SimOracle {
    fn timestamp(&self, callback: TimestampCallback) {
        let request = self.request_count.fetch_add(1, Ordering::Relaxed);
        self.lock_callbacks().insert(request, callback);
        self.io_hooks.request_timestamp(request);
    }
}
