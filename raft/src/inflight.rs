//! The window of unacknowledged appends to one peer, limited by count and by size.

use std::collections::VecDeque;

use crate::types::Index;

/// The limits on the append messages that are in flight to one peer. Appends without entries do not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct InflightMax {
    /// The maximum number of append messages that may be in flight to one peer.
    pub messages: usize,
    /// The limit on the entry data in flight to one peer, in bytes. The append that crosses the limit is
    /// still sent, so an append that is larger than the limit cannot block replication.
    pub bytes: u64,
    /// The number of heartbeat responses that a peer may send without acknowledging an append, before the
    /// leader treats the oldest append in flight as lost.
    pub lost_after: u32,
}

/// The appends in flight to one peer, in log order.
///
/// Invariants ([`Inflight::check`]):
/// 1. There are at most `max.messages`, and all but the last total less than `max.bytes`.
/// 2. `bytes` is their total size.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Inflight {
    /// The append messages that the leader has sent to the peer and that are not acknowledged yet, oldest
    /// first. Each element holds the index of the message's last entry, and the size of its data in bytes.
    messages: VecDeque<(Index, u64)>,
    bytes: u64,
    /// The number of heartbeat responses from the peer since it last acknowledged an append. Only responses
    /// that arrive while the leader is at its limit of unacknowledged appends are counted. When the count
    /// reaches the configured `lost_after`, the leader assumes that the oldest append was lost.
    doubts: u32,
    max: InflightMax,
}

impl Inflight {
    /// Creates a window with no appends in flight, and with the limits `max`.
    pub fn new(max: InflightMax) -> Inflight {
        Inflight { messages: VecDeque::new(), bytes: 0, doubts: 0, max }
    }

    /// Returns whether the appends in flight have reached their count limit or their size limit.
    pub fn is_full(&self) -> bool {
        self.messages.len() >= self.max.messages || self.bytes >= self.max.bytes
    }

    /// Records an append whose entries end at index `last` and have `bytes` bytes of data.
    pub fn add(&mut self, last: Index, bytes: u64) {
        self.messages.push_back((last, bytes));
        self.bytes += bytes;
    }

    /// Records that the peer has acknowledged the log up to `index`. The append messages that end at or
    /// before `index` no longer count as in flight.
    pub fn free_to(&mut self, index: Index) {
        while self.messages.front().is_some_and(|&(last, _)| last <= index) {
            self.free_oldest();
        }
    }

    /// Records a heartbeat response that arrived while the window of in-flight appends was full. After
    /// `lost_after` such responses, treats the oldest append as lost, which makes room to send another.
    pub fn doubt_oldest(&mut self) {
        self.doubts += 1;
        if self.doubts >= self.max.lost_after {
            self.free_oldest();
        }
    }

    fn free_oldest(&mut self) {
        self.doubts = 0;
        if let Some((_, bytes)) = self.messages.pop_front() {
            self.bytes -= bytes;
        }
    }

    /// Forgets all unacknowledged append messages to the peer, so that none of them counts as in flight any
    /// more.
    pub fn clear(&mut self) {
        self.messages.clear();
        (self.bytes, self.doubts) = (0, 0);
    }

    /// Asserts the invariants of [`Inflight`].
    pub fn check(&self) {
        let last = self.messages.back().map_or(0, |&(_, bytes)| bytes);
        debug_assert!(
            self.messages.len() <= self.max.messages && self.bytes - last < self.max.bytes,
            "invariant 1 of Inflight is violated: {} append messages with {} bytes are in flight to one \
             peer, which exceeds the limit",
            self.messages.len(),
            self.bytes
        );
        debug_assert_eq!(
            self.bytes,
            self.messages.iter().map(|(_, bytes)| bytes).sum::<u64>(),
            "invariant 2 of Inflight is violated: the recorded total of bytes in flight differs from the sum \
             of the append messages' sizes"
        );
    }
}
