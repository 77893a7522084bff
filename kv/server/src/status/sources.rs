//! The sources from which the status page and the metrics are rendered.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use super::board::Board;
use crate::metrics::Metrics;

/// The data from which the status page and the metrics are rendered.
#[derive(Clone)]
pub struct Status {
    /// State of the store.
    pub board: Arc<Board>,
    /// The store's counters and histograms.
    pub metrics: Arc<Metrics>,
    /// When the process started.
    pub started: Instant,
    /// The store's directory and disk reserve.
    pub disk: Arc<Disk>,
}

/// The disk of a store.
pub struct Disk {
    /// Directory of the store.
    pub path: PathBuf,
    /// The free space, in bytes, below which writes are rejected.
    pub reserve_bytes: u64,
}
