//! Measures the feedback that a student gets who follows the tasks.
//!
//! - The reference solution is filled in, in the order of each chapter. A test must newly pass after the first
//!   few functions, and after each task. The tests of finished tasks must keep passing.
//! - No task may have most of its part's tests, because the tasks before it would then give little feedback.
//! - A task's tests must also pass for each legal variant of the part's functions, once all that it calls is written.
//! - The report of the first test that a bug fails should show a difference, and lead to the function.
//!
//! Only unit tests run. The simulations belong to a part's last task.

mod reports;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use course::manifest::{Course, Part};
use course::tasks::Tasks;
use labs::grade::run::Runner;
use labs::grade::worker::Program;
use labs::grade::{Options, Status, TestResult};
use labs::parallel;
use stamper::Stamper;
use verdict::{TestInfo, TestKind};

use crate::grading::{cause, say};
use crate::scope::Scope;
use crate::switchable::{self, Injection, Kind, Only, SwitchableBuild};
use reports::{Book, Review};

/// The maximum number of functions that a student writes in a part before a test newly passes.
const FIRST_PASS_MAX: usize = 4;
/// The largest share of a part's tests that one task may have, if the part has more than two tasks.
const TASK_PERCENT_MAX: usize = 40;
/// The share of all bugs in students' functions whose first report must be useful.
const USEFUL_PERCENT_MIN: usize = 90;
/// The file that receives the [`Review`] of each bug's first report.
const FILE: &str = "target/first-reports.json";

/// Prints the results, and returns the number of problems.
pub(crate) fn check(root: &Path, scope: &Scope) -> Result<usize> {
    let stamper = Stamper::new(root)?.with_holes_of_both_levels()?;
    let (course, book) = (stamper.course(), Book::read(root, &stamper)?);
    let parts = scope.parts(course)?;
    let build = &SwitchableBuild::open_for(root, &stamper, &parts)?;
    let paths = |injection: &Injection| {
        Ok((injection.number, switchable::bodies(&stamper, injection)?.into_keys().collect()))
    };
    let changed = &build.injections.iter().map(paths).collect::<Result<_>>()?;
    let (mut problems, mut reviews) = (0, Vec::new());
    for part in parts {
        let tasks = Tasks::of(part)?;
        let mut tests =
            Runner::new(build.reference(part), course, &Options::bare(), &|_, _, _| ()).list(&part.id)?;
        problems += oversized_tasks(part, &tasks, &tests);
        tests.retain(|test| test.kind == TestKind::Unit);
        tests.sort_by_key(|test| tasks.of_test(&test.name));
        let checker = PartChecker { course, build, changed, part, tasks, tests };
        problems += checker.follow_chapter()?;
        let bugs = build.of(Kind::Bug).filter(|bug| bug.part == part.id);
        reviews.extend(parallel::map(bugs, Options::bare().jobs, |bug| {
            let started_at = Instant::now();
            let first = checker.first_failure(bug)?;
            let seconds = started_at.elapsed().as_secs_f64();
            let mut review = book.review(&bug.id, &changed[&bug.number], first.as_ref());
            review.seconds = seconds;
            Ok(review)
        })?);
        std::fs::write(root.join(FILE), serde_json::to_vec_pretty(&reviews)?)
            .with_context(|| format!("cannot write {FILE}"))?;
    }
    // The share is a target for the whole course, not for each part.
    let are_useful = summarize(&reviews) || !scope.parts.is_empty();
    Ok(problems + usize::from(!are_useful))
}

/// Prints and counts the `tasks` that have too many of the `tests` of `part`.
fn oversized_tasks(part: &Part, tasks: &Tasks, tests: &[TestInfo]) -> usize {
    let mut problems = 0;
    for (number, _) in tasks.numbered() {
        let count = tests.iter().filter(|test| tasks.of_test(&test.name) == Some(number)).count();
        let fits = tasks.numbered().count() <= 2 || 100 * count <= TASK_PERCENT_MAX * tests.len();
        let message = format!("tests: {}", share(count, tests.len()));
        say(if fits { '✔' } else { '✘' }, &format!("{} task {number}", part.id), &message);
        problems += usize::from(!fits);
    }
    problems
}

/// Prints the share of useful reports, and returns whether it is large enough.
fn summarize(reviews: &[Review]) -> bool {
    let differing = reviews.iter().filter(|review| review.shows_difference).count();
    println!("reports: {} show a difference; {FILE} has them all", share(differing, reviews.len()));
    let in_student_code = Vec::from_iter(reviews.iter().filter(|review| !review.planted_in.is_empty()));
    let useful = in_student_code.iter().filter(|review| review.is_useful()).count();
    let candidates: usize = in_student_code.iter().map(|review| review.candidates.len()).sum();
    println!(
        "reports: for {} bugs in students' functions, they also lead to the function, among {:.1} on average",
        share(useful, in_student_code.len()),
        candidates as f64 / in_student_code.len().max(1) as f64
    );
    if let Some(slowest) = in_student_code.iter().max_by(|a, b| a.seconds.total_cmp(&b.seconds)) {
        println!("reports: the slowest took {:.1} s without the build, for {}", slowest.seconds, slowest.bug);
    }
    100 * useful >= USEFUL_PERCENT_MIN * in_student_code.len()
}

fn share(count: usize, total: usize) -> String {
    format!("{count}/{total} ({:.1} %)", 100.0 * count as f64 / total.max(1) as f64)
}

/// The unit tests of one part, in the order of its tasks.
struct PartChecker<'a> {
    course: &'a Course,
    build: &'a SwitchableBuild,
    /// The paths of the functions that each injection changes, by its number.
    changed: &'a BTreeMap<u16, Vec<String>>,
    part: &'a Part,
    tasks: Tasks,
    tests: Vec<TestInfo>,
}

impl PartChecker<'_> {
    /// Returns the last task that has a function which `injection` changes.
    fn task_of(&self, injection: &Injection) -> Option<usize> {
        let holes =
            self.part.holes.iter().filter(|hole| self.changed[&injection.number].contains(&hole.path));
        holes.filter_map(|hole| self.tasks.of_hole(hole)).max()
    }

    /// Fills in the reference solution in the chapter's order. Prints when tests start to pass, and returns the
    /// number of problems.
    fn follow_chapter(&self) -> Result<usize> {
        let mut before = self.passing(0)?;
        let mut problems = usize::from(!self.passes_early(&before)?);
        for (number, _) in self.tasks.numbered() {
            let now = self.passing(self.written_after(Some(number)))?;
            let new = now.difference(&before).filter(|test| self.tasks.of_test(test) == Some(number)).count();
            let mut not_passed = Vec::from_iter(self.tests.iter().map(|test| test.name.as_str()));
            not_passed.retain(|test| self.tasks.of_test(test) <= Some(number) && !now.contains(test));
            let name = format!("{} task {number}", self.part.id);
            // A task that only completes a function adds nothing to the reference solution.
            let adds_nothing = self.written_after(Some(number)) == self.written_after(Some(number - 1));
            let has_progress = new > 0 || adds_nothing;
            say(if has_progress { '✔' } else { '✘' }, &name, &format!("newly passing tests: {new}"));
            not_passed.iter().for_each(|test| say('✘', test, &format!("does not pass after task {number}")));
            problems += usize::from(!has_progress) + not_passed.len() + self.false_positives(number)?;
            before = now;
        }
        Ok(problems)
    }

    /// Prints how many functions it takes to pass a test that does not pass `initially`, and returns whether
    /// they are few enough.
    fn passes_early(&self, initially: &BTreeSet<&str>) -> Result<bool> {
        let mut written = 1;
        while written < self.part.holes.len() && self.passing(written)?.is_subset(initially) {
            written += 1;
        }
        let message =
            format!("functions before the first passing test: {written} (at most {FIRST_PASS_MAX})");
        say(if written <= FIRST_PASS_MAX { '✔' } else { '✘' }, &self.part.id, &message);
        Ok(written <= FIRST_PASS_MAX)
    }

    /// Returns the names of the tests that pass with the first `written` functions of the reference solution.
    fn passing(&self, written: usize) -> Result<BTreeSet<&str>> {
        let program = self.with_written_functions(self.build.reference(self.part), written);
        let options = Options::bare();
        let runner = Runner::new(program, self.course, &options, &|_, _, _| ());
        let passed = parallel::map(self.tests.iter(), options.jobs, |test| {
            Ok((runner.test(test)?.status == Status::Passed).then_some(test.name.as_str()))
        })?;
        Ok(passed.into_iter().flatten().collect())
    }

    /// Returns the number of the part's functions that are written after `task`, or after the whole part.
    fn written_after(&self, task: Option<usize>) -> usize {
        self.part.holes.iter().filter(|hole| task.is_none() || self.tasks.of_hole(hole) <= task).count()
    }

    /// Returns the paths of all functions after the chapter's first `written`.
    fn unwritten(&self, written: usize) -> Vec<&str> {
        let later_parts = self.course.parts.iter().filter(|part| part.order > self.part.order);
        let rest = self.tasks.holes(self.part).into_iter().skip(written);
        later_parts.flat_map(|part| &part.holes).chain(rest).map(|hole| hole.path.as_str()).collect()
    }

    /// Returns `program` with all functions after the chapter's first `written` as students receive them.
    fn with_written_functions(&self, program: Program, written: usize) -> Program {
        self.build.without(program, &self.unwritten(written))
    }

    /// Returns the first failure in a tree that is solved only up to the first task that catches `bug`.
    fn first_failure(&self, bug: &Injection) -> Result<Option<TestResult>> {
        let run = |task| self.first_not_passed(self.build.with(bug, self.part), task);
        let tasks = self.tasks.numbered().map(|(number, _)| Some(number));
        for task in tasks.filter(|task| *task >= self.task_of(bug)) {
            // Reaching an unwritten function does not reveal a bug.
            if let Some(first) = run(task)?.filter(TestResult::has_failed) {
                return Ok(Some(first));
            }
        }
        run(None)
    }

    /// Prints and counts the legal variants that do not pass the task with this `number`.
    fn false_positives(&self, number: usize) -> Result<usize> {
        // After the last task, the part is complete, which the check `variants` covers.
        let is_last = number == self.tasks.numbered().count();
        let unwritten = self.unwritten(self.written_after(Some(number)));
        let is_relevant = |injection: &&Injection| {
            let can_be_written = injection.calls.as_deref().is_none_or(|path| !unwritten.contains(&path));
            !is_last && can_be_written && injection.only == Only::All && self.task_of(injection).is_some()
        };
        let variants =
            self.build.of(Kind::Variant).filter(is_relevant).filter(|injection| injection.loses.is_empty());
        let variants = variants.map(|variant| (variant.id.as_str(), self.build.with(variant, self.part)));
        let failed = parallel::map(variants, Options::bare().jobs, |(name, program)| {
            let Some(test) = self.first_not_passed(program, Some(number))? else { return Ok(0) };
            say('✘', &test.info.name, &format!("fails {name} after task {number} ({})", cause(&test)));
            Ok(1)
        })?;
        Ok(failed.iter().sum())
    }

    /// Runs the tests of `task`, or of the whole part, with all later functions as students receive them.
    /// Returns the first test that does not pass.
    fn first_not_passed(&self, program: Program, task: Option<usize>) -> Result<Option<TestResult>> {
        let program = self.with_written_functions(program, self.written_after(task));
        let options = Options { jobs: 1, ..Options::bare() };
        let runner = Runner::new(program, self.course, &options, &|_, _, _| ());
        let tests = self.tests.iter().filter(|test| task.is_none() || self.tasks.of_test(&test.name) == task);
        ensure!(
            tests.clone().count() > 0,
            "a task of {} has no unit test: correct labs/tasks.toml",
            self.part.id
        );
        let mut results = tests.map(|test| runner.test(test));
        results.find(|result| !result.as_ref().is_ok_and(|test| test.status == Status::Passed)).transpose()
    }
}
