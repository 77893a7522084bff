//! Supervises one worker process: sends it a job, monitors it, and kills it if it exceeds a limit.
//!
//! Results come only from the records that the worker sends over its socket. The output of student code is
//! kept only for display, and the exit status matters only if the process ends without [`Record::End`].
//!
//! A process that dies is repeated, unless the tested code has certainly caused that.

mod death;
mod limits;
mod output;
mod program;
mod usage;

use std::io::Read;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, kill_process_group};
use verdict::channel::{Channel, Error, Key};
use verdict::{Job, Record};

pub use self::death::machine_error;
use self::death::{Cause, Death};
pub use self::limits::Limits;
use self::limits::{LimitMethod, MemoryWatch};
use self::output::CapturedOutput;
pub use self::program::Program;
use self::usage::Usage;

/// The outcome of one test process (worker).
#[derive(Debug)]
pub struct Outcome {
    /// The way in which the process ended.
    pub ending: Ending,
    /// The seed that was running when the process ended.
    pub in_flight: Option<u64>,
    /// The last lines of the process's output.
    pub printed: String,
    /// The CPU time of the process, and the time for which it was blocked.
    pub used_time: Duration,
    cause: Option<Cause>,
}

impl Outcome {
    /// Returns whether the process has died, and the machine may be the cause.
    pub fn is_unexplained(&self) -> bool {
        self.cause == Some(Cause::Unknown)
    }
}

/// The way in which a test process (worker) ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The test process finished normally, by sending [`Record::End`].
    Done,
    /// The process died before it had finished the job. The text gives the reason.
    Died(String),
    /// The test process was stopped because its result is no longer needed.
    Cancelled,
}

/// The time that a test process gets to exit after it has sent its final message, [`Record::End`].
const EXIT_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// The number of processes after which an unexplained death is final.
const ATTEMPTS: usize = 3;

enum WorkerEvent {
    Record(Box<Record>),
    Closed(Error),
}

/// Starts a test process (worker) for one job, and supervises it until it ends or `cancelled` returns true.
/// `on_record` receives each message from the worker except the final one, also those of a process that is then
/// repeated. An `Err` means that supervising failed, not that the worker did.
pub fn run(
    program: &Program,
    job: &Job,
    limits: Limits,
    cancelled: &dyn Fn() -> bool,
    mut on_record: impl FnMut(Record),
) -> Result<Outcome> {
    let mut causes = Vec::new();
    loop {
        let outcome = run_with(LimitMethod::NATIVE, program, job, limits, None, cancelled, &mut on_record)?;
        match outcome.cause {
            Some(Cause::Crash) if !causes.contains(&Cause::Crash) => causes.push(Cause::Crash),
            Some(Cause::Unknown) if causes.len() + 1 < ATTEMPTS => causes.push(Cause::Unknown),
            _ => return Ok(outcome),
        }
    }
}

/// Does what [`run`] does, with one process and at most `share` bytes of resident memory. Returns `None` if the process
/// needs more, or must be repeated for another reason.
pub(super) fn run_within_share(
    program: &Program,
    job: &Job,
    limits: Limits,
    share: u64,
    cancelled: &dyn Fn() -> bool,
    on_record: impl FnMut(Record),
) -> Result<Option<Outcome>> {
    let outcome = run_with(LimitMethod::NATIVE, program, job, limits, Some(share), cancelled, on_record)?;
    let needs_more = outcome.ending == Ending::Died(out_of_memory_message(limits));
    Ok((outcome.cause.is_none_or(|cause| cause == Cause::Code) && !needs_more).then_some(outcome))
}

fn run_with(
    method: LimitMethod,
    program: &Program,
    job: &Job,
    limits: Limits,
    share: Option<u64>,
    cancelled: &dyn Fn() -> bool,
    mut on_record: impl FnMut(Record),
) -> Result<Outcome> {
    let (supervisor_socket, worker_socket) =
        UnixStream::pair().context("cannot create a socket pair for the test process")?;
    let printed =
        CapturedOutput::new().context("cannot create a temporary file for the test process's output")?;
    let mut child = method
        .command(program, limits)
        .args(&program.args)
        .env_clear()
        .envs(program.env.iter().cloned())
        .stdin(Stdio::from(OwnedFd::from(worker_socket)))
        .stdout(printed.stdio()?)
        .stderr(printed.stdio()?)
        .process_group(0)
        .spawn()
        .with_context(|| format!("cannot start {}", program.path.display()))?;
    let guard = KillOnDrop(Pid::from_child(&child));
    let memory = method.apply(guard.0, limits, share);
    let (sender, events) = channel();
    let reader = std::thread::spawn({
        let (job, key) = (job.clone(), random_key()?);
        move || exchange_with_worker(supervisor_socket, key, &job, &sender)
    });
    let (mut in_flight, mut usage) = (None, Usage::of(guard.0));
    let ended = wait_for_worker(&events, limits, (memory, &mut usage), cancelled, &printed, |record| {
        if let Record::Seed(seed) = record {
            in_flight = Some(seed);
        }
        on_record(record);
    });
    let ended = ended.map_err(|death| death.unwrap_or_else(|| wait_for_exit(&mut child, &printed, limits)));
    drop(guard);
    let _ = child.wait();
    let _ = reader.join();
    let cause = ended.as_ref().err().map(|death| death.cause);
    let ending = ended.unwrap_or_else(|death| Ending::Died(death.reason));
    Ok(Outcome { ending, in_flight, printed: printed.sanitized_tail(), used_time: usage.total(), cause })
}

/// A guard that kills the whole process group of a test process when it is dropped, including on an error or
/// a panic.
struct KillOnDrop(Pid);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = kill_process_group(self.0, Signal::KILL);
    }
}

fn random_key() -> Result<Key> {
    let mut bytes = [0; 32];
    std::fs::File::open("/dev/urandom")
        .and_then(|mut f| f.read_exact(&mut bytes))
        .context("cannot get random bytes from the operating system")?;
    Ok(Key::new(bytes))
}

/// Talks to a test process over the socket `stream`. First sends `job`, which tells the process what to run.
/// Then forwards each message from the process to the channel `events`. The secret `key` authenticates the
/// messages on the socket.
fn exchange_with_worker(stream: UnixStream, key: Key, job: &Job, events: &Sender<WorkerEvent>) {
    let exchange = || -> Result<(), Error> {
        let mut channel = Channel::open(stream, key)?;
        channel.send(job)?;
        loop {
            let record = channel.receive()?;
            if events.send(WorkerEvent::Record(Box::new(record))).is_err() {
                return Ok(());
            }
        }
    };
    if let Err(error) = exchange() {
        let _ = events.send(WorkerEvent::Closed(error));
    }
}

/// Waits until the test process finishes, is cancelled or dies. The error is `None` if it has closed its channel, so
/// that only its exit status explains the death.
fn wait_for_worker(
    events: &Receiver<WorkerEvent>,
    limits: Limits,
    (mut memory, usage): (MemoryWatch, &mut Usage),
    cancelled: &dyn Fn() -> bool,
    printed: &CapturedOutput,
    mut on_record: impl FnMut(Record),
) -> Result<Ending, Option<Death>> {
    let (started, by_code) = (Instant::now(), |reason: String| Err(Some(Death::new(Cause::Code, reason))));
    loop {
        match events.recv_timeout(Duration::from_millis(50)) {
            Ok(WorkerEvent::Record(record)) => match *record {
                Record::End => return Ok(Ending::Done),
                Record::Advice(advice) => on_record(Record::Advice(verdict::sanitize_findings(advice))),
                Record::Failed(failure) => {
                    let mut findings = failure.findings.iter();
                    if let Some(death) = findings.find_map(|finding| Death::of_machine_error(&finding.seen)) {
                        return Err(Some(death));
                    }
                    on_record(Record::Failed(Box::new(failure.sanitized())));
                }
                Record::NotImplemented(mut label) => {
                    verdict::sanitize(&mut label);
                    on_record(Record::NotImplemented(label));
                }
                record => on_record(record),
            },
            Ok(WorkerEvent::Closed(Error::Forged | Error::Body(_))) => {
                return by_code(
                    "code other than the test harness wrote to the result channel, the socket on which the \
                     test process reports to the grader"
                        .into(),
                );
            }
            Ok(WorkerEvent::Closed(Error::Closed | Error::Io(_))) | Err(RecvTimeoutError::Disconnected) => {
                return Err(None);
            }
            Err(RecvTimeoutError::Timeout) => {}
        }
        usage.update();
        if cancelled() {
            return Ok(Ending::Cancelled);
        }
        if printed.length() > limits.output {
            return by_code(output_limit_message(limits));
        }
        if memory.is_exceeded() {
            return by_code(out_of_memory_message(limits));
        }
        if started.elapsed() > limits.wall {
            let start = format!("did not finish within {} s", limits.wall.as_secs());
            // A process that sleeps for so long would exceed its time on an idle machine too.
            return match usage.asleep > limits.wall / 2 {
                true => by_code(format!("{start}: it is blocked, perhaps in a deadlock or a sleep")),
                false => {
                    Err(Some(Death::new(Cause::Unknown, format!("{start}: the machine may be overloaded"))))
                }
            };
        }
    }
}

/// Returns whether `reason`, the way in which a process died, is one of those that a hang causes.
pub(super) fn is_over_limit(reason: &str) -> bool {
    ["did not finish", "ran out of memory", "printed more than"].iter().any(|start| reason.starts_with(start))
}

fn out_of_memory_message(limits: Limits) -> String {
    format!("ran out of memory: it used more than {} MiB", limits.memory >> 20)
}

fn output_limit_message(limits: Limits) -> String {
    format!("printed more than {} MiB", limits.output >> 20)
}

/// Waits briefly for `child` to exit after it has closed its channel, and returns its death.
fn wait_for_exit(child: &mut Child, printed: &CapturedOutput, limits: Limits) -> Death {
    let started = Instant::now();
    loop {
        match child.try_wait() {
            Ok(Some(_)) if printed.length() > limits.output => {
                return Death::new(Cause::Code, output_limit_message(limits));
            }
            Ok(Some(status)) => return Death::of_exit(status, &printed.sanitized_tail(), limits),
            Ok(None) if started.elapsed() < EXIT_GRACE_PERIOD => std::thread::sleep(Duration::from_millis(5)),
            _ => {
                let reason = "closed the result channel, the socket on which it reports to the grader";
                return Death::new(Cause::Unknown, reason);
            }
        }
    }
}
