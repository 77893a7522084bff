//! Handles to the parts of a running store that supply the data for its status page and its metrics.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use super::board::Board;
use crate::metrics::Metrics;

/// The data from which the status page and the metrics are rendered.
#[derive(Clone)]
pub struct Status {
    /// The shared record of the store's state, such as its identity and the status of its peers. The Raft
    /// threads keep it up to date.
    pub board: Arc<Board>,
    /// The store's counters and histograms.
    pub metrics: Arc<Metrics>,
    /// The time at which the process started.
    pub started: Instant,
    /// The store's directory, and the amount of disk space that the store keeps free.
    pub disk: Arc<Disk>,
}

/// The disk of a store.
pub struct Disk {
    /// The store's directory.
    pub path: PathBuf,
    /// The free space, in bytes, below which writes are rejected.
    pub reserve_bytes: u64,
}
