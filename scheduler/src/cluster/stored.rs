//! Restores the scheduler's in-memory state from the key-value pairs that it has persisted. Also upgrades
//! state that an older release wrote.

use std::collections::BTreeMap;

use prost::Message;
use proto::metapb::{Region, Store};
use proto::recoverypb::KeyFormat;

use super::rebuild::Rebuild;
use super::time::Hold;
use super::{Cluster, ClusterConfig};
use crate::change::{self, Change, FORMAT_VERSION};
use crate::error::Result;
use crate::ids::IdAllocator;
use crate::options::Options;
use crate::regions::RegionInfo;
use crate::tso::{LOGICAL_MAX, Tso};

impl Cluster {
    /// Loads a cluster from its persisted keys and values. Returns `None` if `pairs` is empty.
    ///
    /// # Errors
    /// [`Error::Corrupt`](crate::Error::Corrupt) if a scheduler did not write them.
    pub fn load(pairs: impl IntoIterator<Item = (Vec<u8>, Vec<u8>)>) -> Result<Option<Cluster>> {
        let pairs: BTreeMap<Vec<u8>, Vec<u8>> = pairs.into_iter().collect();
        let Some(identity) = pairs.get(change::CLUSTER) else {
            return if pairs.is_empty() { Ok(None) } else { Err(change::corrupt(change::CLUSTER)) };
        };
        let [cluster_id, replicas] = change::numbers(change::CLUSTER, identity)?;
        let mut cluster = Cluster::empty(ClusterConfig { cluster_id, replicas: replicas as usize });
        for (key, value) in &pairs {
            cluster.load_pair(key, value)?;
        }
        if let Some(value) = pairs.get(change::BOOTSTRAPPED) {
            let complete_at = change::number(change::BOOTSTRAPPED, value)?;
            let is_rebuilding = complete_at > cluster.reports.revision.max(1) || cluster.stores.is_empty();
            cluster.rebuild = is_rebuilding.then(Rebuild::default);
        }
        cluster.set_options(Options::default());
        cluster.clock.advance(cluster.tso.physical(), 0);
        cluster.reports.loaded = (cluster.reports.revision, cluster.tso.physical());
        Ok(Some(cluster))
    }

    fn load_pair(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        let corrupt = |_| change::corrupt(key);
        let name = |prefix: &[u8]| String::from_utf8_lossy(&key[prefix.len()..]).into_owned();
        match key {
            change::CLUSTER => {}
            change::FORMAT => self.format = change::number(key, value)?,
            change::IDS => self.ids = IdAllocator::new(change::number(key, value)?),
            change::TSO => self.tso = Tso::new(change::number(key, value)?),
            change::GC => self.gc_safe_point = change::number(key, value)?,
            change::BOOTSTRAPPED => self.was_bootstrapped = true,
            change::REVISION => self.reports.revision = change::number(key, value)?,
            change::KEY_FORMAT => {
                let format = i32::try_from(change::number(key, value)?).ok();
                let format = format.and_then(|format| KeyFormat::try_from(format).ok());
                self.key_format = format.ok_or_else(|| change::corrupt(key))?;
            }
            // An option that this version does not know has no effect.
            _ if key.starts_with(change::OPTION) => {
                self.overrides.insert(name(change::OPTION), change::number(key, value)?);
            }
            _ if key.starts_with(change::HOLD) => {
                let [safe_point, until_ms] = change::numbers(key, value)?;
                self.holds.insert(name(change::HOLD), Hold { safe_point, until_ms });
            }
            _ if key.starts_with(change::GENERATION) => {
                let store_id = change::number(key, &key[change::GENERATION.len()..])?;
                self.reports.generations.insert(store_id, change::number(key, value)?);
            }
            _ if key.starts_with(change::STORE) => {
                let store = Store::decode(value).map_err(corrupt)?;
                self.stores.insert(store.id, store);
            }
            _ if key.starts_with(change::REGION) => {
                let region = Region::decode(value).map_err(corrupt)?;
                // A crash during a write may have left old regions beside the one that replaced them.
                let id = region.id;
                let replaced = self.regions.update(RegionInfo { region, ..RegionInfo::default() });
                let replaced = replaced.unwrap_or_else(|_| vec![id]);
                let old = replaced.into_iter().map(|id| Change::delete(change::key_of(change::REGION, id)));
                self.changes.extend(old);
            }
            _ => return Err(change::corrupt(key)),
        }
        Ok(())
    }

    /// Upgrades the persistent state of a new or loaded cluster to [`FORMAT_VERSION`]. The version number is
    /// written last, so an interrupted upgrade is repeated.
    pub fn upgrade_format(&mut self) {
        if self.format >= FORMAT_VERSION {
            return;
        }
        // The state may be an old copy, so these stores must be heard before anything is allocated.
        for store_id in self.stores.keys().copied().collect::<Vec<u64>>() {
            self.raise_generation(store_id, 0);
        }
        // Format 1 accepted a safe point in the future. Every timestamp that was ever allocated is below the
        // saved time, so the transactions that it rejected so far stay rejected.
        let allocated = self.tso.physical() * LOGICAL_MAX;
        if self.gc_safe_point > allocated {
            log::warn!(
                "the GC safe point {} was in the future and has been lowered to timestamp {allocated}: \
                 restart the stores, so that they use the lowered safe point",
                self.gc_safe_point
            );
            self.gc_safe_point = allocated;
            self.changes.push(Change::put_number(change::GC, allocated));
        }
        self.format = FORMAT_VERSION;
        self.changes.push(Change::put_number(change::FORMAT, FORMAT_VERSION));
    }
}
