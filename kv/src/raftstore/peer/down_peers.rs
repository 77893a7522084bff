//! The followers from which a leader has received no message for a long time.

use std::collections::BTreeMap;

/// Members that are *down*: silent for `peer_down_ticks`, whatever their stores tell the scheduler. Volatile: each leader counts anew.
#[derive(Debug, Default)]
pub struct DownPeers {
    /// By peer: base ticks for which it may still be silent.
    patience: BTreeMap<u64, u32>,
}

impl DownPeers {
    /// A base tick has passed in which this peer has led `followers`: nobody, if it does not lead.
    pub fn on_tick(&mut self, followers: impl Iterator<Item = u64> + Clone, down_ticks: u32) {
        self.patience.retain(|id, _| followers.clone().any(|follower| follower == *id));
        for id in followers {
            let left = self.patience.entry(id).or_insert(down_ticks);
            *left = left.saturating_sub(1);
        }
    }

    /// A peer has said something.
    pub fn on_heard(&mut self, peer_id: u64) {
        self.patience.remove(&peer_id);
    }

    /// Raft ids of those that are down.
    pub fn down(&self) -> impl Iterator<Item = u64> + '_ {
        self.patience.iter().filter(|(_, left)| **left == 0).map(|(id, _)| *id)
    }
}

#[doc(hidden)]
pub use self::DownPeers as Silences;
