//! Explains the death of a test process, and decides whether the tested code has caused it.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use rustix::process::Signal;

use super::Limits;

/// The signals that a process gets for its own faults.
const CRASH_SIGNALS: [Signal; 6] =
    [Signal::ABORT, Signal::SEGV, Signal::ILL, Signal::TRAP, Signal::FPE, Signal::XFSZ];
/// The exit statuses with which the sandbox, a shell or the loader say that they could not start the program.
const NOT_STARTED: [i32; 3] = [3, 126, 127];
/// The operating system's errors that depend on the state of the machine.
const MACHINE_ERRORS: [&str; 6] = [
    "No space left on device",
    "Disk quota exceeded",
    "Input/output error",
    "Cannot allocate memory",
    "Resource temporarily unavailable",
    "Too many open files in system",
];

/// What a death says about the tested code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The code has exceeded one of its limits, or written to the result channel.
    Code,
    /// The process has crashed. The code has caused that if it recurs.
    Crash,
    /// The machine may have caused it, however often it recurs.
    Unknown,
}

/// The death of a test process.
pub struct Death {
    /// The words that follow "the test process" in a report.
    pub reason: String,
    pub cause: Cause,
}

impl Death {
    pub fn new(cause: Cause, reason: impl Into<String>) -> Death {
        Death { reason: reason.into(), cause }
    }

    /// Returns the death of a process that has ended with `status`, after it has `printed` these last lines.
    pub fn of_exit(status: ExitStatus, printed: &str, limits: Limits) -> Death {
        if status.signal() == Some(Signal::XCPU.as_raw()) {
            let seconds = limits.cpu.as_secs().max(1);
            let advice = "look for an infinite loop or heavy printing";
            return Death::new(
                Cause::Code,
                format!("did not finish within {seconds} s of CPU time: {advice}"),
            );
        }
        let reason = match (status.code(), status.signal()) {
            (Some(code), _) => format!("exited early with status {code}"),
            (_, Some(6)) => "aborted (signal 6)".into(),
            (_, Some(11)) => "crashed (signal 11, SIGSEGV)".into(),
            (_, signal) => format!("was killed by signal {}", signal.unwrap_or_default()),
        };
        let is_crash = status.code().is_some_and(|code| !NOT_STARTED.contains(&code))
            || CRASH_SIGNALS.iter().any(|signal| status.signal() == Some(signal.as_raw()));
        let cause = if is_crash { Cause::Crash } else { Cause::Unknown };
        Death::of_machine_error(printed)
            .unwrap_or_else(|| Death::new(cause, add_likely_cause(&reason, printed)))
    }

    /// Returns the death of a process that has reported an error of the machine in `text`, if it has.
    pub fn of_machine_error(text: &str) -> Option<Death> {
        machine_error(text).map(|error| Death::new(Cause::Unknown, format!("got the error \"{error}\"")))
    }
}

/// Returns the error in `text` that depends on the state of the machine, such as a full disk.
pub fn machine_error(text: &str) -> Option<&'static str> {
    MACHINE_ERRORS.into_iter().find(|error| text.contains(error))
}

/// Returns `reason` with the cause that the Rust runtime has `printed`, such as a stack overflow.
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
