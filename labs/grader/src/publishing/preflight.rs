//! Checks that a release of the course can be graded, before students get it.

use std::path::Path;

use anyhow::{Result, bail, ensure};
use course::config::{self, CourseConfig};
use course::manifest::Part;
use course::tree::{self, Files};
use labs::grade::build::Build;
use labs::grade::run::Runner;
use labs::grade::worker::Program;
use labs::grade::{self, Options, Selection, Status, TestKind};
use labs::report::explain;
use labs::report::text::{say, width};

use crate::submission::prepare::added_test_files;

/// The number of seeds with which the reference solution must pass an added test. Students get other seeds, so it
/// is several times the default.
const SEEDS: u64 = 100;

/// Checks the student tree `students`, which was generated from the course at `root`.
///
/// # Errors
/// The tests do not compile with the unsolved tree, `course.toml` does not fit them, or the reference solution fails
/// an added test.
pub fn check(root: &Path, students: &Files) -> Result<()> {
    say("Checking that the course can be graded. The first time, this compiles the tests for a few minutes.");
    let (folder, mut files) = (root.join("target/grader/release"), students.clone());
    files.extend(added_test_files(root)?);
    tree::write(&files, &folder, true)?;
    let (course, options) = (config::graded_course(&folder)?, Options::bare());
    let config = CourseConfig::load(&folder, &course)?;
    let parts = Vec::from_iter(config.graded_parts(&course));
    for suite in Part::suites(&parts) {
        let runner = Runner::new(build(&folder, suite, &parts)?, &course, &options, &|_, _, _| {});
        for part in parts.iter().filter(|part| part.suite == suite) {
            grade::counted_tests(&config, part, runner.list(&part.id)?)?;
        }
    }
    check_added_tests(root)
}

/// Runs the added tests of the course at `root` on its reference solution.
fn check_added_tests(root: &Path) -> Result<()> {
    let (course, tests) = (config::graded_course(root)?, config::added_tests(root)?);
    let options = Options { seeds: Some(SEEDS), width: width(), ..Options::bare() };
    for part in course.parts.iter().filter(|part| tests.iter().any(|test| test.part == part.id)) {
        let runner = Runner::new(build(root, &part.suite, &[part])?, &course, &options, &|_, _, _| {});
        for test in runner.list(&part.id)?.iter().filter(|test| course::added_tests::is_added(&test.name)) {
            let result = runner.test(test)?;
            ensure!(
                result.status == Status::Passed,
                "the reference solution fails an added test, and so would correct students:\n{}",
                explain::failure(&result, &options)
            );
            say(format!("The reference solution passes {} with {SEEDS} seeds.", test.name));
        }
    }
    Ok(())
}

/// Builds the tests that `suite` has for `parts` in the tree at `root`, unoptimised.
fn build(root: &Path, suite: &str, parts: &[&Part]) -> Result<Program> {
    match Selection::of_parts(root, suite, parts, &[TestKind::Unit]).build(root, &[])? {
        Build::Done { worker, .. } => Ok(grade::program(worker)),
        Build::Broken(errors) => bail!(
            "the tests do not compile. Correct these errors, and check that git tracks each file that they need, \
             and that `leave_out` in labs/stamp.toml lists none:\n{}",
            String::from_iter(errors.errors.iter().take(3).map(|error| error.rendered.as_str()))
        ),
    }
}
