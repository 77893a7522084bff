//! Limits the bytes of commands and entries that a raft poller handles in one round, that is, between two of
//! its writes to the Raft log.

use std::collections::VecDeque;

use crate::raftstore::RegionId;

/// A limit on the message bytes that all peers together may handle in one round, that is, between two writes
/// to the Raft log. The entries of a round are written and fsynced together, and the peers cannot respond in
/// the meantime. The limit keeps a round shorter than an election timeout, however long the backlog is.
///
/// A peer that finds the limit reached waits for a later round. The peer that has waited longest may always
/// handle one message per round, so that no peer starves. In total, a round handles at most `bytes_max` bytes
/// plus two messages.
#[derive(Debug)]
pub struct RoundBudget {
    bytes_max: u64,
    used: u64,
    /// The queue of peers that are waiting to handle commands or log entries, longest waiting first. A peer
    /// must wait when other peers have used up the bytes that are allowed between two writes to the Raft log.
    waiting: VecDeque<RegionId>,
    /// Whether the peer at the front of the `waiting` queue is still active on this thread. It is set when
    /// that peer asks to handle a message.
    ///
    /// If it is still `false` at the next write to the Raft log, the peer is removed from the queue. Such a
    /// peer has been destroyed, or has moved to another thread.
    is_head_active: bool,
    /// Whether the longest-waiting peer has used its exemption from the byte limit.
    ///
    /// Peers share a limit on the bytes that they handle between two writes to the Raft log. So that no peer
    /// starves, the longest-waiting peer may handle one message per write even if the limit is reached.
    has_head_used_exemption: bool,
}

impl RoundBudget {
    /// Creates a limit of `bytes_max` message bytes between two writes to the Raft log.
    pub fn new(bytes_max: u64) -> RoundBudget {
        RoundBudget {
            bytes_max,
            used: 0,
            waiting: VecDeque::new(),
            is_head_active: false,
            has_head_used_exemption: false,
        }
    }

    /// Resets the count of handled bytes when the poller starts a new batch of peers.
    pub fn begin(&mut self) {
        (self.used, self.is_head_active, self.has_head_used_exemption) = (0, false, false);
    }

    /// Returns whether the region's peer may handle a message of `bytes` bytes now, and counts those bytes if
    /// so. All peers share a limit on the bytes that they handle between two writes to the Raft log.
    ///
    /// Once the limit is reached, the result is `false`, and the peer joins a waiting queue. The peer at the
    /// front of that queue may handle one message despite the limit, so that no peer starves.
    ///
    /// `has_taken_data` says that the peer has already handled data since the last write. Such a peer has had
    /// its turn, and does not join the queue.
    pub fn take(&mut self, region_id: RegionId, bytes: u64, has_taken_data: bool) -> bool {
        if bytes == 0 {
            return true;
        }
        let is_first = !self.has_head_used_exemption && self.waiting.front() == Some(&region_id);
        self.is_head_active |= is_first;
        if self.used < self.bytes_max || is_first {
            self.has_head_used_exemption |= is_first;
            self.waiting.retain(|waiting| *waiting != region_id);
            self.used = self.used.saturating_add(bytes);
            return true;
        }
        if !has_taken_data && !self.waiting.contains(&region_id) {
            self.waiting.push_back(region_id);
        }
        self.is_head_active |= self.waiting.front() == Some(&region_id);
        false
    }

    /// Ends a round, which is one pass of a poller thread over a batch of peers. Peers that were turned away
    /// by a round's byte limit wait in a queue for their turn. If the first of them did not ask again in this
    /// round, it has moved to another poller or was destroyed, so it is removed from the queue.
    pub fn end(&mut self) {
        if !self.is_head_active {
            self.waiting.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates `count` passes of a poller thread over `peers`, with a limit of 8 bytes per pass. Each peer
    /// has an endless backlog of messages of `bytes` bytes. Returns how many messages each peer handled, and
    /// the most bytes that were handled in one pass.
    fn rounds(count: usize, peers: &[RegionId], bytes: u64) -> (Vec<usize>, u64) {
        let mut budget = RoundBudget::new(8);
        let (mut handled_counts, mut peak_bytes) = (vec![0; peers.len()], 0);
        for _ in 0..count {
            budget.begin();
            for (handled, peer) in handled_counts.iter_mut().zip(peers) {
                let mut has_taken_data = false;
                while budget.take(*peer, bytes, has_taken_data) {
                    has_taken_data = true;
                    *handled += 1;
                }
            }
            budget.end();
            peak_bytes = peak_bytes.max(budget.used);
        }
        (handled_counts, peak_bytes)
    }

    #[test]
    fn round_ends_when_its_byte_budget_is_used() {
        assert_eq!(rounds(1, &[1], 7), (vec![2], 14));
        assert_eq!(rounds(1, &[1, 2], 3), (vec![3, 0], 9));
    }

    #[test]
    fn round_budget_starves_no_peer() {
        for bytes in [1, 3, 7, 100] {
            let (handled_counts, peak_bytes) = rounds(60, &[1, 2, 3, 4, 5, 6], bytes);
            assert!(handled_counts.iter().all(|handled| *handled >= 10), "{bytes}: {handled_counts:?}");
            assert!(peak_bytes < 8 + 2 * bytes, "{bytes}: {peak_bytes}");
        }
    }

    #[test]
    fn zero_byte_messages_bypass_the_round_budget() {
        let mut budget = RoundBudget::new(1);
        budget.begin();
        assert!(budget.take(1, 5, false));
        assert!(!budget.take(2, 1, false) && budget.take(2, 0, false));
    }

    #[test]
    fn peer_that_stops_polling_loses_its_priority() {
        let mut budget = RoundBudget::new(1);
        budget.begin();
        assert!(budget.take(1, 5, false) && !budget.take(2, 5, false) && !budget.take(3, 5, false));
        budget.end();
        for round in 0..2 {
            budget.begin();
            assert!(budget.take(1, 5, false));
            assert_eq!(budget.take(3, 5, false), round == 1);
            budget.end();
        }
    }
}
