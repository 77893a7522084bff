//! The leader's replication progress for each follower.

use std::collections::VecDeque;

use crate::config::Config;
use crate::status::{ProgressState, ProgressStatus};
use crate::types::Index;

/// The way in which the leader replicates to a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Mode {
    /// The leader probes for the index at which the logs match. The flag is true while a probe is in flight.
    Ask(bool),
    /// The leader pipelines appends without waiting for responses.
    Stream,
    /// A snapshot with this index is in flight.
    Install(Index),
}

/// The replication progress of one follower.
#[derive(Clone, Debug, Hash)]
pub struct Follower {
    /// The highest index that the follower has acknowledged.
    pub held: Index,
    /// Next entry to send.
    pub next: Index,
    pub mode: Mode,
    /// The commit index that was last sent to the follower.
    pub told: Index,
    /// Whether the follower has responded since the last quorum check.
    pub alive: bool,
    /// The last index and size in bytes of each in-flight append.
    out: VecDeque<(Index, u64)>,
}

impl Follower {
    pub fn new(next: Index) -> Follower {
        Follower { held: 0, next, mode: Mode::Ask(false), told: 0, alive: true, out: VecDeque::new() }
    }

    pub fn must_wait(&self, config: &Config) -> bool {
        match self.mode {
            Mode::Ask(is_out) => is_out,
            Mode::Stream => {
                let bytes: u64 = self.out.iter().map(|(_, bytes)| bytes).sum();
                self.out.len() >= config.max_inflight_messages || bytes >= config.max_inflight_bytes
            }
            Mode::Install(_) => true,
        }
    }

    /// Records that the leader has sent this follower an append that ends at the index `last`, with `bytes`
    /// bytes of entry data. If the append has no entries, `last` is below the follower's `next` index.
    pub fn sent(&mut self, last: Index, bytes: u64) {
        if let Mode::Ask(is_out) = &mut self.mode {
            *is_out = true;
        } else if last >= self.next {
            self.next = last + 1;
            self.out.push_back((last, bytes));
        }
    }

    /// Records that the follower has acknowledged the log up to `index`.
    pub fn accepted(&mut self, index: Index) {
        self.held = self.held.max(index);
        while self.out.pop_front_if(|(last, _)| *last <= index).is_some() {}
        match self.mode {
            Mode::Stream => self.next = self.next.max(self.held + 1),
            Mode::Install(at) if self.held < at => {}
            Mode::Ask(_) | Mode::Install(_) => {
                self.mode = Mode::Stream;
                self.next = self.held + 1;
            }
        }
    }

    /// Records that the follower rejected an append whose previous log index was `index`. `hint` is the last
    /// index at which the two logs may still match. Returns `false` if the rejection is stale.
    pub fn refused(&mut self, index: Index, hint: Index) -> bool {
        let is_news = match self.mode {
            Mode::Ask(_) => index + 1 == self.next,
            Mode::Stream => index > self.held,
            Mode::Install(_) => false,
        };
        if is_news {
            self.ask(index.min(hint + 1));
        }
        is_news
    }

    /// Starts probing for the index at which the follower's log matches the leader's. The probe starts at
    /// `next`, but not below the entries that the follower has acknowledged.
    pub fn ask(&mut self, next: Index) {
        self.mode = Mode::Ask(false);
        self.next = next.max(self.held + 1);
        self.out.clear();
    }

    /// Lets the leader send one more append to this follower despite flow control, because the follower is
    /// alive and its last response may have been lost.
    pub fn nudge(&mut self, config: &Config) {
        match self.mode {
            Mode::Ask(_) => self.mode = Mode::Ask(false),
            Mode::Stream if self.must_wait(config) => drop(self.out.pop_front()),
            Mode::Stream | Mode::Install(_) => {}
        }
    }

    pub fn status(&self, config: &Config) -> ProgressStatus {
        let state = match self.mode {
            Mode::Ask(_) => ProgressState::Probe,
            Mode::Stream => ProgressState::Replicate,
            Mode::Install(_) => ProgressState::Snapshot,
        };
        ProgressStatus { matched: self.held, next: self.next, state, paused: self.must_wait(config) }
    }
}
