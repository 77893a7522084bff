//! Limits how much work a store spends on consistency checks, over all its regions.
//!
//! In a consistency check, each replica computes a checksum of its region. A store may spend
//! `consistency_check_bytes_per_second` on this. For example, at 1 MiB per second, a checksum that costs 60
//! MiB requires a *pause* of 60 seconds. Two rules apply, whichever stores lead the regions:
//!
//! 1. **The store stays within the rate.** It adds up the pauses of all checksums that it computes. It starts
//!    no check of its own until that time has passed. If it is more than `BURST_BYTES` bytes over the rate,
//!    it also skips the checks that other stores start.
//! 2. **Every region gets its turn.** On a store with `n` regions, a checked region waits for `n` times its
//!    pause before its next check. Replicas report that waiting time to their leader. So a few regions cannot
//!    use up the whole rate.

use std::collections::{BTreeMap, VecDeque};

use crate::clock::Micros;
use crate::raftstore::RegionId;

/// The number of bytes that each consistency check counts towards the rate limit, in addition to the bytes
/// that it reads. It accounts for one log entry, a few messages, and waking a hibernating region.
///
/// These take a few milliseconds of CPU time. The value keeps them to about 0.2 % of a core at the default
/// rate limit, even if a store has thousands of small regions.
const FIXED_COST_BYTES: u64 = 4 << 20;
/// The number of bytes that one microsecond of checksum scanning counts as, in the rate limit for consistency
/// checks.
///
/// A scan can be slow and still read few bytes, because of tiny pairs, tombstones or a slow machine. So a
/// scan is charged for its duration or for the bytes that it read, whichever costs more. At the default rate
/// limit, scans then run for at most 0.5 % of the time.
const COST_BYTES_PER_MICROSECOND: u64 = 210;
/// How many bytes a store may compute checksums for in excess of its rate limit for consistency checks.
///
/// Leaders on other stores start checks too, so a store can exceed its limit without starting any. Beyond
/// this excess, it skips those checks.
const BURST_BYTES: u64 = 256 << 20;
/// Maximum number of checksums that are queued or being computed. Each one pins an engine snapshot.
const IN_PROGRESS_MAX: usize = 4;

/// A store's rate limiter for consistency checks, with the queue of regions that wait for a check. Not
/// persisted.
#[derive(Debug, Default)]
pub struct CheckBudget {
    /// The rate limit in bytes per second, or 0 for no limit.
    bytes_per_second: u64,
    /// The time before which the store must start no consistency check, to stay within its rate limit. Each
    /// computed checksum moves this time forward by its cost in bytes divided by the allowed rate.
    debt_until: Micros,
    /// The earliest time at which this store may start another consistency check.
    ///
    /// The rate limit learns the cost of a check only when its checksum has been computed. Without this
    /// minimum gap, the store could start more checks before the first one is counted.
    next_start: Micros,
    /// Number of checksums that are queued or being computed. [`CheckBudget::admit`] increments it. It is
    /// decremented when a computation ends, which is also when its cost is counted against the rate limit.
    in_progress: usize,
    /// Regions that are due for a consistency check, in the order of their requests.
    queue: VecDeque<RegionId>,
    regions: BTreeMap<RegionId, RegionQuota>,
}

/// The rate limiter's state for one region: when it may be checked next, and whether it is queued.
#[derive(Debug, Default)]
struct RegionQuota {
    /// Earliest time of the region's next consistency check.
    not_before: Micros,
    is_queued: bool,
}

impl CheckBudget {
    /// Sets the rate limit in bytes per second. 0 means no limit.
    pub fn set_rate(&mut self, bytes_per_second: u64) {
        self.bytes_per_second = bytes_per_second;
    }

    /// Queues a consistency check of a region that this store leads. Does nothing if the region is already
    /// queued, or if its next check is not allowed yet.
    pub fn request(&mut self, region_id: RegionId, now: Micros) {
        let share = self.regions.entry(region_id).or_default();
        if !share.is_queued && now >= share.not_before {
            share.is_queued = true;
            self.queue.push_back(region_id);
        }
    }

    /// Takes the next region from the queue of consistency checks, if the rate limit allows a check now.
    pub fn start_next(&mut self, now: Micros) -> Option<RegionId> {
        if self.in_progress > 0 || now < self.debt_until.max(self.next_start) {
            return None;
        }
        while let Some(region_id) = self.queue.pop_front() {
            let Some(share) = self.regions.get_mut(&region_id) else { continue };
            share.is_queued = false;
            if now >= share.not_before {
                self.next_start = now.plus_millis(self.pause_ms(FIXED_COST_BYTES));
                return Some(region_id);
            }
        }
        None
    }

    /// Returns whether the rate limit allows a replica to compute a checksum of its data now. If so, the
    /// caller must report the cost afterwards with [`CheckBudget::charge`].
    pub fn admit(&mut self, now: Micros) -> bool {
        let is_affordable = self.debt_until <= now.plus_millis(self.pause_ms(BURST_BYTES));
        let is_admitted = is_affordable && self.in_progress < IN_PROGRESS_MAX;
        self.in_progress += usize::from(is_admitted);
        is_admitted
    }

    /// Counts a finished checksum scan of a region against the rate limit. The scan read `bytes` bytes
    /// between `started_at` and `now`.
    ///
    /// The store's next check is delayed by the scan's cost in bytes divided by the allowed rate. This
    /// region's next check is delayed `region_count` times as long, so that each of the store's
    /// `region_count` regions gets an equal share of the rate.
    pub fn charge(
        &mut self,
        region_id: RegionId,
        region_count: usize,
        bytes: u64,
        started_at: Micros,
        now: Micros,
    ) {
        let scan = bytes.max(now.since(started_at).saturating_mul(COST_BYTES_PER_MICROSECOND));
        let pause_ms = self.pause_ms(scan.saturating_add(FIXED_COST_BYTES));
        self.in_progress = self.in_progress.saturating_sub(1);
        self.debt_until = self.debt_until.max(now).plus_millis(pause_ms);
        self.postpone(region_id, now.plus_millis(pause_ms.saturating_mul(region_count as u64)));
    }

    /// Delays a region's next consistency check until at least `not_before`.
    pub fn postpone(&mut self, region_id: RegionId, not_before: Micros) {
        let share = self.regions.entry(region_id).or_default();
        share.not_before = share.not_before.max(not_before);
    }

    /// Returns the milliseconds from `now` until this store's rate limit allows another consistency check of
    /// a region.
    pub fn wait_ms(&self, region_id: RegionId, now: Micros) -> u64 {
        let not_before = self.regions.get(&region_id).map_or(now, |share| share.not_before);
        not_before.max(self.debt_until).since(now) / 1000
    }

    /// Drops the rate limiting state of a region that no longer has a peer on this store.
    pub fn forget(&mut self, region_id: RegionId) {
        self.regions.remove(&region_id);
    }

    fn pause_ms(&self, cost_bytes: u64) -> u64 {
        cost_bytes.saturating_mul(1000).checked_div(self.bytes_per_second).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn budget() -> CheckBudget {
        let mut budget = CheckBudget::default();
        budget.set_rate(MIB);
        budget
    }

    fn second(n: u64) -> Micros {
        Micros(n * 1_000_000)
    }

    #[test]
    fn slow_checksum_scan_is_charged_to_the_budget_by_its_duration() {
        let mut budget = budget();
        assert!(budget.admit(second(0)));
        budget.charge(1, 1, 0, second(0), second(1));
        budget.request(2, second(1));
        assert_eq!(budget.start_next(second(205)), None);
        assert_eq!(budget.start_next(second(206)), Some(2));
    }

    #[test]
    fn consistency_checks_from_other_stores_are_skipped_above_the_rate_limit() {
        let (mut budget, mut scanned) = (budget(), 0);
        for now in (0..10_000).map(second) {
            if budget.admit(now) {
                budget.charge(1, 1, 96 * MIB, now, now);
                scanned += 96;
            }
        }
        assert!((9_000..=10_000 + 256 + 96).contains(&scanned), "{scanned} MiB in 10,000 s");
    }

    #[test]
    fn few_engine_snapshots_are_pinned_at_once() {
        let mut budget = budget();
        assert_eq!((0..100).filter(|_| budget.admit(second(0))).count(), IN_PROGRESS_MAX);
    }

    #[test]
    fn region_waits_for_its_share_of_the_check_budget_and_is_queued_once() {
        let mut budget = budget();
        budget.charge(1, 10, 4 * MIB, second(0), second(0));
        assert_eq!(budget.wait_ms(1, second(0)), 80_000);
        budget.request(1, second(79));
        assert_eq!(budget.start_next(second(80)), None);
        (0..2).for_each(|_| budget.request(1, second(80)));
        assert_eq!(budget.start_next(second(80)), Some(1));
        assert_eq!(budget.start_next(second(90)), None);
    }
}
