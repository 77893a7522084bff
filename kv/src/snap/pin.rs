//! Pins, which protect received snapshot files from deletion.

use std::sync::Arc;

use super::key::{Direction, SnapKey};
use super::registry::Registry;

/// A guard that keeps the cleanup of unused snapshot files from deleting a received file. Dropping the guard
/// does not delete the file. The protection ends at a restart, which keeps only the files that are being
/// installed.
pub struct SnapPin {
    inner: Arc<Registry>,
    key: SnapKey,
}

impl SnapPin {
    /// Creates a guard that keeps the cleanup of unused files from deleting the received snapshot file of
    /// `key`. The caller must already have incremented the file's `users` count for this guard.
    pub(super) fn new(inner: Arc<Registry>, key: SnapKey) -> SnapPin {
        SnapPin { inner, key }
    }

    /// Returns the key of the pinned snapshot.
    pub fn key(&self) -> &SnapKey {
        &self.key
    }

    /// Drops this guard, and deletes the received snapshot file that it was protecting from cleanup. The file
    /// stays if another guard still protects it. Call this when Raft does not need the snapshot.
    pub fn discard(self) {
        self.inner.delete_files(|direction, key, file| {
            direction == Direction::Received && *key == self.key && file.users == 1
        });
    }
}

impl Drop for SnapPin {
    fn drop(&mut self) {
        self.inner.release(Direction::Received, &self.key);
    }
}
