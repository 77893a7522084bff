//! Grades the commits of a collection in rounds, each of which has the commits that the cells still need.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Result;
use course::config::CourseConfig;
use course::manifest::Course;

use super::ledger::Ledger;
use super::policy::{Policy, key};
use super::scores::Class;
use crate::results::store::ResultStore;
use crate::sources::collection::{Collection, Repository};
use crate::sources::download::Download;

/// Calls `grade` with downloads of the commits of `collection`, until the gradebook in `out` has all that it needs for the
/// assignment `target`, such as `project2aa`. `grade` must record its results in `out`.
///
/// The first download only lists the repositories. The second has each student's last commit before the
/// deadline. The others have further candidates, for the students who could still gain points with them.
///
/// # Errors
/// `grade` fails, or one of the instructor's files in `out` is invalid.
pub fn grade_in_rounds(
    collection: &Collection,
    out: &Path,
    target: &str,
    (course, config): (&Course, &CourseConfig),
    mut grade: impl FnMut(&Download) -> Result<()>,
) -> Result<()> {
    let (mut exported_commits, mut needed_commits) = (BTreeSet::new(), BTreeSet::new());
    let repositories = read_repositories(collection, out, target, course)?;
    loop {
        grade(&collection.download(&repositories, &needed_commits)?)?;
        exported_commits.append(&mut needed_commits);
        needed_commits = &self::needed_commits(out, target, course, config)? - &exported_commits;
        if needed_commits.is_empty() {
            return Ok(());
        }
    }
}

/// Returns the commits that the gradebook in `out` uses for the assignment `target`.
///
/// # Errors
/// One of the instructor's files in `out` is invalid, or the commits cannot be written to a temporary folder.
pub fn used_commits(
    collection: &Collection,
    out: &Path,
    target: &str,
    (course, config): (&Course, &CourseConfig),
) -> Result<Download> {
    collection.download(
        &read_repositories(collection, out, target, course)?,
        &needed_commits(out, target, course, config)?,
    )
}

/// Reads the repositories of `collection`, and adds the evidence that the output folder `out` has about them.
fn read_repositories<'a>(
    collection: &'a Collection,
    out: &Path,
    target: &str,
    course: &Course,
) -> Result<BTreeMap<String, Repository<'a>>> {
    let mut timelines = Ledger::open(out, &ResultStore::open(out)?)?.timelines;
    collection.repositories(course, |name, timeline| timelines.add(target, name, timeline))
}

/// Returns the names of the collected commits whose results the gradebook in `out` needs for `target`. They
/// include all submissions that the instructor has chosen or dated.
fn needed_commits(
    out: &Path,
    target: &str,
    course: &Course,
    config: &CourseConfig,
) -> Result<BTreeSet<String>> {
    let results = ResultStore::open(out)?;
    let ledger = Ledger::open(out, &results)?;
    let policy = Policy::read_with_commits(out, course, &ledger.timelines)?;
    let class = Class::compute(&results, &ledger, course, config, &policy)?;
    let index = ledger.targets.keys().position(|name| name == target);
    let needed = class.cells.into_iter().flatten().flat_map(|cell| cell.needed_commits);
    let corrected_commits =
        policy.corrections.iter().filter(|row| row.scope.target == target && !row.is_ignored());
    let corrected_commits = corrected_commits.map(|row| key(&row.submission));
    Ok(needed.filter(|(n, _)| Some(*n) == index).map(|(_, name)| name).chain(corrected_commits).collect())
}
