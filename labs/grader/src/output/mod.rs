//! Writes what instructors, students and platforms read.
//!
//! | file | what it writes |
//! |---|---|
//! | `tables` | `gradebook.csv`, and the import files for Canvas, Moodle, Blackboard and Brightspace |
//! | [`class_page`] | the instructor's HTML report on an assignment |
//! | [`entries`] | "Needs action" for the summary of the staff's job |
//! | `feedback` | an HTML page for each student |
//! | [`platforms`] | the result of one submission for Gradescope, Classroom 50, GitHub and GitLab |

pub mod class_page;
pub mod entries;
mod feedback;
pub mod platforms;
mod tables;

use std::path::Path;

use anyhow::Result;
use labs::report::text::say;

use crate::class::scores::Class;
use crate::files::put;
use crate::results::store::TABLES;
pub(crate) use tables::{Selection, imported_cells};

/// Writes the tables, the class pages and the feedback of `class` into the folder `out`. `index.html` shows the
/// assignment that was graded last, and the import files have the parts of `selection`.
pub(crate) fn write(out: &Path, class: &Class, selection: &Selection) -> Result<()> {
    if let Some(warning) = tables::moodle_warning(class) {
        anstream::eprintln!("grader: warning: {warning}");
    }
    for (file, text) in TABLES.iter().zip(tables::export_files(class, selection)?) {
        put(&out.join(file), &text)?;
    }
    for (n, sheet) in class.scores.targets.iter().enumerate() {
        let feedback = feedback::write_feedback(out, class, n)?;
        let cell = |row: usize, part: usize| class.cells[row][part].result("excused");
        let page = class_page::render(&class.scores, sheet, &feedback, &cell);
        put(&out.join(class_page::page_of(&sheet.target)), &page)?;
        if sheet.target == class.latest {
            put(&out.join("index.html"), &page)?;
        }
    }
    say(tables::describe_import(class, selection));
    Ok(())
}
