//! The results of one test and of a whole grading run.

use std::path::PathBuf;

use course::tasks::Tasks;
use serde::Serialize;
use verdict::{Cost, Failure, FailureKind, Finding, Hang, Plan, TestInfo};

use super::build::CompileErrors;
use crate::submission::Note;

/// The outcome of a test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Status {
    /// The test passed and earns full points.
    Passed,
    /// The code violated a requirement that the test checks.
    Failed,
    /// The process died or was stopped.
    Crashed,
    /// The test called a function that the student has not implemented yet.
    NotImplemented,
}

/// An unimplemented function that a test called.
#[derive(Clone, Debug, Serialize)]
pub struct Missing {
    /// The function's item path, as in `raft::election::Raft::campaign`.
    pub path: String,
    /// The section of the book that explains the function.
    pub handout: String,
}

/// The size of a simulated run, which shows how far a failing run has been minimized.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Size {
    /// The number of faults that the run injects.
    pub faults: usize,
    /// The number of client operations in the run.
    pub operations: usize,
    /// The number of steps, if the run is specified as an explicit sequence of steps instead of timed faults
    /// and operations.
    pub steps: usize,
    /// Number of nodes.
    pub nodes: u64,
}

impl Size {
    /// Returns the size of the run that `plan` describes.
    pub fn of(plan: &Plan) -> Size {
        Size {
            faults: plan.faults.len(),
            operations: plan.operations.len(),
            steps: plan.schedule.len(),
            nodes: plan.knobs.nodes,
        }
    }
}

/// The result of one test.
#[derive(Clone, Debug)]
pub struct TestResult {
    /// The test's name, kind, points and other metadata.
    pub info: TestInfo,
    /// The outcome of the test.
    pub status: Status,
    /// Points earned.
    pub points: u32,
    /// Number of seeds that were scheduled to run.
    pub seeds: u64,
    /// Number of seeds that passed. Set only if some seeds failed and the part gives partial credit.
    pub passed: Option<u64>,
    /// A hash of all events in the run of the first seed, which shows whether two runs were identical.
    pub hash: Option<String>,
    /// The resources, such as messages and writes, that the passing runs used.
    pub cost: Cost,
    /// The violated requirements, if the test failed.
    pub failure: Option<Failure>,
    /// The departures from conventions, if the test passed. They cost no points.
    pub advice: Vec<Finding>,
    /// The reason why the test process ended, if it ended without reporting a result.
    pub died: Option<String>,
    /// The last lines of the test process's output.
    pub printed: String,
    /// The unimplemented function that the test called, if any.
    pub missing: Option<Missing>,
    /// The functions of this part that the student must write and that still have their placeholder bodies.
    /// They may have caused the failure.
    pub inert: Vec<String>,
    /// The seed of the failing run as it was first found, before it was minimized.
    pub seed: Option<u64>,
    /// The size of the failing run as it was first found, before it was minimized.
    pub found: Option<Size>,
    /// Whether `failure` describes a minimized version of the failing run instead of the original one.
    pub smaller: bool,
    /// Whether minimizing the failing run was stopped before it had finished.
    pub cut_short: bool,
    /// Whether the failure comes from replaying a run that an earlier grading saved.
    pub saved: bool,
    /// The file in which the failing run is saved, so that it can be replayed.
    pub plan_file: Option<PathBuf>,
    /// The HTML file with the diagram of the run.
    pub trace_file: Option<PathBuf>,
}

/// Returns the number of the task that has the test `info`.
pub(crate) fn task_of(info: &TestInfo) -> Option<usize> {
    let (part, name) = info.name.split_once("::")?;
    Tasks::listed(part).ok()?.of_test(name)
}

impl TestResult {
    pub(crate) fn new(info: &TestInfo) -> TestResult {
        TestResult {
            info: info.clone(),
            status: Status::Crashed,
            points: 0,
            seeds: 0,
            passed: None,
            hash: None,
            cost: Cost::default(),
            failure: None,
            advice: Vec::new(),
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

    /// Returns the name of the make target that grades the test's part.
    pub fn target(&self) -> String {
        format!("project{}", self.info.name.split("::").next().unwrap_or_default())
    }

    /// Returns the command that runs the test again.
    pub fn again(&self) -> String {
        let name = self.info.name.split_once("::").map_or(self.info.name.as_str(), |(_, short)| short);
        format!("make {} TEST={name}", self.target())
    }

    /// Returns whether the test failed or crashed. Returns `false` if it stopped at a function that the
    /// student has not written yet.
    pub fn has_failed(&self) -> bool {
        matches!(self.status, Status::Failed | Status::Crashed)
    }

    /// Returns whether a call into the student's code hung in this test, which has ended the grading run.
    pub(crate) fn has_hung(&self) -> bool {
        self.failure.iter().flat_map(|failure| &failure.findings).any(|finding| finding.rule == Hang::RULE)
    }

    /// Returns whether the failure is a bug in the course's checkers, and not in the student's code.
    pub(crate) fn is_ours(&self) -> bool {
        self.failure.as_ref().is_some_and(|failure| failure.kind == FailureKind::Harness)
    }
}

/// The result of grading one part or group of parts.
#[derive(Clone, Debug, Default)]
pub struct Graded {
    /// The name of the graded part or group of parts, as in `project2aa`.
    pub target: String,
    /// Points earned.
    pub points: u32,
    /// Maximum number of points.
    pub max: u32,
    /// Whether all tests of the graded parts ran, each with at least its default number of seeds.
    pub whole: bool,
    /// Whether the simulations and searches were left out, because a unit test has failed.
    pub has_skipped_simulations: bool,
    /// Whether a test name, a seed or a saved run has selected the tests.
    pub is_filtered: bool,
    /// The compile errors, if no test ran because the code does not compile.
    pub broken: Option<CompileErrors>,
    /// The parts that earn no points because they contain the course's own solution in obfuscated (encoded)
    /// form, each with its maximum points.
    pub sealed: Vec<(String, u32)>,
    /// The results of the tests, in test order.
    pub tests: Vec<TestResult>,
    /// Notes on what the submission rules rejected, replaced or ignored in the student's files.
    pub notes: Vec<Note>,
    /// The course release from which the student's copy was generated, if the grader knows it.
    pub release: Option<String>,
}

impl Graded {
    /// Returns a grading result that has no tests and no points yet. `target` names the course part, or group
    /// of parts, that is being graded.
    pub fn new(target: &str) -> Graded {
        Graded { target: target.into(), whole: true, ..Graded::default() }
    }

    /// Adds the results of `tests`, and their points.
    pub fn add(&mut self, tests: Vec<TestResult>) {
        self.points += tests.iter().map(|test| test.points).sum::<u32>();
        self.max += tests.iter().map(|test| test.info.points).sum::<u32>();
        self.tests.extend(tests);
    }

    /// Returns how many points are unavailable because the student received some parts already solved. Such a
    /// part contains the course's own solution, obfuscated so that the student cannot read it, and earns no
    /// points.
    pub(super) fn sealed_points(&self) -> u32 {
        self.sealed.iter().map(|(_, points)| points).sum()
    }

    /// Returns the grader's exit status: 0 for full points, 1 if points are missing, 2 if the code does not
    /// compile or is rejected, and 3 for a bug in the grader.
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
