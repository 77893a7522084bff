//! The options of one grading run.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use course::config::CourseConfig;
use course::tasks::Tasks;
use verdict::{Layers, Plan, TestInfo, TestKind};

use super::TestResult;
use super::untouched::Untouched;
use super::worker::Program;

/// The maximum and default width of a report, in columns. Longer lines are hard to read.
pub const WIDEST: usize = 108;

/// The options of one grading run.
#[derive(Clone, Debug)]
pub struct Options {
    /// Number of seeds for each simulation; `None` uses the test's default.
    pub seeds: Option<u64>,
    /// If set, only this seed is run.
    pub seed: Option<u64>,
    /// The seed from which all other seeds are derived.
    pub base_seed: u64,
    /// A filter on test names. If a test has exactly this name, only that test runs. If none has, all tests
    /// whose names contain this text run. `task2` selects the tests of the second task, and `a,b` the two
    /// tests with these names. `None` means no filter.
    pub test: Option<String>,
    /// If set, only this saved simulation run is replayed. A plan holds the run's settings, faults and client
    /// operations.
    pub plan: Option<Plan>,
    /// The file that `plan` was read from.
    pub plan_path: Option<PathBuf>,
    /// Whether to write an HTML diagram of each failing run.
    pub trace: bool,
    /// Whether to run every seed twice, to check determinism.
    pub audit: bool,
    /// The kinds of correctness checks that are enabled during simulations.
    pub layers: Layers,
    /// The kinds of tests to run.
    pub kinds: Vec<TestKind>,
    /// Maximum number of concurrent test processes.
    pub jobs: usize,
    /// The folder in which failing runs are saved. Later grading runs replay them first.
    pub failures: PathBuf,
    /// Whether failing runs are saved in the `failures` folder.
    pub save: bool,
    /// The maximum number of simulated events to spend on minimizing the first failing run of a part; 0
    /// disables minimizing.
    pub shrink_events: u64,
    /// Whether to stop after the first test that does not pass.
    pub stop_early: bool,
    /// Command prefix that starts each test process, such as a sandbox. If empty, the processes are started
    /// directly.
    pub starter: Vec<String>,
    /// Command prefix that starts the compiler. If empty, the compiler runs without a sandbox or limits.
    pub builder: Vec<String>,
    /// The time limit for all tests of one course part together. If it is set, the parts are tested one after
    /// another. If it is `None`, only each test's own limit applies, and the unit tests of all parts run
    /// before any other test.
    pub part_time: Option<Duration>,
    /// For each test suite, an executable that detects faked passes. It contains no student code, so it can
    /// be trusted. The grader records the values that the student's code returns during a test, and this
    /// executable repeats the test on those values.
    pub judges: BTreeMap<String, Program>,
    /// CPU time limit for one process, if it should be lower than the test's own limit.
    pub limit: Option<Duration>,
    /// The functions that the student must write but has not edited yet.
    pub untouched: Untouched,
    /// Sections of the course book. The unit tests that belong to these sections run first within their part.
    /// `lab watch` sets this to the sections that explain the functions which the student has just edited.
    pub topics: Vec<String>,
    /// Set by another thread to cancel the grading run.
    pub cancelled: Arc<AtomicBool>,
    /// Width of the report, in columns.
    pub width: usize,
    /// The instructor's settings from `course.toml`: which parts are graded, and which tests are not run.
    pub config: CourseConfig,
    /// Time at which compiling and testing stop. Tests that have not run by then earn no points.
    pub deadline: Option<Instant>,
    /// The kind of sandbox, such as `seccomp`, in which student code is compiled and tested, or `None` if
    /// there is no sandbox. This name is recorded in the grading result.
    pub sandbox: Option<String>,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            seeds: None,
            seed: None,
            base_seed: 1,
            test: None,
            plan: None,
            plan_path: None,
            trace: false,
            audit: false,
            layers: Layers::ALL,
            kinds: vec![TestKind::Unit, TestKind::Simulation, TestKind::Search],
            jobs: std::thread::available_parallelism().map_or(2, usize::from),
            failures: "failures".into(),
            save: true,
            // Shrinking with this budget takes three to eight seconds.
            shrink_events: 2_000_000,
            stop_early: false,
            starter: Vec::new(),
            builder: Vec::new(),
            part_time: None,
            judges: BTreeMap::new(),
            limit: None,
            untouched: Untouched::default(),
            topics: Vec::new(),
            cancelled: Arc::default(),
            width: WIDEST,
            config: CourseConfig::default(),
            deadline: None,
            sandbox: None,
        }
    }
}

impl Options {
    /// Returns the number of processes, unless it is the default, which cargo's own settings may lower.
    pub(super) fn chosen_jobs(&self) -> Option<usize> {
        Some(self.jobs).filter(|jobs| *jobs != Options::default().jobs)
    }

    /// Returns options for testing the grader itself: failing runs are neither saved nor minimized.
    pub fn bare() -> Options {
        Options { save: false, shrink_events: 0, ..Options::default() }
    }

    /// Returns `limit`, shortened to the time that remains until the deadline.
    pub fn within_deadline(&self, limit: Duration) -> Duration {
        self.deadline.map_or(limit, |deadline| limit.min(deadline.saturating_duration_since(Instant::now())))
    }

    /// Returns whether the user requested a single simulation run, by giving its seed or a file in which it
    /// was saved.
    pub(super) fn is_one_run(&self) -> bool {
        self.plan.is_some() || self.seed.is_some()
    }

    /// Returns whether the options select the test `info`. If `exact` is set, the name filter must equal the
    /// test's name. Otherwise, the name only has to contain the filter. `tasks` are those of the test's part.
    pub(super) fn wants(&self, info: &TestInfo, exact: bool, tasks: &Tasks) -> bool {
        if self.plan.as_ref().is_some_and(|plan| plan.test != info.name) || !self.kinds.contains(&info.kind) {
            return false;
        }
        match &self.test {
            None => self.seed.is_none() || info.seeds > 0,
            Some(name) if exact => is_named(info, name),
            Some(name) => {
                info.name.contains(name)
                    || tasks.selected_by(name).is_some_and(|task| tasks.of_test(&info.name) == Some(task))
            }
        }
    }
}

/// Returns whether `names`, which are separated by commas, include that of the test `info`.
pub(super) fn is_named(info: &TestInfo, names: &str) -> bool {
    let short = info.name.split_once("::").map(|(_, short)| short);
    names.split(',').any(|name| info.name == name || short == Some(name))
}

impl TestResult {
    /// Returns the command that reruns the failing seed, which reproduces the failure as it was before it was
    /// minimized. Returns `None` if the run did not come from a seed.
    pub(crate) fn replay_seed(&self, options: &Options) -> Option<String> {
        let base =
            if options.base_seed == 1 { String::new() } else { format!(" BASE={}", options.base_seed) };
        self.seed.map(|seed| format!("{} SEED={seed}{base}", self.again()))
    }

    /// Returns the command that reproduces exactly this run.
    pub fn replay(&self, options: &Options) -> String {
        match options.plan_path.as_ref().or(self.plan_file.as_ref()) {
            // A result file contains the runs of several tests, so the command must name the test.
            Some(plan) if options.plan_path.is_some() && options.test.is_some() => {
                format!("{} PLAN={}", self.again(), plan.display())
            }
            Some(plan) => format!("make {} PLAN={}", self.target(), plan.display()),
            None => self.replay_seed(options).unwrap_or_else(|| self.again()),
        }
    }
}
