//! `grader gradebook`: writes the gradebook, the pages and the feedback from stored results, without grading.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Result, ensure};
use course::config::CourseConfig;
use course::manifest::Course;
use labs::report::text::{count, say};

use crate::class::actions::Problem;
use crate::class::scores::Scores;
use crate::output::Selection;
use crate::results::store::TABLES;
use crate::sources::download::worksheet::Worksheet;
use crate::sources::roster::Roster;
use crate::text::plain;
use crate::{class, files, output};

/// Writes the gradebook, the import files, the class pages and the feedback from the results in the folder `out`.
///
/// The file `roster` replaces the stored roster. If it is a Moodle worksheet, its extensions apply too. The import
/// files have the parts of `target`, or else of the target that was graded last.
///
/// # Errors
/// `out` or `target` has no results, one of the instructor's files is invalid, or `out` cannot be read or written.
pub fn rewrite(
    out: &Path,
    roster: Option<&Path>,
    target: Option<&str>,
    course: &Course,
    config: &CourseConfig,
) -> Result<Scores> {
    let target = target.map(|name| config.target(course, name)).transpose()?;
    let students = roster.map(|file| read_roster(file, out)).transpose()?;
    let worksheet = roster.map(Worksheet::read).transpose()?.flatten();
    let (class, mut released) = class::compute(out, students, worksheet, course, config)?;
    let is_given = target.is_some();
    // The course may no longer have the last target.
    let (target, parts) = target.or_else(|| config.target(course, &class.latest).ok()).unwrap_or_default();
    let selection = match &*target {
        "course" => Selection::Course,
        _ => Selection::Parts(parts.iter().map(|part| part.id.clone()).collect()),
    };
    ensure!(
        !is_given || class.columns.iter().any(|column| selection.includes(&column.part)),
        "{target} has no results in {}: run `grade-all` for it first",
        out.display()
    );
    for (row, column) in output::imported_cells(&class, &selection) {
        released.add_import(&class, row, column);
    }
    released.save(out)?;
    output::write(out, &class, &selection)?;
    Ok(class.scores)
}

/// Reads the list of the class's students from the CSV `file`. Also checks that the grader will not overwrite
/// that file when it writes its own files to the output folder `out`.
///
/// # Errors
/// The roster is invalid, or it is one of the files that the grader writes.
pub fn read_roster(file: &Path, out: &Path) -> Result<Roster> {
    let roster = Roster::read(file)?;
    let path = file.canonicalize()?;
    for table in TABLES.map(|name| out.join(name)) {
        ensure!(
            !files::exists(&table)? || table.canonicalize()? != path,
            "the grader would overwrite the roster {}: rename it, or move it out of the output folder",
            file.display()
        );
    }
    for name in class::POLICY_FILES {
        let sibling_path = path.with_file_name(name);
        if sibling_path != path
            && sibling_path.exists()
            && std::fs::read(&sibling_path).ok() != std::fs::read(out.join(name)).ok()
        {
            anstream::eprintln!(
                "grader: warning: {} is not read: move it into {}",
                sibling_path.display(),
                out.display()
            );
        }
    }
    Ok(roster)
}

/// Prints how many problems of each kind need the instructor's attention, and the paths of the gradebook and
/// of the HTML report on the class. The last line says so if a submission is unmatched.
pub fn summarize(scores: &Scores, out: &Path) {
    for sheet in &scores.targets {
        let (mut counts, target) = (BTreeMap::new(), plain(&sheet.target));
        sheet.actions.iter().for_each(|action| *counts.entry(action.problem).or_insert(0) += 1);
        if let Some(n) = counts.remove(&Problem::Waiting) {
            say(format!("{target} has {} under \"Waiting\"", count(n, "entry", "entries")));
        }
        let counts: Vec<_> =
            counts.iter().map(|(kind, n)| format!("{}: {n}", kind.title().to_lowercase())).collect();
        if !counts.is_empty() {
            say(format!("{target} needs action from the instructor ({})", counts.join(", ")));
        }
    }
    let [table, page] = ["gradebook.csv", "index.html"].map(|file| out.join(file));
    say(format!(
        "the grades of {} are in {}; open {} in a browser for the report",
        count(scores.rows.len(), "student", "students"),
        table.display(),
        page.display()
    ));
    let actions =
        scores.targets.iter().flat_map(|sheet| sheet.actions.iter().map(|action| (&sheet.target, action)));
    let unmatched = actions.filter(|(_, action)| action.problem == Problem::Unmatched);
    let unmatched: BTreeSet<_> = unmatched.map(|(target, action)| (target, &action.who)).collect();
    if !unmatched.is_empty() {
        say(format!(
            "{} unmatched, so students without a match have empty cells: see \"Needs action\" in the report",
            count(unmatched.len(), "submission is", "submissions are")
        ));
    }
}
