//! The last lines of a student's run: the first failure, the score and the next step.
//!
//! They fit on a screen of 24 rows, and nothing is printed after them. Other output, of any length, comes before.

use std::path::Path;

use anyhow::Result;
use course::manifest::{Course, Part};

use crate::grade::{Graded, Options, TestResult};
use crate::progress;
use crate::report::summary::{self, Space};
use crate::report::text::{BAD, paint, rows, say, screen_width};
use crate::report::{causes, explain, scorecard, screen};

/// Prints the end of the run in which `parts` of the tree at `root` were `graded`.
///
/// # Errors
/// The tree cannot be read.
pub fn print(
    root: &Path,
    course: &Course,
    parts: &[&Part],
    graded: &Graded,
    options: &Options,
) -> Result<()> {
    say(text(root, course, parts, graded, options, current_space(0))?);
    Ok(())
}

/// Prints the report of the failed test `result`, and its summary if it is long. One more line may follow.
pub fn print_failure(course: &Course, result: &TestResult, options: &Options) {
    say(explain::report(result, options, Some(course)));
    summary::of_failure(result, options, Some(course), &current_space(2)).lines().for_each(say);
}

fn current_space(rows_below: usize) -> Space {
    Space { width: screen_width(), above: screen::last_rows(), below: rows_below }
}

fn text(
    root: &Path,
    course: &Course,
    parts: &[&Part],
    graded: &Graded,
    options: &Options,
    space: Space,
) -> Result<String> {
    let run_summary = progress::run_summary(root, course, parts, graded)?;
    let mut lines = vec![scorecard::total(graded)];
    lines.extend(run_summary.lines);
    if let Some(note) = graded.notes.iter().find(|note| note.is_rejection()) {
        let place = if note.at.is_empty() { "the rules" } else { &note.at };
        lines.push(paint(BAD, format!("The grader would reject this tree: see the note on {place} above.")));
    }
    let lines = lines.join("\n");
    let space = Space { below: rows(&lines, space.width).len(), ..space };
    let summary = match (causes::first(&graded.tests), run_summary.unwritten) {
        (Some(test), _) if test.has_failed() => summary::of_failure(test, options, Some(course), &space),
        (Some(test), Some(function)) => summary::of_unwritten(test, &function, options, course, &space),
        _ => graded.broken.iter().map(|errors| summary::of_compile_errors(errors, &space)).collect(),
    };
    Ok(summary + &lines)
}

#[cfg(test)]
mod tests;
