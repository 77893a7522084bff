//! Received files that are not to go yet.

use std::sync::Arc;

use super::key::{Direction, SnapKey};
use super::registry::Registry;

/// Keeps a received file from being deleted as stale. Dropping it only ends that; a file that is still there after a restart was
/// either being installed, or goes.
pub struct SnapPin {
    inner: Arc<Registry>,
    key: SnapKey,
}

impl SnapPin {
    /// Its user is registered already.
    pub(super) fn new(inner: Arc<Registry>, key: SnapKey) -> SnapPin {
        SnapPin { inner, key }
    }

    /// Which.
    pub fn key(&self) -> &SnapKey {
        &self.key
    }

    /// Raft did not want it: the file goes, unless somebody else has pinned it.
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
