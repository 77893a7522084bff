//! Explains a run that did not finish, in a student's own grading: finds the call into the student's code
//! that hangs, its backtrace, and the events before it.
//!
//! Runs are deterministic, so the run is repeated twice in the unoptimised worker, whose functions are not
//! inlined. The first repetition locates the call, and the second is interrupted just before it.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::Result;
use verdict::{Failure, FailureKind, Hang, Job, Record, Run, TestInfo, TestKind, Watchdog, backtrace};

use super::{Runner, Verdict, WorkerReport};
use crate::grade::worker::{self, Limits, Program};

/// The factor by which the limit on wall-clock time grows. The watchdog finds blocked workers, so that limit
/// would only stop correct ones on a loaded machine.
const WALL_FACTOR: u32 = 20;
/// The number of attempts to get a backtrace. An attempt fails if it interrupts the memory allocator.
const ATTEMPTS: usize = 3;
/// Maximum number of lines in the event log that the hanging call has printed.
const PRINTED_LINES: usize = 5;
/// The explanation of a hang whose call was found printing.
const PRINTING_EXPLANATION: &str = "Your code was printing. \
    Some tests use values of megabytes, which take seconds to print: \
    remove the `dbg!` or `println!`, or print `proto::Shortened(&value)`. If it prints little, it is in an \
    endless loop.";

impl Runner<'_> {
    /// Runs `job` by calling `start` with a worker that has a watchdog. The first hang that is found is
    /// explained in the report, and cancels all other tests, because most of them would hang too.
    pub(super) fn run_watched(
        &self,
        (program, unoptimised): (&Program, &Program),
        info: &TestInfo,
        job: &Job,
        limits: Limits,
        mut start: impl FnMut(&Program, Limits) -> Result<WorkerReport>,
    ) -> Result<WorkerReport> {
        let extended_limits = Limits { wall: limits.wall * WALL_FACTOR, ..limits };
        let mut report = start(&program.with_watchdog(Watchdog::Limit), extended_limits)?;
        let hang = match &report.verdict {
            Some(Verdict::Failed(failure)) => Hang::from_failure(failure),
            _ => None,
        };
        if let Some(Verdict::Failed(failure)) = &mut report.verdict
            && let Some(busy_loop) =
                failure.findings.first_mut().filter(|first| first.promised == Hang::BECOMES_IDLE)
            && !self.has_hung.swap(true, Ordering::Relaxed)
        {
            busy_loop.rule = Hang::RULE.to_owned();
        }
        if let Some(hang) = &hang {
            let symptom = if hang.is_blocked { "is blocked" } else { "kept running for seconds" };
            report.verdict = Some(Verdict::Died(format!("did not finish: a call into your code {symptom}")));
        }
        let (Job::Run(run), Some(Verdict::Died(reason))) = (job, &report.verdict) else { return Ok(report) };
        if !worker::is_over_limit(reason) {
            return Ok(report);
        }
        let first = report.in_flight.filter(|_| info.kind == TestKind::Simulation).unwrap_or(run.first);
        match self.explain_hang(unoptimised, info, Run { first, count: 1, ..run.clone() }, reason)? {
            Some(failure) => report.hang = Some(Failure { passed_before: first - run.first, ..failure }),
            None if self.is_cancelled() => report.verdict = Some(Verdict::Cancelled),
            // The watchdog alone fails no test: the hang must recur in the student's code.
            None if hang.is_some() => return start(program, limits),
            None => {}
        }
        Ok(report)
    }

    /// Returns the report of the hang in `run`, whose process has died as `reason` says. Returns `None` if
    /// the student's code does not hang in it, or if another test has reported a hang first.
    fn explain_hang(
        &self,
        program: &Program,
        info: &TestInfo,
        run: Run,
        reason: &str,
    ) -> Result<Option<Failure>> {
        let job = Job::Run(run);
        let Some((hang, printed)) = self.locate_slow_call(program, info, &job)? else { return Ok(None) };
        let frames = student_frames(&hang, &self.course.student_crates());
        let is_outside_student_code = frames.is_empty() && !hang.frames.is_empty();
        if is_outside_student_code || self.has_hung.swap(true, Ordering::Relaxed) {
            return Ok(None);
        }
        let (interrupted_run, _) =
            rerun_with_watchdog(program, info, &job, Watchdog::InterruptAt(hang.call), &|| false)?;
        let interrupted_run =
            interrupted_run.filter(|interrupted_run| Hang::from_failure(interrupted_run).is_none());
        let mut observed = format!("The test's process {reason}.");
        if let Some(interrupted_run) =
            interrupted_run.as_ref().filter(|interrupted_run| interrupted_run.plan.is_some())
        {
            observed.extend(
                interrupted_run.findings.first().map(|call| format!("\nThe last call, at {}", call.seen)),
            );
        }
        match frames.is_empty() {
            true => observed += "\nNo backtrace could be taken. Use `make debug`, and press Ctrl-C.",
            false => observed += &backtrace::describe(&frames),
        }
        let mut event_log = interrupted_run.map(|interrupted_run| interrupted_run.story).unwrap_or_default();
        let printed: Vec<&str> = printed.lines().collect();
        let printed = &printed[printed.len().saturating_sub(PRINTED_LINES)..];
        event_log.extend(printed.iter().map(|line| format!("│ {line:.160}")));
        let mut finding = hang.finding(observed);
        if !hang.is_blocked && hang.frames.iter().any(|frame| frame.contains("std::io::stdio::")) {
            finding.why = PRINTING_EXPLANATION.to_owned();
        }
        Ok(Some(Failure { story: event_log, ..Failure::new(FailureKind::Broken, finding) }))
    }

    /// Repeats `job`, and returns its first slow call with the last lines that were printed.
    fn locate_slow_call(
        &self,
        program: &Program,
        info: &TestInfo,
        job: &Job,
    ) -> Result<Option<(Hang, String)>> {
        let mut located = None;
        for _ in 0..ATTEMPTS {
            let (failure, printed) =
                rerun_with_watchdog(program, info, job, Watchdog::Locate, &|| self.is_cancelled())?;
            located = failure.as_ref().and_then(Hang::from_failure).map(|hang| (hang, printed));
            if located.as_ref().is_none_or(|(hang, _)| !hang.frames.is_empty()) {
                break;
            }
        }
        Ok(located)
    }
}

/// Runs `job` with the watchdog's `task`. Returns the failure that the worker reports, and its last output.
fn rerun_with_watchdog(
    program: &Program,
    info: &TestInfo,
    job: &Job,
    task: Watchdog,
    cancelled: &dyn Fn() -> bool,
) -> Result<(Option<Failure>, String)> {
    let limits = Limits::lasting(Duration::from_millis(info.limit_ms));
    let (mut failure, limits) = (None, Limits { wall: limits.wall * WALL_FACTOR, ..limits });
    let outcome = worker::run(&program.with_watchdog(task), job, limits, cancelled, |record| {
        if let Record::Failed(reported) = record {
            failure = Some(*reported);
        }
    })?;
    Ok((failure, outcome.printed))
}

/// Returns the frames of `hang` that are in the students' `crates`. For a blocked call, the function that
/// they wait in comes first.
fn student_frames(hang: &Hang, crates: &BTreeSet<&str>) -> Vec<String> {
    let is_students = |frame: &String| backtrace::is_in(frame, |name| crates.contains(name));
    let Some(innermost) = hang.frames.iter().position(is_students) else { return Vec::new() };
    let blocking_frame = hang.frames[..innermost].last().filter(|_| hang.is_blocked);
    let frames = blocking_frame.into_iter().chain(hang.frames.iter().filter(|frame| is_students(frame)));
    backtrace::item_paths(frames)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hang_backtrace_shows_student_frames_and_the_blocking_call() {
        let mut hang = Hang::default();
        hang.frames = [
            "<std::sys::sync::mutex::futex::Mutex>::lock_contended",
            "<std::sync::poison::mutex::Mutex<u64>>::lock",
            "<raft::raft::Raft<raft_tests::disk::Disk>>::handle_append::{closure#0}",
            "<core::option::Option<u64>>::map::<u64, fn(u64) -> u64>",
            "<raft::raft::Raft<raft_tests::disk::Disk>>::handle_append::<fn(u64) -> u64>",
            "<raft::raft::Raft<raft_tests::disk::Disk> as core::clone::Clone>::clone",
            "<raft_tests::core::Core>::step",
        ]
        .map(String::from)
        .into();
        let expected = ["raft::raft::Raft::handle_append", "raft::raft::Raft::clone"];
        assert_eq!(student_frames(&hang, &["raft"].into()), expected);
        hang.is_blocked = true;
        assert_eq!(
            student_frames(&hang, &["raft"].into()),
            ["std::sync::poison::mutex::Mutex::lock", expected[0], expected[1]]
        );
        assert_eq!(student_frames(&hang, &["kv"].into()), Vec::<String>::new());
    }
}
