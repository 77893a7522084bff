//! The operators that are running, and the most recent ones that have ended. [`crate::placement`] decides which
//! to start.

use std::collections::{BTreeMap, VecDeque};

use crate::operator::Operator;
use crate::plans::Plans;
use crate::view::View;

/// How an operator ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The region is where it should be.
    Finished,
    /// It has changed by itself.
    Overtaken,
    /// It took too long.
    TimedOut,
    /// Something was more urgent.
    Replaced,
}

/// Most ended operators that are remembered.
const RECORDS_MAX: usize = 1000;

/// The running operators, at most one for each region, and those that have ended.
#[derive(Debug, Default)]
pub struct Placement {
    pub(crate) operators: BTreeMap<u64, Operator>,
    /// The newest last.
    ended: VecDeque<(Operator, Outcome)>,
    pub(crate) last_balance_ms: u64,
}

impl Placement {
    /// The operator of a region, if it has one.
    pub fn operator(&self, region_id: u64) -> Option<&Operator> {
        self.operators.get(&region_id)
    }

    /// All that are under way.
    pub fn operators(&self) -> impl Iterator<Item = &Operator> {
        self.operators.values()
    }

    /// Those that have ended, the newest first.
    pub fn ended(&self) -> impl Iterator<Item = &(Operator, Outcome)> {
        self.ended.iter().rev()
    }

    /// What the stores will bear once all is done that is under way.
    pub fn plans(&self, view: View<'_>) -> Plans {
        Plans::new(view, self.operators())
    }

    /// Ends what takes too long: of a region that is gone, or has no leader, nobody may ever tell.
    pub(crate) fn give_up(&mut self, view: View<'_>) {
        let is_late = |operator: &&Operator| !operator.is_in_time(view);
        let late: Vec<u64> = self.operators().filter(is_late).map(|operator| operator.region_id).collect();
        for region_id in late {
            self.end(region_id, Outcome::TimedOut);
        }
    }

    pub(crate) fn begin(&mut self, operator: Operator) {
        self.operators.insert(operator.region_id, operator);
    }

    pub(crate) fn end(&mut self, region_id: u64, outcome: Outcome) {
        let Some(operator) = self.operators.remove(&region_id) else { return };
        if self.ended.len() == RECORDS_MAX {
            self.ended.pop_front();
        }
        self.ended.push_back((operator, outcome));
    }
}
