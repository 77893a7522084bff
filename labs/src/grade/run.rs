//! Runs one graded test. First replays the failing run that an earlier grading saved, if there is one. Then
//! runs the test's seeds, split across parallel processes.

mod hang;
mod permits;
mod share;
mod show;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use course::manifest::Course;
use verdict::{Cost, Evidence, Failure, Finding, Job, Plan, Record, Run, TestInfo, TestKind, Trace};

use super::result::task_of;
use super::worker::{self, Ending, Limits, Program};
use super::{Options, Status, TestResult};
use crate::parallel::{self, lock};
use permits::{Permit, Permits};
pub(super) use show::failing_worker_path;

/// Maximum number of seeds per process, so that a test with thousands of seeds stays within the process
/// limits.
const SHARD_SEEDS: u64 = 200;
/// The CPU time for which an unoptimised run is tried, in the hope of saving the optimised build.
const PROBE_TIME: Duration = Duration::from_secs(5);

/// The value of [`TestResult::died`] for a test that was cancelled.
pub(super) const STOPPED: &str = "was stopped";

/// Runs the tests of one test executable, with a bounded number of concurrent processes.
pub struct Runner<'a> {
    /// The executable that runs the tests.
    pub program: Program,
    /// The course manifest, which names the book section that explains each function that students write.
    pub course: &'a Course,
    /// The options of the grading run.
    pub options: &'a Options,
    /// Called as seeds pass, with the test's name, the number of finished seeds and the total number of
    /// seeds.
    pub progress: &'a (dyn Fn(&str, u64, u64) + Sync),
    permits: Arc<Permits>,
    started_at: Instant,
    /// The sum of the [times](worker::Outcome::used_time) that the processes have used.
    used_time: Arc<Mutex<Duration>>,
    /// The unoptimised executable in which hangs are located. If it is `None`, workers have no watchdog.
    unoptimised: Option<Program>,
    /// Whether a hang has been found, by this runner or by one of its copies.
    has_hung: Arc<AtomicBool>,
}

/// The results that a test process reported for one test. If the test's seeds were split among several
/// processes, their results are merged.
#[derive(Debug, Default)]
pub(super) struct WorkerReport {
    pub verdict: Option<Verdict>,
    pub hash: Option<String>,
    advice: Vec<Finding>,
    trace: Option<Box<Trace>>,
    is_cut_short: bool,
    in_flight: Option<u64>,
    output: String,
    pub evidence: Option<Evidence>,
    /// The explanation of the process's death, if a call into the student's code hung.
    hang: Option<Failure>,
    /// Whether the process has died, and the machine may be the cause.
    is_unexplained: bool,
    used_time: Duration,
}

#[derive(Debug)]
pub(super) enum Verdict {
    Passed(Cost),
    Failed(Box<Failure>),
    NotImplemented(String),
    Died(String),
    Cancelled,
}

impl<'a> Runner<'a> {
    /// Creates a runner that runs up to `options.jobs` processes at a time.
    pub fn new(
        program: Program,
        course: &'a Course,
        options: &'a Options,
        progress: &'a (dyn Fn(&str, u64, u64) + Sync),
    ) -> Runner<'a> {
        Runner {
            program,
            course,
            options,
            progress,
            permits: Arc::new(Permits::new(options.jobs)),
            started_at: Instant::now(),
            used_time: Arc::default(),
            unoptimised: None,
            has_hung: Arc::default(),
        }
    }

    /// Returns a copy of this runner that runs the tests of another executable, `program`. The two runners
    /// share one limit on the number of concurrent test processes.
    pub(super) fn with_program(&self, program: Program) -> Runner<'a> {
        Runner {
            program,
            permits: self.permits.clone(),
            used_time: self.used_time.clone(),
            unoptimised: None,
            has_hung: self.has_hung.clone(),
            ..*self
        }
    }

    /// Makes this runner explain the first hang, and cancel all tests after it. Its executable must be the
    /// unoptimised one.
    pub(super) fn enable_hang_detection(&mut self) {
        self.unoptimised = Some(self.program.clone());
    }

    pub(super) fn has_hung(&self) -> bool {
        self.has_hung.load(Ordering::Relaxed)
    }

    fn is_cancelled(&self) -> bool {
        self.options.cancelled.load(Ordering::Relaxed) || self.has_hung()
    }

    /// Asks the test executable for the list of tests in `part`.
    pub fn list(&self, part: &str) -> Result<Vec<TestInfo>> {
        let mut tests = None;
        let job = Job::List { part: part.into() };
        let limits = Limits::lasting(Duration::from_secs(10));
        let outcome = worker::run(&self.program, &job, limits, &|| false, |record| {
            if let Record::Tests(list) = record {
                tests = Some(list);
            }
        })?;
        match (tests, outcome.ending) {
            (Some(tests), Ending::Done) => Ok(tests),
            (_, Ending::Died(reason)) => {
                bail!(
                    "cannot get the list of tests: the test process {reason}. It printed:\n{}",
                    outcome.printed
                )
            }
            _ => bail!("cannot get the list of tests: the test process ended without sending it"),
        }
    }

    /// Runs one test and returns its result.
    pub fn test(&self, info: &TestInfo) -> Result<TestResult> {
        let mut result = TestResult::new(info);
        let is_single_run = self.options.is_one_run();
        let saved = self.load_saved_plan(info)?;
        let mut report = None;
        if let Some((file, plan)) = saved.filter(|_| !is_single_run) {
            let replay_report = self.run_once(info, Some(plan), false)?;
            if !matches!(replay_report.verdict, Some(Verdict::Passed(_))) {
                (result.saved, result.plan_file) = (true, Some(file));
                report = Some(replay_report);
            }
        }
        let mut report = match (report, &self.options.plan) {
            (Some(report), _) => report,
            (None, Some(plan)) => self.run_once(info, Some(plan.clone()), false)?,
            (None, None) => self.run_seeds(info, &mut result)?,
        };
        let advice = std::mem::take(&mut report.advice);
        self.apply_report(info, report, &mut result);
        match result.status {
            // Also verify when only seed 0 was requested, because its verification run may be the one that
            // failed.
            Status::Passed
                if !is_single_run || (self.options.seed == Some(0) && self.options.plan.is_none()) =>
            {
                self.verify_pass(info, &mut result)?;
            }
            Status::Failed if !is_single_run => self.award_partial_credit(info, &mut result)?,
            _ => {}
        }
        if result.status == Status::Passed {
            result.advice = advice;
        }
        Ok(result)
    }

    /// Returns whether the first run of a test reaches a `todo!` within [`PROBE_TIME`]. That is then the test's
    /// result, whatever its other seeds do.
    pub(super) fn stops_at_todo(&self, info: &TestInfo) -> bool {
        let job = Job::Run(self.new_job(info, self.options.seed.unwrap_or(0), 1));
        let (limits, mut reached_todo) = (Limits::lasting(PROBE_TIME), false);
        let on_record = |record| reached_todo |= matches!(record, Record::NotImplemented(_));
        worker::run(&self.program, &job, limits, &|| self.is_cancelled(), on_record).is_ok() && reached_todo
    }

    /// Replays `plan`, a saved simulation run, once and returns the result.
    pub fn replay(&self, info: &TestInfo, plan: &Plan) -> Result<TestResult> {
        let mut result = TestResult::new(info);
        let report = self.run_once(info, Some(plan.clone()), false)?;
        self.apply_report(info, report, &mut result);
        Ok(result)
    }

    /// Runs the requested seeds, divided among parallel processes. If several seeds fail, the lowest is
    /// reported, regardless of which process finishes first.
    fn run_seeds(&self, info: &TestInfo, result: &mut TestResult) -> Result<WorkerReport> {
        let (first, count) = match self.options.seed {
            _ if info.seeds == 0 => (0, 1),
            Some(seed) => (seed, 1),
            None => {
                (0, self.options.seeds.filter(|_| info.kind == TestKind::Simulation).unwrap_or(info.seeds))
            }
        };
        result.seeds = if info.seeds == 0 { 0 } else { count };
        let shards =
            (count / 8).clamp(1, 2 * self.options.jobs as u64).max(count.min(info.seeds) / SHARD_SEEDS);
        let first_seeds: Vec<u64> = (0..=shards).map(|n| first + count * n / shards).collect();
        let stop_flags: Vec<AtomicBool> = (0..shards).map(|_| AtomicBool::new(false)).collect();
        let seeds_done = Mutex::new(0);
        let run_shard = |n: usize| -> Result<WorkerReport> {
            let run = self.new_job(info, first_seeds[n], first_seeds[n + 1] - first_seeds[n]);
            let mut counted = 0;
            let report =
                self.run_process(info, run, &|| stop_flags[n].load(Ordering::Relaxed), |passed| {
                    let mut seeds_done = lock(&seeds_done);
                    // A process that is repeated counts from 0 again.
                    *seeds_done += passed.saturating_sub(counted);
                    counted = counted.max(passed);
                    (self.progress)(&info.name, *seeds_done, count);
                })?;
            if !matches!(report.verdict, Some(Verdict::Passed(_) | Verdict::Cancelled)) {
                stop_flags[n + 1..].iter().for_each(|stop| stop.store(true, Ordering::Relaxed));
            }
            Ok(report)
        };
        let report = parallel::map(0..stop_flags.len(), stop_flags.len(), run_shard)?;
        Ok(merge_shard_reports(report, &first_seeds, first))
    }

    /// Runs a test once. Replays the saved run `plan` if it is given. Otherwise runs the seed that the
    /// grading options name, or seed 0. If `trace` is set, the run's events are recorded for an HTML diagram.
    fn run_once(&self, info: &TestInfo, plan: Option<Plan>, trace: bool) -> Result<WorkerReport> {
        let job = Run { plan, trace, ..self.new_job(info, self.options.seed.unwrap_or(0), 1) };
        self.run_process(info, job, &|| false, |_| {})
    }

    pub(super) fn new_job(&self, info: &TestInfo, first: u64, count: u64) -> Run {
        Run {
            test: info.name.clone(),
            base_seed: self.options.base_seed,
            first,
            count,
            plan: None,
            trace: false,
            audit: self.options.audit,
            layers: self.options.layers,
            evidence: false,
        }
    }

    fn run_process(
        &self,
        info: &TestInfo,
        run: Run,
        stop: &dyn Fn() -> bool,
        on_progress: impl FnMut(u64),
    ) -> Result<WorkerReport> {
        let time_factor = if info.seeds == 0 { 1 } else { run.count.div_ceil(info.seeds).max(1) };
        self.run_worker(&self.program, info, time_factor, &Job::Run(run), stop, on_progress)
    }

    /// Starts `program` as a test process, runs `job` in it, and returns what it reported. The time limit is
    /// the limit of the test `info` multiplied by `time_factor`.
    ///
    /// The process is cancelled when `stop` returns `true`. `on_progress` is called with the number of
    /// finished seeds whenever the process reports progress.
    ///
    /// # Errors
    /// In the instructor's grader, the process has died and the machine may be the cause. That must not cost points.
    pub(super) fn run_worker(
        &self,
        program: &Program,
        info: &TestInfo,
        time_factor: u64,
        job: &Job,
        stop: &dyn Fn() -> bool,
        mut on_progress: impl FnMut(u64),
    ) -> Result<WorkerReport> {
        let allowed = Duration::from_millis(info.limit_ms * time_factor);
        let limits = Limits::lasting(self.options.limit.map_or(allowed, |limit| limit.min(allowed)));
        let permit = self.permits.acquire();
        let is_stopped = || stop() || self.is_cancelled();
        let exceeded_limit = || self.options.part_time.filter(|time| self.started_at.elapsed() >= *time);
        let stop = &|| is_stopped() || exceeded_limit().is_some();
        let mut start = |program: &Program, limits| {
            supervise(&permit, program, info, job, limits, stop, &mut on_progress)
        };
        let mut report = match &self.unoptimised {
            _ if stop() => WorkerReport { verdict: Some(Verdict::Cancelled), ..WorkerReport::default() },
            Some(unoptimised) => self.run_watched((program, unoptimised), info, job, limits, start)?,
            None => start(program, limits)?,
        };
        let mut used_time = lock(&self.used_time);
        *used_time += report.used_time;
        if let (Some(Verdict::Cancelled), Some(time)) = (&report.verdict, exceeded_limit())
            && !is_stopped()
        {
            let reason =
                format!("was stopped: the tests used up the total time limit of {} s", time.as_secs());
            report.verdict = Some(Verdict::Died(reason));
            // A platform wants a result by its deadline, whatever has taken the time.
            report.is_unexplained = self.options.deadline.is_none() && *used_time <= time / 4 * 3;
        }
        // Shrinking changes no points.
        let is_graded = self.options.sandbox.is_some() && !matches!(job, Job::Shrink { .. });
        match &report.verdict {
            Some(Verdict::Died(reason)) if report.is_unexplained && is_graded => {
                bail!(
                    "the test process {reason}, and the machine may be the cause: grade again when it is less busy"
                )
            }
            _ => Ok(report),
        }
    }

    fn apply_report(&self, info: &TestInfo, report: WorkerReport, result: &mut TestResult) {
        result.printed = report.output;
        match report.verdict {
            Some(Verdict::Passed(cost)) => {
                (result.status, result.points) = (Status::Passed, info.points);
                (result.cost, result.hash) = (cost, report.hash);
            }
            Some(Verdict::Failed(failure)) => {
                result.status = Status::Failed;
                result.seed = failure.seed;
                result.failure = Some(*failure);
            }
            Some(Verdict::NotImplemented(label)) => {
                let path = label.split_once(": ").map_or(label.as_str(), |(_, path)| path);
                result.status = Status::NotImplemented;
                let handout = self.course.handout_of(path);
                result.missing = Some(super::Missing { path: path.into(), handout });
            }
            Some(Verdict::Died(reason)) => {
                (result.status, result.died, result.failure) = (Status::Crashed, Some(reason), report.hang);
                result.seed = report.in_flight.filter(|_| info.seeds > 0);
            }
            Some(Verdict::Cancelled) | None => result.died = Some(STOPPED.into()),
        }
        self.options.untouched.correct(result);
    }

    /// Returns the path at which the failing run of a test is saved.
    fn plan_file(&self, info: &TestInfo) -> PathBuf {
        self.options.failures.join(format!("{}.json", file_stem(&info.name)))
    }

    /// Loads the failing run that an earlier grading saved for this test. A file that cannot be parsed is
    /// assumed to come from an older version, and is ignored.
    pub(super) fn load_saved_plan(&self, info: &TestInfo) -> Result<Option<(PathBuf, Plan)>> {
        let file = self.plan_file(info);
        if !self.options.save || info.seeds == 0 || !file.exists() {
            return Ok(None);
        }
        let plan = std::fs::read(&file).ok().and_then(|text| serde_json::from_slice(&text).ok());
        Ok(plan.map(|plan| (file, plan)))
    }
}

/// Runs `job` in one test process, and collects what it reports.
fn supervise(
    permit: &Permit<'_>,
    program: &Program,
    info: &TestInfo,
    job: &Job,
    limits: Limits,
    stop: &dyn Fn() -> bool,
    on_progress: &mut dyn FnMut(u64),
) -> Result<WorkerReport> {
    let program = &mut program.clone();
    program.env.extend(task_of(info).map(|task| (verdict::TASK_VARIABLE.into(), task.to_string())));
    let mut report = WorkerReport::default();
    let outcome = permit.run(program, job, limits, stop, |record| match record {
        Record::Passed { cost } => report.verdict = Some(Verdict::Passed(cost)),
        Record::Advice(advice) => report.advice = advice,
        Record::Failed(failure) => report.verdict = Some(Verdict::Failed(failure)),
        Record::NotImplemented(label) => report.verdict = Some(Verdict::NotImplemented(label)),
        Record::TraceHash { hash, .. } => report.hash = Some(hash),
        Record::Trace(trace) => report.trace = Some(trace),
        Record::Evidence(evidence) => report.evidence = Some(evidence),
        Record::CutShort => report.is_cut_short = true,
        Record::Progress(done) => on_progress(done),
        Record::Seed(_) | Record::Tests(_) | Record::End => {}
    })?;
    (report.is_unexplained, report.used_time) = (outcome.is_unexplained(), outcome.used_time);
    match outcome.ending {
        Ending::Done if report.verdict.is_none() => {
            bail!("the test {} ended without reporting a result", info.name)
        }
        Ending::Done => {}
        Ending::Died(reason) => report.verdict = Some(Verdict::Died(reason)),
        Ending::Cancelled => report.verdict = Some(Verdict::Cancelled),
    }
    // A replayed plan has no seed.
    report.in_flight = outcome.in_flight.filter(|_| !matches!(job, Job::Run(Run { plan: Some(_), .. })));
    report.output = outcome.printed;
    Ok(report)
}

/// Converts a test's name to a file name without an extension.
pub fn file_stem(test: &str) -> String {
    test.replace("::", "-")
}

fn merge_shard_reports(mut shards: Vec<WorkerReport>, first_seeds: &[u64], first: u64) -> WorkerReport {
    // A hang also cancels the shards before its own.
    if let Some(hung) = shards.iter().position(|report| report.hang.is_some()) {
        return shards.swap_remove(hung);
    }
    let (mut total, mut hash, mut advice) = (Cost::default(), None, Vec::new());
    for (n, mut report) in shards.into_iter().enumerate() {
        match &mut report.verdict {
            Some(Verdict::Passed(cost)) => {
                total += &*cost;
                hash = hash.or(report.hash);
                advice.extend(report.advice);
            }
            other => {
                if let Some(Verdict::Failed(failure)) = other {
                    failure.passed_before += first_seeds[n] - first;
                }
                return report;
            }
        }
    }
    WorkerReport { verdict: Some(Verdict::Passed(total)), hash, advice, ..WorkerReport::default() }
}
