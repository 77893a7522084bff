//! The results of a test and of a target, and the observer that receives them while grading runs.

use std::path::PathBuf;

use serde::Serialize;
use verdict::{Cost, Failure, FailureKind, Plan, TestInfo};

use super::build::CompileErrors;
use crate::manifest::Part;
use crate::submission::Note;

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
    pub(super) fn new(info: &TestInfo) -> TestResult {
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
    pub(super) fn sealed_points(&self) -> u32 {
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
