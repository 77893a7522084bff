//! Decommissioning of stores. A store's replicas move to other stores, and then it becomes a tombstone.
//!
//! ```text
//!          leave                    no region has a peer there
//!   Up ──────────▶ Offline ─────────────────────────────────────▶ Tombstone
//!      ◀──────────
//!          stay
//! ```

use proto::metapb::StoreState;

use super::{Cluster, is_tombstone};
use crate::error::{Error, Result};

/// The time without a heartbeat, in milliseconds, after which a store counts as not running when an
/// administrator asks to decommission it. The time runs from that store's last heartbeat to the scheduler's
/// latest contact with any store.
///
/// The distinction matters because a running store may be decommissioned only if enough other stores remain
/// to hold all replicas. This check is skipped for a store that is not running, because its replicas are
/// already unavailable.
const SILENT_MS: u64 = 5000;

impl Cluster {
    /// Starts decommissioning a store. Its replicas move to other stores, whether or not it is running.
    ///
    /// # Errors
    /// [`Error::StoreNotFound`], [`Error::StoreTombstone`]; [`Error::StoreNeeded`] if the store is running,
    /// and too few stores would remain for all replicas.
    pub fn decommission(&mut self, store_id: u64) -> Result<()> {
        let (_, stats) = self.store(store_id)?;
        let is_stopped = stats.is_some_and(|stats| stats.is_stopping)
            || self.liveness.silent_ms_at_last_contact(store_id) >= SILENT_MS;
        let others = self.usable_stores().filter(|id| *id != store_id).count();
        if others < self.config.replicas && !(is_stopped && others > 0) {
            return Err(Error::StoreNeeded { store_id, others, replicas: self.config.replicas });
        }
        self.set_state(store_id, StoreState::Offline)
    }

    /// Cancels the decommissioning of a store. The store keeps the replicas that it still has.
    ///
    /// # Errors
    /// [`Error::StoreNotFound`]; [`Error::StoreTombstone`] if the decommissioning has finished.
    pub fn cancel_decommission(&mut self, store_id: u64) -> Result<()> {
        self.set_state(store_id, StoreState::Up)
    }

    fn set_state(&mut self, store_id: u64, state: StoreState) -> Result<()> {
        let (store, _) = self.store(store_id)?;
        if is_tombstone(store) {
            return Err(Error::StoreTombstone(store_id));
        }
        let mut store = store.clone();
        store.set_state(state);
        self.save_store(store);
        Ok(())
    }

    /// Marks decommissioned stores that have no replica left as tombstones.
    pub(super) fn tombstone_empty_stores(&mut self) {
        let is_drained = |id: u64| self.regions.loads().of(id).regions.is_empty();
        let leaving = self.stores.values().filter(|store| store.state() == StoreState::Offline);
        let drained: Vec<u64> = leaving.map(|store| store.id).filter(|id| is_drained(*id)).collect();
        if drained.is_empty() || !self.is_routing_current() {
            return;
        }
        for store_id in drained {
            // The store exists and is not a tombstone, so this cannot fail.
            let result = self.set_state(store_id, StoreState::Tombstone);
            debug_assert!(result.is_ok(), "cannot mark store {store_id} as a tombstone: {result:?}");
            self.stats.remove(&store_id);
        }
    }

    /// Returns whether this scheduler's region map is up to date: every key is in a region whose leader has
    /// sent it a heartbeat. A scheduler that started from an old or rebuilt state may lack some regions. A
    /// store could then look empty, and be marked as a tombstone, although it still holds replicas.
    fn is_routing_current(&self) -> bool {
        let (regions, led) = self.count_regions();
        let may_be_outdated = !self.reports.generations.is_empty() && self.is_bootstrapped();
        !may_be_outdated || (regions == led && self.scan_ranges(&[(b"", b"")], usize::MAX, true).is_ok())
    }
}
