//! Keeps the results of one term out of the next.

use anyhow::{Result, ensure};
use course::manifest::Course;

use super::ledger::Ledger;
use super::policy::Policy;
use crate::results::store::ResultStore;
use crate::sources::time::Time;

/// A time that is more days than this before a deadline belongs to an earlier term. No postponement is that long, and
/// the same part of the next quarter is due later.
const GAP_DAYS: i64 = 75;

/// Returns whether `time` is so long before `due` that it belongs to an earlier term.
pub fn is_earlier_term(time: Time, due: Time) -> bool {
    due.minutes() - time.minutes() > GAP_DAYS * 24 * 60
}

impl Ledger {
    /// Fails if `policy` has the deadlines of a later term than the stored results.
    pub(super) fn check_term(&self, policy: &Policy, course: &Course) -> Result<()> {
        for (target, graded) in &self.first_graded {
            let Some(row) = policy.deadline_of_target(target, course) else { continue };
            ensure!(
                !is_earlier_term(*graded, row.due),
                "{}: {target} is due on {}, but this folder has its grades of {graded}: correct the date, or start \
                 the new term in a new folder, as \"The next term\" in docs/src/grading.md says",
                row.at,
                row.due
            );
        }
        Ok(())
    }

    /// Records the time of each assignment that has points, unless it is only a trial before its deadline. Without a
    /// `policy`, only collections count, whatever their deadline.
    pub(super) fn remember_term(&mut self, results: &ResultStore, policy: Option<(&Policy, &Course)>) {
        for target in self.targets.keys() {
            let collected = self.timelines.last_graded(target);
            let time = match policy {
                None => collected,
                Some((policy, course)) => Some(collected.unwrap_or_else(Time::now)).filter(|time| {
                    policy
                        .deadline_of_target(target, course)
                        .is_some_and(|row| row.due.minutes() < time.minutes())
                }),
            };
            let has_points = results.grades().any(|grade| grade.target == *target && grade.points > 0);
            if let Some(time) = time.filter(|_| has_points) {
                self.first_graded.entry(target.clone()).or_insert(time);
            }
        }
    }
}
