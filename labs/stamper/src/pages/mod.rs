//! Completes the book's pages with text that is generated from the code, so that they read without a build.
//!
//! | request on a page | generated below it |
//! |---|---|
//! | a line with a link that ends in `<!-- excerpt -->` | the linked item, or the whole file |
//! | the same with `<!-- excerpt: "a" to "b", "c" -->` | only those statements of the item |
//! | `<!-- generated: holes 2aa -->` | the list of the part's tasks, or of its functions |
//! | `<!-- generated: task 1 functions -->` | the table of that task's functions |
//! | `<!-- generated: task 1 command -->` | the command that tests it |
//! | `<!-- generated: rules -->` | the checkers' rules |
//! | `<!-- generated: file PATH -->` | a Markdown file that another command wrote |
//! | `<!-- generated: summary PATH -->` | the same without its last table |
//!
//! `make pages` writes this text into the pages. The stamper and the book's builder never rely on that copy: they
//! remove it and generate their own.

mod excerpts;
mod reference;
mod selection;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use anyhow::{Result, bail};
use course::manifest::Course;
use course::read_text;
use course::syntax::Crates;

use crate::generated::{self, insert_blocks};
pub use crate::generated::{without_blocks, without_markers};
use crate::{Level, Open, holes, rules};
pub use reference::complete_for_book;

/// The folder of the book's pages.
pub const FOLDER: &str = "docs/src";

/// A function that returns the text of a tree's file, given its path below the root.
type ReadFile<'a> = &'a dyn Fn(&Path) -> Result<String>;

/// Returns `text` with current generated blocks. It belongs to the file `page` of the reference tree at `root`, whose
/// chapters list the tasks of the default level.
///
/// # Errors
/// A request is unknown, names code that does not exist, or would show a solution on a page that students get.
pub fn refresh(root: &Path, page: &Path, text: &str) -> Result<String> {
    let mut text = without_blocks(text)?;
    if let Some(id) = text.lines().find_map(|line| generated::request(line)?.strip_prefix("holes ")) {
        let (crates, course) = (&Crates::find(root)?, default_course(root)?);
        let tree = holes::Tree { root, crates, parts: &Vec::from_iter(&course.parts), is_open_level: true };
        text = holes::insert_tasks(&tree, course.part(id)?, &text)?;
    }
    insert_excerpts(root, page, &text)
}

/// Returns the parts with the holes that they have at the default level. Finding those takes seconds, so they are cached.
fn default_course(root: &Path) -> Result<Course> {
    static COURSES: Mutex<BTreeMap<PathBuf, Course>> = Mutex::new(BTreeMap::new());
    let mut courses = COURSES.lock().unwrap_or_else(PoisonError::into_inner);
    if !courses.contains_key(root) {
        let draft = Level::default().stamper(root)?.draft(&Open::AllBut(Vec::new()))?;
        courses.insert(root.to_owned(), Course::new([draft.solved, draft.unsolved].concat())?);
    }
    Ok(courses[root].clone())
}

/// Does what [`refresh`] does for a `text` without generated blocks, except for the tasks.
pub(crate) fn insert_excerpts(root: &Path, page: &Path, text: &str) -> Result<String> {
    let read = |file: &Path| read_text(root.join(file));
    insert_blocks(text, |line| match generated::excerpt_request(line) {
        Some(request) => {
            let excerpt = excerpts::Excerpt::find(page, request, read)?;
            excerpt.reject_solutions(root, page)?;
            Ok(Some(excerpt.code_block()))
        }
        None => requested_text(line, &read),
    })
}

/// Completes the `text` of a student's `page`, which already has its tasks. `read` returns only that student's
/// files, so the page cannot show code that the tree lacks. Such an excerpt remains a link.
pub(crate) fn complete_for_students(page: &Path, text: &str, read: ReadFile<'_>) -> Result<String> {
    let text = insert_blocks(text, |line| match generated::excerpt_request(line) {
        Some(request) => {
            Ok(excerpts::Excerpt::find(page, request, read).ok().map(|found| found.code_block()))
        }
        None => requested_text(line, read),
    })?;
    Ok(without_markers(&text))
}

/// Returns the text that `line` requests, unless it requests none or the tasks of a part.
fn requested_text(line: &str, read: ReadFile<'_>) -> Result<Option<String>> {
    let Some(request) = generated::request(line) else {
        if line.replace("`<!--", "").contains("<!-- generated: ") {
            bail!("a comment `<!-- generated: ... -->` needs a line of its own");
        }
        return Ok(None);
    };
    // The comments of such a file are checksums, which change more often than its text.
    let report = |path: &str| match read(Path::new(path)) {
        Ok(text) => text.split_inclusive('\n').filter(|line| !line.starts_with("<!--")).collect(),
        Err(_) => format!("*There is no `{path}` in this tree.*"),
    };
    Ok(match request.split_once(' ') {
        Some(("holes" | "task", _)) => None,
        Some(("file", path)) => Some(report(path)),
        Some(("summary", path)) => Some(summary(&report(path)).to_owned()),
        None if request == "rules" => Some(rules::sections(read)?),
        _ => {
            bail!("`{request}` cannot be generated: use `holes PART`, `rules`, `file PATH` or `summary PATH`")
        }
    })
}

/// Returns the Markdown `report` without its last block, which is the table of its details.
fn summary(report: &str) -> &str {
    report.trim_end().rsplit_once("\n\n").map_or(report, |(summary, _)| summary)
}
