//! The leader's replication progress and flow control for one peer.

use crate::inflight::{Inflight, InflightMax};
use crate::status::{ProgressState, ProgressStatus};
use crate::types::Index;

/// A leader's view of one peer.
///
/// Invariants ([`Progress::check`]):
/// 1. `matched < next`;
/// 2. in `Replicate`, the appends in flight stay within the configured limits (see `inflight.rs`).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Progress {
    /// The last index at which the peer's log is known to match the leader's. It never decreases during a
    /// term.
    pub matched: Index,
    /// The index of the next entry to send.
    pub next: Index,
    /// The mode in which the leader sends to this peer.
    pub state: ProgressState,
    /// Whether the leader has sent its one append in the `Probe` state, in which it waits for a response
    /// before it sends another.
    pub probe_sent: bool,
    /// In the `Snapshot` state, the index of the snapshot in flight.
    pub pending_snapshot: Index,
    /// Whether the peer has responded since the last quorum check.
    pub recent_active: bool,
    /// In the `Replicate` state, the appends in flight.
    inflight: Inflight,
}

impl Progress {
    /// Creates the progress of a peer whose log is unknown. Probing starts at `next`.
    pub fn new(next: Index, max_inflight: InflightMax) -> Progress {
        Progress {
            matched: 0,
            next,
            state: ProgressState::Probe,
            probe_sent: false,
            pending_snapshot: 0,
            recent_active: false,
            inflight: Inflight::new(max_inflight),
        }
    }

    /// Returns the public summary of this progress.
    pub fn status(&self) -> ProgressStatus {
        ProgressStatus { matched: self.matched, next: self.next, state: self.state, paused: self.is_paused() }
    }

    /// Enters the `Probe` state, which sends one append at a time, starting after `matched`. If a snapshot
    /// was in flight, assumes that it has arrived and starts after it. If it has not arrived, the peer
    /// rejects that append.
    pub fn become_probe(&mut self) {
        let snapshot = if self.state == ProgressState::Snapshot { self.pending_snapshot } else { 0 };
        self.reset(ProgressState::Probe);
        self.next = self.matched.max(snapshot) + 1;
    }

    /// Enters the `Replicate` state, which sends appends without waiting for responses.
    pub fn become_replicate(&mut self) {
        self.reset(ProgressState::Replicate);
        self.next = self.matched + 1;
    }

    /// Enters the `Snapshot` state, which sends no appends until the snapshot at `index` has arrived or
    /// failed.
    pub fn become_snapshot(&mut self, index: Index) {
        self.reset(ProgressState::Snapshot);
        self.pending_snapshot = index;
    }

    fn reset(&mut self, state: ProgressState) {
        self.state = state;
        self.probe_sent = false;
        self.pending_snapshot = 0;
        self.inflight.clear();
    }

    /// Returns whether the leader must wait before it sends this peer another append.
    pub fn is_paused(&self) -> bool {
        match self.state {
            ProgressState::Probe => self.probe_sent,
            ProgressState::Replicate => self.inflight.is_full(),
            ProgressState::Snapshot => true,
        }
    }

    /// Records that an append was sent. `last` is the index of its last entry, or `next - 1` if it had none,
    /// and `bytes` is the size of its data. In the `Probe` state, any append pauses the peer. In the
    /// `Replicate` state, an append with entries advances `next` and takes a slot in the window, and an empty
    /// one does neither.
    pub fn on_sent(&mut self, last: Index, bytes: u64) {
        match self.state {
            ProgressState::Probe => self.probe_sent = true,
            ProgressState::Replicate if last >= self.next => {
                self.next = last + 1;
                self.inflight.add(last, bytes);
            }
            ProgressState::Replicate | ProgressState::Snapshot => {}
        }
    }

    /// Records that the peer's log matches the leader's up to `index`. Returns whether `matched` increased. A
    /// stale acknowledgement changes nothing.
    pub fn maybe_update(&mut self, index: Index) -> bool {
        if index <= self.matched {
            return false;
        }
        self.matched = index;
        self.next = self.next.max(index + 1);
        true
    }

    /// Moves `next` back after the peer rejected the append that followed index `rejected`. The logs may
    /// match at or below `hint`. Returns false, and changes nothing, if the rejection is stale.
    pub fn maybe_decrease(&mut self, rejected: Index, hint: Index) -> bool {
        let is_awaited = match self.state {
            ProgressState::Probe => rejected + 1 == self.next,
            ProgressState::Replicate => rejected < self.next,
            ProgressState::Snapshot => false,
        };
        if !is_awaited || rejected <= self.matched {
            return false;
        }
        // The place where the logs match is unknown again, so probe for it.
        self.reset(ProgressState::Probe);
        self.next = rejected.min(hint + 1).max(self.matched + 1);
        true
    }

    /// Stops counting the appends up to `index` as in flight, because they have been acknowledged.
    pub fn free_inflight(&mut self, index: Index) {
        self.inflight.free_to(index);
    }

    /// Records a heartbeat response from this peer, if its window of in-flight appends is full. After
    /// `lost_after` such responses (see [`InflightMax`]), the oldest append is treated as lost and leaves the
    /// window. Otherwise, lost append responses could stall replication forever.
    pub fn free_oldest_inflight(&mut self) {
        if self.inflight.is_full() {
            self.inflight.doubt_oldest();
        }
    }

    /// Asserts the invariants of [`Progress`].
    pub fn check(&self) {
        debug_assert!(
            self.matched < self.next,
            "invariant 1 of Progress is violated: a follower's matched index {} must be below its next index \
             {}",
            self.matched,
            self.next
        );
        self.inflight.check();
    }
}
