//! *Wasted free days*: finds late commits that gain fewer points than their free late days would save in
//! later parts.
//!
//! A student does not choose the commit that counts, and so has not chosen to spend those days.

use super::cell::{Cell, number, round};
use super::facts::{Column, StudentContext};
use crate::class::actions::Problem;
use crate::class::index::ColumnIndex;
use crate::class::policy::SUBMISSIONS;

/// The parts of one deadline, and the parts that are due after it.
struct Deadline<'a> {
    due: &'a [ColumnIndex],
    later: &'a [ColumnIndex],
}

impl StudentContext<'_> {
    /// Adds an entry to `cells` for each deadline at which a less late commit would give the student a higher total.
    pub fn report_trades(&self, columns: &[Column], cells: &mut [Cell]) {
        let groups = self.by_deadline(columns);
        for (position, due) in groups.iter().enumerate() {
            let deadline = Deadline { due, later: &groups[position + 1..].concat() };
            let alternatives = self.alternatives(&deadline, columns, cells);
            let Some(best) = best_alternative(&deadline, cells, &alternatives) else { continue };
            if let Some(column) = deadline.later.iter().find(|column| gain(&[**column], cells, best) > 0.0) {
                let entry = describe(&deadline, columns, cells, best);
                cells[column.0].remarks.push((Some(Problem::Review), entry));
            }
        }
    }

    /// Returns the cells that the student would have with each smaller number of late days at `deadline`,
    /// unless they cannot be better. Adds the commits that they need to `cells`.
    fn alternatives(
        &self,
        deadline: &Deadline<'_>,
        columns: &[Column],
        cells: &mut [Cell],
    ) -> Vec<Vec<Cell>> {
        let missing_points =
            |column: &ColumnIndex| Some(columns[column.0].weight - cells[column.0].final_points?);
        let missing_later_points: f64 = deadline.later.iter().filter_map(missing_points).sum();
        if missing_later_points <= 0.0 {
            return Vec::new();
        }
        let late_days =
            deadline.due.iter().filter_map(|column| Some(cells[column.0].commit.as_ref()?.late_days));
        let free_days_used = late_days.max().unwrap_or(0).min(self.exceptions.policy.free_late_days);
        let mut alternatives = Vec::new();
        for late_days_max in 0..free_days_used {
            let limit = |column| if deadline.due.contains(&column) { late_days_max } else { u32::MAX };
            let mut other = self.cells(columns, &limit);
            let is_known = deadline.due.iter().all(|column| other[column.0].final_points.is_some());
            if is_known && -gain(deadline.due, cells, &other) < missing_later_points {
                // With more free days, a commit may count that is not graded yet.
                for column in deadline.later {
                    cells[column.0].needed_commits.append(&mut other[column.0].needed_commits);
                }
                alternatives.push(other);
            }
        }
        alternatives
    }
}

/// Returns the first of the `alternatives` that raises the total of `cells` the most, if any raises it.
fn best_alternative<'a>(
    deadline: &Deadline<'_>,
    cells: &[Cell],
    alternatives: &'a [Vec<Cell>],
) -> Option<&'a [Cell]> {
    let net_gain =
        |other: &[Cell]| round(gain(deadline.later, cells, other) + gain(deadline.due, cells, other));
    let improvements = alternatives.iter().map(Vec::as_slice).filter(|other| net_gain(other) > 0.0);
    improvements.reduce(|best, other| if net_gain(other) > net_gain(best) { other } else { best })
}

/// Returns the points that `other` has more than `cells`, in those of the `columns` in which both are known.
fn gain(columns: &[ColumnIndex], cells: &[Cell], other: &[Cell]) -> f64 {
    columns
        .iter()
        .filter_map(|column| Some(other[column.0].final_points? - cells[column.0].final_points?))
        .sum()
}

/// Describes the `other` cells, which less late commits at `deadline` would give.
fn describe(deadline: &Deadline<'_>, columns: &[Column], cells: &[Cell], other: &[Cell]) -> String {
    let (mut commits, mut points) = (Vec::new(), Vec::new());
    for column in (0..cells.len()).map(ColumnIndex).filter(|column| gain(&[*column], cells, other) != 0.0) {
        let (part, current_cell, alternative_cell) =
            (&columns[column.0].part, &cells[column.0], &other[column.0]);
        if deadline.due.contains(&column) {
            commits.push(format!(
                "{} for {part}",
                alternative_cell.commit.as_ref().map_or("no commit", |commit| &commit.name)
            ));
        }
        points.push(format!(
            "{part} would have {} instead of {}",
            number(alternative_cell.final_points),
            number(current_cell.final_points)
        ));
    }
    format!(
        "a late commit has used free days that would save more points here. With {}, {}: to choose either commit, \
         name its student in {SUBMISSIONS}",
        commits.join(" and "),
        points.join(", and ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alternative_commit_with_the_highest_total_is_reported() {
        let deadline = Deadline { due: &[ColumnIndex(0)], later: &[ColumnIndex(1)] };
        let cells = |points: &[f64; 2]| {
            Vec::from(points.map(|points| Cell { final_points: Some(points), ..Cell::default() }))
        };
        for (alternatives, expected) in [
            (&[[99.0, 100.0]][..], Some(99.0)),
            (&[[50.0, 100.0]], None),
            (&[[70.0, 100.0]], None),
            (&[[80.0, 100.0], [99.0, 90.0]], Some(99.0)),
            (&[[80.0, 100.0], [90.0, 90.0]], Some(80.0)),
        ] {
            let others = Vec::from_iter(alternatives.iter().map(cells));
            let best = best_alternative(&deadline, &cells(&[100.0, 70.0]), &others);
            assert_eq!(best.and_then(|best| best[0].final_points), expected, "{alternatives:?}");
        }
    }
}
