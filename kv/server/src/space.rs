//! Rejects writes while the disk is nearly full.
//!
//! A write that fails on a full disk stops the store, because the state of the disk is then unknown. A
//! rejected write only returns an error to its client.
//!
//! In a cluster, the raftstore rejects the writes, since it also knows the disk usage of the other peers.
//! This module does so for a standalone store. For both kinds, it records an event when space runs low or
//! recovers.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kv::storage::{Callback, Error, KeyRange, Modify, Reader, Result, Storage};
use proto::errorpb;
use proto::kvrpcpb::Context;

use crate::config::ServerConfig;
use crate::status::Board;
use crate::stopping::Stopping;

// Release 03cb27d had this here.
#[doc(hidden)]
pub use runtime::disk::capacity;

/// The interval between checks of free disk space.
const INTERVAL: Duration = Duration::from_secs(1);

/// A storage that rejects writes while less than `reserve_bytes` of its disk is free. Reads are still served,
/// and deletions are accepted while half of that amount is free.
pub struct Guarded {
    storage: Arc<dyn Storage>,
    is_low: Arc<AtomicBool>,
    reason: String,
    path: PathBuf,
    reserve_bytes: u64,
}

impl Guarded {
    /// Wraps `storage`, and monitors the disk until `stopping` fires.
    pub fn new(
        storage: Arc<dyn Storage>,
        config: &ServerConfig,
        board: Arc<Board>,
        stopping: Stopping,
    ) -> Guarded {
        let (is_low, reason) = watch(config, board, stopping);
        Guarded { storage, is_low, reason, path: config.path.clone(), reserve_bytes: config.reserve_bytes }
    }
}

/// Monitors free disk space until `stopping` fires, and records an event on `board` when space runs low or
/// recovers. Returns a flag that is set while space is low, and the error message for rejected writes.
pub fn watch(config: &ServerConfig, board: Arc<Board>, stopping: Stopping) -> (Arc<AtomicBool>, String) {
    let (path, reserve) = (config.path.clone(), config.reserve_bytes);
    let reason = format!(
        "the disk of {} has less than {reserve} bytes left (reserve_bytes), or too little for the next \
         merge of table files: free some space, or stop the store and move its directory to a larger disk",
        path.display()
    );
    let is_low = Arc::new(AtomicBool::new(is_below(&path, board.merges.reserve(reserve))));
    if is_low.load(Ordering::Relaxed) {
        board.log_event(reason.clone());
    }
    tokio::spawn(poll_free_space(path, reserve, is_low.clone(), board, stopping, reason.clone()));
    (is_low, reason)
}

async fn poll_free_space(
    path: PathBuf,
    reserve: u64,
    is_low: Arc<AtomicBool>,
    board: Arc<Board>,
    stopping: Stopping,
    reason: String,
) {
    while tokio::time::timeout(INTERVAL, stopping.wait()).await.is_err() {
        let is_below = is_below(&path, board.merges.reserve(reserve));
        match (is_low.swap(is_below, Ordering::Relaxed), is_below) {
            (false, true) => board.log_event(reason.clone()),
            (true, false) => {
                board.log_event("the disk has enough free space again: the store accepts writes".to_owned())
            }
            _ => {}
        }
    }
}

/// Returns whether fewer than `reserve` bytes are free. Returns `false` if the file system cannot be queried.
fn is_below(path: &Path, reserve: u64) -> bool {
    capacity(path).is_ok_and(|(_, free)| free < reserve)
}

impl Storage for Guarded {
    fn async_snapshot(&self, context: &Context, callback: Callback<Box<dyn Reader>>) {
        self.storage.async_snapshot(context, callback);
    }

    fn async_write(&self, context: &Context, guard_term: u64, modifies: Vec<Modify>, callback: Callback<()>) {
        let may_delete = || Modify::add_no_data(&modifies) && !is_below(&self.path, self.reserve_bytes / 2);
        if !self.is_low.load(Ordering::Relaxed) || may_delete() {
            self.storage.async_write(context, guard_term, modifies, callback);
            return;
        }
        let store_id = context.peer.map(|peer| peer.store_id).into_iter().collect();
        let disk_full = errorpb::DiskFull { store_id, reason: self.reason.clone() };
        let error = errorpb::Error {
            message: self.reason.clone(),
            disk_full: Some(disk_full),
            ..errorpb::Error::default()
        };
        callback(Err(Error::Region(Box::new(error))));
    }

    fn writable_range(&self, context: &Context) -> Result<KeyRange> {
        self.storage.writable_range(context)
    }
}
