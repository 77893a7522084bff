//! Runs the steps of `make test`, `make ci` and `make test-full`, which are named shell commands. Keeps their
//! output in log files, and reports their progress and results.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use progress::Progress;

use super::causes::Causes;
use super::position::Position;
use super::tally::Tally;

/// The interval at which the progress display reads the log of a running step.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// A script that runs the command `$1`, and writes its CPU time to the file `$2`. It ends its process group when
/// its standard input is closed, so no step outlives the runner, even after Ctrl-C.
const SUPERVISOR_SCRIPT: &str = r#"exec 3<&0 </dev/null
{ trap '' TERM HUP TTIN TTOU; cat <&3; kill -TERM 0; kill -CONT 0; sleep 5; kill -KILL 0; } >/dev/null 2>&1 &
sh -c "$1" 3<&-; status=$?; times >"$2"; exit $status"#;

/// The times after which a step counts as hanging, and is stopped.
#[derive(Clone, Copy)]
pub(super) struct TimeLimits {
    pub step: Duration,
    /// The limit for one test, from the moment at which the log names it as running.
    pub test: Duration,
}

impl TimeLimits {
    /// The limits of `make test` and `make ci`: several times what two slow cores need.
    const DEFAULT: TimeLimits = TimeLimits { step: Duration::from_hours(2), test: Duration::from_mins(10) };

    /// Returns limits under which one test may take as long as its step.
    pub fn of_hours(hours: u64) -> TimeLimits {
        TimeLimits { step: Duration::from_hours(hours), test: Duration::from_hours(hours) }
    }
}

/// A named shell command. It passes if it exits with status 0, unless its filter selects no test.
#[derive(Clone, Debug)]
pub struct Step {
    /// The name of this step in the output of `make test` or `make test-full`. Its log file has the same
    /// name.
    pub name: String,
    /// The command, which runs in the root of the tree.
    pub command: String,
}

impl Step {
    /// Creates one step of `make test` or `make test-full`. It runs the shell command `command`, and is
    /// reported as `name`.
    pub fn new(name: impl Into<String>, command: impl Into<String>) -> Step {
        Step { name: name.into(), command: command.into() }
    }
}

/// The result of running one of the shell commands that make up `make test` or `make test-full`.
pub struct Outcome {
    /// The step that was run: one of the named shell commands of `make test` or `make test-full`.
    pub step: Step,
    /// Whether the step passed.
    pub passed: bool,
    /// The runner's own reason to fail the step: a hang, or a filter that selects no test.
    pub problem: Option<String>,
}

/// Runs the steps of one make target.
pub struct Runner {
    root: PathBuf,
    target: &'static str,
    started_at: Instant,
    pub(super) limits: TimeLimits,
}

impl Runner {
    /// Creates a runner for the steps of a make target, such as `test-full`. The steps' logs go to a folder
    /// of that name, such as `target/test-full/`, below `root`.
    pub fn new(root: &Path, target: &'static str) -> Result<Runner> {
        let runner =
            Runner { root: root.into(), target, started_at: Instant::now(), limits: TimeLimits::DEFAULT };
        let logs = root.join("target").join(target);
        fs::create_dir_all(&logs).with_context(|| format!("cannot create {}", logs.display()))?;
        println!("Running `make {target}`. Each test step writes its log to the folder target/{target}/");
        Ok(runner)
    }

    /// Runs a step to its end, or to a time limit. Returns an error only if the step cannot be started.
    pub fn run(&self, step: &Step) -> Result<Outcome> {
        let path = self.root.join(self.log_path(step));
        let log = File::create(&path).with_context(|| format!("cannot write {}", path.display()))?;
        let mut shell = Command::new("sh");
        let times = self.log_path(step).with_extension("times");
        shell.args(["-c", SUPERVISOR_SCRIPT, "sh", &step.command]).arg(&times).current_dir(&self.root);
        shell.process_group(0).stdin(Stdio::piped()).stdout(log.try_clone()?).stderr(log);
        let mut child =
            shell.spawn().with_context(|| format!("cannot start `sh` to run the test step {}", step.name))?;
        println!("  … {}: {}", step.name, step.command);
        let started_at = Instant::now();
        let hang = self.watch(step, &mut child)?;
        // This closes the script's standard input.
        let status = child.wait()?;
        // A step that was stopped has not written its times.
        let times = fs::read_to_string(self.root.join(times)).ok().filter(|_| hang.is_none());
        let empty_selection = || format!("The step {} ran no test: correct its filter.", step.name);
        let problem = hang.or_else(|| self.tally(step).is_empty_selection().then(empty_selection));
        let passed = status.success() && problem.is_none();
        let mark = if passed { '✔' } else { '✘' };
        let cpu =
            times.map(|times| format!(", {:.0} s of CPU time", cpu_seconds(&times))).unwrap_or_default();
        println!("  {mark} {}, {}{cpu}", step.name, format_duration(started_at.elapsed()));
        Ok(Outcome { step: step.clone(), passed, problem })
    }

    /// Shows the progress of `step` until its process `child` exits. Returns earlier, with a description of
    /// the hang, if the step reaches a time limit.
    fn watch(&self, step: &Step, child: &mut Child) -> Result<Option<String>> {
        let progress = Progress::new(&format!("    {}", step.name), 0);
        let (started_at, mut next_report) = (Instant::now(), PROGRESS_INTERVAL);
        let mut running_since = BTreeMap::new();
        while child.try_wait()?.is_none() {
            std::thread::sleep(Duration::from_millis(50));
            if started_at.elapsed() < next_report {
                continue;
            }
            next_report += PROGRESS_INTERVAL;
            let position = Position::of(&self.read_log(step));
            progress.detail(position.to_string());
            let running = position.running_tests();
            running_since.retain(|test, _| running.contains(test));
            for test in &running {
                if running_since.entry(test.clone()).or_insert_with(Instant::now).elapsed()
                    >= self.limits.test
                {
                    let limit = format_duration(self.limits.test);
                    return Ok(Some(format!(
                        "The test {test} hangs: it was stopped after more than {limit}."
                    )));
                }
            }
            if started_at.elapsed() >= self.limits.step {
                let limit = format_duration(self.limits.step);
                return Ok(Some(format!(
                    "The step {} was stopped at its limit of {limit}. {position}",
                    step.name
                )));
            }
        }
        Ok(None)
    }

    /// Prints the overall result and the numbers of tests, followed by the failed steps and each distinct cause of their
    /// failures. Returns the exit status, which is 1 if any step failed and 0 otherwise.
    pub fn summarize(&self, outcomes: &[Outcome]) -> u8 {
        let failed = Vec::from_iter(outcomes.iter().filter(|outcome| !outcome.passed));
        let time = format_duration(self.started_at.elapsed());
        let tally = Tally::of(
            &Vec::from_iter(outcomes.iter().map(|outcome| self.read_log(&outcome.step))).join("\n"),
        );
        if !failed.is_empty() {
            println!("\nmake {}: FAILED after running for {time}", self.target);
        } else if tally.skipped.is_empty() {
            println!("make {}: all steps passed in {time}", self.target);
        } else {
            println!("make {}: no step failed in {time}, but some tests did not run", self.target);
        }
        if tally.has_tests() {
            println!("{tally}");
        }
        let mut causes = Causes::default();
        for Outcome { step, problem, .. } in &failed {
            let log = self.log_path(step);
            println!("\nThe step {} failed, and its log is {}. To repeat it, run:", step.name, log.display());
            println!("{}", step.command);
            causes.add_step(&step.name, &self.read_log(step), problem.as_deref());
        }
        print!("{causes}");
        u8::from(!failed.is_empty())
    }

    /// Counts the tests of a step that has run.
    pub(super) fn tally(&self, step: &Step) -> Tally {
        Tally::of(&self.read_log(step))
    }

    /// Returns the path of a step's log, relative to the root.
    fn log_path(&self, step: &Step) -> PathBuf {
        format!("target/{}/{}.log", self.target, step.name).into()
    }

    fn read_log(&self, step: &Step) -> String {
        String::from_utf8_lossy(&fs::read(self.root.join(self.log_path(step))).unwrap_or_default())
            .into_owned()
    }
}

/// Returns the sum of the times that the shell's `times` has printed, each in the form `1m2.5s`.
pub(super) fn cpu_seconds(times: &str) -> f64 {
    let seconds = |time: &str| {
        let (minutes, seconds) = time.strip_suffix('s')?.split_once('m')?;
        Some(60.0 * minutes.parse::<f64>().ok()? + seconds.replace(',', ".").parse::<f64>().ok()?)
    };
    times.split_whitespace().filter_map(seconds).sum()
}

fn format_duration(time: Duration) -> String {
    format!("{} min {:02} s", time.as_secs() / 60, time.as_secs() % 60)
}
