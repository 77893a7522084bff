//! The rules that turn the stored results of a class into one cell per student and part.
//!
//! | file | what it does |
//! |---|---|
//! | [`ledger`] | remembers the roster, the submitters and the times of attempts, in `class.toml` |
//! | [`remembered`] | keeps the seeds and the course that the folder was graded with |
//! | `enrolment` | remembers dropped students, and the first match of each submission |
//! | `timelines` | remembers what each collection of a class on git has seen |
//! | `policy` | reads the instructor's deadlines, extensions, overrides and corrections |
//! | `download_times` | dates each version of a download |
//! | `attempts` | orders a student's submissions in time |
//! | `owners` | assigns submissions to students |
//! | `roster_change` | keeps those assignments when the roster is replaced |
//! | `memberships` | finds the repositories that the rosters give to a student |
//! | `git` | chooses the repository and the commit that count |
//! | [`rounds`] | asks for the commits that those rules still need graded |
//! | `choice` | chooses the submission that counts in an assignment |
//! | `schedule` | finds each student's deadlines, and counts late days |
//! | [`calendar`] | finds the times at which the staff's job must collect |
//! | `cells` | computes the raw points, the late penalty and the result of each part |
//! | [`actions`] | defines the entries under "Needs action" |
//! | `copies` | turns similar submissions into entries about students |
//! | `released` | lists the cells that have changed since they were returned or written for import |
//! | `terms` | keeps the results of one term out of the next |
//! | [`scores`] | combines these steps |
//!
//! All of them follow one rule: a cell is either right, or empty with an entry.

pub mod actions;
mod attempts;
pub mod calendar;
pub(crate) mod cells;
mod choice;
pub(crate) mod copies;
mod download_times;
mod enrolment;
pub mod entry;
mod git;
mod index;
pub mod ledger;
mod memberships;
mod owners;
mod policy;
pub(crate) mod released;
pub mod remembered;
mod roster_change;
pub mod rounds;
mod schedule;
pub mod scores;
mod terms;
mod timelines;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use course::config::CourseConfig;
use course::manifest::Course;

use crate::files;
use crate::results::store::ResultStore;
use crate::sources::download::worksheet::Worksheet;
use crate::sources::download::{Download, Submission};
use crate::sources::roster::Roster;
use crate::sources::roster::index::Index;
use crate::submission::test_version::TestVersion;
use attempts::Attempt;
pub(crate) use git::NOT_FETCHED;
use ledger::Ledger;
pub(crate) use policy::FILES as POLICY_FILES;
use policy::Policy;
use released::Released;
use scores::Class;

/// The error of a submission that a run has not reached.
const INTERRUPTED: &str = "this submission is not graded yet: run `grade-all` again";
/// The context of an error in one of the instructor's files.
const NOT_UPDATED: &str = "the gradebook was not updated; correct this, and run `make gradebook`";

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
    Policy::read(out, course)?.check_time_zone(out)
}

/// Checks that the instructor's files in `out` can grade the class of `roster` on git, and changes nothing. Returns the
/// mistakes that the gradebook would report only as entries.
///
/// # Errors
/// A file is invalid, names an unknown student, or has the deadlines of another term than the results in `out`.
pub fn check_files(
    out: &Path,
    roster: Roster,
    course: &Course,
    config: &CourseConfig,
) -> Result<Vec<String>> {
    let mut ledger = Ledger::open(out, &ResultStore::open(out)?)?;
    let policy = Policy::read_with_commits(out, course, &ledger.timelines)?;
    policy.check_time_zone(out)?;
    ensure!(
        !policy.deadlines.is_empty(),
        "{} has no deadline: add a row",
        out.join(policy::DEADLINES).display()
    );
    ledger.check_term(&policy, course)?;
    ledger.update_roster(Some(roster));
    let students = ledger.history().map(|history| history.everyone.students).unwrap_or_default();
    schedule::Exceptions::new(&policy, &ledger, &students)?;
    let index = Index::new(&students);
    for row in policy.corrections.iter().filter(|row| !row.students.is_empty() && !row.is_ignored()) {
        owners::students_named_in(&index, &row.students).context(row.at.clone())?;
    }
    let omitted = policy.deadlines.iter().filter_map(|row| {
        config.target(course, &row.scope.target).err().map(|error| format!("{}: {error}", row.at))
    });
    let unread = policy.unread.iter().map(|(file, entry)| format!("in {file}: {entry}"));
    Ok(omitted.chain(unread).chain(policy.extensions.iter().filter_map(policy::Extension::mistake)).collect())
}

/// Removes those of `actions` that the instructor has acknowledged in the output folder `out`.
pub(crate) fn remove_acknowledged(out: &Path, course: &Course, actions: &mut Vec<actions::Action>) {
    if let Ok(policy) = Policy::read_tables(out, course, &[policy::ACKNOWLEDGED]) {
        actions.retain(|action| !policy.acknowledges(action));
    }
}

/// Records the tests that the course at `root` now has for each assignment in the output folder `out`. The next
/// gradebook then reports the results of other tests, and links to that course's book.
///
/// # Errors
/// The course or the folder cannot be read.
pub fn record_current_tests(out: &Path, root: &Path, course: &Course, config: &CourseConfig) -> Result<()> {
    let (_, mut ledger) = reopen(out, None, None)?;
    for target in ledger.targets.keys() {
        let Ok((_, parts)) = config.target(course, target) else { continue };
        ledger.current_tests.insert(target.clone(), TestVersion::of(root, config, &parts, &course.parts)?);
    }
    ledger.book = relative_path(&out.canonicalize()?, &root.join("docs/src")).display().to_string();
    ledger.save(out)
}

/// Returns the path that leads from the folder `from` to `to`. Both are absolute.
fn relative_path(from: &Path, to: &Path) -> PathBuf {
    let common = from.iter().zip(to).take_while(|(left, right)| left == right).count();
    from.iter().skip(common).map(|_| "..".as_ref()).chain(to.iter().skip(common)).collect()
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
    mut grade: impl FnMut(&mut ResultStore, &Submission, &Path) -> Result<bool, String>,
) -> Result<()> {
    let mut results = ResultStore::open(out)?;
    let mut ledger = Ledger::open(out, &results)?;
    let download = ledger.with_stored_names(target, download);
    ledger.update_roster(roster);
    ledger.remember_replaced_points(target, &download, &results)?;
    ledger.begin(target, &download);
    ledger.timelines.save(out, target, &download.timelines)?;
    // If the run is interrupted, a result for other files of the same name must not count.
    for (submission, _) in download.with_code() {
        ledger.finish(&submission.name, &download.source, Err(INTERRUPTED.to_owned()));
    }
    ledger.save(out)?;
    for (submission, path) in download.with_code() {
        let outcome = grade(&mut results, submission, path);
        let is_new = outcome != Ok(false);
        let grade = results.grade_for(&submission.name, target).filter(|_| outcome.is_ok());
        if let Some(tests) = grade.and_then(|grade| TestVersion::in_digest(&grade.digest)) {
            ledger.current_tests.insert(target.to_owned(), tests.clone());
            ledger.graded_tests.insert(target.to_owned(), tests);
        }
        ledger.finish(&submission.name, &download.source, outcome);
        if is_new {
            ledger.save(out)?;
        }
    }
    ledger.save(out)
}

/// Applies the instructor's files in the folder `out` to its results. `roster` replaces the stored roster, and the
/// extensions of `worksheet` are added to the stored ones. The caller adds the cells that it releases, and saves them.
pub(crate) fn compute(
    out: &Path,
    roster: Option<Roster>,
    worksheet: Option<Worksheet>,
    course: &Course,
    config: &CourseConfig,
) -> Result<(Class, Released)> {
    let (results, mut ledger) = reopen(out, roster, worksheet)?;
    let policy = Policy::read_with_commits(out, course, &ledger.timelines).context(NOT_UPDATED)?;
    remember_times(&mut ledger, &policy);
    ledger.remember_term(&results, Some((&policy, course)));
    ledger.save(out)?;
    let mut class = Class::compute(&results, &ledger, course, config, &policy).context(NOT_UPDATED)?;
    let mut released = Released::open(out, &class, course)?;
    released.report(&mut class, &policy);
    class.apply_acknowledgements(&policy);
    Ok((class, released))
}

/// Opens the results in the folder `out`, and stores `roster` and the extensions of `worksheet` in it.
fn reopen(out: &Path, roster: Option<Roster>, worksheet: Option<Worksheet>) -> Result<(ResultStore, Ledger)> {
    ensure!(
        files::exists(&out.join("grades.csv"))? || files::exists(&out.join(ledger::FILE))?,
        "{} contains no results: give the folder that `grade-all` wrote",
        out.display()
    );
    let results = ResultStore::open(out)?;
    let mut ledger = Ledger::open(out, &results)?;
    ledger.update_roster(roster);
    ledger.use_new_teams();
    worksheet.iter().for_each(|worksheet| ledger.add_worksheet(worksheet));
    ledger.save(out)?;
    Ok((results, ledger))
}

/// Stores in `ledger` which files the times in `submissions.csv` now apply to, so that they do not pass to other files
/// that later take their place.
fn remember_times(ledger: &mut Ledger, policy: &Policy) {
    for target in Vec::from_iter(ledger.targets.keys().cloned()) {
        for (source, versions) in ledger.versions.get_mut(&target).into_iter().flatten() {
            *versions = download_times::dated(versions, &download_times::rows_for(policy, &target, source));
        }
        let attempts = Attempt::attempts_for(ledger, &target, policy).into_iter();
        let dated =
            attempts.filter(|attempt| attempt.time != attempt.details.and_then(|details| details.time));
        let dated = BTreeSet::from_iter(dated.map(|attempt| attempt.name.to_owned()));
        for (name, details) in ledger.details.get_mut(&target).into_iter().flatten() {
            details.is_dated = dated.contains(name);
        }
    }
}
