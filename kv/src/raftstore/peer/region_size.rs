//! How large a region is, roughly, and when that is worth another look.

use bytes::Bytes;

use crate::raftstore::msg::SizeFound;

/// The size of a region's data: what the last look has found, and what was written since. Volatile.
///
/// ```text
///              enough was written, or nobody has looked yet
///   known ─────────────────────────────────────────────────▶ being measured
///     ▲                                                            │
///     └────────────────────────────────────────────────────────────┘
/// ```
#[derive(Debug, Default)]
pub struct RegionSize {
    /// What was found when somebody looked.
    measured: Option<SizeFound>,
    /// Bytes written since that look began.
    written: u64,
    is_being_measured: bool,
    /// Last entry by which this peer, as leader, has proposed to split the region; 0 if it has not.
    split_proposed_at: u64,
}

impl RegionSize {
    /// So many bytes were written.
    pub fn on_written(&mut self, bytes: u64) {
        self.written = self.written.saturating_add(bytes);
    }

    /// Whether to have a look now: nobody has had one yet, or `threshold` bytes were written since. The look begins then.
    pub fn begin_look(&mut self, threshold: u64) -> bool {
        let is_due = self.measured.is_none() || self.written >= threshold;
        if !is_due || self.is_being_measured {
            return false;
        }
        (self.is_being_measured, self.written) = (true, 0);
        true
    }

    /// The look has found this; `None` if it has failed.
    pub fn end_look(&mut self, found: Option<SizeFound>) {
        self.is_being_measured = false;
        self.measured = found.or(self.measured.take());
    }

    /// Where the region is to be cut, if it has been found too large in this `version`.
    pub fn split_keys(&self, version: u64) -> &[Bytes] {
        let found = self.measured.as_ref().filter(|found| found.version == version);
        found.map_or(&[], |found| &found.split_keys)
    }

    /// This peer proposes a split, by the entry at `index`.
    pub fn on_split_proposed(&mut self, index: u64) {
        self.split_proposed_at = index;
    }

    /// Whether such an entry stands behind `applied_index`.
    pub fn is_splitting(&self, applied_index: u64) -> bool {
        self.split_proposed_at > applied_index
    }

    /// The region has lost or gained keys: nobody knows its size.
    pub fn forget(&mut self) {
        (self.measured, self.written) = (None, 0);
    }

    /// About how many bytes it holds; 0 if nobody knows.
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
