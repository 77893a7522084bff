//! The state machine that decides when an idle peer hibernates and when it wakes up.

use std::collections::BTreeSet;

/// Whether a peer is awake or hibernating. A hibernating peer receives no ticks. Not persisted: peers start
/// awake.
///
/// ```text
///             idle for hibernate_ticks         all others confirm
///   Awake ────────────────────────────▶ Asking ────────────────▶ Asleep
///     ▲  ▲                                │                        │
///     │  └────────────────────────────────┘                        │
///     │    a peer does not confirm, or there is new work           │
///     └────────────────────────────────────────────────────────────┘
///                        a message arrives
/// ```
///
/// Only a leader enters *Asking*. Followers hibernate when the leader requests it, and the leader repeats the
/// request at each periodic liveness check.
#[derive(Debug)]
pub enum Hibernation {
    /// The peer receives ticks.
    Awake {
        /// Number of consecutive ticks for which the peer has been idle.
        quiet: u32,
    },
    /// The leader has asked the other peers to hibernate. It sends no heartbeats, because they would wake
    /// those peers.
    Asking {
        /// Raft ids of the peers that have confirmed to the leader that they are hibernating.
        asleep: BTreeSet<u64>,
        /// Ticks since the leader asked the other peers to hibernate.
        waited: u32,
    },
    /// The peer hibernates and receives no ticks.
    Asleep {
        /// The number of times that this hibernating follower has checked for a message from its leader since
        /// the last one arrived. A live leader periodically repeats its hibernate request, which resets this
        /// count.
        roll_calls: u32,
    },
}

impl Default for Hibernation {
    fn default() -> Hibernation {
        Hibernation::Awake { quiet: 0 }
    }
}

impl Hibernation {
    /// Advances the hibernation state by one tick. `is_quiet` says whether the leader is idle now. Returns
    /// `true` if it has been idle for `limit` ticks, and should now ask the other peers to hibernate. It then
    /// waits up to `limit` ticks for their responses.
    pub fn on_tick(&mut self, is_quiet: bool, limit: u32) -> bool {
        match self {
            Hibernation::Awake { quiet } if is_quiet && *quiet < limit => *quiet += 1,
            Hibernation::Awake { .. } if is_quiet => {
                *self = Hibernation::Asking { asleep: BTreeSet::new(), waited: 0 };
                return true;
            }
            Hibernation::Asking { waited, .. } if is_quiet && *waited < limit => *waited += 1,
            _ => *self = Hibernation::default(),
        }
        false
    }

    /// Records on the leader that the follower `peer_id` has confirmed that it is hibernating. `follower_ids`
    /// lists all peers of the region except the leader. Once all of them have confirmed, the leader
    /// hibernates too, and this function returns `true`.
    pub fn on_follower_hibernated(
        &mut self,
        peer_id: u64,
        follower_ids: impl IntoIterator<Item = u64>,
    ) -> bool {
        let Hibernation::Asking { asleep, .. } = self else { return false };
        asleep.insert(peer_id);
        if !follower_ids.into_iter().all(|id| asleep.contains(&id)) {
            return false;
        }
        self.sleep();
        true
    }

    /// Puts the peer into hibernation, and restarts its count of missed messages from the leader.
    pub fn sleep(&mut self) {
        *self = Hibernation::Asleep { roll_calls: 0 };
    }

    /// Counts one of the periodic checks in which a hibernating follower looks for a sign that its leader is
    /// alive.
    pub fn on_liveness_check(&mut self) {
        if let Hibernation::Asleep { roll_calls } = self {
            *roll_calls = roll_calls.saturating_add(1);
        }
    }

    /// Returns whether this hibernating follower has received no hibernate request from its leader since its
    /// previous periodic check. A live leader repeats that request once per check.
    pub(crate) fn has_missed_leader(&self) -> bool {
        matches!(self, Hibernation::Asleep { roll_calls: 1.. })
    }

    /// Restarts the count of idle ticks, because a command has arrived. Most commands start and finish
    /// between two ticks, so a busy region would look idle if it were checked only at each tick.
    pub(crate) fn on_command(&mut self) {
        *self = Hibernation::default();
    }

    /// Wakes the peer if it is hibernating, and returns whether it was.
    pub fn wake(&mut self) -> bool {
        let was_hibernating = self.is_asleep();
        if was_hibernating {
            *self = Hibernation::default();
        }
        was_hibernating
    }

    /// Returns whether the peer is hibernating.
    pub fn is_asleep(&self) -> bool {
        matches!(self, Hibernation::Asleep { .. })
    }

    /// Returns whether this leader is waiting for the other peers to confirm that they hibernate.
    pub fn is_awaiting_confirmations(&self) -> bool {
        matches!(self, Hibernation::Asking { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_leader_hibernates_after_all_followers_confirm() {
        let mut state = Hibernation::default();
        assert!(!state.on_tick(true, 2) && !state.on_tick(false, 2));
        assert!(!state.on_tick(true, 2) && !state.on_tick(true, 2));
        assert!(state.on_tick(true, 2) && state.is_awaiting_confirmations());
        assert!(!state.on_follower_hibernated(2, [2, 3]) && !state.on_follower_hibernated(2, [2, 3]));
        assert!(state.on_follower_hibernated(3, [2, 3]) && state.is_asleep());
        assert!(state.wake() && !state.wake());
        assert!(!state.on_follower_hibernated(3, [3]), "nobody has asked");
    }

    #[test]
    fn leader_stops_waiting_for_hibernation_confirmations_after_a_timeout() {
        let mut state = Hibernation::default();
        assert!((0..3).filter(|_| state.on_tick(true, 2)).count() == 1);
        assert!(!state.on_tick(true, 2) && !state.on_tick(true, 2) && state.is_awaiting_confirmations());
        assert!(!state.on_tick(true, 2) && !state.is_awaiting_confirmations());
    }
}
