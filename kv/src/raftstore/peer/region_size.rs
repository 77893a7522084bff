//! Estimates a region's size, and decides when to measure it again.

use bytes::Bytes;

use crate::raftstore::msg::SizeFound;

/// The estimated size of a region's data: the result of the last scan, plus the bytes written since. Not
/// persisted.
///
/// ```text
///              enough was written, or it was never measured
///   known ─────────────────────────────────────────────────▶ being measured
///     ▲                                                            │
///     └────────────────────────────────────────────────────────────┘
/// ```
#[derive(Debug, Default)]
pub struct RegionSize {
    /// The result of the last successful scan.
    measured: Option<SizeFound>,
    /// Bytes written since the last scan began.
    written: u64,
    is_being_measured: bool,
    /// Log index of the latest split that this peer proposed as the leader, or 0 if there is none.
    split_proposed_at: u64,
}

impl RegionSize {
    /// Records that `bytes` bytes were written to the region.
    pub fn on_written(&mut self, bytes: u64) {
        self.written = self.written.saturating_add(bytes);
    }

    /// Returns whether a scan should start now, and records its start if so. A scan is due if the size is
    /// unknown, or if at least `threshold` bytes were written since the last one. Only one scan runs at a
    /// time.
    pub fn begin_look(&mut self, threshold: u64) -> bool {
        let is_due = self.measured.is_none() || self.written >= threshold;
        if !is_due || self.is_being_measured {
            return false;
        }
        (self.is_being_measured, self.written) = (true, 0);
        true
    }

    /// Records the result of a scan. `None` means that the scan failed, and keeps the previous result.
    pub fn end_look(&mut self, found: Option<SizeFound>) {
        self.is_being_measured = false;
        self.measured = found.or(self.measured.take());
    }

    /// Returns the split keys from the last scan. Empty unless the scan found the region too large at epoch
    /// `version`.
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

    /// Discards the estimate, because the region's range or data has been replaced.
    pub fn forget(&mut self) {
        (self.measured, self.written) = (None, 0);
    }

    /// Returns the region's estimated size in bytes, or 0 if it has not been measured.
    pub fn bytes(&self) -> u64 {
        self.measured.as_ref().map_or(0, |measured| measured.bytes + self.written)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_look_is_due_at_first_and_when_enough_was_written_since() {
        let mut size = RegionSize::default();
        assert!(size.begin_look(100) && !size.begin_look(100), "one at a time");
        size.on_written(60);
        size.end_look(Some(SizeFound { version: 1, bytes: 1000, split_keys: Vec::new() }));
        assert_eq!(size.bytes(), 1060);
        assert!(!size.begin_look(100));
        size.on_written(40);
        assert!(size.begin_look(100));
        size.end_look(None);
        assert_eq!(size.bytes(), 1000, "what was known before");
        size.forget();
        assert!(size.bytes() == 0 && size.begin_look(100));
    }
}
