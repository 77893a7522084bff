//! Grades all submissions of a class. An interrupted run continues where it stopped.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use labs::report::text::{count, say};

use crate::class::ledger::Ledger;
use crate::class::{self, scores::Scores};
#[doc(hidden)]
pub use crate::download::by_name as names;
use crate::download::{Download, Submission};
use crate::gradebook::{Gradebook, Standing, plain};
use crate::grading::Grader;
use crate::progress::Progress;
use crate::report::similar::{self, Alike};
use crate::roster::Roster;

/// Grades `submissions` into the folder `out`. Returns status 0 if all have a result, and 3 otherwise.
///
/// # Errors
/// The folder cannot be written, or two submissions have the same name.
pub fn grade_all(grader: &mut Grader, submissions: &[PathBuf], out: &Path) -> Result<u8> {
    grade_download(grader, &Download::of_paths(submissions)?, None, out)
}

/// Grades all submissions in the bulk download `download` into the folder `out`, and returns the same status
/// as [`grade_all`]. If `roster` is given, it replaces the roster that is stored in `out`.
///
/// # Errors
/// The folder cannot be read or written.
pub fn grade_download(
    grader: &mut Grader,
    download: &Download,
    roster: Option<Roster>,
    out: &Path,
) -> Result<u8> {
    let (mut book, target) = (Gradebook::open(out)?, grader.blank()?.target);
    let mut ledger = Ledger::open(out, &book)?;
    ledger.update_roster(roster);
    ledger.begin(&target, download);
    ledger.save(out)?;
    download.skipped.iter().for_each(|(name, why)| say(format!("skipped {}: {why}", plain(name))));
    let (progress, mut failed) = (Progress::new(download.with_code().count()), 0);
    for (submission, path) in download.with_code() {
        progress.begin(&submission.name);
        let outcome =
            grade(grader, &mut book, submission, path, &progress).map_err(|error| format!("{error:#}"));
        match &outcome {
            Ok(None) => progress.end("already graded", false),
            Ok(Some(points)) => progress.end(points, true),
            Err(error) => progress.end(&format!("not graded: {}", plain(error)), false),
        }
        failed += usize::from(outcome.is_err());
        let is_new = outcome != Ok(None);
        ledger.finish(&submission.name, &download.source, outcome.map(|_| is_new));
        if is_new {
            ledger.save(out)?;
        }
    }
    let (graded, rate) = progress.rate();
    drop(progress);
    let pairs = &mut ledger.targets.entry(target.clone()).or_default().similar;
    // Keep the similar pairs from earlier downloads, because this run cannot compare those submissions again.
    pairs
        .retain(|pair| !pair.names.iter().any(|name| download.with_code().any(|(new, _)| new.name == *name)));
    pairs.extend(compare(grader, &book, download, &target)?);
    pairs.sort_by_key(|pair| std::cmp::Reverse(pair.percent));
    ledger.save(out)?;
    let scores = class::write(out, &book, &ledger, &grader.course, &grader.config)?;
    let graded = count(graded as usize, "submission", "submissions");
    say(format!("graded {graded} ({rate:.0} per hour); {failed} could not be graded"));
    summarize(&scores, out);
    Ok(if failed == 0 { 0 } else { 3 })
}

/// Prints how many problems of each kind need the instructor's attention, and the paths of the gradebook and
/// of the HTML report on the class.
pub fn summarize(scores: &Scores, out: &Path) {
    for sheet in scores.targets.iter().filter(|sheet| !sheet.actions.is_empty()) {
        let mut counts = BTreeMap::new();
        sheet.actions.iter().for_each(|action| *counts.entry(action.problem).or_insert(0) += 1);
        let counts: Vec<_> =
            counts.iter().map(|(kind, n)| format!("{}: {n}", kind.title().to_lowercase())).collect();
        say(format!("{} needs action from the instructor ({})", plain(&sheet.target), counts.join(", ")));
    }
    let [table, page] = ["gradebook.csv", "index.html"].map(|file| out.join(file));
    say(format!(
        "the grades of {} are in {}; open {} in a browser for the report",
        count(scores.rows.len(), "student", "students"),
        table.display(),
        page.display()
    ));
}

/// Grades one submission and returns its points as text, or `None` if its stored result is still current.
fn grade(
    grader: &mut Grader,
    book: &mut Gradebook,
    submission: &Submission,
    path: &Path,
    progress: &Progress,
) -> Result<Option<String>> {
    if let Some(error) = &submission.error {
        bail!("{error}");
    }
    let digest = grader.turn_to(path)?;
    if book.has(&submission.name, &digest) {
        return Ok(None);
    }
    // A failure for lack of memory or disk space may be temporary, so it is retried once.
    let graded = grader.grade(path, progress).or_else(|_| grader.grade(path, progress))?;
    book.add(&submission.name, &digest, &graded, &grader.json(&graded), &grader.seeds)?;
    Ok(Some(format!("{}/{}", graded.points, graded.max)))
}

/// Finds similar code, as a plagiarism check: compares the submissions of `download` with each other and with
/// the reference solution.
fn compare(grader: &Grader, book: &Gradebook, download: &Download, target: &str) -> Result<Vec<Alike>> {
    let mut written = Vec::new();
    for (submission, path) in download.with_code() {
        // A rejected submission may be unreadable, or unsafe to parse.
        let is_accepted =
            book.grade_for(&submission.name, target).is_some_and(|grade| grade.status != Standing::Refused);
        if let Some(Ok(files)) = is_accepted.then(|| grader.build_dir.written(path)) {
            written.push((submission.name.clone(), similar::prints(&files)));
        }
    }
    // Also compare with the reference solution: students can decode obfuscated parts, and solutions get
    // shared.
    for part in grader.course.target(grader.target())?.1 {
        let ours = grader.build_dir.solutions().get(&part.id);
        written.extend(
            ours.map(|ours| (format!("the reference solution of {}", part.id), similar::prints(ours))),
        );
    }
    let mut pairs = similar::pairs(&written, &similar::prints(&grader.build_dir.handed_out()));
    pairs.retain(|pair| download.with_code().any(|(submission, _)| pair.names.contains(&submission.name)));
    Ok(pairs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_of_two_submissions_never_have_one_name() {
        let submissions = ["a/alice.zip", "a/bob.zip", "b/alice.zip"].map(PathBuf::from);
        assert_eq!(names(&submissions[..2]).unwrap().len(), 2);
        assert!(names(&submissions).unwrap_err().to_string().contains("alice.zip"));
    }
}
