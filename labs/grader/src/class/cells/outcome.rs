//! Writes the cell that each rule prescribes, with its entries, and counts the late days that it uses.

use super::cell::{Cell, round};
use super::days::Days;
use super::facts::{Column, StudentContext};
use super::rules::{Rule, rule_for};
use super::versions::{Candidates, Graded, Version, Work};
use crate::class::actions::Problem;
use crate::class::policy::{OVERRIDES, SUBMISSIONS};

/// The free late days that a student has left at a deadline.
pub struct FreeDays<'a> {
    pub left: Days,
    /// The earlier parts that make the number uncertain.
    pub undecided_parts: Vec<&'a str>,
    /// Whether all of those need only a later collection.
    pub is_waiting: bool,
}

impl StudentContext<'_> {
    /// Returns the student's cell in `column`, and the late days that it uses. Commits with more than `late_days_max`
    /// are disregarded.
    pub(super) fn cell(&self, column: &Column, free_days: &FreeDays<'_>, late_days_max: u32) -> (Cell, Days) {
        let candidates = self.candidates(column, free_days.left.max_days, late_days_max);
        let unknown = |entry| (Cell::unknown(entry), self.possible_days(column, &candidates.versions));
        let (mut cell, days) = match candidates.work(self.exceptions.policy) {
            Work::UndecidedAssignment => unknown(None),
            Work::NoSubmission => match self.why_still_open(column, &candidates, free_days.left) {
                Some(reason) => {
                    let is_waiting = self.awaits_collection(column, &candidates);
                    let problem = if is_waiting { Problem::Waiting } else { Problem::Missing };
                    (Cell::unknown(Some((problem, reason))), Days::UNKNOWN)
                }
                None => (Cell::of(0.0), Days::exactly(0)),
            },
            Work::UnknownOrder { targets } => {
                let remark = format!(
                    "the submissions for {} have different points, and it is unknown which is the latest: give their \
                     times in {SUBMISSIONS}",
                    targets.join(" and ")
                );
                unknown(Some((Problem::Conflict, remark)))
            }
            Work::PartNotGraded => {
                let remark = "the submission's result does not include this part; grade it again";
                unknown(Some((Problem::NotGraded, remark.to_owned())))
            }
            Work::Graded(graded) => self.graded_cell(column, &candidates, graded, free_days),
        };
        // A note can be acknowledged only when the cell is filled.
        let problem = if cell.is_waiting { Problem::Waiting } else { Problem::Review };
        cell.remarks.extend(candidates.notes.into_iter().map(|note| (Some(problem), note)));
        cell.not_fetched = candidates.not_fetched;
        (cell.choices, cell.needed_commits, cell.caveats) =
            (candidates.choices, candidates.needed_commits, candidates.caveats);
        if let Some(row) = self.exceptions.overrides.get(&(self.student, &*column.part)) {
            cell.apply_override(row, column.weight);
            row.is_used.set(!column.targets.is_empty());
        }
        (cell, days)
    }

    fn graded_cell(
        &self,
        column: &Column,
        candidates: &Candidates<'_>,
        graded: Graded<'_>,
        free_days: &FreeDays<'_>,
    ) -> (Cell, Days) {
        let Graded { latest, earned, .. } = graded;
        let facts = self.facts(column, candidates, graded, free_days.left);
        let mut cell = Cell {
            target: Some(latest.target),
            commit: latest.counted_commit(),
            remarks: remarks_on(latest, &candidates.versions),
            ..Cell::of(round(earned * column.weight))
        };
        let note = self.lost_points(latest, &column.part).or(facts.better_attempt.clone());
        match rule_for(&facts) {
            Rule::TimeLeft(reason) => {
                let is_waiting = self.awaits_collection(column, candidates);
                (Cell { remarks: Vec::new(), ..cell }.postponed(reason, is_waiting), Days::UNKNOWN)
            }
            Rule::UnknownTime(reason) => (cell.emptied(reason), Days::UNKNOWN),
            Rule::UnmatchedSubmission => {
                (cell.emptied("late, but an unmatched submission may be this student's too"), Days::UNKNOWN)
            }
            Rule::SolvedTree(advice) | Rule::BetterAttempt(advice) => (
                cell.emptied(advice),
                Days { min_days: 0, ..self.possible_days(column, &candidates.versions) },
            ),
            Rule::UndecidedFreeDays { late_days } => {
                let mut reason = format!(
                    "late, and the free late days depend on an earlier part ({})",
                    free_days.undecided_parts.join(", ")
                );
                if !free_days.is_waiting {
                    reason += &format!(
                        ": grade that part and give its times, or enter these points in {OVERRIDES}"
                    );
                }
                (Cell { note, ..cell }.postponed(&reason, free_days.is_waiting), Days::exactly(late_days))
            }
            Rule::Late { late_days, percent } => {
                cell.penalise(late_days, late_days.min(free_days.left.min_days), percent);
                (Cell { note, ..cell }, Days::exactly(late_days))
            }
            Rule::OnTime => {
                let remark = format!("{} has no work on this part", latest.attempt.name);
                let is_missing = earned == 0.0 && self.is_untouched(latest, &column.part);
                cell.remarks.extend(is_missing.then_some((Some(Problem::Missing), remark)));
                (Cell { note, ..cell }, Days::exactly(0))
            }
        }
    }

    /// Returns an entry if `latest` had more points in `part` before its files changed, unless the instructor has
    /// accepted it.
    fn lost_points(&self, latest: &Version<'_>, part: &str) -> Option<String> {
        let has_lost = self.targets[latest.target].submissions.has_lost_points(latest.index, part);
        (has_lost && latest.attempt.correction.is_none())
            .then(|| format!("{} earned more points before its files changed", latest.attempt.name))
    }
}

/// Returns the remarks on the choice of `latest` among `versions`, which change no points.
fn remarks_on(latest: &Version<'_>, versions: &[Version<'_>]) -> Vec<(Option<Problem>, String)> {
    let mut remarks = Vec::new();
    if versions.iter().any(|other| other.is_chosen && other.earned != latest.earned) {
        remarks
            .push((None, format!("the later result from {} is used for the grade", latest.attempt.target)));
    }
    if latest.attempt.is_late() == Some(true) && latest.schedule.deadline.is_none() {
        let remark = "marked as late, but the part has no deadline, so there is no penalty";
        remarks.push((Some(Problem::Review), remark.to_owned()));
    }
    remarks
}
