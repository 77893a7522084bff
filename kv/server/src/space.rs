//! Rejects writes while the disk is nearly full.
//!
//! A write that fails on a full disk stops the store, because the state of the disk is then unknown. A
//! rejected write only returns an error to its client.
//!
//! In a cluster, the raftstore rejects the writes, since it also knows the disk usage of the other peers.
//! This module does so for a standalone store. For both kinds, it tells the client the threshold, and
//! records an event when space runs low or recovers.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kv::storage::{Callback, Error, KeyRange, Modify, Reader, Result, Storage};
use proto::errorpb;
use proto::kvrpcpb::Context;
use runtime::disk::capacity;

use crate::config::ServerConfig;
use crate::status::Board;
use crate::stopping::Stopping;

/// The interval between checks of free disk space.
const INTERVAL: Duration = Duration::from_secs(1);

/// A storage that rejects writes while its disk has less free space than the store's reserve. Reads are still
/// served, and deletions are accepted while half of `reserve_bytes` is free.
pub struct Guarded {
    storage: Arc<dyn Storage>,
    is_low: Arc<AtomicBool>,
    reserve: Reserve,
    /// Whether `storage` rejects the writes by itself, so that only the explanation is added here.
    is_replicated: bool,
}

impl Guarded {
    /// Wraps `storage`, and monitors the disk until `stopping` fires.
    pub fn new(
        storage: Arc<dyn Storage>,
        config: &ServerConfig,
        board: Arc<Board>,
        stopping: Stopping,
    ) -> Guarded {
        let (is_low, _) = watch(config, board.clone(), stopping);
        Guarded { storage, is_low, reserve: Reserve::new(config, board), is_replicated: false }
    }

    /// Leaves the decision about each write to the raftstore.
    pub(crate) fn replicated(self) -> Guarded {
        Guarded { is_replicated: true, ..self }
    }
}

/// The disk space that a store keeps free.
struct Reserve {
    path: PathBuf,
    configured_bytes: u64,
    board: Arc<Board>,
}

impl Reserve {
    fn new(config: &ServerConfig, board: Arc<Board>) -> Reserve {
        Reserve { path: config.path.clone(), configured_bytes: config.reserve_bytes, board }
    }

    fn bytes(&self) -> u64 {
        self.board.merges.reserve(self.configured_bytes)
    }

    fn is_reached(&self) -> bool {
        is_below(&self.path, self.bytes())
    }

    /// Returns the error message for a rejected write, with the current threshold.
    fn explain(&self) -> String {
        let (path, bytes) = (self.path.display(), self.bytes());
        let raised =
            if bytes > self.configured_bytes { ", raised for the next merge of table files" } else { "" };
        format!(
            "the disk of {path} has less than {bytes} bytes left (reserve_bytes{raised}): free some space, or \
             stop the store and move its directory to a larger disk"
        )
    }

    /// Updates `is_low`, and records an event if it changes.
    fn check(&self, is_low: &AtomicBool) {
        let is_reached = self.is_reached();
        match (is_low.swap(is_reached, Ordering::Relaxed), is_reached) {
            (false, true) => self.board.log_event(self.explain()),
            (true, false) => self
                .board
                .log_event("the disk has enough free space again: the store accepts writes".to_owned()),
            _ => {}
        }
    }
}

/// Monitors free disk space until `stopping` fires, and records an event on `board` when space runs low or
/// recovers. Returns a flag that is set while space is low, and the error message for a write that is
/// rejected now.
pub fn watch(config: &ServerConfig, board: Arc<Board>, stopping: Stopping) -> (Arc<AtomicBool>, String) {
    let (reserve, is_low) = (Reserve::new(config, board), Arc::new(AtomicBool::new(false)));
    reserve.check(&is_low);
    let result = (is_low.clone(), reserve.explain());
    tokio::spawn(async move {
        while tokio::time::timeout(INTERVAL, stopping.wait()).await.is_err() {
            reserve.check(&is_low);
        }
    });
    result
}

/// Adds `reason` to the message of `error`, if the raftstore has rejected a write for lack of disk space.
fn with_reason(mut error: Error, reason: &str) -> Error {
    if let Error::Region(error) = &mut error
        && let Some(disk_full) = &mut error.disk_full
    {
        error.message += &format!(". On the leader's store, {reason}");
        disk_full.reason.clone_from(&error.message);
    }
    error
}

/// Returns whether fewer than `reserve` bytes are free. Returns `false` if the file system cannot be queried.
fn is_below(path: &Path, reserve: u64) -> bool {
    capacity(path).is_ok_and(|(_, free)| free < reserve)
}

impl Storage for Guarded {
    fn async_snapshot(&self, context: &Context, callback: Callback<Box<dyn Reader>>) {
        self.storage.async_snapshot(context, callback);
    }

    fn unconfirmed_snapshot(&self, context: &Context) -> Option<Box<dyn Reader>> {
        self.storage.unconfirmed_snapshot(context)
    }

    fn async_write(&self, context: &Context, guard_term: u64, modifies: Vec<Modify>, callback: Callback<()>) {
        let may_delete = || {
            Modify::add_no_data(&modifies) && !is_below(&self.reserve.path, self.reserve.configured_bytes / 2)
        };
        if !self.is_low.load(Ordering::Relaxed) || may_delete() {
            self.storage.async_write(context, guard_term, modifies, callback);
            return;
        }
        let reason = self.reserve.explain();
        if self.is_replicated {
            let explained =
                move |result: Result<()>| callback(result.map_err(|error| with_reason(error, &reason)));
            return self.storage.async_write(context, guard_term, modifies, Box::new(explained));
        }
        let store_id = context.peer.map(|peer| peer.store_id).into_iter().collect();
        let disk_full = errorpb::DiskFull { store_id, reason: reason.clone() };
        let error =
            errorpb::Error { message: reason, disk_full: Some(disk_full), ..errorpb::Error::default() };
        callback(Err(Error::Region(Box::new(error))));
    }

    fn writable_range(&self, context: &Context) -> Result<KeyRange> {
        self.storage.writable_range(context)
    }
}
