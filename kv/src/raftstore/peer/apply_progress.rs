//! The part of the log that a peer has sent to its apply FSM: its last index and its size.

use proto::eraftpb::Entry;
use raft::LogId;

/// The entries that a peer has sent to its apply FSM. Volatile.
///
/// Invariants: entries are handed on once, in order and without a gap; `compacting` only moves on; one report at most is asked for
/// at a time.
#[derive(Debug, Default)]
pub struct ApplyProgress {
    /// Last entry that was handed on.
    last_index: u64,
    /// About how many bytes of entries that were handed on the log still holds.
    bytes: u64,
    /// Last entry that this peer, as leader of that term, has asked to compact.
    compacting: LogId,
    /// Whether something waits until more is applied.
    wants_report: bool,
    /// Whether the apply side was asked to tell at once what has been applied, and has not told yet.
    report_asked: bool,
}

impl ApplyProgress {
    /// Of a peer that starts: everything up to `applied_index` has been applied, and the log holds so many bytes of it.
    pub fn new(applied_index: u64, bytes: u64) -> ApplyProgress {
        ApplyProgress { last_index: applied_index, bytes, ..ApplyProgress::default() }
    }

    /// A snapshot has taken the place of the log up to `applied_index`.
    pub fn restart(&mut self, applied_index: u64) {
        (self.last_index, self.bytes) = (applied_index, 0);
    }

    /// Entries are handed on: those behind the last ones.
    pub fn push(&mut self, entries: &[Entry]) {
        for entry in entries {
            let (last, next) = (self.last_index, entry.index);
            assert_eq!(next, last + 1, "entry {next} is handed on behind {last}");
            self.last_index = entry.index;
            self.bytes += entry.data.len() as u64;
        }
    }

    /// Last entry that was handed on.
    pub fn last_index(&self) -> u64 {
        self.last_index
    }

    /// About how many bytes of entries that were handed on the log still holds.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Something waits until more is applied: the peer is to hear of that at once.
    pub fn want_report(&mut self) {
        self.wants_report = true;
    }

    /// Whether to ask the apply side for a report now; it counts as asked then. The last report has told of `applied_index`.
    pub fn maybe_ask_report(&mut self, applied_index: u64) -> bool {
        // A question to which there is no answer would stay open, and keep the next one from being asked.
        let asks =
            std::mem::take(&mut self.wants_report) && !self.report_asked && applied_index != self.last_index;
        self.report_asked |= asks;
        asks
    }

    /// The apply side has told how far it is.
    pub fn on_report(&mut self) {
        self.report_asked = false;
    }

    /// The log began at `first_index`, and begins behind `truncated_index` now.
    pub fn truncate(&mut self, first_index: u64, truncated_index: u64) {
        // Entries of equal size, as a guess: the true sizes are not known any more.
        let before = u128::from(self.last_index.saturating_sub(first_index - 1));
        let left = u128::from(self.last_index.saturating_sub(truncated_index));
        // Not more than before, so it fits.
        self.bytes = (u128::from(self.bytes) * left).checked_div(before).unwrap_or(0) as u64;
    }

    /// This peer, as leader of `term`, asks to compact the log up to `index`.
    pub fn ask_compaction(&mut self, term: u64, index: u64) {
        self.compacting = LogId { term, index };
    }

    /// Up to which entry this peer, as leader of `term`, has asked to compact the log; 0 if it has not.
    pub fn asked_compaction(&self, term: u64) -> u64 {
        if self.compacting.term == term { self.compacting.index } else { 0 }
    }
}

#[doc(hidden)]
pub use self::ApplyProgress as HandedLog;

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(index: u64, bytes: usize) -> Entry {
        Entry { index, data: vec![0; bytes].into(), ..Entry::default() }
    }

    #[test]
    fn bytes_grow_with_what_is_handed_on_and_shrink_with_the_log() {
        let mut log = ApplyProgress::new(5, 0);
        log.push(&[entry(6, 100), entry(7, 0)]);
        log.push(&[]);
        log.push(&[entry(8, 50), entry(9, 50)]);
        assert_eq!((log.last_index(), log.bytes()), (9, 200));
        log.truncate(6, 6);
        assert_eq!(log.bytes(), 150, "a quarter of the entries is gone");
        log.truncate(7, 9);
        assert_eq!(log.bytes(), 0);
        log.truncate(10, 10);
        assert_eq!((log.last_index(), log.bytes()), (9, 0));
    }

    #[test]
    fn what_was_asked_counts_in_its_term_only_and_survives_a_snapshot() {
        let mut log = ApplyProgress::new(5, 70);
        assert_eq!(log.asked_compaction(6), 0);
        log.ask_compaction(6, 20);
        assert_eq!((log.asked_compaction(6), log.asked_compaction(7)), (20, 0));
        log.restart(30);
        assert_eq!((log.last_index(), log.bytes(), log.asked_compaction(6)), (30, 0, 20));
    }

    #[test]
    #[should_panic(expected = "entry 8 is handed on behind 6")]
    fn a_gap_is_a_bug() {
        ApplyProgress::new(5, 0).push(&[entry(6, 1), entry(8, 1)]);
    }
}
