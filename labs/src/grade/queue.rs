//! Runs the tests of one or more course parts from a single queue.
//!
//! The unit tests of all parts come first, because they take milliseconds and their failures are the easiest
//! to understand. A single queue also keeps all CPUs busy: the next part's tests can start while the last
//! test of a part is still running.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, channel};

use anyhow::{Context, Result, ensure};
use verdict::{TestInfo, TestKind};

use super::options::is_named;
use super::run::Runner;
use super::worker::Program;
use super::{Options, Status, TestResult, Watch, confirm};
use crate::manifest::{Course, Part};

/// The test results of one course part.
pub struct PartResults {
    /// The total number of tests in the course part, including those that this grading run did not select.
    pub available: usize,
    /// The results of the selected tests, in the part's test order.
    pub results: Vec<TestResult>,
}

/// A test in the queue of tests to run, with its course part and the runner that executes it.
struct Queued<'a> {
    part: &'a Part,
    runner: &'a Runner<'a>,
    /// The test's position among the selected tests of its part.
    position: usize,
    info: TestInfo,
}

/// Runs the tests that `options` select. `parts` lists the course parts to test, each with the executable
/// that contains its tests. Returns the results of each part, in the order of `parts`.
pub fn run_parts(
    parts: &[(&Part, Program)],
    course: &Course,
    options: &Options,
    watch: &dyn Watch,
) -> Result<Vec<PartResults>> {
    let progress = |test: &str, done, of| watch.progress(test, done, of);
    let mut runners: Vec<Runner<'_>> = Vec::new();
    for (_, program) in parts {
        runners.push(match runners.first() {
            Some(first) => first.with_program(program.clone()),
            None => Runner::new(program.clone(), course, options, &progress),
        });
    }
    let (mut queue, mut available) = (Vec::new(), Vec::new());
    for ((part, _), runner) in parts.iter().zip(&runners) {
        let (count, selected) = select(part, runner)?;
        available.push(count);
        queue.extend(selected.into_iter().zip(0..).map(|(info, position)| Queued {
            part,
            runner,
            position,
            info,
        }));
    }
    queue.sort_by_key(|test| test.info.kind != TestKind::Unit);
    let mut finished: Vec<_> = queue.iter().zip(run_queue(&queue, options, watch)?).collect();
    finished.sort_by_key(|(test, _)| test.position);
    let mut all = Vec::new();
    for (((part, _), runner), available) in parts.iter().zip(&runners).zip(available) {
        let of_part = finished.extract_if(.., |(test, _)| test.part.id == part.id);
        let mut results: Vec<_> = of_part.map(|(_, result)| result).collect();
        confirm::distrust(&mut results);
        runner.show(&mut results, watch)?;
        all.push(PartResults { available, results });
    }
    Ok(all)
}

/// Returns the total number of tests in `part`, and the tests that the options select.
fn select(part: &Part, runner: &Runner<'_>) -> Result<(usize, Vec<TestInfo>)> {
    let options = runner.options;
    let all = runner.list(&part.id)?;
    ensure!(!all.is_empty(), "the suite has no tests for part {}", part.id);
    let all = options.config.select_tests(part, all)?;
    let exact = options.test.as_ref().is_some_and(|name| all.iter().any(|info| is_named(info, name)));
    let mut wanted: Vec<TestInfo> = all.iter().filter(|info| options.wants(info, exact)).cloned().collect();
    wanted.sort_by_key(|info| info.kind != TestKind::Unit || !options.topics.contains(&info.handout));
    Ok((all.len(), wanted))
}

/// Runs the tests of `queue` concurrently, and returns their results in the same order. If the run is stopped
/// early, the results of the last tests are missing.
fn run_queue(queue: &[Queued<'_>], options: &Options, watch: &dyn Watch) -> Result<Vec<TestResult>> {
    let next = AtomicUsize::new(0);
    let stop = AtomicBool::new(false);
    let stopped = || stop.load(Ordering::Relaxed) || options.cancelled.load(Ordering::Relaxed);
    let (sender, arrivals) = channel();
    begin_section(queue, 0, watch);
    std::thread::scope(|scope| {
        // Use one more thread than there are processes, so that a test's last shards overlap with the next
        // test.
        for _ in 0..=options.jobs {
            let (sender, next, stop, stopped) = (sender.clone(), &next, &stop, &stopped);
            scope.spawn(move || {
                while !stopped() {
                    let n = next.fetch_add(1, Ordering::Relaxed);
                    let Some(Queued { runner, info, .. }) = queue.get(n) else { return };
                    watch.progress(&info.name, 0, info.seeds);
                    let result = runner.test(info).with_context(|| info.name.clone());
                    let bad = result.as_ref().map_or(true, |r| r.status != Status::Passed);
                    if result.is_err() || (bad && options.stop_early) {
                        stop.store(true, Ordering::Relaxed);
                    }
                    let _ = sender.send((n, result));
                }
            });
        }
        drop(sender);
        report(queue, arrivals, options, watch)
    })
}

/// Receives test results from `arrivals` as the tests finish, and reports them to the observer `watch`. Each
/// result comes with its test's position in `queue`. Returns the results in the order of the queue.
fn report(
    queue: &[Queued<'_>],
    arrivals: Receiver<(usize, Result<TestResult>)>,
    options: &Options,
    watch: &dyn Watch,
) -> Result<Vec<TestResult>> {
    let unit_tests = queue.partition_point(|test| test.info.kind == TestKind::Unit);
    let mut waiting = BTreeMap::new();
    let mut done = Vec::new();
    for (n, result) in arrivals {
        let result = result?;
        // Discard the result of a test that was cancelled while it ran.
        if options.cancelled.load(Ordering::Relaxed) {
            break;
        }
        watch.arrived(&result);
        waiting.insert(n, result);
        while let Some(result) = waiting.remove(&done.len()) {
            watch.done(&result);
            done.push(result);
            if done.len() == unit_tests && unit_tests < queue.len() {
                watch.unit_tests_done(&done, options);
            }
            begin_section(queue, done.len(), watch);
        }
    }
    Ok(done)
}

/// Tells the observer `watch` that the tests of another course part begin at position `start` of `queue`
/// ([`Watch::begin`]). Does nothing if the previous test belongs to the same part, or if the queue has ended.
fn begin_section(queue: &[Queued<'_>], start: usize, watch: &dyn Watch) {
    let Some(Queued { part, .. }) = queue.get(start) else { return };
    let is_of_part = |test: &&Queued<'_>| test.part.id == part.id;
    if queue[..start].last().filter(is_of_part).is_none() {
        let tests = queue[start..].iter().take_while(is_of_part).map(|test| test.info.clone());
        watch.begin(part, &tests.collect::<Vec<_>>());
    }
}
