//! A simulated store's requests for the commit timestamps of one-phase commits.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};

use kv::service::TimestampOracle;

use super::seam::Seam;

type Done = Box<dyn FnOnce(Option<u64>) + Send>;

/// Sends a store's requests for timestamps to the simulated scheduler, and keeps their callbacks.
pub struct SimOracle {
    seam: Seam,
    requests: AtomicU64,
    waiting: Mutex<BTreeMap<u64, Done>>,
}

impl SimOracle {
    /// Creates the oracle of the store that `seam` connects to the simulation.
    pub fn new(seam: Seam) -> SimOracle {
        SimOracle { seam, requests: AtomicU64::new(0), waiting: Mutex::default() }
    }

    /// Ends `request` with a timestamp, or with `None` if it has timed out. Only the first call counts.
    pub fn respond(&self, request: u64, ts: Option<u64>) {
        let done = self.waiting().remove(&request);
        if let Some(done) = done {
            done(ts);
        }
    }

    fn waiting(&self) -> MutexGuard<'_, BTreeMap<u64, Done>> {
        self.waiting.lock().expect("no code under test runs under this lock")
    }
}

impl TimestampOracle for SimOracle {
    fn timestamp(&self, done: Done) {
        let request = self.requests.fetch_add(1, Ordering::Relaxed);
        self.waiting().insert(request, done);
        self.seam.ask_timestamp(request);
    }
}
