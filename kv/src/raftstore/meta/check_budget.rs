//! Rate limiting of consistency checks, over all regions of a store.
//!
//! Computing a checksum has a cost in bytes. At `consistency_check_bytes_per_second`, a cost is equivalent to
//! a pause. Two rules keep a store within that rate, whichever stores lead its regions:
//!
//! 1. **Debt.** Every checksum adds its pause to the store's debt, which drains in real time. The store
//!    starts a check only when it has no debt. It skips a check that another store started if its debt
//!    exceeds `BURST_BYTES`. This rule enforces the limit.
//! 2. **Equal shares.** On a store with `n` regions, a region is not checked again for `n` times its pause.
//!    Replicas report that time to their leader. This rule keeps some regions from using up the budget and
//!    starving the others.

use std::collections::{BTreeMap, VecDeque};

use crate::clock::Micros;
use crate::raftstore::RegionId;

/// Cost of a check apart from its scan: one log entry, a few messages, and waking a hibernating region.
const FIXED_COST_BYTES: u64 = 1 << 20;
/// Minimum cost of one microsecond of scanning. Tiny pairs, tombstones and slow machines take more time per
/// byte; at the default rate, this limits scanning to 0.5 % of the time in those cases as well.
const COST_BYTES_PER_MICROSECOND: u64 = 210;
/// Debt above which a store skips the checks that other stores start.
const BURST_BYTES: u64 = 256 << 20;
/// Maximum number of checksums that are queued or being computed. Each one pins an engine snapshot.
const IN_PROGRESS_MAX: usize = 4;

/// The budget of a store for consistency checks, and the regions that wait for it. Volatile.
#[derive(Debug, Default)]
pub struct CheckBudget {
    /// The store's rate; 0 means unlimited.
    bytes_per_second: u64,
    /// Time at which the debt is paid off.
    debt_until: Micros,
    /// Earliest start of the next check. Covers the time until the previous one is committed and charged.
    next_start: Micros,
    /// Number of checksums that were admitted and are not charged yet.
    in_progress: usize,
    /// Regions that are due for a check, in the order of their requests.
    queue: VecDeque<RegionId>,
    regions: BTreeMap<RegionId, Share>,
}

/// The part of the budget's state that concerns one region.
#[derive(Debug, Default)]
struct Share {
    /// Earliest time of the region's next check.
    not_before: Micros,
    is_queued: bool,
}

impl CheckBudget {
    /// Sets the store's rate; 0 means unlimited.
    pub fn set_rate(&mut self, bytes_per_second: u64) {
        self.bytes_per_second = bytes_per_second;
    }

    /// Queues a check of a region that this store leads, unless it is queued already or has used up its
    /// share.
    pub fn request(&mut self, region_id: RegionId, now: Micros) {
        let share = self.regions.entry(region_id).or_default();
        if !share.is_queued && now >= share.not_before {
            share.is_queued = true;
            self.queue.push_back(region_id);
        }
    }

    /// Takes the next region to check from the queue, if the budget allows a check now.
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

    /// Returns whether a replica may compute a checksum now. If so, [`CheckBudget::charge`] must follow.
    pub fn admit(&mut self, now: Micros) -> bool {
        let is_affordable = self.debt_until <= now.plus_millis(self.pause_ms(BURST_BYTES));
        let is_admitted = is_affordable && self.in_progress < IN_PROGRESS_MAX;
        self.in_progress += usize::from(is_admitted);
        is_admitted
    }

    /// Charges a scan of `bytes` that ran from `began` until `now`, on a store with `region_count` regions.
    pub fn charge(
        &mut self,
        region_id: RegionId,
        region_count: usize,
        bytes: u64,
        began: Micros,
        now: Micros,
    ) {
        let scan = bytes.max(now.since(began).saturating_mul(COST_BYTES_PER_MICROSECOND));
        let pause_ms = self.pause_ms(scan.saturating_add(FIXED_COST_BYTES));
        self.in_progress = self.in_progress.saturating_sub(1);
        self.debt_until = self.debt_until.max(now).plus_millis(pause_ms);
        self.postpone(region_id, now.plus_millis(pause_ms.saturating_mul(region_count as u64)));
    }

    /// Delays the next check of a region until `not_before` at least.
    pub fn postpone(&mut self, region_id: RegionId, not_before: Micros) {
        let share = self.regions.entry(region_id).or_default();
        share.not_before = share.not_before.max(not_before);
    }

    /// Returns the milliseconds from `now` until this store can afford another check of a region.
    pub fn wait_ms(&self, region_id: RegionId, now: Micros) -> u64 {
        let not_before = self.regions.get(&region_id).map_or(now, |share| share.not_before);
        not_before.max(self.debt_until).since(now) / 1000
    }

    /// Forgets a region that has left this store.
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
    fn a_slow_scan_is_charged_by_its_duration() {
        let mut budget = budget();
        assert!(budget.admit(second(0)));
        budget.charge(1, 1, 0, second(0), second(1));
        budget.request(2, second(1));
        assert_eq!(budget.start_next(second(200)), None);
        assert_eq!(budget.start_next(second(203)), Some(2));
    }

    #[test]
    fn checks_started_by_other_stores_are_skipped_beyond_the_rate() {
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
    fn a_region_waits_for_its_share_and_is_queued_once() {
        let mut budget = budget();
        budget.charge(1, 10, 4 * MIB, second(0), second(0));
        assert_eq!(budget.wait_ms(1, second(0)), 50_000);
        budget.request(1, second(49));
        assert_eq!(budget.start_next(second(50)), None);
        (0..2).for_each(|_| budget.request(1, second(50)));
        assert_eq!(budget.start_next(second(50)), Some(1));
        assert_eq!(budget.start_next(second(60)), None);
    }
}
