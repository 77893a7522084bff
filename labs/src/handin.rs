//! `make handin`: checks a student's tree and writes the archive to submit.

use std::path::Path;

use anyhow::{Context, Result};

use crate::config::CourseConfig;
use crate::grade::build::{self, Build};
use crate::home::StudentTree;
use crate::manifest::{Course, Part};
use crate::report::text::{BAD, GOOD, paint, say, width};
use crate::report::{explain, notes};
use crate::stamp::MARK;
use crate::stamp::tree::{Content, Files};
use crate::submission::{Note, handout};

/// The file name of the archive that a student submits. `make handin` writes it to the top folder of the
/// student's repository.
pub const FILE: &str = "handin.zip";

/// Checks whether the grader would accept the student's tree at `root`, and writes the archive to submit.
/// `target` names the course parts to check, such as `2a`. By default, they are the parts in the crates that
/// the student has changed. No archive is written if the grader would accept the tree for none of them.
///
/// Returns the exit status: 0 if the grader would accept the tree for all checked parts, and 2 otherwise.
///
/// # Errors
/// The tree is not a student's, the target does not exist, or the archive cannot be written.
pub fn handin(root: &Path, target: Option<&str>) -> Result<u8> {
    let tree = StudentTree::open(root)?.context(
        "this is the course's own tree, which has the solutions and cannot be submitted: `make lab` creates \
         a student tree",
    )?;
    let course = Course::load(root)?;
    let (_, parts) = CourseConfig::load(root, &course)?.target(&course, target.unwrap_or("course"))?;
    let suites = if target.is_some() { Part::suites(&parts) } else { changed_suites(&tree, &parts)? };
    let mut accepted = 0;
    for suite in &suites {
        let ids: Vec<&str> = parts.iter().filter(|part| part.suite == *suite).map(|part| &*part.id).collect();
        if is_accepted(root, &tree, suite)? {
            accepted += 1;
            say(paint(GOOD, format!("The grader accepts this tree for {}.", ids.join(", "))));
        } else {
            say(paint(BAD, format!("The grader would give 0 points for {}.", ids.join(", "))));
        }
    }
    let file = root.join(FILE);
    if accepted == 0 {
        let older = if file.exists() {
            format!(" The existing {FILE} holds older work and was not updated.")
        } else {
            String::new()
        };
        say(format!("No archive was written.{older}"));
        return Ok(2);
    }
    let is_needed =
        |file: &Path| tree.rules.is_source(file) || [MARK, handout::FILE].map(Path::new).contains(&file);
    let files = tree.sources.iter().filter(|(file, _)| is_needed(file));
    let files: Files = files.map(|(file, bytes)| (file.to_owned(), Content::new(bytes))).collect();
    std::fs::write(&file, handout::zip(&files)?)
        .with_context(|| format!("cannot write {}", file.display()))?;
    say(format!(
        "Wrote {FILE}: submit this file. The tests were not run; `make progress` shows your last results."
    ));
    Ok(if accepted == suites.len() { 0 } else { 2 })
}

/// Returns the test suites to check a submission with, when the student has not named a course part. For each
/// crate that the student has changed, picks the smallest suite that compiles that crate. A suite's size is
/// the number of student crates that it compiles.
fn changed_suites<'a>(tree: &StudentTree, parts: &[&'a Part]) -> Result<Vec<&'a str>> {
    let mut suites = Vec::new();
    for suite in Part::suites(parts) {
        suites.push((suite, tree.rules.folders_of(suite)?));
    }
    suites.sort_by_key(|(_, folders)| folders.len());
    let (mut chosen, mut covered) = (Vec::new(), Vec::new());
    for (suite, folders) in &suites {
        if folders.iter().any(|folder| !covered.contains(folder) && tree.has_changes_in(folder)) {
            chosen.push(*suite);
        }
        covered.extend(folders);
    }
    if chosen.is_empty() {
        say("You have not changed any source file yet.");
        chosen.extend(suites.first().map(|(suite, _)| *suite));
    }
    Ok(chosen)
}

/// Builds the test suite `suite` in the student's tree, checks the submission rules, and prints any problems.
/// Returns whether the code compiles and the grader would accept it.
fn is_accepted(root: &Path, tree: &StudentTree, suite: &str) -> Result<bool> {
    let built = build::build(root, suite)?;
    if let Build::Broken(errors) = &built {
        let is_students = tree.rules.course().student_crates().contains(errors.crate_name.as_str());
        say(explain::compile_errors(errors, is_students, width()));
    }
    let compiles = matches!(built, Build::Done { .. });
    let found = tree.check(&[suite], compiles)?;
    notes::print(&found);
    Ok(compiles && !found.iter().any(Note::is_rejection))
}
