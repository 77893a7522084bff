//! Gathers the facts about one repository, for one student and one part. Nothing is decided here.

use std::collections::HashMap;

use course::manifest::Course;

use super::authorship::Origin;
use super::candidates::PartHistory;
use super::dates::{Dates, Moment};
use super::test_result::TestResult;
use crate::class::actions::Problem;
use crate::class::choice::{Choice, Submissions};
use crate::class::index::{RepositoryIndex, StudentIndex, SubmissionIndex};
use crate::class::policy::OVERRIDES;
use crate::class::schedule::Schedule;
use crate::class::terms::is_earlier_term;
use crate::sources::download::graph::{Graph, PerCommit};
use crate::sources::time::Time;

const NOT_GRADED: &str =
    "it is not graded yet: run `grade-all` again, on the folder into which it was collected";

/// The student and the part for which a commit is chosen.
pub struct Context<'a, 's> {
    pub submissions: &'a Submissions<'a>,
    pub student: StudentIndex,
    pub part: &'a str,
    pub course: &'s Course,
    pub schedule: &'s Schedule<'s>,
    /// The highest number of free late days that the student may have left.
    pub free_days: u32,
    /// The number of late days after which commits are disregarded.
    pub late_days_max: u32,
}

/// The facts about one repository.
pub struct Repository<'a> {
    pub name: &'a str,
    pub graph: &'a Graph<'a>,
    pub history: PartHistory<'a>,
    pub commits: PerCommit<CommitFacts<'a>>,
    /// The time of each successful collection, oldest first.
    pub collections: Vec<Moment>,
    /// The time of the last collection that found the default branch rewritten, unless an earlier part
    /// reports it.
    pub rewritten_at: Option<Time>,
    pub penalty: Penalty,
    /// The number of late days after which commits are disregarded.
    pub late_days_max: u32,
}

/// The facts about one commit.
pub struct CommitFacts<'a> {
    /// The commit's name as a submission.
    pub name: String,
    /// Whether `submissions.csv` names the student for this commit.
    pub is_chosen: bool,
    /// Whether `submissions.csv` says `ignore` for this commit, or the student removed it on the day of its push.
    pub is_ignored: bool,
    pub dates: Dates,
    pub origin: Origin,
    /// The result of the tests, or the reason why there is none.
    pub result: Result<TestResult, &'a str>,
    /// The entry about code that the commit has but the tests did not use.
    pub unused_code: Option<String>,
}

/// The cost of late days for one student.
#[derive(Clone, Copy)]
pub struct Penalty {
    pub percent_per_day: f64,
    pub free_days: u32,
}

impl Penalty {
    /// Returns the percentage of the points that remains after `late_days`.
    pub(crate) fn remaining_percent(self, late_days: u32) -> f64 {
        100.0 - (f64::from(late_days.saturating_sub(self.free_days)) * self.percent_per_day).min(100.0)
    }
}

impl<'a> Context<'a, '_> {
    pub fn name(&self, repository: RepositoryIndex) -> &'a str {
        self.submissions.attempts[repository.0].name
    }

    pub(crate) fn graph(&self, repository: RepositoryIndex) -> &'a Graph<'a> {
        &self.submissions.graphs[&repository]
    }

    /// Returns whether `time` may be after the student's deadline.
    pub(crate) fn is_late(&self, time: Time) -> bool {
        self.schedule.late_days_at(time) != Ok(0)
    }

    /// Returns the facts about `repository`. Fails with an entry if its copy is damaged, or if one of its
    /// times cannot be compared with the student's deadline.
    pub fn repository(&self, repository: RepositoryIndex) -> Result<Repository<'a>, Choice> {
        let (name, graph) = (self.name(repository), self.graph(repository));
        if let Some(reason) = &graph.timeline.damage {
            let advice = format!("collect it into a new folder, or enter the points in {OVERRIDES}");
            let remark = format!("the copy of {name} cannot be read ({reason}): {advice}");
            return Err(Choice::unknown(Problem::NotGraded, remark));
        }
        let sightings = &graph.timeline.collections;
        let collections: Vec<Moment> =
            sightings.iter().map(|sighting| self.moment(sighting.time)).collect::<Result<_, _>>()?;
        let by_second: HashMap<i64, Moment> =
            collections.iter().map(|collection| (collection.time.seconds(), *collection)).collect();
        let collection_at = |time: Time| by_second[&time.seconds()];
        let first_due =
            self.schedule.policy.deadlines.iter().map(|row| row.due).min_by_key(|due| due.minutes());
        let mut commits = PerCommit::new();
        for node in graph.nodes.iter() {
            let name = node.commit.name(name);
            let submission = self.submissions.index_of(&name).map(SubmissionIndex);
            let given_time =
                submission.and_then(|submission| self.submissions.attempts[submission.0].given_time);
            let moment = |time: Option<Time>| time.map(|time| self.moment(time)).transpose();
            let (dated, pushed_by) = (self.moment(node.time)?, moment(node.pushed_by)?);
            // Even a push that may not have been the first confirms a date of its own day.
            let confirmed =
                pushed_by.filter(|pushed_by| pushed_by.late_days == dated.late_days && !node.has_future_date);
            // A collection at the end of its day would not have seen a commit that was removed before.
            let is_withdrawn = moment(node.removed_at)?
                .is_some_and(|removed| removed.late_days <= pushed_by.unwrap_or(dated).late_days);
            let dates = Dates {
                given: moment(given_time.or(node.push_time))?.or(confirmed),
                committed: (!node.has_future_date).then_some(dated),
                first_collection: collection_at(node.first_collection),
                previous_collection: node.previous_collection.map(collection_at),
                newer_ancestor: moment(node.newer_ancestor)?,
            };
            commits.push(CommitFacts {
                is_chosen: self.submissions.is_chosen_for(&name, self.student.0),
                is_ignored: self.submissions.is_ignored(&name) || is_withdrawn,
                name,
                dates,
                origin: Origin {
                    is_handed_out_solved: node.commit.solved_parts.contains(self.part),
                    is_from_earlier_term: first_due.is_some_and(|due| is_earlier_term(node.time, due)),
                    on_branch_or_tag: node.on_branch_or_tag.map(collection_at),
                    on_default_branch: node.on_default_branch.map(collection_at),
                },
                unused_code: submission.and_then(|submission| self.submissions.unused_code(submission.0)),
                result: submission.map_or(Err(NOT_GRADED), |submission| self.result(submission)),
            });
        }
        let deadlines = self.schedule.class_deadlines();
        let rewritten = sightings.iter().rfind(|sighting| {
            sighting.is_rewritten && !deadlines.is_for_earlier_part(sighting.time.minutes())
        });
        Ok(Repository {
            name,
            graph,
            history: PartHistory::new(graph, self.part, self.course),
            commits,
            collections,
            rewritten_at: rewritten.map(|sighting| self.schedule.local(sighting.time)),
            penalty: Penalty { percent_per_day: self.schedule.percent_per_day(), free_days: self.free_days },
            late_days_max: self.late_days_max,
        })
    }

    fn moment(&self, time: Time) -> Result<Moment, Choice> {
        let days =
            self.schedule.late_days_at(time).map_err(|reason| Choice::unknown(Problem::Review, reason))?;
        // If lateness costs nothing, all late commits are treated as those of one day.
        let late_days = if self.schedule.percent_per_day() == 0.0 { days.min(1) } else { days };
        Ok(Moment { time: self.schedule.local(time), late_days })
    }

    fn result(&self, submission: SubmissionIndex) -> Result<TestResult, &'a str> {
        let (submissions, SubmissionIndex(index)) = (self.submissions, submission);
        submissions.entries[index].graded.as_ref().map_err(String::as_str)?;
        Ok(TestResult {
            submission,
            earned: submissions.earned_fraction(index, self.part).ok_or(NOT_GRADED)?,
            is_broken: submissions.has_run_no_tests(index),
            reaches_todo: submissions.calls_unwritten_code(index, self.part),
        })
    }
}
