//! Combines the results in the grader's output folder into one row per student, and writes the gradebook and
//! the HTML reports on the class.
//!
//! | file | what it does |
//! |---|---|
//! | [`ledger`] | remembers the roster, the submitters and the order of attempts |
//! | `owners` | assigns submissions to students |
//! | [`scores`] | chooses the submission that counts, and computes the points |
//! | `export` | formats the CSV files |
//! | [`page`] | renders the HTML report for an assignment |

mod export;
pub mod ledger;
mod owners;
pub mod page;
pub mod scores;

use std::path::Path;

use anyhow::{Context, Result, ensure};
use labs::config::CourseConfig;
use labs::manifest::Course;

use crate::formats::put;
use crate::gradebook::Gradebook;
use crate::roster::Roster;
use ledger::Ledger;
use scores::Scores;

/// The CSV files that [`write`] creates.
const TABLES: [&str; 3] = ["gradebook.csv", "canvas.csv", "moodle.csv"];

/// Reads the list of the class's students from the CSV `file`. Also checks that the grader will not overwrite
/// that file when it writes its own files to the output folder `out`.
///
/// # Errors
/// The roster is invalid, or it is one of the files that the grader writes.
pub fn read_roster(file: &Path, out: &Path) -> Result<Roster> {
    let roster = Roster::read(file)?;
    let path = file.canonicalize()?;
    ensure!(
        !TABLES.iter().any(|table| out.join(table).canonicalize().is_ok_and(|table| table == path)),
        "the grader would overwrite the roster {}: rename it, or move it out of the output folder",
        file.display()
    );
    Ok(roster)
}

/// Regenerates the gradebook's CSV files and the HTML reports from the results in the folder `out`, without
/// grading. If `roster` is given, it replaces the roster that is stored in `out`.
///
/// # Errors
/// `out` contains no results, or it cannot be read or written.
pub fn rewrite(out: &Path, roster: Option<Roster>, course: &Course, config: &CourseConfig) -> Result<Scores> {
    ensure!(
        out.join("grades.csv").is_file() || out.join(ledger::FILE).is_file(),
        "{} contains no results: give the folder that `grade-all` wrote",
        out.display()
    );
    let book = Gradebook::open(out)?;
    let mut ledger = Ledger::open(out, &book)?;
    ledger.update_roster(roster);
    ledger.save(out)?;
    write(out, &book, &ledger, course, config)
}

/// Writes the gradebook's three CSV files, an HTML report for each graded assignment, and `index.html` for
/// the assignment that was graded last.
///
/// # Errors
/// A file cannot be written.
pub fn write(
    out: &Path,
    book: &Gradebook,
    ledger: &Ledger,
    course: &Course,
    config: &CourseConfig,
) -> Result<Scores> {
    let scores = Scores::compute(book, ledger, course, config);
    let tables = [export::gradebook(&scores), export::canvas(&scores), export::moodle(&scores)];
    for (file, rows) in TABLES.iter().zip(tables) {
        put(&out.join(file), &export::csv(&rows).with_context(|| format!("cannot format {file}"))?)?;
    }
    for sheet in &scores.targets {
        let page = page::render_class(&scores, sheet);
        put(&out.join(page::page_of(&sheet.target)), &page)?;
        if sheet.target == ledger.latest {
            put(&out.join("index.html"), &page)?;
        }
    }
    Ok(scores)
}
