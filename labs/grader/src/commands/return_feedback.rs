//! `grader return-feedback`: pushes each decided result to the repository of the commit that counts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result};
use course::config::CourseConfig;
use course::manifest::Course;
use labs::report::text::{count, say};

use crate::class::cells::{Cell, Column};
use crate::class::scores::{Class, number};
use crate::class::{self, ledger::Ledger};
use crate::output::platforms::summary;
use crate::results::store::ResultStore;
use crate::sources::collection::{Collection, FEEDBACK_BRANCH, Remote, submitter};
use crate::text::plain;

/// The feedback for one repository.
#[derive(Default)]
struct Page {
    sections: BTreeSet<String>,
    /// The row and the column of each cell on the page.
    cells: Vec<(usize, usize)>,
}

/// Pushes the feedback for `target` from the output folder `out` to the repositories of `collection`, except those whose
/// addresses are in `served`. Adds the address of each successful push to it, and returns the name and the error of each
/// other repository.
///
/// # Errors
/// `target` has no results, or one of the instructor's files is invalid.
pub fn return_feedback(
    (collection, remote): (&Collection, &Remote),
    out: &Path,
    target: &str,
    (course, config): (&Course, &CourseConfig),
    served: &mut BTreeSet<String>,
) -> Result<Vec<(String, String)>> {
    let target = config.target(course, target)?.0;
    let (class, mut released) = class::compute(out, None, None, course, config)?;
    let index = class.scores.targets.iter().position(|sheet| sheet.target == target);
    let index =
        index.with_context(|| format!("{target} has no results in {}: grade it first", out.display()))?;
    let ledger = Ledger::open(out, &ResultStore::open(out)?)?;
    let mut pages = readdress(pages(&class, index, &ledger), &class, collection);
    pages.retain(|address, _| !served.contains(address));
    let texts =
        pages.iter().map(|(address, page)| (&**address, Vec::from_iter(page.sections.clone()).join("\n")));
    let mut errors = Vec::new();
    collection.push_feedback(
        remote,
        &format!("{target}.md"),
        texts,
        |address, name, outcome| match outcome {
            Ok(()) => {
                served.insert(address.to_owned());
                pages[address]
                    .cells
                    .iter()
                    .for_each(|(row, column)| released.add_feedback(&class, *row, *column));
            }
            Err(error) => errors.push((name.to_owned(), plain(&format!("{error:#}")))),
        },
    );
    released.save(out)?;
    errors.iter().for_each(|(name, error)| say(format!("{name}: {error}")));
    let pushed = count(pages.len() - errors.len(), "repository has", "repositories have");
    say(format!(
        "{pushed} feedback on the branch {FEEDBACK_BRANCH}; {} could not be pushed to",
        errors.len()
    ));
    Ok(errors)
}

/// Returns the page of each repository for the assignment with `index`, by its address.
fn pages<'a>(class: &Class, index: usize, ledger: &'a Ledger) -> BTreeMap<&'a str, Page> {
    let (sheet, mut pages) = (&class.scores.targets[index], BTreeMap::<&str, Page>::new());
    let columns =
        Vec::from_iter((0..class.columns.len()).filter(|n| class.columns[*n].targets.contains(&index)));
    for (row, cells) in class.cells.iter().enumerate() {
        if columns.iter().any(|n| cells[*n].final_points.is_none()) {
            continue;
        }
        for n in columns.iter().copied() {
            let Some(commit) = &cells[n].commit else { continue };
            let timeline = ledger.timelines.get(&sheet.target, &commit.repository);
            let entry = sheet.entries.iter().find(|entry| entry.name == commit.name);
            let Some((timeline, (_, report))) = timeline.zip(entry.and_then(|entry| entry.grade())) else {
                continue;
            };
            let result =
                describe(&class.columns[n], &cells[n], &commit.description, timeline.students().len() > 1);
            let page = pages.entry(&timeline.address).or_default();
            // The first character puts the results before the tests.
            page.sections
                .extend([format!("\n{}\n", summary::preformatted_block(&result)), summary::render(report)]);
            page.cells.push((row, n));
        }
    }
    pages
}

/// Returns `pages` by the addresses that their students now have. A repository may have been renamed since it was graded.
fn readdress(pages: BTreeMap<&str, Page>, class: &Class, collection: &Collection) -> BTreeMap<String, Page> {
    let mut readdressed = BTreeMap::<String, Page>::new();
    for (address, Page { sections, cells }) in pages {
        let students =
            Vec::from_iter(cells.iter().map(|(row, _)| submitter(&class.scores.rows[*row].student)));
        let address = collection.new_address(address, &students).unwrap_or_else(|| address.to_owned());
        let page = readdressed.entry(address).or_default();
        page.sections.extend(sections);
        page.cells.extend(cells);
    }
    readdressed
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
