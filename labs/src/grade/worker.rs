//! Supervises one worker process: sends it a job, monitors it, and kills it if it exceeds a limit.
//!
//! Results come only from the records that the worker sends over its socket. The output of student code is
//! kept only for display, and the exit status matters only if the process ends without [`Record::End`].

mod limits;
mod output;
mod program;

use std::io::Read;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, kill_process_group};
use verdict::channel::{Channel, Error, Key};
use verdict::{Job, Record};

pub use self::limits::Limits;
use self::limits::{LimitMethod, MemoryWatch};
use self::output::CapturedOutput;
pub use self::program::Program;

/// The outcome of one test process (worker).
#[derive(Debug)]
pub struct Outcome {
    /// The way in which the process ended.
    pub ending: Ending,
    /// The seed that was running when the process ended.
    pub in_flight: Option<u64>,
    /// The last lines of the process's output.
    pub printed: String,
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

enum WorkerEvent {
    Record(Box<Record>),
    Closed(Error),
}

/// Starts a test process (worker) for one job, and supervises it until it ends or `cancelled` returns true.
/// `on_record` receives each message from the worker except the final one. An `Err` means that supervising
/// failed, not that the worker did.
pub fn run(
    program: &Program,
    job: &Job,
    limits: Limits,
    cancelled: &dyn Fn() -> bool,
    on_record: impl FnMut(Record),
) -> Result<Outcome> {
    run_with(LimitMethod::NATIVE, program, job, limits, None, cancelled, on_record)
}

/// Does what [`run`] does, but stops the process and returns `None` if it needs more than `share` bytes of
/// resident memory.
pub(super) fn run_within_share(
    program: &Program,
    job: &Job,
    limits: Limits,
    share: u64,
    cancelled: &dyn Fn() -> bool,
    on_record: impl FnMut(Record),
) -> Result<Option<Outcome>> {
    let outcome = run_with(LimitMethod::NATIVE, program, job, limits, Some(share), cancelled, on_record)?;
    Ok(Some(outcome).filter(|outcome| {
        !matches!(&outcome.ending, Ending::Died(reason) if reason.ends_with(&out_of_memory_message(limits)))
    }))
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
    let mut in_flight = None;
    let ending = wait_for_worker(&events, limits, memory, cancelled, &printed, |record| {
        if let Record::Seed(seed) = record {
            in_flight = Some(seed);
        }
        on_record(record);
    });
    let ending = fill_in_exit_reason(&mut child, ending, &printed, limits);
    drop(guard);
    let _ = child.wait();
    let _ = reader.join();
    let ending = match ending {
        Ending::Died(reason) => Ending::Died(add_likely_cause(&reason, &printed.sanitized_tail())),
        other => other,
    };
    Ok(Outcome { ending, in_flight, printed: printed.sanitized_tail() })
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

/// Waits until the test process finishes or exceeds a limit. If the process exits without finishing its job,
/// returns `Ending::Died` with an empty reason. The caller must then derive the reason from the exit status.
fn wait_for_worker(
    events: &Receiver<WorkerEvent>,
    limits: Limits,
    mut memory: MemoryWatch,
    cancelled: &dyn Fn() -> bool,
    printed: &CapturedOutput,
    mut on_record: impl FnMut(Record),
) -> Ending {
    let started = Instant::now();
    loop {
        match events.recv_timeout(Duration::from_millis(50)) {
            Ok(WorkerEvent::Record(record)) => match *record {
                Record::End => return Ending::Done,
                Record::Advice(advice) => on_record(Record::Advice(verdict::sanitize_findings(advice))),
                Record::Failed(failure) => on_record(Record::Failed(Box::new(failure.sanitized()))),
                Record::NotImplemented(mut label) => {
                    verdict::sanitize(&mut label);
                    on_record(Record::NotImplemented(label));
                }
                record => on_record(record),
            },
            Ok(WorkerEvent::Closed(Error::Forged | Error::Body(_))) => {
                return Ending::Died(
                    "code other than the test harness wrote to the result channel, the socket on which the \
                     test process reports to the grader"
                        .into(),
                );
            }
            Ok(WorkerEvent::Closed(Error::Closed | Error::Io(_))) | Err(RecvTimeoutError::Disconnected) => {
                return Ending::Died(String::new());
            }
            Err(RecvTimeoutError::Timeout) => {}
        }
        if cancelled() {
            return Ending::Cancelled;
        }
        if printed.length() > limits.output {
            return Ending::Died(output_limit_message(limits));
        }
        if memory.is_exceeded() {
            return Ending::Died(out_of_memory_message(limits));
        }
        if started.elapsed() > limits.wall {
            return Ending::Died(format!(
                "did not finish within {} s: it is blocked, perhaps in a deadlock or a sleep",
                limits.wall.as_secs()
            ));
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

/// Fills in why a test process died, if `ending` says that it died but gives no reason. Any other `ending` is
/// returned unchanged.
///
/// Waits briefly for the process `child` to exit. If it keeps running, the reason is that it closed its
/// socket. If it printed more than `limits` allows, that is the reason. Otherwise the reason comes from its
/// exit status.
fn fill_in_exit_reason(
    child: &mut Child,
    ending: Ending,
    printed: &CapturedOutput,
    limits: Limits,
) -> Ending {
    let lacks_reason = match &ending {
        Ending::Done => return ending,
        Ending::Died(reason) => reason.is_empty(),
        Ending::Cancelled => false,
    };
    if !lacks_reason {
        return ending;
    }
    let started = Instant::now();
    let status = loop {
        match child.try_wait() {
            Ok(Some(status)) => break status,
            Ok(None) if started.elapsed() < EXIT_GRACE_PERIOD => std::thread::sleep(Duration::from_millis(5)),
            _ => {
                return Ending::Died(
                    "closed the result channel, the socket on which it reports to the grader".into(),
                );
            }
        }
    };
    if printed.length() > limits.output {
        return Ending::Died(output_limit_message(limits));
    }
    Ending::Died(describe_exit_status(status, limits))
}

fn describe_exit_status(status: ExitStatus, limits: Limits) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exited early with status {code}"),
        (_, Some(signal)) if signal == Signal::XCPU.as_raw() => {
            format!(
                "did not finish within {} s of CPU time: look for an infinite loop or heavy printing",
                limits.cpu.as_secs().max(1)
            )
        }
        (_, Some(6)) => "aborted (signal 6)".into(),
        (_, Some(11)) => "crashed (signal 11, SIGSEGV)".into(),
        (_, Some(signal)) => format!("was killed by signal {signal}"),
        _ => "ended".into(),
    }
}

/// Returns `reason`, a description of how a test process died, with the likely cause added, such as a stack
/// overflow. The cause is found by searching `printed`, the output of that process, for error messages of the
/// Rust runtime. This affects only the report; the test has already failed.
fn add_likely_cause(reason: &str, printed: &str) -> String {
    let output_contains = |words: &[&str]| words.iter().any(|word| printed.contains(word));
    if output_contains(&["has overflowed its stack"]) {
        format!("died of a stack overflow (look for infinite recursion): {reason}")
    } else if output_contains(&["memory allocation of"]) {
        format!("ran out of memory: {reason}")
    } else if reason.starts_with("aborted")
        && output_contains(&["panicked at", "non-unwinding panic", "panic in a destructor"])
    {
        format!("panicked while it was already panicking (a panic in `Drop`?): {reason}")
    } else {
        reason.into()
    }
}
