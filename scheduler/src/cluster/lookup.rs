//! Lookup of regions by key, by range and by id.

use super::Cluster;
use crate::error::{Error, Result};
use crate::regions::RegionInfo;

impl Cluster {
    /// Returns the region that contains `key`.
    ///
    /// # Errors
    /// [`Error::NotBootstrapped`], [`Error::RegionNotFound`].
    pub fn region_at(&self, key: &[u8]) -> Result<&RegionInfo> {
        self.check_routable()?;
        self.regions.at(key).ok_or_else(|| not_found("contains", key))
    }

    /// Returns the region before the one that contains `key`.
    ///
    /// # Errors
    /// [`Error::NotBootstrapped`], [`Error::RegionNotFound`].
    pub fn region_before(&self, key: &[u8]) -> Result<&RegionInfo> {
        self.check_routable()?;
        self.regions.before(key).ok_or_else(|| not_found("comes before", key))
    }

    /// Returns the region with this id.
    ///
    /// # Errors
    /// [`Error::NotBootstrapped`], [`Error::RegionNotFound`].
    pub fn region(&self, id: u64) -> Result<&RegionInfo> {
        self.check_routable()?;
        self.regions.get(id).ok_or_else(|| Error::RegionNotFound(format!("no region has the id {id}")))
    }

    /// Returns at most `limit` regions that overlap `start..end`, in key order. An empty `end` means no upper
    /// bound.
    ///
    /// # Errors
    /// [`Error::NotBootstrapped`].
    pub fn scan_regions(&self, start: &[u8], end: &[u8], limit: usize) -> Result<Vec<&RegionInfo>> {
        self.check_routable()?;
        Ok(self.regions.scan(start, end, limit).collect())
    }

    /// Returns at most `limit` regions that overlap any of the sorted `ranges`, each region once. An empty
    /// end key means no upper bound.
    ///
    /// # Errors
    /// [`Error::NotBootstrapped`]; [`Error::Gap`] if `must_be_whole` is set and no known region contains some
    /// of the keys.
    pub fn scan_ranges<'a>(
        &'a self,
        ranges: &[(&[u8], &[u8])],
        limit: usize,
        must_be_whole: bool,
    ) -> Result<Vec<&'a RegionInfo>> {
        self.check_routable()?;
        let mut found: Vec<&RegionInfo> = Vec::new();
        for (start, end) in ranges {
            let mut covered = Some(*start);
            for info in self.regions.scan(start, end, usize::MAX) {
                let region = &info.region;
                if must_be_whole && covered.is_some_and(|key| key < region.start_key.as_ref()) {
                    break;
                }
                covered = (!region.end_key.is_empty()).then_some(region.end_key.as_ref());
                if found.last().is_none_or(|last| last.region.id != region.id) {
                    if found.len() == limit {
                        return Ok(found);
                    }
                    found.push(info);
                }
            }
            if let Some(key) = covered.filter(|key| must_be_whole && (end.is_empty() || key < end)) {
                return Err(Error::Gap(key.escape_ascii().to_string()));
            }
        }
        Ok(found)
    }
}

fn not_found(relation: &str, key: &[u8]) -> Error {
    Error::RegionNotFound(format!("no region {relation} the key {:?}", key.escape_ascii().to_string()))
}
