//! When a peer may sleep: what is known of that, by ticks and by the answers of the others.

use std::collections::BTreeSet;

/// A leader speaks at each roll call of its own store. Two of another store may lie between two of those.
const SILENT_ROLL_CALLS_MAX: u32 = 2;

/// Whether a peer hears ticks. Volatile; a peer begins awake.
///
/// ```text
///             quiet for so many ticks          all others sleep
///   Awake ────────────────────────────▶ Asking ────────────────▶ Asleep
///     ▲  ▲                                │                        │
///     │  └────────────────────────────────┘                        │
///     │    somebody does not answer, or something happens          │
///     └────────────────────────────────────────────────────────────┘
///         something needs it, or its leader stays silent
/// ```
///
/// Only a leader asks. Its followers sleep when they are asked to, and are asked again at each roll call.
#[derive(Debug)]
pub enum Hibernation {
    /// It hears ticks, and has been quiet for so many of them.
    Awake {
        /// Ticks since something happened.
        quiet: u32,
    },
    /// A leader has asked the others to sleep, and says nothing else meanwhile: it would wake them up.
    Asking {
        /// Those that sleep.
        asleep: BTreeSet<u64>,
        /// Ticks since.
        waited: u32,
    },
    /// No tick reaches it.
    Asleep {
        /// Roll calls of its store since it was last asked to sleep.
        roll_calls: u32,
    },
}

impl Default for Hibernation {
    fn default() -> Hibernation {
        Hibernation::Awake { quiet: 0 }
    }
}

impl Hibernation {
    /// A tick has passed, and the peer is quiet, or not. Returns whether a leader should ask the others to sleep now: it was quiet for
    /// `limit` ticks. It waits as long for the answers.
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

    /// Another peer sleeps. Returns whether all `others` do, so that this one sleeps now, too.
    pub fn on_asleep(&mut self, peer_id: u64, others: impl IntoIterator<Item = u64>) -> bool {
        let Hibernation::Asking { asleep, .. } = self else { return false };
        asleep.insert(peer_id);
        if !others.into_iter().all(|other| asleep.contains(&other)) {
            return false;
        }
        self.sleep();
        true
    }

    /// The peer sleeps from now on.
    pub fn sleep(&mut self) {
        *self = Hibernation::Asleep { roll_calls: 0 };
    }

    /// The store of a sleeping follower holds its roll call. The follower wakes up if its leader has been silent for too many of them.
    pub fn on_roll_call(&mut self) {
        match self {
            Hibernation::Asleep { roll_calls } if *roll_calls < SILENT_ROLL_CALLS_MAX => *roll_calls += 1,
            _ => _ = self.wake(),
        }
    }

    /// Something has happened that needs the peer. Returns whether it slept.
    pub fn wake(&mut self) -> bool {
        let slept = self.is_asleep();
        if slept {
            *self = Hibernation::default();
        }
        slept
    }

    /// Whether it hears no ticks.
    pub fn is_asleep(&self) -> bool {
        matches!(self, Hibernation::Asleep { .. })
    }

    /// Whether it keeps silent so that the others can fall asleep.
    pub fn is_asking(&self) -> bool {
        matches!(self, Hibernation::Asking { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_asks_when_it_was_quiet_for_long_and_sleeps_when_all_others_do() {
        let mut state = Hibernation::default();
        assert!(!state.on_tick(true, 2) && !state.on_tick(false, 2));
        assert!(!state.on_tick(true, 2) && !state.on_tick(true, 2));
        assert!(state.on_tick(true, 2) && state.is_asking());
        assert!(!state.on_asleep(2, [2, 3]) && !state.on_asleep(2, [2, 3]));
        assert!(state.on_asleep(3, [2, 3]) && state.is_asleep());
        assert!(state.wake() && !state.wake());
        assert!(!state.on_asleep(3, [3]), "nobody has asked");
    }

    #[test]
    fn nobody_waits_for_one_that_does_not_answer() {
        let mut state = Hibernation::default();
        assert!((0..3).filter(|_| state.on_tick(true, 2)).count() == 1);
        assert!(!state.on_tick(true, 2) && !state.on_tick(true, 2) && state.is_asking());
        assert!(!state.on_tick(true, 2) && !state.is_asking());
    }
}
