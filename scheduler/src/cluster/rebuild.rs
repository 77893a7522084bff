//! Decides when a scheduler whose state was lost, or is known to be outdated, may serve again.
//!
//! A majority of the stores proves nothing here. Stores that were declared lost do not know it, and can form
//! a majority of their own outdated list. Only the stores that took part in the forced recovery hold their
//! tombstones. So a rebuild ends only when **every store that any copy lists** has reported, is a tombstone,
//! or has been confirmed as missing by the administrator. Until then, no store can start, and the scheduler
//! neither accepts nor serves routes.
//!
//! An unfinished rebuild survives a restart of the scheduler, with the stores and tombstones that it has
//! found. The stores must then report again, and the administrator must confirm again.

use std::collections::BTreeSet;

use super::{Cluster, ClusterConfig};
use crate::change::{self, Change};
use crate::error::Result;
use crate::health::RebuildStatus;

/// The milliseconds for which a rebuild waits for unlisted stores, if all stores that have reported are just
/// starting. If every store of an outdated list was declared lost, that list names no survivor to wait for.
const WAIT_FOR_UNLISTED_MS: u64 = 10_000;

/// The progress of a rebuild since the scheduler started.
#[derive(Debug, Default)]
pub(super) struct Rebuild {
    /// The stores that the administrator has confirmed as missing, or `None` before the first confirmation.
    confirmed_missing: Option<BTreeSet<u64>>,
    /// The stores that were already running when they reported.
    pub(super) running_stores: BTreeSet<u64>,
}

impl Cluster {
    /// Creates an empty state for an existing cluster whose scheduler state was lost. The stores' reports
    /// then fill it.
    pub fn rebuilt(config: ClusterConfig) -> Cluster {
        let mut cluster = Cluster::new(config);
        cluster.was_bootstrapped = true;
        cluster.start_rebuild();
        cluster
    }

    /// Treats the state that was just loaded as outdated, so that the scheduler waits for all stores. Does
    /// nothing if the scheduler already serves, or if the cluster has no data yet.
    pub fn start_rebuild(&mut self) {
        if self.is_bootstrapped() && !self.reports.is_ready && self.rebuild.is_none() {
            (self.rebuild, self.was_bootstrapped) = (Some(Rebuild::default()), true);
            self.changes.push(Change::put_number(change::BOOTSTRAPPED, u64::MAX));
        }
    }

    /// Returns what the rebuild waits for, or `None` if no rebuild is in progress.
    pub fn rebuild_status(&self) -> Option<RebuildStatus> {
        let confirmed = self.rebuild.as_ref()?.confirmed_missing.as_ref();
        let is_awaited =
            |id: &u64| !self.reports.reported.contains(id) && confirmed.is_none_or(|ids| !ids.contains(id));
        Some(RebuildStatus {
            reported: self.reports.reported.iter().copied().filter(|id| !self.is_tombstone(*id)).collect(),
            awaited: self.stores(false).map(|store| store.id).filter(is_awaited).collect(),
        })
    }

    /// Lets a rebuild end without the reports of `store_ids`. These stores remain members of the cluster.
    /// Does nothing if no rebuild is in progress.
    ///
    /// # Errors
    /// [`Error::StoreNotFound`](crate::Error::StoreNotFound) if no report has listed one of the stores.
    /// Nothing changes then.
    pub fn confirm_missing(&mut self, store_ids: &[u64]) -> Result<()> {
        store_ids.iter().try_for_each(|id| self.store(*id).map(drop))?;
        // An administrator who has not seen any report cannot know which stores are missing.
        if let Some(rebuild) = self.rebuild.as_mut().filter(|_| !self.reports.reported.is_empty()) {
            rebuild.confirmed_missing.get_or_insert_default().extend(store_ids);
        }
        Ok(())
    }

    /// Returns whether the rebuild may end. `now_ms` is the time since the scheduler started.
    pub(super) fn can_finish_rebuild(&self, now_ms: u64) -> bool {
        let (Some(rebuild), Some(status)) = (&self.rebuild, self.rebuild_status()) else { return true };
        let has_running_store = status.reported.iter().any(|id| rebuild.running_stores.contains(id));
        let is_list_trusted =
            !self.stores.is_empty() && (has_running_store || now_ms >= WAIT_FOR_UNLISTED_MS);
        !status.reported.is_empty()
            && status.awaited.is_empty()
            && (is_list_trusted || rebuild.confirmed_missing.is_some())
    }
}
