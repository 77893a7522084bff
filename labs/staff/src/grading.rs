//! Grades parts with test executables that are already built, and describes the results.

use anyhow::{Result, ensure};
use course::manifest::Part;
use labs::grade::run::Runner;
use labs::grade::worker::Program;
use labs::grade::{Options, Silent, Status, TestKind, TestResult, run_part};
use stamper::Stamper;

use crate::planted;

/// A summary of grading one part.
pub struct Verdict {
    /// The first test that did not pass.
    pub first: Option<TestResult>,
    /// Whether every test stopped because it called a function that is not implemented yet.
    pub all_open: bool,
}

/// Runs the tests of `part` with the test executable `program`.
pub fn judge(stamper: &Stamper, part: &Part, program: Program, options: &Options) -> Result<Verdict> {
    let (_, results) = run_part(part, program, stamper.course(), options, &Silent)?;
    let all_open = results.iter().all(|r| r.status == Status::NotImplemented);
    Ok(Verdict { first: results.into_iter().find(|r| r.status != Status::Passed), all_open })
}

/// Returns the tests of `part` that the planted bug which `program` has switched on does not pass.
///
/// # Errors
/// A test's process has died, for example at its time limit, and the reference solution does not pass that test
/// with the same `options` either.
pub(crate) fn catches(
    stamper: &Stamper,
    part: &Part,
    program: Program,
    options: &Options,
) -> Result<Vec<TestResult>> {
    let reference = Runner::new(planted::alive(program.clone(), 0), stamper.course(), options, &|_, _, _| ());
    let (_, mut results) = run_part(part, program, stamper.course(), options, &Silent)?;
    results.retain(|result| result.status != Status::Passed);
    for result in results.iter().filter(|result| result.status == Status::Crashed) {
        let control = reference.test(&result.info)?;
        ensure!(
            control.status == Status::Passed,
            "{} catches nothing, because the reference solution fails it too ({}). Repeat the command on an \
             idle machine, or raise the test's limit",
            result.info.name,
            cause(&control)
        );
    }
    Ok(results)
}

/// Returns the reason why a test failed: the unimplemented function that it called, the way its process
/// ended, or the violated rule.
pub fn cause(result: &TestResult) -> String {
    let rule = result.failure.as_ref().and_then(|f| f.findings.first()).map(|f| f.rule.clone());
    match (&result.missing, &result.died) {
        (Some(missing), _) => format!("open: {}", missing.path),
        (_, Some(died)) => died.clone(),
        _ => rule.unwrap_or_else(|| "failed".into()),
    }
}

/// Returns the options for a short grading. It leaves out the searches, which cannot be shortened.
pub(crate) fn options_with_seeds(seeds: u64) -> Options {
    Options { seeds: Some(seeds), kinds: vec![TestKind::Unit, TestKind::Simulation], ..Options::bare() }
}

/// Prints one result of a check: `mark` is ✔ or ✘, and `subject` names what was checked.
pub fn say(mark: char, subject: &str, detail: &str) {
    anstream::println!("  {mark} {subject:42}  {detail}");
}
