//! `grader grade-all`: grades all submissions of a class. An interrupted run continues where it stopped.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use labs::report::text::{count, say};

use super::gradebook::{rewrite, summarize};
use crate::class::{self, ledger::Ledger, rounds};
use crate::commands::progress::Progress;
use crate::files;
use crate::results::store::ResultStore;
use crate::similarity::winnowing::{self, Prints, SimilarPair, Source};
use crate::similarity::{Check, Code, Fingerprints};
use crate::sources::collection::Collection;
use crate::sources::download::{Download, Submission};
use crate::sources::roster::Roster;
use crate::submission::grader::Grader;
use crate::text::plain;

/// Grades all submissions in `download` into the folder `out`. Returns status 0 if all have a result, and 3 otherwise.
///
/// If `roster` is given, it replaces the roster that is stored in `out`. The similarity check also covers `others`,
/// each of which is the output folder or the submissions of another class.
///
/// # Errors
/// The folder cannot be read or written, or one of `others` has no submissions.
pub fn grade_download(
    grader: &mut Grader,
    download: &Download,
    roster: Option<Roster>,
    others: &[PathBuf],
    out: &Path,
) -> Result<u8> {
    let mut run = Run::new(grader, others, out)?;
    run.grade(download, roster)?;
    run.finish()
}

/// Does what [`grade_download`] does, for the commits of `collection` that the deadlines in `out` select.
///
/// # Errors
/// Those of [`grade_download`], or one of the instructor's files in `out` is invalid.
pub fn grade_collection(
    grader: &mut Grader,
    collection: &Collection,
    mut roster: Option<Roster>,
    others: &[PathBuf],
    out: &Path,
) -> Result<u8> {
    let (course, config) = (grader.course.clone(), grader.config.clone());
    let mut run = Run::new(grader, others, out)?;
    let target = run.target.clone();
    rounds::grade_in_rounds(collection, out, &target, (&course, &config), |commits| {
        run.grade(commits, roster.take())
    })?;
    run.finish()
}

/// One run of `grade-all`, which grades one or more downloads.
struct Run<'a> {
    grader: &'a mut Grader,
    out: &'a Path,
    target: String,
    similarity: Check,
    started_at: Instant,
    graded_count: usize,
    failed_count: usize,
}

impl<'a> Run<'a> {
    fn new(grader: &'a mut Grader, others: &[PathBuf], out: &'a Path) -> Result<Run<'a>> {
        ensure!(
            grader.absent_points() == 0,
            "this copy of the course lacks the hidden tests: grade the class with the course's own tree"
        );
        let target = grader.blank()?.target;
        let stored = Fingerprints::open(out, &target)?;
        let mut similarity = Check::new(&grader.build_dir, &grader.course, &target, stored)?;
        for other in others {
            let other_class = other_class_fingerprints(grader, &similarity, other, &target)
                .context("in the class to compare with")?;
            let other_class = other_class
                .into_iter()
                .map(|(name, fingerprints)| (format!("{}: {name}", other.display()), fingerprints));
            similarity.fingerprints.others.extend(other_class);
        }
        Ok(Run {
            grader,
            out,
            target,
            similarity,
            started_at: Instant::now(),
            graded_count: 0,
            failed_count: 0,
        })
    }

    fn grade(&mut self, download: &Download, roster: Option<Roster>) -> Result<()> {
        download.skipped.iter().for_each(|(name, reason)| say(format!("skipped {}: {reason}", plain(name))));
        if download.with_code().next().is_some() {
            self.grader.check_course(download.with_code().map(|(_, path)| path))?;
        }
        let progress = Progress::new(download.with_code().count());
        let is_git = !download.timelines.is_empty();
        class::record_run(self.out, &self.target, download, roster, |results, submission, path| {
            progress.begin(&submission.name);
            let outcome = grade(self.grader, results, submission, path, is_git, &progress)
                .map_err(|error| format!("{error:#}"));
            match &outcome {
                Ok(None) => progress.end("already graded", false),
                Ok(Some(points)) => progress.end(points, true),
                Err(error) => progress.end(&format!("not graded: {}", plain(error)), false),
            }
            self.failed_count += usize::from(outcome.is_err());
            // Code is compared whether or not it has a result.
            let code = match self.grader.selected_submission().filter(|_| outcome.is_ok()) {
                Some(prepared) if !prepared.written.is_empty() => Code::of(prepared),
                _ => Code::read(path, &self.grader.build_dir.preparer.rules),
            };
            self.similarity.add(&submission.name, &code);
            outcome.map(|points| points.is_some())
        })?;
        self.graded_count += progress.rate().0 as usize;
        Ok(())
    }

    /// Looks for similar submissions, writes the gradebook, and returns the exit status.
    fn finish(self) -> Result<u8> {
        let Run { grader, out, target, similarity, graded_count, failed_count, .. } = self;
        let rate = graded_count as f64 / self.started_at.elapsed().as_secs_f64().max(0.001) * 3600.0;
        let mut ledger = Ledger::open(out, &ResultStore::open(out)?)?;
        similarity.update(&mut ledger.targets.entry(target.clone()).or_default().similar);
        similarity.fingerprints.save(out, &target)?;
        ledger.save(out)?;
        class::record_current_tests(out, grader.build_dir.root(), &grader.course, &grader.config)?;
        let scores = rewrite(out, None, None, &grader.course, &grader.config)?;
        let graded = count(graded_count, "submission", "submissions");
        say(format!("graded {graded} ({rate:.0} per hour); {failed_count} could not be graded"));
        let sheet = scores.targets.iter().find(|sheet| sheet.target == target);
        say(describe_matches(sheet.map_or(&[], |sheet| &sheet.similar), similarity.has_references()));
        summarize(&scores, out);
        Ok(if failed_count == 0 { 0 } else { 3 })
    }
}

/// Returns the line that counts the similar `pairs` on the class page.
fn describe_matches(pairs: &[SimilarPair], has_references: bool) -> String {
    let [copies, solved, of_others] = [Source::Reference, Source::SolvedTree, Source::OtherSolution]
        .map(|source| winnowing::matched_with(pairs, source).len());
    let mut line = match has_references {
        true => {
            format!("{} the reference solution", count(copies, "submission matches", "submissions match"))
        }
        false => "this copy of the course has no reference solution to compare with".to_owned(),
    };
    if solved > 0 {
        line += &format!(", and {} it from a tree that was handed out solved", count(solved, "has", "have"));
    }
    if of_others > 0 {
        line += &format!("; {} another of our solutions", count(of_others, "matches", "match"));
    }
    let others = pairs.iter().filter(|pair| pair.source() == Source::Submission).count();
    format!("{line}; {} similar", count(others, "pair of submissions is", "pairs of submissions are"))
}

/// Grades one submission and returns its points as text, or `None` if its stored result is still current. A
/// submission that `is_commit` also takes the result of equal code.
fn grade(
    grader: &mut Grader,
    results: &mut ResultStore,
    submission: &Submission,
    path: &Path,
    is_commit: bool,
    progress: &Progress,
) -> Result<Option<String>> {
    if let Some(error) = &submission.error {
        bail!("{error}");
    }
    let digest = grader.select_submission(path)?;
    if results.has(&submission.name, &digest)
        || is_commit && results.reuse(&submission.name, &digest, &grader.seeds)?
    {
        return Ok(None);
    }
    // A failure for lack of memory or disk space may be temporary, so it is retried once.
    let graded = grader.grade(path, progress).or_else(|_| grader.grade(path, progress))?;
    results.add(&submission.name, &digest, &graded, &grader.json(&graded), &grader.seeds)?;
    Ok(Some(format!("{}/{}", graded.points, graded.max)))
}

/// Returns the fingerprints in the output folder `other`, or those of the submissions in it.
fn other_class_fingerprints(
    grader: &Grader,
    similarity: &Check,
    other: &Path,
    target: &str,
) -> Result<BTreeMap<String, Prints>> {
    if files::exists(&other.join("grades.csv"))? && files::exists(&other.join(class::ledger::FILE))? {
        return Fingerprints::of_other_class(other, target);
    }
    let download = Download::open(other, &[])?;
    let (total, mut code_by_name) = (download.with_code().count() as u64, BTreeMap::new());
    let progress = progress::Progress::new("reading the other class", total);
    for (submission, path) in download.with_code() {
        progress.update(code_by_name.len() as u64, submission.name.clone());
        let code = Code::read(path, &grader.build_dir.preparer.rules);
        code_by_name.insert(submission.name.clone(), similarity.prints(&code));
    }
    Ok(code_by_name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn submissions_with_the_same_file_name_are_rejected() {
        let submissions = ["a/alice.zip", "a/bob.zip", "b/alice.zip"].map(PathBuf::from);
        assert_eq!(Download::of_paths(&submissions[..2]).unwrap().submissions.len(), 2);
        assert!(Download::of_paths(&submissions).err().unwrap().to_string().contains("alice.zip"));
    }
}
