//! `grader grade`: grades one submission, and prints the report for the student.

use std::path::Path;
use std::sync::Mutex;

use anyhow::Result;
use course::manifest::Part;
use labs::grade::{Graded, TestInfo, TestKind, TestResult, Watch};
use labs::parallel::lock;
use labs::report::scorecard::{self, Scorecard};
use labs::report::text::{say, width};
use labs::report::{explain, notes};

use crate::files::put;
use crate::output::platforms::Output;
use crate::output::platforms::annotations::WorkflowCommandsGuard;
use crate::results::report::Report;
use crate::submission::grader::{Grader, SUBMISSION};

/// Grades a submission, and writes its result to the file `json` and to `outputs` in other formats. These
/// files are written before the first test and updated as tests finish, because a grading platform may kill
/// the grader at its time limit.
///
/// Returns the exit status: 0 for full points, 1 if points are missing, 2 if the submission does not compile
/// or is rejected, and 3 for a bug in a checker.
///
/// # Errors
/// The grader itself has failed. No file that could be mistaken for a final result is left behind.
pub fn grade(grader: &mut Grader, submission: &Path, json: Option<&Path>, outputs: &[Output]) -> Result<u8> {
    let guard = WorkflowCommandsGuard::begin()?;
    grader.select_submission(submission)?;
    let writer = ResultWriter {
        grader,
        scorecard: Scorecard::new(),
        results: Mutex::default(),
        json_path: json,
        outputs,
    };
    writer.write_partial()?;
    let graded = grader.grade(submission, &writer).inspect_err(|_| writer.delete_outputs())?;
    print_result(grader, &graded)?;
    drop(guard);
    writer.write(&graded, true)?;
    Ok(graded.status())
}

fn print_result(grader: &Grader, graded: &Graded) -> Result<()> {
    match &graded.broken {
        Some(rejection) if rejection.crate_name == SUBMISSION => {
            say("The submission is rejected:\n".to_owned());
            rejection.errors.iter().for_each(|error| say(format!("  {}", error.rendered)));
        }
        Some(errors) => {
            let is_student_crate = grader.course.student_crates().contains(errors.crate_name.as_str());
            say(explain::compile_errors(errors, is_student_crate, width()));
        }
        None => say(notes::advice(graded, width()) + &explain::failures(graded, grader.options())),
    }
    notes::print(&graded.notes);
    Report::read(&grader.json(graded))?.conditions().into_iter().for_each(say);
    let is_partial = grader.options().kinds == [TestKind::Unit] && !graded.whole;
    say(scorecard::total(graded) + if is_partial { ". Only unit tests were run." } else { "" });
    Ok(())
}

/// A listener that prints each test's result as grading proceeds, and keeps the result files up to date.
struct ResultWriter<'a> {
    grader: &'a Grader,
    scorecard: Scorecard,
    results: Mutex<Vec<TestResult>>,
    json_path: Option<&'a Path>,
    outputs: &'a [Output],
}

impl ResultWriter<'_> {
    fn write(&self, graded: &Graded, is_last: bool) -> Result<()> {
        let json = self.grader.json(graded);
        if let Some(file) = self.json_path {
            put(file, &json)?;
        }
        // Standard output cannot be overwritten, so it gets only the final result.
        let outputs = self.outputs.iter().filter(|output| is_last || !output.is_printed());
        outputs.into_iter().try_for_each(|output| output.write(&json))
    }

    fn write_partial(&self) -> Result<()> {
        let tests = lock(&self.results).clone();
        let points = tests.iter().map(|test| test.points).sum();
        self.write(&Graded { points, tests, whole: false, ..self.grader.blank()? }, false)
    }

    fn delete_outputs(&self) {
        let files =
            self.outputs.iter().filter(|output| !output.is_printed()).map(|output| output.file.as_path());
        for file in self.json_path.into_iter().chain(files).filter(|file| file.is_file()) {
            // If the file cannot be removed, its contents still say that the result is partial.
            let _ = std::fs::remove_file(file);
        }
    }
}

impl Watch for ResultWriter<'_> {
    fn begin(&self, part: &Part, tests: &[TestInfo]) {
        self.scorecard.begin(part, tests);
    }

    fn progress(&self, test: &str, done: u64, total: u64) {
        self.scorecard.progress(test, done, total);
    }

    fn shrinking(&self, done: usize, total: usize) {
        self.scorecard.shrinking(done, total);
    }

    fn done(&self, result: &TestResult) {
        self.scorecard.done(result);
        lock(&self.results).push(result.clone());
        // Ignore write errors here. The final write reports them.
        let _ = self.write_partial();
    }
}
