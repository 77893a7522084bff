//! Limits the bytes of commands and entries that a raft poller handles in one round, that is, between two of
//! its writes to the Raft log.

use std::collections::VecDeque;

use crate::raftstore::RegionId;

/// The number of message bytes that all peers together may handle in one round, that is, between two writes
/// to the Raft log. A round is written and fsynced as a whole, and its peers cannot respond in the meantime.
/// So it must stay shorter than an election timeout, however long the backlog is.
///
/// A peer that finds the budget used up waits for a later round. The peer that has waited longest may always
/// handle one message per round. So a round holds at most `bytes_max` plus two messages, and no peer starves.
#[derive(Debug)]
pub struct RoundBudget {
    bytes_max: u64,
    used: u64,
    /// The peers that could not handle any commands or entries because a round's byte budget was used up,
    /// longest waiting first.
    waiting: VecDeque<RegionId>,
    /// Whether the first peer in `waiting` has been polled since the last write to the Raft log. If it has
    /// not been polled by the next write, it is removed from that queue.
    has_first_come: bool,
    /// Whether the first peer in `waiting` has used its exemption from the byte limit. It may handle one
    /// message between two writes to the Raft log, even if the limit is reached.
    is_turn_over: bool,
}

impl RoundBudget {
    /// Creates a limit of `bytes_max` message bytes between two writes to the Raft log.
    pub fn new(bytes_max: u64) -> RoundBudget {
        RoundBudget {
            bytes_max,
            used: 0,
            waiting: VecDeque::new(),
            has_first_come: false,
            is_turn_over: false,
        }
    }

    /// Resets the count of handled bytes when the poller starts a new batch of peers.
    pub fn begin(&mut self) {
        (self.used, self.has_first_come, self.is_turn_over) = (0, false, false);
    }

    /// Returns whether the region's peer may handle a message of `bytes` bytes before the next write to the
    /// Raft log, and counts those bytes if so. `has_taken` says whether the peer has already handled data
    /// since the last write.
    pub fn take(&mut self, region_id: RegionId, bytes: u64, has_taken: bool) -> bool {
        if bytes == 0 {
            return true;
        }
        let is_first = !self.is_turn_over && self.waiting.front() == Some(&region_id);
        self.has_first_come |= is_first;
        if self.used < self.bytes_max || is_first {
            self.is_turn_over |= is_first;
            self.waiting.retain(|waiting| *waiting != region_id);
            self.used = self.used.saturating_add(bytes);
            return true;
        }
        if !has_taken && !self.waiting.contains(&region_id) {
            self.waiting.push_back(region_id);
        }
        self.has_first_come |= self.waiting.front() == Some(&region_id);
        false
    }

    /// Ends a round (one pass over a batch of peers). If the longest-waiting peer was not polled in it, that
    /// peer has moved to another poller or was destroyed, so it is removed from the queue.
    pub fn end(&mut self) {
        if !self.has_first_come {
            self.waiting.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs `count` rounds in which each peer always has messages of `bytes` bytes. Returns the number of
    /// messages that each peer handled, and the bytes of the largest round.
    fn rounds(count: usize, peers: &[RegionId], bytes: u64) -> (Vec<usize>, u64) {
        let mut budget = RoundBudget::new(8);
        let (mut turns, mut fullest) = (vec![0; peers.len()], 0);
        for _ in 0..count {
            budget.begin();
            for (turn, peer) in turns.iter_mut().zip(peers) {
                let mut has_taken = false;
                while budget.take(*peer, bytes, has_taken) {
                    has_taken = true;
                    *turn += 1;
                }
            }
            budget.end();
            fullest = fullest.max(budget.used);
        }
        (turns, fullest)
    }

    #[test]
    fn a_round_ends_when_it_holds_enough() {
        assert_eq!(rounds(1, &[1], 7), (vec![2], 14));
        assert_eq!(rounds(1, &[1, 2], 3), (vec![3, 0], 9));
    }

    #[test]
    fn everybody_gets_his_turn() {
        for bytes in [1, 3, 7, 100] {
            let (turns, fullest) = rounds(60, &[1, 2, 3, 4, 5, 6], bytes);
            assert!(turns.iter().all(|turn| *turn >= 10), "{bytes}: {turns:?}");
            assert!(fullest < 8 + 2 * bytes, "{bytes}: {fullest}");
        }
    }

    #[test]
    fn words_always_go() {
        let mut budget = RoundBudget::new(1);
        budget.begin();
        assert!(budget.take(1, 5, false));
        assert!(!budget.take(2, 1, false) && budget.take(2, 0, false));
    }

    #[test]
    fn nobody_waits_for_one_that_has_left() {
        let mut budget = RoundBudget::new(1);
        budget.begin();
        assert!(budget.take(1, 5, false) && !budget.take(2, 5, false) && !budget.take(3, 5, false));
        budget.end();
        for turn in 0..2 {
            budget.begin();
            assert!(budget.take(1, 5, false));
            assert_eq!(budget.take(3, 5, false), turn == 1);
            budget.end();
        }
    }
}
