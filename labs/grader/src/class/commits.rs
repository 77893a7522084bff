//! Chooses the commit of a collected repository that counts for one student and one part.
//!
//! The candidates are the last commit before the student's deadline, and the last commit of each late day. The one
//! that gives the most points after its penalty counts, and of equal ones the earliest. So work on the next part
//! costs nothing, and a candidate need not be graded if even full points would not make it the best.

use std::collections::BTreeMap;

use super::attempts::Attempt;
use super::choice::{Choice, Submissions};
use super::policy::{OVERRIDES, SETTINGS, SUBMISSIONS};
use super::schedule::Schedule;
use crate::download::timeline::{Commit, Timeline};
use crate::report::Problem;

/// The outcome for one repository.
#[derive(Default)]
pub struct Selection {
    /// The index of the submission that counts, if the repository has a commit.
    pub counted: Option<usize>,
    /// The reason why the student's points are unknown, if they are.
    pub doubt: Option<Choice>,
    /// The entries for "Needs action" that leave the points as they are.
    pub notes: Vec<String>,
    /// The names of the commits whose results were needed. The last may not be graded yet.
    pub needed: Vec<String>,
}

/// The facts that the choice depends on.
pub struct Selector<'a> {
    pub submissions: &'a Submissions<'a>,
    /// The submission that stands for the repository.
    pub repository: &'a Attempt<'a>,
    pub timeline: &'a Timeline,
    pub part: &'a str,
    pub schedule: &'a Schedule<'a>,
    /// The highest number of free late days that the student may have left.
    pub free_days: u32,
}

/// A commit that may count.
struct Candidate<'a> {
    commit: &'a Commit,
    /// The evidence against the commit's date, if the truth could make it later than it claims to be.
    contradiction: Option<String>,
}

impl Selector<'_> {
    /// Chooses the commit.
    pub fn select(&self) -> Selection {
        let mut selection = Selection::default();
        let best = self.find_best(&mut selection.needed).and_then(|best| {
            selection.counted = best.map(|(index, _)| index);
            self.check_completeness(best.map_or(0.0, |(_, percent)| percent))
        });
        selection.notes = self.notes(best.is_ok());
        Selection { doubt: best.err(), ..selection }
    }

    /// Returns the index of the best commit, and the percentage of the part's weight that it gives.
    fn find_best(&self, needed: &mut Vec<String>) -> Result<Option<(usize, f64)>, Choice> {
        let mut best: Option<(usize, f64)> = None;
        for ((_, days), Candidate { commit, contradiction }) in self.candidates().map_err(review)? {
            let most = self.percent_after(days);
            if best.is_some_and(|(_, percent)| percent >= most) {
                continue;
            }
            needed.push(commit.name.clone());
            let index = self.submissions.index_of(&commit.name);
            let earned = index.and_then(|index| self.submissions.earned_fraction(index, self.part));
            let Some((index, earned)) = index.zip(earned) else {
                let cause = index.and_then(|index| self.submissions.entries[index].graded.as_ref().err());
                let cause = cause.map_or("it is not graded yet: run `grade-all` again", String::as_str);
                return Err(Choice::unknown(
                    Problem::NotGraded,
                    format!("{} may count, but {cause}", commit.name),
                ));
            };
            let is_better = earned * most > best.map_or(0.0, |(_, percent)| percent);
            if let Some(contradiction) = contradiction.filter(|_| is_better) {
                return Err(review(format!(
                    "{} is dated {}, but {contradiction}, and it was first collected at {}: give its time in \
                     {SUBMISSIONS}",
                    commit.name,
                    self.schedule.local(commit.time),
                    self.schedule.local(commit.seen)
                )));
            }
            if is_better || best.is_none() {
                best = Some((index, earned * most));
            }
        }
        Ok(best)
    }

    /// Returns the candidates by whether their date is contradicted, and by their late days.
    fn candidates(&self) -> Result<BTreeMap<(bool, u32), Candidate<'_>>, String> {
        let late_days = |time| {
            // If lateness costs nothing, only the newest of the late commits is a candidate.
            let most = if self.schedule.percent_per_day() == 0.0 { 1 } else { u32::MAX };
            self.schedule.late_days_at(time).map(|days| days.min(most))
        };
        let mut candidates = BTreeMap::new();
        for commit in self.timeline.commits.iter().filter(|commit| !self.submissions.is_ignored(&commit.name))
        {
            let index = self.submissions.index_of(&commit.name);
            let given = index.and_then(|index| self.submissions.attempts[index].given_time);
            let days = late_days(given.unwrap_or(commit.time))?;
            let may_cost = |time| {
                self.schedule.percent_per_day() > 0.0 && late_days(time).is_ok_and(|other| other > days)
            };
            let missed = commit.missed.filter(|_| may_cost(commit.seen));
            let missed =
                missed.map(|time| format!("the collection of {} lacks it", self.schedule.local(time)));
            let ancestor = commit.later_ancestor.filter(|time| may_cost(*time));
            let ancestor = ancestor.map(|time| format!("an ancestor is dated {}", self.schedule.local(time)));
            let contradiction = missed.or(ancestor).filter(|_| given.is_none());
            candidates.insert((contradiction.is_some(), days), Candidate { commit, contradiction });
        }
        Ok(candidates)
    }

    /// Returns the percentage of the points that remains after `days` late days.
    fn percent_after(&self, days: u32) -> f64 {
        100.0 - self.schedule.penalty_percent(days, self.free_days)
    }

    /// Fails if the student may have work that is not among the collected commits, and that would give more than
    /// `percent` of the part's weight.
    fn check_completeness(&self, percent: f64) -> Result<(), Choice> {
        let (name, Timeline { error, collected, other_branches, .. }) = (self.repository.name, self.timeline);
        let days = collected.and_then(|time| self.schedule.late_days_at(time).ok()).unwrap_or(0);
        match (error, other_branches.first()) {
            _ if self.timeline.is_retired => Ok(()),
            (Some(error), _) if self.percent_after(days) > percent => Err(Choice::unknown(
                Problem::Missing,
                format!(
                    "{name} cannot be fetched ({error}): collect it again, or enter the points in {OVERRIDES}"
                ),
            )),
            (_, Some(branch)) if percent == 0.0 => Err(review(format!(
                "the default branch of {name} earns no points, but its branch `{branch}` has other commits: have \
                 them merged, or enter the points in {OVERRIDES}"
            ))),
            _ => Ok(()),
        }
    }

    /// Returns the entries about the repository. `is_settled` says whether the student's points are known.
    fn notes(&self, is_settled: bool) -> Vec<String> {
        let (name, timeline) = (self.repository.name, self.timeline);
        let unreachable = timeline.error.as_ref().filter(|_| is_settled && !timeline.is_retired);
        // A part whose deadline had passed before the rewriting has reported it.
        let rewritten =
            timeline.rewritten.iter().rfind(|time| self.schedule.is_after_earlier_deadlines(**time));
        let is_shared = timeline.has_unrelated_students && self.schedule.policy.teams != Some(true);
        let notes = [
            unreachable.map(|error| format!("{name} cannot be fetched ({error}), so its collected commits count")),
            rewritten.filter(|_| is_settled).map(|time| {
                let time = self.schedule.local(*time);
                format!("the collection of {time} found the history of {name} rewritten; the old commits still count")
            }),
            is_shared.then(|| {
                format!(
                    "students who are no team in the roster share {name}: correct the roster, or write \
                     `teams = true` in {SETTINGS}"
                )
            }),
        ];
        notes.into_iter().flatten().collect()
    }
}

fn review(remark: String) -> Choice {
    Choice::unknown(Problem::Review, remark)
}
