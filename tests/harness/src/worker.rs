//! The worker process, which runs the code under test. It receives one job from the supervisor (`lab grade`),
//! runs it, and reports the results in messages called records. Each package of graded tests has a worker,
//! and workers differ only in their [`Suites`].
//!
//! The worker's standard input is a socket to the supervisor. Before any code under test runs, the worker
//! moves the socket to another file descriptor, and points standard input at `/dev/null`. The supervisor
//! accepts results only as authenticated records on that socket ([`verdict::channel`]). The code under test
//! therefore cannot fake a pass by printing text or by exiting with a particular status.
//!
//! The supervisor detects endless loops, aborts, stack overflows and memory exhaustion. It knows the current
//! seed from [`Record::Seed`]. If it asks for a [`Watchdog`], the worker's main thread also watches each call
//! into the code under test.

use std::fs::File;
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::process::ExitCode;
use std::sync::{Arc, Mutex, PoisonError, mpsc};

use lz4_flex::block::{compress_prepend_size, decompress_size_prepended};
use verdict::channel::Channel;
use verdict::{
    Cost, Evidence, Failure, FailureKind, Finding, Job, Layers, Plan, Record, Run, Strength, Watchdog,
};

use crate::basics;
use crate::calls;
use crate::convention;
use crate::direct;
use crate::evidence;
use crate::exact::{self, Check};
use crate::judge::{self, Verdict};
use crate::once::{self, nth_seed};
use crate::output;
use crate::panics::{self, Panic};

use crate::shrink;
use crate::simulation::Simulation;
use crate::story;
use crate::suite::{Body, Search, Suites, Test};
use crate::watchdog;

/// Stack size of the thread that runs the code under test.
const STACK_BYTES: usize = 16 << 20;
/// The interval at which the worker checks determinism: one in this many passing seeds is run a second time,
/// and the two runs are compared.
const AUDIT_ONE_IN: u64 = 16;
/// Number of seeds that the worker runs between two progress messages to the grading process.
const PROGRESS_EVERY: u64 = 8;
/// Maximum number of events in the report of a panic.
const EVENT_LOG_LINES: usize = 25;

/// Runs the worker process. Without arguments, it receives a job from the supervisor (`lab grade`) over
/// standard input, and runs it.
///
/// - `--debug file` runs the [`Run`] in the JSON file once, without limits. `make debug` writes that file.
/// - `--direct test [first [count [word...]]]` runs `test` directly, for debugging. A simulation runs with
///   `count` seeds, starting at seed `first`. `test` may also name a unit test, or a course part to run all
///   its unit tests. The exit status is nonzero if any run fails.
pub fn main(suites: &'static Suites) -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if let [mode, test, numbers @ ..] = &arguments[..]
        && mode == "--direct"
    {
        let number = |index: usize, default: u64| {
            numbers.get(index).and_then(|number: &String| number.parse().ok()).unwrap_or(default)
        };
        return match direct::run(
            suites,
            test,
            number(0, 0),
            number(1, 1),
            numbers.get(2..).unwrap_or_default(),
        ) {
            Some(0) => ExitCode::SUCCESS,
            Some(_) => ExitCode::FAILURE,
            None => {
                eprintln!("test program {}: there is no test called {test}", suites.program);
                ExitCode::from(2)
            }
        };
    }
    let result = match &arguments[..] {
        [mode, file] if mode == "--debug" => run_from_file(suites, file),
        _ => serve(suites).map(|()| ExitCode::SUCCESS),
    };
    result.unwrap_or_else(|error| {
        eprintln!("test program {}: {error}; start it with `make debug TEST=name`", suites.program);
        ExitCode::from(2)
    })
}

/// Runs the test that `file` describes, and prints its result.
fn run_from_file(suites: &'static Suites, file: &str) -> Result<ExitCode, Box<dyn std::error::Error>> {
    let text = std::fs::read(file).map_err(|error| format!("cannot read {file}: {error}"))?;
    let run: Run = serde_json::from_slice(&text).map_err(|error| format!("in {file}: {error}"))?;
    let test = suites.find(&run.test).ok_or_else(|| format!("there is no test called {}", run.test))?;
    output::log_to_stdout();
    let run = move || convention::with_advice(test, || once::run(suites, test, &run, panic_failure));
    let (verdict, advice) = test_thread().spawn(run)?.join().map_err(|_| "the worker panicked")?;
    match verdict {
        Verdict::Passed => {
            convention::print(advice);
            println!("{} passed", test.full_name());
            return Ok(ExitCode::SUCCESS);
        }
        Verdict::Failed(failure) => direct::print_failure(&failure, true),
        Verdict::NotImplemented(text) => println!("not implemented yet: {text}"),
    }
    Ok(ExitCode::FAILURE)
}

fn test_thread() -> std::thread::Builder {
    std::thread::Builder::new().name("test".to_owned()).stack_size(STACK_BYTES)
}

fn serve(suites: &'static Suites) -> Result<(), Box<dyn std::error::Error>> {
    let stream = UnixStream::from(std::io::stdin().as_fd().try_clone_to_owned()?);
    rustix::stdio::dup2_stdin(File::open("/dev/null")?)?;
    let mut channel = Channel::accept(stream)?;
    let job: Job = channel.receive()?;
    let task = Watchdog::from_environment();
    let mut worker = Worker { channel: Arc::new(Mutex::new(channel)), suites };
    let (running, finished) = mpsc::channel();
    let thread = test_thread().spawn({
        let worker = worker.clone();
        move || {
            let _running = running;
            output::install().map(|()| worker.run(job, task))
        }
    })?;
    if let Some(hang) = task.and_then(|task| watchdog::watch(task, &thread, &finished)) {
        worker.send(&Record::Failed(Box::new(hang.into_failure())));
        worker.send(&Record::End);
        return Ok(());
    }
    // A panic that reaches this point is a harness bug. The final record is then missing, so the supervisor
    // reports a crash.
    thread.join().map_err(|_| "the worker panicked")??;
    Ok(())
}

#[derive(Clone)]
struct Worker {
    channel: Arc<Mutex<Channel<UnixStream>>>,
    suites: &'static Suites,
}

impl Worker {
    fn run(mut self, job: Job, task: Option<Watchdog>) {
        match task {
            Some(Watchdog::InterruptAt(call)) => calls::start_counting(Some(call)),
            Some(_) => calls::start_counting(None),
            None => {}
        }
        match job {
            Job::Run(run) if task.is_some_and(|task| task != Watchdog::Limit) => {
                self.rerun_for_watchdog(&run)
            }
            Job::List { part } => {
                let tests = self.suites.of_part(&part).map(|test| self.suites.info(test)).collect();
                self.send(&Record::Tests(tests));
            }
            Job::Run(run) if run.evidence => {
                evidence::write();
                self.run_test(&run);
                // Compress the evidence, because it is very repetitive and the size of a record is limited.
                self.send(&Record::Evidence(Evidence(compress_prepend_size(&evidence::written()))));
            }
            Job::Run(run) => self.run_test(&run),
            Job::Judge { run, evidence } => {
                evidence::read(decompress_size_prepended(&evidence.0).unwrap_or_default());
                self.run_test(&run);
            }
            Job::Shrink { test, plan, rule, events_max, layers } => {
                self.shrink(&test, &plan, &rule, events_max, layers);
            }
        }
        self.send(&Record::End);
    }

    /// Sends a message to the supervisor (`lab grade`). If that has closed the channel, the worker exits.
    fn send(&mut self, record: &Record) {
        if self.channel.lock().unwrap_or_else(PoisonError::into_inner).send(record).is_err() {
            std::process::exit(2);
        }
    }

    /// Repeats a run that did not finish, for the watchdog.
    fn rerun_for_watchdog(&mut self, run: &Run) {
        let verdict = self
            .suites
            .find(&run.test)
            .map(|test| output::capture(|| once::run(self.suites, test, run, panic_failure)));
        if let Some(Verdict::Failed(failure)) = verdict {
            self.send(&Record::Failed(failure));
        }
    }

    fn run_test(&mut self, run: &Run) {
        let Some(test) = self.suites.find(&run.test) else {
            return self.send(&Record::Failed(Box::new(unknown_test_failure(&run.test))));
        };
        match test.body {
            Body::Exact(body) | Body::Long(body) | Body::Real(body) => {
                output::capture(|| self.run_unit_test(test, body))
            }
            Body::Simulation(simulation, _) => match &run.plan {
                Some(plan) => self.run_plan(simulation, plan, run),
                None => self.run_seeds(simulation, run),
            },
            Body::Search(search) => match &run.plan {
                Some(plan) => self.run_plan(search.simulation(), plan, run),
                None => self.run_search(search, run),
            },
        }
    }

    fn run_unit_test(&mut self, test: &Test, body: fn() -> Check) {
        self.send(&Record::Seed(0));
        let failed = |failure| {
            Record::Failed(Box::new(basics::find_failing_basic_step(
                self.suites,
                test,
                failure,
                panic_failure,
            )))
        };
        let run = || panics::catch(|| exact::run(&test.full_name(), test.about, body));
        let (result, advice) = convention::with_advice(test, run);
        let record = match result {
            Ok(Ok(cost)) => {
                if !advice.is_empty() {
                    self.send(&Record::Advice(advice));
                }
                Record::Passed { cost }
            }
            Ok(Err(failure)) => failed(*failure),
            Err(panic) => match panic.not_implemented() {
                Some(text) => Record::NotImplemented(text.to_owned()),
                None => failed(panic_failure(test, &panic)),
            },
        };
        self.send(&record);
    }

    fn run_search(&mut self, search: &dyn Search, run: &Run) {
        self.send(&Record::Seed(0));
        let record = match panics::catch(|| search.run(run.base_seed, run.layers)) {
            Ok((Verdict::Passed, cost)) => Record::Passed { cost },
            Ok((Verdict::Failed(failure), _)) => Record::Failed(failure),
            Ok((Verdict::NotImplemented(text), _)) => Record::NotImplemented(text),
            Err(panic) => Record::Failed(Box::new(internal_error_failure(search.name(), &panic))),
        };
        self.send(&record);
    }

    /// Replays the single run that `plan` describes, instead of generating runs from seeds, and sends the
    /// result.
    fn run_plan(&mut self, simulation: &dyn Simulation, plan: &Plan, run: &Run) {
        self.send(&Record::Seed(0));
        let mut total = Cost::default();
        if self.run_one(simulation, plan, run, None, &mut total) {
            self.send(&Record::Passed { cost: total });
        }
    }

    fn run_seeds(&mut self, simulation: &dyn Simulation, run: &Run) {
        let mut total = Cost::default();
        for seed in run.first..run.first + run.count {
            self.send(&Record::Seed(seed));
            let plan = simulation.draw_plan(nth_seed(run.base_seed, seed));
            if !self.run_one(simulation, &plan, run, Some(seed), &mut total) {
                return;
            }
            let done = seed + 1 - run.first;
            if done.is_multiple_of(PROGRESS_EVERY) || done == run.count {
                self.send(&Record::Progress(done));
            }
        }
        self.send(&Record::Passed { cost: total });
    }

    /// Runs `simulation` once with the parameters, faults and requests in `plan`, and sends a failure or a
    /// requested trace to the grading process. Adds the run's resource usage to `total`, and returns whether
    /// it passed. `seed` is the seed that generated `plan`, if any.
    fn run_one(
        &mut self,
        simulation: &dyn Simulation,
        plan: &Plan,
        run: &Run,
        seed: Option<u64>,
        total: &mut Cost,
    ) -> bool {
        let is_due = run.audit || seed.is_none_or(|seed| seed.is_multiple_of(AUDIT_ONE_IN));
        // A run that records evidence is already a repetition, so it needs no determinism check.
        let audit = is_due && !run.evidence;
        let name = simulation.name();
        let outcome = match panics::catch(|| judge::run(simulation, plan, run.layers, audit, run.trace)) {
            Ok(outcome) => outcome,
            Err(panic) => {
                self.send(&Record::Failed(Box::new(internal_error_failure(name, &panic))));
                return false;
            }
        };
        *total += &outcome.cost;
        if let Some(mut trace) = outcome.trace {
            trace.title = seed.map_or_else(|| name.to_owned(), |seed| format!("{name}, seed {seed}"));
            trace.replay = replay_command(name, seed);
            self.send(&Record::Trace(trace));
        }
        match outcome.verdict {
            Verdict::Passed => {
                if seed.is_none_or(|seed| seed == run.first) {
                    let hash = format!("{:016x}", outcome.hash);
                    self.send(&Record::TraceHash { seed: seed.unwrap_or(0), hash });
                }
                true
            }
            Verdict::Failed(mut failure) => {
                failure.seed = seed;
                failure.passed_before = seed.map_or(0, |seed| seed - run.first);
                self.send(&Record::Failed(failure));
                false
            }
            Verdict::NotImplemented(text) => {
                self.send(&Record::NotImplemented(text));
                false
            }
        }
    }

    fn shrink(&mut self, name: &str, plan: &Plan, rule: &str, events_max: u64, layers: Layers) {
        let Some(Body::Simulation(simulation, _)) = self.suites.find(name).map(|test| &test.body) else {
            return self.send(&Record::Failed(Box::new(unknown_test_failure(name))));
        };
        self.send(&Record::Seed(0));
        let shrunk = panics::catch(|| shrink::shrink(*simulation, plan, rule, layers, events_max)).ok();
        if shrunk.as_ref().is_some_and(|shrunk| shrunk.is_cut_short) {
            self.send(&Record::CutShort);
        }
        let shrunk = shrunk.as_ref().map_or(plan, |shrunk| &shrunk.plan);
        match judge::run(*simulation, shrunk, layers, false, false).verdict {
            Verdict::Failed(failure) => self.send(&Record::Failed(failure)),
            Verdict::NotImplemented(text) => self.send(&Record::NotImplemented(text)),
            Verdict::Passed => self.send(&Record::Passed { cost: Cost::default() }),
        }
    }
}

/// Returns the `make` command with which a student can repeat a run of `test`: with `seed` if there is one,
/// and otherwise from a saved plan file.
fn replay_command(test: &str, seed: Option<u64>) -> String {
    let (part, name) = test.split_once("::").unwrap_or(("", test));
    match seed {
        Some(seed) => format!("make project{part} TEST={name} SEED={seed}"),
        None => format!("make project{part} TEST={name} PLAN=<file>"),
    }
}

fn panic_failure(test: &Test, panic: &Panic) -> Failure {
    let (event_log, events) = story::take_last(EVENT_LOG_LINES, "");
    let kind = if panic.is_ours() { FailureKind::Harness } else { FailureKind::Panicked };
    Failure { story: event_log, events, ..failure_without_log(kind, &test.full_name(), test.about, panic) }
}

fn internal_error_failure(test: &str, panic: &Panic) -> Failure {
    failure_without_log(FailureKind::Harness, test, "a checker failed with an internal error", panic)
}

fn failure_without_log(kind: FailureKind, test: &str, title: &str, panic: &Panic) -> Failure {
    let finding = Finding {
        rule: test.to_owned(),
        title: title.to_owned(),
        strength: Strength::Contract,
        layer: "panic".to_owned(),
        section: String::new(),
        promised: "No call makes the code panic.".to_owned(),
        seen: format!("panicked at {}", panic.describe()),
        why: "Code that panics is down until it is restarted, and then receives the same input and panics \
             again."
            .to_owned(),
        node: 0,
    };
    Failure::new(kind, finding)
}

fn unknown_test_failure(test: &str) -> Failure {
    let panic = Panic { message: format!("there is no test called {test}"), ..Panic::default() };
    internal_error_failure(test, &panic)
}
