//! Grading: builds the suites around the student's code, runs every test in processes of its own, collects verdicts.

pub mod build;
pub mod confirm;
mod fixcheck;
mod options;
pub mod run;
pub mod untouched;
pub mod worker;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::channel;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
pub use fixcheck::fixcheck;
pub use options::Options;
use options::is_named;
use serde::Serialize;
pub use verdict::TestInfo;
use verdict::{Cost, Failure, FailureKind, Plan, TestKind};

use crate::manifest::{Course, Part};
use crate::stamp::seal;
use crate::submission::Note;
use build::{Build, CompileErrors};
use run::Runner;
use untouched::Untouched;
use worker::Program;

/// How a test ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Status {
    /// Full points.
    Passed,
    /// A promise was broken.
    Failed,
    /// The process died or was stopped.
    Crashed,
    /// A hole was called.
    NotImplemented,
}

/// A hole that was called.
#[derive(Clone, Debug, Serialize)]
pub struct Missing {
    /// Its path.
    pub path: String,
    /// Section of the handout that explains it.
    pub handout: String,
}

/// How large a run is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Size {
    /// Faults in the plan.
    pub faults: usize,
    /// Client operations in the plan.
    pub operations: usize,
    /// Steps of a run that is told step by step.
    pub steps: usize,
    /// Peers.
    pub nodes: u64,
}

impl Size {
    /// The size of a plan.
    pub fn of(plan: &Plan) -> Size {
        Size {
            faults: plan.faults.len(),
            operations: plan.operations.len(),
            steps: plan.schedule.len(),
            nodes: plan.knobs.nodes,
        }
    }
}

/// What came of one test.
#[derive(Clone, Debug)]
pub struct TestResult {
    /// The test.
    pub info: TestInfo,
    /// How it ended.
    pub status: Status,
    /// Points earned.
    pub points: u32,
    /// Seeds that were to run.
    pub seeds: u64,
    /// Seeds that passed, if points are given for their share, and some failed.
    pub passed: Option<u64>,
    /// Trace hash of the first seed.
    pub hash: Option<String>,
    /// What passing runs did.
    pub cost: Cost,
    /// What was broken.
    pub failure: Option<Failure>,
    /// How the process ended, if it did not report.
    pub died: Option<String>,
    /// What it printed last.
    pub printed: String,
    /// The hole that was called.
    pub missing: Option<Missing>,
    /// Holes of the part whose inert bodies are still the ones handed out: what the test found may be their doing.
    pub inert: Vec<String>,
    /// Seed of the failing run as it was found.
    pub seed: Option<u64>,
    /// Size of the failing run as it was found.
    pub found: Option<Size>,
    /// Is `failure` a smaller run than the one that was found?
    pub smaller: bool,
    /// Was the search for a smaller run given up before its end?
    pub cut_short: bool,
    /// Did the run fail that an earlier grading saved?
    pub saved: bool,
    /// Where the failing run is saved.
    pub plan_file: Option<PathBuf>,
    /// Where the picture is.
    pub trace_file: Option<PathBuf>,
}

impl TestResult {
    fn new(info: &TestInfo) -> TestResult {
        TestResult {
            info: info.clone(),
            status: Status::Crashed,
            points: 0,
            seeds: 0,
            passed: None,
            hash: None,
            cost: Cost::default(),
            failure: None,
            died: None,
            printed: String::new(),
            missing: None,
            inert: Vec::new(),
            seed: None,
            found: None,
            smaller: false,
            cut_short: false,
            saved: false,
            plan_file: None,
            trace_file: None,
        }
    }

    /// Name of the make target of the test's part.
    pub fn target(&self) -> String {
        format!("project{}", self.info.name.split("::").next().unwrap_or_default())
    }

    /// The command that runs the drawn run again at its full size; `None` if none was drawn.
    pub fn replay_seed(&self, options: &Options) -> Option<String> {
        let base =
            if options.base_seed == 1 { String::new() } else { format!(" BASE={}", options.base_seed) };
        self.seed.map(|seed| format!("{} SEED={seed}{base}", self.again()))
    }

    /// The command that runs exactly this again.
    pub fn replay(&self, options: &Options) -> String {
        match options.plan_path.as_ref().or(self.plan_file.as_ref()) {
            // A result holds the runs of several tests.
            Some(plan) if options.plan_path.is_some() && options.test.is_some() => {
                format!("{} PLAN={}", self.again(), plan.display())
            }
            Some(plan) => format!("make {} PLAN={}", self.target(), plan.display()),
            None => self.replay_seed(options).unwrap_or_else(|| self.again()),
        }
    }

    /// The command that runs the test again.
    pub fn again(&self) -> String {
        let name = self.info.name.split_once("::").map_or(self.info.name.as_str(), |(_, short)| short);
        format!("make {} TEST={name}", self.target())
    }

    /// Did the checks run into a bug of their own?
    pub fn is_ours(&self) -> bool {
        self.failure.as_ref().is_some_and(|failure| failure.kind == FailureKind::Harness)
    }
}

/// What came of a target.
#[derive(Clone, Debug)]
pub struct Graded {
    /// Its name, as in `project2aa`.
    pub target: String,
    /// Points earned.
    pub points: u32,
    /// Points that there are.
    pub max: u32,
    /// Did all tests of the target run, each with its default number of seeds at least?
    pub whole: bool,
    /// Why nothing was run.
    pub broken: Option<CompileErrors>,
    /// Parts that are ours in this tree, sealed, with the points that are not given for them.
    pub sealed: Vec<(String, u32)>,
    /// The tests, in order.
    pub tests: Vec<TestResult>,
    /// The findings of the submission rules.
    pub notes: Vec<Note>,
    /// The release that the graded tree was stamped from, if the grader knows it.
    pub release: Option<String>,
}

impl Graded {
    /// A target of which nothing has run yet.
    pub fn new(target: &str) -> Graded {
        let (broken, sealed, tests, notes, release) = Default::default();
        Graded {
            target: target.into(),
            points: 0,
            max: 0,
            whole: true,
            broken,
            sealed,
            tests,
            notes,
            release,
        }
    }

    /// Adds what came of some tests.
    pub fn add(&mut self, tests: Vec<TestResult>) {
        self.points += tests.iter().map(|test| test.points).sum::<u32>();
        self.max += tests.iter().map(|test| test.info.points).sum::<u32>();
        self.tests.extend(tests);
    }

    /// Points that there are for parts that are sealed.
    fn sealed_points(&self) -> u32 {
        self.sealed.iter().map(|(_, points)| points).sum()
    }

    /// Exit status of the grader: 0 full points, 1 points missing, 2 does not compile or is rejected, 3 our
    /// own bug.
    pub fn status(&self) -> u8 {
        if self.broken.is_some() || self.notes.iter().any(Note::is_rejection) {
            2
        } else if self.tests.iter().any(TestResult::is_ours) {
            3
        } else {
            u8::from(self.points < self.max)
        }
    }
}

/// Told about a grading while it runs.
pub trait Watch: Sync {
    /// These tests will run.
    fn begin(&self, _: &Part, _: &[TestInfo]) {}
    /// A test is under way: seeds done, of how many.
    fn progress(&self, _: &str, _: u64, _: u64) {}
    /// A test is done. Called in the order of the tests.
    fn done(&self, _: &TestResult) {}
    /// All tests of a part are done, and their failing runs are made smaller: so many are, of how many.
    fn shrinking(&self, _: usize, _: usize) {}
}

/// Watches nothing.
pub struct Silent;

impl Watch for Silent {}

/// How long a compiler with limits may take for one suite: some ten times as long as it does.
pub const COMPILING_MAX: Duration = Duration::from_secs(900);

/// Grades a target of the tree at `root`: builds it, then runs it.
pub fn grade(
    root: &Path,
    course: &Course,
    target: &str,
    options: &Options,
    watch: &dyn Watch,
) -> Result<Graded> {
    let (name, parts) = options.config.target(course, target)?;
    let untouched = Untouched::find(root, course, parts.iter().copied());
    let options = &Options { untouched, ..options.clone() };
    let mut graded = Graded::new(&name);
    let sealed = seal::parts(root, course)?;
    let (sealed, parts): (Vec<&Part>, Vec<&Part>) =
        parts.into_iter().partition(|part| sealed.contains(&part.id));
    graded.sealed = sealed.into_iter().map(|part| (part.id.clone(), part.points)).collect();
    ensure!(
        !parts.is_empty(),
        "{name} is solved in this tree, and sealed: it has no points; `make help` lists the parts"
    );
    let mut programs = Vec::new();
    for part in &parts {
        let built = if options.builder.is_empty() {
            build::build(root, &part.suite)?
        } else {
            build::build_within(root, &part.suite, &options.builder, options.within_deadline(COMPILING_MAX))?
        };
        match built {
            Build::Done { worker, .. } => programs.push(program(worker).by(&options.starter)),
            Build::Broken(errors) => {
                graded.max = parts.iter().map(|part| part.points).sum::<u32>() + graded.sealed_points();
                graded.broken = Some(errors);
                return Ok(graded);
            }
        }
    }
    graded.max = graded.sealed_points();
    let mut available = 0;
    for (n, (part, program)) in parts.iter().zip(programs).enumerate() {
        // A part that hangs must leave time for the parts after it.
        let left = options.within_deadline(Duration::MAX);
        let share = if n + 1 == parts.len() { left } else { left / 3 * 2 };
        let options =
            &Options { part_time: options.part_time.map(|time| time.min(share)), ..options.clone() };
        let (all, results) = run_part(part, program, course, options, watch)?;
        available += all;
        graded.add(results);
    }
    let enough = |test: &TestResult| test.seeds >= test.info.seeds || test.status != Status::Passed;
    graded.whole =
        graded.tests.len() == available && options.plan.is_none() && graded.tests.iter().all(enough);
    ensure!(
        !graded.tests.is_empty(),
        "no test of {} is called so: leave TEST out to see them all",
        graded.target
    );
    Ok(graded)
}

/// The worker at `path`, with the little environment that it needs.
pub fn program(path: PathBuf) -> Program {
    Program { path, args: vec![], env: vec![("RUST_BACKTRACE".into(), "0".into())] }
}

/// Runs the wanted tests of one part; returns also how many it has.
pub fn run_part(
    part: &Part,
    program: Program,
    course: &Course,
    options: &Options,
    watch: &dyn Watch,
) -> Result<(usize, Vec<TestResult>)> {
    let progress = |test: &str, done, of| watch.progress(test, done, of);
    let runner = Runner::new(program, course, options, &progress);
    let all = runner.list(&part.id)?;
    ensure!(!all.is_empty(), "the suite has no tests for part {}", part.id);
    let all = options.config.select_tests(part, all)?;
    let exact = options.test.as_ref().is_some_and(|name| all.iter().any(|info| is_named(info, name)));
    let mut wanted: Vec<TestInfo> = all.iter().filter(|info| options.wants(info, exact)).cloned().collect();
    wanted.sort_by_key(|info| info.kind != TestKind::Unit || !options.topics.contains(&info.handout));
    watch.begin(part, &wanted);
    let mut results = run_tests(&runner, &wanted, options, watch)?;
    confirm::distrust(&mut results);
    runner.show(&mut results, watch)?;
    Ok((all.len(), results))
}

/// Runs tests side by side, and tells of them in order.
fn run_tests(
    runner: &Runner<'_>,
    wanted: &[TestInfo],
    options: &Options,
    watch: &dyn Watch,
) -> Result<Vec<TestResult>> {
    let next = AtomicUsize::new(0);
    let stop = AtomicBool::new(false);
    let stopped = || stop.load(Ordering::Relaxed) || options.cancelled.load(Ordering::Relaxed);
    let (sender, results) = channel();
    std::thread::scope(|scope| {
        // One more than there are processes, so that the tail of one test's shards overlaps with the next test.
        for _ in 0..=options.jobs {
            let (sender, next, stop, stopped) = (sender.clone(), &next, &stop, &stopped);
            scope.spawn(move || {
                while !stopped() {
                    let n = next.fetch_add(1, Ordering::Relaxed);
                    let Some(info) = wanted.get(n) else { return };
                    watch.progress(&info.name, 0, info.seeds);
                    let result = runner.test(info);
                    let bad = result.as_ref().map_or(true, |r| r.status != Status::Passed);
                    if result.is_err() || (bad && options.stop_early) {
                        stop.store(true, Ordering::Relaxed);
                    }
                    let _ = sender.send((n, result));
                }
            });
        }
        drop(sender);
        let mut waiting = BTreeMap::new();
        let mut done = Vec::new();
        for (n, result) in results {
            waiting.insert(n, result.with_context(|| wanted[n].name.clone())?);
            // What was cut off in its middle is no result.
            if options.cancelled.load(Ordering::Relaxed) {
                break;
            }
            while let Some(result) = waiting.remove(&done.len()) {
                watch.done(&result);
                done.push(result);
            }
        }
        Ok(done)
    })
}
