//! Computes the gradebook cells of one student: the raw points of each part, the late penalty and the result.

use std::collections::HashMap;

use labs::manifest::Course;

use super::attempts::{Attempt, latest};
use super::choice::{Choice, Submissions};
use super::git::{self, Caveat, Counted, Outcome};
use super::index::{ColumnIndex, StudentIndex};
use super::policy::{OVERRIDES, Override, Points, SUBMISSIONS};
use super::schedule::{Exceptions, Schedule};
use crate::report::Problem;
use crate::time::Time;

/// A graded part.
pub struct Column {
    pub part: String,
    pub weight: f64,
    /// The indices of the assignments that include the part. Empty if it has not been graded yet.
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
    /// An entry for "Needs action" that the gradebook does not repeat.
    pub note: Option<String>,
    pub is_overridden: bool,
    /// Whether the part does not count for the student. It then adds 0 to the total.
    pub is_excused: bool,
    /// The index of each assignment that includes the part, with the choice among its submissions.
    pub choices: Vec<(usize, Choice)>,
    /// The collected commits whose results the cell needs, each with the index of its assignment.
    pub needed_commits: Vec<(usize, String)>,
    /// The collected commit that gives the points, if one does.
    pub commit: Option<CountedCommit>,
    /// The caveats about that commit, each with the names of the submissions that it concerns.
    pub caveats: Vec<(Caveat, String)>,
}

/// The commit that gives the points of a cell.
pub struct CountedCommit {
    /// The commit's name as a submission.
    pub name: String,
    /// The commit's id, reference and time, for the student.
    pub description: String,
    pub late_days: u32,
}

/// An assignment, as one student's cells need it.
pub struct Target<'a> {
    pub name: &'a str,
    pub submissions: &'a Submissions<'a>,
    pub download_times: &'a [Time],
}

/// Everything that the cells of one student depend on.
pub struct StudentContext<'a> {
    pub student: usize,
    pub course: &'a Course,
    pub exceptions: &'a Exceptions<'a>,
    pub targets: Vec<Target<'a>>,
}

/// A submission of the student or of a partner, seen from one part.
struct Version<'a> {
    /// The index of the assignment, and that of the submission in it.
    target: usize,
    index: usize,
    attempt: &'a Attempt<'a>,
    /// The fraction of the part's points, if it is known.
    earned: Option<f64>,
    schedule: Schedule<'a>,
    late_days: Result<u32, String>,
    /// Whether the submission counts in its own assignment.
    is_chosen: bool,
    commit: Option<Counted<'a>>,
}

/// The submissions that may count for one part. They include at most one collected commit for each assignment.
#[derive(Default)]
struct Candidates<'a> {
    versions: Vec<Version<'a>>,
    choices: Vec<(usize, Choice)>,
    needed_commits: Vec<(usize, String)>,
    /// The entries for "Needs action" about the repositories.
    notes: Vec<String>,
    caveats: Vec<(Caveat, String)>,
    /// The last collection of each of the student's repositories, by the index of the assignment.
    collected: HashMap<usize, Vec<Time>>,
}

/// The student's work on one part.
enum Work<'a> {
    /// The raw points are unknown. There is a remark unless the assignment already has one.
    Unknown(Option<(Problem, String)>),
    Missing,
    /// `latest` gives the points. `dated` is the least late version with the same points.
    Graded {
        latest: &'a Version<'a>,
        dated: &'a Version<'a>,
        earned: f64,
    },
}

/// The inclusive bounds of a number of days.
#[derive(Clone, Copy)]
struct Days {
    min_days: u32,
    max_days: u32,
}

impl Days {
    const UNKNOWN: Days = Days { min_days: 0, max_days: u32::MAX };

    fn exactly(days: u32) -> Days {
        Days { min_days: days, max_days: days }
    }
}

impl StudentContext<'_> {
    /// Returns the indices of `columns` in the order of their deadlines, in groups that are due together.
    pub fn by_deadline(&self, columns: &[Column]) -> Vec<Vec<ColumnIndex>> {
        let mut order: Vec<_> = columns.iter().map(|column| self.due(column)).zip(0..).collect();
        order.sort_unstable();
        order
            .chunk_by(|left, right| left.0 == right.0)
            .map(|group| group.iter().map(|(_, n)| ColumnIndex(*n)).collect())
            .collect()
    }

    /// Returns the student's cell in each of `columns`. The free late days are used in the order of the
    /// deadlines, once for all parts that are due together. `late_days_max` returns the number of late days after
    /// which commits are disregarded in a column.
    pub fn cells(&self, columns: &[Column], late_days_max: &dyn Fn(ColumnIndex) -> u32) -> Vec<Cell> {
        let mut cells: Vec<Cell> = columns.iter().map(|_| Cell::default()).collect();
        let (mut free_days, mut undecided_parts) =
            (Days::exactly(self.exceptions.policy.free_late_days), Vec::new());
        for same_deadline in self.by_deadline(columns) {
            let (mut used, earlier_undecided) = (Days::exactly(0), undecided_parts.join(", "));
            for ColumnIndex(n) in &same_deadline {
                let candidates =
                    self.candidates(&columns[*n], free_days.max_days, late_days_max(ColumnIndex(*n)));
                let work = self.work(&columns[*n], &candidates);
                let (mut cell, days) =
                    self.cell(&columns[*n], &work, &candidates, free_days, &earlier_undecided);
                if let Work::Graded { latest, .. } = work {
                    cell.commit = latest.counted_commit();
                }
                cell.caveats = candidates.caveats;
                cell.remarks.extend(candidates.notes.into_iter().map(|note| (Some(Problem::Review), note)));
                (cell.choices, cell.needed_commits) = (candidates.choices, candidates.needed_commits);
                if let Some(row) = self.exceptions.overrides.get(&(self.student, &*columns[*n].part)) {
                    cell.apply_override(row, columns[*n].weight);
                }
                if !cell.is_excused
                    && self.schedules(&columns[*n]).any(|schedule| schedule.percent_per_day() > 0.0)
                {
                    used = Days {
                        min_days: used.min_days.max(days.min_days),
                        max_days: used.max_days.max(days.max_days),
                    };
                    undecided_parts.extend((days.min_days != days.max_days).then_some(&*columns[*n].part));
                }
                cells[*n] = cell;
            }
            free_days = Days {
                min_days: free_days.min_days.saturating_sub(used.max_days),
                max_days: free_days.max_days.saturating_sub(used.min_days),
            };
        }
        cells
    }

    /// Returns the schedule for each assignment of `column`, or that of the part if there is none yet.
    fn schedules(&self, column: &Column) -> impl Iterator<Item = Schedule<'_>> {
        let names = column
            .targets
            .iter()
            .map(|n| self.targets[*n].name)
            .chain(column.targets.is_empty().then_some(""));
        names.map(|name| self.exceptions.schedule(self.student, &column.part, name))
    }

    /// Returns the minute of the class's deadline for the student's work on `column`.
    fn due(&self, column: &Column) -> Option<i64> {
        let minute = |schedule: &Schedule<'_>| Some(schedule.deadline?.due.minutes());
        if column.targets.len() > 1
            && let Work::Graded { dated, .. } = self.work(column, &self.candidates(column, 0, u32::MAX))
        {
            return minute(&dated.schedule);
        }
        self.schedules(column).filter_map(|schedule| minute(&schedule)).min()
    }

    /// Returns the candidates for `column` of a student who has at most `free_days` free late days left.
    fn candidates<'a>(&'a self, column: &'a Column, free_days: u32, late_days_max: u32) -> Candidates<'a> {
        let (mut candidates, part) = (Candidates::default(), &*column.part);
        for target in column.targets.iter().copied() {
            let Target { name, submissions, .. } = self.targets[target];
            let (student, course) = (self.student, self.course);
            let schedule = || self.exceptions.schedule(student, part, name);
            let Outcome { repositories, selection, caveats } = git::choose(&git::Context {
                submissions,
                student: StudentIndex(student),
                part,
                course,
                schedule: &schedule(),
                free_days,
                late_days_max,
            });
            let mut eligible = submissions.shared_with(student);
            eligible.retain(|n| !submissions.attempts[*n].is_collected());
            eligible.extend(selection.counted.map(|counted| counted.result.submission.0));
            candidates.notes.extend(selection.notes);
            candidates.caveats.extend(caveats);
            for n in &repositories {
                candidates
                    .collected
                    .entry(target)
                    .or_default()
                    .extend(submissions.graphs[n].timeline.collected());
            }
            candidates.needed_commits.extend(selection.needed.into_iter().map(|commit| (target, commit)));
            let choice = match selection.unknown {
                Some(entry) => {
                    // Another commit may count, so the late days are unknown too.
                    eligible.clear();
                    entry
                }
                None => submissions.choose(self.student, &eligible, self.exceptions.policy),
            };
            for index in eligible {
                let (attempt, schedule) = (&submissions.attempts[index], schedule());
                candidates.versions.push(Version {
                    target,
                    index,
                    attempt,
                    earned: submissions.earned_fraction(index, part),
                    late_days: schedule.late_days(attempt),
                    schedule,
                    is_chosen: choice.counted_submissions.iter().flatten().any(|n| *n == index),
                    commit: selection.counted.filter(|counted| counted.result.submission.0 == index),
                });
            }
            candidates.choices.push((target, choice));
        }
        candidates
    }

    fn precedes(&self, version: &Version<'_>, latest: &Version<'_>) -> bool {
        version.attempt.record.has_code
            && latest.attempt.is_later_than(version.attempt, self.exceptions.policy)
    }

    /// Returns whether an unmatched submission for `column` may be the student's.
    fn has_unmatched(&self, column: &Column) -> bool {
        column
            .targets
            .iter()
            .any(|n| !self.targets[*n].submissions.possible_submissions[self.student].is_empty())
    }

    /// Finds the version that counts. Several assignments can include one part, such as `2a` and `2aa`.
    fn work<'a>(&self, column: &Column, candidates: &'a Candidates<'a>) -> Work<'a> {
        let Candidates { versions, choices, .. } = candidates;
        if column.targets.is_empty() || choices.iter().any(|(_, choice)| choice.counted_submissions.is_none())
        {
            return Work::Unknown(None);
        }
        let chosen: Vec<_> = versions.iter().filter(|version| version.is_chosen).collect();
        let last = latest(&chosen, |version| version.attempt, self.exceptions.policy);
        let Some(latest) = last.first().copied() else { return Work::Missing };
        if last.iter().any(|other| other.earned != latest.earned) {
            let targets = Vec::from_iter(last.iter().map(|other| other.attempt.target)).join(" and ");
            let remark = format!(
                "the submissions for {targets} have different points, and it is unknown which is the \
                 latest: give their times in {SUBMISSIONS}"
            );
            return Work::Unknown(Some((Problem::Conflict, remark)));
        }
        let Some(earned) = latest.earned else {
            let remark = "the submission's result does not include this part; grade it again";
            let result = self.targets[latest.target].submissions.entries[latest.index].grade();
            return Work::Unknown(result.map(|_| (Problem::NotGraded, remark.to_owned())));
        };
        let same_score = versions.iter().filter(|other| {
            other.earned == latest.earned && (other.is_chosen || self.precedes(other, latest))
        });
        let dated = same_score.min_by_key(|other| (other.late_days != Ok(0), other.late_days.clone().ok()));
        Work::Graded { latest, dated: dated.unwrap_or(latest), earned }
    }

    /// Returns the cell without its override, and the late days that it uses. `undecided_parts` names the
    /// earlier parts that make `free_days` uncertain.
    fn cell(
        &self,
        column: &Column,
        work: &Work<'_>,
        candidates: &Candidates<'_>,
        free_days: Days,
        undecided_parts: &str,
    ) -> (Cell, Days) {
        let versions = &candidates.versions;
        let (latest, dated, earned) = match work {
            Work::Unknown(remark) => {
                let remarks = Vec::from_iter(remark.clone().map(|(problem, text)| (Some(problem), text)));
                return (Cell { remarks, ..Cell::default() }, self.possible_days(column, versions));
            }
            Work::Missing => return self.cell_without_submission(column, candidates, free_days),
            Work::Graded { latest, dated, earned } => (*latest, *dated, *earned),
        };
        let mut cell = Cell { target: Some(latest.target), ..Cell::of(round(earned * column.weight)) };
        if let Some(reason) = self.why_unfinished(column, candidates, latest, earned, free_days) {
            return (cell.emptied(reason), Days::UNKNOWN);
        }
        if versions.iter().any(|other| other.is_chosen && other.earned != latest.earned) {
            cell.remarks.push((
                None,
                format!("the later result from {} is used for the grade", latest.attempt.target),
            ));
        }
        if latest.attempt.is_late() == Some(true) && latest.schedule.deadline.is_none() {
            let remark = "marked as late, but the part has no deadline, so there is no penalty";
            cell.remarks.push((Some(Problem::Review), remark.to_owned()));
        }
        let days = match &dated.late_days {
            _ if earned == 0.0 => 0,
            Err(reason) => return (cell.emptied(reason.clone()), Days::UNKNOWN),
            Ok(1..) if self.has_unmatched(column) => {
                return (
                    cell.emptied("late, but an unmatched submission may be this student's too".into()),
                    Days::UNKNOWN,
                );
            }
            Ok(days) => *days,
        };
        let percent = dated.schedule.penalty_percent(days, free_days.min_days);
        if latest.attempt.correction.is_none() {
            let percent_after_penalty =
                |free_days| earned * (100.0 - dated.schedule.penalty_percent(days, free_days));
            let is_better = |other: &&Version<'_>| {
                self.precedes(other, latest)
                    && [free_days.min_days, free_days.max_days]
                        .into_iter()
                        .any(|free_days| other.best_percent(free_days) > percent_after_penalty(free_days))
            };
            let better_submission = versions
                .iter()
                .rfind(is_better)
                .map(|other| format!("the earlier submission {}", other.attempt.name));
            let is_full = earned == 1.0 && days == 0;
            cell.note = better_submission
                .or_else(|| latest.ungraded_attempt(versions).filter(|_| !is_full))
                .map(|other| latest.advice(&other));
            if let Some(reason) = cell.note.take_if(|_| latest.late_days != Ok(0)) {
                return (cell.emptied(reason), Days { min_days: 0, ..self.possible_days(column, versions) });
            }
            if self.targets[latest.target].submissions.has_lost_points(latest.index, &column.part) {
                cell.note =
                    Some(format!("{} earned more points before its files changed", latest.attempt.name));
            }
        }
        if percent != dated.schedule.penalty_percent(days, free_days.max_days) {
            cell = cell.emptied(format!(
                "late, and the free late days depend on an earlier part ({undecided_parts}): grade that part \
                 and give its times, or enter these points in {OVERRIDES}"
            ));
        } else if days > 0 {
            cell.penalise(days, days.min(free_days.min_days), percent);
        }
        (cell, Days::exactly(days))
    }

    /// *Time left*: returns why the student may still be working on `version`. An unsolved tree is like a
    /// missing submission, and a repository is not submitted before the deadline.
    fn why_unfinished(
        &self,
        column: &Column,
        candidates: &Candidates<'_>,
        version: &Version<'_>,
        earned: f64,
        free_days: Days,
    ) -> Option<String> {
        let is_clone = version.attempt.details.is_some_and(|details| details.is_clone);
        let is_untouched = self.targets[version.target].submissions.is_untouched(version.index, &column.part);
        let (mut times, advice) = self.download_times(candidates, version.target);
        if is_untouched || is_clone && earned == 0.0 {
            return version.schedule.why_still_open(free_days.max_days, &times, &advice);
        }
        // Like an upload, a solution in a download without a time stands once the deadline has passed.
        times.extend(times.is_empty().then(Time::now).into_iter().chain(version.attempt.time));
        version.schedule.why_still_open(0, &times, &advice).filter(|_| is_clone && earned < 1.0)
    }

    /// Returns the times up to which the downloads for the assignment `target` have all work of the student, and the
    /// advice for the case that they are too early.
    fn download_times(&self, candidates: &Candidates<'_>, target: usize) -> (Vec<Time>, String) {
        let Target { name, download_times, .. } = self.targets[target];
        if let Some(collected) = candidates.collected.get(&target) {
            return (collected.clone(), "collect and grade again after that".to_owned());
        }
        let advice = format!(
            "grade a download from after that, and add a row to {SUBMISSIONS} with the part {}, the download's name \
             and its time",
            name.trim_start_matches("project")
        );
        (download_times.to_vec(), advice)
    }

    fn cell_without_submission(
        &self,
        column: &Column,
        candidates: &Candidates<'_>,
        free_days: Days,
    ) -> (Cell, Days) {
        let mut schedules =
            self.schedules(column).zip(column.targets.iter().map(|n| self.download_times(candidates, *n)));
        match schedules.find_map(|(schedule, (times, advice))| {
            schedule.why_still_open(free_days.max_days, &times, &advice)
        }) {
            Some(reason) => {
                (Cell { remarks: vec![(Some(Problem::Missing), reason)], ..Cell::default() }, Days::UNKNOWN)
            }
            None => (Cell::of(0.0), Days::exactly(0)),
        }
    }

    /// Returns the late days that a part may use while any of `versions` may count.
    fn possible_days(&self, column: &Column, versions: &[Version<'_>]) -> Days {
        let days: Option<Vec<u32>> = versions.iter().map(|version| version.late_days.clone().ok()).collect();
        let days = days.filter(|_| !self.has_unmatched(column)).unwrap_or_default();
        let Some((min_days, max_days)) = days.iter().min().zip(days.iter().max()) else {
            return Days::UNKNOWN;
        };
        // A submission without points uses no days. After an override, its points will never be known.
        let is_settled = self.exceptions.overrides.contains_key(&(self.student, &*column.part));
        let has_points = |version: &Version<'_>| version.earned.is_some_and(|earned| earned > 0.0);
        let is_used = is_settled && versions.len() == 1 || versions.iter().all(has_points);
        Days { min_days: if is_used { *min_days } else { 0 }, max_days: *max_days }
    }
}

impl Version<'_> {
    fn counted_commit(&self) -> Option<CountedCommit> {
        let Counted { node, late_days, .. } = self.commit?;
        let location = node
            .reference
            .map_or("the default branch".to_owned(), |(kind, name)| format!("the {kind} {name}"));
        let time = self.schedule.local(self.attempt.time?);
        let description = format!("commit {} of {location}, from {time}", node.commit.short_id());
        Some(CountedCommit { name: self.attempt.name.to_owned(), description, late_days })
    }

    /// Returns the highest percentage of the part's weight that this version may give with `free_days` left.
    fn best_percent(&self, free_days: u32) -> f64 {
        self.earned.unwrap_or(1.0)
            * (100.0 - self.schedule.penalty_percent(self.late_days.clone().unwrap_or(0), free_days))
    }

    /// Describes the last attempt that was less late than this one, unless it is one of `versions`.
    fn ungraded_attempt(&self, versions: &[Version<'_>]) -> Option<String> {
        let days = self.late_days.clone().ok()?;
        let earlier = self.attempt.details?.earlier_times.iter().copied();
        let earlier = earlier.filter(|time| self.schedule.late_days_at(*time).unwrap_or(0) < days);
        let time = earlier.max_by_key(|time| time.seconds())?;
        let mut graded = versions.iter().filter_map(|version| version.attempt.details);
        let is_graded = graded.any(|details| [details.time, details.last_time].contains(&Some(time)));
        (!is_graded).then(|| format!("the ungraded attempt of {time}"))
    }

    /// Returns the advice for the case that the attempt described by `other` may be better than this one.
    fn advice(&self, other: &str) -> String {
        let name = self.attempt.name;
        format!(
            "{other} may give more points than {name}: in {SUBMISSIONS}, name the student of {name} to \
             accept it, or write `ignore` once the earlier one is graded"
        )
    }
}

impl Cell {
    fn of(points: f64) -> Cell {
        Cell { raw_points: Some(points), penalty: Some(0.0), final_points: Some(points), ..Cell::default() }
    }

    /// Returns this cell without its penalty and result, and with `reason` under "Needs action".
    fn emptied(mut self, reason: String) -> Cell {
        self.remarks.push((Some(Problem::Review), reason));
        Cell { penalty: None, final_points: None, ..self }
    }

    fn penalise(&mut self, days: u32, free_days: u32, percent: f64) {
        let raw = self.raw_points.unwrap_or_default();
        let penalty = round(raw * percent / 100.0);
        (self.penalty, self.final_points) = (Some(penalty), Some(round(raw - penalty)));
        let days = labs::report::text::count(days as usize, "day", "days");
        let free_days = if free_days > 0 { format!(" ({free_days} free)") } else { String::new() };
        self.adjustment =
            Some(format!("{days} late{free_days}, which costs {}% of {raw} points", round(percent)));
    }

    fn apply_override(&mut self, row: &Override, weight: f64) {
        let (points, verb) = match row.points {
            Points::Absolute(points) => (points, "set"),
            Points::PercentOfWeight(percent) => (round(percent * weight / 100.0), "set"),
            Points::Excused => (0.0, "excused"),
        };
        let warning = format!("the override of {points} is more than the part's weight of {weight}");
        self.remarks = Vec::from_iter((points > weight).then_some((Some(Problem::Review), warning)));
        self.caveats.clear();
        (self.penalty, self.final_points) = (None, Some(points));
        (self.is_overridden, self.is_excused) = (true, row.points == Points::Excused);
        self.adjustment = Some(format!("{verb} by the instructor: {}", row.reason));
        self.note = self
            .is_excused
            .then(|| "excuse the student on the platform, unless you import canvas.csv".to_owned());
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
