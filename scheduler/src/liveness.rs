//! Tracks store heartbeats, and decides whether a store at a new address has moved or is a copy.
//!
//! A copied directory contains the store's identity. Two processes with one identity could vote twice, or
//! acknowledge entries that they do not have. When a store asks to register at a new address, the scheduler
//! tells a move from a copy by watching for heartbeats from the old address:
//!
//! | heartbeats from the old address | conclusion | the request is |
//! |---|---|---|
//! | none for long enough | the store has moved | granted |
//! | two since the request | the store still runs there, so the requester is a copy | rejected |
//! | otherwise | none yet | to be retried |
//!
//! Two heartbeats are required, because one may have been in flight when its sender died. A request is
//! therefore rejected only on evidence that the original is alive, and never because of a delay.

use std::collections::BTreeMap;

/// If no store has made contact for this many milliseconds, the scheduler assumes that it was itself paused
/// or cut off.
const SCHEDULER_PAUSE_MS: u64 = 5000;
/// The number of heartbeats that prove that a store is still alive at its registered address. They are
/// counted from the moment when a process at another address claims the store's id.
const HEARTBEATS_TO_PROVE_ALIVE: u64 = 2;

/// The time of each store's last heartbeat. This is not persisted, so the times start again when the
/// scheduler restarts.
#[derive(Debug, Default)]
pub struct Liveness {
    stores: BTreeMap<u64, StoreLiveness>,
    /// The time, in milliseconds, at which the scheduler last received a heartbeat or a registration
    /// request from any store.
    at_ms: u64,
    /// The time, in milliseconds, that stands in for the last heartbeat of a store that has sent none since
    /// the scheduler started.
    since_ms: u64,
}

#[derive(Debug, Default)]
struct StoreLiveness {
    /// The time of the store's last heartbeat on the scheduler's monotonic clock, or `None` if there was none
    /// since the scheduler started.
    at_ms: Option<u64>,
    /// The number of heartbeats received.
    count: u64,
    /// The time of the first heartbeat after the store's latest restart, if the scheduler has seen one.
    restarted_ms: Option<u64>,
    /// The pending request to register this store's id at a new address, if there is one. The pair holds the
    /// new address, and the store's heartbeat count when the request first arrived. Further heartbeats from
    /// the old address show that the original store is still running.
    address_claim: Option<(String, u64)>,
}

/// The scheduler's decision on whether a known store may register at a new address: granted, rejected, or not
/// decided yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Move {
    /// The store may register at the new address, because its old address has sent no heartbeat for long
    /// enough.
    Granted,
    /// The scheduler cannot tell yet whether the store still runs at its old address. The store should retry
    /// its registration at the new address later.
    Undecided {
        /// The time since the store's last heartbeat, in milliseconds.
        silent_ms: u64,
    },
    /// The store is still running at its old address. The process that wants to register at the new address
    /// must be running on a copy of the store's directory, and is rejected.
    Refused,
}

impl Liveness {
    /// Records a heartbeat from store `id` at its registered address.
    pub fn record_heartbeat(&mut self, id: u64, now_ms: u64) {
        self.record_contact(now_ms);
        let store = self.stores.entry(id).or_default();
        store.at_ms = Some(now_ms);
        store.count += 1;
    }

    /// Returns the time of the last heartbeat of store `id`, if it has sent one since the scheduler started.
    pub fn last_heartbeat_ms(&self, id: u64) -> Option<u64> {
        self.stores.get(&id)?.at_ms
    }

    /// Records that store `id` has been restarted.
    pub fn record_restart(&mut self, id: u64, now_ms: u64) {
        self.stores.entry(id).or_default().restarted_ms = Some(now_ms);
    }

    /// Returns whether store `id` was restarted less than `within_ms` milliseconds ago.
    pub fn has_restarted(&self, id: u64, now_ms: u64, within_ms: u64) -> bool {
        let restarted_ms = self.stores.get(&id).and_then(|store| store.restarted_ms);
        restarted_ms.is_some_and(|at_ms| now_ms.saturating_sub(at_ms) < within_ms)
    }

    /// Returns for how many milliseconds store `id` has sent no heartbeat. The time is measured up to the
    /// last moment at which the scheduler heard from any store, rather than up to now.
    pub fn silent_ms_at_last_contact(&self, id: u64) -> u64 {
        self.silent_ms(id, self.at_ms)
    }

    /// Records that some store has made contact. If none had for a long time, the scheduler itself was
    /// probably paused or cut off, so that period is not counted as silence of the stores.
    fn record_contact(&mut self, now_ms: u64) {
        let silence_ms = now_ms.saturating_sub(std::mem::replace(&mut self.at_ms, now_ms));
        if silence_ms > SCHEDULER_PAUSE_MS {
            let times = self.stores.values_mut().filter_map(|store| store.at_ms.as_mut());
            times.for_each(|at_ms| *at_ms += silence_ms);
            self.since_ms += silence_ms;
        }
    }

    /// Returns the milliseconds since a store's last heartbeat, or since the scheduler started if there was
    /// none.
    pub fn silent_ms(&self, id: u64, now_ms: u64) -> u64 {
        let at_ms = self.stores.get(&id).and_then(|store| store.at_ms);
        // A scheduler that has just started has received no heartbeat yet.
        now_ms.saturating_sub(at_ms.unwrap_or(self.since_ms))
    }

    /// Decides whether store `id`, which is registered elsewhere, may move to `address`. The registered
    /// process counts as dead after `dead_after_ms` without a heartbeat.
    pub fn check_address_change(&mut self, id: u64, address: &str, now_ms: u64, dead_after_ms: u64) -> Move {
        self.record_contact(now_ms);
        let store = self.stores.entry(id).or_default();
        let silent_ms = now_ms.saturating_sub(*store.at_ms.get_or_insert(now_ms));
        if silent_ms >= dead_after_ms {
            store.address_claim = None;
            return Move::Granted;
        }
        let count_at_claim = match &store.address_claim {
            Some((claimed, count)) if claimed == address => *count,
            _ => store.address_claim.insert((address.to_owned(), store.count)).1,
        };
        if store.count >= count_at_claim + HEARTBEATS_TO_PROVE_ALIVE {
            // A later request needs new proof, because the registered store may have died by then.
            store.address_claim = None;
            return Move::Refused;
        }
        Move::Undecided { silent_ms }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEAD_AFTER: u64 = 100;

    fn claim_address(liveness: &mut Liveness, address: &str, now: u64) -> Move {
        liveness.check_address_change(1, address, now, DEAD_AFTER)
    }

    #[test]
    fn address_change_is_granted_exactly_at_the_dead_timeout() {
        let mut liveness = Liveness::default();
        liveness.record_heartbeat(1, 1000);
        assert_eq!(claim_address(&mut liveness, "b", 1099), Move::Undecided { silent_ms: 99 });
        assert_eq!(claim_address(&mut liveness, "b", 1100), Move::Granted);
    }

    #[test]
    fn scheduler_pause_does_not_count_as_store_downtime() {
        let mut liveness = Liveness::default();
        liveness.record_heartbeat(1, 1000);
        assert_eq!(claim_address(&mut liveness, "b", 13_000), Move::Undecided { silent_ms: 0 });
        liveness.record_heartbeat(1, 13_010);
        liveness.record_heartbeat(1, 13_020);
        assert_eq!(claim_address(&mut liveness, "b", 13_030), Move::Refused);
    }

    #[test]
    fn address_change_is_rejected_after_two_heartbeats_but_not_one() {
        let mut liveness = Liveness::default();
        liveness.record_heartbeat(1, 1000);
        assert_eq!(claim_address(&mut liveness, "b", 1010), Move::Undecided { silent_ms: 10 });
        liveness.record_heartbeat(1, 1020);
        assert_eq!(claim_address(&mut liveness, "b", 1030), Move::Undecided { silent_ms: 10 });
        liveness.record_heartbeat(1, 1040);
        assert_eq!(claim_address(&mut liveness, "b", 1050), Move::Refused);
    }

    #[test]
    fn one_late_heartbeat_from_a_dead_store_does_not_block_an_address_change() {
        let mut liveness = Liveness::default();
        liveness.record_heartbeat(1, 1000);
        claim_address(&mut liveness, "b", 1001);
        liveness.record_heartbeat(1, 1002);
        assert_eq!(claim_address(&mut liveness, "b", 1101), Move::Undecided { silent_ms: 99 });
        assert_eq!(claim_address(&mut liveness, "b", 1102), Move::Granted);
    }

    #[test]
    fn rejected_address_change_can_be_retried() {
        let mut liveness = Liveness::default();
        liveness.record_heartbeat(1, 0);
        claim_address(&mut liveness, "b", 1);
        (2..9).for_each(|now| liveness.record_heartbeat(1, now));
        assert_eq!(claim_address(&mut liveness, "b", 9), Move::Refused);
        // The registered one is stopped.
        assert_eq!(claim_address(&mut liveness, "b", 10), Move::Undecided { silent_ms: 2 });
        assert_eq!(claim_address(&mut liveness, "b", 108), Move::Granted);
    }

    #[test]
    fn heartbeats_before_an_address_claim_do_not_prove_liveness() {
        let mut liveness = Liveness::default();
        (0..50).for_each(|now| liveness.record_heartbeat(1, now));
        assert_eq!(claim_address(&mut liveness, "b", 50), Move::Undecided { silent_ms: 1 });
        (50..60).for_each(|now| liveness.record_heartbeat(1, now));
        // A request from another address starts its own count.
        assert_eq!(claim_address(&mut liveness, "c", 60), Move::Undecided { silent_ms: 1 });
    }

    #[test]
    fn restarted_scheduler_waits_the_full_timeout_before_granting_an_address_change() {
        let mut liveness = Liveness::default();
        assert_eq!(claim_address(&mut liveness, "b", 5000), Move::Undecided { silent_ms: 0 });
        assert_eq!(claim_address(&mut liveness, "b", 5099), Move::Undecided { silent_ms: 99 });
        assert_eq!(claim_address(&mut liveness, "b", 5100), Move::Granted);
    }
}
