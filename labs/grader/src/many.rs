//! Grades everybody, and goes on where it was stopped.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use labs::report::text::say;

use crate::examiner::Examiner;
use crate::formats::put;
use crate::formats::result::Report;
use crate::gradebook::{Gradebook, Standing, plain};
use crate::progress::Progress;
use crate::report::{self, Entry, similar};

/// Grades `submissions` into the folder `out`. Status 0: every submission has its verdict, whatever that is; 3: some have none.
///
/// # Errors
/// A folder that cannot be written, or two submissions of one name.
pub fn grade_all(examiner: &mut Examiner, submissions: &[PathBuf], out: &Path) -> Result<u8> {
    let names = names(submissions)?;
    let (mut book, progress) = (Gradebook::open(out)?, Progress::new(names.len()));
    let mut without = BTreeMap::new();
    for (name, submission) in &names {
        progress.begin(&plain(name));
        match grade(examiner, &mut book, name, submission, &progress) {
            Ok(Done::Before) => progress.end("graded before", false),
            Ok(Done::Now(what)) => progress.end(&what, true),
            Err(error) => {
                progress.end(&format!("no verdict: {error:#}"), false);
                without.insert(name.clone(), format!("{error:#}"));
            }
        }
    }
    put(&out.join("index.html"), &page(examiner, &book, &names, &without)?)?;
    let (graded, rate) = progress.rate();
    say(format!(
        "{graded} graded, {rate:.0} an hour; {} without a verdict; open {} in a browser",
        without.len(),
        out.join("index.html").display()
    ));
    Ok(if without.is_empty() { 0 } else { 3 })
}

/// Submissions by the names of their files, which name their results.
///
/// # Errors
/// Two of one name.
pub fn names(submissions: &[PathBuf]) -> Result<BTreeMap<String, &Path>> {
    let mut names = BTreeMap::new();
    for submission in submissions {
        let name = submission.file_name().and_then(|name| name.to_str());
        let name = name.with_context(|| format!("{} has no name", submission.display()))?;
        let before = names.insert(name.to_owned(), submission.as_path());
        ensure!(before.is_none(), "two submissions are called {name}: rename one of them");
    }
    Ok(names)
}

enum Done {
    Before,
    Now(String),
}

fn grade(
    examiner: &mut Examiner,
    book: &mut Gradebook,
    name: &str,
    submission: &Path,
    progress: &Progress,
) -> Result<Done> {
    let digest = examiner.turn_to(submission)?;
    if book.has(name, &digest) {
        return Ok(Done::Before);
    }
    // What failed for want of memory or disk may well work a moment later.
    let graded = examiner.grade(submission, progress).or_else(|_| examiner.grade(submission, progress))?;
    book.add(name, &digest, &graded, &examiner.json(&graded), &examiner.seeds)?;
    Ok(Done::Now(format!("{}/{}", graded.points, graded.max)))
}

/// The page about everybody.
fn page(
    examiner: &Examiner,
    book: &Gradebook,
    names: &BTreeMap<String, &Path>,
    without: &BTreeMap<String, String>,
) -> Result<String> {
    let (mut entries, mut written) = (Vec::new(), Vec::new());
    for (name, submission) in names {
        let graded = book.grade(name).filter(|_| !without.contains_key(name));
        let Some(grade) = graded else {
            let why = without.get(name).cloned().unwrap_or_default();
            entries.push(Entry { name: plain(name), graded: Err(why) });
            continue;
        };
        let report =
            Report::read(&book.result(grade)?).with_context(|| format!("in the result of {name}"))?;
        // What was refused may be refused because nobody can read it.
        if grade.status != Standing::Refused {
            written.push((plain(name), similar::prints(&examiner.workshop.written(submission)?)));
        }
        entries.push(Entry { name: plain(name), graded: Ok((grade.clone(), report)) });
    }
    // Seals can be opened, and solutions get about.
    for part in examiner.course.target(examiner.target())?.1 {
        let ours = examiner.workshop.solutions().get(&part.id);
        written.extend(ours.map(|ours| (format!("our solution of {}", part.id), similar::prints(ours))));
    }
    let given = similar::prints(&examiner.workshop.handed_out());
    Ok(report::render(&entries, &similar::pairs(&written, &given)))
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
