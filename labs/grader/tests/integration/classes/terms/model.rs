//! What happens in a term, and the grades that follow from it. The model has no names, files or time zones:
//! students, parts and days are numbers.

use std::collections::BTreeSet;

use crate::classes::stub::corrected;

pub const STUDENTS: usize = 4;
pub const PARTS: usize = 3;

#[derive(Clone, Copy, Debug)]
pub struct Attempt {
    /// The number of the step in which the student submitted.
    pub step: usize,
    pub day: u32,
    pub points: u32,
    /// Whether the attempt has been the student's latest in a download.
    pub is_graded: bool,
    /// Whether a download has said that the attempt is on time.
    pub is_marked_on_time: bool,
}

/// One student's work on one part. An extension is the last day that is on time, or 0.
#[derive(Clone, Debug, Default)]
pub struct Work {
    pub attempts: Vec<Attempt>,
    /// The extension in the instructor's file.
    pub extension: u32,
    pub platform_extension: u32,
    /// The platform's extension, as far as a download has shown it.
    pub downloaded_extension: u32,
    pub overridden: Option<u32>,
}

#[derive(Debug, Default)]
pub struct Model {
    pub free_days: u32,
    pub due: [u32; PARTS],
    /// The day of each part's last download.
    pub downloaded: [Option<u32>; PARTS],
    /// The number of times that each part's tests have been corrected.
    pub corrections: [u32; PARTS],
    /// Whether the submissions are clones, which may be unfinished before the deadline.
    pub has_clones: bool,
    pub work: [[Work; PARTS]; STUDENTS],
}

/// The right contents of a cell.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExpectedCell {
    /// `None` if the points depend on a submission that may still arrive.
    pub points: Option<u32>,
    /// Whether an earlier attempt would give more points.
    pub is_lowered: bool,
}

impl Model {
    /// Returns the cells of `student`, by trying each number of free days that may be left.
    pub fn cells(&self, student: usize) -> [ExpectedCell; PARTS] {
        let (mut cells, mut free_days_left) =
            ([ExpectedCell::default(); PARTS], BTreeSet::from([self.free_days]));
        for day in BTreeSet::from(self.due) {
            let mut used = BTreeSet::from([0]);
            for part in (0..PARTS).filter(|part| self.due[*part] == day) {
                let (expected, days) = self.cell(student, part, &free_days_left);
                let overridden = self.work[student][part].overridden;
                cells[part] =
                    overridden.map_or(expected, |_| ExpectedCell { points: overridden, is_lowered: false });
                used = used.iter().flat_map(|used| days.iter().map(move |days| *days.max(used))).collect();
            }
            free_days_left = free_days_left
                .iter()
                .flat_map(|free_days_left| used.iter().map(|used| free_days_left.saturating_sub(*used)))
                .collect();
        }
        cells
    }

    /// Returns a cell without its override, and each number of days by which the work may be late.
    fn cell(&self, student: usize, part: usize, free_days_left: &BTreeSet<u32>) -> (ExpectedCell, Vec<u32>) {
        let graded = || self.work[student][part].attempts.iter().filter(|attempt| attempt.is_graded);
        let (min_free_days, max_free_days) =
            (*free_days_left.first().unwrap(), *free_days_left.last().unwrap());
        let Some(latest) = graded().next_back() else {
            return match self.downloaded[part] > Some(self.last_day(student, part) + max_free_days) {
                true => (ExpectedCell { points: Some(0), is_lowered: false }, vec![0]),
                false => (ExpectedCell::default(), (0..=max_free_days).collect()),
            };
        };
        let free_days = if latest.points == 0 { max_free_days } else { 0 };
        if self.has_clones
            && latest.points < 100
            && self.downloaded[part] <= Some(self.last_day(student, part) + free_days)
        {
            return (ExpectedCell::default(), (0..=max_free_days).collect());
        }
        let days = |attempt: &Attempt| self.late_days(student, part, attempt);
        let value = |attempt: &Attempt, free_days: u32| {
            corrected(attempt.points, self.corrections[part])
                * 10u32.saturating_sub(days(attempt).saturating_sub(free_days))
                / 10
        };
        let counted = graded().filter(|other| other.points == latest.points).min_by_key(|a| days(a)).unwrap();
        let expected = ExpectedCell {
            points: Some(value(counted, max_free_days))
                .filter(|points| *points == value(counted, min_free_days)),
            is_lowered: graded().any(|other| value(other, max_free_days) > value(counted, max_free_days)),
        };
        (expected, vec![if counted.points > 0 { days(counted) } else { 0 }])
    }

    pub fn late_days(&self, student: usize, part: usize, attempt: &Attempt) -> u32 {
        if attempt.is_marked_on_time { 0 } else { attempt.day.saturating_sub(self.last_day(student, part)) }
    }

    fn last_day(&self, student: usize, part: usize) -> u32 {
        let work = &self.work[student][part];
        self.due[part].max(work.extension).max(work.downloaded_extension)
    }
}
