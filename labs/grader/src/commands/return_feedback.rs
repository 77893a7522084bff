//! `grader return-feedback`: pushes each decided result to the repository of the commit that counts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result};
use labs::config::CourseConfig;
use labs::manifest::Course;
use labs::report::text::{count, say};

use crate::class::cells::{Cell, Column};
use crate::class::scores::number;
use crate::class::{self, ledger::Ledger};
use crate::output::platforms::summary;
use crate::results::store::ResultStore;
use crate::sources::collection::{Collection, FEEDBACK_BRANCH};
use crate::text::plain;

/// Pushes the feedback for `target` from the output folder `out` to the repositories of `collection`. Returns status 0 if
/// all pushes succeed, and 3 otherwise.
///
/// # Errors
/// `target` has no results, or one of the instructor's files is invalid.
pub fn return_feedback(
    collection: &Collection,
    out: &Path,
    target: &str,
    (course, config): (&Course, &CourseConfig),
) -> Result<u8> {
    let (target, class) =
        (config.target(course, target)?.0, class::compute(out, None, None, course, config)?);
    let index = class.scores.targets.iter().position(|sheet| sheet.target == target);
    let index =
        index.with_context(|| format!("{target} has no results in {}: grade it first", out.display()))?;
    let timelines = Ledger::open(out, &ResultStore::open(out)?)?.timelines;
    // The sections of each repository's page, by its address.
    let mut pages = BTreeMap::<&str, BTreeSet<String>>::new();
    for cells in &class.cells {
        let cells = class.columns.iter().zip(cells).filter(|(column, _)| column.targets.contains(&index));
        if cells.clone().any(|(_, cell)| cell.final_points.is_none()) {
            continue;
        }
        for (column, cell) in cells {
            let Some(commit) = &cell.commit else { continue };
            let timeline = timelines.get(&target, &commit.repository);
            let entry = class.scores.targets[index].entries.iter().find(|entry| entry.name == commit.name);
            let Some((timeline, (_, report))) = timeline.zip(entry.and_then(|entry| entry.grade())) else {
                continue;
            };
            let result = describe(column, cell, &commit.description, timeline.students().len() > 1);
            // The first character puts the results before the tests.
            let sections = [format!("\n{}\n", summary::preformatted_block(&result)), summary::render(report)];
            pages.entry(&timeline.address).or_default().extend(sections);
        }
    }
    let pages = pages.into_iter().map(|(address, sections)| (address, Vec::from_iter(sections).join("\n")));
    let (mut pushed, mut failed) = (0, 0);
    collection.push_feedback(&format!("{target}.md"), pages, |name, outcome| match outcome {
        Ok(()) => pushed += 1,
        Err(error) => {
            failed += 1;
            say(format!("{name}: {}", plain(&format!("{error:#}"))));
        }
    });
    let pushed = count(pushed, "repository has", "repositories have");
    say(format!("{pushed} feedback on the branch {FEEDBACK_BRANCH}; {failed} could not be pushed to"));
    Ok(if failed == 0 { 0 } else { 3 })
}

/// Describes one cell. A repository that `is_shared` must not show one student's extension or override to another.
fn describe(column: &Column, cell: &Cell, commit: &str, is_shared: bool) -> String {
    let (part, weight) = (&column.part, column.weight);
    match (is_shared, &cell.adjustment) {
        (true, _) => format!(
            "{part}: {} of {weight}, without late penalties and individual changes. Graded at {commit}.",
            number(cell.raw_points)
        ),
        (false, None) => format!("{part}: {} of {weight}. Graded at {commit}.", cell.result("excused")),
        (false, Some(why)) => {
            format!("{part}: {} of {weight} ({why}). Graded at {commit}.", cell.result("excused"))
        }
    }
}
