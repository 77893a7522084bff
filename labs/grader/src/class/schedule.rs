//! Finds each student's deadlines, extensions and overrides, and counts late days.

use std::collections::{BTreeSet, HashMap};

use anyhow::{Context, Result, ensure};

use super::attempts::Attempt;
use super::ledger::Ledger;
use super::owners::students_named_in;
use super::policy::{Deadline, Due, EXTENSIONS, Extension, Override, Policy, SETTINGS};
use crate::sources::download::Platform;
use crate::sources::roster::Student;
use crate::sources::roster::index::Index;
use crate::sources::roster::matching::Matcher;
use crate::sources::time::Time;

type Grant = (Option<Time>, bool);

/// The overrides and extensions of all students.
pub struct Exceptions<'a> {
    pub policy: &'a Policy,
    /// The rows of `overrides.csv`, by student and part.
    pub overrides: HashMap<(usize, &'a str), &'a Override>,
    /// The rows of `extensions.csv`, by student and part.
    extensions: HashMap<(usize, &'a str), &'a Extension>,
    /// Moodle's deadlines, by student and assignment, each with whether it is certain. An unreadable one is `None`.
    grants: HashMap<(usize, &'a str), Vec<Grant>>,
}

impl<'a> Exceptions<'a> {
    /// Finds the students whom the overrides and extensions in `policy` and `ledger` name.
    pub fn new(policy: &'a Policy, ledger: &'a Ledger, students: &[Student]) -> Result<Exceptions<'a>> {
        let (index, mut overrides, mut extensions) = (Index::new(students), HashMap::new(), HashMap::new());
        let duplicate_row_error = |location, n: usize, part| {
            format!("{location}: {} already has a row for {part}: remove one", students[n].title())
        };
        for row in &policy.overrides {
            for n in students_named_in(&index, &row.student).context(row.at.clone())? {
                ensure!(
                    overrides.insert((n, &*row.part), row).is_none(),
                    duplicate_row_error(&row.at, n, &row.part)
                );
            }
        }
        for row in &policy.extensions {
            for n in students_named_in(&index, &row.student).context(row.at.clone())? {
                for part in &row.scope.parts {
                    ensure!(
                        extensions.insert((n, &**part), row).is_none(),
                        duplicate_row_error(&row.at, n, part)
                    );
                }
            }
        }
        let (mut matcher, mut grants) = (None, HashMap::<_, Vec<Grant>>::new());
        for target in ledger.targets.keys() {
            for grant in ledger.grants(target) {
                let matcher = matcher.get_or_insert_with(|| Matcher::new(students, []));
                let matched = matcher.match_person(Platform::Moodle, &grant.student);
                let is_certain = grant.is_certain && matched.problem.is_none();
                for n in matched.students.iter().chain(&matched.candidates) {
                    grants.entry((*n, &**target)).or_default().push((grant.due, is_certain));
                }
            }
        }
        Ok(Exceptions { policy, overrides, extensions, grants })
    }

    /// Marks the rows that name a student after the first `enrolled` as used. Returns the file and the line of those
    /// whose student `may_be_enrolled` under another row of the roster.
    pub fn take_rows_of_dropped(
        &self,
        enrolled: usize,
        may_be_enrolled: impl Fn(usize) -> bool,
    ) -> BTreeSet<&'a String> {
        let overrides = self.overrides.iter().map(|((n, _), row)| (*n, &row.at, &row.is_used));
        let extensions = self.extensions.iter().map(|((n, _), row)| (*n, &row.at, &row.is_used));
        let dropped = overrides.chain(extensions).filter(|(n, ..)| *n >= enrolled);
        let dropped = dropped.inspect(|(.., is_used)| is_used.set(true));
        dropped.filter(|(n, ..)| may_be_enrolled(*n)).map(|(_, location, _)| location).collect()
    }

    /// Returns the schedule of `student` for `part` in a submission for `target`.
    pub fn schedule(&self, student: usize, part: &str, target: &str) -> Schedule<'a> {
        let deadline = self.policy.deadline(part, target);
        let extension = self.extensions.get(&(student, part));
        let used = deadline.map(|row| &row.is_used).into_iter().chain(extension.map(|row| &row.is_used));
        used.for_each(|is_used| is_used.set(true));
        let grants = || self.grants.get(&(student, target)).into_iter().flatten();
        let (time, days) = match extension.map(|row| &row.due) {
            Some(Due::At(time)) => (Some(*time), 0),
            Some(Due::DaysLater(days)) => (None, u32::from(*days)),
            None => (None, 0),
        };
        let certain_dates = grants().filter_map(|(due, is_certain)| due.filter(|_| *is_certain));
        let extended = time.into_iter().chain(certain_dates).map(|time| (time, 0));
        let limits = extended.chain(deadline.map(|row| (row.due, days))).collect();
        let schedule = Schedule { policy: self.policy, deadline, limits, unclear_extension: None };
        // Moodle also lists the due date of the whole class, which extends nothing.
        let may_extend = |(due, is_certain): &Grant| {
            !is_certain && due.is_none_or(|due| schedule.late_days_at(due) != Ok(0))
        };
        let unclear_extension = match extension {
            Some(row) => row.mistake(),
            None => grants().any(may_extend).then(uncertain_grant_advice),
        };
        Schedule { unclear_extension, ..schedule }
    }
}

/// The minute of a part's deadline without extensions, and those of the deadlines before and after it. A part
/// without a deadline comes last.
#[derive(Clone, Copy)]
pub struct ClassDeadlines {
    pub previous: Option<i64>,
    pub this: Option<i64>,
    pub next: Option<i64>,
}

impl ClassDeadlines {
    /// Returns whether a collection at `minute` is at most a day after the previous deadline.
    pub fn is_for_earlier_part(self, minute: i64) -> bool {
        self.previous.is_some_and(|previous| minute <= previous + 24 * 60)
    }

    /// Returns whether a collection at `minute` is after the next deadline.
    pub fn is_for_later_part(self, minute: i64) -> bool {
        self.next.is_some_and(|next| minute > next)
    }
}

/// One student's deadline and extensions for one part.
pub struct Schedule<'a> {
    pub policy: &'a Policy,
    pub deadline: Option<&'a Deadline>,
    /// The deadline and the extensions, each as a time and a number of further days. The latest applies.
    limits: Vec<(Time, u32)>,
    /// The entry for an extension whose end is unknown, if the student has one.
    unclear_extension: Option<String>,
}

impl Schedule<'_> {
    pub fn percent_per_day(&self) -> f64 {
        self.deadline.map_or(0.0, |deadline| deadline.percent_per_day)
    }

    /// Returns `time` in the course's time zone.
    pub fn local(&self, time: Time) -> Time {
        time.in_zone(self.policy.zone.as_ref())
    }

    /// Returns the deadlines of the whole class around this part.
    pub fn class_deadlines(&self) -> ClassDeadlines {
        let current = self.deadline.map(|row| row.due.minutes());
        let all_deadlines = || self.policy.deadlines.iter().map(|row| row.due.minutes());
        ClassDeadlines {
            previous: all_deadlines().filter(|due| current.is_none_or(|current| *due < current)).max(),
            this: current,
            next: all_deadlines().filter(|due| current.is_some_and(|current| *due > current)).min(),
        }
    }

    /// Returns the percentage of the points that `days` late days cost if `free` days are left.
    pub fn penalty_percent(&self, days: u32, free: u32) -> f64 {
        (f64::from(days.saturating_sub(free)) * self.percent_per_day()).min(100.0)
    }

    /// Returns the late days of `attempt`, or the reason why they are unknown. They are 0 if being late costs
    /// nothing.
    pub fn late_days(&self, attempt: &Attempt<'_>) -> Result<u32, String> {
        match (attempt.time, attempt.is_late()) {
            _ if self.percent_per_day() == 0.0 => Ok(0),
            (Some(time), _) => self.late_days_at(time),
            (None, Some(false)) => Ok(0),
            (None, Some(true)) => {
                Err(format!("marked as late, without a time: {}", attempt.missing_time_advice()))
            }
            (None, None) => {
                Err(format!("the time of submission is unknown: {}", attempt.missing_time_advice()))
            }
        }
    }

    /// Returns the late days of a submission at `time`, or the reason why they are unknown.
    pub fn late_days_at(&self, time: Time) -> Result<u32, String> {
        let days_after_limit = |(due, days): &(Time, u32)| {
            Some(time.days_after(*due, self.policy.zone.as_ref())?.saturating_sub(*days))
        };
        match self.limits.iter().map(days_after_limit).min().unwrap_or(Some(0)) {
            None => Err(format!(
                "the time {time} cannot be compared with the deadline: set `time_zone` in {SETTINGS}"
            )),
            Some(0) => Ok(0),
            Some(days) => self.unclear_extension.clone().map_or(Ok(days), Err),
        }
    }

    /// Returns whether the student's deadline is known.
    pub fn is_clear(&self) -> bool {
        self.unclear_extension.is_none()
    }

    /// Returns the reason why a student with `free` days left may submit without a penalty after the last of
    /// `downloads`, if that is possible. `advice` says how to settle that.
    pub fn why_still_open(&self, free: u32, downloads: &[Time], advice: &str) -> Option<String> {
        if self.unclear_extension.is_some() {
            return self.unclear_extension.clone();
        }
        let zone = self.policy.zone.as_ref();
        let limits = self.limits.iter().map(|(due, days)| (*due, days.saturating_add(free)));
        let open_limits =
            limits.filter(|(due, days)| !downloads.iter().any(|time| time.is_past(*due, *days, zone)));
        let last =
            open_limits.map(|(due, days)| due.plus_days(days, zone)).max_by_key(|time| time.seconds())?;
        let zone_note = if zone.is_none() { " (in any time zone, unless you set `time_zone`)" } else { "" };
        Some(format!("the student has time until {last}{zone_note}: {advice}"))
    }
}

fn uncertain_grant_advice() -> String {
    format!(
        "a Moodle worksheet has an extension that is unclear, or that the last worksheet lacks: enter the \
         student's deadline in {EXTENSIONS}"
    )
}
