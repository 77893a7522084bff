//! Estimates a region's size, and decides when to measure it again.

use bytes::Bytes;

use crate::engine::Cf;
use crate::modify::Modify;
use crate::raftstore::msg::SizeFound;

/// The region size in bytes below which a scan is cheap, and the balancer treats all regions alike.
const SMALL_BYTES: u64 = 1 << 20;
/// The size in bytes that a deletion is assumed to free, as long as this peer has seen no put from which to
/// estimate the size of a pair.
const UNKNOWN_PAIR_BYTES: u64 = 1 << 20;

/// The estimated size of a region's data: the result of the last scan, plus the bytes written since. Not
/// persisted.
///
/// ```text
///           enough was written or deleted, or never measured
///   known ─────────────────────────────────────────────────▶ being measured
///     ▲                                                            │
///     └────────────────────────────────────────────────────────────┘
/// ```
#[derive(Debug, Default)]
pub struct RegionSize {
    /// The region's size and split keys from the last successful scan of its data.
    measured: Option<SizeFound>,
    /// Bytes written to the region since the last scan of its size began.
    written: u64,
    /// Estimated bytes that were deleted since the last scan of the region's size began.
    deleted: u64,
    /// The number of puts that were sent to this peer, and their total size in bytes. Their average size is
    /// used to estimate how much a delete shrinks the region, because a delete does not carry the size of the
    /// deleted value.
    puts: (u64, u64),
    /// Whether a deletion was proposed whose effect must be measured, whatever the estimate in `deleted` says.
    needs_rescan: bool,
    /// Whether a batch of a range deletion or of garbage collection was proposed since the last split check, in
    /// a region that is not small.
    has_bulk_deletion: bool,
    /// The log index that must be applied before the rescan begins, so that it sees the deletion.
    rescan_at: Option<u64>,
    /// The term in which this peer, as the leader, last checked whether a rescan is due.
    term: u64,
    is_being_measured: bool,
    /// Log index of the latest split that this peer proposed as the leader, or 0 if there is none.
    split_proposed_at: u64,
}

impl RegionSize {
    /// Records that `bytes` bytes were written to the region.
    pub fn on_written(&mut self, bytes: u64) {
        self.written = self.written.saturating_add(bytes);
    }

    /// Updates the estimate of the region's deleted bytes with the proposed `writes`. Deleting a key is
    /// assumed to free as many bytes as the average put writes. Deleting a range is assumed to free a quarter
    /// of the region. Locks are ignored, because they are short-lived.
    ///
    /// A command that only deletes, and that `follows_read`, is a batch of a range deletion or of garbage
    /// collection. Its values may have any size, so it asks for a rescan. So does any deletion in a small
    /// region.
    pub(crate) fn on_proposed(&mut self, writes: &[Modify], follows_read: bool) {
        let is_bulk = follows_read && !writes.iter().any(|write| matches!(write, Modify::Put { .. }));
        for write in writes {
            let deleted = match write {
                Modify::Put { cf: Cf::Lock, .. } | Modify::Delete { cf: Cf::Lock, .. } => 0,
                Modify::Put { key, value, .. } => {
                    self.puts = (self.puts.0 + 1, self.puts.1 + (key.len() + value.len()) as u64);
                    0
                }
                Modify::Delete { .. } => self.puts.1.checked_div(self.puts.0).unwrap_or(UNKNOWN_PAIR_BYTES),
                Modify::DeleteRange { .. } => self.bytes().div_ceil(4),
            };
            self.deleted = self.deleted.saturating_add(deleted);
            let is_small = self.bytes() < SMALL_BYTES;
            self.needs_rescan |= deleted > 0 && (is_bulk || is_small);
            self.has_bulk_deletion |= deleted > 0 && is_bulk && !is_small;
        }
    }

    /// Returns whether a range deletion or garbage collection has run since the last call, in a region that is
    /// expensive to scan.
    pub(crate) fn take_bulk_deletion(&mut self) -> bool {
        std::mem::take(&mut self.has_bulk_deletion)
    }

    /// Returns `true`, once, when the region must be scanned again because of a deletion that has been applied
    /// by now. A new leader also rescans a region that has changed, because only the leader sees deletions.
    pub(crate) fn take_rescan(&mut self, term: u64, applied_index: u64, last_index: u64) -> bool {
        self.needs_rescan |= std::mem::replace(&mut self.term, term) != term && self.written > 0;
        if self.rescan_at.is_none() && std::mem::take(&mut self.needs_rescan) {
            self.rescan_at = Some(last_index);
        }
        !self.is_being_measured
            && self.rescan_at.take_if(|index| last_index.min(*index) <= applied_index).is_some()
    }

    /// Returns whether about a quarter of the region may have been deleted since the last scan began.
    pub(crate) fn may_have_shrunk(&self) -> bool {
        let measured = self.measured.as_ref().map_or(0, |measured| measured.bytes);
        self.bytes() >= SMALL_BYTES && self.deleted > 0 && self.deleted >= measured / 4
    }

    /// Returns the size that the last scan found, if that exceeds `limit` bytes and is expensive to scan.
    pub(crate) fn measured_above(&self, limit: u64) -> Option<u64> {
        self.measured.as_ref().map(|measured| measured.bytes).filter(|bytes| *bytes > limit.max(SMALL_BYTES))
    }

    /// Returns the bytes that must be written before a region with the size limit `limit` is scanned again.
    pub(crate) fn growth_threshold(&self, limit: u64) -> u64 {
        // Growth by less than a sixteenth of the limit is not worth another scan. A region that stays above the limit
        // cannot be split, and its scans would otherwise cost the square of its size.
        self.measured_above(limit).map_or(limit / 16, |bytes| bytes / 2)
    }

    /// Returns whether a scan of the region's size is running.
    pub(crate) fn is_being_measured(&self) -> bool {
        self.is_being_measured
    }

    /// Returns whether a scan of the region's size should start now, and records its start if so. A scan is
    /// due if the size is unknown, or if at least `threshold` bytes were written since the last one. Only one
    /// scan runs at a time.
    pub fn maybe_begin_scan(&mut self, threshold: u64) -> bool {
        let is_due = self.measured.is_none() || self.written >= threshold;
        if !is_due || self.is_being_measured {
            return false;
        }
        (self.is_being_measured, self.written, self.deleted) = (true, 0, 0);
        true
    }

    /// Records the result of a scan of the region's size. `None` means that the scan failed, and keeps the
    /// previous result.
    pub fn finish_scan(&mut self, found: Option<SizeFound>) {
        self.is_being_measured = false;
        self.measured = found.or(self.measured.take());
    }

    /// Returns the keys at which the region should be split, according to the last scan of its size.
    /// `version` is the version in the region's epoch. The result is empty if the scan saw another version,
    /// or did not find the region too large.
    pub fn split_keys(&self, version: u64) -> &[Bytes] {
        let found = self.measured.as_ref().filter(|found| found.version == version);
        found.map_or(&[], |found| &found.split_keys)
    }

    /// Records that this peer has proposed a split at log index `index`.
    pub fn on_split_proposed(&mut self, index: u64) {
        self.split_proposed_at = index;
    }

    /// Returns whether this peer has proposed a split that comes after `applied_index` in the log.
    pub fn is_splitting(&self, applied_index: u64) -> bool {
        self.split_proposed_at > applied_index
    }

    /// Discards the size estimate, because the region's range or data has been replaced.
    pub fn forget(&mut self) {
        (self.measured, self.written) = (None, 0);
    }

    /// Returns the region's estimated size in bytes, or 0 if it has not been measured. An empty region has
    /// the size 1, so that it differs from an unknown one.
    pub fn bytes(&self) -> u64 {
        self.measured.as_ref().map_or(0, |measured| (measured.bytes + self.written).max(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_scan_is_due_at_start_and_after_enough_writes() {
        let mut size = RegionSize::default();
        assert!(size.maybe_begin_scan(100) && !size.maybe_begin_scan(100), "one at a time");
        size.on_written(60);
        size.finish_scan(Some(SizeFound { version: 1, bytes: 1000, split_keys: Vec::new() }));
        assert_eq!(size.bytes(), 1060);
        assert!(!size.maybe_begin_scan(100));
        size.on_written(40);
        assert!(size.maybe_begin_scan(100));
        size.finish_scan(None);
        assert_eq!(size.bytes(), 1000, "what was known before");
        size.forget();
        assert!(size.bytes() == 0 && size.maybe_begin_scan(100));
    }

    #[test]
    fn the_scans_of_a_region_that_never_splits_cost_a_small_multiple_of_its_size() {
        let (mut size, limit, mut scanned) = (RegionSize::default(), 144 << 20, 0);
        for bytes in (1..=10_000).map(|mib| mib << 20) {
            size.on_written(1 << 20);
            if size.maybe_begin_scan(size.growth_threshold(limit)) {
                size.finish_scan(Some(SizeFound { version: 1, bytes, split_keys: Vec::new() }));
                scanned += bytes;
            }
        }
        assert!(scanned < 4 * size.bytes(), "{scanned} bytes were scanned");
    }

    #[test]
    fn only_a_bulk_deletion_in_a_large_region_postpones_the_scan() {
        let deletion = [Modify::Delete { cf: Cf::Default, key: "k".into() }];
        for (bytes, is_bulk, is_postponed) in
            [(SMALL_BYTES, true, true), (SMALL_BYTES, false, false), (SMALL_BYTES - 1, true, false)]
        {
            let mut size = RegionSize::default();
            size.finish_scan(Some(SizeFound { version: 1, bytes, split_keys: Vec::new() }));
            size.on_proposed(&deletion, is_bulk);
            assert_eq!(size.take_bulk_deletion(), is_postponed);
            assert!(!size.take_bulk_deletion(), "the deletion has ended");
            assert_eq!(size.take_rescan(0, 1, 1), is_bulk, "the scan is not forgotten");
        }
    }
}
