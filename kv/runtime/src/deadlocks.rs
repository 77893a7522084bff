//! Detects deadlocks among transactions that wait for each other's locks.
//!
//! The locks may be on different stores, so the scheduler keeps a single wait-for graph for the whole
//! cluster. A standalone store keeps its own. The graph is not persisted, because every wait is short, and is
//! reported again when its client retries.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// The longest time for which the deadlock detector remembers that one transaction waits for another's lock,
/// unless the wait is reported again.
const WAIT_TTL_MAX: Duration = Duration::from_secs(10);
/// The maximum number of edges in the deadlock detector's wait-for graph. Once the graph is full, a new lock
/// wait is still checked for a deadlock, but is not added.
const EDGES_MAX: usize = 65_536;

/// The wait-for graph. Transactions are named by their start timestamps.
#[derive(Debug, Default)]
pub struct WaitGraph {
    /// The edges of the graph. The key is (waiting transaction, lock holder), and the value is the time at
    /// which that wait expires.
    waits: BTreeMap<(u64, u64), Instant>,
}

impl WaitGraph {
    /// Records that the transaction `waiter` waits up to `duration` for a lock of `holder`, and returns
    /// whether that is a deadlock. It is one if `holder` already waits for `waiter`, directly or through
    /// other transactions. The wait is then not recorded. A duration of zero ends an earlier wait.
    pub fn record_wait(&mut self, waiter: u64, holder: u64, duration: Duration, now: Instant) -> bool {
        self.waits.retain(|wait, expires_at| *expires_at > now && *wait != (waiter, holder));
        if duration.is_zero() {
            return false;
        }
        let is_deadlock = self.has_path(holder, waiter);
        if !is_deadlock && self.waits.len() < EDGES_MAX {
            self.waits.insert((waiter, holder), now + duration.min(WAIT_TTL_MAX));
        }
        is_deadlock
    }

    /// Returns whether a chain of waits leads from the transaction `from` to `to`.
    fn has_path(&self, from: u64, to: u64) -> bool {
        let (mut seen, mut stack) = (BTreeSet::from([from]), vec![from]);
        while let Some(waiter) = stack.pop() {
            let holders = self.waits.range((waiter, 0)..=(waiter, u64::MAX)).map(|((_, holder), _)| *holder);
            stack.extend(holders.filter(|holder| seen.insert(*holder)));
        }
        seen.contains(&to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_wait_that_closes_a_cycle_is_a_deadlock() {
        let (mut graph, now, second) = (WaitGraph::default(), Instant::now(), Duration::from_secs(1));
        for (waiter, holder) in [(1, 2), (2, 3), (1, 3), (4, 1)] {
            assert!(!graph.record_wait(waiter, holder, second, now), "{waiter} waits for {holder}");
        }
        assert!(graph.record_wait(3, 4, second, now));
        assert!(!graph.record_wait(4, 3, second, now), "the rejected wait was not recorded");
        assert!(graph.record_wait(3, 2, second, now));
        assert!(!graph.record_wait(2, 3, Duration::ZERO, now));
        assert!(!graph.record_wait(3, 2, second, now), "the wait of 2 has ended");
        assert!(!graph.record_wait(2, 1, second, now + second), "all waits have expired");
    }
}
