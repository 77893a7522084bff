//! `lab-staff feedback`: measures the feedback that a student gets who follows the tasks.
//!
//! - A task's tests must pass with the later tasks unwritten, for the reference solution and for each legal
//!   variant of the part's functions.
//! - In that state, they should catch the bugs that the part plants in the task's functions.
//! - The report of the first test that a bug fails should show a difference, and lead to the function.
//!
//! Only unit tests run. The simulations belong to a part's last task, which therefore catches at least as much.

mod reports;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use verdict::{TestInfo, TestKind};

use crate::selftest::{cause, say};
use crate::switchable::{self, Injection, Kind, Only, SwitchableBuild};
use labs::grade::build::Effort;
use labs::grade::run::Runner;
use labs::grade::worker::Program;
use labs::grade::{Options, Status, TestResult};
use labs::manifest::{Course, Part};
use labs::parallel;
use labs::stamp::Stamper;
use labs::tasks::Tasks;
use reports::{Book, Review};

/// The share of its bugs that each task must catch.
const CAUGHT_PERCENT_MIN: usize = 95;
/// The share of all bugs in students' functions whose first report must be useful.
const USEFUL_PERCENT_MIN: usize = 90;
/// The file that receives the [`Review`] of each bug's first report.
const FILE: &str = "target/first-reports.json";

/// The options of `lab-staff feedback`.
#[derive(clap::Args)]
pub struct FeedbackOptions {
    /// Measure only these parts.
    parts: Vec<String>,
    /// Use an unoptimised build, which compiles faster and runs slower.
    #[arg(long)]
    quick: bool,
}

/// Prints the shares, and returns the exit status.
pub fn run(root: &Path, options: &FeedbackOptions) -> Result<u8> {
    let stamper = Stamper::new(root)?;
    let course = stamper.course();
    options.parts.iter().try_for_each(|id| course.part(id).map(drop))?;
    let book = Book::read(root, &stamper)?;
    let effort = if options.quick { Effort::Quick } else { Effort::Usual };
    let build = &SwitchableBuild::open_with(root, &stamper, effort)?;
    let paths = |of: &Injection| Ok((of.number, switchable::bodies(&stamper, of)?.into_keys().collect()));
    let changed = &build.injections.iter().map(paths).collect::<Result<_>>()?;
    let (mut problems, mut caught, mut planted, mut reviews) = (0, 0, 0, Vec::new());
    for part in
        course.parts.iter().filter(|part| options.parts.is_empty() || options.parts.contains(&part.id))
    {
        let tasks = Tasks::of(part)?;
        let mut tests =
            Runner::new(build.reference(part), course, &Options::bare(), &|_, _, _| ()).list(&part.id)?;
        tests.retain(|test| test.kind == TestKind::Unit);
        tests.sort_by_key(|test| tasks.of_test(&test.name));
        let trial = Trial { course, build, changed, part, tasks, tests };
        let bugs = build.of(Kind::Bug).filter(|bug| bug.part == part.id);
        let outcomes = parallel::map(bugs, Options::bare().jobs, |bug| trial.plant(bug))?;
        for (number, _) in trial.tasks.numbered() {
            let own = Vec::from_iter(outcomes.iter().filter(|of| trial.task_of(of.bug) == Some(number)));
            let missed = Vec::from_iter(own.iter().filter(|of| !of.fails_task).map(|of| of.bug.id.as_str()));
            let hits = own.len() - missed.len();
            let is_enough = 100 * hits >= CAUGHT_PERCENT_MIN * own.len();
            let how = format!("catches {}, misses {missed:?}", share(hits, own.len()));
            say(if is_enough { '✔' } else { '✘' }, &format!("{} task {number}", part.id), &how);
            problems += usize::from(!is_enough) + trial.false_positives(number)?;
            (caught, planted) = (caught + hits, planted + own.len());
        }
        let review = |of: &Outcome<'_>| book.review(&of.bug.id, &changed[&of.bug.number], of.first.as_ref());
        reviews.extend(outcomes.iter().map(review));
        std::fs::write(root.join(FILE), serde_json::to_vec_pretty(&reviews)?)
            .with_context(|| format!("cannot write {FILE}"))?;
    }
    println!("tasks: {} bugs fail the command of their task; {problems} problems", share(caught, planted));
    Ok(u8::from(!summarize(&reviews) || problems > 0))
}

/// Prints the share of useful reports, and returns whether it is large enough.
fn summarize(all: &[Review]) -> bool {
    let differing = all.iter().filter(|review| review.shows_difference).count();
    println!("reports: {} show a difference; {FILE} has them all", share(differing, all.len()));
    let own = Vec::from_iter(all.iter().filter(|review| !review.planted_in.is_empty()));
    let useful = own.iter().filter(|review| review.is_useful()).count();
    let candidates: usize = own.iter().map(|review| review.candidates.len()).sum();
    println!(
        "reports: for {} bugs in students' functions, they also lead to the function, among {:.1} on average",
        share(useful, own.len()),
        candidates as f64 / own.len().max(1) as f64
    );
    100 * useful >= USEFUL_PERCENT_MIN * own.len()
}

fn share(some: usize, all: usize) -> String {
    format!("{some}/{all} ({:.1} %)", 100.0 * some as f64 / all.max(1) as f64)
}

/// The unit tests of one part, in the order of its tasks.
struct Trial<'a> {
    course: &'a Course,
    build: &'a SwitchableBuild,
    /// The paths of the functions that each injection changes, by its number.
    changed: &'a BTreeMap<u16, Vec<String>>,
    part: &'a Part,
    tasks: Tasks,
    tests: Vec<TestInfo>,
}

/// The result of running the tests with one planted bug.
struct Outcome<'a> {
    bug: &'a Injection,
    fails_task: bool,
    /// The first failure in the bug's task, or else in its part.
    first: Option<TestResult>,
}

impl Trial<'_> {
    /// Returns the last task that has a function which `injection` changes.
    fn task_of(&self, injection: &Injection) -> Option<usize> {
        let holes =
            self.part.holes.iter().filter(|hole| self.changed[&injection.number].contains(&hole.path));
        holes.filter_map(|hole| self.tasks.of_hole(hole)).max()
    }

    fn plant<'a>(&self, bug: &'a Injection) -> Result<Outcome<'a>> {
        let run = |task| self.first_unmet(self.build.with(bug, self.part), task);
        let task = self.task_of(bug);
        // Reaching an unwritten function does not reveal a bug.
        let first = run(task)?.filter(TestResult::has_failed);
        let fails_task = first.is_some();
        Ok(Outcome { bug, fails_task, first: if fails_task || task.is_none() { first } else { run(None)? } })
    }

    /// Prints and counts the correct solutions that do not pass the task with this `number`.
    fn false_positives(&self, number: usize) -> Result<usize> {
        // After the last task, the part is complete, which `selftest variants` covers.
        let is_last = number == self.tasks.numbered().count();
        let is_relevant = |of: &&Injection| !is_last && of.only == Only::All && self.task_of(of).is_some();
        let variants = self.build.of(Kind::Variant).filter(is_relevant).filter(|of| of.convention.is_empty());
        let variants = variants.map(|variant| (variant.id.as_str(), self.build.with(variant, self.part)));
        let solutions = variants.chain([("the reference solution", self.build.reference(self.part))]);
        let failed = parallel::map(solutions, Options::bare().jobs, |(name, program)| {
            let Some(test) = self.first_unmet(program, Some(number))? else { return Ok(0) };
            say('✘', &test.info.name, &format!("fails {name} after task {number} ({})", cause(&test)));
            Ok(1)
        })?;
        Ok(failed.iter().sum())
    }

    /// Runs the tests of `task`, or of the whole part, with all later functions as students receive them.
    /// Returns the first test that does not pass.
    fn first_unmet(&self, program: Program, task: Option<usize>) -> Result<Option<TestResult>> {
        let later_parts = self.course.parts.iter().filter(|part| part.order > self.part.order);
        let later_tasks =
            self.part.holes.iter().filter(|hole| task.is_some() && self.tasks.of_hole(hole) > task);
        let unwritten = later_parts.flat_map(|part| &part.holes).chain(later_tasks);
        let program = self.build.without(program, &Vec::from_iter(unwritten.map(|hole| hole.path.as_str())));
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
