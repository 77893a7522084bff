//! The queues of `ReadIndex` reads, which are served without a log entry.

use std::collections::VecDeque;

use crate::raftstore::command::{CommandHeader, ReadOp};
use crate::raftstore::msg::Callback;

/// A read command that waits to be served through `ReadIndex`, without a log entry.
#[derive(Debug)]
pub struct PendingRead {
    /// The command's header, with its target peer, epoch and term.
    pub header: CommandHeader,
    /// The reads in the command.
    pub reads: Vec<ReadOp>,
    /// The callback that receives the result.
    pub callback: Callback,
}

/// The pending `ReadIndex` reads of a leader, in three queues.
///
/// ```text
///   push ──▶ gathered ── one ReadIndex request at a time ──▶ asked ── read index known ──▶ confirmed ──▶ served
///                │                                             │                               │
///                └───────────── leadership is lost: `NotLeader` ───────────────────────────────┘
/// ```
///
/// A `ReadIndex` request costs a round trip to each other peer, however many reads it covers. So reads that
/// arrive while a request is in flight wait for its response, and then share the next request. The busier the
/// store is, the fewer requests each read needs.
#[derive(Debug, Default)]
pub struct PendingReads {
    queued: Vec<PendingRead>,
    /// The batches of reads whose `ReadIndex` request is in flight, in ascending order of the requests'
    /// sequence numbers.
    in_flight: VecDeque<ReadBatch>,
    /// The batches of reads for which a quorum has confirmed the leadership. Each has the read index that
    /// must be applied before it is served, and they are in ascending order of that index.
    confirmed: VecDeque<(u64, Vec<PendingRead>)>,
    last_number: u64,
}

/// A batch of reads that share one `ReadIndex` request.
#[derive(Debug)]
struct ReadBatch {
    /// The sequence number that identifies the request.
    number: u64,
    /// The time at which the peer made this `ReadIndex` request, in ticks of its clock.
    at: u64,
    reads: Vec<PendingRead>,
}

impl PendingReads {
    /// Queues a read for the next `ReadIndex` request.
    pub fn push(&mut self, read: PendingRead) {
        self.queued.push(read);
    }

    /// Returns whether a `ReadIndex` request that was made during the current tick, `now`, is still in
    /// flight. New reads wait for such a request to complete, and then share the next one. They do not wait
    /// for a request from an earlier tick, because it may have been lost.
    pub fn has_recent_request(&self, now: u64) -> bool {
        self.in_flight.back().is_some_and(|last| last.at == now)
    }

    /// Returns whether any `ReadIndex` request is in flight, however old it is. Its response can still
    /// confirm reads.
    pub fn has_request_in_flight(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Returns whether the peer should make a `ReadIndex` request now. It should if reads are queued, unless
    /// it has already made one during the current tick, `now`, that is still in flight.
    pub fn needs_read_index(&self, now: u64) -> bool {
        !self.queued.is_empty() && !self.has_recent_request(now)
    }

    /// Groups the queued reads into one batch that shares a `ReadIndex` request. Returns the sequence number
    /// that identifies this request, or `None` if no request should be made now.
    pub fn start_request(&mut self, now: u64) -> Option<u64> {
        if !self.needs_read_index(now) {
            return None;
        }
        self.last_number += 1;
        let (number, reads) = (self.last_number, std::mem::take(&mut self.queued));
        self.in_flight.push_back(ReadBatch { number, at: now, reads });
        Some(number)
    }

    /// Records that Raft has confirmed the leadership for the `ReadIndex` request with the sequence number
    /// `number`. Its reads may be served once `index` is applied. This also confirms all earlier requests.
    pub fn confirm(&mut self, number: u64, index: u64) {
        while let Some(in_flight) = self.in_flight.pop_front_if(|in_flight| in_flight.number <= number) {
            self.confirmed.push_back((index, in_flight.reads));
        }
    }

    /// Removes and returns the reads for which no `ReadIndex` request has been made yet.
    pub fn take_queued(&mut self) -> Vec<PendingRead> {
        std::mem::take(&mut self.queued)
    }

    /// Returns whether there are no pending reads.
    pub fn is_empty(&self) -> bool {
        self.queued.is_empty() && self.in_flight.is_empty() && self.confirmed.is_empty()
    }

    /// Returns whether any confirmed read is waiting for the applied index to reach its read index.
    pub fn wait_for_apply(&self) -> bool {
        !self.confirmed.is_empty()
    }

    /// Removes and returns the confirmed reads whose read index is at most `applied`.
    pub fn take_ready(&mut self, applied: u64) -> Vec<PendingRead> {
        let mut ready = Vec::new();
        while let Some((_, reads)) = self.confirmed.pop_front_if(|(index, _)| *index <= applied) {
            ready.extend(reads);
        }
        ready
    }

    /// Removes and returns all pending reads.
    pub fn take_all(&mut self) -> Vec<PendingRead> {
        let in_flight = self.in_flight.drain(..).flat_map(|in_flight| in_flight.reads);
        let mut all: Vec<PendingRead> = in_flight.collect();
        all.extend(self.confirmed.drain(..).flat_map(|(_, reads)| reads));
        all.append(&mut self.queued);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Queues `count` reads when the peer's clock is at the tick `now`. Returns the sequence number of the
    /// resulting `ReadIndex` request, or `None` if no request is made.
    fn queue_and_request(reads: &mut PendingReads, count: usize, now: u64) -> Option<u64> {
        let read = || PendingRead {
            header: CommandHeader::default(),
            reads: vec![ReadOp::Snap],
            callback: Callback::none(),
        };
        (0..count).for_each(|_| reads.push(read()));
        reads.start_request(now)
    }

    #[test]
    fn reads_queued_behind_a_read_index_request_share_the_next_request() {
        let mut reads = PendingReads::default();
        assert_eq!(queue_and_request(&mut reads, 0, 1), None);
        assert_eq!(queue_and_request(&mut reads, 1, 1), Some(1));
        assert_eq!(queue_and_request(&mut reads, 2, 1), None);
        assert_eq!(queue_and_request(&mut reads, 1, 1), None);
        reads.confirm(1, 7);
        assert!(reads.needs_read_index(1));
        assert_eq!(reads.take_ready(7).len(), 1, "the answer is for the first alone");
        assert_eq!(queue_and_request(&mut reads, 0, 1), Some(2));
        reads.confirm(2, 7);
        assert_eq!(reads.take_ready(7).len(), 3);
        assert!(!reads.needs_read_index(1));
    }

    #[test]
    fn unanswered_read_index_request_is_retried_on_the_next_tick() {
        let mut reads = PendingReads::default();
        assert_eq!(queue_and_request(&mut reads, 1, 1), Some(1));
        assert_eq!(queue_and_request(&mut reads, 1, 1), None);
        assert!(!reads.has_recent_request(2) && reads.has_request_in_flight(), "a late answer is an answer");
        assert_eq!(queue_and_request(&mut reads, 0, 2), Some(2));
        reads.confirm(2, 7);
        assert!(!reads.has_request_in_flight());
        assert_eq!(reads.take_ready(7).len(), 2, "the later answer counts for both");
    }
}
