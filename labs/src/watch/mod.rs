//! `make watch`: rebuilds and tests whenever a file in the student's crates is saved. The unit tests of the
//! edited code run first, then the other unit tests, then simulations and exhaustive searches. Saving a file
//! during a run restarts it. While it waits, it builds the simulations.

mod edits;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use course::manifest::{Course, Part};

use crate::grade::{Options, Simulate, build_ahead, grade_until};
use crate::report::scorecard::Scorecard;
use crate::report::text::{FAINT, paint, say};
use crate::report::{explain, notes};
use crate::{ending, home};
use edits::Sources;

/// The interval at which `make watch` checks the student's source files for changes.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Runs the tests of `target`, a part or group of parts, again whenever a source file is saved, until the
/// process is stopped.
///
/// # Errors
/// The target does not exist, or the tree cannot be read. Later errors are printed, and the next save
/// retries.
pub fn watch(root: &Path, course: &Course, target: &str, options: &Options) -> Result<()> {
    let (name, parts) = options.config.target(course, target)?;
    let mut sources = Sources::read(root, course)?;
    let mut topics = Vec::new();
    loop {
        let options = Options { topics, cancelled: Arc::default(), ..options.clone() };
        let has_finished =
            grade_once(root, course, &name, &parts, &options, &sources).unwrap_or_else(|error| {
                say(format!("{error:#}"));
                true
            });
        if has_finished {
            say(paint(FAINT, "\nwaiting for a file to change; press Ctrl-C to stop"));
            build_ahead(root, &parts, &options, &|| !sources.are_current());
        }
        while sources.are_current() {
            std::thread::sleep(POLL_INTERVAL);
        }
        let edits = sources.update();
        topics = edits::relevant_sections(&edits, &parts);
        let files: Vec<_> = edits.iter().map(|edit| edit.file.display().to_string()).collect();
        say(paint(FAINT, format!("\n{}  {}", files.join(", "), topics.join(", "))));
    }
}

/// Builds and runs the tests of `parts` once, while it watches `sources` for changes. Returns `false` if the
/// run was cancelled because the student saved a file.
fn grade_once(
    root: &Path,
    course: &Course,
    name: &str,
    parts: &[&Part],
    options: &Options,
    sources: &Sources,
) -> Result<bool> {
    let has_finished = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !has_finished.load(Ordering::Relaxed) {
                if !sources.are_current() {
                    return options.cancelled.store(true, Ordering::Relaxed);
                }
                std::thread::sleep(POLL_INTERVAL);
            }
        });
        let result = run(root, course, name, parts, options);
        has_finished.store(true, Ordering::Relaxed);
        // Ignore the errors of a run that was cancelled by a save.
        if options.cancelled.load(Ordering::Relaxed) { Ok(false) } else { result.map(|()| true) }
    })
}

/// Runs the unit tests, and the slower tests only if the unit tests pass.
fn run(root: &Path, course: &Course, name: &str, parts: &[&Part], options: &Options) -> Result<()> {
    let scorecard = Scorecard::for_student(options).naming_functions(course);
    let mut graded = grade_until(root, course, name, options, &scorecard, Simulate::IfUnitTestsPass)?;
    if options.cancelled.load(Ordering::Relaxed) {
        return Ok(());
    }
    if let Some(errors) = &graded.broken {
        let is_student_crate = course.student_crates().contains(errors.crate_name.as_str());
        say(explain::compile_errors(errors, is_student_crate, options.width).trim_end());
        return Ok(());
    }
    say(scorecard.failures(&graded, options).trim_end());
    graded.notes = home::check(root, &Part::suites(parts), true);
    notes::print_hidden_warnings(root, parts);
    notes::print_at_home(&graded.notes);
    ending::print(root, course, parts, &graded, options)?;
    graded.whole &= options.test.is_none() && options.seeds.is_none() && options.seed.is_none();
    crate::progress::record(root, course, parts, &graded)
}
