//! `make handin`: checks a student's tree and writes the archive to submit.

use std::path::Path;

use anyhow::{Context, Result};
use course::config::CourseConfig;
use course::handout;
use course::manifest::{Course, Part};
use course::tree::{Content, Files, MARK};

use crate::grade::build::Build;
use crate::grade::{Selection, TestKind};
use crate::home::StudentTree;
use crate::report::text::{BAD, GOOD, paint, say, width};
use crate::report::{explain, notes};
use crate::submission::Note;
use crate::submission::unused::HANDIN;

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
    let config = CourseConfig::load(root, &course)?;
    let parts = match target {
        Some(target) => config.target(&course, target)?.1,
        None => config.graded_parts(&course).collect(),
    };
    let suites = if target.is_some() { Part::suites(&parts) } else { changed_suites(&tree, &parts)? };
    let (mut accepted, mut rejected) = (0, 0);
    for suite in &suites {
        let parts: Vec<&Part> = parts.iter().copied().filter(|part| part.suite == *suite).collect();
        let (accepted_parts, rejected_parts) = parts.split_at(count_accepted(root, &tree, suite, &parts)?);
        let ids = |parts: &[&Part]| parts.iter().map(|part| &*part.id).collect::<Vec<_>>().join(", ");
        if !accepted_parts.is_empty() {
            say(paint(GOOD, format!("The grader accepts this tree for {}.", ids(accepted_parts))));
        }
        if !rejected_parts.is_empty() {
            say(paint(BAD, format!("The grader would give 0 points for {}.", ids(rejected_parts))));
        }
        (accepted, rejected) = (accepted + accepted_parts.len(), rejected + rejected_parts.len());
    }
    let file = root.join(HANDIN);
    if accepted == 0 {
        let stale_archive_note = if file.exists() {
            format!(" The existing {HANDIN} holds older work and was not updated.")
        } else {
            String::new()
        };
        say(format!("No archive was written.{stale_archive_note}"));
        return Ok(2);
    }
    let is_needed =
        |file: &Path| tree.rules.is_source(file) || [MARK, handout::FILE].map(Path::new).contains(&file);
    let files = tree.sources.iter().filter(|(file, _)| is_needed(file));
    let files: Files = files.map(|(file, bytes)| (file.to_owned(), Content::new(bytes))).collect();
    std::fs::write(&file, handout::zip(&files)?)
        .with_context(|| format!("cannot write {}", file.display()))?;
    say(format!(
        "Wrote {HANDIN}: submit this file. The tests were not run; `make progress` shows your last results."
    ));
    Ok(if rejected == 0 { 0 } else { 2 })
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
/// `parts` are parts of that suite, in course order. Returns for how many of them, from the first, the grader
/// would accept the tree.
fn count_accepted(root: &Path, tree: &StudentTree, suite: &str, parts: &[&Part]) -> Result<usize> {
    let Build::Broken(errors) =
        Selection::of_parts(root, suite, parts, &[TestKind::Unit]).build(root, &[])?
    else {
        let found = tree.check(&[suite], true)?;
        notes::print(&found);
        return Ok(if found.iter().any(Note::is_rejection) { 0 } else { parts.len() });
    };
    let is_students = tree.rules.course().student_crates().contains(errors.crate_name.as_str());
    say(explain::compile_errors(&errors, is_students, width()));
    for count in (1..=parts.len()).rev() {
        if let Some((_, found)) = tree.without_later_parts(&parts[..count], &errors)? {
            notes::print(&found);
            return Ok(count);
        }
    }
    // The errors may come from edits to given code, which the grader undoes.
    if tree.assemble(&[suite])?.may_break_build {
        let found = tree.check(&[suite], true)?;
        if !found.iter().any(Note::is_rejection) {
            notes::print(&found);
            return Ok(parts.len());
        }
    }
    notes::print(&tree.check(&[suite], false)?);
    Ok(0)
}
