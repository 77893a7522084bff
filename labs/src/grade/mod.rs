//! Grading: compiles the test suites against the student's code, runs each test in separate processes, and
//! collects the results.

pub mod build;
pub(crate) mod cargo_dirs;
pub mod confirm;
mod debug;
mod digest;
mod fixcheck;
mod observer;
mod options;
mod points;
mod programs;
mod queue;
mod result;
pub mod run;
mod selection;
mod stages;
pub mod untouched;
pub mod worker;

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
pub use build::COMPILING_MAX;
pub use debug::{DebugRun, prepare_debugging};
pub(crate) use digest::hash_student_sources;
pub(crate) use fixcheck::retimed;
pub use fixcheck::{Rarity, fixcheck};
pub use observer::{Silent, Watch};
pub use options::{Options, WIDEST};
pub use points::counted_tests;
pub use programs::program;
pub use queue::{PartResults, run_parts};
pub(crate) use result::task_of;
pub use result::{Graded, Missing, Size, Status, TestResult};
pub use selection::Selection;
pub use stages::{Simulate, build_ahead};
pub use verdict::{TestInfo, TestKind};

use course::manifest::{Course, Part};
use course::tasks::{self, Tasks};
use course::{config, seal};

use build::CompileErrors;
use programs::{build_suites, launcher};
use untouched::Untouched;
use worker::Program;

/// Compiles the tree at `root`, and runs the tests of the selected part or group of parts.
pub fn grade(
    root: &Path,
    course: &Course,
    target: &str,
    options: &Options,
    watch: &dyn Watch,
) -> Result<Graded> {
    grade_until(root, course, target, options, watch, Simulate::Always)
}

/// Does the work of [`grade`]. `simulate` applies only to a student's own run, which has no sandbox.
pub fn grade_until(
    root: &Path,
    course: &Course,
    target: &str,
    options: &Options,
    watch: &dyn Watch,
    simulate: Simulate,
) -> Result<Graded> {
    let (name, parts) = options.config.target(course, target)?;
    let sources = hash_student_sources(root, course)?;
    let untouched = Untouched::find(root, course, parts.iter().copied());
    let options = &Options { untouched, ..options.clone() };
    let mut graded = Graded::new(&name);
    graded.is_filtered = options.test.is_some() || options.is_one_run();
    // A single filter may be a part of a name, and is checked once the tests have run.
    for listed in options.test.iter().filter(|test| test.contains(',')).flat_map(|test| test.split(',')) {
        let mut is_known = false;
        for part in &parts {
            let names = config::test_names(root, part)?;
            is_known |= names.iter().any(|name| listed == name || listed == format!("{}::{name}", part.id));
        }
        ensure!(is_known, describe_empty_selection(root, course, &parts, options, Some(listed))?);
    }
    let sealed = seal::parts(root, course)?;
    let (sealed, parts): (Vec<&Part>, Vec<&Part>) =
        parts.into_iter().partition(|part| sealed.contains(&part.id));
    graded.sealed = sealed.into_iter().map(|part| (part.id.clone(), part.points)).collect();
    ensure!(
        !parts.is_empty(),
        "{name} is already solved (and obfuscated) in this tree, because you received the course's solution \
         for it. It earns no points; `make help` lists the parts"
    );
    let by_part = if options.builder.is_empty() && options.part_time.is_none() {
        stages::run(root, &parts, course, options, watch, simulate, sources)?
    } else {
        run_with_limits(root, &parts, course, options, watch)?
    };
    graded.max = graded.sealed_points();
    let by_part = match by_part {
        Ok(by_part) => by_part,
        Err(errors) => {
            graded.max += parts.iter().map(|part| part.points).sum::<u32>();
            graded.broken = Some(errors);
            return Ok(graded);
        }
    };
    let available: usize = by_part.iter().map(|part| part.available).sum();
    let skipped = by_part.iter().flat_map(|part| &part.not_run).filter(|test| test.kind != TestKind::Unit);
    let skipped_points: u32 = skipped.map(|test| test.points).sum();
    by_part.into_iter().for_each(|part| graded.add(part.results));
    if simulate == Simulate::UnlessAUnitTestFails && skipped_points > 0 {
        graded.max += skipped_points;
        graded.has_skipped_simulations = !graded.tests.iter().any(TestResult::has_hung);
    }
    if graded.tests.iter().any(TestResult::has_hung) && !graded.is_filtered {
        // The tests that did not run earn no points.
        graded.max = graded.sealed_points() + parts.iter().map(|part| part.points).sum::<u32>();
    }
    let ran_all_seeds = |test: &TestResult| test.seeds >= test.info.seeds || test.status != Status::Passed;
    graded.whole =
        graded.tests.len() == available && options.plan.is_none() && graded.tests.iter().all(ran_all_seeds);
    ensure!(
        !graded.tests.is_empty(),
        describe_empty_selection(root, course, &parts, options, options.test.as_deref())?
    );
    Ok(graded)
}

/// Returns the message for a `filter` that selects no test of `parts`. It suggests the most similar name of any part.
fn describe_empty_selection(
    root: &Path,
    course: &Course,
    parts: &[&Part],
    options: &Options,
    filter: Option<&str>,
) -> Result<String> {
    let Some(filter) = filter else {
        return Ok("SEED or PLAN selects no simulation of this part".to_owned());
    };
    let mut names = Vec::new();
    for part in parts.iter().copied().chain(options.config.graded_parts(course)) {
        let tasks = Tasks::of(part)?;
        let tasks = tasks.numbered().map(|(number, _)| tasks::filter(number));
        names.extend(config::test_names(root, part)?.into_iter().chain(tasks).map(|name| (part, name)));
    }
    let typed = filter.rsplit("::").next().unwrap_or(filter);
    let nearest = names.iter().min_by_key(|(_, name)| strsim::damerau_levenshtein(name, typed));
    let advice = nearest.map(|(part, name)| format!("\nDid you mean `make {} TEST={name}`?", part.target()));
    Ok(format!("no test matches TEST={filter}.{}", advice.unwrap_or_default()))
}

/// Builds and runs the tests of `parts` within the time limits of the instructor's grader. No student waits
/// for the first results here, so each suite is built only once.
fn run_with_limits(
    root: &Path,
    parts: &[&Part],
    course: &Course,
    options: &Options,
    watch: &dyn Watch,
) -> Result<Result<Vec<PartResults>, CompileErrors>> {
    let programs = build_suites(parts, |suite| {
        let selection = Selection::of_parts(root, suite, parts, &options.kinds);
        match options.builder.as_slice() {
            [] => selection.build(root, &[]),
            builder => build::build_selection_within(
                root,
                &selection,
                builder,
                options.within_deadline(COMPILING_MAX),
            ),
        }
    })?;
    let programs: Vec<_> = match programs {
        Ok(programs) => {
            programs.into_iter().map(|(part, program)| (part, launcher(program, options))).collect()
        }
        Err(errors) => return Ok(Err(errors)),
    };
    match options.part_time {
        Some(time) => run_timed(&programs, time, course, options, watch).map(Ok),
        None => run_parts(&programs, course, options, watch).map(Ok),
    }
}

/// Runs the tests of the course parts, one part after another. The tests of each part may take at most `time`
/// in total.
fn run_timed(
    parts: &[(&Part, Program)],
    time: Duration,
    course: &Course,
    options: &Options,
    watch: &dyn Watch,
) -> Result<Vec<PartResults>> {
    let mut results = Vec::new();
    for n in 0..parts.len() {
        // A part that hangs must leave time for the parts after it.
        let time_left = options.within_deadline(Duration::MAX);
        let share = if n + 1 == parts.len() { time_left } else { time_left / 3 * 2 };
        let options = Options { part_time: Some(time.min(share)), ..options.clone() };
        results.extend(run_parts(&parts[n..=n], course, &options, watch)?);
    }
    Ok(results)
}

/// Runs the selected tests of one part. Returns their results and the total number of tests in the part.
pub fn run_part(
    part: &Part,
    program: Program,
    course: &Course,
    options: &Options,
    watch: &dyn Watch,
) -> Result<(usize, Vec<TestResult>)> {
    let PartResults { available, results, .. } =
        run_parts(&[(part, program)], course, options, watch)?.remove(0);
    Ok((available, results))
}
