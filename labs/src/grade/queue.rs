//! Runs the tests of one or more course parts from a single queue.
//!
//! The unit tests of all parts come first, because they take milliseconds and their failures are the easiest
//! to understand. A single queue also keeps all CPUs busy: the next part's tests can start while the last
//! test of a part is still running.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, channel};

use anyhow::{Context, Result, ensure};
use course::manifest::{Course, Part};
use course::tasks::Tasks;
use verdict::{TestInfo, TestKind};

use super::options::is_named;
use super::run::{Runner, STOPPED};
use super::worker::Program;
use super::{Options, Status, TestResult, Watch, confirm};

/// The test results of one course part.
pub struct PartResults {
    /// The total number of tests in the course part, including those that this grading run did not select.
    pub available: usize,
    /// The results of the selected tests, in the part's test order.
    pub results: Vec<TestResult>,
    /// The selected tests that have not run, because the run has stopped before them.
    pub not_run: Vec<TestInfo>,
}

/// A test in the queue.
struct Queued<'a> {
    part: &'a Part,
    /// The position of the part in [`Queue::parts`].
    part_index: usize,
    /// The test's position among the selected tests of its part.
    position: usize,
    info: TestInfo,
}

/// A part whose tests are in the queue.
struct QueuedPart<'a> {
    runner: Runner<'a>,
    /// The total number of tests in the part.
    total_tests: usize,
}

/// The selected tests of several parts, with the unit tests first, and the results so far.
pub(super) struct Queue<'a> {
    parts: Vec<QueuedPart<'a>>,
    tests: Vec<Queued<'a>>,
    options: &'a Options,
    observer: &'a dyn Watch,
    /// The results of the first tests, in the order of `tests`.
    pub results: Vec<TestResult>,
}

/// Runs the tests that `options` select. `parts` lists the course parts to test, each with the executable
/// that contains its tests. Returns the results of each part, in the order of `parts`.
pub fn run_parts(
    parts: &[(&Part, Program)],
    course: &Course,
    options: &Options,
    watch: &dyn Watch,
) -> Result<Vec<PartResults>> {
    let progress = |test: &str, done, total| watch.progress(test, done, total);
    let mut queue = Queue::new(parts, course, options, watch, &progress)?;
    queue.announce_next();
    queue.run_all()?;
    queue.finish()
}

impl<'a> Queue<'a> {
    /// Lists the tests of `parts`, and queues those that `options` select.
    pub fn new(
        parts: &[(&'a Part, Program)],
        course: &'a Course,
        options: &'a Options,
        watch: &'a dyn Watch,
        progress: &'a (dyn Fn(&str, u64, u64) + Sync),
    ) -> Result<Queue<'a>> {
        let mut queue =
            Queue { parts: Vec::new(), tests: Vec::new(), options, observer: watch, results: Vec::new() };
        for (part_index, (part, program)) in parts.iter().enumerate() {
            let runner = match queue.parts.first() {
                Some(first) => first.runner.with_program(program.clone()),
                None => Runner::new(program.clone(), course, options, progress),
            };
            let (available, selected) = select_tests(part, &runner)?;
            queue.parts.push(QueuedPart { runner, total_tests: available });
            let selected = selected.into_iter().enumerate();
            queue.tests.extend(selected.map(|(position, info)| Queued { part, part_index, position, info }));
        }
        queue.tests.sort_by_key(|test| test.info.kind != TestKind::Unit);
        Ok(queue)
    }

    /// Returns the tests that have not run yet, each with its part.
    pub(crate) fn remaining(&self) -> Vec<(&'a Part, &TestInfo)> {
        self.tests[self.results.len()..].iter().map(|test| (test.part, &test.info)).collect()
    }

    /// Returns whether every remaining test of `part` reaches a `todo!` in its first run.
    pub(crate) fn stops_at_todo(&self, part: &Part) -> bool {
        let mut remaining = self.tests[self.results.len()..].iter().filter(|test| test.part.id == part.id);
        remaining.all(|test| self.parts[test.part_index].runner.stops_at_todo(&test.info))
    }

    /// Runs the remaining tests of `part` with `program`.
    pub(crate) fn set_program(&mut self, part: &Part, program: Program) {
        if let Some(test) = self.tests.iter().find(|test| test.part.id == part.id) {
            self.parts[test.part_index].runner.program = program;
        }
    }

    /// Makes the first hang end the run with an explanation. The parts' executables must be unoptimised.
    pub(crate) fn enable_hang_detection(&mut self) {
        self.parts.iter_mut().for_each(|part| part.runner.enable_hang_detection());
    }

    /// Returns whether a hang has ended the run. The tests that had not finished are then dropped.
    pub(crate) fn has_hung(&self) -> bool {
        self.parts.iter().any(|part| part.runner.has_hung())
    }

    /// Runs the unit tests.
    pub(crate) fn run_unit_tests(&mut self) -> Result<()> {
        self.run_until(self.unit_test_count())
    }

    /// Runs all remaining tests.
    pub fn run_all(&mut self) -> Result<()> {
        self.run_until(self.tests.len())
    }

    /// Tells the observer what comes next. Call it before each of the `run_` methods.
    pub(crate) fn announce_next(&self) {
        self.announce_phase(&self.results);
    }

    /// Minimizes and saves the failing runs, and returns the results of each part.
    pub fn finish(self) -> Result<Vec<PartResults>> {
        let remaining = &self.tests[self.results.len()..];
        let mut finished: Vec<_> = self.tests.iter().zip(self.results).collect();
        finished.sort_by_key(|(test, _)| test.position);
        let mut results_by_part = Vec::new();
        for (index, QueuedPart { runner, total_tests: available }) in self.parts.into_iter().enumerate() {
            let part_results = finished.extract_if(.., |(test, _)| test.part_index == index);
            let mut results: Vec<_> = part_results.map(|(_, result)| result).collect();
            confirm::revoke_points(&mut results);
            runner.show(&mut results, self.observer)?;
            let not_run =
                remaining.iter().filter(|test| test.part_index == index).map(|test| test.info.clone());
            results_by_part.push(PartResults { available, results, not_run: not_run.collect() });
        }
        Ok(results_by_part)
    }

    fn unit_test_count(&self) -> usize {
        self.tests.partition_point(|test| test.info.kind == TestKind::Unit)
    }

    /// Runs the tests before position `end` concurrently. If the run is stopped early, the results of the
    /// last tests are missing.
    fn run_until(&mut self, end: usize) -> Result<()> {
        let finished = std::mem::take(&mut self.results);
        let (next, stop) = (AtomicUsize::new(finished.len()), AtomicBool::new(false));
        let Queue { parts, tests, options, observer: watch, .. } = &*self;
        let stopped =
            || stop.load(Ordering::Relaxed) || options.cancelled.load(Ordering::Relaxed) || self.has_hung();
        let (sender, receiver) = channel();
        let (finished, out_of_order) = std::thread::scope(|scope| {
            // Use one more thread than there are processes, so that a test's last shards overlap with the
            // next test.
            for _ in 0..=options.jobs {
                let (sender, next, stop, stopped) = (sender.clone(), &next, &stop, &stopped);
                scope.spawn(move || {
                    while !stopped() {
                        let n = next.fetch_add(1, Ordering::Relaxed);
                        let Some(Queued { part_index, info, .. }) = tests[..end].get(n) else { return };
                        watch.progress(&info.name, 0, info.seeds);
                        let result = parts[*part_index].runner.test(info).with_context(|| info.name.clone());
                        let has_failed = result.as_ref().map_or(true, |r| r.status != Status::Passed);
                        if result.is_err() || (has_failed && options.stop_early) {
                            stop.store(true, Ordering::Relaxed);
                        }
                        let _ = sender.send((n, result));
                    }
                });
            }
            drop(sender);
            self.collect_results(finished, end, receiver)
        })?;
        self.results = finished;
        if self.has_hung() {
            let tests = std::mem::take(&mut self.tests).into_iter().enumerate();
            let has_finished = |n: &usize| *n < self.results.len() || out_of_order.contains_key(n);
            self.tests = tests.filter(|(n, _)| has_finished(n)).map(|(_, test)| test).collect();
            out_of_order.values().for_each(|result| self.observer.done(result));
            self.results.extend(out_of_order.into_values());
            self.results
                .iter()
                .filter(|result| result.has_hung())
                .for_each(|hung| self.observer.hung(hung, self.options));
        }
        Ok(())
    }

    /// Receives results from `receiver` as the tests before position `end` finish, each with its position.
    /// Reports them to the observer, and appends them to `finished` in the order of the queue. Also returns
    /// the results that follow a missing one, by position.
    fn collect_results(
        &self,
        mut finished: Vec<TestResult>,
        end: usize,
        receiver: Receiver<(usize, Result<TestResult>)>,
    ) -> Result<(Vec<TestResult>, BTreeMap<usize, TestResult>)> {
        let mut waiting = BTreeMap::new();
        for (n, result) in receiver {
            let result = result?;
            // Discard the result of a test that was cancelled while it ran.
            if self.options.cancelled.load(Ordering::Relaxed) {
                break;
            }
            if result.died.as_deref() == Some(STOPPED) {
                continue;
            }
            self.observer.arrived(&result);
            waiting.insert(n, result);
            while let Some(result) = waiting.remove(&finished.len()) {
                self.observer.done(&result);
                finished.push(result);
                if finished.len() < end && !self.has_hung() {
                    self.announce_phase(&finished);
                }
            }
        }
        Ok((finished, waiting))
    }

    /// Tells the observer if the test after those in `finished` is the first slow one, or begins another
    /// part.
    fn announce_phase(&self, finished: &[TestResult]) {
        let (before, after) = self.tests.split_at(finished.len());
        let Some(Queued { part, .. }) = after.first() else { return };
        if !finished.is_empty() && finished.len() == self.unit_test_count() {
            self.observer.unit_tests_done(finished, self.options);
        }
        let is_in_part = |test: &&Queued<'_>| test.part.id == part.id;
        if before.last().filter(is_in_part).is_none() {
            let tests = after.iter().take_while(is_in_part).map(|test| test.info.clone());
            self.observer.begin(part, &tests.collect::<Vec<_>>());
        }
    }
}

/// Returns the total number of tests in `part`, and the tests that the options select.
fn select_tests(part: &Part, runner: &Runner<'_>) -> Result<(usize, Vec<TestInfo>)> {
    let options = runner.options;
    let all = runner.list(&part.id)?;
    ensure!(!all.is_empty(), "the suite has no tests for part {}", part.id);
    let all = super::counted_tests(&options.config, part, all)?;
    let exact = options.test.as_ref().is_some_and(|name| all.iter().any(|info| is_named(info, name)));
    // The name of a task selects the same tests at both levels.
    let tasks = Tasks::listed(&part.id)?;
    let is_wanted = |info: &&TestInfo| options.wants(info, exact, &tasks);
    let mut wanted: Vec<TestInfo> = all.iter().filter(is_wanted).cloned().collect();
    wanted.sort_by_key(|info| info.kind != TestKind::Unit || !options.topics.contains(&info.handout));
    Ok((all.len(), wanted))
}
