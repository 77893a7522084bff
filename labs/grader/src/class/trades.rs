//! Finds late commits that gain fewer points than their free late days would save in later parts.
//!
//! A student does not choose the commit that counts, and so has not chosen to spend those days.

use super::cells::{Cell, Column, StudentContext, number, round};
use super::policy::SUBMISSIONS;
use crate::report::Problem;

impl StudentContext<'_> {
    /// Adds an entry to `cells` for each deadline at which a less late commit would give the student a higher total.
    pub fn report_trades(&self, columns: &[Column], cells: &mut [Cell]) {
        let groups = self.by_deadline(columns);
        for (position, together) in groups.iter().enumerate() {
            let later = groups[position + 1..].concat();
            let missing = |n: &usize| Some(columns[*n].weight - cells[*n].final_points?);
            let missing: f64 = later.iter().filter_map(missing).sum();
            let days = together.iter().filter_map(|n| Some(cells[*n].commit.as_ref()?.late_days)).max();
            let days = days.filter(|_| missing > 0.0).unwrap_or(0).min(self.exceptions.policy.free_late_days);
            let mut best = (0.0, Vec::new());
            for limit in 0..days {
                let mut other =
                    self.cells(columns, &|n| if together.contains(&n) { limit } else { u32::MAX });
                let loss = -gain(together, cells, &other);
                if loss >= missing || together.iter().any(|n| other[*n].final_points.is_none()) {
                    continue;
                }
                // With more free days, a commit may count that is not graded yet.
                later.iter().for_each(|n| cells[*n].needed_commits.append(&mut other[*n].needed_commits));
                let net = round(gain(&later, cells, &other) - loss);
                if net > best.0 {
                    best = (net, other);
                }
            }
            let (_, other) = best;
            let Some(n) = later.iter().find(|n| !other.is_empty() && gain(&[**n], cells, &other) > 0.0)
            else {
                continue;
            };
            let entry = describe(columns, together, cells, &other);
            cells[*n].remarks.push((Some(Problem::Review), entry));
        }
    }
}

/// Returns the points that `other` has more than `cells`, in those of the `columns` in which both are known.
fn gain(columns: &[usize], cells: &[Cell], other: &[Cell]) -> f64 {
    columns.iter().filter_map(|n| Some(other[*n].final_points? - cells[*n].final_points?)).sum()
}

/// Describes the `other` cells, which less late commits in the columns `together` would give.
fn describe(columns: &[Column], together: &[usize], cells: &[Cell], other: &[Cell]) -> String {
    let changed = || (0..cells.len()).filter(|n| gain(&[*n], cells, other) != 0.0);
    let commits = changed().filter(|n| together.contains(n)).map(|n| {
        format!(
            "{} for {}",
            other[n].commit.as_ref().map_or("no commit", |commit| &commit.name),
            columns[n].part
        )
    });
    let points = changed().map(|n| {
        let [then, now] = [other, cells].map(|cells| number(cells[n].final_points));
        format!("{} would have {then} instead of {now}", columns[n].part)
    });
    format!(
        "a late commit has used free days that would save more points here. With {}, {}: to choose either commit, \
         name its student in {SUBMISSIONS}",
        Vec::from_iter(commits).join(" and "),
        Vec::from_iter(points).join(", and ")
    )
}
