//! Grades a student's own tree in two stages, so that the first results do not wait for the optimiser.
//!
//! 1. An unoptimised executable with the tests of the graded parts lists them all, and runs the unit tests.
//! 2. An optimised executable without unit tests runs the simulations and searches.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use course::manifest::{Course, Part};
use verdict::{TestInfo, TestKind};

use super::build::{self, Build, BuildRequest, CompileErrors};
use super::cargo_dirs::CargoDirs;
use super::digest::hash_student_sources;
use super::programs::{build_suites, launcher};
use super::queue::Queue;
use super::selection::has_simulations;
use super::untouched::Untouched;
use super::{Options, PartResults, Selection, Status, TestResult, Watch};

/// The condition under which the simulations run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Simulate {
    /// Whatever the unit tests' results are.
    Always,
    /// Also if unit tests stop at an unwritten function, which may belong to a later part.
    UnlessAUnitTestFails,
    /// Only if every unit test passes.
    IfUnitTestsPass,
}

/// Builds and runs the tests of `parts`. Returns their results, or the compile errors. `sources` is the
/// [`hash_student_sources`] of the code that `options.untouched` describes.
pub(super) fn run(
    root: &Path,
    parts: &[&Part],
    course: &Course,
    options: &Options,
    watch: &dyn Watch,
    simulate: Simulate,
    mut sources: String,
) -> Result<Result<Vec<PartResults>, CompileErrors>> {
    let jobs = options.chosen_jobs();
    let cancelled = || options.cancelled.load(Ordering::Relaxed);
    let (shown_warnings, folders) = (RefCell::default(), &CargoDirs::of(root));
    let dirs = Some(folders);
    let build_unoptimised = |suite: &str| {
        let selection = Selection::of_parts(root, suite, parts, &[TestKind::Unit]);
        let request = BuildRequest { jobs, dirs, is_cancelled: &cancelled, ..BuildRequest::new(&selection) };
        build::run_build(root, &request)
            .inspect(|build| show_warnings(build, &mut shown_warnings.borrow_mut()))
    };
    // This build is never cancelled, because the next run would have to repeat its work.
    let build_optimised = |suite: &str| {
        let selection = Selection::simulations(root, suite);
        build::run_build(root, &BuildRequest { jobs, dirs, ..BuildRequest::new(&selection) })
    };
    build::touch_changed_crates(root, folders);
    let options = &mut options.clone();
    // A first build takes minutes, during which the student may save code. The tests must run that code.
    let programs = loop {
        let built = build_suites(parts, build_unoptimised)?;
        let current_sources = hash_student_sources(root, course)?;
        match built {
            _ if current_sources != sources => sources = current_sources,
            Ok(programs) => break programs,
            Err(errors) => return Ok(Err(errors)),
        }
        build::touch_changed_crates(root, folders);
        options.untouched = Untouched::find(root, course, parts.iter().copied());
    };
    let programs: Vec<_> =
        programs.into_iter().map(|(part, program)| (part, launcher(program, options))).collect();
    let progress = |test: &str, done, total| watch.progress(test, done, total);
    let mut queue = Queue::new(&programs, course, options, watch, &progress)?;
    if options.starter.is_empty() {
        queue.enable_hang_detection();
    }
    queue.announce_next();
    queue.run_unit_tests()?;
    let stops_run = |result: &TestResult| match simulate {
        Simulate::Always if !options.stop_early => false,
        Simulate::UnlessAUnitTestFails => result.has_failed() && result.info.points > 0,
        Simulate::Always | Simulate::IfUnitTestsPass => result.status != Status::Passed,
    };
    if cancelled() || queue.has_hung() || queue.results.iter().any(stops_run) {
        return queue.finish().map(Ok);
    }
    if !queue.results.is_empty() {
        queue.announce_next();
    }
    let slow_parts = parts_to_optimise(&queue, options);
    match build_suites(&slow_parts, build_optimised)? {
        Ok(programs) => {
            programs
                .into_iter()
                .for_each(|(part, program)| queue.set_program(part, launcher(program, options)));
        }
        Err(errors) => return Ok(Err(errors)),
    }
    queue.run_all()?;
    queue.finish().map(Ok)
}

/// Prints the warnings of `build` that are not in `shown`. Several suites may compile the same code.
fn show_warnings(build: &Build, shown: &mut BTreeSet<String>) {
    let Build::Done { warnings, .. } = build else { return };
    for warning in warnings.iter().filter(|warning| shown.insert((*warning).clone())) {
        anstream::eprint!("{warning}");
    }
}

/// Builds the simulations of `parts` at a low priority and without output, so that a later run need not wait for them.
/// Stops as soon as `is_cancelled` returns true, and starts again after any other build that needs cargo's folder.
pub fn build_ahead(
    root: &Path,
    parts: &[&Part],
    options: &Options,
    is_cancelled: &(dyn Fn() -> bool + Sync),
) {
    let (folders, has_given_way) = (&CargoDirs::of(root), AtomicBool::new(false));
    let must_stop = || {
        has_given_way.fetch_or(build::is_a_build_waiting(&folders.target), Ordering::Relaxed);
        has_given_way.load(Ordering::Relaxed) || is_cancelled()
    };
    let slow_parts = Vec::from_iter(parts.iter().copied().filter(|part| has_simulations(root, part)));
    for suite in Part::suites(&slow_parts) {
        let selection = Selection::simulations(root, suite);
        let request = BuildRequest {
            jobs: options.chosen_jobs(),
            dirs: Some(folders),
            in_background: true,
            is_cancelled: &must_stop,
            ..BuildRequest::new(&selection)
        };
        while !is_cancelled() {
            // The run that needs this build repeats it, and reports its errors.
            drop(build::run_build(root, &request));
            if !has_given_way.swap(false, Ordering::Relaxed) {
                break;
            }
            std::thread::sleep(Duration::from_millis(200));
        }
    }
}

/// Returns the parts whose remaining tests need the optimised build. A single simulated run does not, and
/// neither do tests that stop at a `todo!`.
fn parts_to_optimise<'a>(queue: &Queue<'a>, options: &Options) -> Vec<&'a Part> {
    let remaining = queue.remaining();
    let is_one_run = |test: &TestInfo| options.plan.is_some() || options.seed.is_some() && test.seeds > 0;
    if matches!(remaining[..], [(_, test)] if is_one_run(test)) {
        return Vec::new();
    }
    let mut parts: Vec<&Part> = remaining.iter().map(|(part, _)| *part).collect();
    parts.dedup_by_key(|part| part.order);
    let has_met_todo = queue.results.iter().any(|result| result.status == Status::NotImplemented);
    let stops_at_todo =
        |part| (has_met_todo || options.untouched.has_todo(part)) && queue.stops_at_todo(part);
    parts.retain(|part| options.untouched.is_started(part) && !stops_at_todo(*part));
    parts
}
