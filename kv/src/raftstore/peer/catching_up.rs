//! Tracks the followers to which a leader has sent a snapshot. The leader must keep the log entries after
//! that snapshot until the follower has installed it and caught up.

use std::collections::BTreeMap;

/// The followers that were sent a snapshot in the current term and have not caught up yet. Not persisted, so
/// such a follower may need another snapshot after a leader change.
#[derive(Debug, Default)]
pub struct CatchingUp {
    term: u64,
    /// The index of the latest snapshot that was sent to each follower, by Raft id.
    snapshots: BTreeMap<u64, u64>,
    /// This peer's applied index at its latest periodic log compaction check, in any term.
    applied_at_last_gc_tick: u64,
}

impl CatchingUp {
    /// Records that the leader of `term` is sending the snapshot at `index` to `peer_id`.
    pub fn sent(&mut self, term: u64, peer_id: u64, index: u64) {
        self.reset_if_new_term(term);
        self.snapshots.insert(peer_id, index);
    }

    /// Returns the highest index up to which the leader of `term` can compact its log without removing
    /// entries that a follower needs after its snapshot. Returns `None` if no follower is catching up from a
    /// snapshot. `matched` returns a follower's match index, or `None` if it is not a member.
    ///
    /// A follower no longer holds back compaction once one of these is true:
    ///
    /// - Its match index has reached the index `caught_up`.
    /// - It was removed from the region.
    /// - It needs entries at or below `truncated`, which are compacted already.
    ///
    /// It does not matter whether a follower seems alive, because a peer sends no messages while it installs
    /// a snapshot.
    pub fn log_floor(
        &mut self,
        term: u64,
        (truncated, caught_up): (u64, u64),
        matched: impl Fn(u64) -> Option<u64>,
    ) -> Option<u64> {
        self.reset_if_new_term(term);
        let mut floor = None;
        self.snapshots.retain(|&peer_id, &mut index| {
            let Some(matched) = matched(peer_id).filter(|matched| *matched < caught_up) else { return false };
            let peer_last_index = index.max(matched);
            if peer_last_index < truncated {
                return false;
            }
            floor = Some(floor.map_or(peer_last_index, |floor: u64| floor.min(peer_last_index)));
            true
        });
        floor
    }

    /// Returns whether the follower `peer_id` has yet to acknowledge a snapshot that this leader sent it in
    /// `term`. That is the case if the snapshot's index is above `matched`, the follower's match index.
    pub fn awaits_snapshot(&self, term: u64, peer_id: u64, matched: u64) -> bool {
        self.term == term && self.snapshots.get(&peer_id).is_some_and(|index| matched < *index)
    }

    /// Saves this peer's applied index as the mark that followers must reach in order not to count as far
    /// behind. Called each time the peer's periodic timer checks whether to compact the log.
    pub fn on_log_gc_tick(&mut self, applied_index: u64) {
        self.applied_at_last_gc_tick = applied_index;
    }

    /// Returns whether a follower lags far behind this leader. `matched` is the last log index that the
    /// follower is known to have.
    ///
    /// The leader saves its applied index each time it checks whether to compact its log. A follower is far
    /// behind if it has not reached that saved index.
    pub fn is_far_behind(&self, matched: u64) -> bool {
        matched < self.applied_at_last_gc_tick
    }

    fn reset_if_new_term(&mut self, term: u64) {
        if self.term != term {
            self.term = term;
            self.snapshots.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sets up a test scenario, and returns the highest index up to which the leader may compact its log.
    ///
    /// The leader has sent peer 2 a snapshot at index 20, and peer 3 a snapshot at index 30. The parameters
    /// are:
    /// - `matched`: the last log index that peer 2 and peer 3 are each known to have.
    /// - `truncated`: the last index that has already been compacted.
    /// - `caught_up`: the index that a follower must reach before the leader stops keeping entries for it.
    fn floor(matched: [Option<u64>; 2], truncated: u64, caught_up: u64) -> Option<u64> {
        let mut peers = CatchingUp::default();
        peers.sent(6, 2, 10);
        peers.sent(6, 2, 20);
        peers.sent(6, 3, 30);
        peers.log_floor(6, (truncated, caught_up), |peer_id| matched[peer_id as usize - 2])
    }

    #[test]
    fn log_is_kept_after_the_snapshot_index_then_after_the_matched_index() {
        assert_eq!(floor([Some(0), Some(0)], 5, 90), Some(20));
        assert_eq!(floor([Some(25), Some(0)], 5, 90), Some(25));
        assert_eq!(floor([Some(60), Some(40)], 5, 90), Some(40));
    }

    #[test]
    fn caught_up_removed_or_truncated_peer_does_not_hold_back_compaction() {
        assert_eq!(floor([Some(90), Some(0)], 5, 90), Some(30));
        assert_eq!(floor([None, Some(0)], 5, 90), Some(30));
        assert_eq!(floor([Some(0), Some(0)], 20, 90), Some(20), "the log begins right behind it");
        assert_eq!(floor([Some(0), Some(0)], 21, 90), Some(30));
        assert_eq!(floor([Some(0), Some(95)], 21, 90), None);
    }

    #[test]
    fn peer_is_forgotten_after_catching_up_or_in_a_new_term() {
        let mut peers = CatchingUp::default();
        peers.sent(6, 2, 20);
        assert_eq!(peers.log_floor(6, (5, 40), |_| Some(40)), None);
        assert_eq!(peers.log_floor(6, (5, 90), |_| Some(40)), None);
        peers.sent(6, 2, 20);
        assert_eq!(peers.log_floor(7, (5, 90), |_| Some(0)), None);
    }
}
