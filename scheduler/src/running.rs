//! The operators that are running, and the most recent ones that have ended. [`crate::placement`] decides
//! which to start.

use std::collections::{BTreeMap, VecDeque};

use crate::operator::Operator;
use crate::plans::PendingLoads;
use crate::space::Shortages;
use crate::view::View;

/// How an operator ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// All steps were completed.
    Finished,
    /// The operator was cancelled, because the region split or changed its members outside the operator, or
    /// because a store that it depends on stopped working.
    Overtaken,
    /// The operator exceeded its time limit.
    TimedOut,
    /// A more urgent operator took its place.
    Replaced,
}

/// The maximum number of ended operators that are remembered.
const RECORDS_MAX: usize = 1000;

/// The running operators, at most one for each region, and those that have ended.
#[derive(Debug, Default)]
pub struct Placement {
    pub(crate) operators: BTreeMap<u64, Operator>,
    /// The ended operators, from the oldest to the newest.
    ended: VecDeque<(Operator, Outcome)>,
    /// The number of operators that have ended, including those that `ended` has dropped.
    ended_count: u64,
    pub(crate) last_balance_ms: u64,
    /// The stores that have less free disk space than they must keep free.
    pub(crate) shortages: Shortages,
}

impl Placement {
    /// Returns the running operator of a region, if it has one.
    pub fn operator(&self, region_id: u64) -> Option<&Operator> {
        self.operators.get(&region_id)
    }

    /// Returns all running operators.
    pub fn operators(&self) -> impl Iterator<Item = &Operator> {
        self.operators.values()
    }

    /// Returns the ended operators with their outcomes, newest first.
    pub fn ended(&self) -> impl Iterator<Item = &(Operator, Outcome)> {
        self.ended.iter().rev()
    }

    /// Returns the number of operators that have ended since the scheduler started. An operator is a plan for
    /// changing one region's replicas or leader.
    pub fn ended_count(&self) -> u64 {
        self.ended_count
    }

    /// Returns the load that each store will have once all replica moves and leader transfers in progress
    /// have finished.
    pub fn plans(&self, view: View<'_>) -> PendingLoads {
        PendingLoads::new(view, self.operators())
    }

    /// Cancels the operators (changes to regions in progress) that have timed out. Checking on region
    /// heartbeats is not enough, because a region that has no leader or no longer exists sends none.
    pub(crate) fn cancel_timed_out(&mut self, view: View<'_>) {
        let is_late = |operator: &&Operator| !operator.is_within_timeout(view);
        let late: Vec<u64> = self.operators().filter(is_late).map(|operator| operator.region_id).collect();
        for region_id in late {
            self.end_operator(region_id, Outcome::TimedOut);
        }
    }

    /// Cancels the operator of a region if one of its target stores has stopped working. Waiting would block
    /// other operators, and going on would replace a working peer with one that does not work.
    pub(crate) fn cancel_if_target_failed(&mut self, view: View<'_>, region_id: u64) {
        let has_failed = |store_id: &u64| !view.is_working(*store_id);
        let failed = self.operator(region_id).and_then(|operator| operator.targets().find(has_failed));
        if let Some(store_id) = failed {
            log::info!(
                "the operator of region {region_id} is cancelled, because store {store_id} is down, stopping, \
                 being decommissioned or short of disk space"
            );
            self.end_operator(region_id, Outcome::Overtaken);
        }
    }

    pub(crate) fn start_operator(&mut self, operator: Operator) {
        self.operators.insert(operator.region_id, operator);
    }

    pub(crate) fn end_operator(&mut self, region_id: u64, outcome: Outcome) {
        let Some(operator) = self.operators.remove(&region_id) else { return };
        if self.ended.len() == RECORDS_MAX {
            self.ended.pop_front();
        }
        self.ended.push_back((operator, outcome));
        self.ended_count += 1;
    }
}
