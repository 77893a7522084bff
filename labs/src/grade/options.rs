//! The options of one grading run.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use verdict::{Layers, Plan, TestInfo, TestKind};

use super::TestResult;
use super::untouched::Untouched;
use super::worker::Program;
use crate::config::CourseConfig;

/// The maximum and default width of a report, in columns. Longer lines are hard to read.
pub const WIDEST: usize = 108;

/// What was asked for.
#[derive(Clone, Debug)]
pub struct Options {
    /// Seeds of each simulation, if not the default number.
    pub seeds: Option<u64>,
    /// Only this seed.
    pub seed: Option<u64>,
    /// All seeds derive from this one.
    pub base_seed: u64,
    /// Only tests of this name, or whose name holds it.
    pub test: Option<String>,
    /// Only this run.
    pub plan: Option<Plan>,
    /// Where `plan` was read from.
    pub plan_path: Option<PathBuf>,
    /// Draw failing runs.
    pub trace: bool,
    /// Run every seed twice.
    pub audit: bool,
    /// Checks that are on.
    pub layers: Layers,
    /// Kinds of tests that run.
    pub kinds: Vec<TestKind>,
    /// Processes at a time.
    pub jobs: usize,
    /// Where failing runs are saved, and read again by later gradings.
    pub failures: PathBuf,
    /// Whether they are.
    pub save: bool,
    /// Simulated events that may be played to make the first failing run of a part smaller; 0: none is.
    pub shrink_events: u64,
    /// Stop after the first test that does not pass.
    pub stop_early: bool,
    /// Program that starts the workers, with its arguments; none: the supervisor itself does.
    pub starter: Vec<String>,
    /// Program that starts the compiler, with its arguments; none: it has neither jail nor limits.
    pub builder: Vec<String>,
    /// How long the tests of a part may take together; none: the sum of what each may.
    pub part_time: Option<Duration>,
    /// Workers without any of the code under test, by suite: they judge what has passed again, by what that
    /// code has answered.
    pub judges: BTreeMap<String, Program>,
    /// CPU time of one process, if it is to get less than its test allows.
    pub limit: Option<Duration>,
    /// Holes that nobody has touched.
    pub untouched: Untouched,
    /// Exact tests of these sections of the handout run before the others.
    pub topics: Vec<String>,
    /// Set by another thread: nobody waits for the result any more.
    pub cancelled: Arc<AtomicBool>,
    /// Columns of what is told.
    pub width: usize,
    /// The graded parts and the dropped tests.
    pub config: CourseConfig,
    /// Time at which compiling and testing stop. Tests that have not run by then earn no points.
    pub deadline: Option<Instant>,
    /// Level of the sandbox that `starter` and `builder` enter, for the result.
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
            // Three to eight seconds.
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
    /// For tests of the grading itself: nothing is saved, nothing is minimised.
    pub fn bare() -> Options {
        Options { save: false, shrink_events: 0, ..Options::default() }
    }

    /// Returns `limit`, shortened to the time that remains until the deadline.
    pub fn within_deadline(&self, limit: Duration) -> Duration {
        self.deadline.map_or(limit, |deadline| limit.min(deadline.saturating_duration_since(Instant::now())))
    }

    /// Whether one run is asked for, by its plan or its seed.
    pub(super) fn is_one_run(&self) -> bool {
        self.plan.is_some() || self.seed.is_some()
    }

    /// Is this test asked for? An exact name leaves out all others.
    pub(super) fn wants(&self, info: &TestInfo, exact: bool) -> bool {
        if self.plan.as_ref().is_some_and(|plan| plan.test != info.name) || !self.kinds.contains(&info.kind) {
            return false;
        }
        match &self.test {
            None => self.seed.is_none() || info.seeds > 0,
            Some(name) if exact => is_named(info, name),
            Some(name) => info.name.contains(name),
        }
    }
}

pub(super) fn is_named(info: &TestInfo, name: &str) -> bool {
    info.name == name || info.name.split_once("::").is_some_and(|(_, short)| short == name)
}

impl TestResult {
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
}
