//! Grading: compiles the test suites against the student's code, runs each test in separate processes, and
//! collects the results.

pub mod build;
pub mod confirm;
mod fixcheck;
mod options;
mod result;
pub mod run;
pub mod untouched;
pub mod worker;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::channel;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
pub use fixcheck::fixcheck;
use options::is_named;
pub use options::{Options, WIDEST};
pub use result::{Graded, Missing, Silent, Size, Status, TestResult, Watch};
pub use verdict::TestInfo;
use verdict::TestKind;

use crate::manifest::{Course, Part};
use crate::stamp::seal;
use build::Build;
use run::Runner;
use untouched::Untouched;
use worker::Program;

/// Time limit for compiling one suite in the sandbox: about ten times the normal duration.
pub const COMPILING_MAX: Duration = Duration::from_secs(900);

/// Compiles the tree at `root`, and runs the tests of the selected part or group of parts.
pub fn grade(
    root: &Path,
    course: &Course,
    target: &str,
    options: &Options,
    watch: &dyn Watch,
) -> Result<Graded> {
    let (name, parts) = options.config.target(course, target)?;
    let untouched = Untouched::find(root, course, parts.iter().copied());
    let options = &Options { untouched, ..options.clone() };
    let mut graded = Graded::new(&name);
    let sealed = seal::parts(root, course)?;
    let (sealed, parts): (Vec<&Part>, Vec<&Part>) =
        parts.into_iter().partition(|part| sealed.contains(&part.id));
    graded.sealed = sealed.into_iter().map(|part| (part.id.clone(), part.points)).collect();
    ensure!(
        !parts.is_empty(),
        "{name} is already solved (and obfuscated) in this tree, because you received the course's solution \
         for it. It earns no points; `make help` lists the parts"
    );
    let mut programs = Vec::new();
    for part in &parts {
        let built = if options.builder.is_empty() {
            build::build(root, &part.suite)?
        } else {
            build::build_within(root, &part.suite, &options.builder, options.within_deadline(COMPILING_MAX))?
        };
        match built {
            Build::Done { worker, .. } => programs.push(program(worker).by(&options.starter)),
            Build::Broken(errors) => {
                graded.max = parts.iter().map(|part| part.points).sum::<u32>() + graded.sealed_points();
                graded.broken = Some(errors);
                return Ok(graded);
            }
        }
    }
    graded.max = graded.sealed_points();
    let mut available = 0;
    for (n, (part, program)) in parts.iter().zip(programs).enumerate() {
        // A part that hangs must leave time for the parts after it.
        let left = options.within_deadline(Duration::MAX);
        let share = if n + 1 == parts.len() { left } else { left / 3 * 2 };
        let options =
            &Options { part_time: options.part_time.map(|time| time.min(share)), ..options.clone() };
        let (all, results) = run_part(part, program, course, options, watch)?;
        available += all;
        graded.add(results);
    }
    let enough = |test: &TestResult| test.seeds >= test.info.seeds || test.status != Status::Passed;
    graded.whole =
        graded.tests.len() == available && options.plan.is_none() && graded.tests.iter().all(enough);
    ensure!(
        !graded.tests.is_empty(),
        "no test of {} matches TEST: run `make` again without the TEST variable to see all their names",
        graded.target
    );
    Ok(graded)
}

/// Returns the command that starts the test executable at `path`, with a minimal environment.
pub fn program(path: PathBuf) -> Program {
    Program { path, args: vec![], env: vec![("RUST_BACKTRACE".into(), "0".into())] }
}

/// Runs the selected tests of one part. Returns their results and the total number of tests in the part.
pub fn run_part(
    part: &Part,
    program: Program,
    course: &Course,
    options: &Options,
    watch: &dyn Watch,
) -> Result<(usize, Vec<TestResult>)> {
    let progress = |test: &str, done, of| watch.progress(test, done, of);
    let runner = Runner::new(program, course, options, &progress);
    let all = runner.list(&part.id)?;
    ensure!(!all.is_empty(), "the suite has no tests for part {}", part.id);
    let all = options.config.select_tests(part, all)?;
    let exact = options.test.as_ref().is_some_and(|name| all.iter().any(|info| is_named(info, name)));
    let mut wanted: Vec<TestInfo> = all.iter().filter(|info| options.wants(info, exact)).cloned().collect();
    wanted.sort_by_key(|info| info.kind != TestKind::Unit || !options.topics.contains(&info.handout));
    watch.begin(part, &wanted);
    let mut results = run_tests(&runner, &wanted, options, watch)?;
    confirm::distrust(&mut results);
    runner.show(&mut results, watch)?;
    Ok((all.len(), results))
}

/// Runs tests concurrently, and reports their results in test order.
fn run_tests(
    runner: &Runner<'_>,
    wanted: &[TestInfo],
    options: &Options,
    watch: &dyn Watch,
) -> Result<Vec<TestResult>> {
    let next = AtomicUsize::new(0);
    let stop = AtomicBool::new(false);
    let stopped = || stop.load(Ordering::Relaxed) || options.cancelled.load(Ordering::Relaxed);
    let (sender, results) = channel();
    std::thread::scope(|scope| {
        // Use one more thread than there are processes, so that a test's last shards overlap with the next
        // test.
        for _ in 0..=options.jobs {
            let (sender, next, stop, stopped) = (sender.clone(), &next, &stop, &stopped);
            scope.spawn(move || {
                while !stopped() {
                    let n = next.fetch_add(1, Ordering::Relaxed);
                    let Some(info) = wanted.get(n) else { return };
                    watch.progress(&info.name, 0, info.seeds);
                    let result = runner.test(info);
                    let bad = result.as_ref().map_or(true, |r| r.status != Status::Passed);
                    if result.is_err() || (bad && options.stop_early) {
                        stop.store(true, Ordering::Relaxed);
                    }
                    let _ = sender.send((n, result));
                }
            });
        }
        drop(sender);
        let mut waiting = BTreeMap::new();
        let mut done = Vec::new();
        for (n, result) in results {
            waiting.insert(n, result.with_context(|| wanted[n].name.clone())?);
            // Discard the result of a test that was cancelled while it ran.
            if options.cancelled.load(Ordering::Relaxed) {
                break;
            }
            while let Some(result) = waiting.remove(&done.len()) {
                watch.done(&result);
                done.push(result);
            }
        }
        Ok(done)
    })
}
