//! The scheduler's part in a forced recovery, after regions have lost a majority of their replicas.

use proto::metapb::{Region, Store, StoreState};

use super::Cluster;
use crate::change::{self, Change};
use crate::error::{Error, Result};
use crate::regions::Regions;

impl Cluster {
    /// Makes stores tombstones at once. They can never join again, and the other stores ignore their
    /// messages.
    ///
    /// # Errors
    /// [`Error::Invalid`] if no other store would be left. Nothing changes then.
    pub fn declare_lost(&mut self, store_ids: &[u64]) -> Result<()> {
        if self.stores(false).all(|store| store_ids.contains(&store.id)) {
            return Err(Error::Invalid(
                "if these stores were declared lost, no store would be left: restore a backup into a new \
                 cluster"
                    .to_owned(),
            ));
        }
        self.reserve_ids_in_use(store_ids.iter().copied().max().unwrap_or_default(), 0)?;
        for id in store_ids {
            // A rebuilt scheduler may know a lost store only from the peer lists of regions.
            let mut store = self.stores.get(id).cloned().unwrap_or(Store { id: *id, ..Store::default() });
            store.set_state(StoreState::Tombstone);
            self.save_store(store);
            self.stats.remove(id);
        }
        Ok(())
    }

    /// Forgets the regions that have a peer on one of `store_ids`. These stores have turned out to be
    /// tombstones, so the records may be from a history that a forced recovery has abandoned.
    pub(super) fn forget_regions_on(&mut self, store_ids: &[u64]) {
        let regions = self.regions.scan(b"", b"", usize::MAX);
        let regions = regions.filter(|info| store_ids.iter().any(|id| info.has_peer_on(*id)));
        let regions: Vec<Region> = regions.map(|info| info.region.clone()).collect();
        if !regions.is_empty() {
            self.forget_regions(&regions);
        }
    }

    /// Forgets the known regions that overlap one of the forcibly `recovered` regions, or share its id. A
    /// surviving replica may have an older epoch than the lost leader had, so its heartbeats would otherwise
    /// be rejected as stale.
    pub fn forget_regions(&mut self, recovered: &[Region]) {
        let overlapping = |region: &Region| {
            let found = self.regions.scan(&region.start_key, &region.end_key, usize::MAX);
            found.map(|info| info.region.id).chain([region.id]).collect::<Vec<u64>>()
        };
        let dropped: std::collections::BTreeSet<u64> = recovered.iter().flat_map(overlapping).collect();
        let mut kept = Regions::default();
        for info in self.regions.scan(b"", b"", usize::MAX).filter(|info| !dropped.contains(&info.region.id))
        {
            let inserted = kept.update(info.clone());
            debug_assert!(inserted.is_ok(), "known regions do not overlap");
        }
        if self.is_bootstrapped() {
            self.mark_bootstrapped();
        }
        self.regions = kept;
        self.changes.extend(dropped.into_iter().map(|id| Change::delete(change::key_of(change::REGION, id))));
    }
}
