//! Combines the results in the grader's output folder into one row per student, and writes the gradebook and
//! the HTML reports on the class.
//!
//! | file | what it does |
//! |---|---|
//! | [`ledger`] | remembers the roster, the submitters and the times of attempts |
//! | `enrolment` | remembers dropped students, and the first match of each submission |
//! | `policy` | reads the instructor's deadlines, extensions, overrides and corrections |
//! | `download_times` | dates each version of a download |
//! | `attempts` | orders a student's submissions in time |
//! | `owners` | assigns submissions to students |
//! | `roster_change` | keeps those assignments when the roster is replaced |
//! | `timelines` | remembers what each collection of a class on git has seen |
//! | `git` | chooses the repository and the commit that count |
//! | `choice` | chooses the submission that counts |
//! | `schedule` | finds each student's deadlines, and counts late days |
//! | `cells` | computes the raw points, the penalty and the result of each part |
//! | `trades` | reports free late days that a commit has wasted |
//! | [`scores`] | combines these steps |
//! | `export` | formats the CSV files |
//! | `feedback` | writes a page for each student |
//! | [`page`] | renders the HTML report for an assignment |
//!
//! All of them follow one rule: a cell is either right, or empty with an entry under "Needs action".

mod attempts;
mod cells;
mod choice;
mod download_times;
mod enrolment;
mod export;
mod feedback;
mod git;
mod index;
pub mod ledger;
mod memberships;
mod owners;
pub mod page;
mod policy;
mod roster_change;
mod rosters;
mod schedule;
pub mod scores;
mod tables;
mod timelines;
mod trades;

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use labs::config::CourseConfig;
use labs::manifest::Course;

use crate::download::worksheet::Worksheet;
use crate::download::{Download, Submission};
use crate::formats::put;
use crate::gradebook::Gradebook;
use crate::roster::Roster;
use crate::stored;
use crate::test_version::TestVersion;
use crate::time::Time;
use attempts::Attempt;
use ledger::Ledger;
use policy::Policy;
use scores::{Class, Scores};

/// The error of a submission that a run has not reached.
const INTERRUPTED: &str = "this submission is not graded yet: run `grade-all` again";
/// The context of an error in one of the instructor's files.
const NOT_UPDATED: &str = "the gradebook was not updated; correct this, and run `make gradebook`";

/// Reads the list of the class's students from the CSV `file`. Also checks that the grader will not overwrite
/// that file when it writes its own files to the output folder `out`.
///
/// # Errors
/// The roster is invalid, or it is one of the files that the grader writes.
pub fn read_roster(file: &Path, out: &Path) -> Result<Roster> {
    let roster = Roster::read(file)?;
    let path = file.canonicalize()?;
    for table in tables::FILES.map(|name| out.join(name)) {
        ensure!(
            !stored::exists(&table)? || table.canonicalize()? != path,
            "the grader would overwrite the roster {}: rename it, or move it out of the output folder",
            file.display()
        );
    }
    for name in policy::FILES {
        let sibling_path = path.with_file_name(name);
        if sibling_path != path
            && sibling_path.exists()
            && std::fs::read(&sibling_path).ok() != std::fs::read(out.join(name)).ok()
        {
            anstream::eprintln!(
                "grader: warning: {} is not read: move it into {}",
                sibling_path.display(),
                out.display()
            );
        }
    }
    Ok(roster)
}

/// Checks the deadlines, overrides and other files that the instructor has put into the output folder `out`.
/// The students in them are checked only when the gradebook is written.
///
/// # Errors
/// A file is invalid.
pub fn check_policy(out: &Path, course: &Course) -> Result<()> {
    Policy::read(out, course).map(drop)
}

/// Checks that the deadlines in the output folder `out` can be compared with the dates of commits.
///
/// # Errors
/// A file is invalid, or the time zone of a deadline is unknown.
pub fn check_time_zone(out: &Path, course: &Course) -> Result<()> {
    let policy = Policy::read(out, course)?;
    ensure!(
        policy.deadlines.iter().all(|row| Time::now().compare(row.due, policy.zone.as_ref()).is_some()),
        "commits cannot be compared with the deadlines: write the course's time zone into {}, as in \
         `time_zone = \"Europe/Berlin\"`",
        out.join(policy::SETTINGS).display()
    );
    Ok(())
}

/// Records the tests that the course at `root` now has for each assignment in the output folder `out`. The next
/// gradebook then reports the results of other tests.
///
/// # Errors
/// The course or the folder cannot be read.
pub fn record_current_tests(out: &Path, root: &Path, course: &Course, config: &CourseConfig) -> Result<()> {
    let (_, mut ledger) = reopen(out, None, None)?;
    for target in ledger.targets.keys() {
        let Ok((_, parts)) = config.target(course, target) else { continue };
        ledger.current_tests.insert(target.clone(), TestVersion::of(root, config, &parts, &course.parts)?);
    }
    ledger.save(out)
}

/// Returns the names of the collected commits whose results the gradebook in `out` needs for `target`. They
/// include all submissions that the instructor has chosen or dated.
pub(crate) fn needed_commits(
    out: &Path,
    target: &str,
    course: &Course,
    config: &CourseConfig,
) -> Result<BTreeSet<String>> {
    let gradebook = Gradebook::open(out)?;
    let ledger = Ledger::open(out, &gradebook)?;
    let policy = Policy::read_with_commits(out, course, &ledger.timelines)?;
    let class = Class::compute(&gradebook, &ledger, course, config, &policy)?;
    let index = ledger.targets.keys().position(|name| name == target);
    let needed = class.cells.into_iter().flatten().flat_map(|cell| cell.needed_commits);
    let corrected_commits =
        policy.corrections.iter().filter(|row| row.scope.target == target && !row.is_ignored());
    let corrected_commits = corrected_commits.map(|row| download_times::key(&row.submission));
    Ok(needed.filter(|(n, _)| Some(*n) == index).map(|(_, name)| name).chain(corrected_commits).collect())
}

/// Records a run of `grade-all` on `download` for the assignment `target` in the folder `out`. If `roster` is
/// given, it replaces the stored roster.
///
/// `grade` is called for each submission with code. It stores the result under the submission's name, and
/// returns `false` if the stored result was still current. Its error is recorded for that submission alone.
///
/// # Errors
/// The folder cannot be read or written.
pub fn record_run(
    out: &Path,
    target: &str,
    download: &Download,
    roster: Option<Roster>,
    mut grade: impl FnMut(&mut Gradebook, &Submission, &Path) -> Result<bool, String>,
) -> Result<(Gradebook, Ledger)> {
    let mut gradebook = Gradebook::open(out)?;
    let mut ledger = Ledger::open(out, &gradebook)?;
    let download = ledger.with_stored_names(target, download);
    ledger.update_roster(roster);
    ledger.remember_replaced_points(target, &download, &gradebook)?;
    ledger.begin(target, &download);
    ledger.timelines.save(out, target, &download.timelines)?;
    // If the run is interrupted, a result for other files of the same name must not count.
    for (submission, _) in download.with_code() {
        ledger.finish(&submission.name, &download.source, Err(INTERRUPTED.to_owned()));
    }
    ledger.save(out)?;
    for (submission, path) in download.with_code() {
        let outcome = grade(&mut gradebook, submission, path);
        let is_new = outcome != Ok(false);
        let grade = gradebook.grade_for(&submission.name, target).filter(|_| outcome.is_ok());
        if let Some(tests) = grade.and_then(|grade| TestVersion::in_digest(&grade.digest)) {
            ledger.current_tests.insert(target.to_owned(), tests.clone());
            ledger.graded_tests.insert(target.to_owned(), tests);
        }
        ledger.finish(&submission.name, &download.source, outcome);
        if is_new {
            ledger.save(out)?;
        }
    }
    ledger.save(out)?;
    Ok((gradebook, ledger))
}

/// Regenerates the gradebook's CSV files and the HTML reports from the results in the folder `out`, without
/// grading. If `roster` is given, it replaces the roster that is stored in `out`.
///
/// # Errors
/// `out` contains no results, or it cannot be read or written.
pub fn rewrite(out: &Path, roster: Option<Roster>, course: &Course, config: &CourseConfig) -> Result<Scores> {
    let (gradebook, mut ledger) = reopen(out, roster, None)?;
    remember_times(out, &mut ledger, course)?;
    write(out, &gradebook, &ledger, course, config)
}

/// Does what [`rewrite`] does, with the roster in the file `roster`. If that is a Moodle worksheet, its
/// extensions apply too. If `target` is given, the import files have only its parts.
///
/// # Errors
/// [`read_roster`] or [`rewrite`] fails, or `target` has no results.
pub fn rewrite_for_import(
    out: &Path,
    roster: Option<&Path>,
    target: Option<&str>,
    course: &Course,
    config: &CourseConfig,
) -> Result<Scores> {
    let target = target.map(|name| config.target(course, name)).transpose()?;
    let students = roster.map(|file| read_roster(file, out)).transpose()?;
    let (gradebook, mut ledger) = reopen(out, students, roster.map(Worksheet::read).transpose()?.flatten())?;
    remember_times(out, &mut ledger, course)?;
    let class = compute(out, &gradebook, &ledger, course, config)?;
    let Some((target, parts)) = target else { return write_files(out, class, &ledger, None) };
    let parts: Vec<String> = parts.iter().map(|part| part.id.clone()).collect();
    ensure!(
        class.columns.iter().any(|column| parts.contains(&column.part)),
        "{target} has no results in {}: run `grade-all` for it first",
        out.display()
    );
    write_files(out, class, &ledger, Some(&parts))
}

/// Opens the results in the folder `out`, and stores `roster` and the extensions of `worksheet` in it.
fn reopen(out: &Path, roster: Option<Roster>, worksheet: Option<Worksheet>) -> Result<(Gradebook, Ledger)> {
    ensure!(
        stored::exists(&out.join("grades.csv"))? || stored::exists(&out.join(ledger::FILE))?,
        "{} contains no results: give the folder that `grade-all` wrote",
        out.display()
    );
    let gradebook = Gradebook::open(out)?;
    let mut ledger = Ledger::open(out, &gradebook)?;
    ledger.update_roster(roster);
    ledger.use_new_teams();
    worksheet.iter().for_each(|worksheet| ledger.add_worksheet(worksheet));
    ledger.save(out)?;
    Ok((gradebook, ledger))
}

/// Stores in `ledger` which files the times in `submissions.csv` now apply to, so that they do not pass to other files
/// that later take their place.
fn remember_times(out: &Path, ledger: &mut Ledger, course: &Course) -> Result<()> {
    let policy = Policy::read_with_commits(out, course, &ledger.timelines).context(NOT_UPDATED)?;
    for target in Vec::from_iter(ledger.targets.keys().cloned()) {
        for (source, versions) in ledger.versions.get_mut(&target).into_iter().flatten() {
            *versions = download_times::dated(versions, &download_times::rows_for(&policy, &target, source));
        }
        let attempts = Attempt::attempts_for(ledger, &target, &policy).0.into_iter();
        let dated =
            attempts.filter(|attempt| attempt.time != attempt.details.and_then(|details| details.time));
        let dated = BTreeSet::from_iter(dated.map(|attempt| attempt.name.to_owned()));
        for (name, details) in ledger.details.get_mut(&target).into_iter().flatten() {
            details.is_dated = dated.contains(name);
        }
    }
    ledger.save(out)
}

/// Applies the instructor's files in `out`, and writes the gradebook, the import files, the feedback, an HTML
/// report for each graded assignment, and `index.html` for the assignment that was graded last.
///
/// # Errors
/// One of the instructor's files is invalid, or a file cannot be written.
pub fn write(
    out: &Path,
    gradebook: &Gradebook,
    ledger: &Ledger,
    course: &Course,
    config: &CourseConfig,
) -> Result<Scores> {
    write_files(out, compute(out, gradebook, ledger, course, config)?, ledger, None)
}

fn compute(
    out: &Path,
    gradebook: &Gradebook,
    ledger: &Ledger,
    course: &Course,
    config: &CourseConfig,
) -> Result<Class> {
    let policy = Policy::read_with_commits(out, course, &ledger.timelines);
    let class = policy.and_then(|policy| Class::compute(gradebook, ledger, course, config, &policy));
    class.context(NOT_UPDATED)
}

/// Writes the files of `class`. If `selected_parts` is given, the import files have only those parts.
fn write_files(
    out: &Path,
    class: Class,
    ledger: &Ledger,
    selected_parts: Option<&[String]>,
) -> Result<Scores> {
    if let Some(warning) = export::moodle_warning(&class) {
        anstream::eprintln!("grader: warning: {warning}");
    }
    for (file, text) in tables::FILES.iter().zip(export::export_files(&class, selected_parts)?) {
        put(&out.join(file), &text)?;
    }
    for (n, sheet) in class.scores.targets.iter().enumerate() {
        let page = page::render_with_cells(&class.scores, sheet, &class.unused_commits[n], &|row, part| {
            class.cells[row][part].result("excused")
        });
        put(&out.join(page::page_of(&sheet.target)), &page)?;
        if sheet.target == ledger.latest {
            put(&out.join("index.html"), &page)?;
        }
        feedback::write_feedback(out, &class, n)?;
    }
    Ok(class.scores)
}
