//! The sources from which the status page and the metrics are rendered.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use super::board::Board;
use crate::metrics::Metrics;

/// What the pages show.
#[derive(Clone)]
pub struct Status {
    /// State of the store.
    pub board: Arc<Board>,
    /// Numbers of the process.
    pub metrics: Arc<Metrics>,
    /// When the process started.
    pub started: Instant,
    /// Where its data is.
    pub disk: Arc<Disk>,
}

/// The disk of a store.
pub struct Disk {
    /// Directory of the store.
    pub path: PathBuf,
    /// Writes are refused while there is less room than this.
    pub reserve_bytes: u64,
}
