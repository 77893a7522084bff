//! The leader's replication progress for each follower.

use std::collections::VecDeque;

use crate::config::Config;
use crate::status::{ProgressState, ProgressStatus};
use crate::types::Index;

/// The way in which the leader replicates to a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Mode {
    /// The leader probes for the index at which the logs match. The flag is true while a probe is in flight.
    Probe(bool),
    /// The leader pipelines appends without waiting for responses.
    Replicate,
    /// A snapshot with this index is in flight.
    Snapshot(Index),
}

/// The replication progress of one follower.
#[derive(Clone, Debug, Hash)]
pub struct Follower {
    /// The highest index that the follower has acknowledged.
    pub matched: Index,
    /// Next entry to send.
    pub next: Index,
    pub mode: Mode,
    /// The commit index that was last sent to the follower.
    pub sent_commit: Index,
    /// Whether the follower has responded since the last quorum check.
    pub alive: bool,
    /// The last index and size in bytes of each in-flight append.
    in_flight: VecDeque<(Index, u64)>,
}

impl Follower {
    pub fn new(next: Index) -> Follower {
        Follower {
            matched: 0,
            next,
            mode: Mode::Probe(false),
            sent_commit: 0,
            alive: true,
            in_flight: VecDeque::new(),
        }
    }

    pub fn is_paused(&self, config: &Config) -> bool {
        match self.mode {
            Mode::Probe(is_in_flight) => is_in_flight,
            Mode::Replicate => {
                let bytes: u64 = self.in_flight.iter().map(|(_, bytes)| bytes).sum();
                self.in_flight.len() >= config.max_inflight_messages || bytes >= config.max_inflight_bytes
            }
            Mode::Snapshot(_) => true,
        }
    }

    /// Records that the leader has sent this follower an append that ends at the index `last`, with `bytes`
    /// bytes of entry data. If the append has no entries, `last` is below the follower's `next` index.
    pub fn on_sent(&mut self, last: Index, bytes: u64) {
        if let Mode::Probe(is_in_flight) = &mut self.mode {
            *is_in_flight = true;
        } else if last >= self.next {
            self.next = last + 1;
            self.in_flight.push_back((last, bytes));
        }
    }

    /// Records that the follower has acknowledged the log up to `index`.
    pub fn on_accepted(&mut self, index: Index) {
        self.matched = self.matched.max(index);
        while self.in_flight.pop_front_if(|(last, _)| *last <= index).is_some() {}
        match self.mode {
            Mode::Replicate => self.next = self.next.max(self.matched + 1),
            Mode::Snapshot(at) if self.matched < at => {}
            Mode::Probe(_) | Mode::Snapshot(_) => {
                self.mode = Mode::Replicate;
                self.next = self.matched + 1;
            }
        }
    }

    /// Records that the follower rejected an append whose previous log index was `index`. `hint` is the last
    /// index at which the two logs may still match. Returns `false` if the rejection is stale.
    pub fn on_rejected(&mut self, index: Index, hint: Index) -> bool {
        let is_current = match self.mode {
            Mode::Probe(_) => index + 1 == self.next,
            Mode::Replicate => index > self.matched,
            Mode::Snapshot(_) => false,
        };
        if is_current {
            self.become_probe(index.min(hint + 1));
        }
        is_current
    }

    /// Starts probing for the index at which the follower's log matches the leader's. The probe starts at
    /// `next`, but not below the entries that the follower has acknowledged.
    pub fn become_probe(&mut self, next: Index) {
        self.mode = Mode::Probe(false);
        self.next = next.max(self.matched + 1);
        self.in_flight.clear();
    }

    /// Lets the leader send one more append to this follower despite flow control, because the follower is
    /// alive and its last response may have been lost.
    pub fn allow_one_append(&mut self, config: &Config) {
        match self.mode {
            Mode::Probe(_) => self.mode = Mode::Probe(false),
            Mode::Replicate if self.is_paused(config) => drop(self.in_flight.pop_front()),
            Mode::Replicate | Mode::Snapshot(_) => {}
        }
    }

    pub fn status(&self, config: &Config) -> ProgressStatus {
        let state = match self.mode {
            Mode::Probe(_) => ProgressState::Probe,
            Mode::Replicate => ProgressState::Replicate,
            Mode::Snapshot(_) => ProgressState::Snapshot,
        };
        ProgressStatus { matched: self.matched, next: self.next, state, paused: self.is_paused(config) }
    }
}
