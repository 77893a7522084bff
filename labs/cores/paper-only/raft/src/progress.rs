//! A leader's record of one member: how much of the log it has, and whether it may be sent more.

use std::collections::VecDeque;

use proto::eraftpb::Entry;

use crate::config::Config;
use crate::status::{ProgressState, ProgressStatus};
use crate::storage::data_bytes;
use crate::types::Index;

/// The replication progress of one member. `matched < next` always holds.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Progress {
    /// The paper's `matchIndex`.
    pub(crate) matched: Index,
    /// The paper's `nextIndex`.
    pub(crate) next: Index,
    /// The commit index in the latest append to this member.
    pub(crate) commit_sent: Index,
    flow: Flow,
}

/// A [`ProgressState`], with the data that only this state needs.
#[derive(Clone, Debug, Hash)]
enum Flow {
    /// `waiting` means that nothing is sent until the member responds.
    Probe { waiting: bool },
    /// `window` has the last index and the size of each append in flight, oldest first.
    Replicate { window: VecDeque<(Index, u64)> },
    /// The snapshot in flight ends at `index`.
    Snapshot { index: Index },
}

impl Progress {
    pub(crate) fn new(next: Index) -> Progress {
        Progress { matched: 0, next, commit_sent: 0, flow: Flow::Probe { waiting: false } }
    }

    pub(crate) fn status(&self, config: &Config) -> ProgressStatus {
        let state = match self.flow {
            Flow::Probe { .. } => ProgressState::Probe,
            Flow::Replicate { .. } => ProgressState::Replicate,
            Flow::Snapshot { .. } => ProgressState::Snapshot,
        };
        ProgressStatus { matched: self.matched, next: self.next, state, paused: self.is_paused(config) }
    }

    /// Returns whether the leader must wait before it sends another append.
    pub(crate) fn is_paused(&self, config: &Config) -> bool {
        match &self.flow {
            Flow::Probe { waiting } => *waiting,
            Flow::Replicate { window } => is_full(window, config),
            Flow::Snapshot { .. } => true,
        }
    }

    /// Records that an append with `entries` and the commit index `commit` was sent.
    pub(crate) fn on_append_sent(&mut self, entries: &[Entry], commit: Index) {
        self.commit_sent = commit;
        match (&mut self.flow, entries.last()) {
            (Flow::Probe { waiting }, _) => *waiting = true,
            (Flow::Replicate { window }, Some(last)) => {
                window.push_back((last.index, data_bytes(entries)));
                self.next = last.index + 1;
            }
            _ => {}
        }
    }

    /// Records that a snapshot which ends at `index` was sent.
    pub(crate) fn on_snapshot_sent(&mut self, index: Index) {
        self.flow = Flow::Snapshot { index };
    }

    /// Sends nothing more until the member responds.
    pub(crate) fn wait(&mut self) {
        self.flow = Flow::Probe { waiting: true };
    }

    /// Handles the caller's report on the snapshot in flight, if there still is one.
    pub(crate) fn on_snapshot_reported(&mut self, delivered: bool) {
        let Flow::Snapshot { index } = self.flow else { return };
        if delivered {
            self.next = self.next.max(index + 1);
        }
        self.wait();
    }

    /// Records that the member's log matches up to `index`.
    pub(crate) fn on_accepted(&mut self, index: Index) {
        let is_news = index > self.matched;
        self.matched = self.matched.max(index);
        self.next = self.next.max(index + 1);
        match &mut self.flow {
            Flow::Probe { .. } if self.next == index + 1 => {
                self.flow = Flow::Replicate { window: VecDeque::new() };
            }
            // This is the response to an earlier append, so the place to continue is still unknown.
            Flow::Probe { waiting } => *waiting &= !is_news,
            Flow::Replicate { window } => window.retain(|(last, _)| *last > index),
            Flow::Snapshot { index: end } if index >= *end => self.flow = Flow::Probe { waiting: false },
            Flow::Snapshot { .. } => {}
        }
    }

    /// Handles the rejection of the append that followed `index`. Returns false if the rejection is stale.
    pub(crate) fn on_rejected(&mut self, index: Index, hint: Index) -> bool {
        let is_current = match self.flow {
            Flow::Probe { .. } => index == self.next - 1,
            Flow::Replicate { .. } => index < self.next,
            Flow::Snapshot { .. } => false,
        };
        if !is_current || index <= self.matched {
            return false;
        }
        self.next = hint.clamp(self.matched, index - 1) + 1;
        self.flow = Flow::Probe { waiting: false };
        true
    }

    /// Makes room for one more append, by assuming that the oldest ones in flight were lost.
    pub(crate) fn make_room(&mut self, config: &Config) {
        match &mut self.flow {
            Flow::Probe { waiting } => *waiting = false,
            Flow::Replicate { window } => {
                while is_full(window, config) {
                    window.pop_front();
                }
            }
            Flow::Snapshot { .. } => {}
        }
    }
}

fn is_full(window: &VecDeque<(Index, u64)>, config: &Config) -> bool {
    window.len() >= config.max_inflight_messages
        || window.iter().map(|(_, bytes)| bytes).sum::<u64>() >= config.max_inflight_bytes
}
