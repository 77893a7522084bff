//! Gathers the facts about one student and one part, from the results and the instructor's files.

use course::manifest::Course;

use super::days::Days;
use super::rules::Facts;
use super::versions::{Candidates, Graded, Version};
use crate::class::choice::Submissions;
use crate::class::git::{self, Outcome};
use crate::class::index::StudentIndex;
use crate::class::policy::SUBMISSIONS;
use crate::class::schedule::{Exceptions, Schedule};
use crate::sources::time::Time;

/// A graded part.
pub struct Column {
    pub part: String,
    pub weight: f64,
    /// The indices of the assignments that include the part. Empty if it has not been graded yet.
    pub targets: Vec<usize>,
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

impl StudentContext<'_> {
    /// Returns the schedule for each assignment of `column`, or that of the part if there is none yet.
    pub(super) fn schedules(&self, column: &Column) -> impl Iterator<Item = Schedule<'_>> {
        let names = column
            .targets
            .iter()
            .map(|n| self.targets[*n].name)
            .chain(column.targets.is_empty().then_some(""));
        names.map(|name| self.exceptions.schedule(self.student, &column.part, name))
    }

    /// Returns the candidates for `column` of a student who has at most `free_days` free late days left.
    pub(super) fn candidates<'a>(
        &'a self,
        column: &'a Column,
        free_days: u32,
        late_days_max: u32,
    ) -> Candidates<'a> {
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
                let timeline = submissions.graphs[n].timeline;
                candidates.not_fetched.extend(timeline.error.is_some().then(|| timeline.address.clone()));
                candidates.collected.entry(target).or_default().extend(timeline.collected());
            }
            selection.needed.iter().for_each(|commit| submissions.use_choice(commit, student));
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
                    has_result: submissions.entries[index].grade().is_some(),
                    is_handed_out_solved: submissions.is_handed_out_solved(index, part),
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

    /// Returns the facts about the submission that counts, for a student with `free_days` left.
    pub(super) fn facts(
        &self,
        column: &Column,
        candidates: &Candidates<'_>,
        graded: Graded<'_>,
        free_days: Days,
    ) -> Facts {
        let bounds = [free_days.min_days, free_days.max_days];
        let better_attempt = graded.better_attempt(&candidates.versions, bounds, self.exceptions.policy);
        Facts {
            time_left: self.why_unfinished(column, candidates, graded.latest, graded.earned, free_days),
            late_days: graded.late_days(),
            solved_tree: graded.solved_tree(&candidates.versions, free_days.max_days),
            has_unmatched: self.has_unmatched(column),
            better_attempt: better_attempt.filter(|_| graded.latest.attempt.correction.is_none()),
            is_latest_on_time: graded.latest.late_days == Ok(0),
            penalty_percent: bounds.map(|free_days| graded.penalty_percent(free_days)),
        }
    }

    /// Returns why a student without a submission for `column` may still make one.
    pub(super) fn why_still_open(
        &self,
        column: &Column,
        candidates: &Candidates<'_>,
        free_days: Days,
    ) -> Option<String> {
        let downloads = column.targets.iter().map(|target| self.download_times(candidates, *target));
        self.schedules(column).zip(downloads).find_map(|(schedule, (times, advice))| {
            schedule.why_still_open(free_days.max_days, &times, &advice)
        })
    }

    /// Returns whether a later collection shows what a student who still has time for `column` has done.
    pub(super) fn awaits_collection(&self, column: &Column, candidates: &Candidates<'_>) -> bool {
        !candidates.collected.is_empty() && self.schedules(column).all(|schedule| schedule.is_clear())
    }

    /// Returns why the student may still be working on `version`. An unsolved tree is like a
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
        let (mut times, advice) = self.download_times(candidates, version.target);
        if earned == 0.0 && self.is_untouched(version, &column.part) || is_clone && earned == 0.0 {
            return version.schedule.why_still_open(free_days.max_days, &times, &advice);
        }
        // Like an upload, a solution in a download without a time stands once the deadline has passed.
        times.extend(times.is_empty().then(Time::now).into_iter().chain(version.attempt.time));
        version.schedule.why_still_open(0, &times, &advice).filter(|_| is_clone && earned < 1.0)
    }

    /// Returns whether `version` has `part` as it was handed out, by its holes or by its tests.
    pub(super) fn is_untouched(&self, version: &Version<'_>, part: &str) -> bool {
        version.commit.is_some_and(|commit| commit.is_untouched)
            || self.targets[version.target].submissions.is_untouched(version.index, part)
    }

    /// Returns the times up to which the downloads for the assignment `target` have all work of the student, and the
    /// advice for the case that they are too early.
    fn download_times(&self, candidates: &Candidates<'_>, target: usize) -> (Vec<Time>, String) {
        let Target { name, download_times, .. } = self.targets[target];
        if let Some(collected) = candidates.collected.get(&target) {
            return (
                collected.clone(),
                "the first collection and grading after that fill the cell".to_owned(),
            );
        }
        let advice = format!(
            "grade a download from after that, and add a row to {SUBMISSIONS} with the part {}, the download's name \
             and its time",
            name.trim_start_matches("project")
        );
        (download_times.to_vec(), advice)
    }

    /// Returns whether an unmatched submission for `column` may be the student's.
    fn has_unmatched(&self, column: &Column) -> bool {
        column
            .targets
            .iter()
            .any(|n| !self.targets[*n].submissions.possible_submissions[self.student].is_empty())
    }

    /// Returns the late days that a part may use while any of `versions` may count.
    pub(super) fn possible_days(&self, column: &Column, versions: &[Version<'_>]) -> Days {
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
