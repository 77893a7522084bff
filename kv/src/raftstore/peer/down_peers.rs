//! The followers from which a leader has received no message for a long time.

use std::collections::BTreeMap;

/// Detects followers that are *down*: they have sent no message for `peer_down_ticks`, even if their stores
/// still send heartbeats to the scheduler. Not persisted, so each new leader starts counting from zero.
#[derive(Debug, Default)]
pub struct DownPeers {
    /// For each follower's Raft id, how many more ticks the follower may stay silent before the leader
    /// considers it down.
    ticks_until_down: BTreeMap<u64, u32>,
}

impl DownPeers {
    /// Counts one more tick of silence for each of `followers`, and forgets all other peers. A follower is
    /// considered down after `down_ticks` ticks without a message. `followers` is empty if this peer is not
    /// the leader.
    pub fn on_tick(&mut self, followers: impl Iterator<Item = u64> + Clone, down_ticks: u32) {
        self.ticks_until_down.retain(|id, _| followers.clone().any(|follower| follower == *id));
        for id in followers {
            let ticks_left = self.ticks_until_down.entry(id).or_insert(down_ticks);
            *ticks_left = ticks_left.saturating_sub(1);
        }
    }

    /// Records that a message has arrived from the follower `peer_id`. This restarts the countdown after
    /// which the leader reports a silent follower as down.
    pub fn on_message_from(&mut self, peer_id: u64) {
        self.ticks_until_down.remove(&peer_id);
    }

    /// Returns the Raft ids of the followers that are down.
    pub fn down(&self) -> impl Iterator<Item = u64> + '_ {
        self.ticks_until_down.iter().filter(|(_, ticks_left)| **ticks_left == 0).map(|(id, _)| *id)
    }
}
