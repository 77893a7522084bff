//! Tracks the log entries that a peer has sent to its apply FSM: the index of the last one, and their total
//! size.

use std::collections::VecDeque;

use proto::eraftpb::Entry;
use raft::LogId;

/// A peer's bookkeeping for its committed log entries. It records which entries were sent to the apply FSM,
/// their size, and how far the peer has proposed to compact them. It is not persisted.
///
/// Invariants:
/// - Each entry is sent once, in order and without gaps.
/// - The index up to which compaction has been proposed never decreases.
/// - The peer has at most one unanswered request for the apply FSM's applied index.
#[derive(Debug, Default)]
pub struct ApplyProgress {
    /// Index of the last entry that was sent to the apply FSM.
    last_index: u64,
    /// Approximate size in bytes of the entries that were sent to the apply FSM and are not compacted yet.
    bytes: u64,
    /// An upper bound on the total size in bytes of the log entries that are not compacted yet. Unlike the
    /// estimate in the field `bytes`, it holds even if the entries differ greatly in size.
    bytes_at_most: u64,
    /// The truncated index that `bytes` already accounts for.
    truncated_index: u64,
    /// The last index and the size in bytes of each batch of entries that may not be applied yet.
    unapplied: VecDeque<(u64, u64)>,
    /// The sum of the sizes in `unapplied`.
    unapplied_bytes: u64,
    /// A pair `(index, tick)` that shows for how long the log has not grown. `index` is the log's last index
    /// when the leader last looked. `tick` is the time at which the leader first saw that index, in ticks of
    /// its clock.
    idle: (u64, u64),
    /// The latest log compaction that this peer has proposed: the index up to which it compacts, and the term
    /// in which the peer proposed it.
    compacting: LogId,
    /// Whether the peer is waiting for the applied index to advance.
    wants_report: bool,
    /// Whether the peer has requested a progress report from the apply FSM and has not received it yet.
    report_asked: bool,
}

impl ApplyProgress {
    /// Creates the state of a starting peer that has applied its log up to `applied_index`. `bytes` is the
    /// size of the applied entries that are still in the log.
    pub fn new(applied_index: u64, bytes: u64) -> ApplyProgress {
        ApplyProgress { last_index: applied_index, bytes, bytes_at_most: bytes, ..ApplyProgress::default() }
    }

    /// Resets the record of the entries that were sent to the apply FSM, after a snapshot has replaced the
    /// log. The next entry to send is the one after `applied_index`, and the log's estimated size becomes 0.
    pub fn restart(&mut self, applied_index: u64) {
        (self.last_index, self.bytes, self.bytes_at_most) = (applied_index, 0, 0);
    }

    /// Records `entries` as sent to the apply FSM. Panics unless they directly follow the previous ones.
    pub fn push(&mut self, entries: &[Entry]) {
        for entry in entries {
            let (last, next) = (self.last_index, entry.index);
            assert_eq!(
                next,
                last + 1,
                "entry {next} is sent to the apply FSM, but does not follow the previous entry {last}; \
                 `post_raft_ready` must pass each committed entry to `apply_committed` once, and call \
                 `on_snapshot_accepted` for every snapshot"
            );
            self.last_index = entry.index;
            self.bytes += entry.data.len() as u64;
            self.bytes_at_most += entry.data.len() as u64;
        }
        // Like Raft, count an empty entry as one byte.
        let bytes = entries.iter().map(|entry| entry.data.len().max(1) as u64).sum();
        self.unapplied.push_back((self.last_index, bytes));
        self.unapplied_bytes += bytes;
    }

    /// Returns the size in bytes of the batches that were sent to the apply FSM and end after
    /// `applied_index`. Forgets the other batches, so `applied_index` must never decrease.
    pub(in crate::raftstore) fn unapplied_bytes(&mut self, applied_index: u64) -> u64 {
        while let Some((_, bytes)) = self.unapplied.pop_front_if(|(last, _)| *last <= applied_index) {
            self.unapplied_bytes -= bytes;
        }
        self.unapplied_bytes
    }

    /// Returns the index of the last entry that was sent to the apply FSM.
    pub fn last_index(&self) -> u64 {
        self.last_index
    }

    /// Returns the approximate size in bytes of the entries that were sent to the apply FSM and are not
    /// compacted yet.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns an upper bound on the total size in bytes of the entries that were sent to the apply FSM and
    /// are not compacted yet. [`ApplyProgress::bytes`] returns an estimate of the same size.
    pub fn bytes_at_most(&self) -> u64 {
        self.bytes_at_most
    }

    /// Records that the log ends at `last_index` at the base tick `now`. Returns for how many ticks the log
    /// has not grown, counted from the first call with that index.
    pub fn idle_ticks(&mut self, last_index: u64, now: u64) -> u64 {
        if self.idle.0 != last_index {
            self.idle = (last_index, now);
        }
        now - self.idle.1
    }

    /// Notes that the peer needs to know how far the apply FSM has applied the log. This only sets a flag.
    /// The peer sends the request to the apply FSM later, after it has handled its current messages.
    pub fn want_report(&mut self) {
        self.wants_report = true;
    }

    /// Returns whether the peer should now ask the apply FSM how far it has applied the log. If so, records
    /// that the request has been made.
    ///
    /// `applied_index` is the last applied index that the peer knows. The result is `true` if all of these
    /// hold:
    /// - `want_report` has been called since the last call of this function.
    /// - No earlier request is still unanswered.
    /// - Entries after `applied_index` have been sent to the apply FSM.
    pub fn maybe_ask_report(&mut self, applied_index: u64) -> bool {
        // Do not ask if everything is applied. No report would come, and the outstanding request would block
        // later ones.
        let should_request =
            std::mem::take(&mut self.wants_report) && !self.report_asked && applied_index != self.last_index;
        self.report_asked |= should_request;
        should_request
    }

    /// Records that a progress report from the apply FSM has arrived.
    pub fn on_report(&mut self) {
        self.report_asked = false;
    }

    /// Reduces the estimated size of the Raft log after a compaction. The compaction removed the entries from
    /// `first_index` to `truncated_index` (inclusive). Reporting a compaction again has no effect.
    pub fn truncate(&mut self, first_index: u64, truncated_index: u64) {
        if truncated_index <= self.truncated_index {
            return;
        }
        self.truncated_index = truncated_index;
        // Assume that all entries have the same size, because their actual sizes are no longer known.
        let entries_before = u128::from(self.last_index.saturating_sub(first_index - 1));
        let entries_left = u128::from(self.last_index.saturating_sub(truncated_index));
        // The result is at most the old value, so it fits into a `u64`.
        self.bytes = (u128::from(self.bytes) * entries_left).checked_div(entries_before).unwrap_or(0) as u64;
        if entries_left <= 1 {
            // Only the compaction's own entry is left.
            self.bytes_at_most = 0;
        }
    }

    /// Records that this peer, as the leader of `term`, has proposed to compact the log up to `index`.
    pub fn on_compaction_proposed(&mut self, term: u64, index: u64) {
        self.compacting = LogId { term, index };
    }

    /// Returns the index of the latest log compaction that this peer proposed in `term`, or 0 if there is
    /// none.
    pub fn proposed_compact_index(&self, term: u64) -> u64 {
        if self.compacting.term == term { self.compacting.index } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(index: u64, bytes: usize) -> Entry {
        Entry { index, data: vec![0; bytes].into(), ..Entry::default() }
    }

    #[test]
    fn log_bytes_grow_on_push_and_shrink_on_truncation() {
        let mut log = ApplyProgress::new(5, 0);
        log.push(&[entry(6, 100), entry(7, 0)]);
        log.push(&[]);
        log.push(&[entry(8, 50), entry(9, 50)]);
        assert_eq!((log.last_index(), log.bytes()), (9, 200));
        log.truncate(6, 6);
        assert_eq!(log.bytes(), 150, "a quarter of the entries is gone");
        log.truncate(6, 6);
        assert_eq!(log.bytes(), 150, "the same compaction counts once");
        assert_eq!([5, 7, 9].map(|applied| log.unapplied_bytes(applied)), [201, 100, 0]);
        log.truncate(7, 9);
        assert_eq!(log.bytes(), 0);
        log.truncate(10, 10);
        assert_eq!((log.last_index(), log.bytes()), (9, 0));
    }

    #[test]
    fn proposed_compact_index_is_per_term_and_survives_a_snapshot() {
        let mut log = ApplyProgress::new(5, 70);
        assert_eq!(log.proposed_compact_index(6), 0);
        log.on_compaction_proposed(6, 20);
        assert_eq!((log.proposed_compact_index(6), log.proposed_compact_index(7)), (20, 0));
        log.restart(30);
        assert_eq!((log.last_index(), log.bytes(), log.proposed_compact_index(6)), (30, 0, 20));
    }

    #[test]
    #[should_panic(expected = "does not follow the previous entry 6")]
    fn gap_in_pushed_entries_panics() {
        ApplyProgress::new(5, 0).push(&[entry(6, 1), entry(8, 1)]);
    }
}
