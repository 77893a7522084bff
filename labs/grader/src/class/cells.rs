//! Computes the gradebook cells of one student: the raw points of each part, the late penalty and the result.

use std::collections::{BTreeMap, HashMap};

use anyhow::{Context, Result, ensure};

use super::attempts::{Attempt, latest};
use super::choice::{Choice, Submissions};
use super::owners::students_named_in;
use super::policy::{Deadline, Due, Override, Policy, SETTINGS, SUBMISSIONS};
use crate::report::Problem;
use crate::roster::Student;
use crate::roster::index::Index;
use crate::time::Time;

/// A graded part.
pub struct Column {
    pub part: String,
    pub weight: f64,
    /// The indices of the assignments that include the part.
    pub targets: Vec<usize>,
}

/// One student's points for one part. Unknown values are `None`.
#[derive(Default)]
pub struct Cell {
    pub raw_points: Option<f64>,
    pub penalty: Option<f64>,
    pub final_points: Option<f64>,
    /// The explanation of a penalty or an override, which the student may read.
    pub adjustment: Option<String>,
    /// The index of the assignment whose submission counts.
    pub target: Option<usize>,
    /// The explanations for the instructor, each with its kind if it needs action.
    pub remarks: Vec<(Option<Problem>, String)>,
    pub is_overridden: bool,
    /// The index of the deadline that applies, and the number of late days. `None` if no penalty is possible.
    deadline_and_late_days: Option<(usize, Result<u32, String>)>,
}

/// The overrides and extensions, by student and part.
pub struct Exceptions<'a> {
    overrides: HashMap<(usize, &'a str), &'a Override>,
    extensions: HashMap<(usize, &'a str), Due>,
}

impl<'a> Exceptions<'a> {
    /// Finds the students whom the overrides and extensions of `policy` name.
    pub fn new(policy: &'a Policy, students: &[Student]) -> Result<Exceptions<'a>> {
        let (index, mut overrides, mut extensions) = (Index::new(students), HashMap::new(), HashMap::new());
        let twice = |at, n: usize, part| {
            format!("{at}: {} already has a row for {part}: remove one", students[n].title())
        };
        for row in &policy.overrides {
            for n in students_named_in(&index, &row.student).context(row.at.clone())? {
                ensure!(overrides.insert((n, &*row.part), row).is_none(), twice(&row.at, n, &row.part));
            }
        }
        for row in &policy.extensions {
            for n in students_named_in(&index, &row.student).context(row.at.clone())? {
                for part in &row.scope.parts {
                    ensure!(extensions.insert((n, &**part), row.due).is_none(), twice(&row.at, n, part));
                }
            }
        }
        Ok(Exceptions { overrides, extensions })
    }
}

/// Everything that the cells of one student depend on.
pub struct StudentContext<'a> {
    pub student: usize,
    pub policy: &'a Policy,
    pub exceptions: &'a Exceptions<'a>,
    /// The submissions of each assignment, with this student's choice.
    pub targets: Vec<(&'a Submissions<'a>, &'a Choice)>,
}

impl StudentContext<'_> {
    /// Returns the student's cell in each of `columns`.
    pub fn cells(&self, columns: &[Column]) -> Vec<Cell> {
        let mut cells: Vec<Cell> = columns.iter().map(|column| self.cell(column)).collect();
        self.apply_penalties(&mut cells);
        cells
    }

    fn cell(&self, column: &Column) -> Cell {
        let mut cell = self.raw_cell(column).unwrap_or_default();
        cell.final_points = cell.raw_points;
        cell.penalty = cell.raw_points.map(|_| 0.0);
        let Some(row) = self.exceptions.overrides.get(&(self.student, &*column.part)) else { return cell };
        let points = round(if row.is_percent { row.points * column.weight / 100.0 } else { row.points });
        let warning = format!("the override of {points} is more than the part's weight of {}", column.weight);
        Cell {
            penalty: None,
            final_points: Some(points),
            adjustment: Some(format!("set by the instructor: {}", row.reason)),
            remarks: Vec::from_iter((points > column.weight).then_some((Some(Problem::Review), warning))),
            is_overridden: true,
            deadline_and_late_days: None,
            ..cell
        }
    }

    /// Returns the cell without its penalty and result, or `None` if the choice in an assignment is unknown.
    ///
    /// Several assignments can include one part, such as `2a` and `2aa`. The latest submission then counts.
    fn raw_cell(&self, column: &Column) -> Option<Cell> {
        let mut all = Vec::new();
        for target in &column.targets {
            all.extend(self.targets[*target].1.counted_submissions.as_ref()?.iter().map(|n| (*target, *n)));
        }
        let attempt = |(target, n): (usize, usize)| &self.targets[target].0.attempts[n];
        let share = |(target, n): (usize, usize)| self.targets[target].0.earned_fraction(n, &column.part);
        let unknown = |problem, remark: String| {
            Some(Cell { remarks: vec![(Some(problem), remark)], ..Cell::default() })
        };
        let latest = latest(&all, attempt, self.policy);
        let Some(counted) = latest.first().copied() else {
            let deadline = self.deadline(&column.part, "").map(|(_, deadline)| deadline);
            let due = deadline.map(|deadline| self.extension(&column.part, deadline).unwrap_or(deadline.due));
            return match due.filter(|due| !due.has_passed(self.policy.zone.as_ref())) {
                Some(due) => unknown(Problem::Missing, format!("the student has time until {due}")),
                None => Some(Cell { raw_points: Some(0.0), ..Cell::default() }),
            };
        };
        if latest.iter().any(|other| share(*other) != share(counted)) {
            let targets: Vec<&str> = latest.iter().map(|other| attempt(*other).target).collect();
            let targets = targets.join(" and ");
            let advice = format!("it is unknown which is the latest: give their times in {SUBMISSIONS}");
            return unknown(
                Problem::Conflict,
                format!("the submissions for {targets} have different points, and {advice}"),
            );
        }
        let Some(earned) = share(counted) else {
            self.targets[counted.0].0.entries[counted.1].grade()?;
            return unknown(
                Problem::NotGraded,
                "the submission's result does not include this part; grade it again".into(),
            );
        };
        let mut cell = Cell {
            raw_points: Some(round(earned * column.weight)),
            target: Some(counted.0),
            ..Cell::default()
        };
        if all.iter().any(|other| share(*other) != Some(earned)) {
            cell.remarks.push((
                None,
                format!("the later result from {} is used for the grade", attempt(counted).target),
            ));
        }
        // Of the submissions with these points, the one that is least late counts.
        let equals = all.iter().filter(|other| share(**other) == Some(earned) && earned > 0.0);
        let lateness: Option<Vec<_>> =
            equals.map(|other| self.lateness(attempt(*other), &column.part)).collect();
        let rank = |(_, days): &(usize, Result<u32, String>)| (*days != Ok(0), days.clone().ok());
        cell.deadline_and_late_days = lateness.and_then(|all| all.into_iter().min_by_key(rank));
        if attempt(counted).is_late() == Some(true) && self.deadline(&column.part, "").is_none() {
            cell.remarks.push((
                Some(Problem::Review),
                "marked as late, but the part has no deadline, so there is no penalty".into(),
            ));
        }
        Some(cell)
    }

    /// Returns the deadline for `part` in a submission for `target`, with its index: that of the target
    /// itself, or else the one that covers the fewest parts.
    fn deadline(&self, part: &str, target: &str) -> Option<(usize, &Deadline)> {
        let covering = self
            .policy
            .deadlines
            .iter()
            .enumerate()
            .filter(|(_, deadline)| deadline.scope.includes_part(part));
        covering.min_by_key(|(_, deadline)| (deadline.scope.target != target, deadline.scope.parts.len()))
    }

    fn extension(&self, part: &str, deadline: &Deadline) -> Option<Time> {
        Some(match self.exceptions.extensions.get(&(self.student, part))? {
            Due::At(time) => *time,
            Due::DaysLater(days) => deadline.due.plus_days(*days),
        })
    }

    /// Returns the index of the deadline that applies to `attempt`, and its late days or the reason why they
    /// are unknown. Returns `None` if being late costs nothing.
    fn lateness(&self, attempt: &Attempt<'_>, part: &str) -> Option<(usize, Result<u32, String>)> {
        let (index, deadline) =
            self.deadline(part, attempt.target).filter(|(_, row)| row.percent_per_day > 0.0)?;
        let days = |time: Time| {
            let after = |due| time.days_after(due, self.policy.zone.as_ref());
            // An extension never makes a deadline earlier.
            Some(after(deadline.due)?.min(after(self.extension(part, deadline).unwrap_or(deadline.due))?))
        };
        let days = match (attempt.time, attempt.is_late()) {
            (Some(time), _) => days(time).ok_or_else(|| {
                format!("the time {time} cannot be compared with the deadline: set `time_zone` in {SETTINGS}")
            }),
            (None, Some(false)) => Ok(0),
            (None, Some(true)) => {
                Err(format!("marked as late, without a time: {}", attempt.missing_time_advice()))
            }
            (None, None) => {
                Err(format!("the time of submission is unknown: {}", attempt.missing_time_advice()))
            }
        };
        Some((index, days))
    }

    /// Subtracts the penalties. The free late days are used in the order of the deadlines, once for all parts
    /// that share a deadline.
    fn apply_penalties(&self, cells: &mut [Cell]) {
        let mut by_deadline = BTreeMap::<_, Vec<(&mut Cell, Result<u32, String>)>>::new();
        for cell in cells {
            let Some((index, days)) = cell.deadline_and_late_days.take() else { continue };
            by_deadline
                .entry((self.policy.deadlines[index].due.seconds(), index))
                .or_default()
                .push((cell, days));
        }
        // The number of free days that are left is between these two.
        let (mut least, mut most) = (self.policy.free_late_days, self.policy.free_late_days);
        for ((_, index), cells) in by_deadline {
            let used = cells.iter().filter_map(|(_, days)| days.clone().ok()).max().unwrap_or(0);
            let is_known = cells.iter().all(|(_, days)| days.is_ok());
            for (cell, days) in cells {
                let days =
                    days.and_then(|days| match days.min(least) == days.min(most) {
                        true => Ok(days),
                        false => Err("late, and the free late days depend on an earlier part's unknown time"
                            .to_owned()),
                    });
                match days {
                    Ok(0) => {}
                    Ok(days) => {
                        cell.penalise(days, days.min(least), self.policy.deadlines[index].percent_per_day)
                    }
                    Err(why) => {
                        (cell.penalty, cell.final_points) = (None, None);
                        cell.remarks.push((Some(Problem::Review), why));
                    }
                }
            }
            (least, most) =
                (if is_known { least.saturating_sub(used) } else { 0 }, most.saturating_sub(used));
        }
    }
}

impl Cell {
    fn penalise(&mut self, days: u32, free: u32, percent_per_day: f64) {
        let (raw, percent) =
            (self.raw_points.unwrap_or_default(), (f64::from(days - free) * percent_per_day).min(100.0));
        let penalty = round(raw * percent / 100.0);
        (self.penalty, self.final_points) = (Some(penalty), Some(round(raw - penalty)));
        let days = labs::report::text::count(days as usize, "day", "days");
        let free = if free > 0 { format!(" ({free} free)") } else { String::new() };
        self.adjustment = Some(format!("{days} late{free}, which costs {}% of {raw} points", round(percent)));
    }
}

/// Rounds points to two decimals.
pub fn round(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}
