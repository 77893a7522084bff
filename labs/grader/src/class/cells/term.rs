//! Computes a student's cells in the order of their deadlines, in which the free late days are used up.

use super::cell::Cell;
use super::days::Days;
use super::facts::{Column, StudentContext};
use super::outcome::FreeDays;
use super::versions::Work;
use crate::class::index::ColumnIndex;
use crate::class::schedule::Schedule;

impl StudentContext<'_> {
    /// Returns the student's cell in each of `columns`. `late_days_max` returns the number of late days after which
    /// commits are disregarded in a column.
    pub fn cells(&self, columns: &[Column], late_days_max: &dyn Fn(ColumnIndex) -> u32) -> Vec<Cell> {
        let mut cells: Vec<Cell> = columns.iter().map(|_| Cell::default()).collect();
        let mut free_days = FreeDays {
            left: Days::exactly(self.exceptions.policy.free_late_days),
            undecided_parts: Vec::new(),
            is_waiting: true,
        };
        for due_together in self.by_deadline(columns) {
            let (mut used, mut undecided_parts, mut is_waiting) = (Days::exactly(0), Vec::new(), true);
            for index in due_together {
                let column = &columns[index.0];
                let (cell, days) = self.cell(column, &free_days, late_days_max(index));
                if self.uses_free_days(column, &cell) {
                    used = used.together_with(days);
                    undecided_parts.extend((!days.is_exact()).then_some(&*column.part));
                    is_waiting &= days.is_exact() || cell.is_waiting;
                }
                cells[index.0] = cell;
            }
            free_days.left = free_days.left.minus(used);
            free_days.undecided_parts.extend(undecided_parts);
            free_days.is_waiting &= is_waiting;
        }
        cells
    }

    /// *No penalty*: an excused part uses no free days, and neither does one whose late days cost nothing.
    fn uses_free_days(&self, column: &Column, cell: &Cell) -> bool {
        !cell.is_excused && self.schedules(column).any(|schedule| schedule.percent_per_day() > 0.0)
    }

    /// Returns the indices of `columns` in the order of their deadlines, in groups that are due together.
    pub(super) fn by_deadline(&self, columns: &[Column]) -> Vec<Vec<ColumnIndex>> {
        let mut order: Vec<_> = columns.iter().map(|column| self.due(column)).zip(0..).collect();
        order.sort_unstable();
        order
            .chunk_by(|left, right| left.0 == right.0)
            .map(|group| group.iter().map(|(_, n)| ColumnIndex(*n)).collect())
            .collect()
    }

    /// Returns the minute of the class's deadline for the student's work on `column`.
    fn due(&self, column: &Column) -> Option<i64> {
        let minute = |schedule: &Schedule<'_>| Some(schedule.deadline?.due.minutes());
        if column.targets.len() > 1
            && let Work::Graded(graded) = self.candidates(column, 0, u32::MAX).work(self.exceptions.policy)
        {
            return minute(&graded.dated.schedule);
        }
        self.schedules(column).filter_map(|schedule| minute(&schedule)).min()
    }
}
