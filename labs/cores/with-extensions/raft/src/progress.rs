//! What a leader knows about one follower, and how much it may send to it.

use std::collections::VecDeque;

use crate::config::Config;
use crate::status::{ProgressState, ProgressStatus};
use crate::types::{Index, Ticks};

/// How entries flow to a follower.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Flow {
    /// Probing, and free to send the one append.
    ProbeDue,
    /// Probing, and waiting for the response to that append.
    ProbeSent,
    /// Probing, but nothing is sent until the follower responds to something.
    ProbeHeld,
    /// Pipelining.
    Replicate(Window),
    /// A snapshot that ends at `next - 1` is in flight.
    Snapshot,
}

/// The unacknowledged appends with entries: the last index and the size of each.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Window(VecDeque<(Index, u64)>);

impl Window {
    pub fn push(&mut self, last: Index, bytes: u64) {
        self.0.push_back((last, bytes));
    }

    /// Grows the newest append by `bytes` up to `last`, if it ends at `end` and stays within `max_bytes`.
    pub fn try_extend(&mut self, end: Index, last: Index, bytes: u64, max_bytes: u64) -> bool {
        let newest = self.0.back_mut().filter(|slot| slot.0 == end && slot.1 + bytes <= max_bytes);
        newest.map(|slot| *slot = (last, slot.1 + bytes)).is_some()
    }

    fn is_full(&self, config: &Config) -> bool {
        self.0.len() >= config.max_inflight_messages
            || self.0.iter().map(|(_, bytes)| bytes).sum::<u64>() >= config.max_inflight_bytes
    }
}

/// A leader's record of one follower.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Progress {
    pub matched: Index,
    pub next: Index,
    pub flow: Flow,
    /// The commit index that the follower has if the latest append reaches it.
    pub told_commit: Index,
    /// Whether the follower has responded since the last quorum check.
    pub is_active: bool,
    /// The number of the latest read whose heartbeat the follower has answered.
    pub read_round: u64,
    /// The age of the latest heartbeat with a timestamp that the follower has answered.
    pub heartbeat_age: Option<Ticks>,
}

impl Progress {
    pub fn new(next: Index) -> Progress {
        Progress {
            matched: 0,
            next,
            flow: Flow::ProbeDue,
            told_commit: 0,
            is_active: false,
            read_round: 0,
            heartbeat_age: None,
        }
    }

    /// Returns whether no more entries may be sent now.
    pub fn is_paused(&self, config: &Config) -> bool {
        match &self.flow {
            Flow::ProbeDue => false,
            Flow::Replicate(window) => window.is_full(config),
            Flow::ProbeSent | Flow::ProbeHeld | Flow::Snapshot => true,
        }
    }

    /// Records that the follower's log matches up to `index`.
    pub fn acknowledge(&mut self, index: Index) {
        let (is_news, reaches_next) = (index > self.matched, index + 1 >= self.next);
        self.matched = self.matched.max(index);
        match &mut self.flow {
            Flow::Replicate(window) => {
                window.0.retain(|(last, _)| *last > index);
                self.next = self.next.max(index + 1);
            }
            Flow::Snapshot if !reaches_next => {}
            _ if is_news || reaches_next => {
                self.flow = Flow::Replicate(Window::default());
                self.next = self.matched + 1;
            }
            _ => {}
        }
    }

    /// Returns whether the rejection of the append after `index` is about the current attempt.
    pub fn is_current_rejection(&self, index: Index, hint: Index) -> bool {
        let is_current = match self.flow {
            // A hint below `matched` was given before the follower acknowledged that entry.
            Flow::Replicate(_) => index < self.next && hint >= self.matched,
            Flow::ProbeDue | Flow::ProbeSent | Flow::ProbeHeld => index == self.next - 1,
            Flow::Snapshot => false,
        };
        is_current && index > self.matched
    }

    /// Ends the transfer of a snapshot, if one is in flight.
    pub fn end_snapshot(&mut self, has_failed: bool) {
        if self.flow == Flow::Snapshot {
            self.flow = Flow::ProbeHeld;
            if has_failed {
                self.next = self.matched + 1;
            }
        }
    }

    pub fn status(&self, config: &Config) -> ProgressStatus {
        let state = match self.flow {
            Flow::ProbeDue | Flow::ProbeSent | Flow::ProbeHeld => ProgressState::Probe,
            Flow::Replicate(_) => ProgressState::Replicate,
            Flow::Snapshot => ProgressState::Snapshot,
        };
        ProgressStatus { matched: self.matched, next: self.next, state, paused: self.is_paused(config) }
    }
}
