//! One student's points for one part, and how a penalty or an override changes them.

use serde::{Deserialize, Serialize};

use crate::class::actions::Problem;
use crate::class::choice::Choice;
use crate::class::git::Caveat;
use crate::class::policy::{Override, Points};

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
    /// An entry for "Needs action" that the gradebook does not repeat.
    pub note: Option<String>,
    pub decision: Option<Decision>,
    /// Whether the part does not count for the student. It then adds 0 to the total.
    pub is_excused: bool,
    /// Whether the instructor keeps the cell empty.
    pub is_withheld: bool,
    /// Whether the computed result needs only a later collection.
    pub is_waiting: bool,
    /// The index of each assignment that includes the part, with the choice among its submissions.
    pub choices: Vec<(usize, Choice)>,
    /// The collected commits whose results the cell needs, each with the index of its assignment.
    pub needed_commits: Vec<(usize, String)>,
    /// The addresses of the repositories that count and could not be fetched.
    pub not_fetched: Vec<String>,
    /// The collected commit that gives the points, if one does.
    pub commit: Option<CountedCommit>,
    /// The caveats about that commit, each with the names of the submissions that it concerns.
    pub caveats: Vec<(Caveat, String)>,
}

/// The override of a cell.
#[derive(Clone, Serialize, Deserialize)]
pub struct Decision {
    /// The points and the reason in `overrides.csv`.
    pub row: String,
    /// The result that the override replaces.
    pub computed_points: Option<f64>,
}

/// The commit that gives the points of a cell.
pub struct CountedCommit {
    /// The commit's name as a submission.
    pub name: String,
    /// The name of its repository as a submission.
    pub repository: String,
    /// The commit's id, reference and time, for the student.
    pub description: String,
    pub late_days: u32,
}

impl Cell {
    pub(super) fn of(points: f64) -> Cell {
        Cell { raw_points: Some(points), penalty: Some(0.0), final_points: Some(points), ..Cell::default() }
    }

    /// Returns a cell without points, with an `entry` unless the assignment already has one.
    pub(super) fn unknown(entry: Option<(Problem, String)>) -> Cell {
        Cell {
            is_waiting: matches!(entry, Some((Problem::Waiting, _))),
            remarks: Vec::from_iter(entry.map(|(problem, text)| (Some(problem), text))),
            ..Cell::default()
        }
    }

    /// Returns this cell without its penalty and result, and with `reason` under "Needs action".
    pub(super) fn emptied(mut self, reason: &str) -> Cell {
        self.remarks.push((Some(Problem::Review), reason.to_owned()));
        Cell { penalty: None, final_points: None, ..self }
    }

    /// Does what [`Cell::emptied`] does, but the entry needs no action if the cell `is_waiting`.
    pub(super) fn postponed(self, reason: &str, is_waiting: bool) -> Cell {
        if !is_waiting {
            return self.emptied(reason);
        }
        let remarks = vec![(Some(Problem::Waiting), reason.to_owned())];
        Cell { penalty: None, final_points: None, remarks, note: None, is_waiting, ..self }
    }

    /// Returns whether the cell has an override, or will be filled without one.
    pub fn needs_no_decision(&self) -> bool {
        self.decision.is_some() || self.is_waiting
    }

    /// Deducts `percent` of the raw points for `days` late days, of which `free_days` are free.
    pub(super) fn penalise(&mut self, days: u32, free_days: u32, percent: f64) {
        let raw = self.raw_points.unwrap_or_default();
        let penalty = round(raw * percent / 100.0);
        (self.penalty, self.final_points) = (Some(penalty), Some(round(raw - penalty)));
        let days = labs::report::text::count(days as usize, "day", "days");
        let free_days = if free_days > 0 { format!(" ({free_days} free)") } else { String::new() };
        self.adjustment =
            Some(format!("{days} late{free_days}, which costs {}% of {raw} points", round(percent)));
    }

    /// *Override*: replaces the result and the entries.
    pub(super) fn apply_override(&mut self, row: &Override, weight: f64) {
        self.caveats.clear();
        self.decision = Some(Decision {
            row: format!("{:?} {}", row.points, row.reason),
            computed_points: self.final_points,
        });
        let (points, verb) = match row.points {
            Points::Absolute(points) => (points, "set"),
            Points::PercentOfWeight(percent) => (round(percent * weight / 100.0), "set"),
            Points::Excused => (0.0, "excused"),
            Points::Withheld => {
                self.remarks =
                    vec![(Some(Problem::Waiting), format!("withheld by the instructor: {}", row.reason))];
                (self.final_points, self.note, self.is_withheld) = (None, None, true);
                return;
            }
        };
        let warning = format!("the override of {points} is more than the part's weight of {weight}");
        self.remarks = Vec::from_iter((points > weight).then_some((Some(Problem::Review), warning)));
        (self.penalty, self.final_points) = (None, Some(points));
        self.is_excused = row.points == Points::Excused;
        self.adjustment = Some(format!("{verb} by the instructor: {}", row.reason));
        self.note = self.is_excused.then(|| {
            "excuse the student on the platform: only canvas.csv has a row for an excused student".to_owned()
        });
    }

    /// Formats the result. An excused part is shown as `excused`.
    pub fn result(&self, excused: &str) -> String {
        if self.is_excused { excused.to_owned() } else { number(self.final_points) }
    }
}

/// Formats points with at most two decimals; unknown points are empty.
pub fn number(value: Option<f64>) -> String {
    // Adding zero turns a negative zero, which is the sum of no parts, into a positive one.
    value.map_or(String::new(), |value| (round(value) + 0.0).to_string())
}

/// Rounds points to two decimals.
pub fn round(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}
